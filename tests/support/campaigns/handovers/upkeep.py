"""The operations that move stored data: replacements with backups, cold starts and rotations."""

import shutil

import trio
from virtual.backups import save
from virtual.whole_peers import status, until

from gossamer.peers.runtime.storage.snapshots import read_snapshot
from gossamer.peers.state.backups import Backup

from .judge import KEY_PREFIX, SPREAD
from .operations import Operations


class Upkeep(Operations):
    async def terminate(self, host):
        """Act as a termination hook: forget a host as soon as it is dead, and start another."""
        fleet = self._fleet
        await fleet.stop(host, "crashes")
        fleet.hosts.remove(host)
        survivor, name = fleet.ready_host(), host.peer.name
        await until(lambda: status(survivor.peer, name) == "dead", 60)
        assert await self._forget(host, survivor) == 1
        await self._rehome(host, await self.grow())

    async def back_up(self, host):
        """Save a snapshot, which must have the acknowledged keys."""
        file = await save(host.peer, host.data_dir.with_name(f"{trio.current_time()}.snap"))
        snapshot = read_snapshot(file)
        values = Backup(snapshot.state, snapshot.data_at).values()
        saved = {item.key: item.text for item in values if item.key.startswith(KEY_PREFIX)}
        assert saved == {
            entry.id: entry.value for entry in self._clients.entries if entry.is_listed
        }

    async def churn(self, _host):
        """Fill most of each small part with deletions; `cold_start` makes them evictable."""
        for number in range(350):
            for host in self._fleet.hosts:
                key = f"job/{host}/{number:0480}"
                host.peer.kv.put(key, "")
                host.peer.kv.delete(key)
            await trio.sleep(0.01)
        await trio.sleep(150)

    async def cold_start(self, _host):
        """Stop all peers in turn, and start them together within the hour."""
        for host in self._fleet.hosts:
            await self._fleet.stop(host, "leaves")
            await trio.sleep(self._plan.down)
        await trio.sleep(3550)
        async with trio.open_nursery() as nursery:
            for host in self._fleet.hosts:
                nursery.start_soon(self._fleet.start, host)

    async def rotate(self, host):
        """Follow "Rotate a key"; new hosts start from an image that only has the key appended."""
        self._note("the key is rotated")
        host.peer.keys.use(2)
        await trio.sleep(SPREAD)
        host.peer.keys.remove(1)
        await trio.sleep(SPREAD)
        with trio.fail_after(SPREAD):
            await self.grow()

    async def lose_disk(self, host):
        """Delete the directory of a running peer, and restart it once it reports that."""
        shutil.rmtree(host.data_dir)
        await until(lambda: host.peer.statistics()["disk_failing"], 5, 0.5)
        await self.restart(host)
