"""A registry on a `ScriptedCore`, with short forms for its calls and for what it publishes.

Nobody else reacts, so a test can hold any intermediate state.
Times are seconds since the start of the bench; records from before it have negative ones.
"""

from gossamer.gossip import MemberForgotten, MemberReturned, PreviousLife
from gossamer.peers.model import Override, Registration, RegistryConfig
from gossamer.peers.state.records import (
    decode_record,
    instance_key_in,
    remote_op_record_key,
    report_key,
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
from virtual.scripted_core import ONE, ScriptedCore, ms, stamp

HOST = "192.0.2.1"
OUT = Override(status="OUT_OF_SERVICE", reason=None, by="operator", expires_at=None)
BORN = ms(-200)
"""The epoch of the other peers."""


def record(at=-100, *, ttl=None, **values):
    """Return what `register` publishes at that time, with other fields or items of the tail."""
    return scripted_core.record(at, **{"address": HOST, "ttl_ms": ttl and ttl * 1000, **values})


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


class RegistryBench:
    """The registry of `me`, with the live members `a`, `b` and `c`; the service is `orders`."""

    def __init__(self, *, zone=None, joined=True, **config):
        self.core = ScriptedCore()
        self.core.now, self.core.joined = 0.0, joined
        self.told = []
        for name in "abc":
            self.core.add(name, epoch=BORN)
        self.registry = Registry(
            self.core,
            wall=lambda: ms(self.now) / 1000,
            config=RegistryConfig(**config),
            zone=zone,
            default_address=HOST,
            notify=lambda change, _: self.told.append(change),
        )
        self.core.follower = self.registry.handle_all

    @property
    def now(self):
        return self.core.now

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
        self.core.write(owner, dict(operations))

    def fail(self, name):
        self.core.fail(name)

    def leave(self, name):
        self.core.leave(name)

    def revive(self, name):
        """Let a member that seemed dead return in the same life."""
        self.core.come_back(name)

    def restart(self, name, *items):
        """Begin another life of a member; its part, with only these items, arrives first."""
        member = self.core.begin_life(name)
        self.put(name, *items)
        self.handle(MemberReturned(member))

    def drop_part(self, name):
        self.core.drop_part(name)

    def forget(self, name):
        del self.core.members[name]
        self.handle(MemberForgotten(name))

    # The driver

    def handle(self, event):
        self.core.emit(event)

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
        return self.core.tick_until(self.registry, condition, limit)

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
