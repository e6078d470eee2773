import contextlib
from collections.abc import Callable

import pytest
from hypothesis import given, strategies as st
from samples.forms import later_message

from gossamer.gossip.envelope import Refused
from gossamer.gossip.messages import (
    DIGEST_SIZE,
    MARK_SIZE,
    Ack,
    DatagramBody,
    Delta,
    Gone,
    Head,
    LeaveNotice,
    Message,
    Nack,
    NotMe,
    Ping,
    PingReq,
    ReceiptReply,
    ReceiptRequest,
    Relayed,
    Renew,
    decode_body,
    decode_update,
    encode_body,
    encode_delta,
    encode_head,
    update_cost,
)
from gossamer.gossip.state import (
    EPOCH_LIMIT,
    HOST_LIMIT,
    KEY_LIMIT,
    VALUE_LIMIT,
    VERSION_LIMIT,
    MemberUpdate,
    Operation,
    Status,
)
from gossamer.gossip.util import Malformed, array, decode, encode

_ROOT = bytes(DIGEST_SIZE)
_names = st.text(st.characters(min_codepoint=33, max_codepoint=126), min_size=1, max_size=128)
_epochs = st.integers(0, EPOCH_LIMIT)
# A delta leads to a later version, which must keep the limit too.
_versions = st.integers(0, VERSION_LIMIT - 64)
_sequences = st.integers(0, (1 << 32) - 1)
_roots = st.binary(min_size=DIGEST_SIZE, max_size=DIGEST_SIZE)
_sources = st.none() | st.tuples(st.text(max_size=HOST_LIMIT // 4), st.integers(0, 65535))
_paddings = st.binary(max_size=20)
_messages: st.SearchStrategy[Message] = st.one_of(
    *(st.builds(kind, _sequences) for kind in (NotMe, LeaveNotice, ReceiptReply, Gone)),
    *(st.builds(kind, _sequences, _roots) for kind in (Ack, Nack, Relayed)),
    st.builds(Ping, _sequences, st.one_of(st.just(""), _names)),
    st.builds(Ping, _sequences, _names, st.integers(0, 15), _sources, _paddings),
    st.builds(Ack, _sequences, _roots, st.none() | _epochs, _sources, _paddings),
    st.builds(ReceiptRequest, _sequences, _versions, st.booleans()),
    st.builds(
        Renew, _sequences,
        st.lists(st.binary(min_size=MARK_SIZE, max_size=MARK_SIZE), min_size=1).map(tuple),
    ),
    st.builds(
        PingReq, _sequences, _names, _epochs,
        st.tuples(st.text(max_size=HOST_LIMIT // 4), st.integers(1, 65535)),
        st.integers(0, 600_000),
    ),
)  # fmt: skip
_operations: st.SearchStrategy[list[Operation]] = st.lists(
    st.tuples(st.text(max_size=20), st.one_of(st.none(), st.binary(max_size=60))),
    min_size=1,
    max_size=6,
)


def body_of(message: object) -> bytes:
    """Return a valid body with this message, which may be invalid."""
    return encode(["a", 1, [message], []])


@given(
    _names,
    _epochs,
    st.lists(_messages, max_size=8),
    st.lists(st.binary(max_size=300), max_size=20),
)
def test_a_body_comes_back(
    source: str, epoch: int, messages: list[Message], updates: list[bytes]
) -> None:
    """Source, epoch, messages and updates are decoded as they were encoded."""
    packet = decode_body(encode_body(source, epoch, messages, updates))

    assert (packet.source, packet.epoch) == (source, epoch)
    assert packet.messages == messages
    assert packet.updates == updates


def reading(body: bytes) -> DatagramBody | str:
    """Return the decoded body, or the reason for its refusal."""
    try:
        return decode_body(body)
    except Refused as refusal:
        return refusal.reason


_anything = st.one_of(
    _names, _epochs, st.lists(_messages.map(lambda message: message.items()), max_size=2),
    st.binary(),
)  # fmt: skip


@given(st.lists(_anything, max_size=5))
def test_values_in_other_places_are_refused_as_malformed(items: list[object]) -> None:
    """Valid CBOR that is not a body is refused as malformed, without any other error."""
    found = reading(encode(items))

    if isinstance(found, DatagramBody):
        again = encode_body(found.source, found.epoch, found.messages, found.updates)
        assert again == encode(items[:4])
    else:
        assert found == "malformed"


@given(st.binary(max_size=60))
def test_bytes_that_are_no_body_are_refused_as_malformed(data: bytes) -> None:
    """Arbitrary bytes are decoded or refused as malformed, without any other error."""
    with contextlib.suppress(Malformed):
        decode_update(data)
    found = reading(data)

    if isinstance(found, DatagramBody):
        again = [found.source, found.epoch, found.updates]
        assert again == [array(decode(data))[place] for place in (0, 1, 3)]
    else:
        assert found == "malformed"


_GOOD: list[tuple[list[object], Message]] = [
    ([0, 1, "b"], Ping(1, "b")),
    ([1, 1, _ROOT], Ack(1, _ROOT)),
    ([2, 1, "b", 2, "::1", 7940, 100], PingReq(1, "b", 2, ("::1", 7940), 100)),
    ([3, 1, _ROOT], Nack(1, _ROOT)),
    ([4, 1], NotMe(1)),
    ([5, 1], LeaveNotice(1)),
    ([6, 1, _ROOT], Relayed(1, _ROOT)),
    ([7, 1, 2], ReceiptRequest(1, 2)),
    ([8, 1], ReceiptReply(1)),
    ([9, 1], Gone(1)),
    ([10, 1, b"mark-1mark-2"], Renew(1, (b"mark-1", b"mark-2"))),
]


@pytest.mark.parametrize(("items", "message"), _GOOD)
def test_each_field_of_each_message_is_checked(items: list[object], message: Message) -> None:
    """A message with a missing field, or one of another type, is skipped and counted."""
    assert decode_body(body_of(items)).messages == [message]
    assert message.items() == items

    variants: list[object] = [items[:-1]]
    for place, value in enumerate(items):
        foreign: list[object] = [None, True, 1.0, [], -1, b"x" if value != b"x" else b""]
        foreign.append(1 if isinstance(value, str | bytes) else "1")
        variants += [[*items[:place], other, *items[place + 1 :]] for other in foreign]
    for variant in variants:
        packet = decode_body(encode(["a", 1, [variant, items], []]))
        assert (packet.messages, packet.malformed, packet.unknown) == ([message], 1, 0)


_further = st.lists(
    st.one_of(st.none(), st.booleans(), st.integers(-(1 << 62), 1 << 63), st.text(max_size=9),
              st.binary(max_size=9), st.lists(st.integers(0, 9), max_size=3)),
    min_size=1, max_size=30,
)  # fmt: skip


@given(st.sampled_from(_GOOD), _further)
def test_a_message_is_read_by_the_items_that_are_known(
    good: tuple[list[object], Message], further: list[object]
) -> None:
    """Items that a later version adds to a known kind of message are ignored."""
    items, message = good
    assert decode_body(body_of(later_message(items, *further))).messages == [message]


@pytest.mark.long
@given(_names, _epochs, st.lists(_messages, max_size=8), st.lists(st.binary(max_size=30)), _further)
def test_a_body_is_read_by_the_items_that_are_known(
    source: str,
    epoch: int,
    messages: list[Message],
    updates: list[bytes],
    further: list[object],
) -> None:
    """Items that a later version adds to a body are ignored."""
    items = [source, epoch, [message.items() for message in messages], updates]
    expected = DatagramBody(source, epoch, messages, updates)
    assert decode_body(encode([*items, *further])) == expected


@pytest.mark.parametrize("message", [[200, 1], [255], [13, "anything", [], None], [200, -1]])
def test_a_message_of_a_later_kind_is_skipped(message: list[object]) -> None:
    """An unknown kind of message is skipped and counted as such; the others are read."""
    packet = decode_body(encode(["a", 1, [[8, 1], message, [8, 2]], []]))
    assert packet == DatagramBody("a", 1, [ReceiptReply(1), ReceiptReply(2)], [], unknown=1)


@pytest.mark.parametrize("message", [[], [256, 1], [-1, 1], [1 << 40, 1], ["a", 1], 5, "ab", None])
def test_what_is_no_message_is_skipped_as_damage(message: object) -> None:
    """Items that are no message in any version are skipped as malformed; the others are read."""
    packet = decode_body(encode(["a", 1, [[8, 1], message, [8, 2]], []]))
    assert packet == DatagramBody("a", 1, [ReceiptReply(1), ReceiptReply(2)], [], malformed=1)


@pytest.mark.parametrize(
    ("make", "last", "beyond"),
    [
        pytest.param(lambda n: [8, n], (1 << 32) - 1, 1 << 32, id="sequence"),
        pytest.param(lambda n: [0, 1, "x" * n], 128, 129, id="target"),
        pytest.param(lambda n: [7, 1, n], VERSION_LIMIT, VERSION_LIMIT + 1, id="version"),
        pytest.param(lambda n: [1, 1, bytes(n)], 16, 17, id="long root"),
        pytest.param(lambda n: [1, 1, bytes(n)], 16, 15, id="short root"),
        pytest.param(lambda n: [2, 1, "x" * n, 1, "h", 1, 1], 128, 129, id="name"),
        pytest.param(lambda n: [2, 1, "b", n, "h", 1, 1], EPOCH_LIMIT, EPOCH_LIMIT + 1, id="epoch"),
        pytest.param(lambda n: [2, 1, "b", 1, "h" * n, 1, 1], 64, 65, id="host"),
        pytest.param(lambda n: [2, 1, "b", 1, "h", n, 1], 65535, 65536, id="port"),
        pytest.param(lambda n: [2, 1, "b", 1, "h", n, 1], 1, 0, id="no port"),
        pytest.param(lambda n: [2, 1, "b", 1, "h", 1, n], 600_000, 600_001, id="budget"),
    ],
)
def test_message_fields_end_at_their_limits(
    make: Callable[[int], list[object]], last: int, beyond: int
) -> None:
    """The last permitted value is accepted; a message with the next one is skipped."""
    (message,) = decode_body(body_of(make(last))).messages
    assert message.items() == make(last)
    packet = decode_body(body_of(make(beyond)))
    assert (packet.messages, packet.malformed) == ([], 1)


@pytest.mark.parametrize(
    ("last", "beyond"),
    [
        pytest.param(["x" * 128, 1, [], []], ["x" * 129, 1, [], []], id="source"),
        pytest.param(["x", 1, [], []], ["", 1, [], []], id="no source"),
        pytest.param(["x", 1, [], []], ["x\n", 1, [], []], id="unprintable source"),
        pytest.param(["x", EPOCH_LIMIT, [], []], ["x", EPOCH_LIMIT + 1, [], []], id="epoch"),
        pytest.param(["x", 1, [[8, 1]] * 8, []], ["x", 1, [[8, 1]] * 9, []], id="messages"),
        pytest.param(["x", 1, [], [b""] * 128], ["x", 1, [], [b""] * 129], id="updates"),
        pytest.param(["x", 1, [], [bytes(1400)]], ["x", 1, [], [bytes(1401)]], id="update"),
        pytest.param(["x", 1, [], []], ["x", 1, []], id="missing"),
        pytest.param(["x", 1, [], [b""]], ["x", 1, [], [""]], id="a text for an update"),
    ],
)
def test_bodies_end_at_their_limits(last: list[object], beyond: list[object]) -> None:
    """Each limit of a body is accepted, and the next value refused."""
    decode_body(encode(last))
    with pytest.raises(Refused, match="malformed"):
        decode_body(encode(beyond))


@pytest.mark.parametrize("size", [0, 1, 23, 24, 255, 256, 1400])
def test_the_cost_of_an_update_is_exact(size: int) -> None:
    """`update_cost` says exactly how many bytes an update adds to a body."""
    update = bytes(size)
    empty = len(encode_body("a", 1, [], []))

    assert len(encode_body("a", 1, [], [update])) == empty + update_cost(update)


@given(_names, _epochs, _versions, _operations)
def test_a_delta_comes_back(
    owner: str, epoch: int, since: int, operations: list[Operation]
) -> None:
    """Values and removals are decoded in the order in which they were encoded."""
    update = decode_update(encode_delta(owner, epoch, since, operations))

    assert update == Delta(owner, epoch, since, operations)


@given(_names, _epochs, _versions)
def test_a_head_comes_back(owner: str, epoch: int, version: int) -> None:
    assert decode_update(encode_head(owner, epoch, version)) == Head(owner, epoch, version)


def test_updates_come_back_as_an_update() -> None:
    """Updates about members and updates of records differ in their first item."""
    update = MemberUpdate("b", 1, 2, Status.SUSPECT, ("10.0.0.1", 7940), "z", 3, "c")

    assert decode_update(update.encode()) == update


@pytest.mark.parametrize(
    "items",
    [
        pytest.param([], id="nothing"),
        pytest.param([3, "a", 1, 1], id="unknown kind"),
        pytest.param([True, "a", 1, 0, ["k", b""]], id="truth value for a kind"),
        pytest.param([2.0, "a", 1, 1], id="float for a kind"),
        pytest.param([1, "a", 1, 0, []], id="no operations"),
        pytest.param([1, "a", 1, 0, ["k"]], id="key without a value"),
        pytest.param([1, "a", 1, 0, ["k", "v"]], id="text for a value"),
        pytest.param([1, "a", 1, 0, [b"k", b"v"]], id="bytes for a key"),
        pytest.param([1, "a", 1, 0, None], id="null for the operations"),
        pytest.param([1, "a", 1, 0], id="short delta"),
        pytest.param([1, "", 1, 0, ["k", b""]], id="no owner"),
        pytest.param([1, "a\x7f", 1, 0, ["k", b""]], id="unprintable owner"),
        pytest.param([1, "a" * 129, 1, 0, ["k", b""]], id="long owner"),
        pytest.param([1, "a", EPOCH_LIMIT + 1, 0, ["k", b""]], id="epoch of a delta"),
        pytest.param([1, "a", 1, VERSION_LIMIT, ["k", b""]], id="version of a delta"),
        pytest.param([1, "a", 1, -1, ["k", b""]], id="version below 0"),
        pytest.param([1, "a", 1, 0, ["k" * (KEY_LIMIT + 1), b""]], id="long key"),
        pytest.param([1, "a", 1, 0, ["k", bytes(VALUE_LIMIT + 1)]], id="long value"),
        pytest.param([2, "a", 1], id="short head"),
        pytest.param([2, "a", EPOCH_LIMIT + 1, 1], id="epoch of a head"),
        pytest.param([2, "a", 1, VERSION_LIMIT + 1], id="version of a head"),
    ],
)
def test_a_bad_update_is_malformed(items: list[object]) -> None:
    """An update with a single error is refused as a whole."""
    with pytest.raises(Malformed):
        decode_update(encode(items))


@given(_names, _epochs, _versions, _operations, st.booleans(), _further)
def test_an_update_is_read_by_the_items_that_are_known(
    owner, epoch, number, operations, is_direct, further
):
    """Items that a later version adds to deltas and heads are ignored."""
    delta, head = encode_delta(owner, epoch, number, operations), encode_head(owner, epoch, number)
    optional = (7, is_direct, None)  # the age, and the last known items of a delta
    for items, expected in (
        ([*array(decode(delta)), *optional], Delta(owner, epoch, number, operations, *optional)),
        (array(decode(head)), Head(owner, epoch, number)),
    ):
        assert decode_update(encode([*items, *further])) == expected


def test_updates_pass_at_their_limits() -> None:
    """The largest permitted names, numbers, keys and values are accepted."""
    operations: list[Operation] = [("k" * KEY_LIMIT, bytes(VALUE_LIMIT))]
    delta = encode_delta("a" * 128, EPOCH_LIMIT, VERSION_LIMIT - 1, operations)

    assert decode_update(delta) == Delta("a" * 128, EPOCH_LIMIT, VERSION_LIMIT - 1, operations)
