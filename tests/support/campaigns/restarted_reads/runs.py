"""One run: a seed, its members, maybe a web server, and rounds of stops."""

import random
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

import trio
from virtual.web_servers import Server, open_server_town
from virtual.whole_peers import alive, run_seeded, until, vanish

from gossamer.peers.model import Drain, Selector, awaits_keys

from .readers import PREFIX, open_readers

_HOUR, _DAY = 3600.0, 86_400.0
_SHORT_STOPS = (0.1, 1.0, 5.0, 20.0, 120.0)
# Around the ages at which a disk is treated differently: an hour, 46 hours and two days.
_LONG_STOPS = (2 * _HOUR, 40 * _HOUR, 47 * _HOUR, 63 * _HOUR, 63 * _HOUR, 21 * _DAY)
_ROUNDS = 3
# In seconds between two reads at a peer that has started; they cover the wait of an old disk.
_PAUSES = (0.0, 0.3, 1.0, 2.0, 8.0, 60.0)
_SERVING, _DRAINED = "10.7.0.1", "10.7.0.2"
# A peer holds its first requests only if it has a front.
_A_FRONT = {"probes": "127.0.0.1:0"}


@dataclass
class Result:
    story: list[str] = field(default_factory=list)
    faults: list[str] = field(default_factory=list)
    believed: Counter[str] = field(default_factory=Counter)
    """By interface: the reads without an error or a mark."""


def run(seed):
    """Play the story of a seed, and return its `Result`."""
    with TemporaryDirectory() as directory:
        return run_seeded(seed, _play, seed, Path(directory))


async def _play(seed, directory):
    async with open_server_town(seed) as town:
        site = _Site(town, random.Random(seed), directory)
        await site.set_up()
        for number in range(_ROUNDS):
            await site.write(f"key-{number}")
            await site.stop_and_restart()
    return site.result


