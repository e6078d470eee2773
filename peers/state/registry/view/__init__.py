"""What does this peer show, given the records that it has received?

`RegistryView` reads changed records into entries, chooses what to show for each instance, and
passes that to its `services`, the `LookupIndex`. It publishes no change of an instance.
Other packages use it in three ways:

- They read the entry of an instance, or what lookups show for it (`find`).
- After they change this peer's part, they have its `reader` read the changed keys.
- They take the instances that have changed from `touched`, and react to them.

`Readiness` says whether the view has caught up with the records that have arrived.

From a received record to the lookup:

    _part_reader         reads a small change at once, and a large one in slices, from the backlog
    _record_reader       decodes the changed records into the entries of their instances
    _quarantine          sets aside records on which this peer's code fails
    _view                updates each changed instance, also when a deadline of it passes
    _instance_chooser    chooses what lookups show for it, with the grace periods below
    _readiness           whether lookups show all records that have arrived
    _propagation_delays  measures how long registrations take to arrive

Grace periods; docs/contributing/instance-life.md has the failure that each prevents:

    _restart_grace       keeps the instances of a peer that has announced its restart
    _expiry_grace        keeps a lease that expired elsewhere, until its owner responds
    _draining            keeps a deregistered instance as out of service, for its drain
    _standbys            keeps the latest values, until the next owner has copied them
    _hide_until_synced   hides the instances of an owner that is back, until its changes are here
"""

from ._propagation_delays import PropagationDelays as PropagationDelays
from ._readiness import Readiness as Readiness
from ._standbys import (
    is_replaced_permanent as is_replaced_permanent,
    should_copy as should_copy,
    with_values_of as with_values_of,
)
from ._view import RegistryView as RegistryView
