"""Simulated attacks; `attacks.py` runs this with the code of each checkout.

It prints one line of JSON with the figures by label.
"""

import json
import sys
from collections.abc import Callable
from dataclasses import replace

from virtual.liars import invent, tell
from virtual.registries import Registries

from gossamer.gossip import Status
from gossamer.gossip.messages import encode_delta
from gossamer.gossip.state import decode_member_update
from gossamer.peers.state.records import instance_record_key
from gossamer.simulations import Mesh, SimulatedPeer

PEERS = 6
GHOSTS = 20_000
INVENTING = 8.0
INSTANCES = 3000
# Seconds; longer times are reported as this.
LONGEST = 60.0


def wait(mesh: Mesh, done: Callable[[], bool]) -> float:
    """Return the seconds until `done()` is true."""
    began = mesh.now
    while not done() and mesh.now - began < LONGEST:
        mesh.run_for(0.05)
    return mesh.now - began


def ghosts() -> dict[str, float]:
    """A member invents others; then a peer is killed, and after that a new one joins."""
    mesh = Mesh(1, trace=False, keep_history=False)
    first, *_, liar, victim = mesh.settle(PEERS)
    mesh.run_for(5.0)
    invent(mesh, liar, GHOSTS, INVENTING)
    honest = [peer for peer in mesh if peer not in (liar, victim)]
    victim.crash()
    noticed = wait(
        mesh,
        lambda: all(
            peer.gossip.members[victim.name].status is Status.DEAD
            for peer in honest
            if victim.name in peer.gossip.members
        ),
    )
    newcomer = mesh.add(seeds=[first.address])
    admitted = wait(mesh, lambda: all(newcomer.name in peer.gossip.members for peer in honest))
    return {
        "invented members: a killed peer is dead to all, s": noticed,
        "invented members: a newcomer is known to all, s": admitted,
    }


def epoch() -> dict[str, float]:
    """A running owner of many instances takes a new epoch."""
    mesh = Mesh(1, trace=False, keep_history=False)
    registries = Registries(mesh)
    owner, *others = mesh.settle(PEERS)
    mesh.run_for(2.0)
    for number in range(INSTANCES):
        registries.register(owner, "orders", f"i{number}")

    def fewest() -> int:
        return min(len(registries.ids(each, "orders")) for each in others)

    wait(mesh, lambda: fewest() == INSTANCES)
    mesh.run_for(5.0)
    owner.gossip.inside.local_member.raise_epoch(owner.gossip.epoch, mesh.now)
    owner.drain()
    seen = []
    for _ in range(100):
        mesh.run_for(0.05)
        seen.append(fewest())
    return {
        f"new epoch: fewest of {INSTANCES:,} instances that a peer shows": min(seen),
        "new epoch: some are missing somewhere, s": 0.05 * sum(n < INSTANCES for n in seen),
    }


def dead(victim: SimulatedPeer) -> bytes:
    """Claim that a running member is dead, with evidence."""
    row = decode_member_update(victim.gossip.own_update)
    return replace(row, status=Status.DEAD, accuser="liar", definite=True).encode()


def left(victim: SimulatedPeer) -> bytes:
    """Claim that a running member has left."""
    return replace(decode_member_update(victim.gossip.own_update), status=Status.LEFT).encode()


def withdrawn(victim: SimulatedPeer) -> bytes:
    """Claim, in the name of an owner, that it has withdrawn its instance."""
    part = victim.gossip.parts[victim.name]
    operation = (instance_record_key(("orders", "i")), None)
    return encode_delta(victim.name, part.epoch, part.version, [operation])


LIES = {"is dead": dead, "has left": left, "has withdrawn": withdrawn}


def hidden(lie: Callable[[SimulatedPeer], bytes], *, every: float) -> float:
    """Return the mean seconds, of 20, in which other peers miss an instance because of a lie.

    The liar always has the latest state of its victim.
    """
    mesh = Mesh(1, trace=False, keep_history=False)
    registries = Registries(mesh)
    liar, victim, *others = mesh.settle(PEERS)
    mesh.run_for(2.0)
    registries.register(victim, "orders", "i")
    mesh.run_for(5.0)
    missed = 0
    for step in range(2000):
        if step % round(100 * every) == 0:
            tell(mesh, liar, [lie(victim)], behind=victim)
        mesh.run_for(0.01)
        missed += sum(not registries[each].lookup("orders") for each in others)
    return missed / len(others) / 100


def insider() -> dict[str, float]:
    """A member sends false updates about another one, once and then repeatedly."""
    found = {}
    for claim, lie in LIES.items():
        label = f'lie "it {claim}"'
        found[f"{label}, once: instances hidden, s"] = hidden(lie, every=20.0)
        often = hidden(lie, every=0.1)
        found[f"{label}, 10 times a second: hidden, %"] = 100 * often / 20.0
    return found


if __name__ == "__main__":
    sys.stdout.write(json.dumps({**ghosts(), **epoch(), **insider()}) + "\n")
