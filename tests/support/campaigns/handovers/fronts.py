"""What a peer offers to the clients of DNS, Consul and Eureka, which cannot see a mark."""

from contextlib import asynccontextmanager

from vendors import consul, eureka
from virtual.resolvers import open_resolver


class FrontClients:
    """A client of each of these fronts. Each instance of a run has its own port."""

    def __init__(self, peer, consul_client, http):
        self._resolver = open_resolver(peer)
        self._consul, self._http = consul_client, http

    async def offers(self, service):
        """Return the ports that get calls, by front."""
        message = await self._resolver.ask(f"{service}.service.gossamer", "SRV", host=None)
        records = [record for records in message.answer for record in records]
        best = min((record.priority for record in records), default=None)
        passing = await self._consul.another().read(f"health/service/{service}?passing")
        eureka_client = eureka.Client(self._http.connect())  # an idle connection would expire
        documents = (await eureka_client.instances(f"/vips/{service}")).values()
        return {
            "DNS": {record.port for record in records if record.priority == best},
            "Consul": {entry["Service"]["Port"] for entry in passing},
            "Eureka": {each["port"]["$"] for each in documents if each["status"] == "UP"},
        }


@asynccontextmanager
async def open_front_clients(peer, http):
    """Yield the clients once the peer's sockets would respond; `http` serves its HTTP front."""
    async with consul.open_client(peer) as consul_client:
        await peer._fronts.hold.wait()
        yield FrontClients(peer, consul_client, http)
