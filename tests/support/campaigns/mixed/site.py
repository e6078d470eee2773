"""The peers of a plan, and its calls and faults."""

import os
import socket
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, field
from importlib import import_module
from itertools import count

import trio
from releases.earlier_town import earlier_town
from releases.versions import importable_version
from samples.keys import key, ring
from virtual.whole_peers import PORT, vanish

from campaigns.operator_history import service_file
from campaigns.peer_settings import config_fields
from gossamer.peers import Peer, write_key_file
from gossamer.peers.model import Drain, Selector

from .plans import ADDRESS, HOST_NAME

ID, TTL = "1", 20
DRAIN_REASON = "a drain of the plan"
_LIFETIMES = {"ttl": {"ttl": TTL}, "permanent": {"permanent": True}}
# Files that are written within a millisecond need different modification times.
_modified = count(1)


def _named(service, field):
    """Return the fields that name a service; a registration gives its namespace separately."""
    namespace, _, name = service.rpartition("/")
    return {field: name, "namespace": namespace} if namespace else {field: name}


@dataclass
class Host:
    """The place of one peer; `drawn` has its present settings."""

    number: int
    drawn: dict
    ip: str
    port: int
    peer: Peer | None = None
    zones: set = field(default_factory=set)
    """The zones of all its lives."""

    @property
    def is_up(self):
        return self.peer is not None and self.peer.is_running

    def module(self, name):
        """Return a module of the version that it runs."""
        release = self.drawn.get("release")
        return import_module(f"{importable_version(release) if release else 'gossamer'}.{name}")

    @property
    def model(self):
        return self.module("peers.model")


