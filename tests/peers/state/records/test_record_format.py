import json
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import pytest
from campaigns.captured import decoded
from hypothesis import given, strategies as st

from gossamer.gossip import STAMP_LIMIT, decode, encode
from gossamer.peers.model import (
    CHECK_STATUSES,
    FOREIGN_BYTES,
    MOMENT_MOST,
    OUTPUT_BYTES,
    TAIL_BYTES,
    CheckState,
    CheckStatus,
    Override,
    clean_output,
)
from gossamer.peers.state.records import (
    RecordRefused,
    RecordUnknown,
    instance_record_key,
    parse_key,
    remote_op_record_key,
    report_key,
)
from gossamer.peers.state.records._extensions import (
    RecordExtensions,
    TailTooLarge,
    TtlResult,
    is_small_tail,
    read_tail,
    write_tail,
)
from gossamer.peers.state.records._record_format import Record, decode_record, encode_record
from gossamer.peers.state.registry.entries._remote_op_format import (
    RemoteOp,
    RemoteOpKind,
    decode_remote_op,
    encode_remote_op,
    report_tail,
)

# The items of a tail before the named ports, with their defaults.
_FIVE = ("process", 0, "", 0, "")
RECORD = Record(
    stamp=5,
    status="UP",
    address="10.0.0.5",
    port=8080,
    tags=("v2",),
    metadata=(("team", "a"),),
    weight=1,
    zone=None,
    ttl_ms=30_000,
    registered_ms=1,
    updated_ms=2,
    override=Override("DOWN", "why", "who", 12.5),
    override_stamp=6,
)
INTERVENTION = RemoteOp(7, RemoteOpKind.STATUS, "a", 1, Override("DOWN", None, "who", None), 3)

words = st.text(st.characters(categories=["L", "N"]), min_size=1, max_size=20)
# Items that a later version may append.
tails = st.just(b"") | st.lists(
    st.none() | st.integers(0, 2**64 - 1) | st.text(max_size=30) | st.binary(max_size=30),
    min_size=1,
    max_size=30,
).map(encode)
overrides = st.builds(
    Override,
    st.sampled_from(["UP", "DOWN", "STARTING", "OUT_OF_SERVICE"]),
    st.none() | words,
    words,
    st.none() | st.integers(0, MOMENT_MOST).map(lambda ms: ms / 1000),
    tails,
)
records = st.builds(
    Record,
    stamp=st.integers(0, STAMP_LIMIT),
    status=st.sampled_from(["UP", "DOWN", "STARTING", "OUT_OF_SERVICE", "UNKNOWN"]),
    address=st.sampled_from(["10.0.0.0/8", "2001::/16", "::ffff:10.0.0.0/104"])
    .flatmap(lambda network: st.ip_addresses(network=network))
    .map(str),
    port=st.integers(1, 65_535),
    tags=st.lists(words, unique=True, max_size=5).map(tuple),
    metadata=st.dictionaries(words, words, max_size=5).map(lambda each: tuple(each.items())),
    weight=st.integers(0, 65_535),
    zone=st.none() | words,
    ttl_ms=st.none() | st.integers(1000, 604_800_000),
    registered_ms=st.integers(0, MOMENT_MOST),
    updated_ms=st.integers(0, MOMENT_MOST),
    override=st.none() | overrides,
    override_stamp=st.integers(0, STAMP_LIMIT),
    tail=tails,
)
values = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.text() | st.binary(),
    lambda inner: st.lists(inner, max_size=4),
    max_leaves=8,
)


@pytest.mark.long
@given(records)
def test_a_record_comes_back_as_it_was(record: Record) -> None:
    assert decode_record(encode_record(record)) == record


@pytest.mark.long
@given(st.sampled_from(RemoteOpKind), overrides, st.integers(0, STAMP_LIMIT), words, tails)
def test_a_remote_op_comes_back_as_it_was(
    kind: RemoteOpKind, override: Override, stamp: int, owner: str, tail: bytes
) -> None:
    if kind is RemoteOpKind.REPORT:
        tail = report_tail("DOWN", owner)
    wanted = RemoteOp(
        stamp, kind, owner, 9, override if kind is RemoteOpKind.STATUS else None, 3, tail
    )
    assert decode_remote_op(encode_remote_op(wanted)) == wanted


@given(st.binary(max_size=60))
def test_garbage_is_refused(data: bytes) -> None:
    """Any bytes are refused, either as damaged or as a later version's."""
    with pytest.raises((RecordRefused, RecordUnknown)):
        decode_record(data)
    with pytest.raises((RecordRefused, RecordUnknown)):
        decode_remote_op(data)


