"""One run of the soak: peers move between two meshes, and take their disks along.

No operator joins the two meshes, so they must stay separate, whatever a disk remembers: each shows
only its own members, instances and keys.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from shutil import copytree, rmtree
from tempfile import TemporaryDirectory

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import PORT, Town, open_town, schedule_by_seed, until

from gossamer.gossip import Address
from gossamer.peers import Peer

_MESHES = ("production", "staging")
_EVENTS = 6
# In virtual seconds.
_LONGEST_ABSENCE = 60.0
_WITHIN = 120.0


@dataclass
class Resident:
    """A peer across its restarts, and the mesh to which its operator assigns it."""

    name: str
    ip: str
    mesh: str
    disk: Path | None
    been_in: set[str] = field(default_factory=set)
    """The meshes that may still have its address."""
    peer: Peer = field(init=False)


class TwoMeshes:
    """The peers of both meshes, and the events that can happen to them."""

    def __init__(self, town: Town, place: Path, rng: Random) -> None:
        self._town = town
        self._place = place
        self._rng = rng
        self._hosts = count(1)
        self._backups: dict[Path, Path] = {}
        self.residents: list[Resident] = []

    async def found(self) -> None:
        """Start both meshes, each with a key that contains its name."""
        for mesh in _MESHES:
            for number in range(self._rng.randint(2, 4)):
                name = f"{mesh}-{number}"
                disk = self._place / name if self._rng.random() < 0.7 else None
                resident = Resident(name, self._new_host(), mesh, disk)
                await self._start(resident)
                self.residents.append(resident)
        for mesh in _MESHES:
            first = self._of(mesh)[0].peer
            first.kv.put("mesh", mesh)
            await first.secure(replicas=1)
        await self.settle()

    async def move(self) -> None:
        """Stop a peer, and restart it with seeds of the other mesh."""
        resident = self._one_of_many()
        if resident is not None:
            await self._stop(resident)
            await self._absence()
            resident.mesh = _other(resident.mesh)
            await self._start(resident)

    async def move_early(self) -> None:
        """Move a peer to a mesh whose seed starts some seconds later."""
        resident = self._one_of_many()
        if resident is None:
            return
        others = self._of(_other(resident.mesh))
        # The old mesh would take the peer back if it knew the seed.
        seed = next((each for each in others if resident.mesh not in each.been_in), None)
        if seed is not None:
            others.remove(seed)
            await self._stop(resident)
            resident.mesh = _other(resident.mesh)
            await self._stop(seed)
            await self._start(resident, [seed])
            await trio.sleep(self._rng.uniform(1, 20))
            await self._start(seed, others)

    async def copy(self) -> None:
        """Start a copy of a running peer's disk on a new host, in the other mesh."""
        original = self._rng.choice([each for each in self.residents if each.disk])
        if original.disk is not None:
            mesh = _other(original.mesh)
            if all(each.name != original.name for each in self._of(mesh)):
                host = self._new_host()
                disk = self._place / host
                copytree(original.disk, disk)
                copied = Resident(original.name, host, mesh, disk)
                await self._start(copied)
                self.residents.append(copied)

    async def back_up(self) -> None:
        """Copy the disk of a running peer, for `restore`."""
        disks = [each.disk for each in self.residents if each.disk]
        disk = self._rng.choice(disks)
        self._backups[disk] = self._place / f"backup-{next(self._hosts)}"
        copytree(disk, self._backups[disk])

    async def restore(self) -> None:
        """Restart a peer from a backup, which may date from its time in the other mesh."""
        saved = [each for each in self.residents if each.disk in self._backups]
        if saved:
            resident = self._rng.choice(saved)
            if resident.disk is not None and len(self._of(resident.mesh)) > 1:
                await self._stop(resident)
                rmtree(resident.disk)
                copytree(self._backups[resident.disk], resident.disk)
                await self._absence()
                await self._start(resident)

    async def settle(self) -> None:
        """Wait until each mesh has exactly its own members, and agrees."""
        for mesh in _MESHES:
            try:
                await until(partial(self._is_whole, mesh), _WITHIN)
            except AssertionError:
                seen = {each.name: _members(each.peer) for each in self._of(mesh)}
                keys = {each.name: each.peer.kv.get("mesh") for each in self._of(mesh)}
                raise AssertionError(f"{mesh} sees {seen} and has {keys}") from None

    def check(self) -> None:
        """Check that no peer shows data of the other mesh as verified."""
        for each in self.residents:
            strange = [
                f"{found.id} of {found.metadata['mesh']}"
                for found in each.peer.lookup("orders", all=True)
                if found.verified and found.metadata["mesh"] != each.mesh
            ]
            assert not strange, f"{each.name} is in {each.mesh}, and shows {strange}"
            said = each.peer.kv.get("mesh")
            is_own = said is None or said.text == each.mesh or each.peer.condition().reasons
            assert is_own, f"{each.name} of {each.mesh} reads the key of the other mesh"

    def _is_whole(self, mesh: str) -> bool:
        peers = [each.peer for each in self._of(mesh)]
        wanted = {peer.address for peer in peers}
        seen = all(_members(peer) == wanted for peer in peers)
        written = {said and said.text for peer in peers for said in (peer.kv.get("mesh"),)}
        return seen and written == {mesh} and len({peer.info().root for peer in peers}) == 1

    def _of(self, mesh: str, but: Resident | None = None) -> list[Resident]:
        return [each for each in self.residents if each.mesh == mesh and each is not but]

    # A mesh ends with its last peer, so at least two must stay.
    def _one_of_many(self) -> Resident | None:
        movable = [
            each
            for each in self.residents
            if len(self._of(each.mesh)) > 2
            and all(other.name != each.name for other in self._of(_other(each.mesh)))
        ]
        return self._rng.choice(movable) if movable else None

    def _new_host(self) -> str:
        return f"10.0.0.{next(self._hosts)}"

    async def _absence(self) -> None:
        await trio.sleep(self._rng.uniform(0, _LONGEST_ABSENCE))

    async def _start(self, resident: Resident, seeds: list[Resident] | None = None) -> None:
        if seeds is None:
            seeds = self._of(resident.mesh, but=resident)[:2]
        resident.been_in.add(resident.mesh)
        resident.peer = await self._town.start(
            0,
            name=resident.name,
            ip=resident.ip,
            data_dir=resident.disk,
            join=[f"{each.ip}:{PORT}" for each in seeds],
        )
        resident.peer.register("orders", port=80, metadata={"mesh": resident.mesh})

    async def _stop(self, resident: Resident) -> None:
        if self._rng.random() < 0.5:
            resident.peer.abort()
        else:
            resident.peer.request_leave()
        await resident.peer.left()


