"""The encoding of writes: later versions can read it, and this version reads later additions."""

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.gossip import STAMP_LIMIT, encode
from gossamer.peers.model import KV_KEY_BYTES, KV_VALUE_BYTES, MOMENT_MOST, TAIL_BYTES
from gossamer.peers.state.kv._chunks import CHUNK_BYTES, check_chunk, chunk_key, split_into_chunks
from gossamer.peers.state.kv._packed_tombstones import _digest, read_packed
from gossamer.peers.state.kv._record_format import (
    INLINE_BYTES,
    _id_of,
    has_seen,
    make_context,
    make_write,
    read_deletion,
    read_write,
    record_key,
    split_record_key,
    with_content,
)
from gossamer.peers.state.records import RecordRefused, RecordUnknown

STAMP = 1_700_000_000_000 << 16
VALUE = (
    "v\n018bcfe5680000009bc4d61ae0b87079\napp/host",
    "86014061616a746578742f706c61696e41311903e8",
)
DELETION = (
    "v\n018bcfe5680000014016f72e33cbee5e\napp/host",
    "860150018bcfe5680000009bc4d61ae0b8707961616a746578742f706c61696ef6f6",
)
LARGE = (
    "86024061616a746578742f706c61696e82199c405820d7c17c32edb4baa94b1cc8175c90810ec305"
    "77f2146c5dd6a43913cb03319281f6"
)


def test_recorded_writes_are_read_for_ever() -> None:
    """Peers and disks still have records that earlier versions wrote."""
    (key, first), (_, second) = split_record_key(VALUE[0]), split_record_key(DELETION[0])
    value = read_write(first, bytes.fromhex(VALUE[1])).show(key)
    assert (value.key, value.text, value.by, value.content_type) == (
        "app/host", "1", "a", "text/plain",
    )  # fmt: skip
    assert (value.written_at, value.expires_at) == (1_700_000_000.0, 1_700_000_001.0)
    deletion = read_write(second, bytes.fromhex(DELETION[1]))
    assert (deletion.is_deletion, deletion.base) == (True, first)


def test_a_large_value_is_recorded_by_its_size_and_the_digests_of_its_pieces() -> None:
    """This encoding of a large value stays readable for ever, and its pieces complete the value."""
    value = bytes(40_000)
    write = make_write(STAMP, base="", by="a", content_type="text/plain", value=value)
    assert write.data.hex() == LARGE
    again = read_write(write.id, bytes.fromhex(LARGE))
    assert (again.chunks, again.size) == (tuple(split_into_chunks(value)), 40_000 + len(write.data))
    assert with_content(again, split_into_chunks(value).values()).show("key").value == value


def test_a_write_of_a_later_version_keeps_its_further_items() -> None:
    """Items of a later version stay even if another peer takes the write over.

    Its value can be read.
    """
    mesh = InstantMesh("a", "b", "c")
    data = encode([1, b"", "a", "text/plain", b"1", None, None, None, None, None, "later"])
    record = record_key("key", _id_of(STAMP, data))
    mesh["a"].gossip.publish(record, data, mesh.now)
    mesh.spread()
    mesh.kill("a")
    mesh.run(120.0)
    assert [each.text for each in mesh["b"].kv.items()] == ["1"]
    parts = mesh["c"].gossip.parts
    assert [parts[name].records[record] for name in "bc" if name in parts] == [data]


