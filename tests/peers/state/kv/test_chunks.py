"""Several keys with the same large value share its pieces."""

import pytest
from virtual.instant_mesh import InstantMesh, InstantPeer

from gossamer.gossip import PreviousLife
from gossamer.peers.state.kv._chunks import CHUNKS
from gossamer.peers.state.records import family_of

LARGE = b"large" * 20_000


def chunks(peer: InstantPeer) -> set[str]:
    """Return the keys of the pieces in a peer's own part."""
    return {key for key in peer.gossip.parts[peer.name].records if family_of(key) == CHUNKS}


def restarted(records: dict[str, dict[str, bytes]]) -> InstantMesh:
    """Return a mesh whose peers all start with these records on disk."""
    mesh = InstantMesh()
    mesh.now = 1000.0
    for name, found in records.items():
        peer = mesh.start(name)
        peer.kv.handle_all([PreviousLife(found, 10.0, kept=True)], mesh.now)
        peer.kv.restore_from_disk(mesh.now)
    mesh.run(30.0)
    return mesh


@pytest.mark.long
def test_each_peer_keeps_the_pieces_of_what_it_has_written() -> None:
    """Each peer keeps the pieces of its own values, so its disk alone can restore them."""
    mesh = InstantMesh("a", "b", "c")
    for name, peer in mesh.peers.items():
        peer.kv.put(name, LARGE, now=mesh.now)
        mesh.run(30.0)
    for name, peer in mesh.peers.items():
        assert len(chunks(peer)) == 4
        alone = restarted({name: dict(peer.gossip.parts[name].records)})
        assert [(each.key, each.value) for each in alone[name].kv.items()] == [(name, LARGE)]


def test_a_peer_withdraws_pieces_with_its_last_write_that_needs_them() -> None:
    """Another peer whose value has the same pieces keeps its own copy."""
    mesh = InstantMesh("a", "b")
    for name, peer in mesh.peers.items():
        peer.kv.put(name, LARGE, now=mesh.now)
    mesh.run(10.0)
    for number in range(10):
        mesh["a"].kv.put("a", str(number), now=mesh.now)
    mesh.run(10.0)
    assert not chunks(mesh["a"])
    assert len(chunks(mesh["b"])) == 4
    assert [each.value for each in mesh["a"].kv.items()] == [b"9", LARGE]


@pytest.mark.long
def test_a_write_and_its_pieces_come_together_from_two_disks() -> None:
    """Earlier versions stored equal pieces at only one peer, so a value may need two disks."""
    mesh = InstantMesh("a", "b")
    mesh["a"].kv.put("key", LARGE, now=mesh.now)
    records = dict(mesh["a"].gossip.parts["a"].records)
    shared = {key: data for key, data in records.items() if family_of(key) == CHUNKS}
    write = {key: data for key, data in records.items() if key not in shared}
    for disks in ({"a": write, "b": shared}, {"a": shared, "b": write}):
        again = restarted(disks)
        for peer in again.peers.values():
            found = peer.kv.get("key")
            assert found is not None
            assert found.value == LARGE
        again.run(600.0)
        assert sum(len(chunks(peer)) for peer in again.peers.values()) == 4


@pytest.mark.long
def test_a_write_stays_with_its_peer_until_its_pieces_have_come() -> None:
    """A write stays on disk until its pieces arrive. This disk may have the only copy of it."""
    mesh = InstantMesh("a")
    mesh["a"].kv.put("key", LARGE, now=mesh.now)
    records = mesh["a"].gossip.parts["a"].records
    first, *others = (key for key in records if family_of(key) == CHUNKS)
    disk = {key: data for key, data in records.items() if key not in others}
    again = restarted({"a": disk, "b": {}})
    again.run(600.0)
    assert again["b"].kv.get("key") is None
    assert set(again["a"].gossip.parts["a"].records) == set(disk)
    assert first in chunks(again["a"])

    again["b"].gossip.publish_all({key: records[key] for key in others}, again.now)
    again.run(1.0)
    found = again["b"].kv.get("key")
    assert found is not None
    assert found.value == LARGE


@pytest.mark.long
def test_pieces_that_nobody_needs_are_given_up() -> None:
    """Pieces without a value stay for some minutes, until all peers have had time to return."""
    mesh = InstantMesh("a")
    mesh["a"].kv.put("key", LARGE, now=mesh.now)
    records = mesh["a"].gossip.parts["a"].records
    shared = {key: data for key, data in records.items() if family_of(key) == CHUNKS}
    again = restarted({"a": shared, "b": {}})
    assert len(chunks(again["a"])) == 4
    again.run(600.0)
    assert not chunks(again["a"])
