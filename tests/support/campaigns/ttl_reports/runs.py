"""Plays a plan, and counts where the reader differs from the central server.

A status is false once the server has not had it for `_TOLERANCE`. A missing instance counts as
`DOWN`, and one that is `UP` at a former address or port is a false `UP`.
While a partition hides a latest report from the reader, no mesh can know the status, and
that time does not count.
"""

from collections import Counter, deque
from pathlib import Path
from tempfile import TemporaryDirectory

import trio
from releases.versions import RELEASED
from virtual.whole_peers import open_town, run_seeded

from campaigns.containment import strictly

from .clients import Client
from .hosts import Host
from .plans import DURATION, READER, SERVERS, WARM_UP

RELEASES = {"released": RELEASED, "new": None}
MEASURES = ("false DOWN", "false UP", "wake-ups")
# In seconds. The tolerance covers gossip, and the interval of an HTTP check.
_STEP, _TOLERANCE = 0.5, 2.0


def play(plan, mesh="new"):
    """Return a `Counter` of the measures for each client's plan.

    `mesh` is one of `RELEASES`, or two such as `new+released`; the second runs at `plan.older`.
    """
    with strictly(), TemporaryDirectory() as directory:
        return run_seeded(plan.seed, _play, plan, mesh.split("+"), Path(directory))


async def _play(plan, releases, directory):
    async with open_town(plan.seed) as town, trio.open_nursery() as nursery:
        hosts = {}
        for number in (*SERVERS, READER):
            release = RELEASES[releases[-1 if number in plan.older else 0]]
            hosts[number] = Host(number, town, nursery, directory, release)
            await hosts[number].start()
        await trio.sleep(5)
        began = trio.current_time()

        def clock():
            return trio.current_time() - began

        clients = [Client(each, plan.seed, town, hosts, clock) for each in plan.clients]
        for client in clients:
            nursery.start_soon(client.run)
        nursery.start_soon(_cause_faults, plan, hosts, began)
        await trio.sleep(WARM_UP)
        counts = {client.plan: Counter() for client in clients}
        for client in clients:
            nursery.start_soon(_watch, hosts[READER].peer, client.plan.service, counts[client.plan])
        await _judge(clients, hosts, clock, counts)
        nursery.cancel_scope.cancel()
    return counts


async def _cause_faults(plan, hosts, began):
    for fault in plan.faults:
        await trio.sleep_until(began + fault.period.start)
        await hosts[fault.peer].suffer(plan.fault_kind, fault)


async def _judge(clients, hosts, clock, counts):
    expected = [deque(maxlen=round(_TOLERANCE / _STEP) + 1) for _ in clients]
    while clock() < DURATION:
        for client, recent in zip(clients, expected, strict=True):
            is_hidden = any(hosts[n].is_cut_off and client.central.depends_on(n) for n in SERVERS)
            places = {client.place} if client.central.is_up(clock()) else set()
            recent.append(None if is_hidden else places)
            found = hosts[READER].peer.lookup(client.plan.service)
            shown = {(instance.address, instance.port) for instance in found}
            if shown != places and all(each == places for each in recent):
                counts[client.plan]["false UP" if shown else "false DOWN"] += _STEP
        await trio.sleep(_STEP)


async def _watch(peer, service, counts):
    index = await peer.changed(service, -1)
    while True:
        index = await peer.changed(service, index)
        counts["wake-ups"] += 1
