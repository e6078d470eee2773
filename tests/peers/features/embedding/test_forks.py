"""A peer in a process that forks, and its copy in the child."""

import subprocess
import sys
from textwrap import dedent

import pytest

pytestmark = pytest.mark.processes

# In seconds. Tests stop waiting as soon as the condition is true.
LIMIT = 60.0

# Each program has two peers: `a`, whose process forks, and `b`, which watches the status of `a`.
THREADS = """
import os, signal, socket, sys, traceback
from gossamer import PeerConfig, Unavailable, run_in_thread, start_peer

def settings(name, *seeds):
    return PeerConfig(name=name, bind="127.0.0.1:0", http="127.0.0.1:0", join=seeds)

def check_copy(peer):
    found = peer.lookup("orders")
    assert [each.port for each in found] == [1], found
    answers = [found, peer.lookup("orders", tag="x"), peer.lookup("x"), peer.condition()]
    for answer in (*answers, peer.info(), peer.members(), peer.services(), peer.kv):
        assert answer.degraded and answer.reasons[-1].code == "forked", answer
    assert not peer.is_running
    peer.choose("orders")
    for call in (
        lambda: peer.register("orders", port=2), lambda: peer.deregister("orders", "x"),
        lambda: peer.wait_for("payments"), lambda: peer.joined(),
        lambda: peer.join(["127.0.0.1:1"]), lambda: peer.watch("orders"),
    ):
        try:
            call()
        except Unavailable as error:
            assert "open a peer after the fork" in str(error), error
        else:
            raise AssertionError(call)
    peer.drain(grace=30)
    peer.leave()

# For children that are forked from within an event loop, and must not go back to it.
def end_with(check, peer):
    try:
        check(peer)
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)

def end_of(child):
    _, status = os.waitpid(child, 0)
    assert os.waitstatus_to_exitcode(status) == 0, status

def check_original(a, b):
    a.register("payments", port=3)
    b.wait_for("payments", timeout=30)
    assert {each.name: each.status for each in b.members()} == {"a": "alive", "b": "alive"}
"""


def run(program: str, *, prologue: str = THREADS) -> str:
    """Run a program in a process of its own, and return its stderr."""
    done = subprocess.run(
        [sys.executable, "-W", "ignore::DeprecationWarning", "-c", prologue + dedent(program)],
        capture_output=True,
        text=True,
        timeout=LIMIT,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stderr


def test_a_forked_copy_answers_and_refuses() -> None:
    """In the child, lookups are marked as old, and actions raise an error that says what to do.

    The parent's peer goes on. The child ends as any program does: it leaves its blocks and runs its
    exit functions.
    """
    errors = run("""
        with run_in_thread(settings("a")) as a:
            b = start_peer(settings("b", f"127.0.0.1:{a.address[1]}"))
            b.joined()
            a.register("orders", port=1)
            child = os.fork()
            if child == 0:
                check_copy(a)
                sys.exit()
            end_of(child)
            check_original(a, b)
    """)
    assert errors == ""


def test_a_forked_process_opens_a_peer_of_its_own() -> None:
    """The child can do what the error says: it opens a peer with a name of its own."""
    run("""
        a = start_peer(settings("a"))
        a.register("orders", port=1)
        child = os.fork()
        if child == 0:
            with run_in_thread(settings("b", f"127.0.0.1:{a.address[1]}")) as b:
                b.wait_for("orders", timeout=30)
            sys.exit()
        end_of(child)
        assert {each.name: each.status for each in a.members()} == {"a": "alive", "b": "left"}
    """)


@pytest.mark.long
def test_a_peer_on_asyncio_is_copied_alike() -> None:
    """In the child, waiting on a new event loop raises the same error."""
    run("""
        import asyncio
        import gossamer.asyncio

        async def main():
            async with gossamer.asyncio.open_peer(settings("a")) as a:
                a.register("orders", port=1)
                child = os.fork()
                if child == 0:
                    end_with(check, a)
                await asyncio.to_thread(end_of, child)
                a.register("payments", port=1)
                assert len(await a.wait_for("payments")) == 1

        def check(a):
            assert a.lookup("orders").degraded
            try:
                asyncio.run(a.wait_for("orders"))
            except Unavailable as error:
                assert "open a peer after the fork" in str(error)
            else:
                raise AssertionError

        asyncio.run(main())
    """)


def test_a_forked_process_keeps_no_port_and_no_directory() -> None:
    """The parent's peer can close and start again while a forked worker still runs."""
    run("""
        import tempfile
        directory = tempfile.mkdtemp()
        a = start_peer(settings("a").merge(data_dir=directory))
        client = socket.create_connection(a.http_address)
        client.sendall(b"GET /health/live HTTP/1.1\\r\\nHost: a\\r\\n\\r\\n")
        assert client.recv(9999)
        child = os.fork()
        if child == 0:
            signal.pause()
        gossip, http = a.address[1], a.http_address[1]
        a.close()
        assert client.recv(9999) == b""
        start_peer(PeerConfig(
            name="a", bind=f"127.0.0.1:{gossip}", http=f"127.0.0.1:{http}", data_dir=directory
        )).close()
        os.kill(child, signal.SIGTERM)
    """)


@pytest.mark.long
def test_a_peer_on_trio_is_copied_alike() -> None:
    """In the child, actions and waits raise the error before they touch the parent's trio loop."""
    errors = run("""
        import trio
        from gossamer import open_peer

        async def main():
            async with open_peer(settings("a")) as a:
                seed = f"127.0.0.1:{a.address[1]}"
                b = await trio.to_thread.run_sync(start_peer, settings("b", seed))
                a.register("orders", port=1)
                child = os.fork()
                if child == 0:
                    end_with(check, a)
                await trio.to_thread.run_sync(end_of, child)
                a.register("payments", port=1)
                await trio.to_thread.run_sync(b.wait_for, "payments")
                assert {each.name: each.status for each in a.members()}["b"] == "alive"

        def check(a):
            assert a.lookup("orders").degraded
            for call in (lambda: a.register("orders", port=2), lambda: a.heartbeat("orders", "x")):
                try:
                    call()
                except Unavailable as error:
                    assert "open a peer after the fork" in str(error), error
                else:
                    raise AssertionError(call)
            for waiting in (a.joined(), a.wait_for("x"), a.changed("x", 0), a.join(["[::1]:1"])):
                try:
                    waiting.send(None)
                except Unavailable as error:
                    assert "open a peer after the fork" in str(error), error
                else:
                    raise AssertionError(waiting)
            with run_in_thread(settings("c")) as c:
                c.register("orders", port=1)

        trio.run(main)
    """)
    assert errors == ""
