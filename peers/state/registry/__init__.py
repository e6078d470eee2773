"""The registry, free of I/O: the instances of all peers, and the answers to lookups.

As in Eureka, any peer accepts changes and answers lookups, also in a partition, and peers agree
eventually. Unlike there, each record has one owner, and gossip replicates it.

Each package answers one question, and its `__init__.py` says what the others need to know about it.
A package imports only those below it:

    upkeep     What does this peer change without a call?
    writes     What does a call publish?
    ownership  Which instances does this peer own, and for how long?
    losses     What happens when many peers, or the last instance of a service, are lost?
    view       What does this peer show, given the records that it has received?
    lookups    How is a lookup served from memory?
    entries    What do the records of all peers say about one instance?

The files here connect them:

    _registry         the methods for users and for the driver
    _turns            the one entrance for changes: it advances the leases, and commits
    _wiring           builds the objects, lists those with deadlines, and passes events to them
    _change_notifier  notifies subscribers and the history
    _statistics       lists the metrics
    backups           reads the permanent instances of a snapshot, and merges them
    expired_leases    restores leases that have expired

docs/contributing/instance-life.md shows the states of an instance, and its grace periods.
"""

from ._change_notifier import InstanceChange as InstanceChange
from ._registry import Registry as Registry
from .entries import RemoteOpKind as RemoteOpKind, decode_remote_op as decode_remote_op
from .lookups import (
    DegradedAnswers as DegradedAnswers,
    PackedInstance as PackedInstance,
    Shown as Shown,
    Spellings as Spellings,
    bare as bare,
    unpacked as unpacked,
)
from .ownership import (
    Contested as Contested,
    Lapsed as Lapsed,
    MarkChanged as MarkChanged,
    NotRestored as NotRestored,
    Outdated as Outdated,
    OwnChange as OwnChange,
    SharedCheck as SharedCheck,
    Withdrawn as Withdrawn,
)
from .upkeep import PermanentInstances as PermanentInstances