@given(st.integers(0, 13), values)
def test_one_item_of_another_kind_is_refused_or_kept_as_it_is(position: int, value: object) -> None:
    """A record with one replaced item is either refused, or differs in just that item."""
    items = decode(encode_record(RECORD))
    assert isinstance(items, list)
    items[position] = value
    data = encode(items)
    try:
        record = decode_record(data)
    except RecordRefused, RecordUnknown:
        return
    assert encode_record(record) == data


@pytest.mark.parametrize(
    ("position", "value"),
    [
        (0, 0),
        (0, -1),
        (0, True),
        (1, -1),
        (1, STAMP_LIMIT + 1),
        (2, "up"),
        (3, "nowhere at all"),
        (4, True),
        (4, 0),
        (5, "v2"),
        (5, [["v2"]]),
        (6, ["team"]),
        (6, ["team", "a", "team", "b"]),
        (6, [1, 2]),
        (9, 0),
        (9, 999),
        (9, 30.0),
        (10, MOMENT_MOST + 1),
        (12, []),
        (12, ["UNKNOWN", None, "who", None]),
        (12, ["DOWN", None, None, None]),
        (12, ["DOWN", None, "who", -1]),
        (13, None),
    ],
)
def test_items_out_of_range_are_refused(position: int, value: object) -> None:
    """Each item must have its type and be within its range."""
    items = decode(encode_record(RECORD))
    assert isinstance(items, list)
    items[position] = value
    with pytest.raises(RecordRefused):
        decode_record(encode(items))


def test_a_record_that_is_too_large_is_refused() -> None:
    """A record larger than any valid registration with an override is not even decoded."""
    with pytest.raises(RecordRefused, match="too large"):
        decode_record(encode_record(replace(RECORD, metadata=(("k", "v" * 20_000),))))


@pytest.mark.parametrize(
    "change",
    [
        [1, 7, "remove", "a", 1, ["DOWN", None, "who", None], 3],
        [1, 7, "status", "a", 1, None, 3],
        [1, 7, "report", "a", 1, None, 3],
        [1, 7, "report", "a", 1, None, 3, "DOWN"],
        [1, 7, "report", "a", 1, None, 3, "UNKNOWN", ""],
        [1, 7, "report", "a", 1, None, 3, "DOWN", "x" * 257],
        [1, 7, "report", "a", 1, ["DOWN", None, "who", None], 3, "DOWN", ""],
        [1, 7, 5, "a", 1, None, 3],
        [1, 7, "clear", "", 1, None, 3],
        [1, 7, "clear", "a", -1, None, 3],
        [1, 7, "clear", "a", 1, None],
    ],
)
def test_remote_ops_that_contradict_themselves_are_refused(change: list[object]) -> None:
    """A remote operation has an override exactly if it sets a status."""
    assert decode_remote_op(encode_remote_op(INTERVENTION)) == INTERVENTION
    with pytest.raises(RecordRefused):
        decode_remote_op(encode(change))


def test_keys_hold_the_names() -> None:
    """A key contains its family, the service and the id, which may have a colon."""
    for key_of in (instance_record_key, remote_op_record_key, report_key):
        assert parse_key(key_of(("orders", "h:80"))) == ("orders", "h:80")
    assert (
        len(
            {
                key_of(("a", "b"))
                for key_of in (instance_record_key, remote_op_record_key, report_key)
            }
        )
        == 3
    )


@pytest.mark.parametrize("key", ["", "i", "i\na", "i\na\nb\nc", "i\na/b\nc", "i\n\nc"])
def test_other_keys_are_refused(key: str) -> None:
    """A key needs two valid names."""
    with pytest.raises(RecordRefused):
        parse_key(key)


RECORDED = json.loads(Path(__file__).with_name("recorded.json").read_text())


@pytest.mark.parametrize("recorded", RECORDED, ids=lambda each: each["key"].replace("\n", "/"))
def test_the_bytes_of_the_first_version_are_read_for_ever(recorded: dict[str, Any]) -> None:
    """Records of the first version decode to the same values, and encode to the same bytes."""
    data = bytes.fromhex(recorded["hex"])
    read: Record | RemoteOp
    if recorded["key"].startswith("i"):
        read = decode_record(data)
        assert encode_record(read) == data
    else:
        read = decode_remote_op(data)
        assert encode_remote_op(read) == data
    seen = json.loads(json.dumps(asdict(read), default=lambda tail: tail.hex()))
    assert seen.pop("tail") == ""
    if seen["override"] is not None:
        assert read.override.tail == b""
        assert seen["override"].pop("hides") is None
    assert seen == recorded["reads"]


