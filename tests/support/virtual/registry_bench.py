"""One real registry without a core: the test writes the records of all other peers.

Nobody else reacts, so a test can hold any intermediate state, and read what this peer publishes.
Times are seconds since the start of the bench; records from before it have negative ones.
"""

from dataclasses import fields, replace
from math import inf

from gossamer.gossip import (
    Member,
    MemberFailed,
    MemberForgotten,
    MemberLeft,
    MemberReturned,
    OwnerState,
    PartChanged,
    PartDropped,
    PreviousLife,
    RecordTooLarge,
    Status,
)
from gossamer.peers.model import Override, Registration, RegistryConfig
from gossamer.peers.state.records import (
    Record,
    decode_record,
    instance_key_in,
    remote_op_record_key,
    report_key,
    write_tail,
)
from gossamer.peers.state.registry import Registry
from gossamer.peers.state.registry.entries import (
    RemoteOp,
    RemoteOpKind,
    decode_remote_op,
    expiry_tail,
    removal_tail,
    report_tail,
)
from virtual import scripted_core
from virtual.cores import OWN_TAIL, about, address_of
from virtual.scripted_core import ONE, ms, stamp

HOST = "192.0.2.1"
OUT = Override(status="OUT_OF_SERVICE", reason=None, by="operator", expires_at=None)
_RECORD_FIELDS = {field.name for field in fields(Record)}
_MAX_TICKS = 2000


BORN = ms(-200)
"""The epoch of the other peers."""


def record(at=-100, *, ttl=None, **values):
    """Return what `register` publishes at that time, with other fields or items of the tail."""
    plain = Record(stamp(at), "UP", HOST, 80, (), (), 1, None, None, ms(at), ms(at), None, 0)
    known = {name: values.pop(name) for name in _RECORD_FIELDS & values.keys()}
    return replace(plain, ttl_ms=ttl and ttl * 1000, tail=write_tail(b"", **values), **known)


def overridden(at, override=OUT):
    """Return the fields of a record with a decision on its override."""
    return {"override": override, "override_stamp": stamp(at)}


def removal(at, owner="me", *, port=None):
    tail = b"" if port is None else removal_tail((HOST, port))
    return RemoteOp(stamp(at), RemoteOpKind.REMOVE, owner, BORN, None, ms(at), tail)


def expiry(of, lapsed_at, owner="me"):
    """Return the removal of a record whose last heartbeat was at `lapsed_at`."""
    tail = expiry_tail(ONE, of, ms(lapsed_at))
    return RemoteOp(of.stamp, RemoteOpKind.REMOVE, owner, BORN, None, ms(lapsed_at), tail)


def decision(at, owner="me", override=OUT):
    return RemoteOp(stamp(at), RemoteOpKind.for_override(override), owner, BORN, override, ms(at))


def report(at, owner="me", status="DOWN"):
    tail = report_tail(status, "")
    return RemoteOp(stamp(at), RemoteOpKind.REPORT, owner, BORN, None, ms(at), tail)


def encoded(item, id="one"):
    """Return the key and the value of a record or a remote op."""
    return scripted_core.encoded(item, ("orders", id)).popitem()


class _Clock:
    """The mesh's time, which a test moves with `stepped`."""

    has_heard_uptime = is_alone = False
    last_catch_up = None
    stepped = 0

    def time(self, now):
        return ms(now) + self.stepped

    def is_after_pending_step(self, time_ms, now):
        return False


class _Core:
    """A `Replication` that only stores; it has no room for the keys that `refuses` accepts."""

    name = "me"
    address = address_of(name)
    reasons = ()

    def __init__(self, joined):
        # For some minutes, only this peer is old enough to be the first of each succession.
        self.own_update = about(self.name, epoch=ms(-3600)).encode()
        self.joined = joined
        self.clock = _Clock()
        self.members = {}
        self.part = OwnerState(self.name, ms(0))
        self.parts = {self.name: self.part}
        self.refuses = lambda key: False
        self.published = []
        self.forwarded = []

    def publish(self, key, value, now):
        self.publish_all({key: value}, now)

    def publish_all(self, records, now):
        if any(map(self.refuses, records)):
            raise RecordTooLarge("the part is full", "records")
        self.published += records.values()
        self.part.append(records.items())

    def withdraw(self, key, now):
        existed = key in self.part.records
        self.part.append([(key, None)])
        return existed

    def warn_newcomers(self, lost, names):
        pass

    def renew(self, owner, mark, within, now):
        self.forwarded.append(owner)