@pytest.mark.parametrize(
    "items",
    [
        [1, b"", "a", "text/plain", "text", None],
        [1, b"short", "a", "text/plain", b"", None],
        [1, b"", "", "text/plain", b"", None],
        [1, b"", "a", "text\nplain", b"", None],
        [1, b"", "a", "text/plain", b"", 0],
        [1, b"", "a", "text/plain", b"x" * 4097, None],
        [1, b"", "a", "text/plain", b""],
        [1, b"", "a", "text/plain", [1, b"d" * 16], None],
        [2, b"", "a", "text/plain", b"", None],
        [1, b"", "a", "text/plain", b"", None, b"short"],
        [1, b"", "a", "text/plain", b"", None, None, b"no peers"[1:]],
        [1, b"", "a", "text/plain", b"", None, None, None, b"no id"],
        [1, b"", "a", "text/plain", b"", None, None, None, b"i" * 176],
        [1, b"", "a", "text/plain", b"", None, None, None, None, "no slash"],
        [2, b"", "a", "text/plain", [5000, b"d" * 17], None],
        [2, b"", "a", "text/plain", [512 * 1024 + 1, b"d" * 16], None],
        [1, b"", "a", "text/plain", b"", None, None, b"p" * 9],
        [1, b"", "a", "text/plain", b"", None, None, b"p" * (8 + 17 * 16)],
        [1, b"", "a", "text/plain", b"", None, None, "8 chars."],
        [1, b"", "a", "text/plain", b"", None, "text of 16 chars"],
        [1, b"", "a", "text/plain", b"", None, None, None, "text of 16 chars"],
        [1, b"", "a", "text/plain", b"", None, None, None, None, b"a/b"],
        [1, b"", "a", "text/plain", b"", None, *[None] * 7, b"t" * (TAIL_BYTES + 1)],
        [1, "", "a", "text/plain", b"", None],
        [1, b"", "a", "text/plain", b"", True],
        [1, b"", "a", "text/plain", b"", MOMENT_MOST + 1],
        [0, b"", "a", "text/plain", b"", None],
        [2, b"", "a", "text/plain", [0, b"d" * 16], None],
        [2, b"", "a", "text/plain", [5000, b""], None],
        [2, b"", "a", "text/plain", [5000, b"d" * 16 * 17], None],
        [],
        [True, b"", "a", "text/plain", b"", None],
        7,
    ],
)
def test_damage_is_refused(items: object) -> None:
    """Each item must have the type and the limits of user input."""
    data = encode(items)
    with pytest.raises(RecordRefused):
        read_write(_id_of(STAMP, data), data)
    with pytest.raises(RecordRefused):
        read_write(_id_of(STAMP + 1, data), data)
    with pytest.raises(RecordUnknown):
        read_write(_id_of(STAMP, encode([3])), encode([3]))


def written(value=b"1", stamp=STAMP, **fields):
    fields = {"base": "", "by": "a", "content_type": "text/plain", **fields}
    return make_write(stamp, value=value, **fields)


@pytest.mark.parametrize("size", [0, INLINE_BYTES, INLINE_BYTES + 1, KV_VALUE_BYTES])
def test_a_write_with_each_field_at_its_limit_is_read_as_it_was_made(size: int) -> None:
    value, commit = b"v" * size, "c" * 32
    fields = {
        "base": "b" * 32,
        "context": make_context("a", [(make_context(f"p{n}", ()), n) for n in range(20)]),
        "kept_conflicts": tuple(f"{number:032x}" for number in range(10)),
        "instance": "team/orders/one",
        "request": b"r" * 12,
        "writer_ms": MOMENT_MOST,
    }
    write = written(value, STAMP_LIMIT, ttl_ms=MOMENT_MOST, commit=commit, **fields)
    assert {name: getattr(write, name) for name in fields} == fields
    assert (write.stamp, write.ends_ms) == (STAMP_LIMIT, write.written_ms + MOMENT_MOST)
    assert (bool(write.chunks), write.needs) == (size > INLINE_BYTES, (*write.chunks, commit))
    chunks = split_into_chunks(value)
    shown = with_content(write, map(chunks.get, write.chunks)).show("key")
    assert (shown.value, shown.instance) == (value, "team/orders/one")


@pytest.mark.parametrize("ttl_ms", [-5000, 0, 1, 2])
def test_a_write_can_end_before_its_stamp(ttl_ms: int) -> None:
    value, deletion = written(ttl_ms=ttl_ms), written(None, ttl_ms=ttl_ms)
    end_ms = (STAMP >> 16) + ttl_ms
    assert (value.over_since(end_ms - 1), value.over_since(end_ms)) == (None, end_ms)
    assert (value.expires, deletion.expires, deletion.over_since(0)) == (True, False, end_ms)
    assert read_deletion(STAMP, deletion.data).ends_ms == end_ms
    assert value.show("k").instance is None
    assert (deletion.show("k").written_at, deletion.show("k").expires_at) == (end_ms / 1000, None)


