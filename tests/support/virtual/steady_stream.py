"""A steady stream of changes in a mesh of simulated cores."""

from bisect import bisect_left
from math import inf
from random import Random
from typing import NamedTuple

from gossamer.gossip import Event, PartChanged
from gossamer.simulations import Lag, Loss, Mesh, SimulatedPeer

RECORD_BYTES = 70
KEYS = 20


class Scenario(NamedTuple):
    """A mesh and its writers; the latency is that of one packet, in seconds."""

    peers: int
    writers: int
    changes_per_second: float
    latency: float = 0.0
    loss: float = 0.0


class Totals(NamedTuple):
    """What all peers have sent."""

    sent_bytes: int
    datagrams: int
    fetches: int


class Stream:
    """Changes at random times, and the time that each takes to reach the last peer."""

    def __init__(self, scenario: Scenario, seed: int) -> None:
        self._scenario, self._rng = scenario, Random(seed)
        self.mesh = mesh = Mesh(seed, trace=False, keep_history=False)
        self._peers = mesh.settle(scenario.peers)
        mesh.fabric.add(Lag(scenario.latency))
        mesh.fabric.add(Loss(scenario.loss))
        # By owner and peer: each version that the replica has had, and since when.
        self._versions: dict[tuple[str, str], list[tuple[int, float]]] = {}
        mesh.watchers.append(self._note)

    def _note(self, now: float, peer: SimulatedPeer, event: Event) -> None:
        if isinstance(event, PartChanged):
            version = peer.gossip.parts[event.owner].version
            self._versions.setdefault((event.owner, peer.name), []).append((version, now))

    def write_for(self, seconds: float) -> list[tuple[str, int, float]]:
        """Return the owner, the version and the time of each change."""
        mesh, rng, changes = self.mesh, self._rng, []
        until = mesh.now + seconds
        while mesh.now < until:
            owner = rng.choice(self._peers[: self._scenario.writers])
            owner.publish(f"k{rng.randrange(KEYS)}", rng.randbytes(RECORD_BYTES))
            changes.append((owner.name, owner.gossip.parts[owner.name].version, mesh.now))
            mesh.run_for(rng.expovariate(self._scenario.changes_per_second))
        return changes

    def reached_all_at(self, owner: str, version: int) -> float:
        """Return when the last peer got a change; infinity if one still lacks it."""
        histories = (self._versions.get((owner, peer.name), []) for peer in self._peers)
        return max(
            [*history, (0, inf)][bisect_left(history, (version, 0.0))][1] for history in histories
        )

    def totals(self) -> Totals:
        """Return the bytes, datagrams and fetches of all peers so far."""
        fabric, counters = self.mesh.fabric, [peer.gossip.statistics() for peer in self._peers]
        return Totals(
            fabric.datagram_bytes + fabric.stream_bytes,
            sum(each["datagrams_sent"] for each in counters),
            sum(each["exchanges_fetch"] for each in counters),
        )
