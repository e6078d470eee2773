"""A peer is ready when lookups and keys show what it has received, and says so until then."""

from pathlib import Path

import pytest
import trio
from real.needed import outside_ci
from trio.testing import MockClock

from gossamer.peers import Lookup, Peer
from gossamer.peers.state.registry.view._record_reader import SLICE
from gossamer.testing import MemoryMesh, memory_mesh

MANY = 3 * SLICE
LARGE = bytes(range(256)) * 400


def register(peer: Peer, count: int = MANY, service: str = "orders") -> None:
    for number in range(count):
        peer.register(service, id=f"{peer.name}-{number}", port=1 + number)


def codes(found: Lookup) -> set[str]:
    return {each.code for each in found.reasons}


def is_reading(peer: Peer) -> bool:
    return peer.statistics()["unread_records"] > 0


async def reading(peer: Peer) -> None:
    """Return as soon as a peer has a backlog."""
    with trio.fail_after(60):
        while peer._registry._view.backlog.first() is None:  # noqa: ASYNC110 - it has no event
            await trio.sleep(0.0005)


async def read_on(peer: Peer, service: str = "orders") -> list[tuple[int, bool, bool]]:
    """Return the instances, `degraded` and readiness that a peer shows during its next backlog."""
    await reading(peer)
    seen = []
    while is_reading(peer):
        found = peer.lookup(service)
        seen.append((len(found), found.degraded, peer.condition().answers))
        await trio.sleep(0.0005)
    return list(dict.fromkeys(seen))


@pytest.mark.long
async def test_after_joined_a_peer_shows_instances_keys_and_rules(
    autojump_clock: MockClock,
) -> None:
    async with memory_mesh(1) as mesh:
        [first] = mesh.peers
        register(first)
        first.kv.put("db/host", "db1")
        first.kv.put("large", LARGE)
        first.kv.put("leader", "0", instance="orders/peer-0-0")
        first.kv.put("gossamer/traffic/orders", "retries = 2")
        new = await mesh.start()
        await new.joined()
        found = new.lookup("orders")
        assert (len(found), found.degraded) == (MANY, False)
        values = [each.value for each in new.kv.items()]
        assert values == [each.value for each in first.kv.items()]
        assert LARGE in values
        assert new.traffic("orders") == first.traffic("orders") is not None


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 250])
async def test_after_joined_a_peer_shows_the_keys_of_an_earlier_peer_with_its_name(
    count: int, autojump_clock: MockClock
) -> None:
    """These keys do not come through the view: the store publishes them again, in slices."""
    async with memory_mesh(1) as mesh:
        earlier = await mesh.start(name="web")
        await earlier.joined()
        for number in range(count):
            earlier.kv.put(f"key-{number}", "1")
        await trio.sleep(1)
        mesh.crash(1)
        new = await mesh.start(name="web")
        with trio.fail_after(10):
            while new.kv.degraded:  # noqa: ASYNC110 - each turn of the loop counts
                await trio.sleep(0.0001)
        assert len(new.kv.keys()) == count
        await new.joined()


async def test_a_peer_that_reads_what_it_received_has_not_joined(autojump_clock: MockClock) -> None:
    """Also if somebody asked before the records arrived."""
    async with memory_mesh(1) as mesh:
        register(mesh.peers[0])
        new = await mesh.start()
        assert not new.condition().answers
        while not new._gossip.joined:  # noqa: ASYNC110 - users have no such event
            await trio.sleep(0.0001)
        assert is_reading(new)
        assert codes(new.lookup("orders")) == {"not-joined"}
        assert [each.value for each in new.metrics() if each.name == "gossamer_joined"] == [0]
        assert (new.condition().answers, new.info().joined, new.kv.degraded) == (False, False, True)


async def test_wait_for_returns_the_instances_of_all_owners(autojump_clock: MockClock) -> None:
    async with memory_mesh(2) as mesh:
        register(mesh.peers[0], 1)
        register(mesh.peers[1])
        await mesh.agreed()
        found = await (await mesh.start()).wait_for("orders")
        assert (len(found), found.degraded) == (MANY + 1, False)


async def test_wait_for_returns_own_instances_while_the_seed_is_down(
    autojump_clock: MockClock,
) -> None:
    async with memory_mesh(0) as mesh:
        peer = await mesh.start(join=["10.9.9.9:7940"])
        register(peer, 1)
        with trio.fail_after(1):
            assert codes(await peer.wait_for("orders")) == {"not-joined"}