def _other(mesh: str) -> str:
    return _MESHES[1 - _MESHES.index(mesh)]


def _members(peer: Peer) -> set[Address]:
    return {each.address for each in peer.members() if each.status == "alive"}


def move_often(seed: int) -> tuple[str, float, float]:
    """Move peers between two meshes, with their disks, copies of disks, and backups.

    Returns a summary, the virtual seconds that passed, and the longest time until both meshes were
    whole again. Raises `AssertionError` if data of one mesh counts in the other.
    """
    with TemporaryDirectory() as place, pytest.MonkeyPatch.context() as patch:
        schedule_by_seed(patch, seed)
        return trio.run(_move_often, seed, Path(place), clock=MockClock(autojump_threshold=0))


async def _move_often(seed: int, place: Path) -> tuple[str, float, float]:
    rng, slowest = Random(seed), 0.0
    async with open_town(seed) as town:
        meshes = TwoMeshes(town, place, rng)
        await meshes.found()
        events = (meshes.move, meshes.move_early, meshes.copy, meshes.back_up, meshes.restore)
        told = []
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_check_always, meshes.check)
            for _ in range(_EVENTS):
                event = rng.choice(events)
                told.append(event.__name__)
                try:
                    await event()
                    began = trio.current_time()
                    await meshes.settle()
                    slowest = max(slowest, trio.current_time() - began)
                except AssertionError as error:
                    raise AssertionError(f"after {', '.join(told)}: {error}") from None
            nursery.cancel_scope.cancel()
    return ", ".join(told), trio.current_time(), slowest


async def _check_always(check: Callable[[], None]) -> None:
    while True:
        check()
        await trio.sleep(0.5)
