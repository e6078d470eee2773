"""`loss` lasts on a side without a majority, whoever returns to it; a restored one ends it."""

import random

import pytest
import trio
from real.needed import sampled
from stories.transcripts import play
from virtual.web_servers import Server, marks, open_server_town
from virtual.whole_peers import alive, open_town, schedule_by_seed, until, vanish

from gossamer.simulations import Loss

pytestmark = pytest.mark.long

# In seconds: long enough for the others to declare a silent host dead.
OUTAGE = 20


class Host:
    """A host with one peer, which has a given name or a new one at each start."""

    def __init__(self, town, number, seeds, rng, data_dir=None):
        self.ip, self.peers = f"10.0.0.{number}", []
        self._town, self._number, self._seeds, self._rng = town, number, seeds, rng
        self._data_dir = data_dir
        self._has_name = data_dir is not None or rng.random() < 0.5

    async def start(self):
        suffix = "" if self._has_name else f"-{self._rng.getrandbits(32):08x}"
        settings = {"bind": f"{self.ip}:7941", "join": self._seeds, "data_dir": self._data_dir}
        name = f"p{self._number}{suffix}"
        self.peers = [await self._town.start(self._number, name=name, **settings)]

    async def reload(self):
        await self.restart()

    async def flap(self):
        guard = self._town.network.fabric.add(Loss(1.0, [self.ip]))
        await trio.sleep(OUTAGE)
        guard.remove()

    async def restart(self):
        while self.peers:
            await self.peers.pop().leave()
        await self.start()

    async def crash(self):
        while self.peers:
            self.peers.pop().abort()
        await trio.sleep(OUTAGE)
        await self.start()

    def power_off(self):
        while self.peers:
            vanish(self._town.network, self.peers.pop())

    async def reboot(self):
        self.power_off()
        await trio.sleep(OUTAGE)
        self._town.network.fabric.power_on(self.ip)
        await self.start()


class ServerHost(Host):
    """A host with a web server of two workers."""

    async def start(self):
        self._server = await Server(self._town, self._number, self._seeds, self._rng).start(2)
        self.peers = self._server.peers

    async def reload(self):
        await self._server.reload()
        await self._server.take_seed_port()
        self.peers = self._server.peers


RETURNS = ["flap", "restart", "crash", "reboot", "reload"]


@pytest.mark.parametrize("seed", sampled(range(40), in_ci=range(3)))
async def test_a_side_without_a_quorum_stays_marked_until_the_healing(
    seed, tmp_path, monkeypatch, autojump_clock
):
    async def start(host):
        await host.start()
        await trio.sleep(1)

    def peers_of(hosts):
        return [peer for host in hosts for peer in host.peers]

    async def assert_marked():
        await until(lambda: all(alive(peer) == len(peers_of(near)) for peer in peers_of(near)), 90)
        await trio.sleep(6)
        # After its neighbors were away, a peer may report `isolated` in place of `loss`.
        await until(lambda: all("isolated" not in marks(peer) for peer in peers_of(near)), 30)
        for peer in peers_of(near):
            assert "loss" in marks(peer), (peer.name, history)

    schedule_by_seed(monkeypatch, seed)
    rng, history = random.Random(seed), []
    async with open_server_town(seed) as town:
        kind = rng.choice([Host, ServerHost])
        # A web server that restarts as the only seed of its side begins a mesh of its own.
        own_seeds = rng.choice([(), (8,), (8, 9), (7, 9) if kind is ServerHost else (9,)])
        seeds = [f"10.0.0.{host}:7941" for host in (1, *own_seeds)]
        near = [
            Host(town, 7, seeds, rng),
            Host(town, 8, seeds, rng, tmp_path if rng.random() < 0.3 else None),
            kind(town, 9, seeds, rng),
        ]
        far = [Host(town, n, seeds, rng) for n in range(1, 7 if kind is ServerHost else 5)]
        for host in (*far, *near):
            await start(host)
        await trio.sleep(10)
        if was_down := own_seeds and rng.random() < 0.3:
            near[-1].power_off()
        town.network.cut([host.ip for host in near], [host.ip for host in far])
        await trio.sleep(2 * OUTAGE)
        if was_down:
            history.append("was down")
            await near[-1].reboot()
        await assert_marked()
        # A peer that restarts needs a seed to find its side again.
        for step in rng.sample(RETURNS, 3) if own_seeds else ["flap", "flap"]:
            host = rng.choice(near[1:])
            history.append((step, host.ip))
            await getattr(host, step)()
            await assert_marked()
        town.network.heal()
        peers = peers_of([*far, *near])
        await until(lambda: not any(map(marks, peers)), 60, interval=1)
        # The mark ends when few are missing. A peer that misses a rumor pings within a period.
        await until(lambda: all(alive(peer) == len(peers) for peer in peers), 1)


RESTARTS = [
    "{0} restart",
    "{0} are killed; 3 s pass; {0} restart",
    "{0} stop gracefully; {0} restart",
    "{0} lose power; {0} restart",
]


