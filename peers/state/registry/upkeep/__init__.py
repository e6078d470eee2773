"""What does this peer change without a call?

Other peers write about the same instances, leases expire, and peers restart or disappear.
The objects here react to that: at each commit, at their deadlines, or on an event of the core.
Only the top of the registry uses them.

    _reconcile            keeps this peer's records consistent with those of other peers
    _reconcile_decision   chooses its action for each record
    _owner_reminders      sends other owners the removals and overrides that they lack
    _lease_expiry         ends the instances whose heartbeats have stopped
    _recovery             restores this peer's instances after a restart
    _old_disk             drops what an old disk must not bring back
    _permanent_placement  takes over the instances that belong to no peer
    _source_states        marks the instances of remote sources that are not current
"""

from ._lease_expiry import LeaseExpiry as LeaseExpiry
from ._old_disk import OldDisk as OldDisk
from ._permanent_placement import PermanentInstances as PermanentInstances
from ._reconcile import OwnRecordReconciler as OwnRecordReconciler
from ._recovery import InstanceRecovery as InstanceRecovery
from ._source_states import Sources as Sources, SourceStates as SourceStates
