"""When the keeper moves to a seed's port; `tests/lab/test_ways.py` moves that of a real server."""

import os
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from real.ports import free_port
from real.processes import eventually

from gossamer import ConfigError, PeerConfig, ThreadedPeer, run_in_thread
from gossamer.peers.model import Drain, Selector
from gossamer.peers.sdk.contrib import seed_port
from gossamer.peers.sdk.contrib.desired_state import Spec
from gossamer.peers.sdk.contrib.keeper_link import make_hello
from gossamer.peers.sdk.contrib.kept_service import KeptService, Worker
from gossamer.peers.sdk.contrib.masters import Master, Process
from gossamer.peers.sdk.contrib.seed_port import SeedPortWatch


@pytest.mark.parametrize(
    ("seconds", "attempts"),
    [("..VVV..", []), ("VVV.VVV.VVV", []), (".VVVVV..", [5]), ("VVVVVVVVVV", [4, 9])],
)
def test_only_a_port_that_stays_vacant_is_tried(seconds, attempts):
    def move(port):
        tried.append(now)
        raise ConfigError("bind", f"{port} is taken")

    tried = []
    watch = SeedPortWatch(lambda: 7941 if seconds[now] == "V" else None, move)
    for now in range(len(seconds)):
        watch.step(now)
    assert tried == attempts


def test_the_watch_outlasts_a_drain_and_then_moves(monkeypatch):
    def sleep(seconds):
        clock.now += seconds

    def move(_port):
        moves.append(clock.now)

    clock, moves = SimpleNamespace(now=0.0, sleep=sleep, monotonic=lambda: clock.now), []
    monkeypatch.setattr(seed_port, "time", clock)
    watch = SeedPortWatch(lambda: None if moves else 7941, move, lambda: clock.now < 600)
    before = set(threading.enumerate())
    watch.watch()
    for thread in set(threading.enumerate()) - before:
        thread.join()
    assert moves == [600]


@pytest.fixture
def server():
    """A worker's peer, and the service in the keeper."""
    if (process := Process.find(os.getpid())) is None:
        pytest.skip("a keeper needs /proc")
    with run_in_thread(PeerConfig(bind="127.0.0.1:0")) as worker:
        spec = Spec("shop", {"port": 8000, "status": "UP"})
        hello = make_hello(worker, Master(process), "web", spec, Mock(grace=0))
        service = KeptService(Worker(Mock(), hello))
        service.start()
        try:
            worker.wait_for("shop", timeout=30)
            yield worker, service
        finally:
            service.reconciler.stop()


@pytest.mark.sockets
def test_the_instance_stays_listed_through_a_move(server):
    worker, service = server
    former, port = service.reconciler.peer, free_port()
    with worker.watch("shop") as lookups:
        service._move_to(port)
        for lookup in lookups:
            [instance] = lookup
            if instance.owner != former.name:
                break
    assert service.reconciler.peer.address == ("127.0.0.1", port)
    assert not former.is_running


@pytest.mark.sockets
def test_a_drained_keeper_keeps_its_name(server):
    worker, service = server
    former = service.reconciler.peer
    drain = Selector("member", former.name).key
    former.kv.put(drain, Drain.encode("repair"))
    eventually(lambda: not worker.lookup("shop"), 30)
    service._move_to(free_port())
    assert service.reconciler.peer is former

    former.kv.delete(drain)
    service._move_to(free_port())
    assert service.reconciler.peer is not former


@pytest.mark.sockets
def test_a_stop_does_not_wait_for_a_move(server, monkeypatch):
    def join_slowly(peer, timeout):
        joining.append(peer)
        assert stopped.wait(timeout)

    worker, service = server
    joining, stopped = [], threading.Event()
    monkeypatch.setattr(ThreadedPeer, "joined", join_slowly)
    with ThreadPoolExecutor() as pool:
        move = pool.submit(service._move_to, free_port())
        eventually(lambda: joining, 30)
        service.reconciler.stop()
        stopped.set()
        move.result()
    assert not joining[0].is_running
    eventually(lambda: not worker.lookup("shop"), 30)


@pytest.mark.sockets
def test_a_keeper_of_0_17_knows_all_settings_of_a_hello(server):
    hello = server[1].hello
    assert (len(hello), len(hello.master)) == (14, 6)
    assert hello.settings.keys() == {
        *("advertise", "bind", "join", "bootstrap_wait", "cluster", "zone", "key_file"),
        *("profile", "protocol", "registry", "allow_scripts", "dns_recursor"),
    }
