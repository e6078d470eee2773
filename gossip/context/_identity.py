"""The identity of this peer in the mesh."""

from typing import Any

from gossamer.gossip.state import (
    EPOCH_LIMIT,
    OWN_TAIL,
    Address,
    MemberUpdate,
    Status,
    family_of,
    read_tail,
    write_tail,
)
from gossamer.gossip.util import slotted


@slotted
class Identity:
    """This peer's name and life, as it announces them to others."""

    name: str
    epoch: int
    nonce: int
    address: Address
    zone: str
    incarnation: int = 0
    left: bool = False
    aside: bool = False
    """Whether another process has the name, so that this peer publishes nothing."""
    former_below: int = EPOCH_LIMIT + 1
    """Only records with a lower epoch can be from an earlier life of this peer."""
    splits: int = 0
    """How many times this process was moved to another mesh."""
    tail: bytes = OWN_TAIL
    """The items behind the frozen ones in its update; changes only with epoch or incarnation."""
    server: int = 0
    """The number that it shares with its siblings, copied from the tail for speed."""

    @property
    def born(self) -> int:
        """The epoch with which this process began."""
        return read_tail(self.tail).born or self.epoch

    @property
    def second(self) -> Address | None:
        """The address at which this peer also listens, in the other version of IP."""
        return read_tail(self.tail).second

    @property
    def families(self) -> frozenset[int]:
        """The versions of IP that this peer has."""
        hosts = [self.address[0]] + ([] if self.second is None else [self.second[0]])
        return frozenset(map(family_of, hosts))

    @property
    def rival(self) -> Address | None:
        """The address of another process that claims this peer's name; all members receive it."""
        return read_tail(self.tail).rival

    def say(self, **changes: Any) -> None:
        """Change items of the tail; they take effect with the next incarnation or epoch."""
        self.tail = write_tail(self.tail, **changes)
        self.server = changes.get("server", self.server)

    def update(self) -> MemberUpdate:
        """Return the update about this peer itself."""
        status = Status.LEFT if self.left else Status.ALIVE
        return MemberUpdate(
            self.name, self.epoch, self.incarnation, status,
            self.address, self.zone, self.nonce, tail=self.tail,
        )  # fmt: skip
