"""A reload that changes the settings gives the keeper a new peer; keys and the instance follow."""

import os
import signal
from contextlib import ExitStack
from unittest.mock import Mock

import pytest
from real.kept_servers import LIMIT, kept_server_in
from real.needed import sampled
from real.ports import free_address
from real.processes import eventually, meanwhile

from gossamer import PeerConfig, run_in_thread
from gossamer.peers.sdk.contrib.desired_state import Spec
from gossamer.peers.sdk.contrib.keeper_link import make_hello
from gossamer.peers.sdk.contrib.kept_service import KeptService, Worker
from gossamer.peers.sdk.contrib.masters import Master, Process

pytestmark = [pytest.mark.long, pytest.mark.processes, pytest.mark.sockets]


@pytest.mark.parametrize(
    ("before", "after", "cluster", "is_kept"),
    [
        ("", "", "one", True),
        ("a", "a", "one", True),
        ("a", "ba", "one", True),
        ("a", "b", "one", False),
        ("a", "", "one", False),
        ("", "", "two", False),
    ],
)
def test_a_keepers_new_peer_has_the_keys_unless_it_is_meant_for_another_mesh(
    before, after, cluster, is_kept
):
    """The new worker has met nobody yet, and no seed responds."""
    if (process := Process.find(os.getpid())) is None:
        pytest.skip("a keeper needs /proc")
    seeds = {"a": free_address(), "b": free_address()}
    with ExitStack() as stack:

        def worker(join, **settings):
            config = PeerConfig(bind="127.0.0.1:0", join=[seeds[x] for x in join], **settings)
            peer = stack.enter_context(run_in_thread(config))
            spec = Spec("shop", {"port": 8000, "status": "UP"})
            return Worker(Mock(), make_hello(peer, Master(process), "web", spec, Mock(grace=0)))

        service = KeptService(worker(before, cluster="one"))
        service.start()
        stack.callback(service.reconciler.stop)
        former = service.reconciler.peer
        former.kv.put("color", "red")
        service.workers = ()

        service.add(worker(after, cluster=cluster, zone="west"))
        peer = service.reconciler.peer
        assert peer is not former
        assert (peer.kv.get("color") is not None) == is_kept


@pytest.fixture
def shop(tmp_path):
    with kept_server_in(tmp_path) as server:
        yield server


@pytest.mark.extras
@pytest.mark.parametrize("seeds", sampled(["none", "unreachable"], in_ci=["none"]))
def test_the_keys_of_a_lone_server_outlast_reloads(shop, seeds):
    join = [] if seeds == "none" else [free_address()]
    shop.configure(join=join)
    shop.start()
    eventually(shop.responds, LIMIT)
    shop.evaluate("peer.kv.put('color', 'red').key")
    for zone in "east", "west", None:
        shop.configure(join=join, zone=zone)
        shop.reload()
        assert shop.evaluate("peer.config.zone or None") == zone
        assert shop.evaluate("peer.kv.get('color') is not None")


@pytest.mark.extras
@pytest.mark.parametrize("how", sampled(["SIGHUP", "SIGUSR2"], in_ci=["SIGHUP"]))
def test_the_instance_follows_a_zone_that_is_added_changed_and_removed(shop, how):
    with run_in_thread(PeerConfig(bind="127.0.0.1:0")) as caller:
        join = ["{}:{}".format(*caller.address)]
        shop.configure(join=join)
        shop.start(workers=1)
        caller.wait_for("shop", timeout=LIMIT)
        master = shop.master.pid
        with meanwhile({"it is listed": lambda: caller.lookup("shop")}):
            for zone in "east", "west", None:
                shop.configure(join=join, zone=zone)
                os.kill(master, signal.Signals[how])
                eventually(lambda zone=zone: caller.find("shop", "one").zone == zone, LIMIT)
                if how == "SIGUSR2":
                    master = stop_old_master(shop, master)
        assert caller.find("shop", "one").zone is None


def stop_old_master(shop, old):
    """Stop Gunicorn's old master after SIGUSR2, and return the new one."""
    os.kill(old, signal.SIGTERM)
    eventually(lambda: old not in shop.processes() and len(shop.keepers()) == 1, LIMIT)
    # It ignores a further SIGUSR2 until it has noticed that; only then does it rename its pid file.
    eventually(lambda: not (shop.directory / "pid.2").exists(), LIMIT)
    return int((shop.directory / "pid").read_text())
