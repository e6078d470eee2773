"""Incidents and routine work at whole peers, judged by promtool with the shipped rules.

Each row of `SITUATIONS` has all alerts that fire, and how many of each fire at once.
So a row with several sizes shows that no alert multiplies with the mesh.
"""

import itertools
import json
import re
import subprocess
from collections.abc import Callable
from functools import partial
from math import ceil
from typing import NamedTuple

import pytest
import trio
from real.needed import needs, outside_ci
from samples.deployed import DEPLOY
from virtual.scraping import INTERVAL, Scraper
from virtual.whole_peers import vanish

from gossamer import Unavailable
from gossamer.simulations.network import Lag
from gossamer.testing import memory_mesh

pytestmark = [pytest.mark.processes, needs("promtool")]

_RULES = DEPLOY / "prometheus/gossamer.rules.yml"
_DASHBOARD = DEPLOY / "grafana/gossamer.json"
_METRICS = {*re.findall(r"gossamer_\w+", _RULES.read_text()), "gossamer_services_omitted"}
_MINUTE = 60
# An incident pages within this time.
_PAGE_TIME = 5 * _MINUTE


class Fleet:
    """A mesh with an instance of `web` at each peer, and the scraper of these peers."""

    def __init__(self, mesh, scraper, *, job="gossamer", shows_services=True):
        self.mesh, self.peers, self.scraper = mesh, mesh.peers, scraper
        self._scrape = partial(scraper.add, job=job, shows_services=shows_services)

    async def start(self, *, scraped=True, **settings):
        peer = await self.mesh.start(**settings)
        peer.register("web", id=peer.name, port=80)
        if scraped:
            self._scrape(peer)
        return peer

    async def stop(self, peer):
        """Stop a peer gracefully, and remove its target."""
        await peer.drain(grace=0)
        peer.request_leave()
        await peer.left()
        if peer.name in self.scraper.targets:
            self.target(peer).is_listed = False

    async def restart(self, index):
        peer = await self.mesh.restart(index)
        peer.register("web", id=peer.name, port=80)
        self.target(peer).peer = peer

    def target(self, peer):
        return self.scraper.targets[peer.name]

    def hosts(self, part):
        return [peer.address[0] for peer in self.peers[part]]


# Incidents


async def partition(fleet, *, share, sees_both=True):
    """Cut off a share of the peers, and heal the network."""
    count = round(share * len(fleet.peers))
    hidden = [] if sees_both else [fleet.target(peer) for peer in fleet.peers[-count:]]
    sides = fleet.hosts(slice(-count)), fleet.hosts(slice(-count, None))
    with fleet.mesh.network.cut(*sides):
        for target in hidden:
            target.is_reachable = False
        await trio.sleep(_PAGE_TIME)
    for target in hidden:
        target.is_reachable = True
    await trio.sleep(_MINUTE)


async def forgotten_join(fleet):
    await fleet.start(join=[])
    await trio.sleep(_PAGE_TIME)


async def closed_from_the_start(fleet):
    """A second zone starts behind a closed port, which opens later. Each zone has a seed."""
    hosts = ["10.9.0.1", "10.9.0.2"]
    seeds = [fleet.peers[0].address, f"{hosts[0]}:7940"]
    with fleet.mesh.network.cut(fleet.hosts(slice(None)), hosts):
        for ip in hosts:
            await fleet.start(ip=ip, bind=f"{ip}:7940", join=seeds)
        await trio.sleep(_PAGE_TIME)
    await trio.sleep(2 * _MINUTE)


async def all_die(fleet, *, with_targets=False):
    for peer in fleet.peers:
        vanish(fleet.mesh.network, peer)
        fleet.target(peer).is_listed = not with_targets
    await trio.sleep(_PAGE_TIME)


async def service_ends(fleet, *, is_lost=False):
    owner = fleet.peers[0]
    owner.register("db", id="db-1", port=5432)
    await trio.sleep(INTERVAL)
    if is_lost:
        owner.deregister("db", "db-1", failed=True)
    else:
        owner.set_status("db", "db-1", "DOWN")
    # Peers that have just started must not end the alert, or delay it.
    for index in range(1, len(fleet.peers)):
        await trio.sleep(1.5 * _MINUTE)
        await fleet.restart(index)
    await trio.sleep(INTERVAL * 2)


async def service_fails_calls(fleet):
    """The mark expires now and then, until the next requests fail."""
    fleet.peers[0].register("db", id="db-1", port=5432)
    for _ in range(4):
        fleet.peers[0].mark_failing("db", "db-1", "errors", expires=30)
        await trio.sleep(55)


