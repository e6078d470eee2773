"""Histories of a fleet without an operator: an autoscaler starts hosts, a spot market ends them.

All settings are the defaults, and nobody runs `accept-loss` or `forget`. Each worker runs `orders`,
and a service of its own on a port that all workers use. The first host has the callers and a
gateway. The seeds are the addresses of the first two hosts, or a name that follows the fleet.
No step takes the quorum away: that needs an operator.

After each step, every interface must offer exactly the instances that run. At the end, when
self-preservation is over, no response is degraded, and only alarms remain that need an operator.
"""

import json
import re
from contextlib import closing
from functools import partial
from itertools import count, product

import trio
from vendors.xds_streams import discovering
from virtual.offers import open_interfaces
from virtual.pools import Gateway, XdsCaller
from virtual.resolvers import open_resolver
from virtual.whole_peers import PORT, alive, ids, status, until, vanish

from campaigns import operator_history
from campaigns.operator_history import Host, Site, request
from gossamer.peers.model import RegistryConfig

_MAX_HOSTS = 7
_LEASE = 90
# In seconds: a verdict takes several, and reading all member tables is costly.
_POLL = 0.1
# Programs on hosts without a peer, which send their heartbeats to any peer.
_CLIENTS = ("10.0.9.1", "10.0.9.2", "10.0.9.3")

STEPS = {}
step = partial(operator_history.step, steps=STEPS)


class FleetHost(Host):
    """A host with a new name, and an address that an earlier one may have had."""

    def __init__(self, number, ip):
        super().__init__(number)
        self._ip = ip
        self.own_service = f"only-at-{number}"

    @property
    def ip(self):
        return self._ip


async def interfaces_offer_what_runs(site):
    running = [host.ip for host in site.hosts if "orders" in host.files]
    await site.callers.assert_offer("orders", running)
    await site.callers.assert_offer("cart", _CLIENTS)
    assert await site.envoy.pool("orders") == set(running)
    assert await site.envoy.pool("cart") == set(_CLIENTS)
    for host in site.hosts:
        if host.own_service in host.files and host.own_service not in site.ended:
            assert site.gateway_pool(host.own_service) == {host.ip}
            assert await site.returning_pool(host.own_service) == {host.ip}
    for service in sorted(site.ended):
        assert not site.gateway_pool(service), f"the gateway still calls {service}"
        assert not await site.returning_pool(service), f"an xDS client still calls {service}"
        await site.callers.assert_offer(service, ())


async def all_doubts_end(site):
    def doubts():
        return {
            peer.name: reasons for peer in site.peers if (reasons := peer.lookup("orders").reasons)
        }

    with trio.move_on_after(RegistryConfig().preserve_for + 60):
        await until(lambda: not doubts(), float("inf"), 1)
    assert not doubts(), doubts()
    await trio.sleep(RegistryConfig().preserve_settle)
    site.ended |= {host.own_service for host in site.vanished}
    for peer in site.peers:
        assert await open_resolver(peer).code("unknown.service.gossamer") == "NXDOMAIN"
    await site.peers[-1].kv.put("leader", "me", cas=0)


async def each_alarm_needs_an_operator(site):
    """A vanished host and its service may need one; a killed job or a replaced host does not."""
    missing = {host.peer.name for host in site.vanished} - site.replaced
    lost = {host.own_service for host in site.vanished if host.own_service in host.files}
    for peer in site.peers:
        overview = json.loads((await request(peer, "GET", "/v1/overview")).body)
        for problem in overview["problems"]:
            if problem["level"] not in {"critical", "warning"}:
                continue
            where = f"at {peer.name}: {problem}"
            assert re.search("'gossamer (forget|accept-loss)", problem["cause"]), where
            assert set(problem["members"]) <= missing, where
            assert set(problem["services"]) <= lost, where


