"""A core without a protocol, for testing one class of a peer's state: you play the mesh."""

from dataclasses import dataclass
from types import SimpleNamespace

from gossamer.gossip import Capability, Member, MemberFlags, RecordTooLarge, Status
from gossamer.peers.state.records import MemberFromDisk

UNIX_MS = 1_700_000_000_000
_NO_FLAGS = MemberFlags(0)


def mesh_ms(now: float) -> int:
    """Return the mesh's time at a reading of the monotonic clock."""
    return UNIX_MS + round(now * 1000)


@dataclass
class StubMember:
    """A row of the member table, which a test may change."""

    name: str
    status: Status = Status.ALIVE
    since: float = 0.0
    definite: bool = False
    epoch: int = UNIX_MS
    born: int = UNIX_MS
    zone: str = ""
    address: tuple[str, int] | None = None
    version: str = "0.15.0"
    marks: MemberFlags = _NO_FLAGS
    capabilities: Capability = Capability.COMPARE_AND_SET | Capability.PACKED_TOMBSTONES

    @property
    def about(self) -> SimpleNamespace:
        return SimpleNamespace(version=self.version, marks=self.marks)


def member_from_disk(name: str) -> Member:
    """Return a living member that only this peer's disk lists."""
    return MemberFromDisk(name, UNIX_MS, 0, Status.ALIVE, ("10.0.0.99", 7940), "", 0, 0.0)


class StubCore:
    """Keeps the published records in a dict, and their keys in a log."""

    def __init__(self, name: str = "me") -> None:
        self.name = name
        self.clock = SimpleNamespace(time=mesh_ms)
        self.members: dict[str, StubMember | Member] = {}
        self.reasons = ()
        self.records: dict[str, bytes] = {}
        self.published: list[str] = []
        self.is_full = False

    def add(self, name: str, status: Status = Status.ALIVE, **fields) -> StubMember:
        """Add or replace a member."""
        member = self.members[name] = StubMember(name, status, **fields)
        return member

    def publish(self, key: str, value: bytes, _now: float) -> None:
        if self.is_full:
            raise RecordTooLarge("the part is full", "records")
        self.records[key] = value
        self.published.append(key)

    def withdraw(self, key: str, _now: float) -> None:
        self.records.pop(key, None)
