"""A peer in a thread, for programs that do not run on trio; on real sockets and in real time."""

import socket
import subprocess
import sys
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio
from samples.keys import key, ring

from gossamer.peers import (
    BadInput,
    ConfigError,
    Conflict,
    NotFound,
    PeerConfig,
    Unavailable,
    WaitTimeout,
    WrongLoop,
    open_peer,
    read_key_file,
    run_in_thread,
    start_peer,
    write_key_file,
)

pytestmark = pytest.mark.sockets

# In seconds. Tests stop waiting as soon as the condition is true.
LIMIT = 20.0


def settings(name: str, *seeds: str) -> PeerConfig:
    return PeerConfig(name=name, bind="127.0.0.1:0", join=seeds)


def test_two_peers_in_threads_find_each_others_instances() -> None:
    """The same calls as on trio, blocking, from any thread."""
    with run_in_thread(settings("a")) as a:
        with run_in_thread(settings("b", f"127.0.0.1:{a.address[1]}")) as b:
            b.joined(timeout=LIMIT)
            instance = a.register("orders", port=8080, id="orders-1")
            assert a.replicated(instance, peers=1, timeout=LIMIT) == ("b",)

            found = b.wait_for("orders", timeout=LIMIT)

            assert [each.id for each in found] == ["orders-1"]
            assert b.choose("orders").port == 8080
            assert b.find("orders", "orders-1").owner == "a"
            assert [member.name for member in b.members()] == ["a", "b"]
            assert b.info().name == "b"
            assert [service.name for service in b.services()] == ["orders"]
            index = b.index("orders")
            assert b.report("orders", "orders-1", "STARTING", output="warming up").status == (
                "STARTING"
            )
            b.set_status("orders", "orders-1", "DOWN")
            b.clear_status("orders", "orders-1")
            assert b.changed("orders", index, timeout=LIMIT) > index
            assert b.condition().joined
            assert b.statistics()["instances"] == 1
            assert b.is_running
            b.deregister("orders", "orders-1")
            assert not b.lookup("orders")
            assert not b.knows("orders")
            with pytest.raises(NotFound):
                b.heartbeat("orders", "orders-1")
        assert {member.name: member.status for member in a.members()}["b"] == "left"


def test_errors_cross_to_the_calling_thread() -> None:
    """The caller gets the error, and the peer goes on."""
    with run_in_thread(settings("a")) as peer:
        with pytest.raises(BadInput) as caught:
            peer.register("orders", port=0)
        assert caught.value.field == "port"
        with pytest.raises(WaitTimeout):
            peer.wait_for("orders", timeout=0)
        with pytest.raises(TimeoutError):
            peer.wait_for("orders", timeout=0)
        with pytest.raises(WaitTimeout, match="no service has changed after 0 s"):
            peer.changed(None, peer.index(None), timeout=0)
        with pytest.raises(BadInput):
            peer.join(["nonsense"])
        assert peer.register("orders", port=1).port == 1


def test_keys_are_changed_from_any_thread(tmp_path: Path) -> None:
    """The methods of `Peer.keys` block, and raise their errors in the caller."""
    mine, following = tmp_path / "mesh.key", tmp_path / "next.key"
    write_key_file(mine, ring(key(1)))
    write_key_file(following, ring(key(2)))
    with run_in_thread(PeerConfig(name="a", bind="127.0.0.1:0", key_file=mine)) as peer:
        peer.keys.add(following)
        peer.keys.use(2)
        peer.keys.remove(1)
        peer.keys.add_plain()
        with pytest.raises(Conflict):
            peer.keys.remove(2)
        assert peer.keys.list()["use"] == 2
    assert read_key_file(mine) == ring(key(2), plain=True)


def test_an_error_at_the_start_is_raised_in_the_caller() -> None:
    """A taken port is the same error as on trio, and no thread stays behind."""
    before = threading.active_count()
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]

        with (
            pytest.raises(ConfigError, match=f"port {port} is taken on 127.0.0.1"),
            run_in_thread(PeerConfig(name="a", bind=f"127.0.0.1:{port}")),
        ):
            raise AssertionError("it must not start")

    with pytest.raises(ConfigError, match="must be a PeerConfig"):
        start_peer({"name": "a"})  # type: ignore[arg-type]
    assert threading.active_count() <= before


