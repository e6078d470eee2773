"""Which instances does this peer own, and for how long?

`OwnRecords` is the only writer of instance records in this peer's part. It enforces the quota, runs
the leases, and has the view read each change at once. It does not decide what to publish: `writes`
does that for calls, and `upkeep` for everything else.

`Rivals` and `AddressContests` say whether another owner or another address has the same id.
An `OwnChange` describes what happened to an owned instance without a call; pass it to `Notify`.

    _own_records       publishes the records, and follows host names and this peer's address
    _leases            the deadlines of leases, and heartbeats that are forwarded to other owners
    _address_contests  refuses heartbeats that might renew an outdated address
    _rivals            finds other owners' records of this peer's instances
    _check_ownership   decides whose checks count, if several peers check one service
    _ttl_exchange      publishes this peer's results of TTL checks, if other peers have them too
    _shared_ids        resolves default ids that several hosts have
    _failing_marks     sets and expires the mark `failing`
    _inherited_zones   updates the zones that instances have from a peer
    _permanent_trial   lets other peers try the checks that fail at a new owner
    _provenance        what only this peer knows about its records
    _own_changes       the events for the log and the history
"""

from ._address_contests import AddressContests as AddressContests
from ._check_ownership import CheckOwnership as CheckOwnership
from ._failing_marks import FailingMarks as FailingMarks
from ._leases import ForwardedHeartbeats as ForwardedHeartbeats
from ._own_changes import (
    Contested as Contested,
    Lapsed as Lapsed,
    MarkChanged as MarkChanged,
    Notify as Notify,
    NotRestored as NotRestored,
    Outdated as Outdated,
    OwnChange as OwnChange,
    Withdrawn as Withdrawn,
)
from ._own_records import DefaultAddress as DefaultAddress, OwnRecords as OwnRecords
from ._permanent_trial import (
    Trials as Trials,
    is_asked as is_asked,
    is_former_owner as is_former_owner,
    on_trial as on_trial,
)
from ._provenance import Provenance as Provenance, Provenances as Provenances
from ._rivals import Rivals as Rivals
from ._shared_ids import SharedIds as SharedIds, default_id as default_id
from ._ttl_exchange import SharedCheck as SharedCheck, TtlExchange as TtlExchange
