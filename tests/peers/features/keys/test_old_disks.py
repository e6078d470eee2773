"""One rule says what returns from an old disk: keys, permanent instances and remote operations."""

import pytest
import trio
from virtual.whole_peers import PORT, open_town

from gossamer.peers import Registration

pytestmark = pytest.mark.long

DAY = 24 * 3600
DB = {"address": "10.7.0.5", "port": 5432, "permanent": True}


class Site:
    def __init__(self, town, place, clock):
        self._town, self._place, self._clock = town, place, clock
        self.peers = {}

    async def start(self, *numbers, join=None):
        seeds = join or [f"10.0.0.{number}:{PORT}" for number in range(1, 6)]
        for number in numbers:
            disk = self._place / str(number) if number <= 3 else None
            self.peers[number] = await self._town.start(number, data_dir=disk, join=seeds)
        await trio.sleep(15)

    async def stop(self, *numbers):
        for number in numbers:
            await self.peers.pop(number).leave()

    async def pass_days(self, days):
        await trio.sleep(15)
        for _ in range(2 * days):
            self._clock.jump(DAY / 2)
            await trio.sleep(15)

    def shown(self):
        """Return the databases that are up, and the keys; all peers must agree."""
        [answer] = {
            (*sorted(instance.id for instance in peer.lookup("db")), *peer.kv.keys())
            for peer in self.peers.values()
        }
        return answer


@pytest.fixture
async def site(tmp_path, autojump_clock):
    async with open_town() as town:
        site = Site(town, tmp_path, autojump_clock)
        await site.start(1, 2, 3)
        site.peers[3].register("db", id="db", **DB)
        site.peers[3].kv.put("key", "value")
        await trio.sleep(1)
        yield site


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param([((1,), (1,)), ((2,), (2,))], id="restarted one by one"),
        pytest.param([((1, 2), (1, 2))], id="restarted together"),
        pytest.param([((1,), (4,)), ((2,), (5,))], id="replaced by peers without disks"),
    ],
)
async def test_nothing_deleted_returns_although_all_members_are_young(site, autojump_clock, steps):
    await site.stop(3)
    site.peers[1].deregister("db", "db")
    site.peers[1].kv.delete("key")
    await site.pass_days(3)
    for stopped, started in steps:
        await site.stop(*stopped)
        await site.start(*started)
    await site.start(3)
    await trio.sleep(70)
    assert site.shown() == ()


async def test_an_old_disk_ends_nothing_that_a_later_one_still_has(site, autojump_clock):
    await site.stop(3)
    await site.pass_days(3)
    await site.stop(1, 2)
    await site.pass_days(3)
    await site.start(3)
    await site.start(1, 2)
    await trio.sleep(90)
    assert site.shown() == ("db", "key")


async def test_the_only_disk_counts_although_it_returns_hours_after_an_outage(site, autojump_clock):
    await site.stop(1, 2)
    site.peers[3].register("db", id="late", **DB)
    await site.stop(3)
    await site.pass_days(3)
    await site.start(1, 2)
    autojump_clock.jump(DAY / 8)
    await site.start(3)
    await trio.sleep(70)
    assert site.shown() == ("db", "late", "key")


@pytest.mark.parametrize(("ran_on", "expected"), [(False, ("key",)), (True, ("plain", "key"))])
async def test_pending_operations_outlast_only_an_outage(site, autojump_clock, ran_on, expected):
    plain = {"id": "plain", "port": 80, "source": "http"}
    site.peers[3].register_or_replace(Registration(service="db", **plain))
    await trio.sleep(1)
    await site.stop(3)
    site.peers[1].deregister("db", "db")
    site.peers[1].set_status("db", "plain", "OUT_OF_SERVICE")
    await site.stop(*((1,) if ran_on else (2, 1)))
    await site.pass_days(3)
    await site.start(*((1,) if ran_on else (1, 2)))
    await trio.sleep(70)
    await site.start(3)
    await trio.sleep(70)
    assert site.shown() == expected


@pytest.mark.parametrize(("writer", "restarts_daily"), [(1, False), (1, True), (2, False)])
async def test_a_deletion_lasts_until_its_peer_joins(site, autojump_clock, writer, restarts_daily):
    """Until then, the disk keeps the other peers' records as they were, with the value."""
    await trio.sleep(5)
    await site.stop(3)
    if writer == 2:
        site.peers[2].kv.delete("key")
        await trio.sleep(3)
    await site.stop(1, 2)
    await site.start(1, join=["10.0.0.9"])
    if writer == 1:
        assert site.peers[1].kv.delete("key")
    for _ in range(4):
        await site.pass_days(1)
        if restarts_daily:
            await site.stop(1)
            await site.start(1, join=["10.0.0.9"])
    assert not site.peers[1].condition().joined
    await site.stop(1)
    await site.start(1, 2, 3)
    await trio.sleep(70)
    assert site.shown() == ("db",)
