"""Assembling snapshots from pieces, and comparing heads."""

import pytest
from virtual.cores import EPOCH, NOW, context

from gossamer.gossip.context import Context
from gossamer.gossip.dissemination import Broadcaster
from gossamer.gossip.messages import Frame, PartEntries, SnapshotPiece, decode_entry
from gossamer.gossip.replication import AbsentOwners, LocalState, Replicas
from gossamer.gossip.state import BUCKETS, PART_RECORDS
from gossamer.gossip.sync._snapshots import SnapshotAssembler, UnfinishedSnapshots
from gossamer.gossip.sync._state_diff import (
    HeadComparison,
    PartExchange,
    parse_heads,
)
from gossamer.gossip.util import Malformed, blob


def test_the_last_piece_completes_a_snapshot() -> None:
    """The pieces of one part are collected; only the last one returns the whole snapshot."""
    assembly = SnapshotAssembler()
    assert assembly.add(SnapshotPiece("o", 1, 9, more=True, records={"a": b"1"})) is None
    assert assembly.add(SnapshotPiece("o", 1, 9, more=True, records={"b": b"2"})) is None
    whole = assembly.add(SnapshotPiece("o", 1, 9, more=False, records={"c": b"3"}))
    assert whole == {"a": b"1", "b": b"2", "c": b"3"}


@pytest.mark.parametrize("other", [("p", 1, 9), ("o", 2, 9), ("o", 1, 8)], ids=str)
def test_a_piece_of_another_snapshot_begins_anew(other: tuple[str, int, int]) -> None:
    """A piece of another owner, epoch or version drops the incomplete snapshot."""
    assembly = SnapshotAssembler()
    assembly.add(SnapshotPiece("o", 1, 9, more=True, records={"a": b"1"}))
    whole = assembly.add(SnapshotPiece(*other, more=False, records={"b": b"2"}))
    assert whole == {"b": b"2"}


def test_after_a_whole_snapshot_the_next_begins_anew() -> None:
    """A part that is sent twice is returned twice, and the two are not mixed."""
    assembly = SnapshotAssembler()
    first = assembly.add(SnapshotPiece("o", 1, 9, more=False, records={"a": b"1"}))
    second = assembly.add(SnapshotPiece("o", 1, 9, more=False, records={"b": b"2"}))
    assert (first, second) == ({"a": b"1"}, {"b": b"2"})


def test_a_snapshot_has_a_part_s_bounds() -> None:
    """A snapshot with more records than a part may have is refused, however many pieces it has."""
    assembly = SnapshotAssembler()
    records = {f"k{number}": b"" for number in range(PART_RECORDS)}
    assert assembly.add(SnapshotPiece("o", 1, 9, more=True, records=records)) is None
    with pytest.raises(Malformed, match="too large"):
        assembly.add(SnapshotPiece("o", 1, 9, more=True, records={"one more": b""}))


def _holding(**heads: tuple[int, int]) -> tuple[Context, HeadComparison]:
    peer = context()
    spread = Broadcaster(peer)
    own = LocalState(peer, spread, overtaken=lambda epoch, now: None)
    replicas = Replicas(peer, spread, own, AbsentOwners(), NOW, round_trip=lambda _: 0.0)
    for owner, (epoch, version) in heads.items():
        part = peer.store.open(owner, epoch)
        peer.store.append(part, [("k", b"v")] * version)
    return peer, HeadComparison(peer, own, replicas)


def test_the_smallest_parts_come_in_a_small_frame_of_their_own() -> None:
    """Small parts arrive even where large packets are lost; further frames have moderate size."""
    peer, _ = _holding(small=(1, 1), other=(1, 2))
    for owner in ("large", "larger"):
        peer.store.append(peer.store.open(owner, 1), [("k", bytes(5000))])
    spread = Broadcaster(peer)
    own = LocalState(peer, spread, overtaken=lambda epoch, now: None)
    told: list[Frame] = []
    replicas = Replicas(peer, spread, own, AbsentOwners(), NOW, round_trip=lambda _: 0.0)
    exchange = PartExchange(peer, replicas, UnfinishedSnapshots(peer), told.extend)
    exchange.give([(owner, 0, 0) for owner in ("larger", "small", "large", "other")], NOW)
    owners = [
        [decode_entry(blob(entry, 1 << 20)).owner for entry in frame.entries]
        for frame in told
        if isinstance(frame, PartEntries)
    ]
    assert owners == [["small", "other"], ["larger", "large"]]


def test_what_is_newer_there_is_wanted_and_what_is_newer_here_given() -> None:
    """Newer parts are requested or sent, by epoch and then by version; equal ones are skipped."""
    _, heads = _holding(same=(1, 5), older=(1, 2), newer=(2, 1), alone=(1, 1))
    theirs = {"same": (1, 5), "older": (1, 3), "newer": (1, 9), "unknown": (3, 4)}
    wants, gives = heads.compare(theirs, None, None)
    assert parse_heads(wants) == {"older": (1, 2), "unknown": (0, 0)}
    assert set(gives) == {("newer", 1, 9), ("alone", 0, 0), ("me", 0, 0)}


def test_only_what_is_in_scope_is_given() -> None:
    """Only the requested owners are sent, even if the other peer lists no heads."""
    _, heads = _holding(asked=(1, 1), other=(1, 1))
    assert heads.compare({}, None, ["asked"]) == ([], [("asked", 0, 0)])
    assert heads.compare({}, 0, None) == ([], [])  # no bucket differs


def test_what_an_earlier_life_left_is_wanted_whole() -> None:
    """A peer requests the records of its own earlier life from the beginning."""
    peer, heads = _holding()
    earlier = {"me": (EPOCH - 1, 7)}
    assert heads.compare(earlier, None, [])[0] == ["me", 0, 0]
    assert peer.me.epoch == EPOCH


def test_equal_stores_have_no_differing_bucket() -> None:
    """If fingerprints are equal no head is sent; one further part changes one bucket."""
    _, one = _holding(a=(1, 1), b=(1, 1))
    _, other = _holding(a=(1, 1), b=(1, 1), c=(1, 1))
    assert len(one.fingerprints) == 8 * BUCKETS
    assert one.differing(one.fingerprints).heads == []
    told = other.differing(one.fingerprints)
    assert told.heads == ["c", 1, 1]
    assert told.mask is not None
    assert int.from_bytes(told.mask).bit_count() == 1


@pytest.mark.parametrize("flat", [["o"], ["o", 1], ["o", -1, 1], ["", 1, 1], [1, 1, 1]], ids=repr)
def test_a_bad_head_is_refused(flat: list[object]) -> None:
    """Heads are triples of an owner's name and two non-negative integers."""
    with pytest.raises(Malformed):
        parse_heads(flat)
