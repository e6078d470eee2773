"""The frames of an exchange: each is decoded as it was encoded, and invalid ones are refused."""

import pytest
from hypothesis import given, strategies as st
from samples.forms import later_frame

from gossamer.gossip.messages import (
    FINGERPRINT_SIZE,
    LAST_KIND,
    Another,
    Answer,
    Ask,
    Busy,
    Denial,
    Denied,
    Done,
    EpochRefused,
    Foreign,
    Frame,
    Greeting,
    Heads,
    Hello,
    Meeting,
    Members,
    Obeyed,
    Open,
    Order,
    PartEntries,
    PingFlags,
    Question,
    StreamAck,
    StreamProbe,
    Want,
    parse_frame,
)
from gossamer.gossip.state import BUCKETS
from gossamer.gossip.util import Malformed, Unknown, array, decode, encode

ROOT = bytes(range(16))
FRAMES: list[Frame] = [
    StreamProbe(7, "a"),
    StreamAck(7),
    Another(),
    Open(b"me", Greeting(1, 2, (3, 2**64 - 1), Meeting.INTENDED)),
    Hello(b"me", Greeting(1, 2, (3,), lost=4)),
    Hello(b"me", Greeting(1, 2, (3,), uptime=5)),
    Open(b"me"),
    Busy(60_000),
    Hello(b"me", Greeting(1, 2)),
    Members([b"x"], [0]),
    Heads(bytes(BUCKETS // 8), ["o", 1, 2]),
    Heads(None, []),
    Want(["o", 1, 2]),
    PartEntries([b"entry"]),
    Done(),
    EpochRefused(5),
    Foreign(),
    Denied(Denial.NAME, ("10.0.0.1", 7940)),
    Denied(9),
    Ask(1, ROOT, None, ["o", 1, 2], None),
    Ask(3, ROOT, ["o"], None, bytes(FINGERPRINT_SIZE * BUCKETS)),
    Order(2**64 - 1, {"a": ("10.0.0.1", 7940), "b": ("::1", 1)}, 400),
    Obeyed(["10.0.0.7:7940"]),
    Question(b"?"),
    Answer(b"!"),
]


@pytest.mark.parametrize("frame", FRAMES, ids=lambda frame: type(frame).__name__)
def test_a_frame_is_read_as_it_was_written(frame: Frame) -> None:
    """A frame with further items is decoded alike; one with an item missing is refused."""
    items = array(decode(encode(frame.items())))
    assert parse_frame(items) == frame
    assert parse_frame(later_frame(items, "later", [1])) == frame
    assert items[0] == frame.KIND
    if len(items) > 1 and not isinstance(frame, Open | Hello | EpochRefused):
        with pytest.raises(Malformed, match="too short"):
            parse_frame(items[:-1])


def test_the_first_version_said_less() -> None:
    """Frames of the first version have fewer items, and are still accepted."""
    assert parse_frame([3, b"me"]) == Open(b"me")
    assert parse_frame([5, b"me"]) == Hello(b"me")
    assert parse_frame([11]) == EpochRefused()
    for told in ([1, 2], [1, 2, []], [1, 2, [], 0], [1, 2, [], 1 << 40, 0, "later"]):
        assert parse_frame([5, b"me", told]) == Hello(b"me", Greeting(1, 2))


@pytest.mark.parametrize(
    "frame",
    [
        StreamProbe(7, "a", "b", PingFlags.LARGE, b"padding"),
        StreamAck(7, 30),
        StreamAck(7, None, b"padding"),
    ],
)
def test_a_probe_can_say_more(frame: Frame) -> None:
    """Probes and their answers can carry a sender, wishes, a time and padding."""
    assert parse_frame(array(decode(encode(frame.items())))) == frame


@pytest.mark.parametrize(
    "items",
    [
        [3],
        [5],
        [3, b"me", [1]],
        [3, b"me", 1],
        [5, b"me", [1, -1]],
        [11, "now"],
        [3, b"me", [1, 2, 3]],
        [3, b"me", [1, 2, [-1]]],
        [3, b"me", [1, 2, [7] * 17]],
        [3, b"me", [1, 2, [], "x"]],
    ],
    ids=str,
)
def test_a_bad_greeting_is_malformed(items: list[object]) -> None:
    """An invalid greeting is refused, although it may be missing."""
    with pytest.raises(Malformed):
        parse_frame(items)


@pytest.mark.parametrize(
    "items",
    [
        [],
        ["a"],
        [-1],
        [256],
        [True],
        [0, -1, "a"],
        [0, 1, "n" * 129],
        [1, 1 << 32],
        [3, bytes(1401)],
        [3, "me"],
        [4, 60_001],
        [6, b"", []],
        [7, bytes(BUCKETS // 8 + 1), []],
        [8, None],
        [9, b"entry"],
        [13, 256, ROOT, None, None, None],
        [13, 1, bytes(17), None, None, None],
        [13, 1, ROOT, [""], None, None],
        [13, 1, ROOT, None, None, bytes(FINGERPRINT_SIZE * BUCKETS - 1)],
    ],
    ids=repr,
)
def test_what_cannot_be_a_frame_is_refused(items: list[object]) -> None:
    """Wrong types, wrong lengths and numbers out of range are malformed, not merely unknown."""
    with pytest.raises(Malformed) as caught:
        parse_frame(items)
    assert not isinstance(caught.value, Unknown)


@given(st.integers(LAST_KIND + 1, 255))
def test_a_later_kind_is_unknown(kind: int) -> None:
    """A frame of a later version's kind is reported as unknown, whatever its items are."""
    with pytest.raises(Unknown):
        parse_frame([kind, "anything", [b""]])
