"""Meshes in which some packets do not pass between living members."""

from collections.abc import Callable
from random import Random

import pytest
from real.needed import outside_ci

from gossamer.gossip import Event, MemberFailed, MemberSuspected, PathChanged
from gossamer.simulations import Block, Loss, Mesh, PacketKind, Silence, SimulatedPeer

_UDP, _TCP = "udp blocked", "tcp blocked"
_KIND = {_UDP: PacketKind.UDP, _TCP: PacketKind.STREAM}


def _accusations(peers: list[SimulatedPeer]) -> list[object]:
    kinds = (MemberSuspected, MemberFailed)
    return [event for peer in peers for _, event in peer.history if isinstance(event, kinds)]


def _told(peer: SimulatedPeer) -> list[tuple[str, str | None]]:
    events = [event for _, event in peer.history]
    return [(event.name, event.path) for event in events if isinstance(event, PathChanged)]


@pytest.mark.long
@pytest.mark.parametrize("path", [_UDP, pytest.param(_TCP, marks=outside_ci)])
def test_a_blocked_pair_names_each_other(path: str) -> None:
    """Both peers report the other and the transport until the block ends, without accusations."""
    mesh = Mesh(3, trace=False)
    peers = mesh.settle(8)
    first, second = peers[2], peers[5]
    mesh.cut_one_way([first], [second], kind=_KIND[path])
    mesh.cut_one_way([second], [first], kind=_KIND[path])
    mesh.run_for(60.0 if path == _UDP else 150.0)
    assert first.gossip.blocked_paths == {second.name: path}
    assert second.gossip.blocked_paths == {first.name: path}
    assert not any(_told(peer) for peer in peers if peer not in (first, second))
    mesh.heal()
    mesh.run_for(30.0)
    assert _told(first) == [(second.name, path), (second.name, None)]
    assert not first.gossip.blocked_paths
    assert not _accusations(peers)


@pytest.mark.long
@pytest.mark.parametrize("path", [pytest.param(_UDP, marks=outside_ci), _TCP])
@pytest.mark.parametrize("whom", ["one", pytest.param("all", marks=outside_ci)])
def test_a_blocked_transport_is_named_and_kills_nobody(path: str, whom: str) -> None:
    """A blocked transport, of one peer or of all, is reported, and causes no death and no flood."""
    mesh = Mesh(4, trace=False)
    peers = mesh.settle(12)
    mesh.run_for(5.0)
    sent = mesh.fabric.sent
    mesh.run_for(20.0)
    quiet = mesh.fabric.sent - sent
    hosts = None if whom == "all" else [peers[4].address[0]]
    guard = mesh.fabric.add(Block(_KIND[path], hosts))
    mesh.run_for(120.0)
    everybody = {peer.name for peer in peers}
    assert set(peers[4].gossip.blocked_paths) == everybody - {peers[4].name}
    assert set(peers[4].gossip.blocked_paths.values()) == {path}
    for peer in peers:
        if peer is not peers[4] and (whom == "all" or path == _UDP):
            assert peer.gossip.blocked_paths[peers[4].name] == path
    sent = mesh.fabric.sent
    mesh.run_for(20.0)
    # A probe with its relays and its stream, and sometimes an exchange, takes some fifteen
    # packets instead of one ping and one answer.
    assert mesh.fabric.sent - sent < 8 * quiet, (mesh.fabric.sent - sent) / quiet
    guard.remove()
    mesh.run_for(60.0)
    assert not any(peer.gossip.blocked_paths for peer in peers)
    assert not [each for each in _accusations(peers) if isinstance(each, MemberFailed)]


@pytest.mark.long
def test_changes_pass_by_stream_where_datagrams_do_not() -> None:
    """With UDP blocked for all, published records still reach every peer."""
    mesh = Mesh(6, trace=False)
    peers = mesh.settle(6)
    mesh.fabric.add(Block(PacketKind.UDP))
    mesh.run_for(60.0)
    peers[0].publish("a", b"1")
    mesh.run_for(60.0)
    assert len({peer.gossip.root for peer in peers}) == 1


# For each kind of loss, the reported text.
_FAULTS = [
    (PacketKind.UDP, 0, "udp blocked"),
    (PacketKind.UDP, 1280, "large udp packets lost"),
    (PacketKind.STREAM, 0, "tcp blocked"),
    (PacketKind.STREAM, 1280, "large tcp packets lost"),
    (None, 0, "no direct path"),
    (None, 1000, "large packets lost"),
]


def _named(peer: SimulatedPeer, other: SimulatedPeer) -> tuple[str | None, str | None]:
    gossip = peer.gossip
    return gossip.blocked_paths.get(other.name), gossip.one_way_paths.get(other.name)


