"""A dead member raises an alarm only while someone must act, and the alarm names the command."""

import random
from functools import partial
from itertools import count

import pytest
import trio
from real.needed import sampled
from virtual.http_wire import open_peer_lab
from virtual.seeds import trial_seeds
from virtual.web_servers import Server, marks, open_server_town
from virtual.whole_peers import alive, open_town, schedule_by_seed, status, until, vanish

from gossamer import Unavailable

pytestmark = pytest.mark.long


async def problems(peer):
    async with open_peer_lab(peer) as lab:
        return (await lab.connect().get("/v1/overview")).json["problems"]


async def assert_alarms(peers, expected):
    """Check the dashboard, the metric of the alert rule, and the members that `info` reads."""
    for peer in peers:
        alarms = [problem for problem in await problems(peer) if problem["level"] == "critical"]
        assert sum(alarm["member_count"] for alarm in alarms) == len(expected), peer.name
        assert all("'gossamer forget " in alarm["cause"] for alarm in alarms)
        assert peer.info().counters["members_dead_unsettled"] == len(expected)
        dead = [member for member in peer.members() if member.status == "dead"]
        assert {member.name for member in dead if not member.settled} == set(expected)
        assert peer.info().members["dead"] == len(dead)


class History:
    """Three lasting peers, visitors that die, and a model of the deaths that need attention."""

    def __init__(self, town, peers, rng):
        self.peers = peers
        self.unsettled = {}
        self._town = town
        self._rng = rng
        self._numbers = count(10)

    async def _start(self, host, name):
        peer = await self._town.start(host, name=name, join=["10.0.0.1", "10.0.0.2", "10.0.0.3"])
        await trio.sleep(6)
        return peer

    async def _die(self, name, *, is_certain):
        host = next(self._numbers)
        visitor = await self._start(host, name)
        visitor.abort() if is_certain else vanish(self._town.network, visitor)
        await until(lambda: all(status(peer, name) == "dead" for peer in self.peers), 60)
        return host

    async def job_is_killed(self):
        await self._die(f"cron-{next(self._numbers):08x}", is_certain=True)

    async def job_vanishes(self):
        name = f"cron-{next(self._numbers):08x}"
        await self._die(name, is_certain=False)
        self.unsettled[name] = None

    async def server_is_killed(self):
        name = self._rng.choice(["db", "mail"])  # it may have died before
        self.unsettled[name] = await self._die(name, is_certain=True)

    async def address_is_reused_for_a_while(self):
        await self.server_is_killed()
        name = self._rng.choice([name for name, host in self.unsettled.items() if host])
        successor = await self._start(self.unsettled.pop(name), f"new{next(self._numbers)}")
        await successor.leave()

    async def operator_accepts(self):
        self._rng.choice(self.peers).accept_loss()
        self.unsettled.clear()

    async def peers_restart_in_turn(self):
        for index, peer in enumerate(self.peers):
            await peer.leave()
            self.peers[index] = await self._start(index + 1, peer.name)


STEPS = [step for name, step in vars(History).items() if not name.startswith("_")]


@pytest.mark.parametrize("seed", trial_seeds(50))
async def test_all_peers_report_exactly_the_deaths_that_need_attention(
    seed, monkeypatch, autojump_clock
):
    schedule_by_seed(monkeypatch, seed)
    rng = random.Random(seed)
    async with open_town(seed) as town:
        history = History(town, await town.start_many(3), rng)
        for step in [*rng.sample(STEPS, len(STEPS)), *rng.sample(STEPS, len(STEPS))]:
            await step(history)
            await trio.sleep(3)
            await assert_alarms(history.peers, history.unsettled)


SERVER_STEPS = [
    Server.recycle,
    partial(Server.recycle, crashes=True),
    Server.reload,
    partial(Server.reload, overlaps=False),
]


async def start_servers(town, rng):
    """Start a server beside another one, or beside plain seeds; the other side has `db`."""
    workers, plain = rng.choice([1, 2, 4]), rng.randrange(4)
    if not plain:
        seeds = ["10.0.0.9:7941", "10.0.0.8:7941"]
        other = await Server(town, 8, seeds, rng, "db").start(workers)
        return [await Server(town, 9, seeds, rng).start(workers), other]
    peers = await town.start_many(plain)
    rng.choice(peers).register("db", port=5432)
    seeds = [peer.address[0] for peer in peers[:2]] + rng.choice([[], ["10.0.0.9:7941"]])
    return [await Server(town, 9, seeds, rng).start(workers)]


