"""One seed: a mesh with hundreds of keys, its clients and short jobs, and a few kills."""

import shutil
from collections import Counter
from contextlib import suppress
from itertools import count
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import NamedTuple

import trio
from virtual.slow_disks import SlowDisk
from virtual.whole_peers import PORT, alive, open_town, run_seeded, until

from campaigns.containment import strictly
from gossamer.peers import PeerConfig, Unavailable, open_peer

from .writers import WRITERS, Change, Ports, change_directly

_BALLAST = 300
_KILLS = 3
_CLIENTS = 3
# In virtual seconds.
_SETTLED_WITHIN = 90.0


class Result(NamedTuple):
    mesh: str
    acknowledged: Counter
    """The unmarked changes, by the name of their writer."""
    lost: list


def run(seed, *, power_cuts=False):
    """Return what a seed has acknowledged and lost; with `power_cuts`, disks are slow too."""
    with strictly(), TemporaryDirectory() as place:
        return run_seeded(seed, _run, seed, Path(place), power_cuts)


async def _run(seed, place, power_cuts):
    async with open_town(seed) as town, trio.open_nursery() as nursery:
        world = _World(town, nursery, Random(seed), place, power_cuts)
        await world.begin()
        for _ in range(_KILLS):
            if lost := await world.kill_one():
                break
        nursery.cancel_scope.cancel()
    mesh = f"{len(world.numbers)} peers, {len(world.with_disks)} with disks"
    return Result(mesh, world.acknowledged, lost)


