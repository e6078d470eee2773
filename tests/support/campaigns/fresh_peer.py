"""The invariant that a fresh peer shows the same as one that has run all along."""

from collections.abc import Sequence

from virtual.promises import FRESH
from virtual.registries import Registries

from gossamer.simulations import Mesh, SimulatedPeer

# In seconds: until handovers are over, and until self-preservation is.
_SETTLING = (0.0, 100.0, 900.0)


def check_fresh_peer(mesh: Mesh, registries: Registries, peers: Sequence[SimulatedPeer]) -> None:
    """Start a peer with a new name in a connected mesh, and compare its answers.

    If they differ, the mesh may not have settled. Each attempt takes another peer, so that a timer
    which a newcomer wrongly restarts cannot run out meanwhile.
    """
    for pause in _SETTLING:
        mesh.run_for(pause)
        fresh = mesh.add(seeds=[peers[0].address])
        readiness = registries[fresh].readiness
        mesh.run_until(lambda readiness=readiness: readiness.joined, 60.0, 0.5)
        new = _answers(registries, fresh)
        differences = [
            f"{peer.name} shows {name} as {old.get(name)}, and a fresh peer as {new.get(name)}"
            for peer in peers
            for old in [_answers(registries, peer)]
            for name in sorted(old.keys() | new.keys())
            if old.get(name) != new.get(name)
        ]
        fresh.leave()
        if not differences:
            return
    raise AssertionError(f"{FRESH}: {differences[0]}")


def _answers(registries: Registries, peer: SimulatedPeer) -> dict[str, object]:
    registry = registries[peer]
    keys = {f"key {value.key}": value.stamp for value in registries.store(peer).items()}
    return keys | {
        instance.id: (instance.status, instance.own_status, instance.address, instance.tags)
        for service in registry.snapshots
        for instance in registry.peek(service)
    }