@pytest.mark.long
async def test_peers_have_agreed_when_they_show_all_records(autojump_clock: MockClock) -> None:
    async with memory_mesh(1) as mesh:
        register(mesh.peers[0], 8 * SLICE)
        new = await mesh.start()
        await mesh.agreed()
        assert len(new.lookup("orders")) == 8 * SLICE


@pytest.mark.long
@pytest.mark.parametrize("seconds", [3, pytest.param(15, marks=outside_ci)])
async def test_after_a_partition_a_peer_stays_ready_and_is_degraded_while_it_reads(
    autojump_clock: MockClock, seconds: int
) -> None:
    async with memory_mesh(4) as mesh:
        here, there = mesh.peers[0], mesh.peers[3]
        register(here, 1)
        mesh.cut([3])
        register(there)
        await trio.sleep(seconds)
        mesh.heal()
        assert await read_on(here) == [(1, True, True)]
        found = here.lookup("orders")
        assert (len(found), "catching-up" in codes(found)) == (MANY + 1, False)
        said = [each.change for each in here.events() if "backlog of changes" in each.text]
        assert said == ["degraded", "recovered"]


@pytest.mark.long
async def test_keys_are_marked_while_a_peer_reads_those_from_behind_a_partition(
    autojump_clock: MockClock,
) -> None:
    async with memory_mesh(4) as mesh:
        here, there = mesh.peers[0], mesh.peers[3]
        mesh.cut([3])
        for number in range(MANY):
            there.kv.put(f"app/{number}", "new")
        await trio.sleep(15)
        marks = set()
        with here.kv.watch("app/") as watch:
            mesh.heal()
            async for changed in watch:
                if len(here.kv.keys()) == MANY:
                    break
                marks.add((changed.degraded, here.kv.get(changed.key).degraded, here.kv.degraded))
        assert marks == {(True, True, True)}


@pytest.mark.long
async def test_a_burst_or_a_restart_in_a_whole_mesh_wakes_no_other_watcher(
    autojump_clock: MockClock,
) -> None:
    async with memory_mesh(3) as mesh:
        here = mesh.peers[0]
        register(here, 1, "billing")
        register(mesh.peers[1])
        await mesh.agreed()
        index = here.index("billing")
        mesh.peers[1].begin_maintenance()
        assert await read_on(here) == [(MANY, False, True)]
        await mesh.peers[1].leave()
        register(await mesh.restart(1))
        await mesh.agreed()
        assert here.index("billing") == index


async def restart_alone(mesh: MemoryMesh, directory: Path) -> Peer:
    """Return a peer that has started behind a cut, with many instances of another on its disk."""
    register(mesh.peers[0])
    peer = await mesh.start(data_dir=directory)
    await mesh.agreed()
    await peer.leave()
    mesh.cut([1])
    return await mesh.restart(1)


async def test_a_peer_is_ready_from_its_disk_when_it_shows_the_records(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    async with memory_mesh(1) as mesh:
        peer = await restart_alone(mesh, tmp_path)
        assert await read_on(peer) == [(0, True, False)]
        assert (peer.condition().answers, len(peer.lookup("orders"))) == (True, MANY)


@pytest.mark.long
@pytest.mark.parametrize("left", [pytest.param(1, marks=outside_ci), MANY - 1])
async def test_a_peer_from_its_disk_stays_ready_while_it_joins(
    autojump_clock: MockClock, tmp_path: Path, left: int
) -> None:
    async with memory_mesh(1) as mesh:
        peer = await restart_alone(mesh, tmp_path)
        await peer.wait_for("orders")
        for number in range(left, MANY):
            mesh.peers[0].deregister("orders", f"peer-0-{number}")
        mesh.heal()
        await reading(peer)
        assert (peer.condition().answers, peer.condition().joined) == (True, False)
        await peer.joined()
        found = peer.lookup("orders")
        assert (len(found), found.degraded) == (left, False)


@pytest.mark.long
async def test_the_first_lookup_after_a_join_shows_a_maintenance(autojump_clock):
    async with memory_mesh(2) as mesh:
        for peer in mesh.peers:
            register(peer)
            peer.begin_maintenance()
        await mesh.agreed()
        new = await mesh.start()
        await new.joined()
        statuses = [instance.status for instance in new.lookup("orders", all=True)]
        assert statuses == ["OUT_OF_SERVICE"] * 2 * MANY
