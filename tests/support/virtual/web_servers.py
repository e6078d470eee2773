"""The peers of a web server with workers, on a virtual clock; they start as the helpers do it."""

import random
from contextlib import asynccontextmanager

import trio

from gossamer import PeerConfig
from gossamer.peers.model.keepers import keeper_name
from gossamer.peers.runtime.peer import open_peer_in
from gossamer.peers.runtime.settings import WebServer
from gossamer.peers.sdk.contrib.seed_port import _SUCCESSOR_WITHIN

from .whole_peers import open_town, until, wall


@asynccontextmanager
async def open_server_town(seed=1):
    """Open a town with a `nursery` for the peers of servers; its end cancels that."""
    async with open_town(seed) as town, trio.open_nursery() as town.nursery:
        yield town
        town.nursery.cancel_scope.cancel()


class Server:
    """Workers and their keeper on one host of a town; the keeper registers `service`.

    With `has_given_peers`, the program starts each worker's peer, and gives it to the helper.
    """

    def __init__(self, town, host, join, rng, service="shop", *, has_given_peers=False):
        self.ip, self.service = f"10.0.0.{host}", service
        self.workers, self.keeper = [], None
        self._town, self._join, self._rng = town, join, rng
        self._number = rng.getrandbits(32)
        self._number_of_new_workers = 0 if has_given_peers else self._number

    @property
    def peers(self):
        return [*self.workers, self.keeper]

    async def start(self, workers):
        first = [await self._start_worker() for _ in range(workers)]
        await self.replace_keeper(sibling=None if self._join else first[-1].address)
        await self._welcome(first)
        return self

    async def recycle(self, *, crashes=False):
        worker = self.workers.pop(self._rng.randrange(len(self.workers)))
        worker.abort() if crashes else worker.request_leave()
        await worker.left()
        await self._welcome([await self._start_worker()])

    async def reload(self, *, overlaps=True):
        """Replace all workers; if the two generations overlap, the new one gets other ports."""
        count = len(self.workers)
        if not overlaps:
            await self._stop_workers(count)
        await self._welcome([await self._start_worker() for _ in range(count)])
        if overlaps:
            await self._stop_workers(count)

    def vacant_seed_port(self):
        return self.keeper._gossip.siblings.vacant_seed_port()

    async def take_seed_port(self):
        if self.vacant_seed_port() is not None:
            await trio.sleep(_SUCCESSOR_WITHIN)
        if (port := self.vacant_seed_port()) is not None:
            await self.replace_keeper(port, self.keeper.address)

    async def replace_keeper(self, ports="7941-7960", sibling=None):
        name = keeper_name("web", self.service, self._rng.randbytes(3))
        former, keeper = (
            self.keeper,
            await self._start(name, ports, WebServer(self._number, sibling)),
        )
        await self._await_registry([keeper])
        keeper.register(self.service, port=8000)
        self.keeper = keeper
        if former is not None:
            await keeper._reach_any_peer()
            await former.leave()

    async def _stop_workers(self, count):
        old, self.workers = self.workers[:count], self.workers[count:]
        async with trio.open_nursery() as nursery:
            for worker in old:
                nursery.start_soon(worker.leave)

    async def _await_registry(self, peers):
        with trio.move_on_after(1):
            for peer in peers:
                await peer.joined()

    async def _welcome(self, workers):
        await self._await_registry(workers)
        for worker in workers:
            worker._join_server(WebServer(self._number, self.keeper.address))

        def finds_server(worker):
            return self.ip in [instance.address for instance in worker.lookup(self.service)]

        await until(lambda: all(map(finds_server, workers)), 10)
        self.workers += workers

    async def _start_worker(self):
        name = f"web-{self._rng.getrandbits(32):08x}"
        return await self._start(name, "7941-7960", WebServer(self._number_of_new_workers))

    async def _start(self, name, ports, server):
        async def run(task_status):
            async with open_peer_in(
                server,
                PeerConfig(name=name, bind=f"{self.ip}:{ports}", join=self._join),
                network=self._town.network.host(self.ip),
                wall=wall,
                rng=random.Random(self._rng.getrandbits(64)),
            ) as peer:
                task_status.started(peer)
                await peer.left()

        await trio.sleep(self._rng.uniform(0.002, 0.05))
        return await self._town.nursery.start(run)


def marks(peer):
    """Return the codes of the reasons in a peer's lookups."""
    return {reason.code for reason in peer.lookup("no-such-service").reasons}