def test_the_bytes_of_named_ports_are_read_for_ever() -> None:
    """Peers of different versions agree on a service's ports."""
    tail = bytes.fromhex("876770726f6365737300600060846468747470191f906467727063192382656874747073")
    ports = (("http", 8080), ("grpc", 9090))
    assert read_tail(tail) == RecordExtensions(ports=ports, scheme="https")
    assert write_tail(ports=ports, scheme="https") == tail


def test_the_bytes_of_ttl_results_are_read_for_ever() -> None:
    """Peers of different versions merge each other's results."""
    tail = bytes.fromhex(
        "981b6770726f6365737300600060806060806060006060f4806060f46060f480606161866264"
        "6268637269746963616c1b0000019c13ec9e7b6466756c6cf5193a986161"
    )
    heard = (TtlResult("db", "critical", 1_769_860_800_123, "full", True, 15_000),)
    assert read_tail(tail) == RecordExtensions(heard_by="a", heard=heard, reported_to="a")
    assert write_tail(heard_by="a", heard=heard, reported_to="a") == tail


def test_the_bytes_of_lost_checks_are_read_for_ever() -> None:
    tail = bytes.fromhex(
        "981c6770726f6365737300600060806060806060006060f4806060f46060f480606080601b0000019c13ec9e7b"
    )
    assert read_tail(tail) == RecordExtensions(checks_lost_at=1_769_860_800_123)
    assert write_tail(checks_lost_at=1_769_860_800_123) == tail


def test_ttl_results_make_a_full_record_large_rather_than_cost_its_checks() -> None:
    checks = [CheckState(f"{number:064}", "critical", "x" * 200) for number in range(4)]
    heard = [TtlResult(check.name, "critical", 1, check.output, True, 1) for check in checks]
    for foreign, is_small in ((1000, True), (1536, False)):
        before = write_tail(checks=checks, foreign="x" * foreign)
        tail = write_tail(before, heard_by="a", heard=heard)
        assert is_small_tail(tail) == is_small
        assert len(read_tail(tail).checks) == len(read_tail(tail).heard) == 4


@pytest.mark.long
@given(records, tails)
def test_more_items_change_nothing_that_is_known(record: Record, more: bytes) -> None:
    """Unknown items are kept unchanged, and the known items read the same."""
    bare = replace(record, tail=b"")
    longer = encode([*decoded(encode_record(bare)), *(decoded(more) if more else ())])
    read = decode_record(longer)
    assert read == replace(bare, tail=more)
    assert encode_record(read) == longer


@given(tails, st.integers(1, STAMP_LIMIT), words)
def test_a_report_leaves_what_a_later_version_wrote(tail: bytes, stamp: int, output: str) -> None:
    """Writing the known items of a tail does not move or change the ones after them."""
    written = write_tail(tail, report_stamp=stamp, output=output)
    known = read_tail(tail)
    assert read_tail(written) == known._replace(report_stamp=stamp, output=output)
    before = decoded(tail) if tail else []
    assert decoded(written)[len(known) :] == before[len(known) :]
    assert decoded(written)[:1] == (before[:1] or ["process"])


def test_a_record_with_nothing_but_defaults_has_no_tail() -> None:
    """A plain registration needs no extra byte."""
    assert write_tail() == write_tail(source="process") == b""
    assert write_tail(write_tail(report_stamp=5), report_stamp=0) == b""
    assert decoded(write_tail(source="http")) == ["http"]
    assert decoded(write_tail(output="x")) == ["process", 0, "x"]