@pytest.mark.parametrize("disks", ["", " with disks"])
def test_a_peer_that_restarts_at_once_in_an_even_split_keeps_the_mark(disks):
    split = f"a, b, c, d form a mesh{disks}; b registers o2; b, d are cut off; 25 s pass"
    outputs = play([split, "c restarts; 10 s pass", "a restarts; 10 s pass"])
    assert outputs == [["a, c: o2 (unverified) [loss]", "b, d: o2 [loss]"]] * 3


@pytest.mark.parametrize("seed", sampled(range(12), in_ci=[6]))
def test_a_rolling_restart_keeps_loss_in_an_even_split(seed):
    rng = random.Random(seed)
    near, far = [("a, b, c", "d, e, f"), ("a, b", "d, e")][seed % 2]
    # An earlier member counts for the size of the mesh; two of five would be no mass loss.
    endings = ["loses power", "stops gracefully", "is killed" if "c" in near else "loses power"]
    split = [
        f"{rng.choice(['a', 'a' if 'c' in near else near, 'a, d'])} are the seeds",
        f"{near}, {far}, g form a mesh{rng.choice(['', ' with disks'])}; d registers o2",
        f"g {endings[seed % 3]}; 15 s pass",
        f"{far} are cut off; 30 s pass",
    ]
    groups = [near.removeprefix("a, "), "a", "b", "a"]
    rows = [f"{rng.choice(RESTARTS).format(group)}; 12 s pass" for group in groups]
    *during, healed = play(["; ".join(split), *rows, "the network heals; 10 s pass"], seed=seed)
    assert during == [[f"{near}: o2 (unverified) [loss]", f"{far}: o2 [loss]"]] * 5, (split, rows)
    assert healed == [f"{near}, {far}: o2"]


