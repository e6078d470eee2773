"""Moves this peer into a new mesh, together with the other members that an order names.

The peer starts over, as if it had left the old mesh and restarted.
It keeps its name, its registrations, and all keys and values, and takes a higher epoch.
Every datagram and frame is addressed to an epoch.
So this peer ignores whatever the old mesh still sends, and answers that it has left.
"""

from gossamer.gossip.admission import EarlierMesh, as_given
from gossamer.gossip.context import Context
from gossamer.gossip.join import TOGETHER, farewell
from gossamer.gossip.state import MemberFlags, MemberForgotten, PartingOrdered, read_tail

from ._components import Components

# Members of the old mesh that are informed directly; they pass on that this peer has left.
_NOTIFIED = 8
# In seconds: how long to wait for the other members that have to move.
_FOUND_WITHIN = 5.0


def enter_new_mesh(before: Components, order: PartingOrdered, now: float) -> Components:
    """Return the protocol's components in the new mesh, which this peer enters immediately."""
    old, mesh_ids = before.context, before.mesh_ids
    me = old.me
    mesh_ids.part(order.mesh_id, order.parted)
    me.say(born=me.born, marks=read_tail(me.tail).marks & MemberFlags.HAS_DISK, rival=None)
    me.epoch, me.incarnation, me.splits = me.epoch + 1, 0, me.splits + 1
    new = old.renewed(now)
    new.outbox.datagrams.extend(old.outbox.datagrams)
    new.events.extend(old.events)
    seeds = {**as_given(order.members.values()), **before.seeds.given}
    # Of these seeds, only the members of the order may merge another mesh with the new one.
    after = Components(new, mesh_ids, EarlierMesh(seeds=[*seeds]), now)
    after.seeds.companions.update(order.members.values())
    after.write_acks.is_on_disk = before.write_acks.is_on_disk
    after.local_state.go_on(before.local_state, now)
    after.questions.answerer = before.questions.answerer
    after.splits.resume(before.splits, now)
    _forget_others(old, new, order, now)
    after.joining.go_on(now)

    def find_others(when: float) -> None:
        _announce_leave(old, new, order)
        after.joining.join(seeds, (), when)
        after.joining.go_on(when)
        after.join_diagnosis.start_reporting(when)

    new.timers.at(now + TOGETHER, find_others)
    return after


def _announce_leave(old: Context, new: Context, order: PartingOrdered) -> None:
    me, table = new.me, old.table
    others = [name for name in table.ring if name != me.name and name not in order.members]
    notified = new.rng.sample(others, min(_NOTIFIED, len(others)))
    if order.by in others:
        notified.append(order.by)  # it waits for this update
    update = farewell(me, order.parted.epoch)
    for name in dict.fromkeys(notified):
        row = table.rows[name]
        new.outbox.send(row.address, row.epoch, [], [update])


def _forget_others(old: Context, new: Context, order: PartingOrdered, now: float) -> None:
    """Report the members of the old mesh as gone.

    Those that also move get a few seconds to appear, so that their services do not vanish.
    """
    awaited = []
    for row in old.table:
        old.clock.forget(row.name)
        if row.name in order.members:
            awaited.append(row.name)
        else:
            new.events.append(MemberForgotten(row.name))

    def forget_absent(_: float) -> None:
        absent = [name for name in awaited if name not in new.table.rows]
        new.events.extend(map(MemberForgotten, absent))

    new.timers.at(now + _FOUND_WITHIN, forget_absent)
