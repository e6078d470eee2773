"""A mesh of simulated cores, some of which run an earlier release."""

from importlib import import_module
from random import Random

from gossamer.simulations import Mesh
from gossamer.simulations.mesh import host_address

from .versions import importable_version


class MixedMesh(Mesh):
    """Of every ten peers, the first `older_share` run the code of `release`."""

    def __init__(self, seed, release, older_share):
        super().__init__(seed, trace=False, keep_history=False)
        self.rng, self._release, self._older_share = Random(seed), release, older_share
        self.older = set()

    def add(self, name=None, *, zone="", seeds=(), **_):
        number = len(self)
        is_older = number % 10 < 10 * self._older_share
        package = importable_version(self._release) if is_older else "gossamer"
        config = import_module(f"{package}.gossip").GossipConfig
        peer = import_module(f"{package}.simulations.mesh").SimulatedPeer(
            self,
            config.profile("lan", name=f"p{number}", zone=zone),
            host_address(number),
            Random(self.rng.getrandbits(64)),
            skew=0.0,
        )
        self.peers[peer.name] = peer
        if is_older:
            self.older.add(peer.name)
        peer.start(seeds)
        return peer
