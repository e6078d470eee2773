"""The ways to make a lasting change. Each returns whether it was acknowledged without a mark."""

from functools import partial
from typing import NamedTuple
from urllib.parse import urlencode

from vendors.nacos_grpc import GrpcClient
from virtual.commands import run_over
from virtual.http_wire import HttpLab

from gossamer.peers import Peer
from gossamer.peers.runtime.peer import FRONTS, http_front
from gossamer.peers.sdk.client import _kv_requests
from gossamer.peers.sdk.client._attached_mesh import _securing

SERVICE = "db"
ADDRESS = "192.0.2.1"
# A key with this prefix is also a configuration of Nacos.
KEYS = "nacos/public/DEFAULT_GROUP/"
_FORM = "application/x-www-form-urlencoded"


class Change(NamedTuple):
    """The state that a key, the drain of a host or a permanent instance is to have."""

    kind: str
    number: int
    """It names the subject; for an instance, it is the port."""
    state: str | None
    """The value or the status; None for a deletion."""

    @property
    def name(self):
        return f"n{self.number}"

    @property
    def key(self):
        return KEYS + self.name

    @property
    def host(self):
        return f"198.18.{self.number // 256}.{self.number % 256}"

    def instance_at(self, peer):
        found = peer.lookup(SERVICE, all=True)
        return next((each for each in found if each.port == self.number), None)

    def state_at(self, peer):
        if self.kind == "instance":
            found = self.instance_at(peer)
            # Nacos' instances have checks, whose results are no changes of a client.
            return found and (found.override.status if found.override else "UP")
        if self.kind == "drain":
            return peer.kv.get(f"gossamer/drains/host/{self.host}") and "drained"
        found = peer.kv.get(self.key)
        return found and found.text


class Ports:
    """The interfaces of a peer, with connections in memory."""

    def __init__(self, peer: Peer, nursery):
        self.peer = peer
        self.native = HttpLab(nursery, http_front(peer).server(peer))
        self.consul = HttpLab(nursery, FRONTS["consul"](peer).server(peer))
        nacos = FRONTS["nacos"](peer)
        self.nacos = HttpLab(nursery, nacos.http.server(peer))
        self.grpc = GrpcClient(nacos, nursery, 40_000)


async def _ask(lab, method, target, body=None, **headers):
    wire = lab.connect()
    reply = await wire.ask(method, target, body, **headers)
    await wire.stream.aclose()
    assert reply.status < 300 or reply.status in (404, 412, 503), reply
    is_done = reply.status < 300 and reply.body != b"false"
    return is_done and "x-gossamer-unsaved" not in reply.headers


async def native(ports, change):
    ask = partial(_ask, ports.native)
    if change.kind == "key":
        if change.state is None:
            return await ask("DELETE", f"/v1/kv/{change.key}")
        return await ask("PUT", f"/v1/kv/{change.key}", change.state.encode())
    if change.kind == "drain":
        if change.state is None:
            return await ask("DELETE", f"/v1/drains?host={change.host}")
        return await ask("PUT", f"/v1/drains?host={change.host}&force=true", {})
    instances = f"/v1/services/{SERVICE}/instances"
    if change.state == "UP":
        body = {"address": ADDRESS, "port": change.number, "permanent": True}
        return await ask("PUT", f"{instances}/{change.name}", body)
    one = f"{instances}/{change.instance_at(ports.peer).id.replace('#', '%23')}"
    if change.state is None:
        return await ask("DELETE", one)
    return await ask("PUT", f"{one}/status", {"status": change.state})


async def compare_and_set(ports, change):
    target = f"/v1/kv/{change.key}?cas={ports.peer.kv.stamp(change.key) or 0}"
    if change.state is None:
        return await _ask(ports.native, "DELETE", target)
    return await _ask(ports.native, "PUT", target, change.state.encode())


async def consul(ports, change):
    ask = partial(_ask, ports.consul)
    if change.kind == "instance":
        service = {"ID": change.name, "Service": SERVICE, "Port": change.number}
        body = {"Node": change.name, "Address": ADDRESS, "Service": service}
        return await ask("PUT", "/v1/catalog/register", body)
    if change.state is None:
        return await ask("DELETE", f"/v1/kv/{change.key}")
    return await ask("PUT", f"/v1/kv/{change.key}", change.state.encode())


async def nacos(ports, change):
    if change.kind == "instance":
        fields = {"serviceName": SERVICE, "ip": ADDRESS, "port": change.number}
        target = f"/nacos/v1/ns/instance?{urlencode(fields)}&ephemeral=false"
        return await _ask(ports.nacos, "POST", target)
    target = f"/nacos/v1/cs/configs?dataId={change.name}&group=DEFAULT_GROUP"
    if change.state is None:
        return await _ask(ports.nacos, "DELETE", target)
    body = urlencode({"content": change.state}).encode()
    return await _ask(ports.nacos, "POST", target, body, Content_Type=_FORM)


async def nacos_grpc(ports, change):
    place = {"dataId": change.name, "group": "DEFAULT_GROUP"}
    if change.kind == "instance":
        said = await ports.grpc.ask(
            "PersistentInstanceRequest",
            serviceName=SERVICE,
            type="registerInstance",
            instance={"ip": ADDRESS, "port": change.number},
        )
    elif change.state is None:
        said = await ports.grpc.ask("ConfigRemoveRequest", **place)
    else:
        said = await ports.grpc.ask("ConfigPublishRequest", **place, content=change.state)
    assert said.body["resultCode"] == 200, said
    return "X-Gossamer-Unsaved" not in ports.grpc.last_headers


async def command(ports, change):
    if change.kind == "instance":
        where = "--id", change.name, "--address", ADDRESS, "--port", str(change.number)
        words = "register", SERVICE, *where, "--permanent"
    elif change.state is None:
        words = "kv", "delete", change.key
    else:
        words = "kv", "put", change.key, change.state
    outcome = await run_over(ports.native, *words)
    return outcome.code == 0 and "not saved" not in outcome.err


async def attached(ports, change):
    """Send the requests of an attached program's write and its `secure()`."""
    write = _kv_requests.delete(change.key)
    if change.state is not None:
        write = _kv_requests.put(change.key, change.state)
    wire = ports.native.connect()
    statuses = [
        (await wire.ask(each.line.method, each.line.target, each.body)).status
        for each in (write, _securing(None, None))
    ]
    await wire.stream.aclose()
    return max(statuses) < 300


def change_directly(peer, change):
    """Make a change as a program that embeds the peer."""
    if change.kind == "key" and change.state is None:
        assert peer.kv.delete(change.key)
    elif change.kind == "key":
        peer.kv.put(change.key, change.state)
    elif change.state == "UP":
        peer.register(SERVICE, id=change.name, address=ADDRESS, port=change.number, permanent=True)
    elif change.state is None:
        peer.deregister(SERVICE, change.instance_at(peer).id)
    else:
        peer.set_status(SERVICE, change.instance_at(peer).id, change.state)


async def embedded(ports, change):
    change_directly(ports.peer, change)
    await ports.peer.secure()
    return True


# What each can do, beside writing and deleting keys.
WRITERS = {
    native: ("instance", "decision", "drain"),
    compare_and_set: (),
    consul: ("instance",),
    nacos: ("instance",),
    nacos_grpc: ("instance",),
    command: ("instance",),
    attached: (),
    embedded: ("instance", "decision"),
}
