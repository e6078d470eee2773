"""A service that reports each check three times in a TTL, and registers again after a 404."""

from itertools import count
from random import Random

import trio
from virtual.checked_servers import PORT, QueueingServer

from .central import CentralServer

# In seconds: the pause between the registrations at two peers, and before a new attempt.
_PAUSE = 0.3


class _NativeApi:
    @staticmethod
    async def register(host, service, address, port, checks):
        probe = {"http": "/", "interval": 1, "rise": 1, "fall": 1}
        defined = [{"name": name, **({"ttl": ttl} if ttl else probe)} for name, ttl in checks]
        fields = {"service": service, "id": service, "address": address, "port": port}
        registration = host.module("peers.model").Registration
        host.peer.register_or_replace(registration(**fields, source="http", checks=defined))

    @staticmethod
    async def report(host, service, address, name, status):
        try:
            host.peer.report_check(service, service, name, status)
        except host.module("peers.model").NotFound:
            return False
        return True


class _ConsulApi:
    @staticmethod
    async def register(host, service, address, port, checks):
        probe = {"HTTP": f"http://{address}:{PORT}/", "Interval": "1s"}
        defined = [
            {"CheckID": f"{service}-{name}", **({"TTL": f"{ttl}s"} if ttl else probe)}
            for name, ttl in checks
        ]
        fields = {"Name": service, "Address": address, "Port": port, "Checks": defined}
        assert await _put(host, address, "agent/service/register", fields)

    @staticmethod
    async def report(host, service, address, name, status):
        return await _put(host, address, f"agent/check/update/{service}-{name}", {"Status": status})


async def _put(host, address, path, body):
    """Send a request to Consul's API; return False after a 404."""
    reply = await host.consul.another(address).put(path, body, connection="close")
    assert reply.status in {200, 404}, reply
    return reply.status == 200


class Client:
    """Plays a `ClientPlan` at the mesh and at `central`; `clock` returns the time of the run."""

    def __init__(self, plan, seed, town, hosts, clock):
        self.plan, self.central = plan, CentralServer()
        self._hosts, self._clock = hosts, clock
        self._rng = Random(f"{seed} {plan.service}")
        self._api = _NativeApi if plan.api == "native" else _ConsulApi
        self._server = QueueingServer(town, f"10.9.0.{int(plan.service[1:]) + 1}")
        self.place = self._server.ip, PORT
        self._peers, self._checks = list(plan.peers), list(plan.checks)

    async def run(self):
        async with trio.open_nursery() as nursery:
            await self._server.start(nursery)
            await self._start(self._checks, self._peers)
            release, due = self.plan.release, dict.fromkeys(self._checks, 0.0)
            move = self.plan.move
            for tick in count():
                if move and self._clock() >= move.at:
                    await self._move(move.change)
                    move, due = None, {}
                if release and self._clock() >= release.at:
                    await self._deploy(release.check)
                    release = None
                for check in self._checks:
                    if check.ttl is None:
                        self._answer_probes(check)
                    elif self._clock() >= due.get(check, 0.0) and await self._report(check):
                        # The first pause is random, so that the checks report at different times.
                        share = self._rng.random() if tick == 0 else 1.0
                        due[check] = self._clock() + share * check.ttl / 3
                await trio.sleep(0.5)

    async def _start(self, new_checks, peers):
        for check in new_checks:
            self.central.register(check, self._clock())
        for number in peers:
            if self._hosts[number].is_reachable:
                await self._register(number)
                await trio.sleep(_PAUSE)

    async def _deploy(self, check):
        """Register a new release; a client that uses one peer at a time takes its next one."""
        self._checks[0] = check
        self._server.status = 200 if self._is_passing(check) else 500
        if self.plan.habit in {"random", "all"}:
            await self._start([check], self._peers)
        else:
            self._peers = [*self._peers[1:], self._peers[0]]
            await self._start([check], self._choose_peers())

    async def _move(self, change):
        """Register at the last of its peers; all checks then report at the usual ones."""
        address, port = self.place
        self.place = (address, port + 1) if change == "port" else (f"10.8{address[4:]}", port)
        reachable = [number for number in self._peers if self._hosts[number].is_reachable]
        await self._start(self._checks, reachable[-1:])

    async def _register(self, number):
        await self._api.register(self._hosts[number], self.plan.service, *self.place, self._checks)

    def _is_passing(self, check):
        now = self._clock()
        is_failing = any(name == check.name and now in period for name, period in self.plan.failing)
        return not is_failing and now not in self.plan.dead

    def _answer_probes(self, check):
        self._server.status = 200 if self._is_passing(check) else 500
        self.central.report(check, self._is_passing(check), (), self._clock())

    async def _report(self, check):
        """Send a report unless the service is dead; return whether it did."""
        if self._clock() in self.plan.dead:
            return False
        is_passing, peers = self._is_passing(check), self._choose_peers()
        self.central.report(check, is_passing, peers, self._clock())
        status = "passing" if is_passing else "critical"
        report = self.plan.service, self.place[0], check.name, status
        for number in peers:
            if not await self._api.report(self._hosts[number], *report):
                await self._register(number)
                await self._api.report(self._hosts[number], *report)
        return True

    def _choose_peers(self):
        reachable = [number for number in self._peers if self._hosts[number].is_reachable]
        if self.plan.habit == "all":
            return reachable
        if self.plan.habit == "random":
            return [reachable[int(self._rng.random() * len(reachable))]]
        if self.plan.habit == "stick":
            self._peers.sort(key=lambda number: number != reachable[0])
        return reachable[:1]
