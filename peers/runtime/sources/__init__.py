"""Sources register services that do not register themselves.

A source gives its whole list of services to a `Reconciler`, which keeps the registry in step.
"""

from ._reconciler import Offer as Offer, Reconciler as Reconciler
from ._remote import (
    Api as Api,
    ApiStream as ApiStream,
    Refusal as Refusal,
    RemoteSource as RemoteSource,
    Unanswered as Unanswered,
)
