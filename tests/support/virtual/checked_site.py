"""One service that registers with checks at several whole peers, which may run earlier releases."""

from contextlib import asynccontextmanager
from importlib import import_module

import trio
from releases.earlier_town import earlier_town
from releases.versions import RELEASED, importable_version
from vendors.consul import open_client

from .checked_servers import PORT, QueueingServer
from .whole_peers import open_town

ADDRESS, NAMES = "10.9.0.1", ("orders", "o1")
TTL, GRACE = 6, 10
REPORTED = {"name": "ttl", "ttl": TTL}
PROBED = {"http": "/", "interval": 4}
EXPIRING = {**REPORTED, "deregister_after": 15}
CONSUL = {"ID": "o1", "Name": "orders", "Address": ADDRESS, "Port": 1, "Check": {"TTL": f"{TTL}s"}}
CONSUL_REQUESTS = {
    "register": ("agent/service/register", CONSUL),
    "relocate": ("agent/service/register", {**CONSUL, "Address": "10.9.0.2"}),
    "pass": ("agent/check/pass/service:o1",),
    "drain": ("agent/service/maintenance/o1?enable=true",),
    "deregister": ("agent/service/deregister/o1",),
}


class Site:
    """Peers 1 to 3 with disks, and one service; `seen` has each status that peer 3 has shown."""

    def __init__(self, town, nursery, directory):
        self.town, self.nursery, self.directory = town, nursery, directory
        self.server = QueueingServer(town, ADDRESS)
        self.server.delay = lambda: 0.2
        self.peers, self.packages, self.seen = {}, {}, set()
        self._agents = {}
        self.wakeups = 0
        self.reports_to = None

    async def start(self, number, release=None, *, joins=True):
        town = earlier_town(self.town, self.nursery, release) if release else self.town
        self.packages[number] = importable_version(release) if release else "gossamer"
        self.peers[number] = await town.start(
            number,
            join=[f"10.0.0.{other}:7940" for other in self.peers if other != number],
            data_dir=self.directory / str(number),
            restart_grace=GRACE,
        )
        if joins:
            await self.peers[number].joined()

    async def stop(self, number, *, with_grace=False):
        if with_grace:
            runtime = import_module(f"{self.packages[number]}.peers.runtime.peer")
            async with runtime.restart_grace(self.peers[number]):
                pass
        self.peers[number].request_leave()
        await self.peers[number].left()

    async def restart(self, number, release=None):
        await self.stop(number, with_grace=True)
        await self.start(number, release)

    async def register(self, numbers, *checks, reports=True, **fields):
        """Register at these peers in turn; TTL checks get one report at the first."""
        fields = {"service": "orders", "id": "o1", "address": ADDRESS, "port": PORT, **fields}
        fields |= {"source": "http", "checks": list(checks)}
        for number in numbers:
            wanted = import_module(f"{self.packages[number]}.peers.model").Registration(**fields)
            self.peers[number].register_or_replace(wanted)
            for check in checks:
                if reports and "ttl" in check and number == numbers[0]:
                    self.report(number, check=check["name"])
            await trio.sleep(0.5)

    def report(self, number, status="passing", check="ttl", output=None):
        self.peers[number].report_check(*NAMES, check, status, output=output)

    def consul(self, number):
        return open_client(self.peers[number], package=self.packages[number])

    async def agent(self, number, address=""):
        """Return a new client of a peer's Consul API, which is served until that peer leaves."""
        peer = self.peers[number]

        async def serve(task_status):
            async with self.consul(number) as client:
                task_status.started(client)
                await peer.left()

        if peer not in self._agents:
            self._agents[peer] = await self.nursery.start(serve)
            await trio.sleep(0.2)
        return self._agents[peer].another(address)

    async def use_consul(self, steps):
        """Send requests such as `register 1, pass 2`; each must succeed."""
        for request, number in map(str.split, steps.split(", ")):
            async with self.consul(int(number)) as client:
                await trio.sleep(0.1)
                await client.done(*CONSUL_REQUESTS[request])
            await trio.sleep(0.1)

    def shown(self, number=3):
        return next(iter(self.peers[number].lookup("orders", all=True)), None)

    def status(self, number=3):
        return getattr(self.shown(number), "status", "missing")

    def cut_off(self, number):
        self.town.network.cut([f"10.0.0.{number}"], [f"10.0.0.{n}" for n in {1, 2, 3} - {number}])

    @asynccontextmanager
    async def staying(self, status):
        """Require a status at peer 3 throughout the block."""
        self.seen = {self.status()}
        yield
        assert self.seen == {status}

    async def watch(self):
        index = -1
        while True:
            index = await self.peers[3].changed("orders", index)
            self.seen.add(self.status())
            self.wakeups += 1

    async def keep_reporting(self):
        while True:
            await trio.sleep(TTL / 3)
            if self.reports_to and self.peers[self.reports_to].is_running:
                self.report(self.reports_to)


@asynccontextmanager
async def open_site(directory, earlier=()):
    async with open_town() as town, trio.open_nursery() as nursery:
        site = Site(town, nursery, directory)
        await site.server.start(nursery)
        for number in (1, 2, 3):
            await site.start(number, RELEASED if number in earlier else None)
        await trio.sleep(3)
        nursery.start_soon(site.watch)
        nursery.start_soon(site.keep_reporting)
        yield site
        nursery.cancel_scope.cancel()
