"""A server is listed while any of its processes runs, whatever happens to its keeper."""

import os
import signal
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from importlib.util import find_spec
from pathlib import Path

import pytest
from real.kept_servers import LIMIT, kept_server_in
from real.needed import sampled
from real.ports import free_port
from real.processes import eventually, meanwhile

from gossamer import PeerConfig, run_in_thread
from gossamer.peers.runtime.settings import WebServer
from gossamer.peers.sdk.contrib.keeper_port import HeldPort, forget_predecessors
from gossamer.peers.sdk.contrib.keeper_protocol import receive, send_port
from gossamer.peers.sdk.embedding import start_peer_in

pytestmark = [pytest.mark.long, pytest.mark.processes, pytest.mark.sockets]

# A busy machine may take longer than a default suspicion to start a keeper.
PATIENT = {"suspicion_multiplier": LIMIT}


def is_open(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def status(peer, name):
    return next((member.status for member in peer.members() if member.name == name), None)


def lend(held, now):
    """Pass a new listener as a keeper does, close the original, and return its port."""
    keeper, worker = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with keeper, worker, socket.create_server(("127.0.0.1", free_port())) as listener:
        send_port(keeper, listener)
        kind, descriptor = receive(worker)
        assert kind == "port"
        assert not os.get_inheritable(descriptor)
        held.replace(descriptor, now)
        return listener.getsockname()[1]


def test_a_worker_holds_the_latest_port_and_for_a_moment_the_one_before():
    held = HeldPort()
    first, second = lend(held, now=0), lend(held, now=10)
    held.release(10.4)
    assert (is_open(first), is_open(second)) == (True, True)
    held.release(10.5)
    assert (is_open(first), is_open(second)) == (False, True)
    held.replace(None, 11)
    assert not is_open(second)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_holds_no_port():
    held = HeldPort()
    port = lend(held, now=0)
    if not (child := os.fork()):
        signal.pause()
        os._exit(0)
    try:
        held.release()
        eventually(lambda: not is_open(port), LIMIT)
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


@pytest.mark.parametrize("die", ["before it looks", "later"])
def test_a_keeper_forgets_only_its_own_dead_predecessors(die):
    with ThreadPoolExecutor() as pool, ExitStack() as stack:

        def start(name, server, join=()):
            config = PeerConfig(name=name, bind="127.0.0.1:0", join=join)
            peer = stack.enter_context(closing(start_peer_in(WebServer(server), config)))
            peer.joined(LIMIT)
            return peer

        keeper = start("web-keeper-shop-000000", 1)
        seed = ["{}:{}".format(*keeper.address)]
        former = start("web-keeper-shop-00000a", 1, seed)
        others = [
            start("web-keeper-shop-00000b", 2, seed),
            start("web-keeper-admin-00000c", 1, seed),
            start("web-0000000d", 1, seed),
        ]
        if die == "later":
            pool.submit(forget_predecessors, keeper)
        for peer in [*others, former]:
            peer.abort()
            eventually(lambda name=peer.name: status(keeper, name) in ("dead", "left"), LIMIT)
        if die == "before it looks":
            pool.submit(forget_predecessors, keeper)
        eventually(lambda: status(keeper, former.name) == "left", LIMIT)
        assert [status(keeper, peer.name) for peer in others] == ["dead"] * 3


@pytest.fixture
def caller():
    """A peer with a second one beside it, since evidence of a death needs a witness."""
    config = PeerConfig(bind="127.0.0.1:0", protocol=PATIENT)
    with run_in_thread(config.merge(name="caller")) as peer:
        seed = "{}:{}".format(*peer.address)
        with run_in_thread(config.merge(name="witness", join=[seed])):
            yield peer


@pytest.fixture
def shop(tmp_path):
    with kept_server_in(tmp_path) as server:
        yield server


def start(shop, caller, server="gunicorn", workers=2, join=(), **settings):
    seed = "{}:{}".format(*caller.address)
    shop.configure(join=[seed, *join], protocol=PATIENT, **settings)
    shop.start(server, workers)
    caller.wait_for("shop", timeout=LIMIT)
    await_held_port(shop, caller)


def keeper_port(caller):
    """Return the gossip port of the instance's owner; None while it is not listed."""
    owners = {instance.owner for instance in caller.lookup("shop")}
    return next((member.address[1] for member in caller.members() if member.name in owners), None)


def await_held_port(shop, caller):
    """Wait until a worker has a socket in common with the keeper."""

    def sockets(pid):
        links = map(os.path.realpath, Path(f"/proc/{pid}/fd").iterdir())
        return {link.partition("socket:")[2] for link in links} - {""}

    def is_held():
        (keeper,) = shop.keepers()
        return any(sockets(keeper) & sockets(pid) for pid in shop.processes().keys() - {keeper})

    eventually(is_held, LIMIT)


@pytest.mark.extras
@pytest.mark.parametrize(
    "server", sampled(["gunicorn", "uvicorn", "granian", "uwsgi"], in_ci=["gunicorn", "uvicorn"])
)
def test_a_killed_keeper_hides_no_server_and_a_killed_server_is_removed(shop, caller, server):
    if server == "granian" and find_spec(server) is None:
        pytest.skip("needs granian")
    start(shop, caller, server)
    with meanwhile({"it is listed": lambda: caller.lookup("shop") and shop.responds()}):
        for _ in range(2):
            former = caller.find("shop", "one").owner
            shop.kill_keeper()
            eventually(lambda name=former: status(caller, name) == "left", LIMIT)
    shop.kill()
    # Sooner than a suspicion could end.
    eventually(lambda: not caller.lookup("shop", all=True), LIMIT / 2)


@pytest.mark.extras
def test_the_workers_free_the_port_if_the_next_keeper_has_no_other(shop, caller):
    first = free_port(also_above=1)
    start(shop, caller, workers=1, bind=f"127.0.0.1:{first}-{first + 1}")
    former = caller.find("shop", "one").owner
    shop.kill_keeper()
    eventually(lambda: {instance.owner for instance in caller.lookup("shop")} - {former}, LIMIT)
    assert keeper_port(caller) == first + 1


@pytest.mark.extras
def test_the_next_keeper_returns_to_the_port_of_a_seed(shop, caller):
    first = free_port(also_above=1)
    seed = first + 1
    start(shop, caller, workers=1, bind=f"127.0.0.1:{first}-{seed + 8}", join=[f"127.0.0.1:{seed}"])
    assert keeper_port(caller) == seed
    shop.kill_keeper()
    eventually(lambda: keeper_port(caller) not in (None, seed), LIMIT)
    eventually(lambda: keeper_port(caller) == seed, LIMIT)


@pytest.mark.extras
def test_a_stopping_server_closes_the_port_before_its_last_request_ends(shop, caller, tmp_path):
    start(shop, caller, workers=1)
    port = keeper_port(caller)
    with ThreadPoolExecutor() as pool:
        os.mkfifo(tmp_path / "pipe")
        response = pool.submit(shop.evaluate, "open('pipe').read()")
        with (tmp_path / "pipe").open("w") as pipe:
            shop.master.terminate()
            eventually(lambda: not is_open(port), LIMIT)
            pipe.write("last")
        assert response.result() == "last"
