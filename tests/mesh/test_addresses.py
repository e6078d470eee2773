"""Peers whose address changes, and peers that no member reaches at their advertised address."""

import pytest
from real.needed import outside_ci

from gossamer.gossip import (
    Address,
    MemberFailed,
    MemberSuspected,
    MemberUpdated,
    ReachChanged,
    Status,
)
from gossamer.simulations import Mesh, SimulatedPeer

NOWHERE: Address = ("10.9.9.9", 7940)


def _accusations(peers: list[SimulatedPeer], since: float) -> list[float]:
    return [
        when - since
        for peer in peers
        for when, event in peer.history
        if when >= since and isinstance(event, MemberSuspected | MemberFailed)
    ]


def _holders(peers: list[SimulatedPeer], owner: SimulatedPeer, key: str) -> int:
    parts = [peer.gossip.parts.get(owner.name) for peer in peers]
    return sum(part is not None and key in part.records for part in parts)


@pytest.mark.long
@pytest.mark.parametrize("count", [2, 5, pytest.param(64, marks=outside_ci)])
def test_an_address_that_changes_is_known_to_all_at_once(count: int) -> None:
    """A new address spreads as an update of the same life, without suspicions or lost records."""
    mesh = Mesh(count)
    peers = mesh.settle(count)
    mesh.run_for(3.2)
    moved, began = peers[1], mesh.now
    epoch = moved.gossip.epoch
    moved.move(("10.1.0.7", 7000))
    others = [peer for peer in peers if peer is not moved]

    def known() -> bool:
        rows = [peer.gossip.members[moved.name] for peer in others]
        return all(row.address == ("10.1.0.7", 7000) and row.epoch == epoch for row in rows)

    assert mesh.run_until(known, 1.0) < 1.0
    assert all(
        any(isinstance(event, MemberUpdated) for _, event in peer.history) for peer in others
    )
    mesh.run_for(1.0)
    peers[0].publish("key", b"value")
    assert mesh.run_until(lambda: _holders(peers, peers[0], "key") == count, 1.0) < 0.5
    mesh.run_for(30.0)
    assert mesh.converged()
    assert not _accusations(peers, began)


@pytest.mark.long
def test_addresses_that_change_all_at_once_are_learned() -> None:
    """When a whole site is renumbered, its peers find each other through few known addresses."""
    mesh = Mesh(7)
    peers = mesh.settle(12)
    mesh.run_for(2.0)
    for number, peer in enumerate(peers[1:]):
        peer.move((f"10.1.0.{number + 1}", 7940))
    mesh.run_until(lambda: mesh.complete() and mesh.converged(), 30.0, 0.1)


@pytest.mark.long
@pytest.mark.parametrize("resolved_after", [1, 10, 30, 120])
@pytest.mark.parametrize("seeds", [1, 3])
@pytest.mark.parametrize("count", [2, 3, 6, 12])
def test_peers_that_have_all_moved_meet_at_their_seeds(count, seeds, resolved_after):
    """The rumors of the moves went to the old addresses, and may have used up their repeats."""
    mesh = Mesh(count + resolved_after)
    peers = mesh.settle(count)
    mesh.run_for(15.0)
    for number, peer in enumerate(peers):
        peer.move((f"10.1.0.{number + 1}", 7940))
    mesh.run_for(resolved_after)
    for peer in peers:
        peer.gossip.join([seed.address for seed in peers[:seeds]], mesh.now)
        peer.drain()

    def all_addresses_are_known():
        rows = (row for peer in peers for row in peer.gossip.members.values())
        return mesh.complete() and all(row.address[0].startswith("10.1.") for row in rows)

    assert mesh.run_until(all_addresses_are_known, 60.0, 0.1) < 60.0


@pytest.mark.long
@pytest.mark.parametrize(
    "count", [2, 3, pytest.param(5, marks=outside_ci), pytest.param(32, marks=outside_ci)]
)
@pytest.mark.parametrize("closed", [False, True])
def test_a_peer_at_a_wrong_address_stays_and_is_told(count: int, closed: bool) -> None:
    """A peer with an unreachable address stays a member, after a few accusations at most.

    All others show the fault, and the peer reports the address where they see it.
    """
    mesh = Mesh(count)
    peers = mesh.settle(count)
    mesh.run_for(3.2)
    lost, began = peers[1], mesh.now
    others = [peer for peer in peers if peer is not lost]
    lost.move(lost.address, advertise=(lost.address[0], 9999) if closed else NOWHERE)
    mesh.run_for(60.0)
    assert max(_accusations(peers, began), default=0.0) < 10.0
    told = [when for when, event in lost.history if isinstance(event, ReachChanged)]
    assert len(told) == 1
    assert told[0] - began < 15.0
    [reason] = lost.gossip.reasons
    assert reason.code == "unreachable"
    assert f"others see {lost.address[0]}:7940" in reason.text
    for peer in others:
        assert peer.gossip.members[lost.name].status is Status.ALIVE
        assert peer.gossip.blocked_paths == {lost.name: "unreachable"}
        assert not peer.gossip.reasons


@pytest.mark.long
def test_a_peer_at_a_wrong_address_is_up_to_date_within_seconds() -> None:
    """No update is sent to such a peer, so it detects changes by the answers to its own pings."""
    mesh = Mesh(3)
    peers = mesh.settle(16)
    mesh.run_for(3.2)
    lost = peers[1]
    lost.move(lost.address, advertise=NOWHERE)
    mesh.run_for(20.0)
    for number in range(20):
        mesh.run_for(1.0 + number * 0.17)
        writer = peers[2 + number % 10]
        writer.publish(f"key{number}", b"value")
        key = f"key{number}"
        mesh.run_until(lambda w=writer, k=key: _holders([lost], w, k) == 1, 4.0)  # type: ignore[misc]
        lost.publish(f"own{number}", b"value")
        own = f"own{number}"
        mesh.run_until(lambda k=own: _holders(peers, lost, k) == 16, 2.0)  # type: ignore[misc]


@pytest.mark.long
def test_the_death_of_a_peer_at_a_wrong_address_is_found_by_its_silence() -> None:
    """The other members do not accuse such a peer while it sends, but they do after its crash."""
    mesh = Mesh(5)
    peers = mesh.settle(8)
    lost = peers[1]
    lost.move(lost.address, advertise=NOWHERE)
    mesh.run_for(30.0)
    lost.crash()
    died = mesh.now
    others = [peer for peer in peers if peer is not lost]
    mesh.run_until(lambda: set(mesh.seen(lost).values()) == {Status.DEAD}, 45.0)
    assert mesh.now - died > 5.0
    assert not any(peer.gossip.blocked_paths for peer in others)


@pytest.mark.long
def test_a_right_address_ends_it() -> None:
    """With a reachable address, the fault ends and a crash is detected as fast as usual."""
    mesh = Mesh(6)
    peers = mesh.settle(8)
    lost = peers[1]
    lost.move(lost.address, advertise=NOWHERE)
    mesh.run_for(20.0)
    assert lost.gossip.reasons
    lost.gossip.move(lost.address, mesh.now)
    lost.drain()
    assert not lost.gossip.reasons
    mesh.run_for(3.0)
    assert not any(peer.gossip.blocked_paths for peer in peers)
    began = mesh.now
    mesh.run_for(30.0)
    assert not _accusations(peers, began)
    lost.crash()
    assert mesh.run_until(lambda: set(mesh.seen(lost).values()) == {Status.DEAD}, 45.0) < 5.0
