"""The requests of clients, in the native, Eureka and Consul interfaces.

All instances belong to one service. Each has its name and its value in its metadata, which all
three interfaces show.
"""

import base64
import json
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from typing import Any

from .history import Action, Shown, Subject
from .hosts import Peer

REFUSED, LOST = 0, -1
"""In place of a status: nothing listens, or no answer came."""

_JSON = {"Content-Type": "application/json", "Accept": "application/json"}
_ADDRESS = "192.0.2.1"  # of all instances; they have no checks that would contact it

Call = tuple[str, str, object]
"""Method, path and body."""


@dataclass(frozen=True)
class Reply:
    """What came back."""

    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)

    def json(self) -> Any:
        """Return the document in the body."""
        return json.loads(self.body)


def send(peer: Peer, interface: str, call: Call, timeout: float = 10.0) -> Reply:
    """Send one request, on a connection of its own."""
    method, path, body = call
    port = peer.consul if interface == "Consul" else peer.http
    connection = HTTPConnection(peer.address, port, timeout=timeout)
    try:
        if body is None or isinstance(body, str):
            connection.request(method, path, body, _JSON if interface == "Eureka" else {})
        else:
            connection.request(method, path, json.dumps(body), _JSON)
        response = connection.getresponse()
        headers = {name.lower(): value for name, value in response.getheaders()}
        return Reply(response.status, response.read(), headers)
    except ConnectionRefusedError:
        return Reply(REFUSED)
    except OSError, HTTPException:
        return Reply(LOST)
    finally:
        connection.close()


def change(interface: str, subject: Subject, action: Action, value: str | None) -> Call:
    """Return the request for a change."""
    if action == "write":
        return "DELETE" if value is None else "PUT", f"/v1/kv/app/{subject.name}", value
    make = {"native": _native, "Eureka": _eureka, "Consul": _consul}[interface]
    return make(subject, action, value)


def _id(subject: Subject) -> str:
    return f"{subject.name}@{_ADDRESS}" if subject.name.startswith("consul") else subject.name


def _native(subject: Subject, action: Action, value: str | None) -> Call:
    path = f"/v1/services/orders/instances/{_id(subject)}"
    match action:
        case "register":
            body = {"address": _ADDRESS, "port": 80, "metadata": {"is": subject.name, "v": value}}
            lease = {"ttl": subject.ttl} if subject.kind == "leased" else {}
            permanent = {"permanent": True} if subject.kind == "permanent" else {}
            return "PUT", path, {**body, **lease, **permanent}
        case "heartbeat":
            return "PUT", f"{path}/heartbeat", None
        case "report":
            return "PUT", f"{path}/report", {"status": value}
        case "override" if value is None:
            return "DELETE", f"{path}/status", None
        case "override":
            return "PUT", f"{path}/status", {"status": "OUT_OF_SERVICE", "reason": value}
    return "DELETE", path, None


def _eureka(subject: Subject, action: Action, value: str | None) -> Call:
    path = f"/eureka/apps/ORDERS/{_id(subject)}"
    match action:
        case "register":
            instance = {
                "instanceId": subject.name,
                "app": "ORDERS",
                "hostName": _ADDRESS,
                "ipAddr": _ADDRESS,
                "status": "UP",
                "port": {"$": 80, "@enabled": "true"},
                "dataCenterInfo": {"name": "MyOwn"},
                "leaseInfo": {"durationInSecs": int(subject.ttl)},
                "metadata": {"is": subject.name, "v": value},
            }
            return "POST", "/eureka/apps/ORDERS", {"instance": instance}
        case "heartbeat":
            return "PUT", path, None
        case "override" if value is None:
            return "DELETE", f"{path}/status", None
        case "override":
            return "PUT", f"{path}/status?value={value}", None
    return "DELETE", path, None


def _consul(subject: Subject, action: Action, value: str | None) -> Call:
    match action:
        case "register":
            service = {"Name": "orders", "ID": subject.name, "Address": _ADDRESS, "Port": 80}
            meta, check = {"is": subject.name, "v": value}, {"TTL": "30s", "Status": "passing"}
            return "PUT", "/v1/agent/service/register", {**service, "Meta": meta, "Check": check}
        case "heartbeat":
            return "PUT", f"/v1/agent/check/pass/service:{subject.name}", None
        case "override":
            query = "enable=false" if value is None else f"enable=true&reason={value}"
            return "PUT", f"/v1/agent/service/maintenance/{subject.name}?{query}", None
    return "PUT", f"/v1/agent/service/deregister/{subject.name}", None


READS = {
    ("instances", "native"): "/v1/services/orders?all=true",
    ("instances", "Eureka"): "/eureka/apps/ORDERS",
    ("instances", "Consul"): "/v1/health/service/orders",
    ("keys", "native"): "/v1/kv/app/?recurse",
    ("keys", "Consul"): "/v1/kv/app/?recurse",
}


def parse(topic: str, interface: str, reply: Reply) -> tuple[Shown, list[str]]:
    """Return what a reply with the status 200 or 404 shows, and why it is degraded."""
    if interface != "native" and reply.status == 404:
        return {}, []
    document = reply.json()
    match topic, interface:
        case "keys", "native":
            values = {each["key"]: each["value"] for each in document["items"]}
            reasons = reply.headers.get("x-gossamer-reasons", "").replace(",", " ").split()
            return _keys(values), reasons
        case "keys", _:
            values = {each["Key"]: base64.b64decode(each["Value"]).decode() for each in document}
            return _keys(values), []
        case _, "native":
            shown = {each["metadata"]["is"]: _fields(each) for each in document["instances"]}
            return shown, [each["code"] for each in document["reasons"]]
        case _, "Eureka":
            metadata = [each["metadata"] for each in document["application"]["instance"]]
        case _:
            metadata = [each["Service"]["Meta"] for each in document]
    return {each["is"]: {"value": each["v"]} for each in metadata}, []


def _keys(values: dict[str, str]) -> Shown:
    return {key.removeprefix("app/"): {"value": value} for key, value in values.items()}


def _fields(instance: dict[str, Any]) -> dict[str, str | None]:
    override = instance.get("override")
    # Eureka's overrides have no reason.
    fields = {
        "value": instance["metadata"]["v"],
        "override": override and (override["reason"] or override["status"]),
    }
    # The own status of the others follows their checks.
    return fields if instance.get("checks") else {**fields, "status": instance["own_status"]}
