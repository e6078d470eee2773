"""A lying member: it invents members, and sends false updates about others.

In all else it behaves correctly, and it stays a member.
"""

from collections.abc import Iterator, Sequence

from gossamer.gossip import Status, encode
from gossamer.gossip.envelope import ChecksumSeal
from gossamer.gossip.state import OWN_TAIL, MemberUpdate
from gossamer.simulations import Mesh, SimulatedPeer

_SEAL = ChecksumSeal("default")
# The number of updates that fit into a datagram.
_BATCH = 18
_STEP = 0.01


def ghosts(count: int, *, first: int = 0, epoch: int) -> Iterator[bytes]:
    """Return updates about invented members, each at its own address."""
    for number in range(first, first + count):
        address = (f"10.200.{number // 250 % 250}.{number % 250 + 1}", 7940)
        yield MemberUpdate(
            f"ghost-{number}", epoch, 0, Status.ALIVE, address, "", number + 1, tail=OWN_TAIL
        ).encode()


def tell(
    mesh: Mesh,
    liar: SimulatedPeer,
    updates: Sequence[bytes],
    *,
    behind: SimulatedPeer | None = None,
) -> None:
    """Have a member send updates to every other one, except to `behind`, the victim."""
    body = encode([liar.name, liar.gossip.epoch, [], list(updates)])
    for peer in mesh:
        if peer not in (liar, behind) and peer.running:
            sealed = _SEAL.seal(body, peer.gossip.epoch)
            mesh.fabric.send_datagram(liar.address, peer.address, sealed)


def invent(mesh: Mesh, liar: SimulatedPeer, count: int, seconds: float) -> None:
    """Have a member report `count` invented members to every other one within some seconds."""
    told = ghosts(count, epoch=liar.gossip.epoch)
    steps = round(seconds / _STEP)
    for step in range(steps):
        due = count * (step + 1) // steps - count * step // steps
        fresh = [next(told) for _ in range(due)]
        for first in range(0, len(fresh), _BATCH):
            tell(mesh, liar, fresh[first : first + _BATCH])
        mesh.run_for(_STEP)
