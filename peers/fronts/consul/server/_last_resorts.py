"""Last resorts in the lists under `/health`, whose readers judge the checks themselves.

Traefik avoids an instance with a check that has the id of a maintenance, and fabio one without a
passing check. No check becomes critical, or cleanup jobs would deregister the instance.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import cache

from gossamer.peers.model import Canary, Instance
from gossamer.peers.model.last_resorts import last_resorts

from ._mapping import Document


def find_last_resorts(
    entries: Iterable[tuple[Instance, Document]], canary: Canary | None, *, by_route: bool
) -> Mapping[str, str]:
    """Return the reason for each last resort among the entries of one service, by its id.

    Clients may need an instance that passes, or has a port; with `by_route`, also one with a tag.
    An entry with a critical check is left alone: monitoring would take it for a maintenance.
    """
    usable: list[Instance] = []
    subsets: dict[tuple[str, bool], list[Instance]] = {}
    routes_of = cache(_routes_of)
    for instance, entry in entries:
        checks = entry["Checks"]
        statuses = {check["Status"] for check in checks}
        if "critical" in statuses:
            continue
        usable.append(instance)
        routes = routes_of(*checks[-1]["ServiceTags"]) if by_route else ()
        if instance.port:
            routes = ("port", *routes)
        for route in routes:
            subsets.setdefault((route, False), []).append(instance)
        for route in ("", *routes) if statuses == {"passing"} else ():
            subsets.setdefault((route, True), []).append(instance)
    smaller = [subset for subset in subsets.values() if len(subset) < len(usable)]
    return last_resorts(usable, canary, smaller)


def _routes_of(*tags: str) -> tuple[str, ...]:
    """Return the routes that Traefik or fabio give an instance with these tags."""
    words = {tag.strip().lower() for tag in tags}
    routes = {word.split()[0] for word in words if word.startswith("urlprefix-")}
    # Traefik's prefix is a setting, and a service without a router gets a default one.
    if not any(word.endswith(".enable=false") for word in words):
        routers = {word for word in words if ".routers." in word} or {"default"}
        routes |= routers
        if any(word.endswith(".enable=true") for word in words):
            routes |= {f"enabled {router}" for router in routers}
    return tuple(routes)


def as_last_resort(checks: Sequence[Document], reason: str) -> list[Document]:
    """Return the checks of an entry so that routers avoid it; those of its node stay unchanged."""
    own = [{**check, "Status": "warning"} for check in checks if check["ServiceID"]]
    added = {
        **own[0],
        "CheckID": f"_service_maintenance:{own[0]['ServiceID']}",
        "Name": "Last Resort",
        "Notes": f"Callers prefer other instances: {reason}.",
        "Output": "",
        "Type": "maintenance",
    }
    return [*(check for check in checks if not check["ServiceID"]), *own, added]
