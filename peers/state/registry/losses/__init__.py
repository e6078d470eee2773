"""What happens when many peers, or the last instance of a service, are lost?

- `SelfPreservation` decides which dead owners keep their instances in lookups, because so many went
  missing together that the network may be at fault. `PreservedInstances` counts these instances.
- `LossMark` gives the reason `loss` while this peer may be the one that is cut off.
  `AcceptedLosses` replicates an operator's decision that ends both.
- `LostServices` knows which services ended although nobody asked for that, for alerts.
  `LossReports` makes all peers agree on them. `FailedInstances` knows single instances.
- `SettledDeaths` knows which dead members need no attention.

    _self_preservation  when a mass loss begins and ends
    _seat_counts        the numbers that it compares
    _mass_loss          accepted losses, and the preserved instances
    _undecided_owners   keeps an absent owner's services while facts about it are arriving
    _cut_off            the rule of `loss`
    _seats              the members as that rule counts them
    _loss_mark          applies the rule, and shares its census
    _lost_services      the last ending of each service, and whether it is a loss
    _loss_reports       exchanges these endings after restarts and partitions
    _failed_instances   the instances that ended unasked in the last hour
    _settled_deaths     the deaths that raise no alarm
"""

from ._failed_instances import FailedInstances as FailedInstances
from ._loss_mark import LossMark as LossMark
from ._loss_reports import LossReports as LossReports
from ._lost_services import LostServices as LostServices
from ._mass_loss import AcceptedLosses as AcceptedLosses, PreservedInstances as PreservedInstances
from ._seats import SeatReader as SeatReader
from ._self_preservation import SelfPreservation as SelfPreservation
from ._settled_deaths import SettledDeaths as SettledDeaths
from ._undecided_owners import UndecidedOwners as UndecidedOwners
