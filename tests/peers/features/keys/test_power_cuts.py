"""A saved change survives the power cut of any one host, and a slow disk delays no mesh."""

from contextlib import asynccontextmanager

import pytest
import trio
from campaigns.kills.writers import WRITERS, Change, Ports
from virtual.slow_disks import SlowDisk
from virtual.whole_peers import PORT, alive, open_town, until

from gossamer.peers import Unavailable

pytestmark = pytest.mark.long

HOST, OTHER_HOST = "10.0.0.1", "10.0.0.2"
FIRST_STATES = {"key": "value", "drain": "drained", "instance": "UP"}


@asynccontextmanager
async def open_site(tmp_path, hosts, sync_seconds):
    """Yield peers with slow disks on these hosts; the first one takes the writes."""
    async with open_town() as town, trio.open_nursery() as nursery:
        site = Site(town, tmp_path, hosts)
        site.peers = [await site.start(index) for index in range(len(hosts))]
        await until(lambda: all(alive(peer) == len(hosts) for peer in site.peers), 5)
        await trio.sleep(3)  # compare-and-set waits in a new mesh
        site.disks = [SlowDisk(peer, sync_seconds) for peer in site.peers]
        site.ports = Ports(site.peers[0], nursery)
        await site.ports.grpc.connect()
        yield site
        nursery.cancel_scope.cancel()


class Site:
    def __init__(self, town, place, hosts):
        self.town, self.place, self.hosts = town, place, hosts

    async def start(self, index):
        host = self.hosts[index]
        return await self.town.start(
            index + 1, ip=host, bind=f"{host}:{PORT + index}", data_dir=self.place / str(index)
        )

    async def write_through_every_interface(self):
        """Make each kind of change; return all of them, and those whose response had no mark."""
        changes, saved = [], []
        for writer, abilities in WRITERS.items():
            for kind in filter({"key", *abilities}.__contains__, FIRST_STATES):
                changes.append(Change(kind, len(changes) + 1, FIRST_STATES[kind]))
                if await writer(self.ports, changes[-1]):
                    saved.append(changes[-1])
        return changes, saved

    async def cut_power(self, host):
        """Switch a host off at this instant, and start it again."""
        indexes = [index for index, candidate in enumerate(self.hosts) if candidate == host]
        self.town.network.fabric.power_off(host)
        for index in indexes:
            self.disks[index].cut_power()
            self.peers[index].abort()
        for index in indexes:
            await self.peers[index].left()
            self.disks[index].restore_power()
        self.town.network.fabric.power_on(host)
        for index in indexes:
            self.peers[index] = await self.start(index)

    async def assert_kept(self, changes):
        self.town.network.heal()

        def lost():
            return [x for x in changes for peer in self.peers if x.state_at(peer) != x.state]

        await until(lambda: not lost(), 60, interval=0.5)


@pytest.mark.parametrize(
    ("hosts", "is_cut_off"),
    [([HOST], False), ([HOST, HOST], False), ([HOST, OTHER_HOST], True)],
    ids=["alone", "beside a peer of its host", "just cut off"],
)
async def test_a_power_cut_loses_no_saved_change(hosts, is_cut_off, tmp_path, autojump_clock):
    async with open_site(tmp_path, hosts, sync_seconds=0.02) as site:
        if is_cut_off:
            site.town.network.cut([HOST], [OTHER_HOST])
        changes, saved = await site.write_through_every_interface()
        await site.cut_power(HOST)
        await site.assert_kept(saved)
        # Compare-and-set needs the other peer.
        assert len(saved) == len(changes) - is_cut_off


@pytest.mark.parametrize("host", [HOST, OTHER_HOST])
async def test_slow_syncs_mark_nothing_beside_another_host(host, tmp_path, autojump_clock):
    async with open_site(tmp_path, [HOST, OTHER_HOST, HOST], sync_seconds=3) as site:
        began = trio.current_time()
        changes, saved = await site.write_through_every_interface()
        assert trio.current_time() - began < 0.02 * len(changes)
        assert saved == changes
        await site.cut_power(host)
        await site.assert_kept(saved)


async def test_a_writer_that_returns_behind_a_cut_keeps_what_only_another_host_had(
    tmp_path, autojump_clock
):
    async with open_site(tmp_path, [HOST, OTHER_HOST], sync_seconds=3) as site:
        changes, _ = await site.write_through_every_interface()
        site.peers[0].begin_maintenance()
        await site.peers[0].secure()
        site.town.network.cut([HOST], [OTHER_HOST])
        await site.cut_power(HOST)
        await trio.sleep(5)
        later = Change("key", 99, "value")
        site.peers[0].kv.put(later.key, later.state)
        await site.peers[0].secure()
        await trio.sleep(20)
        await site.assert_kept([*changes, later])
        assert site.peers[0].info().maintenance


async def test_slow_syncs_mark_every_change_on_one_host(tmp_path, autojump_clock):
    async with open_site(tmp_path, [HOST, HOST], sync_seconds=3) as site:
        peer = site.peers[0]
        peer.kv.put("a", "1")
        with pytest.raises(Unavailable, match="the change was applied") as raised:
            await peer.secure()
        assert raised.value.field == "durable"


@pytest.mark.parametrize("then_bare", [False, True])
async def test_a_replica_on_the_same_host_saves_nothing(then_bare, tmp_path, autojump_clock):
    async with open_site(tmp_path, [HOST, HOST], sync_seconds=0.1) as site:
        peer, change = site.peers[0], Change("key", 1, "value")
        peer.kv.put(change.key, change.state)
        if then_bare:
            await peer.secure(replicas=1, durable=False)
            await peer.secure()
        else:
            await peer.secure(replicas=1)
        await site.cut_power(HOST)
        await site.assert_kept([change])
