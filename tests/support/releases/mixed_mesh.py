"""A mesh of simulated cores, some of which run the last release."""

from importlib import import_module
from random import Random

from gossamer.simulations import Mesh
from gossamer.simulations.mesh import host_address

from .versions import RELEASED, importable_version


class MixedMesh(Mesh):
    """Of every ten peers, the first `older_share` run the code of the last release."""

    def __init__(self, seed, older_share):
        super().__init__(seed, trace=False, keep_history=False)
        self.rng, self._older_share = Random(seed), older_share

    def add(self, name=None, *, zone="", seeds=(), **_):
        number = len(self)
        is_older = number % 10 < 10 * self._older_share
        package = importable_version(RELEASED) if is_older else "gossamer"
        config = import_module(f"{package}.gossip").GossipConfig
        peer = import_module(f"{package}.simulations.mesh").SimulatedPeer(
            self,
            config.profile("lan", name=f"p{number}", zone=zone),
            host_address(number),
            Random(self.rng.getrandbits(64)),
            skew=0.0,
        )
        self.peers[peer.name] = peer
        peer.start(seeds)
        return peer
