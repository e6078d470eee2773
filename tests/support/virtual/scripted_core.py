"""A stand-in for the core, in which the test writes the records and the fate of all other members.

It shows what a mesh seldom produces on request: any record, in any order, at an exact time.
"""

from contextlib import contextmanager
from dataclasses import replace
from math import inf
from random import Random
from types import SimpleNamespace

from gossamer.gossip import (
    STRICT,
    Gossip,
    GossipConfig,
    Member,
    MemberFailed,
    MemberJoined,
    MemberLeft,
    MemberReturned,
    OwnerState,
    PartChanged,
    PartDropped,
    Status,
)
from gossamer.peers.state.records import (
    Record,
    encode_instance,
    instance_record_key,
    remote_op_record_key,
    report_key,
    stamp_at,
    write_tail,
)
from gossamer.peers.state.records._extensions import RecordExtensions
from gossamer.peers.state.registry import Registry
from gossamer.peers.state.registry.entries import RemoteOp, RemoteOpKind, encode_remote_op

ONE = "orders", "one"
PLACE = "10.9.0.1", 80
START = 100.0
"""The time at which a script begins."""


def ms(seconds):
    """Return the mesh's time at a time of the script."""
    return 1_700_000_000_000 + round(seconds * 1000)


def stamp(seconds):
    return stamp_at(ms(seconds))


def record(at=START, **fields):
    """Return a record that was registered at this time; `fields` may be those of its tail."""
    tail = {name: fields.pop(name) for name in RecordExtensions._fields if name in fields}
    plain = Record(stamp(at), "UP", *PLACE, (), (), 1, None, None, ms(at), ms(at), None, 0)
    return replace(plain, tail=write_tail(**tail), **fields)


def remote_op(kind, at, *, owner="a", override=None, tail=b""):
    return RemoteOp(stamp(at), RemoteOpKind(kind), owner, ms(0), override, ms(at), tail)


def encoded(item, subject=ONE):
    """Return a record or a remote op as the records of a part."""
    if isinstance(item, Record):
        value = encode_instance(subject, item)
        return {instance_record_key(subject, value): value}
    key_of = report_key if item.kind is RemoteOpKind.REPORT else remote_op_record_key
    return {key_of(subject): encode_remote_op(item)}


def many(service, count, item, prefix="i"):
    """Return the records of so many instances, with the ids `i0`, `i1`, and so on."""
    (value,) = encoded(item).values()
    subjects = [(service, f"{prefix}{number}") for number in range(count)]
    return {instance_record_key(subject, value): value for subject in subjects}


class ScriptedMember(Member):
    """Its `born` and `about` can be set."""

    born = 0
    about = SimpleNamespace(written=0, marks=(), version="")


def _part(epoch):
    """Return a part whose records take no room."""
    empty = OwnerState("", epoch)
    part = SimpleNamespace(records={}, epoch=epoch, version=0, departed_at=inf, size=0)
    part.limit, part.earlier, part.deletions = empty.limit, empty.earlier, empty.deletions
    part.taken = lambda _family: empty.earlier
    return part


class ScriptedCore:
    """The core of the peer `me`; `follower` gets the event of each step of the script."""

    name = "me"
    address = "10.0.0.100", 7940

    def __init__(self):
        self.now = START
        self.joined, self.reasons = True, ()
        self.members, self.parts = {}, {"me": _part(ms(0))}
        self.clock = SimpleNamespace(
            time=ms,
            uptime=lambda now: now,
            is_after_pending_step=lambda *_: False,
            has_heard_uptime=False,
            is_alone=False,
            stepped=0,
            last_catch_up=None,
        )
        self.follower = lambda _events, _now: None

    @property
    def own_update(self):
        config = GossipConfig.profile("lan", name=self.name)
        core = Gossip(config, epoch=ms(0), nonce=1, advertise=self.address, rng=Random(0), now=0.0)
        return core.own_update

    def publish(self, key, value, now):
        self.publish_all({key: value}, now)

    def publish_all(self, records, _now):
        self._store("me", records)

    def withdraw(self, key, _now):
        return self.parts["me"].records.pop(key, None) is not None

    def warn_newcomers(self, lost, names):
        """There are no newcomers."""

    def renew(self, owner, mark, within, now):
        """Forwarded heartbeats are lost."""

    # The steps of a script

    def emit(self, *events):
        self.follower(events, self.now)

    @contextmanager
    def one_turn(self):
        """Deliver the events of the steps in the block together, at its end."""
        follower, events = self.follower, []
        self.follower = lambda batch, _: events.extend(batch)
        yield
        self.follower = follower
        self.emit(*events)

    def join(self, *names):
        for name in names:
            address = f"10.0.0.{len(self.members) + 1}", 7940
            self.members[name] = ScriptedMember(name, ms(0), 0, Status.ALIVE, address, "", 1, 0.0)
            self.parts[name] = _part(ms(0))
            self.emit(MemberJoined(self.members[name]))

    def write(self, name, records):
        """Change the records of a member's part; None removes one."""
        self._store(name, records)
        self.emit(PartChanged(name, tuple(records.items())))

    def put(self, name, item, subject=ONE):
        self.write(name, encoded(item, subject))

    def take_back(self, name, item, subject=ONE):
        self.write(name, dict.fromkeys(encoded(item, subject)))

    def fail(self, name):
        self.emit(MemberFailed(self._set_status(name, Status.DEAD), "me", definite=True))

    def leave(self, name):
        self.emit(MemberLeft(self._set_status(name, Status.LEFT)))

    def come_back(self, name):
        self.emit(MemberReturned(self._set_status(name, Status.ALIVE)))

    def restart(self, name, records=()):
        """Begin another life of a member, whose part has only these records."""
        member = self._set_status(name, Status.ALIVE)
        member.epoch = member.born = ms(self.now)
        member.nonce += 1
        self.parts[name] = _part(member.epoch)
        self._store(name, dict(records))
        self.emit(MemberReturned(member))

    def drop_part(self, name):
        del self.parts[name]
        self.emit(PartDropped(name))

    def _set_status(self, name, status):
        member = self.members[name]
        member.status, member.since = status, self.now
        self.parts[name].departed_at = inf if status.living else self.now
        return member

    def _store(self, name, records):
        part = self.parts[name]
        part.version += 1
        merged = part.records | records
        part.records = {key: value for key, value in merged.items() if value is not None}


class ScriptedPeer(ScriptedCore):
    """A registry on that core, in a mesh with `a`, `b` and `c`; `changes` has what it reported."""

    def __init__(self, config=None, quarantine=STRICT):
        super().__init__()
        self.registry = Registry(
            self,
            wall=lambda: ms(self.now) / 1000,
            config=config,
            default_address=self.address[0],
            quarantine=quarantine,
        )
        self.follower = self.registry.handle_all
        self.changes = []
        self.registry.follow(self.changes.extend)
        self.join(*"abc")

    def run(self, seconds):
        """Let time pass, with a tick at each deadline and at no other time."""
        end = self.now + seconds
        for _ in range(1000):
            if self.registry.deadline > end:
                self.now = end
                return
            self.now = max(self.now, self.registry.deadline)
            self.registry.tick(self.now)
        raise AssertionError("the deadline does not advance")

    def shown(self, *fields, subject=ONE):
        """Return these fields of an instance, or the only one; None if lookups do not show it."""
        if (instance := self.registry.find(*subject)) is None:
            return None
        values = tuple(getattr(instance, field) for field in fields)
        return values if len(values) > 1 else values[0]
