"""The operator's history with backups: snapshots, lost disks, restores and merges at any age.

After each step, while all peers report that all is well:

- nothing that a restored snapshot or a live peer held is lost, unless it was replaced or deleted;
- no deletion that the mesh remembered is undone.

Keys and permanent instances carry the number of their write, as their value or port.
"""

import shutil
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

import trio
from virtual.backups import flush, merge, save
from virtual.whole_peers import until

from campaigns import operator_history
from campaigns.operator_history import Site, partition, restart_peer
from gossamer.peers.model import Registration
from gossamer.peers.runtime.storage.snapshots import restore_snapshot

NAMES = (*(f"kept/{number}" for number in range(4)), "db/0", "db/1", "db/2")
_HOUR = 3600
# In seconds: a little less than the two days for which deletions are remembered.
_MEMORY = 45 * _HOUR

STEPS = {restart_peer: 1, partition: 1}
step = partial(operator_history.step, steps=STEPS)


class Change(NamedTuple):
    number: int
    is_deletion: bool
    time: float

    @property
    def is_forgotten(self):
        return self.is_deletion and trio.current_time() - self.time > _MEMORY


class Snapshot(NamedTuple):
    file: Path
    host: operator_history.Host
    changes: dict[str, Change]


def served(peer):
    """Return the number of the write that a peer serves, by name."""
    keys = {entry.key: int(entry.text) for entry in peer.kv.items("kept/")}
    return keys | {f"db/{instance.id}": instance.port for instance in peer.lookup("db")}


def is_well(site):
    return not any((info := peer.info()).reasons or info.failing for peer in site.peers)


async def nothing_is_lost_or_revived(site):
    if site.cut_off is not None or not is_well(site):
        return
    for peer in site.peers:
        numbers = served(peer)
        for name, owed in site.owed.items():
            if name in numbers:
                assert numbers[name] >= owed.number, f"{peer.name} has {name} from before {owed}"
            else:
                assert site.deleted.get(name, 0) >= owed.number, f"{peer.name} lost {name}: {owed}"


async def following_the_reports_makes_all_well(site):
    for _ in site.hosts:
        await merge_what_info_names(site)
        await trio.sleep(2)
    await until(lambda: is_well(site), 180)
    await trio.sleep(2)
    await nothing_is_lost_or_revived(site)


class RestoreSite(Site):
    """A site with backups."""

    steps, invariants = STEPS, (following_the_reports_makes_all_well,)

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.numbers = count(1)
        self.owed: dict[str, Change] = {}
        """The mesh must reflect these changes or later ones."""
        self.deleted: dict[str, int] = {}
        """The number of the last deletion of each name, in any mesh."""
        self.snapshots: list[Snapshot] = []

    async def open(self):
        await super().open()
        await until(lambda: is_well(self), 180)
        await self.run(write_all, save_snapshot)

    async def run(self, *steps):
        """Take these steps, which must apply."""
        for scripted in steps:
            line = await scripted(self)
            assert line is not None, f"{scripted} does not apply"
            self.trace.append(line)
            await trio.sleep(1)
            await nothing_is_lost_or_revived(self)

    async def take_step(self):
        await super().take_step()
        await nothing_is_lost_or_revived(self)

    def owe(self, changes):
        for name, change in changes.items():
            self.owed[name] = max(change, self.owed.get(name, change))

    def excuse(self, condition):
        self.owed = {name: change for name, change in self.owed.items() if not condition(change)}

    def set_aside(self):
        return {path for host in self.hosts for path in self.path(host, "data").glob("earlier-*")}

    async def start_in_any_order(self, hosts):
        for host in self.rng.sample(hosts, len(hosts)):
            await self.start(host)
            if self.rng.random() < 0.4:  # meanwhile, the first ones may found a new mesh
                await trio.sleep(15)
                _jump(2)
        await self.converge()

    async def merge(self, peer, source):
        """Merge as an operator who accepts what `--force` may bring back."""
        await until(lambda: not peer.info().reasons, 180)
        if source.exists() and merge(peer, source) is None:  # a peer removes what it has merged
            self.excuse(lambda change: change.is_forgotten)
            merge(peer, source, force=True)


def _values(changes):
    return {name: change for name, change in changes.items() if not change.is_deletion}


def _jump(hours):
    trio.lowlevel.current_clock().jump(hours * _HOUR)


def _write(peer, name, number):
    kind, _, instance_id = name.partition("/")
    if kind == "db":
        fields = {"id": instance_id, "address": "10.3.0.1", "port": number, "permanent": True}
        peer.register_or_replace(Registration(service="db", **fields))
    else:
        peer.kv.put(name, str(number))


def _delete(peer, name):
    kind, _, instance_id = name.partition("/")
    peer.deregister("db", instance_id) if kind == "db" else peer.kv.delete(name)


def _change(site, peer, name, *, is_deletion):
    number = next(site.numbers)
    if is_deletion:
        site.deleted[name] = number
        _delete(peer, name)
    else:
        _write(peer, name, number)
    site.owed[name] = Change(number, is_deletion, trio.current_time())
    return f"{'delete' if is_deletion else 'write'} {name} ({number})"


@step(6, in_partition=True)
async def write_or_delete(site):
    peer = site.rng.choice(site.peers)
    lines = [
        _change(site, peer, name, is_deletion=name in served(peer) and site.rng.random() < 0.6)
        for name in site.rng.sample(NAMES, 3)
    ]
    return f"{peer.name}: {', '.join(lines)}"