@pytest.mark.long
@pytest.mark.parametrize(("kind", "above", "path"), _FAULTS)
@pytest.mark.parametrize("count", [3, pytest.param(20, marks=outside_ci)])
def test_what_is_lost_in_one_direction_is_named_by_both_ends(
    count: int, kind: PacketKind | None, above: int, path: str
) -> None:
    """Both ends report the lost packets and their direction.

    This takes up to five minutes in an idle mesh, and ends with the fault.
    """
    mesh = Mesh(count + above, trace=False)
    peers = mesh.settle(count)
    mesh.run_for(60.0)
    one, other = peers[0], peers[-1]
    mesh.cut_one_way([one], [other], kind=kind, above=above)
    mesh.run_until(lambda: None not in (_named(one, other)[0], _named(other, one)[0]), 300.0, 1.0)
    mesh.run_for(60.0)
    # The direction is unknown if a stream does not open, or if a peer receives nothing.
    there = None if path == "tcp blocked" else "to"
    back = None if path in ("tcp blocked", "no direct path") else "from"
    assert (_named(one, other), _named(other, one)) == ((path, there), (path, back))
    assert not any(_told(peer) for peer in peers if peer not in (one, other))
    mesh.heal()
    mesh.run_for(30.0)
    assert _told(one) == [(other.name, path), (other.name, None)]
    assert _told(other) == [(one.name, path), (one.name, None)]
    assert not _accusations(peers)


def test_changes_pass_by_stream_before_the_fault_is_sure() -> None:
    """A member that receives no datagrams gets a change by stream within a few probes."""
    mesh = Mesh(7, trace=False)
    one, other = mesh.settle(2)
    mesh.fabric.add(Block(PacketKind.UDP))
    one.publish("a", b"1")
    mesh.run_for(10.0)
    assert not one.gossip.blocked_paths
    assert other.gossip.parts[one.name].records == {"a": b"1"}


@pytest.mark.long
def test_two_faults_of_one_path_are_named_together_and_end_apart() -> None:
    """A fault that is found while the other transport is tested counts too."""
    mesh = Mesh(4, trace=False)
    one, other = mesh.settle(2)
    mesh.run_for(60.0)
    udp = mesh.cut_one_way([one], [other], kind=PacketKind.UDP)
    mesh.run_until(lambda: _named(one, other)[0] == "udp blocked", 90.0, 1.0)
    tcp = mesh.cut_one_way([one], [other], kind=PacketKind.STREAM, above=1280)
    both = "udp blocked, large tcp packets lost"
    mesh.run_until(lambda: _named(one, other)[0] == both, 120.0, 1.0)
    udp.remove()
    mesh.run_until(lambda: _named(one, other)[0] == "large tcp packets lost", 10.0, 1.0)
    mesh.run_for(120.0)
    assert _named(one, other) == ("large tcp packets lost", "to")
    assert not _accusations([one, other])
    tcp.remove()
    mesh.run_for(30.0)
    assert not one.gossip.blocked_paths
    assert not other.gossip.blocked_paths


@pytest.mark.long
def test_peers_that_hear_few_or_cannot_talk_are_named() -> None:
    """One peer of six receives from only one other, and two cannot communicate: all report it."""
    mesh = Mesh(6, trace=False)
    peers = mesh.settle(6)
    helper, two, three, four, five, deaf = peers
    mesh.cut_one_way([two, three, four, five], [deaf])
    mesh.cut([two], [three])
    mesh.run_for(180.0)
    nothing = "no direct path"
    assert helper.gossip.blocked_paths == {}
    assert two.gossip.statistics()["path_faults"] == 2
    assert two.gossip.blocked_paths == {deaf.name: nothing, three.name: nothing}
    assert three.gossip.blocked_paths == {deaf.name: nothing, two.name: nothing}
    assert two.gossip.one_way_paths == four.gossip.one_way_paths == {deaf.name: "to"}
    assert deaf.gossip.blocked_paths == {peer.name: nothing for peer in (two, three, four, five)}
    # Members reuse a relay that reached the target before, so there are hardly any accusations.
    mesh.watchers.append(_fail_on_accusations)
    mesh.run_for(180.0)
    assert not any(isinstance(event, MemberFailed) for event in _accusations(peers))


def _fail_on_accusations(now: float, peer: SimulatedPeer, event: Event) -> None:
    assert not isinstance(event, MemberSuspected | MemberFailed), (now, peer.name, event)


