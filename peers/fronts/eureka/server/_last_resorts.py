"""Shows last resorts as `UNKNOWN`, since Eureka's clients call every instance that is `UP`.

Spring would copy its own `DOWN` into `/actuator/health`, so that probes restart the instance.
"""

from collections.abc import Mapping
from dataclasses import replace

from gossamer.peers.fronts.eureka.codec import vip_addresses
from gossamer.peers.model import Canary, Instance
from gossamer.peers.model.last_resorts import LAST_RESORT, last_resorts


class LastResorts:
    """Applies the ranking; an instance stays the same object until it changes."""

    def __init__(self) -> None:
        # By application and region, and then by id: an instance, and its copy that is `UNKNOWN`.
        self._copies: dict[tuple[str, str], dict[str, tuple[Instance, Instance]]] = {}

    def rank(
        self, app: str, instances: dict[str, Instance], canary: Canary | None, region: str = ""
    ) -> dict[str, Instance]:
        """Return all instances of an application in one region, as clients see them."""
        earlier = self._copies.pop((app, region), {})
        with_port = [instance for instance in instances.values() if instance.port]
        reasons = last_resorts(with_port, canary, is_cached=True)
        if not reasons:
            return instances
        copies = self._copies[app, region] = {}
        for key in _replaceable(instances, reasons):
            instance = instances[key]
            is_unchanged = key in earlier and earlier[key][0] is instance
            copies[key] = (
                earlier[key] if is_unchanged else (instance, _unknown(instance, reasons[key]))
            )
        return instances | {key: copy for key, (_, copy) in copies.items()}

    def show(self, app: str, instance: Instance) -> Instance:
        """Return an instance of the local region as clients see it."""
        original, copy = self._copies.get((app, ""), {}).get(instance.id, (None, instance))
        return copy if original is not None and original.stamp == instance.stamp else instance


def _replaceable(instances: Mapping[str, Instance], reasons: Mapping[str, str]) -> list[str]:
    """Return the last resorts whose virtual addresses all have a better instance."""
    vips = {key: _vips(instances[key]) for key in reasons}
    unserved = set[str]().union(*vips.values())
    for key, instance in instances.items():
        if unserved and instance.status == "UP" and key not in reasons:
            unserved -= _vips(instance)
    return [key for key in reasons if unserved.isdisjoint(vips[key])]


def _vips(instance: Instance) -> set[str]:
    plain, _ = vip_addresses(instance)
    return {vip.lower() for vip in plain if vip}


def _unknown(instance: Instance, reason: str) -> Instance:
    return replace(instance, status="UNKNOWN", metadata={**instance.metadata, LAST_RESORT: reason})