class MixedSite:
    """Plays a plan. Each kind of step is a method, which takes a host, an argument and a service.

    `trace` is called with a line before each step.
    """

    def __init__(self, town, nursery, directory, plan, trace):
        self.town, self.directory, self.plan, self.trace = town, directory, plan, trace
        self._nursery, self._towns = nursery, {None: town}
        self.hosts: list[Host] = []
        for number, drawn in enumerate(plan.hosts, 1):
            if drawn.get("shares_host") and self.hosts:
                self.hosts.append(Host(number, dict(drawn), self.hosts[-1].ip, PORT + number))
            else:
                self.hosts.append(Host(number, dict(drawn), f"10.0.0.{number}", PORT))
        self.with_files = {step.service for step in plan.steps if step.kind == "file"}
        # By service: where its heartbeats go, and its last registration.
        self._beats_at: dict[str, Host] = {}
        self._registered: dict[str, dict] = {}
        # By service: the zones that calls have given, and the hosts of calls without a zone.
        self._given_zones, self._suppliers = defaultdict(set), defaultdict(list)
        self._is_healthy, self._fresh_numbers = False, count(100)

    @property
    def running(self):
        return [host for host in self.hosts if host.is_up]

    @property
    def peers(self):
        return [host.peer for host in self.running]

    def possible_zones(self, service):
        """Return the zones that an instance was given, or may have inherited."""
        return self._given_zones[service].union(*(host.zones for host in self._suppliers[service]))

    async def open(self):
        """Start the peers, and the heartbeats of the clients."""
        self.town.network.name(HOST_NAME, ADDRESS)
        await self.health()
        for host in self.hosts:
            self.town.network.name(f"host{host.number}.internal", host.ip)
            self._set_resolver(host)
            await self._start(host)
        await trio.sleep(3)
        self._nursery.start_soon(self._send_heartbeats)

    async def play(self):
        """Take the steps; a second passes around a fault, and between the calls of a service."""
        recent = set()
        for service, kind, index, argument in self.plan.steps:
            if recent and (not service or recent & {service, ""}):
                await trio.sleep(1)
                recent.clear()
            recent.add(service)
            if (host := self.hosts[index]).is_up:
                self.trace(self, f"{kind} at p{host.number}: {argument}")
                try:
                    await getattr(self, kind)(host, argument, service)
                except host.model.GossamerError as error:
                    # A service with an invalid name would test nothing.
                    is_invalid = isinstance(error, host.model.BadInput) and error.field == "service"
                    if not service or is_invalid:
                        raise
                    self.trace(self, f"refused: {error}")
        await trio.sleep(1)
        self.trace(self, "heal")
        await self.heal()

    async def start_fresh_peer(self):
        """Return a peer with a new name and default settings."""
        number = next(self._fresh_numbers)
        keys = self._key_file(f"fresh{number}", self.hosts[0].drawn.get("keys"))
        seeds = [f"{host.ip}:{host.port}" for host in self.running]
        return await self.town.start(number, join=seeds, key_file=keys)

    def _set_resolver(self, host):
        """Let a host find another address for the services' host name, or none."""
        network, resolves = self.town.network.host(host.ip), host.drawn.get("resolves")
        usual = network._resolved

        def resolved(name):
            if name != HOST_NAME or resolves is None:
                return usual(name)
            if resolves == "nothing":
                raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
            return [f"10.8.0.{host.number}"]

        network._resolved = resolved

    def _key_file(self, name, numbers):
        path = self.directory / f"{name}.keys"
        if numbers and not path.exists():
            write_key_file(path, ring(*map(key, numbers)))
        return path if numbers else None

    async def _start(self, host):
        drawn, home = host.drawn, self.directory / f"host{host.number}"
        (home / "services").mkdir(parents=True, exist_ok=True)
        seeds = self.hosts[:1] if drawn.get("seeds") == "first" else self.hosts
        settings = config_fields(drawn) | {
            "zone": drawn.get("zone"),
            "bind": f"{'0.0.0.0' if drawn.get('address') else host.ip}:{host.port}",
            "join": [f"{seed.ip}:{seed.port}" for seed in seeds],
            "services_dir": home / "services" if self.with_files else None,
            "key_file": self._key_file(home.name, drawn.get("keys")),
        }
        if drawn.get("address") == "name":
            settings["advertise"] = f"host{host.number}.internal:{host.port}"
        if drawn.get("disk"):
            settings |= {"data_dir": home / "data", "restart_grace": drawn.get("restart_grace", 0)}
        elif not drawn.get("keeps_name", True):
            settings["name"] = f"p{host.number}-{round(trio.current_time() * 1000)}"
        if (release := drawn.get("release")) not in self._towns:
            self._towns[release] = earlier_town(self.town, self._nursery, release)
        host.zones.add(drawn.get("zone"))
        host.peer = await self._towns[release].start(host.number, ip=host.ip, **settings)

    async def _stop(self, host, how):
        if how == "stops":
            async with host.module("peers.runtime.peer").restart_grace(host.peer):
                pass
            host.peer.request_leave()
        elif how == "vanishes" and [other.ip for other in self.hosts].count(host.ip) == 1:
            vanish(self.town.network, host.peer)
        else:
            host.peer.abort()
        await host.peer.left()

    async def _send_heartbeats(self):
        """Renew each lease at its peer, or at another one while that is down."""
        while True:
            await trio.sleep(TTL / 4)
            for service, last in list(self._beats_at.items()):
                if host := next((each for each in (last, *self.hosts) if each.is_up), None):
                    with suppress(host.model.GossamerError):
                        await self._renew(host, service)

    async def _renew(self, host, service):
        try:
            await self.beat(host, None, service)
        except host.model.NotFound:
            if (given := self._registered.get(service, {})).get("lifetime") == "ttl":
                await self.register(host, given, service)

    def _fields(self, host, given, service):
        """Return the fields of a registration, and note where its zone is from."""
        if "zone" in given:
            self._given_zones[service].add(given["zone"])
        else:
            self._suppliers[service].append(host)
        fields = {"id": ID, "port": 80, **given}
        fields |= _LIFETIMES.get(fields.pop("lifetime", None), {})
        if given.get("checks") and fields.get("permanent"):
            fields["checks"] = [{"tcp": f"10.0.0.1:{PORT}", "interval": 5}]
        elif given.get("checks"):
            fields["checks"] = [{"process": str(self.directory / "probe"), "interval": 5}]
        return fields

    # Calls

    async def register(self, host, given, service):
        fields = self._fields(host, given, service)
        wanted = host.model.Registration(**_named(service, "service"), **fields)
        host.peer.register_or_replace(wanted)
        self._beats_at[service], self._registered[service] = host, given

    async def file(self, host, given, service):
        """Write a service file, or delete the one that is there."""
        path = self.directory / f"host{host.number}/services/{service.split('/')[-1]}.toml"
        if path.exists():
            path.unlink()
        else:
            fields = _named(service, "name") | self._fields(host, given, service)
            path.write_text(service_file(fields))
            os.utime(path, (0, next(_modified)))

    async def edit(self, host, change, service):
        if "zone" in change:
            self._given_zones[service].add(change["zone"])
        host.peer.register_or_replace(host.peer.find(service, ID).change(**change))

    async def beat(self, host, _, service):
        self._beats_at[service] = host
        host.peer.heartbeat(service, ID)

    async def silence(self, _host, _, service):
        self._beats_at.pop(service, None)

    async def deregister(self, host, _, service):
        host.peer.deregister(service, ID)

    async def drain(self, host, _, service):
        host.peer.deregister(service, ID, drain=5)

    async def override(self, host, _, service):
        if host.peer.find(service, ID).override:
            host.peer.clear_status(service, ID)
        else:
            host.peer.set_status(service, ID, "OUT_OF_SERVICE")

    async def report(self, host, status, service):
        host.peer.report(service, ID, status)

    async def mark(self, host, _, service):
        host.peer.mark_failing(service, ID)

    # Faults

    async def maintain(self, host, *_):
        host.peer.begin_maintenance()

    async def toggle_drain(self, host, selector, _):
        """Begin the drain of a host or a zone, or end it."""
        name = Selector.read(*selector).key
        if host.peer.kv.get(name) is None:
            host.peer.kv.put(name, Drain.encode(DRAIN_REASON))
        else:
            host.peer.kv.delete(name)

    async def health(self, *_):
        """Let the process checks pass if they fail, and else fail."""
        self._is_healthy = not self._is_healthy
        (self.directory / "probe").write_text(str(os.getpid()) if self._is_healthy else "")

    async def resolve(self, host, *_):
        self.town.network.name(HOST_NAME, f"10.9.1.{host.number}")

    async def cut(self, host, seconds, _):
        """Cut a host off until the next `heal`, and wait."""
        if others := {other.ip for other in self.hosts} - {host.ip}:
            self.town.network.cut([host.ip], sorted(others))
            await trio.sleep(seconds)

    async def heal(self, *_):
        self.town.network.heal()

    async def wait(self, _host, seconds, _):
        await trio.sleep(seconds)

    async def end(self, host, how, _):
        if host.number > 1:  # the first is the only seed of some
            await self._stop(host, how)

    async def restart(self, host, manner, _):
        await self._restart(host, *manner)

    async def rezone(self, host, zone, _):
        await self._restart(host, zone=zone)

    async def upgrade(self, host, *_):
        await self._restart(host, release=None)

    async def _restart(self, host, how="stops", downtime=0, **settings):
        await self._stop(host, how)
        await trio.sleep(downtime + 0.01)
        self.town.network.fabric.power_on(host.ip)
        host.drawn |= settings
        await self._start(host)
