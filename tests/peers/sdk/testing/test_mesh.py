"""`memory_mesh`: whole peers that you start, cut off, crash and stop in your tests."""

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import alive, ids, schedule_by_seed, status, until

from gossamer import BadInput, Lookup, Peer
from gossamer.testing import memory_mesh


@pytest.fixture(autouse=True)
def _scheduling(monkeypatch: pytest.MonkeyPatch) -> None:
    schedule_by_seed(monkeypatch, 1)


async def test_the_peers_of_a_mesh_know_each_other_when_it_opens(autojump_clock: MockClock) -> None:
    """All peers have joined when the block begins, and are named by their index."""
    async with memory_mesh(4) as mesh:
        assert [peer.name for peer in mesh.peers] == ["peer-0", "peer-1", "peer-2", "peer-3"]
        assert all(alive(peer) == 4 for peer in mesh.peers)
        instance = mesh.peers[3].register("orders", port=8080)

        await mesh.agreed()

        assert all(ids(peer, "orders") == [instance.id] for peer in mesh.peers)
    assert not any(peer.is_running for peer in mesh.peers)


async def test_it_runs_on_the_real_clock_too() -> None:
    """A test without a virtual clock only takes longer."""
    async with memory_mesh(2, profile="local") as mesh:
        mesh.peers[0].register("orders", port=8080)
        with trio.fail_after(30):
            await mesh.peers[1].wait_for("orders")


@pytest.mark.long
async def test_a_partition_lasts_until_it_is_healed(autojump_clock: MockClock) -> None:
    """Each side goes on by itself. Afterwards all peers have the instances of both."""
    async with memory_mesh(4) as mesh:
        mesh.cut([0, 1], [2, 3])
        near, far = mesh.peers[1].register("near", port=1), mesh.peers[2].register("far", port=2)
        await trio.sleep(30)
        assert ids(mesh.peers[0], "near") == [near.id]
        assert ids(mesh.peers[3], "near") == ids(mesh.peers[0], "far") == []

        mesh.heal()
        await mesh.agreed()

        assert ids(mesh.peers[3], "near") == [near.id]
        assert ids(mesh.peers[0], "far") == [far.id]


@pytest.mark.long
async def test_a_single_group_is_cut_off_from_all_others(autojump_clock: MockClock) -> None:
    """You need not list all other peers."""
    async with memory_mesh(3) as mesh:
        mesh.cut([-1])
        await until(lambda: status(mesh.peers[0], "peer-2") == "dead", 60)
        assert alive(mesh.peers[1]) == 2
        assert mesh.peers[2].lookup("orders").degraded


async def test_a_crashed_peer_says_nothing_and_may_come_back(autojump_clock: MockClock) -> None:
    """The other peers detect the crash within a second, and accept the restarted peer."""
    async with memory_mesh(3) as mesh:
        mesh.peers[1].register("orders", port=8080)
        await mesh.agreed()

        mesh.crash(1)

        assert ids(mesh.peers[0], "orders")
        assert await until(lambda: not ids(mesh.peers[0], "orders"), 5) < 1
        assert status(mesh.peers[0], "peer-1") == "dead"
        former = mesh.peers[1]
        again = await mesh.restart(1)
        await mesh.agreed()
        assert again is mesh.peers[1] is not former
        assert again.name == "peer-1"
        assert alive(mesh.peers[0]) == 3


async def test_the_first_peer_finds_the_others_after_a_restart(autojump_clock: MockClock) -> None:
    """The first peer started the mesh without a seed, but starts no second one after a restart."""
    async with memory_mesh(3) as mesh:
        await mesh.restart(0)
        await mesh.agreed()
        assert all(alive(peer) == 3 for peer in mesh.peers)


@pytest.mark.long
async def test_a_paused_peer_goes_on_where_it_stopped(autojump_clock: MockClock) -> None:
    """A paused peer behaves like a suspended process: others declare it dead.

    It suspects none of them.
    Afterwards all recover.
    """
    async with memory_mesh(4) as mesh:
        mesh.peers[2].register("orders", port=8080)
        await mesh.agreed()
        incarnations = [mesh.peers[each].info().incarnation for each in (0, 1, 3)]
        with mesh.pause(2):
            await until(lambda: not ids(mesh.peers[0], "orders"), 60)
            late = mesh.peers[0].register("late", port=1)
            await trio.sleep(60)
            assert alive(mesh.peers[2]) == 4
            assert ids(mesh.peers[2], "late") == []
        await mesh.agreed()
        assert ids(mesh.peers[2], "late") == [late.id]
        assert ids(mesh.peers[0], "orders")
        # No peer had to refute a suspicion.
        assert [mesh.peers[each].info().incarnation for each in (0, 1, 3)] == incarnations


