"""One run of the soak: most of a mesh crashes, and a member may have invented others before."""

from random import Random

from virtual.liars import invent

from gossamer.gossip import Status
from gossamer.simulations import Mesh, SimulatedPeer, host_address

_GHOSTS = 2000


def _unlike(peer: SimulatedPeer, others: list[SimulatedPeer], *, living: bool) -> list[str]:
    """Return the names of peers whose status at `peer` is wrong."""
    members = peer.gossip.members
    return [
        other.name
        for other in others
        if other is not peer
        if ((row := members.get(other.name)) is not None and row.status.living) is not living
    ]


def lose_most(seed: int) -> tuple[str, float]:
    """Kill most of a mesh at once, on hosts that stay up; return a summary and the duration.

    Before that, a member may invent others; afterwards some of the dead restart. Raises
    `AssertionError` if a survivor misses a death for 20 s, if it accuses another survivor, or if
    the living peers do not agree in the end.
    """
    rng = Random(seed)
    survivors, victims = rng.randint(2, 6), rng.randint(6, 60)
    crowded, lies = rng.random() < 0.5, rng.random() < 0.5
    mesh = Mesh(seed, trace=False, keep_history=False)
    for number in range(survivors + victims):
        shared = crowded and number >= survivors
        mesh.add(address=("10.1.0.1", 7000 + number) if shared else host_address(number))
    peers = list(mesh)
    members = [peer.gossip.own_update for peer in peers]
    for peer in peers:
        peer.acquaint(members, [peers[0].address])
    mesh.run_for(3.0 + rng.random())
    left, gone = peers[:survivors], peers[survivors:]
    if lies:
        invent(mesh, left[0], _GHOSTS, seconds=2.0)
    for peer in gone:
        peer.crash()
    began = mesh.now
    while any(unknown := [name for peer in left for name in _unlike(peer, gone, living=False)]):
        assert mesh.now - began < 20.0, f"{len(set(unknown))} of {victims} dead members live on"
        mesh.run_for(0.25)
    took = mesh.now - began
    for peer in left:
        assert not _unlike(peer, left, living=True), "a survivor was taken for dead"
    back = rng.sample(gone, rng.randint(1, len(gone)))
    for peer in back:
        peer.restart()
        mesh.run_for(rng.random())
    mesh.run_for(70.0)
    alive = left + back
    for peer in alive:
        assert not _unlike(peer, alive, living=True), "who came back is not known to all"
        assert not any(row.status is Status.SUSPECT for row in peer.gossip.members.values())
    assert mesh.converged(), "the roots differ"
    where = "one host" if crowded else "hosts of their own"
    return f"{victims} of {len(peers)} on {where}{', with ghosts' if lies else ''}", took
