"""The ranking for clients that see only a status, as those of Eureka and Nacos do.

A front shows them a last resort as down. It adds the reason to the metadata, so that every peer
recognizes the document if a client sends it back, and stores neither that status nor the reason.
"""

from collections.abc import Callable, Iterable
from typing import Final

from gossamer.peers.inputs.ranking import ABSENT, FAILING, SUSPECT, UNVERIFIED, serving_tiers

from ._instance import Instance

LAST_RESORT: Final = "gossamer.last-resort"
"""The key in the metadata."""

_REASONS = {SUSPECT: "suspect", FAILING: "failing", UNVERIFIED: "unverified"}


def last_resorts(
    instances: Iterable[Instance], is_callable: Callable[[Instance], bool] = lambda _: True
) -> dict[str, str]:
    """Return the ids of the `UP` instances that rank behind a callable one, with the reasons."""
    up = [instance for instance in instances if instance.status == "UP" and instance.port]
    tiers = serving_tiers(up)
    if not any(tiers):
        return {}
    ranked = list(zip(up, tiers, strict=True))
    best = min((tier for instance, tier in ranked if is_callable(instance)), default=ABSENT)
    return {
        instance.id: _REASONS[tier]
        for instance, tier in ranked
        if tier > best and not _may_change_owner(instance)
    }


def _may_change_owner(instance: Instance) -> bool:
    # These clients cache a list for up to a minute, so they would overload the first that moves.
    return instance.handover is not None or (instance.permanent and not instance.failing)
