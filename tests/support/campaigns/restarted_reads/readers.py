"""Each reader returns what its client would believe, or None after an error or a mark."""

from base64 import b64decode
from contextlib import asynccontextmanager

import dns.rcode
from vendors import consul, eureka, nacos
from virtual.http_wire import serve_lab
from virtual.resolvers import open_resolver

from gossamer.peers.runtime.peer import http_front

PREFIX = "nacos/public/app/"
"""Keys under it are Nacos' configurations too."""


def _unless_error(reply, parse, missing):
    if reply.status >= 500 or "x-gossamer-reasons" in reply.headers:
        return None
    assert reply.status in {200, 404}, reply
    return missing if reply.status == 404 else parse(reply)


class Readers:
    """The clients of one peer."""

    def __init__(self, peer, lab, consul_client, nacos_client):
        self._peer, self._lab = peer, lab
        self._consul, self._nacos = consul_client, nacos_client
        self._resolver = open_resolver(peer)

    async def values(self, name):
        """Return the value of a key by interface; it is empty if the key is denied."""
        key, kv = PREFIX + name, self._peer.kv
        place = {"dataId": name, "group": "app"}
        found = {"python": None if kv.reasons else getattr(kv.get(key), "value", b"")}
        single = {
            "native": await self._ask("GET", f"/v1/kv/{key}"),
            "consul": await self._consul.another().get(f"kv/{key}?raw"),
            "nacos": await self._nacos.reconnected().ask("GET", "v1/cs/configs", **place),
        }
        for interface, reply in single.items():
            found[interface] = _unless_error(reply, lambda each: each.body, b"")

        def in_consul_list(reply):
            return b"".join(
                b64decode(entry["Value"]) for entry in reply.json if entry["Key"] == key
            )

        def in_nacos_list(reply):
            return "".join(item["content"] for item in reply.json["pageItems"]).encode()

        listed = await self._consul.another().get(f"kv/{PREFIX}?recurse")
        found["consul's list"] = _unless_error(listed, in_consul_list, b"")
        search = {"search": "accurate", "pageNo": 1, "pageSize": 10, **place}
        listed = await self._nacos.reconnected().ask("GET", "v1/cs/configs", **search)
        found["nacos' list"] = _unless_error(listed, in_nacos_list, b"")
        return found

    async def creates(self, name):
        """Return the interfaces whose "create if absent" writes a key."""
        key = PREFIX + name
        replies = {}
        if self._peer.condition().answers:  # a precondition is checked at this peer alone
            replies["native precondition"] = await self._ask(
                "PUT", f"/v1/kv/{key}", b"default", If_None_Match="*"
            )
        replies["consul cas"] = await self._consul.another().put(f"kv/{key}?cas=0", b"default")
        replies["native cas"] = await self._ask("PUT", f"/v1/kv/{key}?cas=0", b"default")
        return [
            interface
            for interface, reply in replies.items()
            if reply.status < 300 and reply.body != b"false"
        ]

    async def addresses(self, service):
        """Return the IP addresses that get the calls of a service, by interface."""
        lookup = self._peer.lookup(service)
        native = await self._ask("GET", f"/v1/services/{service}")
        message = await self._resolver.ask(f"{service}.service.gossamer", host=None)
        found = {
            "python": None if lookup.degraded else {instance.ip for instance in lookup},
            "native": _in_native_lookup(native.json),
            "dns": {str(record) for records in message.answer for record in records},
        }
        if message.rcode() not in {dns.rcode.NOERROR, dns.rcode.NXDOMAIN}:
            found["dns"] = None
        envoy = {"node": {"id": "envoy"}, "resource_names": [service]}
        replies = {
            "consul": await self._consul.another().get(f"health/service/{service}?passing"),
            "eureka": await eureka.Client(self._lab.connect()).ask("GET", f"/vips/{service}"),
            "nacos": await self._nacos.reconnected().ask(
                "GET", "v1/ns/instance/list", serviceName=service
            ),
            "xds": await self._ask("POST", "/v3/discovery:endpoints", envoy),
        }
        for interface, reply in replies.items():
            found[interface] = _unless_error(reply, _PARSERS[interface], set())
        return found

    async def _ask(self, *request, **headers):
        return await self._lab.connect().ask(*request, **headers)


def _in_native_lookup(document):
    return (
        None
        if document["degraded"]
        else {instance["address"] for instance in document["instances"]}
    )


def _in_eureka(reply):
    applications = reply.json["applications"]["application"]
    instances = (instance for application in applications for instance in application["instance"])
    return {instance["ipAddr"] for instance in instances if instance["status"] == "UP"}


def _in_xds(reply):
    localities = (
        locality for cluster in reply.json["resources"] for locality in cluster.get("endpoints", ())
    )
    return {
        endpoint["endpoint"]["address"]["socketAddress"]["address"]
        for locality in localities
        for endpoint in locality["lbEndpoints"]
        if endpoint.get("healthStatus", "HEALTHY") == "HEALTHY"
    }


_PARSERS = {
    "consul": lambda reply: {entry["Service"]["Address"] for entry in reply.json},
    "eureka": _in_eureka,
    "nacos": lambda reply: {
        host["ip"] for host in reply.json["hosts"] if host["healthy"] and host["enabled"]
    },
    "xds": _in_xds,
}


@asynccontextmanager
async def open_readers(peer):
    """Yield the clients of a peer, as soon as its fronts would respond."""
    await peer._fronts.hold.wait()
    async with (
        serve_lab(http_front(peer).server(peer)) as lab,
        consul.open_client(peer) as consul_client,
        nacos.open_client(peer) as nacos_client,
    ):
        yield Readers(peer, lab, consul_client, nacos_client)
