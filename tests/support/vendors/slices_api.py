"""A fake Kubernetes API for EndpointSlices, with documents in the form of Kubernetes 1.34."""

import re
import ssl
from copy import deepcopy
from math import inf
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import trio
from real.json_api import JsonApi, Said, Told
from samples.certificates import identity

SLICES = "/apis/discovery.k8s.io/v1/endpointslices"
SERVICES = "/api/v1/services"
# In the order of the controller's documents.
PORTS = {"metrics": 9090, "grpc": 50051, "http": 8080}


def endpoint(number: int, **conditions: bool | None) -> dict[str, Any]:
    """Return an endpoint of a slice; it is ready unless you pass conditions."""
    return {
        "addresses": [f"10.1.0.{number}"],
        "conditions": conditions or {"ready": True, "serving": True, "terminating": False},
        "nodeName": "node-1",
        "targetRef": {"kind": "Pod", "name": f"orders-{number}", "namespace": "shop"},
        "zone": "z1",
    }


def piece(
    name: str,
    *endpoints: dict[str, Any],
    ports: dict[str, int] = PORTS,
    family: str = "IPv4",
    **labels: str,
) -> dict[str, Any]:
    """Return an EndpointSlice; `service` and `port` become its gossamer labels."""
    ours = {f"gossamer/{key}": value for key, value in {"service": "", **labels}.items()}
    told = [{"name": key, "port": port, "protocol": "TCP"} for key, port in ports.items()]
    return {
        "addressType": family,
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "endpoints": list(endpoints) or None,
        "metadata": {
            "name": name,
            "namespace": "shop",
            "labels": {"kubernetes.io/service-name": "orders", **ours},
        },
        "ports": told if endpoints and told else None,
    }


def failure(status: int, message: str) -> dict[str, Any]:
    """Return the document with which the API reports an error."""
    return {"kind": "Status", "status": "Failure", "message": message, "code": status}


class SlicesApi:
    """A cluster; tests change its slices, and its watches report the changes."""

    def __init__(self, directory: Path) -> None:
        self.version = 100
        self.oldest = 100
        """The first version from which a watch can begin."""
        self.services: list[dict[str, Any]] = []
        self.pods = {}
        """By name; the account may not read the others."""
        self.watches: list[Told] = []
        self.refuse: dict[str, Said] = {}
        """Responses to targets that match a pattern."""
        self.server = JsonApi(self._answer)
        self.account = directory
        # No host name: a thread would resolve it, and the virtual clock does not wait for threads.
        self.address = ("127.0.0.1", 0)
        self._slices: dict[str, dict[str, Any]] = {}
        self._changes: list[dict[str, Any]] = []
        authority = identity("intermediate authority", identity("root authority"))
        (directory / "server.pem").write_bytes(identity("127.0.0.1", authority).pem)
        (directory / "ca.crt").write_bytes(authority.public)
        (directory / "token").write_text("first\n")
        (directory / "namespace").write_text("shop")

    async def start(self, nursery: trio.Nursery) -> None:
        """Serve; a restart uses the same port."""
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(self.account / "server.pem")
        [listener] = await trio.open_ssl_over_tcp_listeners(
            self.address[1], context, host="127.0.0.1"
        )
        bound = listener.transport_listener
        assert isinstance(bound, trio.SocketListener)
        self.address = ("127.0.0.1", bound.socket.getsockname()[1])
        await nursery.start(self.server.serve, [listener])

    def put(self, *slices: dict[str, Any]) -> None:
        """Add or replace slices."""
        for each in slices:
            name = each["metadata"]["name"]
            self._change("MODIFIED" if name in self._slices else "ADDED", each)
            self._slices[name] = each

    def delete(self, name: str) -> None:
        """Delete a slice, or remove its label: watches report both in the same way."""
        self._change("DELETED", self._slices.pop(name))

    def bookmark(self) -> None:
        """Report a new version without any change of a slice."""
        self._change("BOOKMARK", {"kind": "EndpointSlice", "metadata": {}})

    def fall_silent(self) -> None:
        """Make the present watches silent: they report neither changes nor their end."""
        for each in self.watches:
            each.until = inf
        self.watches.clear()

    def watched(self) -> list[int]:
        """Return the version from which each watch began."""
        found = (parse_qs(urlsplit(each).query) for each in self.server.asked)
        return [int(each["resourceVersion"][0]) for each in found if "watch" in each]

    def lists(self) -> int:
        """Return how many listings of slices began."""
        return sum("limit" in each and "continue" not in each for each in self.server.asked)

    def _change(self, kind: str, changed: dict[str, Any]) -> None:
        self.version += 1
        changed = deepcopy(changed)
        changed["metadata"]["resourceVersion"] = str(self.version)
        change = {"type": kind, "object": changed}
        self._changes.append(change)
        for each in self.watches:
            each.tell(change)

    def _answer(self, target: str) -> Said | Told:
        url = urlsplit(target)
        query = {name: each[0] for name, each in parse_qs(url.query).items()}
        if "/pods/" in url.path:
            pod = self.pods.get(url.path.rpartition("/")[2])
            return Said(pod) if pod else Said(failure(403, "pods is forbidden"), 403)
        assert query["labelSelector"] == "gossamer/service"
        for pattern, refusal in self.refuse.items():
            if re.fullmatch(pattern, target):
                return refusal
        if "watch" in query:
            return self._watch(int(query["resourceVersion"]), float(query["timeoutSeconds"]))
        if url.path.endswith("services"):
            return Said({"metadata": {"resourceVersion": "1"}, "items": self.services})
        begin = int(query.get("continue", 0))  # pages of one slice
        about: dict[str, str] = {"resourceVersion": str(self.version)}
        if begin + 1 < len(self._slices):
            about["continue"] = str(begin + 1)
        return Said({"metadata": about, "items": [*self._slices.values()][begin : begin + 1]})

    def _watch(self, version: int, lasts: float) -> Told:
        if version < self.oldest:
            message = f"too old resource version: {version} ({self.oldest})"
            watch = Told({"type": "ERROR", "object": failure(410, message)})
            watch.end()
            return watch
        watch = Told(
            *(
                each
                for each in self._changes
                if int(each["object"]["metadata"]["resourceVersion"]) > version
            )
        )
        watch.until = trio.current_time() + lasts
        self.watches.append(watch)
        return watch