async def service_ends_beside_another_mesh(fleet):
    async with memory_mesh(0, seed=2) as mesh:
        staging = Fleet(mesh, fleet.scraper, job="gossamer-staging")
        for number in range(2):
            peer = await staging.start(name=f"staging-{number}")
        peer.register("db", id="db-1", port=5432)
        await service_ends(fleet, is_lost=True)


async def workers_are_killed(fleet, *, writes=True):
    """Most members get SIGKILL together, and their successors have new addresses."""
    names = (f"worker-{number:08x}" for number in itertools.count())
    size = len(fleet.peers)
    for _ in range(size + 1):
        await fleet.start(name=next(names), scraped=False)
    await trio.sleep(INTERVAL)
    for index in range(size, len(fleet.peers)):
        fleet.mesh.crash(index)
    await trio.sleep(30)
    for _ in range(size + 1):
        await fleet.start(name=next(names), scraped=False)
    if writes:
        with pytest.raises(Unavailable, match="members that count"):
            await fleet.peers[0].kv.put("x", "1", cas=0)
    await trio.sleep(3 * _MINUTE)
    fleet.peers[0].forget(dead=True)
    await trio.sleep(30)


# Faults that only warn


async def peer_keeps_crashing(fleet, *, scraped=True, times=8):
    fleet.target(fleet.peers[-1]).is_listed = scraped
    for _ in range(times):
        fleet.mesh.crash(-1)
        await trio.sleep(5)
        await fleet.restart(-1)
        await trio.sleep(26)


async def instance_keeps_crashing(fleet):
    """The only instance is DOWN for half of each 26 s, so that no check's delay matters."""
    owner = fleet.peers[0]
    owner.register("db", id="db-1", port=5432)
    for status in ("DOWN", "UP") * 16:
        await trio.sleep(13)
        owner.set_status("db", "db-1", status)


async def records_differ(fleet):
    """One peer has no room for a value, so no sync can make its digest equal."""
    await fleet.start(protocol={"store_bytes": 20_000})
    fleet.peers[0].kv.put("large", bytes(range(256)) * 200)
    await steady_changes(fleet, rate=0.2, writers=1, seconds=2 * _MINUTE)


# Routine work


async def rolling_restart(fleet, *, after_a_death=False):
    if after_a_death:
        vanish(fleet.mesh.network, await fleet.start(scraped=False))
    count = len(fleet.scraper.targets)
    for step in range(24):
        peer = fleet.peers[step % count]
        peer.request_leave()
        await trio.sleep(7)
        await fleet.restart(step % count)
        await trio.sleep(5)


async def short_jobs(fleet, *, killed=False):
    """Each job has a service of its own, which starts until the next job has begun."""

    async def run(number):
        peer = await fleet.mesh.start(name=f"job-{number:08x}")
        index = fleet.peers.index(peer)
        if not killed:
            peer.register(f"job{number}", port=80, status="STARTING")
        await trio.sleep(25)
        if killed:
            fleet.mesh.crash(index)
        else:
            await fleet.stop(peer)

    async with trio.open_nursery() as nursery:
        for number in range(26):
            nursery.start_soon(run, number)
            await trio.sleep(10)


async def recycled_workers(fleet):
    """Two workers of a server take turns to exit, and each successor has a new name."""
    start = partial(fleet.start, ip="10.9.0.1", scraped=False)
    workers = {}
    for number in range(26):
        port = 7940 + number % 2
        if port in workers:
            await fleet.stop(workers[port])
        await trio.sleep(6)
        workers[port] = await start(name=f"web-{number:08x}", bind=f"10.9.0.1:{port}")
        await trio.sleep(5)


async def scaling(fleet):
    added = []
    for _ in range(10):
        added.append(await fleet.start())
        await trio.sleep(13)
    while added:
        await fleet.stop(added.pop())
        await trio.sleep(13)


