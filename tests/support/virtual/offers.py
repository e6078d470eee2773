"""The addresses that each interface of a peer offers to the callers of a service."""

from contextlib import asynccontextmanager

from vendors import consul, eureka, nacos

from gossamer.cli.gateways._pools import Pools
from gossamer.peers.model import Lookup, Traffic
from gossamer.peers.runtime.peer import http_front
from virtual.http_wire import serve_lab
from virtual.resolvers import open_resolver

STATUS_ONLY = ("eureka", "nacos")


def traefik_calls(entry):
    """Judge an entry as Traefik does: by `AggregatedStatus` of Consul's client for Go."""
    return not any(
        check["Status"] == "critical"
        or check["CheckID"].startswith(("_node_maintenance", "_service_maintenance:"))
        for check in entry["Checks"]
    )


class Interfaces:
    """Clients of one peer, whose fronts keep their caches between requests."""

    def __init__(self, peer, lab, nacos_client, consul_client):
        self.peer = peer
        self.nacos = nacos_client
        self.consul = consul_client
        self.lab = lab
        self.resolver = open_resolver(peer)

    @property
    def eureka(self):
        return eureka.Client(self.lab.connect())

    async def offers(self, service):
        """Return the IP addresses that get calls, by interface."""
        passing = await self.consul.another().read(f"health/service/{service}?passing")
        plain = await self.consul.another().read(f"health/service/{service}")
        documents = (await self.eureka.instances(f"/vips/{service}")).values()
        hosts = await self.nacos.reconnected().hosts(service)
        message = await self.resolver.ask(f"{service}.service.gossamer", host=None)
        listed = self.peer.lookup(service, all=True)
        gateway = Pools(trusting=True)
        gateway.store_lookup(Lookup.from_json(listed.to_json()))
        gateway.store_rules(listed, self.peer.traffic(service) or Traffic())
        calls = self.peer.lookup(service)
        return {
            "choose": {self.peer.choose(service, policy="round-robin").ip for _ in calls},
            "dns": {str(record) for records in message.answer for record in records},
            "consul": {entry["Service"]["Address"] for entry in passing},
            "traefik": {entry["Service"]["Address"] for entry in plain if traefik_calls(entry)},
            "gateway": {instance.ip for instance in gateway.lookup(service) if instance.weight},
            "eureka": {document["ipAddr"] for document in documents if document["status"] == "UP"},
            "nacos": {ip for ip, host in hosts.items() if host["healthy"] and host["weight"]},
        }

    async def assert_offer(self, service, expected):
        """Check that all interfaces offer exactly these addresses."""
        offers = await self.offers(service)
        wrong = {name: ips for name, ips in offers.items() if ips != set(expected)}
        assert not wrong, f"{service} at {self.peer.name}: {wrong}, not {set(expected)}"


@asynccontextmanager
async def open_interfaces(peer):
    """Serve the HTTP interfaces of a peer, and yield their clients."""
    async with (
        serve_lab(http_front(peer).server(peer)) as lab,
        nacos.open_client(peer) as nacos_client,
        consul.open_client(peer) as consul_client,
    ):
        yield Interfaces(peer, lab, nacos_client, consul_client)