@pytest.mark.parametrize(
    ("items", "known"),
    [
        ([], RecordExtensions()),
        ([5, "later", None], RecordExtensions()),
        (["kubernetes", 7], RecordExtensions("kubernetes", 7, "")),
        (
            ["satellite", STAMP_LIMIT + 1, "x" * OUTPUT_BYTES],
            RecordExtensions("satellite", 0, "x" * 256),
        ),
        (["", -1, "x" * (OUTPUT_BYTES + 1)], RecordExtensions()),
        (["http", True, "\x1b[2J"], RecordExtensions("http", 0, "")),
        (["x" * 65, 3, "ok", ["later"]], RecordExtensions("process", 3, "ok")),
        (["http", 0, "", 1_700_000_000_000], RecordExtensions("http", 0, "", 1_700_000_000_000)),
        (["http", 0, "", -1], RecordExtensions("http", 0, "")),
        (
            [*_FIVE, ["grpc", 9090], "https"],
            RecordExtensions(ports=(("grpc", 9090),), scheme="https"),
        ),
        ([*_FIVE, [], "", "{}"], RecordExtensions(foreign="{}")),
        ([*_FIVE, [], "", 7], RecordExtensions()),
        ([*_FIVE, ["grpc", 9090, "http"], "a b"], RecordExtensions()),
        ([*_FIVE, ["grpc", 1, "grpc", 2], None], RecordExtensions()),
        ([*_FIVE, ["grpc", "1"], 7], RecordExtensions()),
        ([*_FIVE, "grpc", ""], RecordExtensions()),
        ([*_FIVE, [["grpc"], 1]], RecordExtensions()),
    ],
)
def test_items_of_a_tail_have_defaults(items: list[object], known: RecordExtensions) -> None:
    """A missing item, or one with a wrong type or range, reads as its default and is kept."""
    record = decode_record(encode([*decoded(encode_record(RECORD)), *items]))
    assert (record.source, record.output) == (known.source, known.output)
    assert record.renewed_ms == known.renewed
    assert (record.ports, record.scheme or "") == (known.ports, known.scheme)
    assert record.foreign == known.foreign
    assert record.report_stamp == (known.report_stamp or RECORD.stamp)
    assert decoded(encode_record(record))[14:] == items


def test_a_tail_has_a_limit() -> None:
    """A tail of the maximum size can be read, and one more byte is an error."""
    items = decoded(encode_record(RECORD))
    room = TAIL_BYTES - len(encode([b"x" * 1000])) + 1000
    assert len(decode_record(encode([*items, b"x" * room])).tail) == TAIL_BYTES
    with pytest.raises(RecordRefused):
        decode_record(encode([*items, b"x" * (room + 1)]))
    with pytest.raises(RecordRefused):
        decode_record(encode([*items, b"x" * (room + 2000)]))


@pytest.mark.parametrize("free", [4, 7, 200, 257, 300])
def test_an_output_is_shortened_where_a_later_version_took_the_room(free: int) -> None:
    """The status is kept, with as much of the output as fits."""
    tail = encode(["process", 1, "", b"x" * (TAIL_BYTES - 14 - free)])
    output = "é" * (OUTPUT_BYTES // 2)
    written = write_tail(tail, report_stamp=2, output=output)
    said = read_tail(written).output
    assert output.startswith(said)
    assert said == output or TAIL_BYTES - 4 <= len(written) <= TAIL_BYTES
    assert decoded(written)[3:] == decoded(tail)[3:]


def test_a_report_without_room_for_its_stamp_is_refused() -> None:
    """Without its stamp, peers could not know which report is the latest."""
    tail = encode(["process", 0, "", b"x" * (TAIL_BYTES - 14)])
    with pytest.raises(TailTooLarge):
        write_tail(tail, report_stamp=1 << 50)


@pytest.mark.parametrize("items", [[2], [2, "anything"], [1 << 40, *range(20)]])
def test_another_form_is_unknown_and_no_damage(items: list[object]) -> None:
    """A record of a later version in another form is not damaged."""
    for decoder in (decode_record, decode_remote_op):
        with pytest.raises(RecordUnknown):
            decoder(encode(items))


def test_another_kind_of_remote_op_is_unknown_and_no_damage() -> None:
    """A later version may have other kinds of decisions."""
    with pytest.raises(RecordUnknown):
        decode_remote_op(encode([1, 7, "other", "a", 1, None, 3]))


@given(
    st.integers(0, FOREIGN_BYTES),
    st.lists(st.tuples(st.sampled_from(CHECK_STATUSES), st.text(max_size=90)), max_size=8),
)
def test_what_checks_say_gives_way(foreign: int, said: list[tuple[CheckStatus, str]]) -> None:
    """First the outputs of checks are shortened, then all their states are dropped.

    No registration fails for them.
    """
    checks = tuple(
        CheckState(f"check {number}", status, clean_output(output), 1.5)
        for number, (status, output) in enumerate(said)
    )
    tail = read_tail(write_tail(foreign="x" * foreign, checks=checks))
    assert tail.foreign == "x" * foreign
    assert len(tail.checks) in {0, len(checks)}
    for before, kept in zip(checks, tail.checks, strict=False):
        assert before.output.startswith(kept.output)
        assert kept == before._replace(output=kept.output)
    if foreign < 1000:
        assert len(tail.checks) == len(checks)