class _World:
    def __init__(self, town, nursery, rng, place, power_cuts):
        self.town, self.nursery, self.rng, self.place = town, nursery, rng, place
        self.numbers = range(1, rng.choice((1, 2, 2, 3, 3, 5)) + 1)
        share = rng.choice((0, 0.5, 1)) if len(self.numbers) > 1 else 1
        self.with_disks = {number for number in self.numbers if rng.random() < share}
        self.running = {}
        self.power_cuts, self._slow_disks = power_cuts, {}
        # By kind and number: the last acknowledged state, and those of later attempts.
        self.allowed = {}
        self.history = {}
        self.acknowledged = Counter()
        self._busy = set()
        self._counter = count(1)
        # The writer whose next acknowledgement brings a kill, and the kill once it has happened.
        self._fatal, self._killed = None, None

    def _seeds(self, but=None):
        return [f"10.0.0.{number}:{PORT}" for number in self.numbers if number != but]

    async def _start(self, number, *, is_first=False):
        disk = self.place / str(number) if number in self.with_disks else None
        seeds = () if is_first else self._seeds(but=number)
        peer = await self.town.start(number, data_dir=disk, join=seeds)
        if disk and self.power_cuts:
            self._slow_disks[number] = SlowDisk(peer, self.rng.choice((0.02, 0.3, 3)))
        self.running[number] = await self.nursery.start(self._serve, peer)

    async def _serve(self, peer, task_status):
        async with trio.open_nursery() as connections:
            ports = Ports(peer, connections)
            await ports.grpc.connect()
            task_status.started((ports, connections))
            await trio.sleep_forever()

    def _peers(self):
        return [ports.peer for ports, _ in self.running.values()]

    async def begin(self):
        for number in self.numbers:
            await self._start(number, is_first=number == 1)
        await until(lambda: all(alive(peer) == len(self.numbers) for peer in self._peers()), 30)
        for number in range(_BALLAST):
            self.rng.choice(self._peers()).kv.put(f"ballast/{number}", "x" * 500)
        await until(self._agree, 30, interval=0.2)

    async def kill_one(self):
        """Kill a peer among the clients' changes, start it again, and return what was lost."""
        rng, self._killed = self.rng, None
        is_over = trio.Event()
        async with trio.open_nursery() as clients:
            if len(self.numbers) > 1 or not self.power_cuts:  # else no second host outlives a job
                clients.start_soon(self._run_jobs, Random(rng.random()), is_over)
            for _ in range(_CLIENTS):
                clients.start_soon(self._run_client, Random(rng.random()), is_over)
            await trio.sleep(rng.uniform(0.2, 2))
            if rng.random() < 0.75:
                self._fatal = rng.choice([*(writer.__name__ for writer in WRITERS), "job", "job"])
                await _poll(lambda: self._killed, 5)
            if not self._killed:
                self._kill(rng.choice(self.numbers))
            number, peer, moment = self._killed
            await trio.sleep(rng.uniform(0, 1))
            is_over.set()
        await peer.left()
        if number in self._slow_disks:
            self._slow_disks[number].restore_power()
        elif number in self.with_disks:
            shutil.rmtree(self.place / str(number))
            (self.place / "at the kill").rename(self.place / str(number))
        await trio.sleep(rng.choice((0.01, 2, 20)))
        self.town.network.fabric.power_on(peer.address[0])
        await self._start(number)
        await _poll(lambda: self._agree() and not self._lost(), _SETTLED_WITHIN)
        return [f"p{number} was killed at {moment:.4f}: {line}" for line in self._lost()]

    def _kill(self, number):
        ports, connections = self.running.pop(number)
        if self.power_cuts:
            self.town.network.fabric.power_off(ports.peer.address[0])
        if number in self._slow_disks:
            self._slow_disks[number].cut_power()
        elif number in self.with_disks:  # an aborted peer still writes the rest
            shutil.copytree(self.place / str(number), self.place / "at the kill")
        ports.peer.abort()
        connections.cancel_scope.cancel()
        self._fatal, self._killed = None, (number, ports.peer, trio.current_time())

    def _agree(self):
        peers = self._peers()
        is_whole = all(alive(peer) == len(peers) and peer.condition().joined for peer in peers)
        return is_whole and len({peer.info().root for peer in peers}) == 1

    def _lost(self):
        return [
            f"{peer.name} has {str(state)[:20]} for {subject}, after {self.history[subject]}"
            for subject, allowed in self.allowed.items()
            for peer in self._peers()
            if (state := Change(*subject, None).state_at(peer)) not in allowed
        ]

    # Clients

    def _choose(self, rng, peer, abilities):
        """Return a change of a new subject, or of one whose only possible state `peer` shows."""
        kind = rng.choice(("key", "key", *abilities))
        value = f"v{next(self._counter)}" + "x" * rng.choice((0, 0, 500, 3000))
        first, later = {
            "key": ([value], [value, None]),
            "drain": (["drained"], [None]),
            "instance": (["UP"], []),
            "decision": ([], ["OUT_OF_SERVICE", None]),
        }[kind]
        kind = "instance" if kind == "decision" else kind
        known = [
            number
            for (its_kind, number), allowed in self.allowed.items()
            if its_kind == kind and len(allowed) == 1 and None not in allowed
        ]
        if known and later and (not first or rng.random() < 0.4):
            change = Change(kind, rng.choice(known), rng.choice(later))
            is_shown = change.state_at(peer) in self.allowed[change[:2]]
            return change if is_shown and change[:2] not in self._busy else None
        return Change(kind, next(self._counter), first[0]) if first else None

    def _attempt(self, change):
        self._busy.add(change[:2])
        self.allowed.setdefault(change[:2], {None}).add(change.state)

    def _acknowledge(self, change, by, number):
        """Hold the mesh to a change; the kill may follow at this very instant."""
        self._busy.remove(change[:2])
        self.allowed[change[:2]] = {change.state}
        said = f"{by} at p{number}: {str(change.state)[:20]} at {trio.current_time():.4f}"
        self.history.setdefault(change[:2], []).append(said)
        self.acknowledged[by] += 1
        if by == self._fatal and self.rng.random() < 0.5:
            self._kill(number or self.rng.choice(self.numbers))

    async def _run_client(self, rng, is_over):
        while not is_over.is_set():
            await trio.sleep(rng.expovariate(5))
            if not self.running:
                continue
            number, writer = rng.choice([*self.running]), rng.choice([*WRITERS])
            ports, connections = self.running[number]
            for _ in range(rng.randint(1, 3)):  # a peer holds back the later changes of a burst
                change = self._choose(rng, ports.peer, WRITERS[writer])
                if change and ports.peer.is_running:
                    connections.start_soon(self._write, writer, number, ports, change)
                await trio.sleep(rng.uniform(0, 0.002))

    async def _write(self, writer, number, ports, change):
        if not ports.peer.is_running or change[:2] in self._busy:
            return
        self._attempt(change)
        with suppress(Unavailable):
            if await writer(ports, change) and ports.peer.is_running:
                self._acknowledge(change, writer.__name__, number)

    async def _run_jobs(self, rng, is_over):
        """Run short programs; a clean close is their acknowledgement."""
        while not is_over.is_set():
            await trio.sleep(rng.uniform(0, 0.5))
            name = f"job{next(self._counter)}"
            host = self.town._mesh.host()
            config = PeerConfig(name=name, join=self._seeds())
            with suppress(Unavailable):
                async with open_peer(config, network=host, rng=Random(rng.random())) as job:
                    change = self._choose(rng, job, ("instance", "decision"))
                    if change is None:
                        continue
                    self._attempt(change)
                    change_directly(job, change)
                self._acknowledge(change, "job", None)


async def _poll(condition, seconds):
    with suppress(AssertionError):
        await until(condition, seconds, interval=0.25)
