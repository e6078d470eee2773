"""`part` splits members off into a mesh of their own, also across restarts."""

import sqlite3
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import pytest
import trio
from real.needed import outside_ci
from samples.keys import key, ring
from virtual.whole_peers import PORT, Town, alive, all_see, ids, open_town, status, until

from gossamer.peers import BadInput, Conflict, NotFound, Peer
from gossamer.peers.model import ConfigError
from gossamer.peers.runtime.encryption import write_key_file
from gossamer.peers.runtime.storage import DataDirectory

PRODUCTION, STAGING = (1, 2, 3), (4, 5)


def _seeds(number: int, *further: int) -> list[str]:
    side = PRODUCTION if number in PRODUCTION else STAGING
    return [f"10.0.0.{each}:{PORT}" for each in (*side, *further) if each != number]


async def _start(town: Town, disks: Path, number: int, *further: int) -> Peer:
    first = number in (1, 4) and not further and not (disks / str(number)).exists()
    seeds = [] if first else _seeds(number, *further)
    return await town.start(number, join=seeds, data_dir=disks / str(number))


async def _mistake(town: Town, disks: Path, *further: int) -> dict[int, Peer]:
    """Return the peers of two meshes joined by mistake: at peer 5, or by its `further` seeds."""
    peers = {number: await _start(town, disks, number) for number in (1, 2, 3, 4)}
    peers[5] = await _start(town, disks, 5, *further)
    for number, peer in peers.items():
        peer.register("orders", port=80, id=f"o{number}")
    peers[1].kv.put("color", "red")
    peers[4].kv.put("shade", "dark")
    if not further:
        await until(lambda: alive(peers[1]) == 3 and alive(peers[4]) == 2, 30)
        await peers[5].join([f"10.0.0.2:{PORT}"])
    await until(lambda: all(alive(peer) == 5 for peer in peers.values()), 60)
    everything = [f"o{number}" for number in peers]
    await until(lambda: all_see(peers.values(), "orders", *everything), 30)
    return peers


def _are_apart(peers: dict[int, Peer]) -> bool:
    """Whether each side lists only its own members and instances."""
    return all(
        alive(peers[number]) == len(side)
        and ids(peers[number], "orders") == [f"o{each}" for each in side]
        for side in (PRODUCTION, STAGING)
        for number in side
    )


@pytest.fixture
async def town() -> AsyncIterator[Town]:
    async with open_town() as found:
        yield found