@pytest.mark.parametrize("seed", sampled(range(24), in_ci=[2, 5]))
def test_a_successor_keeps_loss_when_its_predecessor_is_declared_dead(seed):
    """It joins before that death, and then takes over the vote that restores the quorum."""
    near, far = [("a, b", "d, e"), ("a, b, c", "d, e, f")][seed // 12]
    host, downtime = "bd"[seed % 2], seed // 2 % 3
    disks = ["", " with disks"][seed // 6 % 2]
    rows = [
        f"a, e are the seeds; {near}, {far} form a mesh{disks}; {far} are cut off; 30 s pass",
        f"{host} loses power; {downtime} s pass; {host} restarts under a new name; 15 s pass",
        "the network heals; 10 s pass",
    ]
    everyone = ", ".join([near, far])
    marked = [f"{everyone}: nothing [loss]"]
    assert play(rows, seed=seed) == [marked, marked, [f"{everyone}: nothing"]], rows


OVERLAPS = [
    "b, c are killed; 3 s pass; b, c restart",
    "c is killed; 5 s pass; b restarts; 5 s pass; c restarts",
    "c stops gracefully; 5 s pass; b restarts; 5 s pass; c restarts",
]


@pytest.mark.parametrize("seed", sampled(range(12), in_ci=[0, 4]))
def test_restarts_that_overlap_keep_loss_in_an_even_split(seed):
    seeds, disks = ["a", "a, c"][seed // 3 % 2], ["", " with disks"][seed // 6]
    mesh = f"{seeds} are the seeds; a, b, c, d, e, f form a mesh{disks}; d registers o2"
    restarts = [f"{OVERLAPS[seed % 3]}; 12 s pass", "a restarts; 12 s pass"]
    outputs = play([f"{mesh}; d, e, f are cut off; 30 s pass", *restarts * 2], seed=seed)
    assert outputs == [["a, b, c: o2 (unverified) [loss]", "d, e, f: o2 [loss]"]] * 5


@pytest.mark.parametrize("seed", sampled(range(24), in_ci=[0, 7]))
def test_restarts_after_a_small_loss_leave_no_mark(seed):
    """The peer that stays up is alone for a moment, and then rightly reports `loss`."""
    rng = random.Random(seed)
    restarting, lost = [("b", "d"), ("b, c", "d, e"), ("b, c", "d")][seed % 3]
    ending = rng.choice(["are killed", "stop gracefully"])
    start = rng.choice(["restarts", "restarts under a new name"])
    names = restarting.split(", ")
    rows = [
        f"{rng.choice(['a', 'a, b', 'a, d'])} are the seeds; a, {restarting}, {lost} form a mesh",
        f"{lost} lose power; 25 s pass",
        *(f"{name} {ending}; 5 s pass" for name in names),
        *(f"{name} {start}; 8 s pass" for name in names),
    ]
    assert play(["; ".join(rows)], seed=seed) == [[f"a, {restarting}: nothing"]], rows


@pytest.mark.parametrize(
    ("hosts", "lost"), [("a, b, c, d", "c"), ("a, b, c, d, e, f, g", "c, e, f")]
)
def test_a_peer_whose_return_ends_the_loss_preserves_no_longer_than_the_others(hosts, lost):
    rows = [
        f"{hosts} have disks; {hosts} form a mesh; c registers o1; {lost} lose power; 20 s pass",
        "d loses power; 12 s pass",
        "d restarts; 40 s pass",
    ]
    _, (during,), after = play(rows)
    assert "[loss]" in during
    assert len(after) == 1, after


def test_a_host_that_restores_the_majority_under_a_new_name_inherits_no_loss():
    outage = "a, b, c, d, e, f form a mesh; b, c, d, e, f lose power; 90 s pass"
    half = f"{outage}; b restarts; c restarts under a new name; 15 s pass"
    outputs = play([half, "d restarts under a new name; 15 s pass"])
    assert outputs == [["a, b, c: nothing [loss]"], ["a, b, c, d: nothing"]]


@pytest.mark.outside_ci
def test_a_partial_recovery_ends_the_mark_once_more_than_half_run():
    outage = "a, b are the seeds; a, b, c, d, e, f, g form a mesh; c, d, e, f, g lose power"
    outputs = play([f"{outage}; 60 s pass; c restarts; 17 min pass", "h joins; 5 s pass"])
    assert outputs == [["a, b, c: nothing [loss]"], ["a, b, c, h: nothing"]]


@pytest.mark.parametrize(("near", "far", "dying"), [(1, 1, 0), (2, 2, 0), (2, 2, 1), (2, 5, 3)])
async def test_a_healing_that_restores_a_quorum_clears_every_side(near, far, dying, autojump_clock):
    async with open_town() as town:
        peers = await town.start_many(near + far)
        hosts = [peer.address[0] for peer in peers]
        await trio.sleep(125)
        town.network.cut(hosts[:near], hosts[near:])
        await trio.sleep(2 * OUTAGE)
        assert all("loss" in marks(peer) for peer in peers[:near])
        for _ in range(dying):
            vanish(town.network, peers.pop())
        await trio.sleep(2 * OUTAGE)
        town.network.heal()
        await until(lambda: not any(map(marks, peers)), 60, interval=1)


@pytest.mark.parametrize("seed", sampled(range(10), in_ci=[0]))
@pytest.mark.parametrize(("returning", "is_marked"), [(2, True), (3, False), (6, False)])
async def test_hosts_that_boot_together_all_judge_alike(
    returning, is_marked, seed, monkeypatch, autojump_clock
):
    """The survivor greets each of them before it knows that the others are back."""
    schedule_by_seed(monkeypatch, seed)
    async with open_town(seed) as town:
        survivor, *others = await town.start_many(7)
        await trio.sleep(10)
        for peer in others:
            vanish(town.network, peer)
        await until(lambda: survivor.info().members["dead"] == len(others), 600, interval=1)
        async with trio.open_nursery() as nursery:
            for number in range(2, 2 + returning):
                town.network.fabric.power_on(f"10.0.0.{number}")
                nursery.start_soon(town.start, number)
        await trio.sleep(2 * OUTAGE)
        peers = [survivor, *town.peers[-returning:]]
        assert [marks(peer) for peer in peers] == [{"loss"} if is_marked else set()] * len(peers)


@pytest.mark.parametrize("seed", sampled(range(6), in_ci=[0]))
@pytest.mark.parametrize(("servers", "is_together"), [(3, True), (2, False)])
async def test_loss_ends_when_most_hosts_are_back_under_new_names(
    servers, is_together, seed, monkeypatch, autojump_clock
):
    schedule_by_seed(monkeypatch, seed)
    rng = random.Random(seed)
    async with open_server_town(seed) as town:
        seeds = [f"10.0.0.{number}:7941" for number in (1, 2, 3)]
        hosts = [(Host if n <= 3 else ServerHost)(town, n, seeds, rng) for n in range(1, 7)]
        for host in hosts:
            await host.start()
        await trio.sleep(15)
        [survivor] = hosts[0].peers
        for host in hosts[1:]:
            host.power_off()
        await until(lambda: alive(survivor) == 1, 600, interval=1)
        await trio.sleep(3 * OUTAGE)
        async with trio.open_nursery() as nursery:
            for host in hosts[1 : 3 + servers]:
                nursery.start_soon(host.reboot)
                await trio.sleep(0 if is_together else 3)
        await trio.sleep(3 * OUTAGE)
        peers = [peer for host in hosts for peer in host.peers]
        assert [peer.name for peer in peers if "loss" in marks(peer)] == []


async def test_a_seed_of_this_side_does_not_end_loss_under_another_name(autojump_clock):
    """A container gets another host name at each start, and may keep its address."""
    async with open_town() as town:
        seed, survivor, *others = await town.start_many(5)
        await trio.sleep(10)
        for peer in others:
            vanish(town.network, peer)
        await until(lambda: seed.info().members["dead"] == 3, 600, interval=1)
        await trio.sleep(OUTAGE)
        vanish(town.network, seed)
        await until(lambda: survivor.info().members["dead"] == 4, 600, interval=1)
        town.network.fabric.power_on(seed.address[0])
        successor = await town.start(1, name="3f9c2ab41d07")
        await until(lambda: alive(survivor) == alive(successor) == 2, 60, interval=1)
        await trio.sleep(OUTAGE)
        assert marks(survivor) == marks(successor) == {"loss"}
