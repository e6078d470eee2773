"""The encoding of writes: later versions can read it, and this version reads later additions."""

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.gossip import encode
from gossamer.peers.state.kv._chunks import split_into_chunks
from gossamer.peers.state.kv._record_format import (
    _id_of,
    make_write,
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
