"""The hosts of a run: starts and stops their peers, and sends them requests."""

import itertools
import random
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path

import h11
import trio
from samples.keys import key, ring
from vendors.consul import open_client
from virtual.http_wire import serve_lab
from virtual.whole_peers import PORT, vanish

from gossamer import NotFound
from gossamer.peers import write_key_file
from gossamer.peers.runtime.peer import http_front, restart_grace

from .fronts import open_front_clients
from .judge import SPREAD, Absence
from .plans import RESTART_GRACE


@dataclass(eq=False)
class Host:
    number: int
    data_dir: Path
    services_dir: Path
    subnet: int = 0
    peer: object = None
    is_ready: bool = False
    apis: dict = field(default_factory=dict)
    serving: trio.CancelScope = None

    @property
    def ip(self):
        return f"10.0.{self.subnet}.{self.number}"

    def __str__(self):
        return f"p{self.number}"

    async def put(self, path, body=None, api="native", **headers):
        """Send a request; raises `NotFound`, or `ConnectionError` if the peer does not serve."""
        if self.is_ready:
            with trio.move_on_after(1), suppress(h11.ProtocolError, trio.BrokenResourceError):
                wire = self.apis[api].connect()
                reply = await wire.ask("PUT", f"/v1/{path}", body, **headers)
                await wire.stream.aclose()
                if reply.status == 404:
                    raise NotFound(path)
                if self.is_ready:
                    assert reply.status < 300, reply.body
                    return
        raise ConnectionError


class Fleet:
    """At first three hosts; the judge watches each peer from its start."""

    def __init__(self, plan, town, judge, nursery, directory):
        self.plan, self.town, self.judge, self.nursery = plan, town, judge, nursery
        self.rng = random.Random(plan.seed)
        self.hosts = []
        self.changed = trio.Event()
        """Set and replaced when a peer begins or ceases to serve."""
        self._directory = directory
        self._numbers = itertools.count(1)
        for _ in range(3):
            self.add_host()

    def add_host(self):
        number = next(self._numbers)
        host = Host(number, self._directory / f"data{number}", self._directory / f"files{number}")
        host.services_dir.mkdir()
        self.hosts.append(host)
        return host

    def ready_host(self, *, besides=None):
        return self.rng.choice([h for h in self.hosts if h.is_ready and h is not besides])

    async def start(self, host):
        """Start a host's peer, and wait until it has joined."""
        self.judge.note(f"{host} starts")
        host.peer = await self.town.start(host.number, ip=host.ip, **self._settings(host))
        self.nursery.start_soon(self.judge.watch, host.peer)
        await self.nursery.start(self._serve, host)
        await host.peer.joined()
        if absence := self.judge.absences.get(host.peer.name):
            absence.until = trio.current_time() + SPREAD
        self._set_ready(host, True)

    async def stop(self, host, how):
        """End a peer that `stops` for a restart, `leaves`, `crashes`, or `vanishes` silently."""
        self.judge.note(f"{host} {how}")
        self._set_ready(host, False)
        host.serving.cancel()
        is_declared = how == "stops" and self.plan.declared and host.peer.config.restart_grace > 0
        self.judge.absences[host.peer.name] = Absence(how, is_declared)
        if how == "stops":
            signal = "SIGINT" if self.plan.declared else "SIGTERM"
            async with restart_grace(host.peer, [signal]):
                pass
        if how == "vanishes":
            vanish(self.town.network, host.peer)
        elif how == "crashes":
            host.peer.abort()
        else:
            host.peer.request_leave()
        await host.peer.left()

    def send_visitor(self):
        """Let a short program join soon, if the plan has such."""
        if self.plan.visits:
            self.nursery.start_soon(self._visit)

    async def _visit(self):
        await trio.sleep(self.rng.uniform(0, 0.5))
        peer = await self.town.start(next(self._numbers), join=self._seeds())
        with trio.move_on_after(self.plan.down + SPREAD):
            await self.judge.watch(peer)
        # It may have become the holder of permanent instances.
        self.judge.absences[peer.name] = Absence("leaves", False, trio.current_time() + SPREAD)
        peer.request_leave()

    def _seeds(self):
        return [f"{host.ip}:{PORT}" for host in self.hosts if self.hosts[0].peer is not None]

    def _settings(self, host):
        settings = {"join": self._seeds()}
        if self.plan.workers and host.number > 1:
            settings["name"] = f"{host}-{self.rng.getrandbits(32):08x}"
        elif self.plan.disk:
            settings["data_dir"] = host.data_dir
            settings["restart_grace"] = RESTART_GRACE if self.plan.grace else 0
            settings["restart_signal"] = "SIGINT" if self.plan.grace else None
        if self.plan.family == "file":
            settings["services_dir"] = host.services_dir
        if self.plan.small_parts:
            settings["protocol"] = {"part_bytes": 262_144, "part_records": 1000}
        if self.plan.encrypted:
            settings["key_file"] = key_file = host.data_dir.with_suffix(".key")
            if not key_file.exists():
                write_key_file(key_file, ring(key(1), key(2)))
        return settings

    async def _serve(self, host, task_status):
        with trio.CancelScope() as host.serving:
            async with AsyncExitStack() as stack:
                server = http_front(host.peer).server(host.peer)
                host.apis["native"] = await stack.enter_async_context(serve_lab(server))
                if self.plan.family == "consul":
                    client = await stack.enter_async_context(open_client(host.peer))
                    host.apis["consul"] = client._lab
                task_status.started()
                async with open_front_clients(host.peer, host.apis["native"]) as clients:
                    await self.judge.watch_fronts(host.peer, clients)
                await trio.sleep_forever()

    def _set_ready(self, host, is_ready):
        host.is_ready = is_ready
        self.changed.set()
        self.changed = trio.Event()
