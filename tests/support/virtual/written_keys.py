"""Keys written in a mesh in which anything can happen, and the writes that must survive."""

from dataclasses import dataclass, field

from gossamer.gossip import Gossip
from gossamer.peers import KeyValue
from gossamer.peers.state.kv import KeyValueStore
from gossamer.simulations import Mesh, SimulatedPeer
from virtual.promises import KEPT
from virtual.registries import Registries

KEYS = tuple("vwxyz")
# Another peer takes over a dead peer's writes after a minute, plus 5 s per peer that cannot.
TAKEN_OVER_WITHIN = 180.0
# The store keeps this many writes of a key in its history.
_KEPT = 10


@dataclass
class WrittenKeys:
    """All writes, and the processes that have had each of them."""

    mesh: Mesh
    registries: Registries
    _had: dict[tuple[str, str], set[Gossip]] = field(default_factory=dict)
    _writes: int = 0

    def write(self, peer: SimulatedPeer, which: int) -> None:
        """Have a peer write a short or a long value, delete a key, or write all keys together."""
        kv, now = self.registries.store(peer), peer.now
        self._writes += 1
        key, value = KEYS[which % len(KEYS)], f"{self._writes} by {peer.name}"
        match which // len(KEYS) % 6:
            case 0:
                kv.delete(key, now=now)
            case 1:
                kv.put(key, value * 1000, now=now)
            case 2:
                kv.put_all(dict.fromkeys(KEYS, value), now=now)
            case _:
                written = kv.put(key, value, now=now)
                assert kv.get(key) == written, f"{peer.name} does not read what it has written"
        peer.drain()

    def note(self, running: list[SimulatedPeer]) -> None:
        """Record which processes have which writes."""
        for peer in running:
            for key, writes in self._histories(peer).items():
                for each in writes:
                    self._had.setdefault((key, each.stamp), set()).add(peer.gossip)

    def settle(self, running: list[SimulatedPeer]) -> None:
        """Wait until every peer has each write of a living process, and all digests are equal."""
        self.note(running)
        try:
            self.mesh.run_until(lambda: not self._lacking(running), TAKEN_OVER_WITHIN, 1.0)
        except TimeoutError:
            lacking = self._lacking(running)
            raise AssertionError(
                f"{KEPT}: at {self.mesh.now:.3f} writes are lost: {lacking}"
            ) from None
        self.mesh.run_until(lambda: self.mesh.converged(running), TAKEN_OVER_WITHIN, 1.0)
        found = [self._histories(peer) for peer in running]
        assert all(each == found[0] for each in found), "the roots are equal, and the stores not"

    def _lacking(self, running: list[SimulatedPeer]) -> list[tuple[str, str, str]]:
        """Return the writes of living processes that some peers lack."""
        living = {peer.gossip for peer in running}
        kept = [write for write, had in self._had.items() if had & living]
        return [
            (peer.name, key, stamp)
            for peer in running
            for histories in (self._histories(peer),)
            for key, stamp in kept
            if len(histories[key]) < _KEPT and stamp not in {e.stamp for e in histories[key]}
        ]

    def _histories(self, peer: SimulatedPeer) -> dict[str, list[KeyValue]]:
        kv: KeyValueStore = self.registries.store(peer)
        return {key: kv.history(key) for key in KEYS}