class Fleet(Site):
    """A site whose hosts come and go."""

    steps = STEPS
    invariants = (all_doubts_end, interfaces_offer_what_runs, each_alarm_needs_an_operator)

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.hosts = []
        self.numbers = count(1)
        self.has_seed_name = self.rng.random() < 0.4
        self.seeds = ["seeds"] if self.has_seed_name else [f"10.0.0.{n}:{PORT}" for n in (1, 2)]
        self.vanished = []
        self.replaced = set()
        """The names of vanished peers whose address another one has taken."""
        self.ended = set()
        """The services that must get no calls any more."""
        self.dead_voters = 0
        self.callers = None
        self.central = None
        """The host whose peer gets the heartbeats of the clients."""
        self._gateway = Gateway()
        self.envoy = XdsCaller("delta", "orders", "cart")
        self._returning = {}
        self._open_stream = None

    @property
    def workers(self):
        """The hosts that may go."""
        return self.hosts[1 if self.has_seed_name else 2 :]

    @property
    def spare_votes(self):
        """How many hosts may vanish at once, so that half of the voters and two hosts remain."""
        return min((len(self.hosts) - self.dead_voters) // 2, len(self.hosts) - 2)

    async def open(self):
        self.trace.append(f"the seeds are {self.seeds}")
        for _ in range(self.rng.choice([4, 6])):
            await self.add_host()
        await self.converge()
        self.central = self.hosts[-1]
        for ip in _CLIENTS:
            await self.register(
                self.central, "cart", {"id": ip, "address": ip, "port": 80, "ttl": _LEASE}
            )
        await self.nursery.start(self.serve_callers)
        self.nursery.start_soon(self._send_heartbeats)
        await trio.sleep(4)
        await interfaces_offer_what_runs(self)

    async def serve_callers(self, task_status):
        """Keep the first peer's interfaces open until it stops."""
        peer = self.hosts[0].peer
        async with open_interfaces(peer) as self.callers, discovering(peer) as self._open_stream:
            await self.envoy.connect(self._open_stream)
            task_status.started()
            await peer.left()

    async def _send_heartbeats(self):
        while True:
            await trio.sleep(_LEASE / 3)
            if self.central in self.hosts:
                self.renew(_CLIENTS)

    def renew(self, clients):
        """Send heartbeats, to another peer if the central one is gone."""
        if self.central not in self.hosts:
            self.central = self.hosts[-1]
        for ip in clients:
            self.central.peer.heartbeat("cart", ip)

    async def add_host(self, ip=None):
        number = next(self.numbers)
        host = FleetHost(number, ip or f"10.0.0.{number}")
        if number > 1:
            host.files = {"orders": {"port": 80}, host.own_service: {"port": 81}}
        self.hosts.append(host)
        self.town.network.fabric.power_on(host.ip)
        self.publish_seeds()
        self.write_files(host)
        await self.start(host)
        return host

    def publish_seeds(self):
        self.town.network.name("seeds", *(host.ip for host in self.hosts[:3]))

    async def start(self, host):
        host.peer = await self.town.start(
            host.number,
            ip=host.ip,
            join=self.seeds,
            data_dir=self.path(host, "data"),
            services_dir=self.path(host, "services"),
        )

    async def terminate(self, hosts):
        """Switch hosts off, wait for the verdicts, and return their numbers."""
        for host in hosts:
            vanish(self.town.network, host.peer)
            self.hosts.remove(host)
        self.vanished += hosts
        self.dead_voters += len(hosts)
        self.publish_seeds()
        await self.await_verdicts([host.peer for host in hosts])
        self.renew(_CLIENTS)
        return [host.number for host in hosts]

    async def await_verdicts(self, gone):
        """Wait until no peer suspects these peers any more."""
        await self.converge()
        pairs = list(product(self.peers, gone))
        await until(
            lambda: all(status(peer, other.name) != "suspect" for peer, other in pairs), 120, _POLL
        )

    async def converge(self):
        await until(lambda: all(alive(peer) == len(self.hosts) for peer in self.peers), 120, _POLL)

    def gateway_pool(self, service):
        return self._gateway.pool(self.hosts[0].peer, service)

    async def returning_pool(self, service):
        """Return the pool of an xDS client that has been disconnected since the last check."""
        form = ("delta", "whole")[len(self._returning) % 2]
        client = self._returning.setdefault(service, XdsCaller(form, service))
        await client.connect(self._open_stream)
        with closing(client):
            return await client.pool(service)

    def restart_returning_clients(self):
        """Drop the pools of vanished hosts: a restart erases the history that could empty them."""
        for host in self.vanished:
            self._returning.pop(host.own_service, None)

    async def take_step(self):
        await super().take_step()
        await trio.sleep(10)  # for a majority to confirm the deaths
        if len(self.hosts) > self.dead_voters:
            self.dead_voters = 0
        await interfaces_offer_what_runs(self)


@step(3)
async def vanish_one(site):
    if site.spare_votes < 1:
        return None
    numbers = await site.terminate([site.rng.choice(site.workers)])
    await trio.sleep(pause := site.rng.choice([0, 0, 120]))
    return f"host {numbers} vanishes, and {pause} s pass"


@step(4)
async def vanish_together(site):
    if site.spare_votes < 2:
        return None
    return f"hosts {await site.terminate(site.rng.sample(site.workers, site.spare_votes))} vanish"


@step(2)
async def scale_out(site):
    if len(site.hosts) >= _MAX_HOSTS:
        return None
    host = await site.add_host()
    await site.converge()
    return f"host {host.number} starts"


@step(2)
async def scale_in(site):
    if site.spare_votes < 1:
        return None
    host = site.central if site.central in site.workers else site.rng.choice(site.workers)
    await remove_own_service(site, host)
    site.hosts.remove(host)
    site.publish_seeds()
    await site.stop(host, gracefully=True)
    site.town.network.fabric.power_off(host.ip)
    await site.converge()
    site.renew(_CLIENTS[:1])
    await trio.sleep(1)
    await site.callers.assert_offer("cart", _CLIENTS)
    assert await site.envoy.pool("cart") == set(_CLIENTS)
    site.renew(_CLIENTS)
    return f"host {host.number} leaves"


@step(2)
async def replace_blue_by_green(site):
    blue = site.workers
    if not blue or len(site.hosts) + len(blue) > _MAX_HOSTS + 1:
        return None
    green = [(await site.add_host()).number for _ in blue]
    await site.converge()
    await trio.sleep(15)
    site.dead_voters = 0
    return f"hosts {green} start, and then {await site.terminate(blue)} vanish"


@step(3)
async def reuse_address(site):
    free = [host for host in site.vanished if host.peer.name not in site.replaced]
    if not free or len(site.hosts) >= _MAX_HOSTS:
        return None
    former = site.rng.choice(free)
    host = await site.add_host(former.ip)
    await site.converge()
    site.replaced.add(former.peer.name)
    site.ended.add(former.own_service)
    return f"host {host.number} starts at the address of host {former.number}"


@step(3)
async def retire_service(site):
    """A deployment removes the last instance of a service, perhaps after a drain."""
    host = site.rng.choice(site.hosts)
    if host.own_service not in host.files:
        return None
    if drains := site.rng.random() < 0.5:
        host.peer.set_status(host.own_service, f"at-{host.number}", "OUT_OF_SERVICE")
        site.ended.add(host.own_service)
        await trio.sleep(2)
        await interfaces_offer_what_runs(site)
    await remove_own_service(site, host)
    return f"{host.own_service} is {'drained and ' * drains}removed"


async def remove_own_service(site, host):
    host.files.pop(host.own_service, None)
    site.write_files(host)
    site.ended.add(host.own_service)
    await until(lambda: not any(peer.knows(host.own_service) for peer in site.peers), 30)


@step(2)
async def kill_job(site):
    ip = site.rng.choice(site.hosts).ip
    number = next(site.numbers)
    name = f"cron-{0xABC00000 + number:x}"
    job = await site.town.start(
        number, ip=ip, name=name, bind=f"{ip}:{PORT + number}", join=site.seeds
    )
    await trio.sleep(10)
    job.abort()
    await site.await_verdicts([job])
    return f"the job {name} is killed at {ip}"


@step(1)
async def stop_together(site):
    """All peers stop; the last one lists from its disk what it listed, until the others return."""
    first, *others = site.hosts
    site.restart_returning_clients()
    site.renew(_CLIENTS)
    central = site.central
    site.central = None
    for host in others:
        await site.stop(host, gracefully=True)
    await site.stop(first, gracefully=True)
    await site.start(first)
    await trio.sleep(15)
    assert ids(first.peer, "cart") == list(_CLIENTS), "the disk lacks what the peer listed"
    for host in others:
        await site.start(host)
    await site.converge()
    await site.nursery.start(site.serve_callers)
    await trio.sleep(4)
    site.central = central
    site.renew(_CLIENTS)
    return "all peers stop and start"