async def test_a_pause_may_also_end_by_resume(autojump_clock: MockClock) -> None:
    """`resume` ends a pause without a block.

    Repeated calls of `pause` and `resume` have no effect.
    """
    async with memory_mesh(2) as mesh:
        mesh.pause(1)
        mesh.pause(1)
        mesh.peers[0].register("orders", port=1)
        await trio.sleep(1)
        assert not mesh.peers[1].lookup("orders")
        mesh.resume(1)
        mesh.resume(1)
        await mesh.agreed()
        assert mesh.peers[1].lookup("orders")


async def test_a_paused_peer_can_crash(autojump_clock: MockClock) -> None:
    """A paused peer does not delay the end of the block."""
    async with memory_mesh(3) as mesh:
        mesh.pause(1)
        mesh.crash(1)
        await mesh.peers[1].left()
        mesh.pause(2)


async def test_more_peers_may_join_with_settings_of_their_own(autojump_clock: MockClock) -> None:
    """New peers have the settings of the mesh, and you can change them for one peer."""
    async with memory_mesh(1, zone="here") as mesh:
        peer = await mesh.start(name="web", zone="there")
        await mesh.agreed()
        members = {each.name: each.zone for each in mesh.peers[0].members()}
        assert members == {"peer-0": "here", "web": "there"}
        assert mesh.peers[1] is peer


async def test_a_failed_assertion_arrives_as_it_is(autojump_clock: MockClock) -> None:
    """pytest handles exceptions by their class, so they are not wrapped in an exception group."""
    with pytest.raises(ZeroDivisionError):
        async with memory_mesh(2):
            raise ZeroDivisionError
    with pytest.raises(pytest.skip.Exception):
        async with memory_mesh(2):
            pytest.skip("not today")


async def test_a_mesh_can_be_cancelled(autojump_clock: MockClock) -> None:
    """A timeout ends the test."""
    with trio.move_on_after(1) as scope:
        async with memory_mesh(2):
            await trio.sleep_forever()
    assert scope.cancelled_caught


@pytest.mark.parametrize("peers", [-1, 257, 2.5, True])
def test_a_mesh_has_a_limit(peers: int) -> None:
    """Each peer is a complete one, so a typing error must not start a million."""
    with pytest.raises(BadInput, match="from 0 to 256"):
        memory_mesh(peers)


async def test_mistakes_name_the_remedy(autojump_clock: MockClock) -> None:
    """The cases are an unknown peer, and cuts that separate nothing."""
    async with memory_mesh(2) as mesh:
        with pytest.raises(BadInput, match="there is no peer 2: this mesh has 2"):
            mesh.crash(2)
        for no_index in (mesh.peers[1], "peer-1"):
            with pytest.raises(BadInput, match="the peer's index"):
                mesh.crash(no_index)
        with pytest.raises(BadInput, match="a list of indexes"):
            mesh.cut(0, 1)
        nothing: list[list[list[int]]] = [[], [[]], [[0, 1]], [[0], []]]
        for groups in nothing:
            with pytest.raises(BadInput, match="needs two sides"):
                mesh.cut(*groups)
        with pytest.raises(BadInput, match="two groups"):
            mesh.cut([0, 1], [1])
        assert all(peer.is_running for peer in mesh.peers)


async def test_the_same_seed_gives_the_same_run(autojump_clock: MockClock) -> None:
    """A failure in virtual time can be repeated with the same seed."""

    async def run() -> list[object]:
        async with memory_mesh(3, seed=5) as mesh:
            began = trio.current_time()
            mesh.crash(2)
            found: Peer = mesh.peers[0]
            await until(lambda: status(found, "peer-2") == "dead", 60)
            return [round(trio.current_time() - began, 6), found.statistics()["datagrams_sent"]]

    assert await run() == await run()


@pytest.mark.long
async def test_a_paused_peer_doubts_its_answers(autojump_clock: MockClock) -> None:
    """As after SIGSTOP, it has missed the changes of other peers."""
    async with memory_mesh(3) as mesh:
        instance = mesh.peers[0].register("orders", port=1)
        await mesh.peers[1].wait_for("orders")
        with mesh.pause(1):
            mesh.peers[0].deregister("orders", instance.id)
            await trio.sleep(8)
            found = mesh.peers[1].lookup("orders")
            assert [[each.port for each in found], codes(found)] == [[1], ["stalled"]]
            assert codes(mesh.peers[0].lookup("orders")) == []
        # The first answer after the pause, before any datagram could arrive.
        assert codes(mesh.peers[1].lookup("orders")) == ["overloaded"]
        await trio.sleep(31)
        found = mesh.peers[1].lookup("orders")
        assert [list(found), codes(found)] == [[], []]


def codes(found: Lookup) -> list[str]:
    return [each.code for each in found.reasons]