class _Site:
    def __init__(self, town, rng, directory):
        self._town, self._rng, self._directory = town, rng, directory
        self._has_server = rng.random() < 0.4
        self._numbers = range(1, rng.choice((2, 3, 4, 4)))
        has_disks = len(self._numbers) == 1 or rng.random() < 0.7
        self._disks = {number for number in self._numbers if has_disks and rng.random() < 0.7}
        if has_disks and not self._disks:
            self._disks = {1}
        retired = [f"10.0.1.{number}" for number in range(1, rng.choice((1, 1, 7)))]
        self._join = ["10.0.0.1", *retired]
        self._peers, self._server = {}, None
        self._values = {}
        # By service: the address that its callers must get.
        self._services = {}
        self.result = Result([f"peers {[*self._numbers]}, disks {self._disks}, seeds {self._join}"])

    async def set_up(self):
        for number in self._numbers:
            await self._start(number)
        await self._settle()
        writer = self._peers[min(self._disks, default=1)]
        for address in (_SERVING, _DRAINED):
            writer.register("db", id=address, address=address, port=5432, permanent=True)
        writer.kv.put(Selector("host", _DRAINED).key, Drain.encode("a new disk"))
        self._services["db"] = _SERVING
        dead = self._rng.choice((0, 6))
        self.result.story.append(f"{dead} programs are killed")
        for number in range(100, 100 + dead):
            program = await self._town.start(number, name=f"job-{number:08x}")
            await program.joined()
            await _kill(program)

    async def write(self, name):
        peer = self._rng.choice([*self._peers.values()])
        self._values[name] = peer.kv.put(PREFIX + name, f"value of {name}").value
        await trio.sleep(5)  # all disks have it after 2 s

    async def stop_and_restart(self):
        rng = self._rng
        is_alone = len(self._numbers) == 1 and not self._has_server
        is_outage = is_alone or (bool(self._disks) and rng.random() < 0.5)
        numbers = [*self._numbers] if is_outage else [rng.choice((1, 1, *self._numbers))]
        seconds = rng.choice(rng.choice((_SHORT_STOPS, _LONG_STOPS)))
        way = rng.choice(("leave", "are killed", "lose power"))
        rng.shuffle(numbers)
        server = " and the web server" * (is_outage and self._has_server)
        self.result.story.append(f"{numbers}{server} {way} for {seconds:g} s")
        stopped = [self._peers.pop(number) for number in numbers]
        for number in numbers:
            del self._services[f"service-{number}"]
        if server:
            stopped += self._server.peers
            self._server = None
            del self._services["shop"]
        await self._stop(stopped, way)
        await _let_pass(seconds, is_idle=is_outage)
        # A seed without a disk that starts first founds an empty mesh: see "Wait for stored data".
        awaits_disk = is_outage and 1 not in self._disks
        async with trio.open_nursery() as nursery:
            for number in numbers:
                peer = await self._start(number)
                nursery.start_soon(self._read, peer, awaits_disk)
                await trio.sleep(rng.choice((0, 0.5, 4)))
        await self._settle()

    async def _stop(self, peers, way):
        async with trio.open_nursery() as nursery:
            for peer in peers:
                if way == "lose power":
                    vanish(self._town.network, peer)
                nursery.start_soon(peer.leave) if way == "leave" else peer.abort()
        for peer in peers:
            await peer.left()

    async def _start(self, number):
        self._town.network.fabric.power_on(f"10.0.0.{number}")
        disk = self._directory / str(number) if number in self._disks else None
        join = () if number == 1 else self._join
        peer = await self._town.start(number, data_dir=disk, join=join, **_A_FRONT)
        peer.register(f"service-{number}", port=80)
        self._peers[number] = peer
        return peer

    async def _settle(self):
        """Wait until the mesh is whole; from then on, its services count as running."""
        if self._has_server and self._server is None:
            self._town.network.fabric.power_on("10.0.0.20")
            self._server = await Server(self._town, 20, self._join, self._rng).start(2)
            self._services["shop"] = self._server.ip
        peers = [*self._peers.values(), *(self._server.peers if self._server else ())]
        await until(lambda: all(alive(peer) == len(peers) for peer in peers), 60)
        await trio.sleep(5)
        self._services |= {f"service-{number}": f"10.0.0.{number}" for number in self._peers}

    async def _read(self, peer, awaits_disk):
        started = trio.current_time()
        if awaits_disk:
            await until(lambda: self._has_met_disk(peer), 60)
        async with open_readers(peer) as readers, trio.open_nursery() as writes:
            writes.start_soon(self._create, peer, readers)  # compare-and-set may wait
            for pause in _PAUSES:
                await trio.sleep(pause)
                where = f"{peer.name} after {trio.current_time() - started:.1f} s"
                name = self._rng.choice([*self._values])
                values = await readers.values(name)
                self._judge(where, name, values, self._values[name])
                for service in {"db": None, self._rng.choice([*self._services]): None}:
                    await self._look_up(where, peer, readers, service)
                if pause >= 2 and values["consul"] is not None:
                    return
            self._fault(f"{where}: {name} has not returned: {peer.kv.reasons}")

    async def _look_up(self, where, peer, readers, service):
        # Only the peer whose disk has a drain obeys it before the keys of that disk are shared.
        may_lack_drain = not peer.config.data_dir and awaits_keys(peer.kv.reasons)
        found = await readers.addresses(service)
        if may_lack_drain:
            found = {
                interface: addresses and addresses - {_DRAINED}
                for interface, addresses in found.items()
            }
        self._judge(where, service, found, {self._services[service]})

    async def _create(self, peer, readers):
        name = self._rng.choice([*self._values])
        for interface in await readers.creates(name):
            self._fault(f"{peer.name}: {interface} has replaced {name}")

    def _has_met_disk(self, peer):
        living = {member.name for member in peer.members() if member.status == "alive"}
        return {"p1", f"p{min(self._disks)}"} <= living and peer.condition().joined

    def _judge(self, where, subject, found, expected):
        believed = {
            interface: addresses for interface, addresses in found.items() if addresses is not None
        }
        self.result.believed.update(believed.keys())
        if wrong := {
            interface: addresses
            for interface, addresses in believed.items()
            if addresses != expected
        }:
            self._fault(f"{where}: {subject} is {wrong}")

    def _fault(self, text):
        self.result.faults.append(f"[{self.result.story[-1]}] {text}")


async def _kill(peer):
    peer.abort()
    await peer.left()


async def _let_pass(seconds, *, is_idle):
    """Running peers skip most of a long time, in steps that are shorter than their memory."""
    if is_idle or seconds < _HOUR:
        await trio.sleep(seconds)
        return
    await trio.sleep(30)
    while seconds > 0:
        trio.lowlevel.current_clock().jump(min(seconds, _DAY))
        seconds -= _DAY
        await trio.sleep(3)
