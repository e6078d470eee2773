"""The peer as Consul's agent: what it says about itself and its members, and its reload."""

from collections import Counter
from time import gmtime, strftime

from gossamer.peers.model import Instance, MemberInfo, format_address
from gossamer.peers.model.api import Coordinate, Reading, Settings
from gossamer.peers.system.http import (
    HttpError,
    Pending,
    Request,
    Response,
    current_caller,
    encode_json,
    json_response,
)

from ._documents import node_id
from ._filter import MEMBER, read_filter
from ._mapping import Document
from ._nodes import Nodes, OwnRegistry
from ._requests import Steps, done, read_flag, read_query

SERVER = "consul"
"""The service of Consul's servers. It is not listed, or Prometheus would scrape it."""

# Clients choose what they expect by the version: agents answer 404 for unknown ids after 1.11.
_LIKE = "1.12.0"
_MEMBER_STATUSES = {"alive": 1, "suspect": 1, "left": 3, "dead": 4}
_LEVELS = {"trace", "debug", "info", "warn", "err", "error"}


class SelfHandlers:
    """The handlers of requests about this peer and the others."""

    def __init__(self, registry: OwnRegistry, nodes: Nodes, settings: Settings | None) -> None:
        self._registry = registry
        self._nodes = nodes
        self._settings = settings

    def show_self(self, _: Request) -> Steps:
        """Return the identity of this peer, and the figures that `consul info` prints."""
        statuses = Counter[str]()
        for each in self._registry.each_member():
            statuses[each.status] += 1
            yield
        own = next(self._registry.each_member([self._nodes.own]))
        coordinate = self._registry.coordinates().get(own.name)
        leads = self._registry.condition().answers
        names = {
            "Datacenter": self._nodes.region,
            "NodeName": own.name,
            "NodeID": node_id(own.name),
            "Revision": "",
            "Version": _version_of(own),
        }
        stats = {
            "build": {"prerelease": "", "revision": "", "version": own.version or ""},
            "consul": {
                "known_datacenters": str(len(self._registry.regions()) or 1),
                "leader": str(leads).lower(),
                "leader_addr": format_address(own.address) if leads else "",
                "server": "true",
            },
            "serf_lan": {
                "failed": str(statuses["dead"]),
                "left": str(statuses["left"]),
                "members": str(statuses.total()),
            },
        }
        return json_response(
            {
                "Config": {**names, "Server": True},
                "DebugConfig": {**names, **self._show_listeners()},
                "Coord": None if coordinate is None else show_coordinate(coordinate),
                "Member": self._show_member(own),
                "Stats": stats,
                "Meta": self._nodes.this_peer().document["Meta"],
                "xDS": None,
            }
        )

    def _show_listeners(self) -> Document:
        """Return the settings from which Nomad learns what an agent offers; -1 is a closed port."""
        dns = self._registry.addresses.get("dns", ())
        return {
            "ConnectEnabled": False,
            "GRPCPort": -1,
            "GRPCTLSPort": -1,
            "DNSPort": dns[0][1] if dns else -1,
            "DNSAddrs": [f"{kind}://{format_address(at)}" for at in dns for kind in ("tcp", "udp")],
        }

    def show_members(self, request: Request) -> Steps:
        """Return the members of the mesh; there are none of other datacenters."""
        query = read_query(request)
        fits = read_filter(query.get("filter", ""), MEMBER)
        if read_flag(query, "wan"):
            return json_response([])
        pieces = []
        for each in self._registry.each_member():
            if fits(member := self._show_member(each)):
                pieces.append(encode_json(member))
            yield
        return Response(200, b"[%b]" % b",".join(pieces))

    def _show_member(self, member: MemberInfo) -> Document:
        return {
            "Name": member.name,
            "Addr": member.address[0],
            "Port": member.address[1],
            "Tags": {
                "dc": self._nodes.region,
                "id": node_id(member.name),
                "role": "consul",
                "segment": "",
                "build": f"{_version_of(member)}:gossamer",
            },
            "Status": _MEMBER_STATUSES[member.status],
        }

    def show_metrics(self, request: Request) -> Response:
        """Return the peer's own metrics without the histograms; counters count since its start."""
        if read_query(request).get("format") == "prometheus":
            # As an agent whose format for Prometheus is off.
            reason = ((b"X-Consul-Reason", b"Prometheus reads /metrics at the port of --http"),)
            return Response(200, b"", b"text/plain; charset=utf-8", reason)
        gauges, counters = [], []
        for each in self._registry.metrics():
            if isinstance(each.value, int | float):
                named = {"Name": each.name, "Labels": each.labels}
                if each.name.endswith("_total"):
                    counters.append({**named, "Count": int(each.value), "Sum": each.value})
                else:
                    gauges.append({**named, "Value": each.value})
        now = strftime("%Y-%m-%d %H:%M:%S +0000 UTC", gmtime(self._registry.condition().time))
        return json_response(
            {"Timestamp": now, "Gauges": gauges, "Points": [], "Counters": counters, "Samples": []}
        )

    def reload(self, _: Request) -> Pending:
        """Reload as after SIGHUP; as in Consul, a bad file gives 500."""
        current_caller().require("operate")
        return Pending(self._reload, abandoned=False)

    async def _reload(self) -> Response:
        if self._settings is not None:
            refused = (await self._settings.reload())["refused"]
            current_caller().record("reload", "reloaded this peer")
            if refused:
                raise HttpError(500, "; ".join(refused))
        return done()


def _version_of(member: MemberInfo) -> str:
    return f"{_LIKE}+gossamer.{member.version}" if member.version else _LIKE


def show_coordinate(found: Coordinate) -> Document:
    """Return the coordinate of a peer."""
    return {
        "Vec": list(found.vec),
        "Error": found.error,
        "Adjustment": found.adjustment,
        "Height": found.height,
    }


def server_instance(registry: Reading, peer: str) -> Instance:
    """Return this peer as a server of Consul, for clients that ask for that service by name."""
    own = next(registry.each_member([peer]))
    return Instance(
        service=SERVER,
        id=SERVER,
        address=own.address[0],
        port=own.address[1],
        status="UP",
        own_status="UP",
        tags=(),
        metadata={},
        weight=1,
        zone=None,
        ttl=None,
        owner=peer,
        verified=True,
        registered_at=0.0,
        updated_at=0.0,
        override=None,
    )


def refuse_monitor(request: Request) -> Response:
    """Refuse to stream the log; a wrong level gets the error of an agent."""
    level = read_query(request).get("loglevel") or "info"
    if level.lower() not in _LEVELS:
        raise HttpError(400, f"Unknown log level: {level[:40]}", "loglevel")
    raise HttpError(501, "A peer does not send its log: read its stderr, or use 'gossamer events'")
