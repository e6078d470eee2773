"""Eureka clients for tests: their documents in JSON and XML, and how they read responses."""

import re
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any
from xml.etree import ElementTree

import trio
from virtual.http_wire import Reply, Wire, serve_lab

from gossamer.peers import Peer
from gossamer.peers.fronts.eureka.server import EurekaMount
from gossamer.peers.system.http import HttpFront

CENTER = {
    "@class": "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo",
    "name": "MyOwn",
}


def instance(number: int = 1, **others: Any) -> dict[str, Any]:
    """Return an instance of the application ORDERS as Spring's client sends it."""
    host = f"orders-{number}.example"
    return {
        "instanceId": f"{host}:orders:8080",
        "app": "ORDERS",
        "hostName": host,
        "ipAddr": f"10.0.0.{number}",
        "status": "UP",
        "overriddenStatus": "UNKNOWN",
        "port": {"$": 8080, "@enabled": "true"},
        "securePort": {"$": 443, "@enabled": "false"},
        "countryId": 1,
        "dataCenterInfo": CENTER,
        "leaseInfo": {"renewalIntervalInSecs": 10, "durationInSecs": 30},
        "metadata": {"management.port": "8081", "a_b$c d": "é <&>"},
        "homePageUrl": f"http://{host}:8080/",
        "statusPageUrl": f"http://{host}:8080/actuator/info",
        "healthCheckUrl": f"http://{host}:8080/actuator/health",
        "vipAddress": "orders",
        "secureVipAddress": "orders",
        "isCoordinatingDiscoveryServer": "false",
        "lastUpdatedTimestamp": "1769860800000",
        "lastDirtyTimestamp": "1769860800000",
        **others,
    }


class Client:
    """An Eureka client that uses JSON or XML."""

    def __init__(self, wire: Wire, *, xml: bool = False, base: str = "/eureka") -> None:
        self.wire = wire
        self.xml = xml
        self.base = base

    async def ask(self, method: str, path: str, body: object = None) -> Reply:
        """Send a request; a mapping is encoded in the client's format."""
        if isinstance(body, Mapping):
            body = as_xml(body) if self.xml else body
        accept = {} if self.xml else {"Accept": "application/json"}
        return await self.wire.ask(method, self.base + path, body, **accept)

    async def read(self, path: str) -> dict[str, Any]:
        """Return the document of a response in the form that JSON has."""
        reply = await self.ask("GET", path)
        assert reply.status == 200, reply
        if not self.xml:
            return dict(reply.json)
        root = ElementTree.fromstring(reply.body)
        return {root.tag: _from_xml(root)}

    async def register(self, document: Mapping[str, Any]) -> None:
        reply = await self.ask("POST", f"/apps/{document['app']}", {"instance": document})
        assert (reply.status, reply.body) == (204, b""), reply

    async def instances(self, path: str = "/apps") -> dict[str, dict[str, Any]]:
        """Return the instances in a response by id."""
        applications = (await self.read(path))["applications"]["application"]
        return {each["instanceId"]: each for app in applications for each in app["instance"]}


@asynccontextmanager
async def open_clients(peer: Peer) -> AsyncIterator[tuple[Client, Client]]:
    """Serve a peer's Eureka API; yield a client that uses JSON, and one that uses XML."""
    mount = EurekaMount()
    async with (
        serve_lab(HttpFront([mount]).server(peer)) as lab,
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(mount.follow)  # as the real server does while it listens
        yield Client(lab.connect()), Client(lab.connect(), xml=True, base="/eureka/v2")
        nursery.cancel_scope.cancel()


def as_xml(document: Mapping[str, Any]) -> bytes:
    """Return a document in the XML that XStream writes."""
    ((name, content),) = document.items()
    return ElementTree.tostring(_to_xml(name, content))


def _to_xml(name: str, value: Any) -> ElementTree.Element:
    element = ElementTree.Element("overriddenstatus" if name == "overriddenStatus" else name)
    if not isinstance(value, Mapping):
        element.text = str(value)
        return element
    for key, each in value.items():
        if key == "$":
            element.text = str(each)
        elif key.startswith("@"):
            element.set(key[1:], str(each))
        else:
            escaped = key.replace("_", "__").replace("$", "_-").replace(" ", "_.0020")
            element.append(_to_xml(escaped, each))
    return element


def _unescape(name: str) -> str:
    return re.sub(
        "__|_-|_[.]([0-9a-f]{4})",
        lambda seen: {"__": "_", "_-": "$"}.get(seen[0]) or chr(int(seen[1], 16)),
        name,
    )


_LISTS = {"application", "instance"}


def _from_xml(element: ElementTree.Element) -> Any:
    if len(element) == 0 and not element.attrib:
        return element.text or ""
    found: dict[str, Any] = {f"@{name}": value for name, value in element.attrib.items()}
    if len(element) == 0 and element.text:
        found["$"] = int(element.text)
    if element.tag in {"applications", "application"}:
        found[{"applications": "application", "application": "instance"}[element.tag]] = []
    for child in element:
        name = _unescape(child.tag) if element.tag == "metadata" else child.tag
        if element.tag.startswith("application") and name in _LISTS:
            found[name].append(_from_xml(child))
        else:
            found["overriddenStatus" if name == "overriddenstatus" else name] = _from_xml(child)
    for name in ("countryId", *(n for n in found if element.tag == "leaseInfo")):
        if isinstance(found.get(name), str):
            found[name] = int(found[name])
    return found
