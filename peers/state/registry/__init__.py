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
from ._downgrade import (
    is_of_later_version as is_of_later_version,
    last_renewed_at as last_renewed_at,
)
from ._lookup_index import DegradedAnswers as DegradedAnswers, bare as bare
from ._noop_decisions import Repeat as Repeat, RepeatKind as RepeatKind, Repeats as Repeats
from ._permanent import Permanents as Permanents
from ._quota import (
    KEY_NOTICE as KEY_NOTICE,
    KEY_VALUES as KEY_VALUES,
    KINDS as KINDS,
    VALUES as VALUES,
    check_growth as check_growth,
    raising_unavailable as raising_unavailable,
    reserved_room as reserved_room,
    room_limit as room_limit,
    used_room as used_room,
)
from ._reconcile import (
    Contested as Contested,
    Lapsed as Lapsed,
    NotRestored as NotRestored,
    Outdated as Outdated,
    OwnChange as OwnChange,
    Withdrawn as Withdrawn,
)
from ._record_format import (
    FORM as FORM,
    INSTANCES as INSTANCES,
    KEYS_RECORD as KEYS_RECORD,
    Family as Family,
    Ignored as Ignored,
    RecordRefused as RecordRefused,
    RecordUnknown as RecordUnknown,
    family_of as family_of,
    instance_key as instance_key,
    parse_key as parse_key,
    read_items as read_items,
    read_whole as read_whole,
)
from ._registry import Registry as Registry
from ._replication import (
    Deadlines as Deadlines,
    Remembered as Remembered,
    RememberedPart as RememberedPart,
    Replication as Replication,
    SharedClock as SharedClock,
    Stamps as Stamps,
    written_at as written_at,
)
from ._resolve import check_stamp as check_stamp
