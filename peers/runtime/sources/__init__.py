"""Sources register services that do not register themselves.

A source gives its whole list of services to a `Reconciler`, which keeps the registry in step.
"""

from ._reconciler import (
    Reconciler as Reconciler,
    SourceInstance as SourceInstance,
    Subject as Subject,
)
from ._remote import (
    Api as Api,
    ApiRefusal as ApiRefusal,
    ApiStream as ApiStream,
    ApiUnavailable as ApiUnavailable,
    RemoteSource as RemoteSource,
)
from ._remote_reconciler import Leftovers as Leftovers, RemoteReconciler as RemoteReconciler
