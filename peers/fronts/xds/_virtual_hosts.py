"""Envoy's route in pieces (VHDS), so that a change costs the bytes of one service.

The route `gossamer` then has only the host for other names, and tells Envoy to ask for all virtual
hosts. They are pushed, never fetched for a call, so calls go on while the peer is away.
An Envoy that returns with a whole table keeps getting that: it would apply the short route at once,
and fail calls until it has the hosts.
"""

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any, Final

from ._encoding import FROM_STREAM, TYPE, Resource, pack
from ._messages import ParseDict, RouteConfiguration, VirtualHost
from ._routes import ALL_SERVICES, Host, route_to, route_to_others

HOSTS: Final = TYPE + VirtualHost.DESCRIPTOR.full_name
# Older ones refuse virtual hosts from the aggregated stream.
_SINCE: Final = (1, 38)
# The beginning of the short route's version, in all releases.
SHORT: Final = "short-"
# The latest hosts are kept, since all clients want the same ones.
_KEPT: Final = 256
# For each client.
_REMEMBERED: Final = 1024
# No service has this name. Envoy ignores a response without hosts, and would wait 15 s to start.
_ALWAYS: Final = f"{ALL_SERVICES}/*"


def can_take_hosts(node: Any) -> bool:
    """Whether a client is an Envoy that can get its route in pieces."""
    version = node.user_agent_build_version.version
    return (
        node.user_agent_name == "envoy" and (version.major_number, version.minor_number) >= _SINCE
    )


def is_whole(version: str) -> bool:
    """Whether a client with this version of the route `gossamer` has a whole table."""
    return bool(version) and not version.startswith(SHORT)


@lru_cache(_KEPT)
def short_route(outside: frozenset[str]) -> Resource:
    """Return the route `gossamer` without the services."""
    document = {"name": ALL_SERVICES, "vhds": {"configSource": FROM_STREAM}}
    route = ParseDict(document, RouteConfiguration())
    route.MergeFrom(route_to_others(outside))
    found = pack(route)
    return found._replace(version=SHORT + found.version)


class VirtualHosts:
    """The hosts of one client: those of a listing, and some that only the client remembers.

    A peer that has started later does not know that a name was a service. If it took the host away,
    Envoy would look for the name in DNS, if it has a dot or is among the client's outside names.
    """

    def __init__(self) -> None:
        self.own = {_ALWAYS: Host("no service.invalid", None)}
        """Those that it has also if the listing lacks them."""
        self._earlier: set[str] = set()

    def note_return(self, names: Iterable[str], outside: frozenset[str]) -> None:
        """Note the hosts that the client has from an earlier stream."""
        self._earlier = {
            each for each in names if "." in each or outside & {"*", each.rpartition("/")[2]}
        }

    def without_own(self, unlisted: set[str]) -> set[str]:
        """Return those names that the client loses, of some that the listing lacks."""
        for name in sorted((unlisted & self._earlier) - {_ALWAYS}):
            if len(self.own) <= _REMEMBERED:
                self.own[name] = Host(name.rpartition("/")[2], None)
        return {each for each in unlisted if each not in self.own}

    def get(self, name: str, listed: Mapping[str, Host]) -> Resource:
        """Return a host."""
        return _resource(name, listed.get(name) or self.own[name])


@lru_cache(_KEPT)
def _resource(name: str, host: Host) -> Resource:
    found = route_to(host).virtual_hosts[0]
    found.name = name  # Envoy removes a host by this name
    return pack(found)
