"""The registry, free of I/O: the instances of all peers, and the answers to lookups.

From a received record to the lookup:

    _wiring         passes each event of the core to the object that handles it
    _reading        decodes the changed records (formats: _records, _tail, _intervention)
    _entry          collects all owners' records of one instance
    _view           picks the record that lookups show
    _showing        makes the instance from it, with an override or a maintenance
    _services       has the finished answers; _changes notifies subscribers and the history

From `register` to the wire:

    _registry       the methods for users and for the driver; _finding finds the instance they name
    _registration   checks the values, and makes the record
    _actions        decides what to publish, and with which stamp
    _own_records    publishes this peer's records, within the limits of _room, and renews _leases
    _interventions  publishes changes for other owners' instances, until these adopt them
    _replication    the core below, which sends all of them

When other things change:

    _upkeep         keeps this peer's records in line with those of other peers
    _permanent      takes over the instances that belong to no peer
    _preservation   keeps the instances of lost peers after a mass loss, and _losses ends that
    _former_life    restores this peer's instances after a restart
    _versions       names the records that an earlier version would drop
    _memory         has tombstones, for other peers that restart with ended instances
    _repeats        remembers decisions that changed nothing, until an earlier change arrives
    _returns        hides the instances of an owner that is back, until its changes are here
    _faulty         sets aside records on which this peer's code fails
    _statistics     lists the metrics
"""

from ._change_notifier import InstanceChange as InstanceChange, Subscription as Subscription
from ._lookup_index import DegradedAnswers as DegradedAnswers, bare as bare
from ._permanent import PermanentInstances as PermanentInstances
from ._reconcile import (
    Contested as Contested,
    Lapsed as Lapsed,
    NotRestored as NotRestored,
    Outdated as Outdated,
    OwnChange as OwnChange,
    Withdrawn as Withdrawn,
)
from ._registry import Registry as Registry
from ._resolve import check_stamp as check_stamp
