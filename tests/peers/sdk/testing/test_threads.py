"""A mesh for tests that do not run on trio: in a thread of its own, in real time."""

import asyncio
import inspect
import threading

import pytest

from gossamer import (
    BadInput,
    GossamerError,
    PeerConfig,
    Unavailable,
    run_in_thread,
    start_peer,
)
from gossamer.testing import AsyncioMesh, MemoryMesh, ThreadedMesh, asyncio_mesh, memory_mesh

# In seconds. Tests stop waiting as soon as the condition is true.
LIMIT = 60.0


@pytest.mark.long
def test_a_test_without_a_loop_has_the_same_mesh() -> None:
    """Calls that wait block the test. Crashes, pauses and cuts are the same calls."""
    before = set(threading.enumerate())  # idle workers of earlier tests may exit meanwhile
    with memory_mesh(3, profile="local") as mesh:
        one, other, third = mesh.peers
        instance = one.register("orders", port=8080)
        assert list(other.wait_for("orders", timeout=LIMIT)) == [instance]
        assert mesh.peers[0] is one

        mesh.crash(0)
        with third.watch("orders") as watch:
            assert any(not found for found in watch)
        again = mesh.restart(0)
        mesh.agreed(timeout=LIMIT)

        assert mesh.peers[0] is again is not one
        assert len(mesh.start(name="late").members()) >= 1
        assert mesh.peers[3].name == "late"
        with mesh.pause(1):
            again.register("web", port=1)
            third.wait_for("web", timeout=LIMIT)
            assert not other.lookup("web")
        other.wait_for("web", timeout=LIMIT)
        mesh.cut([0])
        mesh.heal()
        mesh.peers[3].close()
        assert not mesh.peers[3].is_running
    assert set(threading.enumerate()) <= before
    assert not third.is_running


def test_a_program_may_start_its_own_peer_on_the_network_of_a_mesh() -> None:
    """The program still calls `run_in_thread`; the test only passes the network to it."""
    with memory_mesh(2, profile="local") as mesh:
        mesh.peers[1].register("orders", port=8080)
        config = PeerConfig(name="web", join=mesh.seeds, profile="local")
        with run_in_thread(config, network=mesh.host()) as peer:
            assert peer.wait_for("orders", timeout=LIMIT)
            assert peer.address[0] != mesh.peers[0].address[0]
            peer.replicated(peer.register("web", port=1), 2, timeout=LIMIT)
        states = {each.name: each.status for each in mesh.peers[0].members()}
        assert states["web"] == "left"


@pytest.mark.long
def test_a_peer_does_not_outlive_the_network_that_it_is_on() -> None:
    """If you close the peer after the mesh, it does not hang or raise trio's cancellation."""
    with memory_mesh(1, profile="local") as mesh:
        host, spare = mesh.host(), mesh.host()
        peer = start_peer(PeerConfig(name="web", join=mesh.seeds), network=host)
    assert not peer.is_running
    peer.close()
    with pytest.raises(Unavailable, match="its network is closed"):
        start_peer(PeerConfig(name="late"), network=spare)


def test_asyncio_has_the_same_mesh() -> None:
    """Calls that wait are awaited, and the test's own loop goes on."""

    async def main() -> None:
        async with asyncio_mesh(2, profile="local") as mesh:
            one, other = mesh.peers
            one.register("orders", port=8080)
            assert await other.wait_for("orders", timeout=LIMIT)
            again = await mesh.restart(0)
            late = await mesh.start()
            await mesh.agreed(timeout=LIMIT)
            assert [peer.name for peer in mesh.peers] == ["peer-0", "peer-1", "peer-2"]
            assert mesh.peers == [again, other, late]

    asyncio.run(main())


def test_mistakes_cross_the_threads_as_they_are() -> None:
    """The errors are the same as on trio, and the mesh goes on."""
    with memory_mesh(1) as mesh:
        with pytest.raises(BadInput, match="there is no peer 7"):
            mesh.crash(7)
        with pytest.raises(ZeroDivisionError), memory_mesh(1):
            raise ZeroDivisionError
        assert mesh.peers[0].is_running


async def test_the_wrong_loop_is_told_the_right_call() -> None:
    """Each form names the right one."""
    with pytest.raises(GossamerError, match="use `async with memory_mesh`"), memory_mesh(1):
        pass
    with pytest.raises(GossamerError, match="use memory_mesh"):
        async with asyncio_mesh(1):
            pass


def test_asyncio_is_told_the_right_call() -> None:
    """The error names `asyncio_mesh`, since `memory_mesh` needs trio."""

    async def main() -> None:
        with pytest.raises(GossamerError, match="use asyncio_mesh"):
            async with memory_mesh(1):
                pass

    asyncio.run(main())


@pytest.mark.parametrize("kind", [ThreadedMesh, AsyncioMesh])
def test_no_form_lacks_what_another_has(kind: type) -> None:
    """A new method of `MemoryMesh` must be added to `MeshMethods`."""
    public = {name for name, _ in inspect.getmembers(MemoryMesh) if not name.startswith("_")}
    assert public | {"peers", "network"} <= {name for name in dir(kind) if not name.startswith("_")}