@pytest.mark.long
def test_what_large_packets_would_bring_is_said_to_be_missing() -> None:
    """All others report whose records are missing, since when and why.

    The report ends soon after the fault.
    """
    mesh = Mesh(5, trace=False)
    peers = mesh.settle(6)
    mesh.run_for(60.0)
    narrow, others = peers[0], peers[1:]
    mesh.cut_one_way([narrow], others, above=1280)
    mesh.cut_one_way(others, [narrow], above=1280)
    narrow.publish("large", Random(1).randbytes(3000))
    mesh.run_for(1.0)
    narrow.publish("small", b"v")
    mesh.run_for(28.0)
    assert not any(peer.gossip.missing for peer in others)
    mesh.run_for(5.0)
    assert all(peer.gossip.missing[0].owner == narrow.name for peer in others)
    mesh.run_for(90.0)
    why = f"large packets lost between this peer and {narrow.name}"
    for peer in others:
        [part] = peer.gossip.missing
        assert (part.owner, part.why) == (narrow.name, why)
        assert 0.0 <= part.since - int(mesh.wall - 124.0) <= 2.0
        codes = [reason.code for reason in peer.gossip.reasons]
        assert codes == ["path", "missing-part"]
    mesh.heal()
    mesh.run_for(30.0)
    assert mesh.converged()
    assert not any(peer.gossip.reasons for peer in peers)


def test_another_member_brings_what_one_path_loses() -> None:
    """If only two members cannot exchange large packets, a third one delivers the records."""
    mesh = Mesh(5, trace=False)
    one, other, third = mesh.settle(3)
    mesh.cut_one_way([one], [other], above=1280)
    mesh.cut([third], [other])
    one.publish("large", Random(1).randbytes(3000))
    mesh.run_for(5.0)
    assert other.gossip.parts.get(one.name) is None
    mesh.heal()
    mesh.cut_one_way([one], [other], above=1280)
    mesh.run_for(15.0)
    assert other.gossip.parts[one.name].records.keys() == {"large"}
    assert not other.gossip.missing


def test_members_that_large_datagrams_do_not_reach_are_sent_smaller_ones() -> None:
    """Datagrams are smaller only while the fault is reported, and only in its direction."""
    mesh = Mesh(8, trace=False)
    one, other = mesh.settle(2)
    mesh.cut_one_way([one], [other], kind=PacketKind.UDP, above=1280)
    mesh.run_for(100.0)
    assert one.gossip.inside.broadcaster.narrow == {other.address}
    assert not other.gossip.inside.broadcaster.narrow
    mesh.heal()
    mesh.run_for(30.0)
    assert not one.gossip.inside.broadcaster.narrow


def _lose(mesh: Mesh, _: Random) -> None:
    mesh.fabric.add(Loss(0.25))
    mesh.run_for(600.0)


def _slow_down(mesh: Mesh, rng: Random) -> None:
    for peer in rng.sample(list(mesh), 3):
        peer.slow_down(0.3)
    mesh.run_for(300.0)


def _pause(mesh: Mesh, rng: Random) -> None:
    for _ in range(10):
        peer = rng.choice(list(mesh))
        peer.pause()
        mesh.run_for(rng.uniform(2, 25))
        peer.resume()
        mesh.run_for(rng.uniform(1, 15))


def _take_power(mesh: Mesh, rng: Random) -> None:
    for _ in range(10):
        with mesh.fabric.add(Silence([rng.choice(list(mesh)).address[0]])):
            mesh.run_for(rng.uniform(1, 30))
        mesh.run_for(rng.uniform(1, 15))


def _part_and_heal(mesh: Mesh, rng: Random) -> None:
    for _ in range(10):
        peers = rng.sample(list(mesh), len(mesh))
        place = rng.randint(1, 5)
        mesh.cut(peers[:place], peers[place:])
        mesh.run_for(rng.uniform(1, 60))
        mesh.heal()
        mesh.run_for(rng.uniform(1, 60))


@pytest.mark.long
@pytest.mark.parametrize(
    "befall",
    [
        _lose,
        pytest.param(_slow_down, marks=outside_ci),
        pytest.param(_pause, marks=outside_ci),
        pytest.param(_take_power, marks=outside_ci),
        pytest.param(_part_and_heal, marks=outside_ci),
    ],
    ids=["loss", "slow", "paused", "no power", "partitions"],
)
def test_other_faults_are_no_faults_of_paths(befall: Callable[[Mesh, Random], None]) -> None:
    """Loss, slow or suspended peers, dead hosts and partitions are not reported in `paths`."""
    mesh = Mesh(9, trace=False)
    peers = mesh.settle(10)
    befall(mesh, Random(9))
    assert not any(_told(peer) for peer in peers)
