"""Heals a partition of simulated cores, some of which may run the last release."""

from typing import NamedTuple

from releases.mixed_mesh import MixedMesh

from gossamer.simulations import Bandwidth, Costs, Loss

RECORD_BYTES = 150
# In seconds: how long the partition lasts, and for how long after it bytes count at least.
CUT_FOR = 20
COUNTED_FOR = 4


class Conditions(NamedTuple):
    peers: int = 40
    seeds: int = 4
    records: int = 40
    loss: float = 0.0
    bits_per_second: float = 0.0
    flaps: tuple[tuple[float, float], ...] = ()
    """The seconds for which the link is up, and then down again, before it stays up."""
    older_share: float = 0.0


class HealingMesh(MixedMesh):
    def publish(self, peer, keys):
        for key in keys:
            peer.gossip.publish(f"i{key}", self.rng.randbytes(RECORD_BYTES), self.now)
        peer.drain()

    def has_recovered(self):
        # Each version has its own `Status`, so `complete` does not work here.
        members = (member for peer in self for member in peer.gossip.members.values())
        return self.converged() and all(member.status.name == "ALIVE" for member in members)

    @property
    def bytes_sent(self):
        return self.fabric.datagram_bytes + self.fabric.stream_bytes


def partitioned_mesh(conditions, seed):
    """Return a mesh and its two zones, which are cut apart and have made changes."""
    mesh = HealingMesh(seed, conditions.older_share)
    half, per_peer = conditions.peers // 2, max(1, conditions.records // conditions.peers)
    peers = mesh.settle(conditions.peers, zone_of=lambda number: "ab"[number // half])
    for peer in peers:
        mesh.publish(peer, range(per_peer))
        mesh.run_for(0.05)
    mesh.run_until(mesh.converged, 120, 0.1)
    mesh.charge(Costs.builtin(), 2)
    zones = peers[:half], peers[half:]
    mesh.cut(*zones)
    for _ in range(CUT_FOR):
        changes = max(1, conditions.records // (10 * CUT_FOR))
        mesh.publish(mesh.rng.choice(peers), mesh.rng.sample(range(per_peer), changes))
        mesh.run_for(1)
    return mesh, zones


def heal(conditions, seed):
    """Return the seconds of the recovery, and the kB that a peer sent."""
    mesh, zones = partitioned_mesh(conditions, seed)
    sent_before = mesh.bytes_sent
    if conditions.loss:
        mesh.fabric.add(Loss(conditions.loss))
    if conditions.bits_per_second:
        mesh.fabric.add(Bandwidth(conditions.bits_per_second, 256 * 1024))
    for up, down in conditions.flaps:
        mesh.heal()
        mesh.run_for(up)
        mesh.cut(*zones)
        mesh.run_for(down)
    mesh.heal()
    seconds = mesh.run_until(mesh.has_recovered, 120, 0.02)
    mesh.run_for(max(1, COUNTED_FOR - seconds))
    return seconds, (mesh.bytes_sent - sent_before) / conditions.peers / 1000
