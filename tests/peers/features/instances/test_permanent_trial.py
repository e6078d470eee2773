"""A permanent instance whose new owner has no route to it. No check opens a socket here."""

import pytest
import trio
from virtual.whole_peers import PORT, alive, open_town, schedule_by_seed, until

from gossamer.peers.runtime.health import CheckFailed, TcpCheck


class Firewall:
    """Lets the checks of the `allowed` peers pass, and records the order of those that try."""

    def __init__(self):
        self.allowed = {"p1"}
        self.tried = {}

    async def check(self, target):
        name = target[2].name
        self.tried[name] = None
        if name not in self.allowed:
            raise CheckFailed("no route to host")


@pytest.fixture
def firewall(monkeypatch):
    schedule_by_seed(monkeypatch, 1)
    firewall = Firewall()
    monkeypatch.setattr(TcpCheck, "run", lambda _, target: firewall.check(target))
    return firewall


def shown(peer):
    return {(instance.owner, instance.status) for instance in peer.lookup("db", all=True)}


def statuses(peer):
    return {status for _, status in shown(peer)}


async def start(town, peers, instances=1, **first):
    """Start a mesh whose first peer checks the databases; also return all later statuses."""
    mesh = [await town.start(1, **first), *[await town.start(n) for n in range(2, peers + 1)]]
    await until(lambda: all(alive(peer) == peers for peer in mesh), 10)
    for number in range(instances):
        place = {"id": f"db-{number}", "address": "10.7.0.5", "port": 5432}
        mesh[0].register("db", **place, permanent=True, checks=[{"tcp": True}])
    await until(lambda: len(mesh[-1].lookup("db")) == instances, 5)
    seen = set()
    mesh[-1]._registry.subscribe("db", lambda _: seen.update(statuses(mesh[-1]) or {None}))
    return mesh, seen


@pytest.mark.long
async def test_it_stays_up_while_its_owner_restarts(firewall, autojump_clock, tmp_path):
    firewall.allowed = {"p1", "p2"}
    async with open_town() as town:
        (one, _, web), seen = await start(town, 3, instances=6, data_dir=tmp_path)
        await one.leave()
        await trio.sleep(5)
        await town.start(1, data_dir=tmp_path, join=[f"10.0.0.2:{PORT}"])
        await trio.sleep(30)
        assert "p3" in firewall.tried
        assert seen == {"UP"}
        assert {owner for owner, _ in shown(web)} <= firewall.allowed

        owners = {owner for owner, _ in shown(web)}
        firewall.allowed, firewall.tried = set(), {}
        await until(lambda: statuses(web) == {"DOWN"}, 15)
        assert firewall.tried.keys() == owners  # a check that has passed here counts at once


@pytest.mark.long
async def test_the_former_owner_tries_first_after_an_edit_elsewhere(firewall, autojump_clock):
    async with open_town() as town:
        mesh, seen = await start(town, 5)
        mesh[2].register_or_replace(mesh[2].lookup("db")[0].change(weight=5))
        await trio.sleep(12)
        assert list(firewall.tried) == ["p1", "p3"]
        assert (shown(mesh[-1]), seen) == ({("p1", "UP")}, {"UP"})
        assert mesh[-1].lookup("db")[0].weight == 5


@pytest.mark.long
async def test_it_is_down_when_four_have_failed_and_up_when_any_peer_reaches_it(
    firewall, autojump_clock
):
    async with open_town() as town:
        (one, *others), _ = await start(town, 6)
        await one.leave()
        firewall.tried.clear()
        await until(lambda: statuses(others[0]) == {"DOWN"}, 40)
        assert len(firewall.tried) == 4

        [untried] = firewall.allowed = {peer.name for peer in others} - firewall.tried.keys()
        await until(lambda: shown(others[0]) == {(untried, "UP")}, 300)
        await trio.sleep(15)
        assert sum(peer.info().counters["instances_owned"] for peer in others) == 1


@pytest.mark.long
async def test_the_failure_counts_if_nobody_takes_over(firewall, autojump_clock, monkeypatch):
    """As with peers of earlier versions."""
    placement = "gossamer.peers.state.registry.upkeep._permanent_placement"
    monkeypatch.setattr(f"{placement}.is_asked", lambda *_: False)
    async with open_town() as town:
        (one, two, _), _ = await start(town, 3)
        await one.leave()
        assert await until(lambda: statuses(two) == {"DOWN"}, 30) > 15


@pytest.mark.long
async def test_it_is_unverified_until_a_new_owner_has_a_result(firewall, autojump_clock):
    async with open_town() as town:
        (one, *others), _ = await start(town, 6)
        observer, seen = others[0], set()

        def state():
            [instance] = observer.lookup("db", all=True)
            return instance.status, instance.verified

        await one.leave()
        await until(lambda: shown(observer) != {("p1", "UP")}, 10)
        await until(lambda: seen.add(state()) or statuses(observer) == {"DOWN"}, 40)
        assert seen == {("UP", False), ("DOWN", True)}
        await trio.sleep(60)  # the trial goes on
        assert not observer.lookup("db", all=True).degraded

        firewall.allowed = {peer.name for peer in others}
        await until(lambda: state() == ("UP", True), 30)


@pytest.mark.long
async def test_an_ordinary_handover_is_verified_at_once(firewall, autojump_clock):
    firewall.allowed = {"p1", "p2", "p3"}
    async with open_town() as town:
        (one, two, _), _ = await start(town, 3)
        await one.leave()
        await until(lambda: shown(two) != {("p1", "UP")}, 10)
        await until(lambda: two.lookup("db")[0].verified, 0.5)