class RegistryBench:
    """The registry of `me`, with the live members `a`, `b` and `c`; the service is `orders`."""

    def __init__(self, *, zone=None, joined=True, **config):
        self.now = 0.0
        self.core = _Core(joined)
        self.told = []
        for name in "abc":
            self._add_member(name, BORN)
        self.registry = Registry(
            self.core,
            wall=lambda: ms(self.now) / 1000,
            config=RegistryConfig(**config),
            zone=zone,
            default_address=HOST,
            notify=lambda change, _: self.told.append(change),
        )

    # Calls at this peer

    def register(self, id="one", *, port=80, portable_checks="", **values):
        wanted = Registration(service="orders", id=id, port=port, **values)
        return self.registry.register(wanted, self.now, portable_checks)[0]

    def edit(self, **values):
        return self.registry.register(self.shown().change(**values), self.now)[0]

    def deregister(self, id="one", **options):
        return self.registry.deregister("orders", id, self.now, **options)

    def heartbeat(self):
        self.registry.heartbeat(*ONE, self.now)

    def set_status(self, id="one", **options):
        return self.registry.set_status("orders", id, OUT.status, now=self.now, **options)

    def report(self, status, **options):
        return self.registry.report(*ONE, status, now=self.now, **options)

    # Other peers

    def put(self, owner, *items, id="one"):
        """Deliver records and remote ops of a peer."""
        self.deliver(owner, [encoded(item, id) for item in items])

    def withdraw(self, owner, item, id="one"):
        self.deliver(owner, [(encoded(item, id)[0], None)])

    def deliver(self, owner, operations):
        part = OwnerState(owner, self.core.members[owner].epoch)
        self.core.parts.setdefault(owner, part).append(operations)
        self.handle(PartChanged(owner, tuple(operations)))

    def fail(self, name):
        self.handle(MemberFailed(self._depart(name, Status.DEAD), "judge", definite=True))

    def leave(self, name):
        self.handle(MemberLeft(self._depart(name, Status.LEFT)))

    def revive(self, name):
        """Let a member that seemed dead return in the same life."""
        self.core.members[name].status = Status.ALIVE
        self.core.parts[name].departed_at = inf
        self.handle(MemberReturned(self.core.members[name]))

    def restart(self, name, *items):
        """Begin another life of a member, whose part has only these items."""
        member = self._add_member(name, ms(self.now))
        self.core.parts.pop(name, None)
        self.put(name, *items)
        self.handle(MemberReturned(member))

    def drop_part(self, name):
        del self.core.parts[name]
        self.handle(PartDropped(name))

    def forget(self, name):
        del self.core.members[name]
        self.handle(MemberForgotten(name))

    def make_old(self, name):
        """Give a member none of the capabilities of later versions."""
        self.core.members[name].tail = b""

    def _add_member(self, name, epoch):
        self.core.members[name] = member = Member(
            name, epoch, 0, Status.ALIVE, address_of(name), "", epoch, self.now, tail=OWN_TAIL
        )
        return member

    def _depart(self, name, status):
        member = self.core.members[name]
        member.status, member.since, member.definite = status, self.now, status is Status.DEAD
        if name in self.core.parts:
            self.core.parts[name].departed_at = self.now
        return member

    # The driver

    def handle(self, event):
        self.registry.handle_all([event], self.now)

    def resume(self, *items, age=0.0, kept=True, from_disk=True, **options):
        """Hand over the records of this peer's earlier life."""
        copies = {} if from_disk else None
        self.handle(PreviousLife(dict(map(encoded, items)), age, kept, copies=copies, **options))

    def fill(self):
        """Refuse all further records of this peer."""
        self.core.refuses = lambda key: True

    def make_room(self):
        self.core.refuses = lambda key: False

    def run(self, seconds):
        self.seconds_until(lambda: False, seconds)

    def seconds_until(self, condition, limit=200.0):
        """Tick at each deadline until the condition holds; infinity if it does not in time."""
        began = self.now
        for _ in range(_MAX_TICKS):
            if condition():
                return round(self.now - began, 3)
            if self.registry.deadline > began + limit:
                self.now = began + limit
                return inf
            self.now = max(self.now, self.registry.deadline)
            self.registry.tick(self.now)
        raise AssertionError(f"the registry is still due at {self.now}")

    # Results

    def shown(self, id="one"):
        return self.registry.find("orders", id)

    def mine(self, id="one"):
        """Return the record that this peer publishes, or None."""
        records = self.core.part.records
        value = records.get(instance_key_in(records, ("orders", id)))
        return value and decode_record(value)

    def remote_op(self, id="one"):
        value = self.core.part.records.get(remote_op_record_key(("orders", id)))
        return value and decode_remote_op(value)

    def remote_report(self, id="one"):
        value = self.core.part.records.get(report_key(("orders", id)))
        return value and decode_remote_op(value)

    def count(self, name):
        return self.registry.statistics()[name]