# In the two high seeds, a new peer first hears of a member behind the cut as a suspect.
SERVER_SEEDS = sorted({*trial_seeds(200, quick=20), 127, 130})


@pytest.mark.parametrize("seed", sampled(SERVER_SEEDS, in_ci=[12, 15, 127, 130]))
async def test_workers_report_a_cut_for_as_long_as_it_lasts(seed, monkeypatch, autojump_clock):
    async def replace_workers(times):
        for _ in range(times):
            await trio.sleep(rng.uniform(0, 6))
            server = rng.choice(servers)
            await rng.choice(SERVER_STEPS)(server)
            await server.take_seed_port()

    def knows_of_cut(peer):
        living = [member for member in peer.members() if member.status in ("alive", "suspect")]
        return len(living) == len(servers[0].peers)

    async def look_up():
        while True:
            for worker in servers[0].workers:
                assert worker.lookup("db") or marks(worker), (worker.name, trio.current_time())
            await trio.sleep(0.1)

    schedule_by_seed(monkeypatch, seed)
    rng = random.Random(seed)
    async with open_server_town(seed) as town:
        servers = await start_servers(town, rng)
        await trio.sleep(5)
        town.nursery.start_soon(look_up)
        await replace_workers(1)
        town.network.cut(["10.0.0.9"], [f"10.0.0.{host}" for host in (1, 2, 3, 8)])
        for _ in range(2):
            await replace_workers(2)
            await until(lambda: all(map(knows_of_cut, servers[0].peers)), 90, interval=1)
            await trio.sleep(2)
            for peer in servers[0].peers:
                assert marks(peer) & {"loss", "isolated"}, peer.name
                assert peer.lookup("db"), peer.name
        town.network.heal()
        await replace_workers(1)
        peers = [*town.peers, *(peer for server in servers for peer in server.peers)]
        await until(lambda: all(alive(peer) == len(peers) for peer in peers), 60, interval=1)
        await until(lambda: not any(map(marks, peers)), 60, interval=1)
        assert all(peer.lookup("db") and peer.lookup("shop") for peer in peers)


async def test_an_accepted_partition_is_reported_again_if_it_recurs(autojump_clock):
    async with open_town() as town:
        peers = await town.start_many(6)
        await trio.sleep(10)
        hosts = [peer.address[0] for peer in peers]
        near = peers[:3]
        for _ in range(2):
            town.network.cut(hosts[:3], hosts[3:])
            await until(lambda: all(peer.info().members["dead"] == 3 for peer in near), 120)
            near[1].accept_loss("orders")
            await assert_alarms(near, ["p4", "p5", "p6"])
            near[1].accept_loss()
            await until(lambda: not any(peer.condition().reasons for peer in near), 60)
            await trio.sleep(1)
            assert [await problems(peer) for peer in near] == [[], [], []]
            town.network.heal()
            await until(lambda: all(alive(peer) == 6 for peer in peers), 60)
            await trio.sleep(3)
        records = [key for part in peers[0]._gossip.parts.values() for key in part.records]
        assert not [key for key in records if key.startswith("sd\n")]


async def test_the_service_of_a_harmless_death_has_its_own_alarm(autojump_clock):
    async with open_town() as town:
        first, _ = await town.start_many(2)
        program = await town.start(3, name="web-0123abcd")
        program.register("mail", port=25)
        await trio.sleep(5)
        program.abort()
        await until(lambda: first.info().lost_services, 60)
        [problem] = await problems(first)
        assert problem["title"] == "mail is lost"
        assert "'gossamer accept-loss mail'" in problem["cause"]


async def test_a_killed_job_beside_the_only_peer_is_harmless(autojump_clock):
    async with open_town() as town:
        peer = await town.start(1)
        job = await town.start(2, name="cron-0123abcd")
        await trio.sleep(5)
        job.abort()
        await until(lambda: status(peer, job.name) == "dead", 60)
        await trio.sleep(15)
        assert await problems(peer) == []


