"""A mesh of cores that never rests, and the age of what each connected peer lacks meanwhile."""

from random import Random
from typing import NamedTuple

from releases.mixed_mesh import MixedMesh

from gossamer.simulations import Lag, Loss

# The last release in which steady changes stop anti-entropy.
# In seconds: the faults of a run begin within this time, and the activity never ends.
_FAULTS_UNTIL = 3.0
_LONGEST_CUT = 2.5
_SAMPLE_INTERVAL = 0.25
# Peers that write only during cuts: a later change would reveal that one is missing.
_QUIET = 3


class Activity(NamedTuple):
    peers: int
    writers: int
    changes_per_second: float
    latency: float
    loss: float
    has_visitors: bool
    zones: int
    older_share: float = 0.0


def draw_activity(seed, sizes=(5, 6, 8), older_share=0.0):
    rng = Random(seed)
    peers = rng.choice(sizes)
    return Activity(
        peers,
        writers=rng.choice((1, peers - _QUIET)),
        changes_per_second=rng.choice((20, 100, 200, 300)),
        latency=rng.choice((0.001, 0.04, 0.1)),
        loss=rng.choice((0.0, 0.01, 0.05)),
        has_visitors=rng.random() < 1 / 3,
        zones=rng.choice((1, 1, 2)),
        older_share=older_share,
    )


class Lack(NamedTuple):
    age: float
    what: str


class BusyMesh:
    """Steady writers, short cuts of one or more peers, and visitors that leave or crash."""

    def __init__(self, seed, activity):
        self._mesh = mesh = MixedMesh(seed, activity.older_share)
        self._rng, self._activity = Random(seed), activity
        self._peers = mesh.settle(activity.peers, zone_of=lambda n: f"z{n % activity.zones}")
        shuffled = self._rng.sample(self._peers, activity.peers)
        self._writers, self._quiet = shuffled[: activity.writers], shuffled[-_QUIET:]
        # By owner and version.
        self._written_at = {}
        self._connected_since = dict.fromkeys(mesh.peers, mesh.now)
        mesh.fabric.add(Lag(activity.latency))
        mesh.fabric.add(Loss(activity.loss))
        self._write_steadily()
        self._after(1, self._cut)
        if activity.has_visitors:
            self._visit()

    def oldest_lack(self, bound):
        """Run until all that the cuts hid has arrived, or is older than `bound`."""
        mesh, oldest = self._mesh, Lack(0.0, "")
        healed_at = mesh.now + _FAULTS_UNTIL + _LONGEST_CUT
        while oldest.age <= bound:
            mesh.run_for(_SAMPLE_INTERVAL)
            lack = max(self._lacks(), default=Lack(0.0, ""))
            oldest = max(oldest, lack)
            if mesh.now - lack.age > healed_at:
                break
        return oldest

    def _lacks(self):
        """Yield the oldest missing change of each connected owner, at each connected peer."""
        connected = self._connected_since
        for name in connected:
            parts = self._mesh[name].gossip.parts
            for owner in connected:
                version = 1 + (parts[owner].version if owner in parts else 0)
                if (written_at := self._written_at.get((owner, version))) is not None:
                    age = self._mesh.now - max(written_at, connected[name], connected[owner])
                    yield Lack(age, f"{name} lacks version {version} of {owner}")

    def _after(self, seconds, action):
        self._mesh.clock.call_at(self._mesh.now + seconds, lambda _: action(), None)

    def _write(self, peer):
        peer.publish(f"k{self._rng.randrange(4)}", self._rng.randbytes(8))
        self._written_at[peer.name, peer.gossip.parts[peer.name].version] = self._mesh.now

    def _write_steadily(self):
        self._write(self._rng.choice(self._writers))
        pause = self._rng.expovariate(self._activity.changes_per_second)
        self._after(pause, self._write_steadily)

    def _visit(self):
        visitor = self._mesh.add(seeds=[self._rng.choice(self._peers).address], zone="z0")
        self._connected_since[visitor.name] = self._mesh.now
        self._write(visitor)

        def depart():
            del self._connected_since[visitor.name]
            self._rng.choice((visitor.leave, visitor.crash))()

        self._after(self._rng.choice((2, 15)), depart)
        self._after(self._rng.uniform(2, 5), self._visit)

    def _cut(self, elapsed=1.0):
        size = self._rng.choice((1, 1, 2, len(self._peers) // 2))
        side = self._rng.sample(self._peers, size)
        guard = self._mesh.cut(side, [peer for peer in self._mesh if peer not in side])
        for peer in side:
            del self._connected_since[peer.name]
        for peer in self._quiet:
            self._write(peer)
        seconds = self._rng.uniform(1, _LONGEST_CUT)

        def heal():
            guard.remove()
            self._connected_since.update((peer.name, self._mesh.now) for peer in side)
            if elapsed + seconds < _FAULTS_UNTIL:
                self._cut(elapsed + seconds)

        self._after(seconds, heal)
