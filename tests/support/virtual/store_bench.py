"""One key-value store with a real part of its own; you play the other members and their parts."""

from gossamer.gossip import (
    MemberFailed,
    MemberFlags,
    MemberLeft,
    MemberReturned,
    OwnerState,
    Status,
)
from gossamer.peers.model import TEXT_TYPE, RegistryConfig
from gossamer.peers.state.kv import KeyValueStore, record_key
from gossamer.peers.state.kv._chunks import chunk_key, split_into_chunks
from gossamer.peers.state.kv._record_format import Write, make_context, make_write
from gossamer.peers.state.records import KEY_NOTICE, KEY_VALUES, family_of

from .instant_mesh import InstantMesh
from .scripted_core import ScriptedClock, ms, new_member

START = 1_000_000.0
"""When the store starts; late enough for writes of earlier days."""


def write_at(at: float, value: bytes | None = b"1", *, by: str = "b", **fields) -> Write:
    """Return a write that has seen the earlier ones of its writer, and no others."""
    fields = {"base": "", "context": make_context(by, ()), **fields}
    return make_write(ms(at) << 16, by=by, content_type=TEXT_TYPE, value=value, **fields)


def records_of(key: str, at: float, value: bytes | None = b"1", **fields) -> dict[str, bytes]:
    """Return the records of such a write: the chunks of a large value, and then the write."""
    write = write_at(at, value, **fields)
    chunks = split_into_chunks(value) if write.chunks else {}
    records = {chunk_key(digest): data for digest, data in chunks.items()}
    return {**records, record_key(key, write.id): write.data}


class _Core:
    """A real core that is never ticked, with another member table, other parts and a set clock."""

    def __init__(self, gossip) -> None:
        self._gossip = gossip
        self.members = {}
        self.parts = {gossip.name: gossip.parts[gossip.name]}
        self.joined = True
        self.doubts = ()
        self.clock = ScriptedClock()

    def __getattr__(self, name: str):
        return getattr(self._gossip, name)

    @property
    def others_living(self) -> int:
        return sum(member.status.living for member in self.members.values())

    def doubt_keys(self, reasons) -> None:
        self.doubts = reasons


class StoreBench:
    """The store of the peer `m`, which comes first for a takeover unless a member `has_disk`."""

    def __init__(self, members: str = "b", config: RegistryConfig | None = None, **protocol):
        peer = InstantMesh("m", protocol=protocol)["m"]
        self.core, self.now = _Core(peer.gossip), START
        self.part = self.core.parts["m"]
        self.warnings, self.dropped = [], []
        self.kv = KeyValueStore(
            self.core, peer.registry, wall=peer.wall, now=START, config=config,
            warn=self.warnings.append, notify=lambda *report: self.dropped.append(report),
        )  # fmt: skip
        self._applied = {}
        for name in members:
            self.add(name)

    def add(self, name: str, *, born: float = START, has_disk: bool = False, **fields):
        """Add a living member with an empty part."""
        marks = MemberFlags.HAS_DISK if has_disk else MemberFlags(0)
        member = new_member(name, born=ms(born), marks=marks, **fields)
        self.core.members[name] = member
        self.core.parts[name] = OwnerState(name, member.epoch)
        return member

    def set_status(self, name: str, status: Status) -> None:
        member = self.core.members[name]
        member.status, member.since = status, self.now
        events = {Status.DEAD: MemberFailed(member, "m", False), Status.LEFT: MemberLeft(member)}
        self.handle(events.get(status, MemberReturned(member)))

    def receive(self, owner: str, records) -> None:
        """Change the part of a member; None withdraws a record."""
        for key, value in records.items():
            self.core.parts[owner].append([(key, value)])
            self.kv.apply(owner, key, value, self.now)
        self.handle()

    def handle(self, *events) -> None:
        self.kv.handle_all(events, self.now)
        self.run(0)

    def run(self, seconds: float) -> None:
        """Let time pass, and tick the store only at its deadlines."""
        end = self.now + seconds
        for _ in range(10_000):
            self._apply_own_changes()
            if self.kv.deadline > end:
                self.now = end
                return
            self.now = max(self.now, self.kv.deadline)
            self.kv.tick(self.now)
        raise AssertionError("the store never comes to rest")

    def _apply_own_changes(self) -> None:
        before, self._applied = self._applied, dict(self.part.records)
        for key in {**before, **self._applied}:
            is_of_store = family_of(key) in (*KEY_VALUES, KEY_NOTICE)
            if is_of_store and before.get(key) != self._applied.get(key):
                self.kv.apply("m", key, self._applied.get(key), self.now)

    def put(self, key: str, value: bytes | str = "1", **fields):
        written = self.kv.put(key, value, now=self.now, **fields)
        self.handle()
        return written

    def holds(self, records) -> bool:
        """Whether the peer's own part has all these records."""
        return all(key in self.part.records for key in records)

    @property
    def held(self) -> list[str]:
        """The key of each write in the peer's own part, sorted."""
        return sorted(key.split("\n", 2)[2] for key in self.part.records if key.startswith("v\n"))

    @property
    def values(self) -> dict[str, bytes]:
        return {item.key: item.value for item in self.kv.items()}

    @property
    def reason(self) -> str | None:
        return " ".join(doubt.code for doubt in self.core.doubts) or None