@pytest.mark.outside_ci
async def test_deaths_are_settled_when_the_seeds_end_the_loss(autojump_clock):
    async with open_town() as town:
        peers = await town.start_many(6)
        await trio.sleep(10)
        for peer in peers[3:]:
            vanish(town.network, peer)
        await trio.sleep(850)
        await assert_alarms(peers[:3], ["p4", "p5", "p6"])
        await trio.sleep(150)
        await assert_alarms(peers[:3], [])


async def test_a_mesh_without_a_live_seed_is_reported_until_one_is_given(autojump_clock):
    async with open_town() as town:
        seed, peer, other = await town.start_many(3)
        await trio.sleep(5)
        assert "no_live_seed" not in peer.info().to_json()
        await seed.leave()
        await until(lambda: peer.info().no_live_seed, 5)
        assert [problem["title"] for problem in await problems(peer)] == ["p2 has no live seed"]
        await peer.join([other.address[0]])
        await until(lambda: not peer.info().no_live_seed, 5)


async def compare_and_set_levels(peer):
    notes = [problem for problem in await problems(peer) if "Compare-and-set" in problem["title"]]
    assert all("'gossamer forget --dead'" in note["cause"] for note in notes)
    return [note["level"] for note in notes]


async def test_settled_deaths_that_block_compare_and_set_are_reported(autojump_clock):
    async with open_town() as town:
        seeds = ["10.0.0.1", "10.0.0.2"]
        first, second, third, *lost = [await town.start(n, join=seeds) for n in range(1, 7)]
        await trio.sleep(10)
        for peer in lost:
            vanish(town.network, peer)
        await trio.sleep(16 * 60)
        assert await problems(first) == []
        await third.leave()
        third = await town.start(3, join=seeds)
        await trio.sleep(20)
        for peer in (first, second, third):
            assert await compare_and_set_levels(peer) == ["notice"]

        with pytest.raises(Unavailable):
            await first.kv.put("k", "x", cas=0)
        assert await compare_and_set_levels(first) == ["warning"]
        assert await compare_and_set_levels(second) == ["notice"]

        first.forget(dead=True)
        await trio.sleep(5)
        assert await problems(first) == await problems(second) == []
        await first.kv.put("k", "x", cas=0)


async def test_problems_that_suggest_two_commands_say_once_which_is_safe(autojump_clock):
    async with open_town() as town:
        first, _, plain, mailer = await town.start_many(4)
        mailer.register("mail", port=25)
        await trio.sleep(5)
        plain.abort()
        await until(lambda: first.info().members["dead"], 60)
        assert "If unsure" not in str(await problems(first))
        mailer.abort()
        await until(lambda: first.info().lost_services, 60)
        causes = " ".join(problem["cause"] for problem in await problems(first))
        assert causes.count("If unsure, wait, or use only accept-loss") == 1
        assert causes.count("Never forget members during a partition") == 1


@pytest.mark.long
async def test_a_peer_that_stays_cut_off_warns_once_and_reports_no_contact(autojump_clock):
    async with open_town() as town:
        first, mailer, *others = await town.start_many(5)
        mailer.register("mail", port=25)
        await trio.sleep(5)
        mailer.abort()
        await until(lambda: first.info().lost_services, 60)
        for peer in others:
            vanish(town.network, peer)
        await until(lambda: first.info().members["dead"] == 4, 300)
        causes = " ".join(problem["cause"] for problem in await problems(first))
        assert first.info().compare_and_set
        assert causes.count("If unsure") == causes.count("Never forget members") == 1
        ends = [event.text for event in first.events() if event.change == "recovered"]
        assert "this peer no longer considers itself isolated" in ends


async def test_a_refusal_is_no_alarm_in_a_later_partition(autojump_clock):
    async with open_town() as town:
        peer, *others = await town.start_many(3)
        for _ in range(2):
            await trio.sleep(20)
            assert peer.info().compare_and_set is None
            town.network.cut([peer.address[0]], [other.address[0] for other in others])
            await until(lambda: peer.info().compare_and_set, 600)
            assert peer.info().compare_and_set == "blocked"
            assert await compare_and_set_levels(peer) == []  # the partition is the problem
            partition, *_ = await problems(peer)
            assert "Compare-and-set is blocked. Never forget members" in partition["cause"]
            with pytest.raises(Unavailable):
                await peer.kv.put("k", "x", cas=0)
            assert peer.info().compare_and_set == "refused"
            town.network.heal()