async def steady_changes(fleet, *, rate, writers=None, seconds=2 * INTERVAL):
    fleet.mesh.network.fabric.add(Lag(0.1))
    turns = itertools.cycle(fleet.peers[:writers])
    # With a spare second, so that both scrapes around the repeated half see the changes.
    for number, peer in zip(range(ceil(rate * (seconds + 1))), turns, strict=False):
        peer.register("web", id=peer.name, port=80, metadata={"load": str(number)})
        await trio.sleep(1 / rate)
    fleet.scraper.repeat(seconds // 2, until=17 * _MINUTE)


class Situation(NamedTuple):
    """What happens, and the alerts without their prefix; one that fires twice is named twice."""

    run: Callable
    pages: str = ""
    warns: str = ""
    sizes: tuple[int, ...] = (3,)
    """CI runs the first one."""
    ends: bool = False
    """Whether the incident is over at the end, so that nothing pages any more."""
    shows_services: bool = True
    """The chart's default is False."""
    in_ci: bool = True


_CHART = {"shows_services": False}
_VARIANT = {"in_ci": False}
_SPLIT = {"pages": "MeshLost MembersDiffer", "ends": True}
SITUATIONS = {
    "halves": Situation(partial(partition, share=1 / 2), sizes=(4, 2, 12), **_SPLIT),
    "only the small side is scraped": Situation(
        partial(partition, share=2 / 3, sees_both=False), "MeshLost", sizes=(3, 12, 24), ends=True
    ),
    "a small cut, both sides scraped": Situation(
        partial(partition, share=1 / 4), sizes=(4, 12), **_SPLIT
    ),
    "a small cut": Situation(
        partial(partition, share=1 / 4, sees_both=False), warns="PeerDown", sizes=(4,)
    ),
    "a forgotten join": Situation(forgotten_join, "MembersDiffer", sizes=(1, 4)),
    "zones that never met": Situation(
        closed_from_the_start, "MembersDiffer", sizes=(3, 2), ends=True
    ),
    "all peers die": Situation(all_die, "MeshLost", sizes=(3, 12)),
    "all peers die with their targets": Situation(partial(all_die, with_targets=True), "MeshLost"),
    "a service is down": Situation(service_ends, "ServiceUnavailable", **_VARIANT),
    "a service is down, chart": Situation(service_ends, "ServicesUnavailable", **_CHART),
    "a service is lost, chart": Situation(
        partial(service_ends, is_lost=True), "ServicesUnavailable", **_CHART, **_VARIANT
    ),
    "a service is lost beside another mesh": Situation(
        service_ends_beside_another_mesh, "ServiceUnavailable"
    ),
    "a service fails calls": Situation(
        service_fails_calls, "ServiceFailing", sizes=(2,), **_VARIANT
    ),
    "a service fails calls, chart": Situation(
        service_fails_calls, "ServicesFailing", sizes=(2,), **_CHART
    ),
    "compare-and-set is refused": Situation(
        workers_are_killed, "CompareAndSetRefused", sizes=(2, 4), ends=True
    ),
    "compare-and-set is blocked and unused": Situation(
        partial(workers_are_killed, writes=False), sizes=(2,), **_VARIANT
    ),
    "a peer keeps crashing": Situation(peer_keeps_crashing, warns="PeerRestarting", sizes=(2, 8)),
    "a peer that is not scraped keeps crashing": Situation(
        partial(peer_keeps_crashing, scraped=False, times=24), warns="PeerRestarting", **_VARIANT
    ),
    "a sole instance keeps crashing": Situation(
        instance_keeps_crashing, warns="ServiceFlapping", sizes=(2, 8)
    ),
    "a sole instance keeps crashing, chart": Situation(
        instance_keeps_crashing, warns="ServiceFlapping", sizes=(2, 8), **_CHART, **_VARIANT
    ),
    "a lasting difference": Situation(records_differ, warns="NotConverging Degraded"),
    "a rolling restart": Situation(rolling_restart, sizes=(24,), **_VARIANT),
    "a rolling restart after a death": Situation(
        partial(rolling_restart, after_a_death=True), sizes=(8, 24)
    ),
    "short jobs": Situation(short_jobs, sizes=(2,), **_VARIANT),
    "short jobs, chart": Situation(short_jobs, sizes=(2,), **_CHART),
    "short jobs that are killed": Situation(partial(short_jobs, killed=True), **_VARIANT),
    "recycled workers": Situation(recycled_workers, sizes=(2,)),
    "scaling up and down": Situation(scaling, sizes=(2,)),
    "5 changes a second at one peer": Situation(
        partial(steady_changes, rate=5, writers=1), sizes=(2,)
    ),
    "100 changes a second": Situation(partial(steady_changes, rate=100), sizes=(2, 5)),
}


def _cases():
    for name, situation in SITUATIONS.items():
        for size in situation.sizes:
            marks = () if situation.in_ci and size == situation.sizes[0] else outside_ci
            yield pytest.param(situation, size, id=f"{name}, {size} peers", marks=marks)


@pytest.fixture(autouse=True)
def _no_threads(monkeypatch):
    """The virtual clock would run on while a scrape waits for its thread."""

    async def run_at_once(function):
        return function()

    monkeypatch.setattr(trio.to_thread, "run_sync", run_at_once)


async def _record(situation, size):
    """Return the series of a situation, and the time of its end."""
    async with memory_mesh(0) as mesh, trio.open_nursery() as nursery:
        scraper = Scraper(nursery, _METRICS)
        fleet = Fleet(mesh, scraper, shows_services=situation.shows_services)
        for _ in range(size):
            await fleet.start()
        await trio.sleep(INTERVAL)
        await situation.run(fleet)
        nursery.cancel_scope.cancel()
        return scraper.series()


def _run_promtool(series, checks, directory):
    test = {"interval": f"{INTERVAL}s", "input_series": series, "promql_expr_test": checks}
    document = {"rule_files": [str(_RULES)], "evaluation_interval": f"{INTERVAL}s", "tests": [test]}
    (path := directory / "test.json").write_text(json.dumps(document))
    command = ["promtool", "test", "rules", path]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(("situation", "size"), list(_cases()))
async def test_alerts_of_a_situation(situation, size, autojump_clock, tmp_path):
    series, end = await _record(situation, size)

    def expect(severity, names, at, *, since=0):
        firing = f'count by (alertname) (ALERTS{{alertstate="firing", severity="{severity}"}})'
        return {
            "expr": f"max_over_time({firing}[{at - since}s:{INTERVAL}s])",
            "eval_time": f"{at}s",
            "exp_samples": [
                {"labels": f'{{alertname="Gossamer{name}"}}', "value": names.split().count(name)}
                for name in set(names.split())
            ],
        }

    checks = [
        expect("critical", situation.pages, end),
        expect("critical", situation.pages, min(end, INTERVAL + _PAGE_TIME)),
        expect("critical", "" if situation.ends else situation.pages, end, since=end - 1),
        expect("warning", situation.warns, end),
    ]
    _run_promtool(series, checks, tmp_path)


@pytest.mark.parametrize("shows_services", [True, pytest.param(False, marks=outside_ci)])
async def test_a_check_that_keeps_failing_raises_an_alert(shows_services, autojump_clock, tmp_path):
    """Which one depends on how long the delay for flapping checks keeps the instance DOWN."""

    async def crash(fleet):
        fleet.peers[0].register("db", port=5432, check=is_running, every=1)
        await trio.sleep(7 * _MINUTE)

    async def is_running():
        return trio.current_time() % 26 < 13

    series, end = await _record(Situation(crash, shows_services=shows_services), 2)
    alerts = 'ALERTS{alertstate="firing", alertname=~"GossamerService.*"}'
    expression = f"count(count_over_time({alerts}[{end}s])) > bool 0"
    check = {"expr": expression, "eval_time": f"{end}s", "exp_samples": [{"value": 1}]}
    _run_promtool(series, [check], tmp_path)


def _stat(title):
    """Return the query of a number in the dashboard's top row, which must show the present."""
    panels = json.loads(_DASHBOARD.read_text())["panels"]
    stats = {panel["title"]: panel["targets"] for panel in panels if panel["type"] == "stat"}
    assert all(target["instant"] for targets in stats.values() for target in targets)
    return stats[title][0]["expr"].replace("$job", "gossamer").replace("$peer", ".*")


@pytest.mark.parametrize(
    ("status", "shows_services", "expected"),
    [
        ("DOWN", True, {"db": 1}),
        ("DOWN", False, {"in total": 1}),
        ("UP", True, {"in total": 0}),
        ("UP", False, {"in total": 0}),
        (None, True, {}),
    ],
)
async def test_the_dashboard_shows_the_present(
    status, shows_services, expected, autojump_clock, tmp_path
):
    """After an outage, the instance has this status; with None, all peers die."""

    async def run(fleet):
        [peer] = fleet.peers
        peer.register("db", id="db-1", port=5432, status="DOWN")
        await trio.sleep(INTERVAL)
        peer.abort() if status is None else peer.set_status("db", "db-1", status)
        await trio.sleep(2 * INTERVAL)

    series, end = await _record(Situation(run, shows_services=shows_services), 1)
    stats = {
        "Services with nothing UP": {f'service="{name}"': n for name, n in expected.items()},
        "Degraded peers": {'code="none"': 0} if status else {},
    }
    checks = [
        {
            "expr": _stat(title),
            "eval_time": f"{end}s",
            "exp_samples": [{"labels": f"{{{label}}}", "value": n} for label, n in shown.items()],
        }
        for title, shown in stats.items()
    ]
    _run_promtool(series, checks, tmp_path)
