"""The services that `--env` names: their variables, and the error for a missing one."""

from collections.abc import Sequence
from operator import itemgetter
from typing import NamedTuple

from gossamer.peers.model import Canary, Instance
from gossamer.peers.model.last_resorts import last_resorts_in


class InstanceAddress(NamedTuple):
    """The address of an instance."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def addresses(instances: Sequence[Instance], canary: Canary | None) -> list[InstanceAddress]:
    """Return all addresses, with those that get no calls last: a program reads them only once."""
    ranked = sorted(
        zip(last_resorts_in(instances, canary), instances, strict=True), key=itemgetter(0)
    )
    return [InstanceAddress(instance.address, instance.port) for _, instance in ranked]


def variables(
    prefix: str, chosen: InstanceAddress, every: Sequence[InstanceAddress]
) -> dict[str, str]:
    """Return the environment variables for a service: the chosen instance, and all of them.

    Programs written for Kubernetes use the two with `SERVICE` in their names.
    """
    return {
        f"{prefix}_HOST": chosen.host,
        f"{prefix}_PORT": str(chosen.port),
        f"{prefix}_ADDRS": ",".join(map(str, every)),
        f"{prefix}_SERVICE_HOST": chosen.host,
        f"{prefix}_SERVICE_PORT": str(chosen.port),
    }


def missing(service: str, patience: float | None, why: str = "") -> str:
    """Return the error for a needed service without an instance."""
    why = f" ({why})" if why else ""
    if patience is None:
        return (
            f"{service}, which --env names, has no instance that is UP{why}; start one, or wait for"
            " it with --wait DURATION."
        )
    return f"{service}, which --env names, has no instance that is UP after {patience:g} s{why}."
