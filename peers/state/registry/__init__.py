"""The registry, free of I/O: the instances of all peers, and the answers to lookups.

As in Eureka, any peer accepts changes and answers lookups, also in a partition, and peers agree
eventually. Unlike there, each record has one owner, and gossip replicates it.

From a received record to the lookup:

    _wiring               passes each event of the core to the object that handles it
    _part_reader          reads the changes of parts at once, or in slices
    _record_reader        decodes the changed records (formats: ../records, _remote_op_format)
    _entry                collects all owners' records of one instance
    _packed               or keeps a plain instance as bytes, until its service is looked up
    _view                 updates each changed instance
    _instance_chooser     chooses what lookups show for it, with the next two
    _conflict_resolution  says whether it has ended, and which of its owners wins
    _overrides            makes the instance from it, with an override or a maintenance
    _drains               takes the instances of drained hosts, zones and members out of service
    _suspects             marks the instances of owners that are in doubt
    _lookup_index         has the finished answers, as _snapshots
    _change_notifier      notifies subscribers and the history

From `register` to the wire:

    _registry             the methods for users and for the driver
    _find_instance        finds the instance that a call names
    _record_builder       checks the values, and makes the record
    _write_api            decides what to publish, and with which stamp
    _own_records          publishes this peer's records within their quota, and renews _leases
    _address_contests     refuses heartbeats that might renew an outdated address
    _failing_marks        sets and expires the mark `failing` on these records
    _inherited_zones      keeps the zones that they have from a peer up to date
    _provenance           has what only this peer knows about these records
    _remote_op_queue      publishes changes for other owners' instances, until these adopt them

When other things change:

    _reconcile            keeps this peer's records in line with those of other peers
    _reconcile_decision   chooses its action for each record
    _rivals               finds other owners' records of this peer's instances
    _lease_expiry         ends the instances whose heartbeats have stopped
    _own_changes          describes such events for the log
    _earlier_peers        ends the records that earlier versions would show for large instances
    _permanent_placement  takes over the instances that belong to no peer
    _permanent_trial      lets other peers try the checks that fail at a new owner
    _old_disk             drops what an old disk must not bring back
    _self_preservation    keeps the instances of lost peers after a mass loss; _mass_loss ends that
    _recovery             restores this peer's instances after a restart
    _restart_grace        keeps the instances of a peer that has announced its restart
    _lost_services        knows which services ended unasked; peers agree on them by _loss_reports
    backups               reads the permanent instances of a snapshot, and merges them
    _readiness            says whether lookups show all records that have arrived
    _source_states        marks the instances of sources that are not current
    _tombstones           remembers removals, for other peers that restart with ended instances
    _owner_reminders      sends such owners the removals and overrides that they lack
    _expiry_grace         keeps showing a lease that expired elsewhere, until its owner responds
    _draining             keeps showing a deregistered instance as out of service, for its drain
    _standbys             keeps showing the latest values, until the next owner has copied them
    _hide_until_synced    hides the instances of an owner that is back, until its changes are here
    _quarantine           sets aside records on which this peer's code fails
    _statistics           lists the metrics
"""

from ._change_notifier import InstanceChange as InstanceChange
from ._lookup_index import Spellings as Spellings, bare as bare
from ._own_changes import (
    Contested as Contested,
    Lapsed as Lapsed,
    MarkChanged as MarkChanged,
    NotRestored as NotRestored,
    Outdated as Outdated,
    OwnChange as OwnChange,
    Withdrawn as Withdrawn,
)
from ._packed import PackedInstance as PackedInstance, Shown as Shown, unpacked as unpacked
from ._permanent_placement import PermanentInstances as PermanentInstances
from ._registry import Registry as Registry
from ._snapshots import DegradedAnswers as DegradedAnswers
