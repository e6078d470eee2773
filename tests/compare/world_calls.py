"""Counts the failed calls in a world.

The peer, its HTTP checks and the balancers are real. Calls are a model without tasks: before each
check and each change of the lookup, those that are due enter the servers' queues.
"""

from collections import deque
from contextlib import ExitStack
from heapq import heappop, heappush, heapreplace
from math import inf
from random import Random

import trio
from virtual.checked_servers import PORT, QueueingServer
from virtual.whole_peers import run_seeded

from gossamer import HttpCheck, NoInstanceError
from gossamer.balance import Balancer
from gossamer.testing import memory_mesh

from .world_generator import END, World

_SERVICE = "orders"
_ATTEMPTS = 3


def failed_percent(seed, callers, repeat):
    """Play a world for one of the `CALLERS`; each repeat has other times of calls and checks."""
    return run_seeded(repeat, _play, World(seed), CALLERS[callers], Random(f"{seed} {repeat}"))


async def _play(world, make_callers, rng):
    # A lone peer has nobody to probe, so the slow profile only saves CPU time.
    async with (
        memory_mesh(1, seed=rng.getrandbits(32), profile="wan") as mesh,
        trio.open_nursery() as nursery,
    ):
        [peer], callers = mesh.peers, make_callers(world, rng)
        for number, spans in enumerate(world.spans_by_server, 1):
            server = _FaultyServer(mesh, f"10.1.0.{number}", world, spans, callers, rng)
            callers.servers[server.ip] = server
            await server.start(nursery)
            nursery.start_soon(server.follow_crashes, nursery)
            peer.register(_SERVICE, address=server.ip, port=PORT, check=HttpCheck("/health"))
        nursery.cancel_scope.deadline = END
        async for lookup in peer.watch(_SERVICE):
            callers.advance(trio.current_time())
            callers.listed = lookup
    callers.advance(inf)
    return 100 * callers.failed / callers.total


class _FaultyServer(QueueingServer):
    """Knows its faults in advance, so a request's outcome is certain when it arrives."""

    def __init__(self, mesh, ip, world, spans, callers, rng):
        super().__init__(mesh, ip, workers=world.workers)
        self._world, self._callers, self._rng = world, callers, Random(rng.random())
        self._spans = sorted(spans, key=lambda span: span.begin)
        self._crashes = [span for span in self._spans if span.effect == "dead"]
        self._freezes = [span for span in self._spans if span.effect == "frozen"]
        self._slowdowns = [span for span in self._spans if span.size]

    def refuses(self, now):
        return any(crash.covers(now) for crash in self._crashes)

    async def follow_crashes(self, nursery):
        for now in sorted(time for crash in self._crashes for time in (crash.begin, crash.end)):
            await trio.sleep_until(now)
            await (self.crash() if self.refuses(now) else self.start(nursery))

    def enqueue_check(self):
        now = trio.current_time()
        self._callers.advance(now)
        done_at, is_ok = self.serve(now, 0.0, self._rng.random())
        return done_at - now, 200 if is_ok else 500

    def serve(self, now, work, luck):
        """Return the time of the response, and whether it is a success; a check has no work."""
        world = self._world
        start = max(now, self._free_at[0]) if work or world.checks_wait_in_queue else now
        if work and world.skips_abandoned_calls and start + work > now + world.timeout:
            return inf, False
        factor, delay, is_ok = self._condition(start, luck)
        free_at = start + work * factor
        for freeze in self._freezes:
            if freeze.begin <= free_at and start < freeze.end:
                free_at += freeze.end - max(freeze.begin, start)
        crash_at = next((crash.begin for crash in self._crashes if crash.begin > now), inf)
        if work:
            heapreplace(self._free_at, min(free_at, crash_at))
        return min(free_at + delay, crash_at), is_ok and free_at + delay < crash_at

    def _condition(self, now, luck):
        """Return the factor of a request's work, its delay, and whether it meets no error."""
        factor, delay, is_ok = 1.0, 0.0, True
        for span in self._slowdowns:
            match span.covers(now) and span.effect:
                case "delay":
                    delay += span.size * span.progress(now) * (0.8 + 0.4 * luck)
                case "work":
                    factor *= 1 + (span.size - 1) * span.progress(now)
                case "cold":
                    factor *= 1 + (span.size - 1) * (1 - span.progress(now))
                case "errors":
                    is_ok &= luck >= span.size
        return factor, delay, is_ok


class _Callers:
    """Sends a world's calls; a subclass chooses their servers."""

    def __init__(self, world, rng):
        self._world, self._now = world, 0.0
        self._due = deque(world.calls(rng))
        # A heap of the end, the start and the cleanup of each open call.
        self._open = []
        self.servers, self.listed = {}, ()
        self.total, self.failed = len(self._due), 0

    def advance(self, until):
        while self._due and self._due[0].time <= until:
            call = self._due.popleft()
            while self._open and self._open[0][0] <= call.time:
                self._now, _, cleanup = heappop(self._open)
                cleanup.close()
            if len(self._open) < self._world.max_open_calls:
                self._now, cleanup = call.time, ExitStack()
                ends_at, is_ok = self._send(call, cleanup)
                self.failed += not is_ok
                heappush(self._open, (ends_at, call.time, cleanup))

    def _wait_for(self, server, call):
        done_at, is_ok = server.serve(call.time, call.work, call.luck)
        deadline = call.time + self._world.timeout
        return min(done_at, deadline), is_ok and done_at <= deadline


class _ListCallers(_Callers):
    """They take any listed instance, as callers of lookups, DNS and Consul's API do."""

    def _send(self, call, _cleanup):
        servers = [self.servers[instance.address] for instance in self.listed]
        if self._world.list_callers_retry:
            servers = [server for server in servers if not server.refuses(call.time)]
        if servers and not (server := servers[int(call.choice * len(servers))]).refuses(call.time):
            return self._wait_for(server, call)
        return call.time, False


class _NameCallers(_Callers):
    """Each process has the default balancer, and retries a refused connection."""

    def __init__(self, world, rng):
        super().__init__(world, rng)
        self._balancers = [
            Balancer(self, _SERVICE, clock=lambda: self._now, rng=Random(rng.random()))
            for _ in range(world.processes)
        ]

    def lookup(self, _service):
        return self.listed

    def _send(self, call, cleanup):
        balancer, tried = self._balancers[int(call.choice * len(self._balancers))], []
        while self.listed and len(tried) < _ATTEMPTS:
            attempt = balancer.call(exclude=tried)
            try:
                tried.append(cleanup.enter_context(attempt))
            except NoInstanceError:
                break
            server = self.servers[tried[-1].address]
            if not server.refuses(call.time):
                ends_at, is_ok = self._wait_for(server, call)
                if not is_ok:
                    attempt.fail()
                return ends_at, is_ok
            attempt.fail()
            cleanup.close()
        return call.time, False


CALLERS = {"list": _ListCallers, "name": _NameCallers}