@pytest.mark.parametrize("item", ["twelve chars", b"short", -1, MOMENT_MOST + 1])
def test_items_that_earlier_versions_do_not_check_are_ignored_if_invalid(item: object) -> None:
    """All versions must keep the same writes."""
    data = encode([1, b"", "a", "text/plain", b"", 1, None, None, None, None, item, item, item])
    write = read_write(_id_of(STAMP, data), data)
    assert (write.request, write.made_ms, write.ends_ms) == (b"", STAMP >> 16, (STAMP >> 16) + 1)


@pytest.mark.parametrize("peers", [3, 16, 17])
def test_a_context_has_the_latest_16_writers_and_counts_earlier_ones_as_seen(peers: int) -> None:
    known = [(make_context(f"p{number}", ()), 100 + number) for number in range(peers)]
    first = make_context("me", known)
    context = make_context("me", [(first, 500), (known[-1][0], 1), (b"", 600)])
    assert context == first
    for other, stamp in known[-16:]:
        assert has_seen(context, other, stamp)
        assert not has_seen(context, other, stamp + 1)
    stranger, lowest = make_context("stranger", ()), known[-16:][0][1]
    assert has_seen(context, stranger, lowest) == (peers >= 16)
    assert not has_seen(context, stranger, lowest + 1)
    assert not has_seen(context, b"", 0)


@pytest.mark.parametrize(
    ("value", "later", "is_kept", "withholds"),
    [
        (None, 1, True, True),
        (b"1", 1, True, False),
        (None, 1 << 16, True, False),
        (None, 1, False, False),
    ],
)
def test_only_a_deletion_just_above_a_write_that_keeps_it_as_a_conflict_withholds_it(
    value: bytes | None, later: int, is_kept: bool, withholds: bool
) -> None:
    write = written()
    above = written(value, STAMP + later, kept_conflicts=[write.id] * is_kept)
    assert above.withholds(write) == withholds


@pytest.mark.parametrize(
    "record",
    ["v\nno id\nkey", record_key("", "0" * 32), record_key("k" * (KV_KEY_BYTES + 1), "0" * 32)],
)
def test_a_damaged_record_key_is_refused(record: str) -> None:
    with pytest.raises(RecordRefused):
        split_record_key(record)


def test_a_record_must_match_its_digest_and_its_limits() -> None:
    data, large = written().data, bytes(CHUNK_BYTES + 1)
    packed = encode([1, [written(None).data, [STAMP_LIMIT, "k" * KV_KEY_BYTES]]])
    assert len(list(read_packed(f"d\n{_digest(packed)}", packed))) == 1
    for read in (
        lambda: read_write("0" * 32, data),
        lambda: read_write(_id_of(STAMP_LIMIT + 1, data), data),
        lambda: check_chunk(chunk_key("0" * 32), b"chunk"),
        lambda: check_chunk(chunk_key(_digest(large)), large),
        lambda: list(read_packed(f"d\n{'0' * 32}", packed)),
    ):
        with pytest.raises(RecordRefused):
            read()


@pytest.mark.parametrize(
    ("value", "pairs"),
    [
        (b"no deletion", [STAMP, "key"]),
        (None, [STAMP]),
        (None, [0, "key"]),
        (None, ["1", "key"]),
        (None, [STAMP, b"key"]),
        (None, [STAMP, ""]),
        (None, [STAMP, "k" * (KV_KEY_BYTES + 1)]),
    ],
)
def test_damaged_packed_deletions_are_refused(value: bytes | None, pairs: list[object]) -> None:
    for form, error in ((1, RecordRefused), (2, RecordUnknown)):
        data = encode([form, [written(value).data, pairs]])
        with pytest.raises(error):
            list(read_packed(f"d\n{_digest(data)}", data))