@step(3)
async def save_snapshot(site):
    if not is_well(site):
        return None
    host = site.rng.choice(site.hosts)
    file = await save(host.peer, site.directory / f"{len(site.snapshots)}.snap")
    changes = {name: change for name, change in site.owed.items() if not change.is_forgotten}
    site.snapshots.append(Snapshot(file, host, changes))
    return f"host {host.number}: save {file.name}"


async def delete_some(site):
    """Delete some of the keys and some of the instances; all only if there is one."""
    await until(lambda: not any(peer.info().reasons for peer in site.peers), 180)
    peer, lines = site.rng.choice(site.peers), []
    for kind in ("kept/", "db/"):
        names = [name for name in served(peer) if name.startswith(kind)]
        site.rng.shuffle(names)
        chosen = names[: site.rng.randint(1, max(1, len(names) - 1))]
        lines += [_change(site, peer, name, is_deletion=True) for name in chosen]
    return f"{peer.name}: {', '.join(lines)}"


async def write_all(site):
    lines = [_change(site, site.rng.choice(site.peers), name, is_deletion=False) for name in NAMES]
    return ", ".join(lines)


@step(3)
async def let_days_pass(site):
    """With deletions first, which the mesh then forgets."""
    deletions = await delete_some(site)
    for _ in range(9):
        await trio.sleep(2)
        _jump(6)
    await site.converge()
    await until(lambda: not any(peer.info().reasons for peer in site.peers), 180)
    return f"{deletions}; 54 hours pass"


@step(3)
async def lose_disks(site, counts=(1, 2, 3, 3)):
    lost = site.rng.sample(site.hosts, site.rng.choice(counts))
    stopped = site.rng.choice([lost, site.hosts])
    if not is_well(site):
        return None  # the only copy may be on a disk that was set aside
    for host in stopped:
        await flush(host.peer)
    for host in stopped:
        await site.stop(host, gracefully=False)
    for host in lost:
        shutil.rmtree(site.path(host, "data"))
    hours = site.rng.choice([0, 2, 60]) if len(stopped) == len(site.hosts) else 0
    _jump(hours)
    before = site.set_aside()
    if len(lost) == len(site.hosts):
        site.owed = {}
    await site.start_in_any_order(stopped)
    await trio.sleep(1)
    if site.set_aside() - before:
        site.owed = _values(site.owed)  # the new mesh has never seen the deletions
    numbers = [[host.number for host in hosts] for hosts in (stopped, lost)]
    return f"hosts {numbers[0]} stop for {hours} h, and {numbers[1]} lose their disks"


@step(5)
async def restore_directory(site):
    if not site.snapshots or not is_well(site):
        return None
    snapshot = site.rng.choice(site.snapshots)
    host, directory = snapshot.host, site.path(snapshot.host, "data")
    await site.stop(host, gracefully=site.rng.random() < 0.5)
    shutil.rmtree(directory)
    restore_snapshot(snapshot.file, directory)
    await site.start(host)
    await site.converge()
    await trio.sleep(1)
    site.owe(_values(snapshot.changes))
    return f"host {host.number}: restore {snapshot.file.name}"


@step(2)
async def merge_snapshots(site):
    """Merge two, so that the deletions of one meet the values of the other."""
    snapshots = site.rng.sample(site.snapshots, min(2, len(site.snapshots)))
    for snapshot in snapshots:
        await site.merge(site.rng.choice(site.peers), snapshot.file)
        now = trio.current_time()  # a merge renews the deletions
        site.owe({name: change._replace(time=now) for name, change in snapshot.changes.items()})
        await trio.sleep(1)
    return f"merge {', '.join(snapshot.file.name for snapshot in snapshots)}"


@step(2)
async def merge_snapshot_of_another_mesh(site):
    """A staging mesh with the same cluster name has later values and deletions of live names."""
    peer = site.rng.choice(site.peers)
    if not is_well(site) or not (before := served(peer)):
        return None
    number = next(site.numbers)
    staging = await site.town.start(
        100 + number % 100, join=(), data_dir=site.directory / f"s{number}"
    )
    await trio.sleep(1)
    name, is_deletion = site.rng.choice(sorted(before)), site.rng.random() < 0.5
    _write(staging, name, number)
    if is_deletion:
        _delete(staging, name)
    file = await save(staging, site.directory / f"staging{number}.snap")
    staging.abort()
    await staging.left()
    assert merge(peer, file) is None, f"the snapshot of another mesh has overwritten {name}"
    assert served(peer) == before
    return f"{peer.name} refuses another mesh's {'deletion' if is_deletion else 'value'} of {name}"


@step(3)
async def merge_what_info_names(site):
    for peer in site.peers:
        for component in peer.info().failing:
            if component.name == "restore":
                place = component.reason.partition("snapshot restore ")[2].partition(" --merge")[0]
                await site.merge(peer, Path(place))
                return f"merge what {peer.name} has set aside"
    return None


async def lose_all_disks(site):
    """The new mesh then runs for so long that a restored directory cannot join it."""
    line = await lose_disks(site, counts=[len(site.hosts)])
    await until(lambda: is_well(site), 180)
    _jump(2)
    await trio.sleep(15)
    await site.converge()
    await until(lambda: is_well(site), 180)
    return line


# Among all steps, the following orders are rare.


class AgingSite(RestoreSite):
    """An old directory returns to a live mesh, which has forgotten deletions."""

    async def take_step(self):
        await self.run(let_days_pass, restore_directory)


class DisasterSite(RestoreSite):
    """A new mesh gets a directory and snapshots from before and after some deletions."""

    async def take_step(self):
        await self.run(delete_some, save_snapshot)
        await self.run(lose_all_disks, restore_directory, merge_snapshots)
        if (line := await merge_snapshot_of_another_mesh(self)) is not None:
            self.trace.append(line)
