"""The peers of a run, and the faults that happen to them."""

from importlib import import_module

import trio
from releases.earlier_town import earlier_town
from releases.versions import importable_version
from vendors.consul import open_client
from virtual.whole_peers import PORT, vanish

from .plans import GRACE, READER, SERVERS


def _ip(number):
    return f"10.0.0.{number}"


class Host:
    """One peer through its restarts; `release` is a commit, or None for the working tree."""

    def __init__(self, number, town, nursery, directory, release):
        self._number, self._nursery, self._network = number, nursery, town.network
        self._town = earlier_town(town, nursery, release) if release else town
        self._package = importable_version(release) if release else "gossamer"
        self._settings = {"join": [f"{_ip(other)}:{PORT}" for other in SERVERS if other != number]}
        if number != READER:
            self._settings |= {"data_dir": directory / str(number), "restart_grace": GRACE}
        self.peer = self.consul = None
        self.is_reachable = False
        """Whether clients can use it."""
        self.is_cut_off = False
        """Whether a partition separates it from the other peers."""

    def module(self, name):
        """Return a module of its release."""
        return import_module(f"{self._package}.{name}")

    async def start(self):
        self.peer = await self._town.start(self._number, **self._settings)
        if self._number != READER:
            self.consul = await self._nursery.start(self._serve_consul)
        self.is_reachable = True

    async def _serve_consul(self, task_status):
        async with open_client(self.peer, package=self._package) as client:
            task_status.started(client)
            await self.peer.left()

    async def suffer(self, kind, fault):
        """Undergo a fault, and return when it is over."""
        ends_at = trio.current_time() + fault.period.end - fault.period.start
        self.is_reachable = kind == "partition" and not fault.is_total
        if kind == "partition":
            others = [_ip(other) for other in (*SERVERS, READER) if other != self._number]
            self._network.cut([_ip(self._number)], others)
            self.is_cut_off = True
        elif kind == "restart":
            async with self.module("peers.runtime.peer").restart_grace(self.peer):
                pass
            self.peer.request_leave()
        elif kind == "crash" and fault.is_total:
            vanish(self._network, self.peer)
        elif kind == "crash":
            self.peer.abort()
        await trio.sleep_until(ends_at)
        self._network.heal()
        self._network.fabric.power_on(_ip(self._number))
        if kind in {"restart", "crash"}:
            await self.peer.left()
            await self.start()
        self.is_reachable, self.is_cut_off = True, False