@pytest.mark.parametrize(
    ("module", "function"),
    [("gevent.monkey", "is_module_patched"), ("eventlet.patcher", "is_monkey_patched")],
)
def test_a_program_without_threads_is_told_what_to_do(
    monkeypatch: pytest.MonkeyPatch, module: str, function: str
) -> None:
    """gevent and eventlet replace modules that a peer needs.

    The error says how to run the program.
    """
    patched: set[str] = set()
    library = SimpleNamespace(**{function: patched.__contains__})
    monkeypatch.setitem(sys.modules, module, library)
    start_peer(settings("a")).close()  # loading the library does no harm
    patched.add("select")
    with pytest.raises(WrongLoop, match="has replaced the threads of this program: run it under"):
        start_peer(settings("a"))


def test_after_its_end_lookups_answer_and_actions_refuse() -> None:
    """Calls to a peer that has ended do not hang."""
    with run_in_thread(settings("a")) as peer:
        peer.register("orders", port=1)
    assert len(peer.lookup("orders")) == 1
    assert not peer.is_running
    with pytest.raises(Unavailable):
        peer.register("orders", port=2)
    with pytest.raises(Unavailable):
        peer.wait_for("payments")


def test_an_error_of_the_block_passes_through_and_the_peer_leaves() -> None:
    """The caller gets the block's own error."""
    with pytest.raises(ZeroDivisionError), run_in_thread(settings("a")):
        raise ZeroDivisionError


async def test_four_threads_see_one_history() -> None:
    """The same index means the same answer in all threads, and an index never goes back."""
    async with open_peer(settings("a")) as peer:
        stop = threading.Event()

        def read(history: dict[int, list[tuple[int, int]]]) -> None:
            last, is_last = 0, False
            while not is_last:
                is_last = stop.is_set()
                found = peer.lookup("orders")
                assert found.index >= last
                last = found.index
                shown = [(each.port, each.weight) for each in found]
                assert history.setdefault(last, shown) == shown

        histories: list[dict[int, list[tuple[int, int]]]] = [{} for _ in range(4)]
        async with trio.open_nursery() as nursery:
            for history in histories:
                nursery.start_soon(trio.to_thread.run_sync, read, history)
            for number in range(500):
                peer.register("orders", port=1 + number % 10, weight=number)
                if number % 50 == 0:  # each turn of the loop waits for the threads
                    await trio.lowlevel.checkpoint()
            last = peer.lookup("orders")
            stop.set()

        everything = {index: shown for history in histories for index, shown in history.items()}
        for history in histories:
            assert history.items() <= everything.items()
            # The index also grows if the threads have held up the loop, which is a reason.
            assert max(history) >= last.index
            assert history[max(history)] == [(each.port, each.weight) for each in last]


def test_a_watch_in_a_thread_has_no_backlog() -> None:
    """A slow reader sees the last state; the watch ends with the peer."""
    with run_in_thread(settings("a")) as peer:
        with peer.watch("orders") as watch:
            assert len(next(watch)) == 0
            with pytest.raises(WaitTimeout, match="nothing has changed after 0 s"):
                watch.wait(timeout=0)
            for port in range(1, 11):
                peer.register("orders", port=port)
            assert len(next(watch)) == 10
        assert list(watch) == []

        seen: list[int] = []
        reading = threading.Event()

        def follow() -> None:
            for found in peer.watch("orders"):
                seen.append(len(found))
                reading.set()

        thread = threading.Thread(target=follow)
        thread.start()
        assert reading.wait(LIMIT)
    thread.join(LIMIT)
    assert seen == [10]


def test_a_started_peer_lives_until_it_is_closed() -> None:
    """`start_peer` needs no block. A second `close` has no effect."""
    before = threading.active_count()
    peer = start_peer(settings("a"))
    assert peer.register("orders", port=1).port == 1
    peer.close()
    peer.close()
    assert threading.active_count() <= before
    assert not peer.is_running
    assert len(peer.lookup("orders")) == 1


@pytest.mark.smoke
@pytest.mark.processes
def test_a_started_peer_leaves_with_the_program() -> None:
    """The peer also leaves if the program ends with an error, and writes nothing to stderr."""
    program = """
from gossamer import PeerConfig, start_peer
peer = start_peer(PeerConfig(name="b", bind="127.0.0.1:0", join=["SEED"]))
peer.joined(timeout=60)
raise SystemExit(3)
"""
    with run_in_thread(settings("a")) as peer:
        code = program.replace("SEED", f"127.0.0.1:{peer.address[1]}")
        done = subprocess.run(
            [sys.executable, "-c", code], check=False, capture_output=True, text=True
        )
        assert (done.returncode, done.stderr) == (3, "")
        assert {member.name: member.status for member in peer.members()}["b"] == "left"