@pytest.mark.long
async def test_two_meshes_are_parted_with_their_services(
    town: Town, tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    """The members that were split off are listed as left, and no answer is degraded."""
    peers = await _mistake(town, tmp_path)
    found = await peers[1].part(["p4", "p5"])
    assert [(each.name, each.parted, each.reason) for each in found] == [
        ("p4", True, None),
        ("p5", True, None),
    ]
    assert found[1].seeds == (f"10.0.0.2:{PORT}",)
    await until(lambda: _are_apart(peers), 1)
    assert status(peers[2], "p4") == "left"
    await trio.sleep(60)
    assert _are_apart(peers)
    assert not [peer.info().reasons for peer in peers.values() if peer.info().reasons]
    for peer in peers.values():
        assert {*peer.kv.keys()} == {"color", "shade"}


@pytest.mark.long
async def test_lookups_miss_no_service_meanwhile(
    town: Town, tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    """While meshes are split, members of the same side always see one another's instances."""
    peers = await _mistake(town, tmp_path)
    missed: list[tuple[int, str]] = []

    async def look() -> None:
        while True:
            for side in (PRODUCTION, STAGING):
                for number in side:
                    lacks = {f"o{each}" for each in side} - {*ids(peers[number], "orders")}
                    missed.extend((number, each) for each in lacks)
            await trio.sleep(0.001)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(look)
        await peers[4].part(["p4", "p5"])
        await trio.sleep(10)
        nursery.cancel_scope.cancel()
    assert _are_apart(peers)
    assert not missed


@pytest.mark.long
@pytest.mark.parametrize(
    "order", [(4, 5, 1, 2, 3), pytest.param((3, 5, 2, 4, 1), marks=outside_ci)]
)
async def test_they_stay_apart_after_restarts(
    town: Town, tmp_path: Path, order: tuple[int, ...], autojump_clock: trio.testing.MockClock
) -> None:
    """The meshes stay apart after restarts, even if a seed in the settings is on the other side."""
    peers = await _mistake(town, tmp_path, 1)
    await peers[2].part(["p4", "p5"])
    for number in order:
        await peers[number].leave()
    for number in order:
        peers[number] = await _start(town, tmp_path, number, *((1,) if number == 5 else ()))
        peers[number].register("orders", port=80, id=f"o{number}")
    await until(lambda: _are_apart(peers), 60)
    await trio.sleep(300)
    assert _are_apart(peers)


@pytest.mark.long
async def test_a_member_that_remembers_the_others_does_not_bring_them_back(
    town: Town, tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    """A member that was down during the split has addresses of both sides on disk.

    It joins only its own side.
    """
    peers = await _mistake(town, tmp_path)
    await trio.sleep(70)  # until its disk has all members
    peers[3].abort()
    await peers[3].left()
    await peers[1].part(["p4", "p5"])
    peers[3] = await _start(town, tmp_path, 3)
    peers[3].register("orders", port=80, id="o3")
    await until(lambda: _are_apart(peers), 60)
    await trio.sleep(300)
    assert _are_apart(peers)


@pytest.mark.long
async def test_a_member_that_was_down_comes_into_the_mesh_of_its_seeds(
    town: Town, tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    """A peer that was down during the split joins the mesh of its seeds, not its old one."""
    peers = await _mistake(town, tmp_path)
    await peers[4].leave()
    [missed, parted] = await peers[1].part(["p4", "p5"])
    assert (missed.reason, parted.reason) == ("unreached", None)
    peers[4] = await _start(town, tmp_path, 4)
    peers[4].register("orders", port=80, id="o4")
    await until(lambda: _are_apart(peers), 60)


@pytest.mark.long
async def test_a_disk_that_cannot_be_written_keeps_its_peer_in_the_old_mesh(
    town: Town,
    tmp_path: Path,
    autojump_clock: trio.testing.MockClock,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """If the disk cannot be written, a restart would lead the peer back to the old mesh.

    So it stays there, and `part` reports "undone".
    """
    peers = await _mistake(town, tmp_path)
    save = DataDirectory.save_parting

    def fail(storage: DataDirectory, *args: object) -> None:
        if storage._directory.name == "5":
            raise ConfigError("data_dir", "the disk is full")
        save(storage, *args)  # type: ignore[arg-type]

    monkeypatch.setattr(DataDirectory, "save_parting", fail)
    found = {each.name: each.reason for each in await peers[1].part(["p4", "p5"])}
    assert found == {"p4": None, "p5": "undone"}
    await until(lambda: {alive(peers[number]) for number in (1, 2, 3, 5)} == {4}, 1)
    monkeypatch.undo()
    found = {each.name: each.reason for each in await peers[1].part(["p4", "p5"])}
    assert found == {"p4": None, "p5": None}
    await until(lambda: _are_apart(peers), 1)


@pytest.mark.long
async def test_the_disk_forgets_where_the_others_are(
    town: Town, tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    """After the split, the disk has only addresses of the peer's own side.

    Otherwise a crash soon after would lead the peer back to the others.
    """
    peers = await _mistake(town, tmp_path)
    await trio.sleep(70)  # until the disk has all members
    await peers[1].part(["p4", "p5"])
    await trio.sleep(3)
    with closing(sqlite3.connect(tmp_path / "4" / "registry.db")) as file:
        assert {name for name, *_ in file.execute("SELECT * FROM members")} == {"p4", "p5"}


async def test_a_mesh_with_keys_is_parted_as_well(
    town: Town, tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    """The order to part is encrypted like all other messages."""
    keys = tmp_path / "keys"
    write_key_file(keys, ring(key(1)))
    peers = [await town.start(number, key_file=keys) for number in (1, 2, 3)]
    await until(lambda: all(alive(peer) == 3 for peer in peers), 30)
    found = await peers[0].part(["p2", "p3"])
    assert [each.parted for each in found] == [True, True]
    assert [alive(peer) for peer in peers] == [1, 2, 2]


async def test_what_cannot_be_parted_is_refused(
    town: Town, autojump_clock: trio.testing.MockClock
) -> None:
    """`part` refuses unknown members, the whole mesh and invalid lists, and changes nothing."""
    [one, _, _] = await town.start_many(3)
    with pytest.raises(NotFound, match="did you mean p3"):
        await one.part(["p2", "P3"])
    with pytest.raises(Conflict, match="name only the members that should leave"):
        await one.part(["p1", "p2", "p3"])
    for wrong in ([], "p2", [2]):
        with pytest.raises(BadInput, match="members must be a list"):
            await one.part(wrong)  # type: ignore[arg-type]
    await trio.sleep(5)
    assert alive(one) == 3


@pytest.mark.long
async def test_members_that_part_one_after_the_other_find_each_other(
    town: Town, tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    """Members that were split off one after the other find each other, even if one was down."""
    peers = await _mistake(town, tmp_path)
    await peers[1].part(["p4"])
    await trio.sleep(3)
    peers[4].abort()
    await peers[4].left()
    [found] = await peers[2].part(["p5"])
    assert found.parted
    peers[4] = await _start(town, tmp_path, 4)
    peers[4].register("orders", port=80, id="o4")
    await until(lambda: _are_apart(peers), 60)
