"""Envoy and gRPC find services through peers, and no call fails while these change.

The calls go on without a pause, from several threads, and each instance is a process of its own.
"""

import signal
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from functools import partial
from itertools import combinations
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import pytest
from real.lab import QUICK, open_network_lab
from real.namespaces import unavailable
from real.needed import only_all, outside_ci
from real.ports import free_address, free_port
from real.processes import GOSSAMER, Peers, RunningPeer, eventually, meanwhile
from vendors.xds_programs import ENVOY, Instance, Shop

LIMIT = 60.0
PATH = "/v1/services/orders/instances"
only_envoy = pytest.mark.parametrize("shop", ["envoy"], indirect=True)


@pytest.fixture(params=["envoy", "grpcio", pytest.param("grpc-js", marks=only_all)])
def shop(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Shop]:
    """Yield a starter of instances of `orders`, and of a program that calls them."""
    with ExitStack() as stack:
        yield Shop(request.param, tmp_path, stack)


def register(peer: RunningPeer, *instances: Instance, **fields: Any) -> None:
    """Register instances of `orders`, each with its name as id."""
    for each in instances:
        known = {"address": each.address, "port": each.port, "ttl": 600}
        peer.register("orders", each.name, **known, **fields)


def test_instances_come_and_go(peers: Peers, shop: Shop) -> None:
    """They are added, drained and deregistered; one that gets no calls any more may end."""
    xds = free_address()
    peer = peers.start("peer", "--xds", xds)
    a, b, c = shop.instances("a", "b", "c")
    register(peer, a, b)
    caller = shop.caller(xds)
    eventually(lambda: caller.hears("a", "b"), LIMIT)
    register(peer, c)
    eventually(lambda: caller.hears("a", "b", "c"), LIMIT)
    peer.ask("PUT", f"{PATH}/a/status", {"status": "OUT_OF_SERVICE"})
    eventually(lambda: caller.hears("b", "c"), LIMIT)
    peer.ask("DELETE", f"{PATH}/a/status")
    eventually(lambda: caller.hears("a", "b", "c"), LIMIT)
    peer.ask("DELETE", f"{PATH}/a?drain=10")
    peer.ask("DELETE", f"{PATH}/b")
    eventually(lambda: caller.hears("c"), LIMIT)
    a.kill()
    b.kill()
    assert caller.end() == ([], [])


@outside_ci
def test_an_instance_that_fails_every_call_is_ejected(peers: Peers, shop: Shop) -> None:
    xds = free_address()
    register(peers.start("peer", "--xds", xds), *shop.instances("a", "b", "broken"))
    caller = shop.caller(xds)
    eventually(lambda: "broken" in caller.output.read_text(), LIMIT)
    eventually(lambda: caller.hears("a", "b"), LIMIT)


@outside_ci
@pytest.mark.parametrize("shop", ["grpcio"], indirect=True)
def test_grpc_keeps_two_of_three_servers_that_find_nothing(peers: Peers, shop: Shop) -> None:
    xds, names = free_address(), ["empty-1", "empty-2", "empty-3"]
    register(peers.start("peer", "--xds", xds), *shop.instances(*names))
    caller, results = shop.caller(xds), [f"failed: NOT_FOUND: {name}" for name in names]
    eventually(lambda: caller.hears(*results), LIMIT)
    # All three are ejected at the same moment, as far as the limit allows.
    eventually(lambda: not caller.hears(*results), LIMIT)
    eventually(lambda: any(caller.hears(*pair) for pair in combinations(results, 2)), 4)


@outside_ci
def test_calls_leave_a_marked_instance_until_most_are_marked(peers: Peers, shop: Shop) -> None:
    xds = free_address()
    peer = peers.start("peer", "--xds", xds)
    register(peer, *shop.instances("a", "b", "c"))
    caller = shop.caller(xds)
    eventually(lambda: caller.hears("a", "b", "c"), LIMIT)
    for name, serving in ("c", "ab"), ("a", "ab"), ("b", "abc"):
        assert peer.ask("PUT", f"{PATH}/{name}/failing", {"expires": 600})[0] == 200
        eventually(lambda serving=serving: caller.hears(*serving), LIMIT)
    peer.ask("DELETE", f"{PATH}/a/failing")
    peer.ask("DELETE", f"{PATH}/c/failing")
    eventually(lambda: caller.hears("a", "c"), LIMIT)
    assert caller.end() == ([], [])


def test_a_canary_comes_and_goes(peers: Peers, shop: Shop) -> None:
    """No call fails while its share changes; the others get all calls before it has an instance."""
    xds, key = free_address(), "gossamer/traffic/orders"
    peer = peers.start("peer", "--xds", xds)
    old, new = shop.instances("old", "new")
    register(peer, old)
    caller = shop.caller(xds)
    eventually(lambda: caller.hears("old"), LIMIT)
    peer.ask("POST", "/v1/kv", {"values": {key: 'canary = "v2 100%"'}})
    register(peer, new, tags=["v2"])
    eventually(lambda: caller.hears("new"), LIMIT)
    peer.ask("POST", "/v1/kv", {"values": {key: 'canary = "v2 50%"'}})
    eventually(lambda: caller.hears("old", "new"), LIMIT)
    peer.ask("POST", "/v1/kv", {"values": {key: 'canary = "v2 0%"'}})
    eventually(lambda: caller.hears("old"), LIMIT)
    peer.ask("POST", "/v1/kv", {"values": {key: "none"}})
    eventually(lambda: caller.hears("old", "new"), LIMIT)
    assert caller.end() == ([], [])


def test_an_instance_is_killed(peers: Peers, shop: Shop) -> None:
    """Envoy repeats the calls that were under way; a program with gRPC has to do that itself."""
    xds = free_address()
    peer = peers.start("peer", "--xds", xds)
    a, b = shop.instances("a", "b")
    register(peer, a, b)
    caller = shop.caller(xds)
    eventually(lambda: caller.hears("a", "b"), LIMIT)
    a.kill()
    eventually(lambda: caller.hears("b"), LIMIT)
    failed, again = caller.end()
    assert not failed
    assert not again or shop.kind != "envoy"


@pytest.mark.parametrize(
    "how",
    [
        pytest.param(signal.SIGTERM, id="stopped", marks=only_all),
        pytest.param(signal.SIGKILL, id="killed"),
    ],
)
def test_the_only_peer_restarts(peers: Peers, shop: Shop, how: signal.Signals) -> None:
    """A client keeps what it knows, also the instances of this peer, and then hears the news."""
    xds, gossip = free_address(), free_address()
    other = peers.start("other")
    start = partial(peers.start, "own", "--xds", xds, "--join", other.gossip, bind=gossip)
    own = start()
    a, b, c = shop.instances("a", "b", "c")
    register(own, a, b)
    eventually(lambda: other.lookup("orders") == {"a", "b"}, LIMIT)
    caller = shop.caller(xds)
    eventually(lambda: caller.hears("a", "b"), LIMIT)
    own.signal(how)
    own.wait()
    register(other, c)
    start()
    eventually(lambda: caller.hears("a", "b", "c"), LIMIT)
    assert caller.end() == ([], [])


@outside_ci
def test_a_peer_restarts_without_others(peers: Peers, shop: Shop) -> None:
    """It lists no service until one registers again, but takes nothing away."""
    xds = free_address()
    start = partial(peers.start, "peer", "--xds", xds, bind=free_address())
    peer = start()
    a, b = shop.instances("a", "b")
    register(peer, a)
    caller = shop.caller(xds)
    eventually(lambda: caller.hears("a"), LIMIT)
    peer.kill()
    peer = start()
    eventually(lambda: peer.info()["counters"]["xds_clients"], LIMIT)
    before = caller.count()
    eventually(lambda: caller.count() > before + 100, LIMIT)
    register(peer, b)
    eventually(lambda: caller.hears("b"), LIMIT)
    assert caller.end() == ([], [])


@only_envoy
def test_a_request_without_a_service_is_refused(peers: Peers, shop: Shop) -> None:
    """Envoy would call itself again and again, since the request is for its own address."""
    xds = free_address()
    peer = peers.start("peer", "--xds", xds)
    (a,) = shop.instances("a")
    register(peer, a)
    caller = shop.caller(xds)
    eventually(lambda: caller.hears("a"), LIMIT)
    with pytest.raises(HTTPError, match="404") as refused:
        urllib.request.urlopen(f"http://{shop.envoy}/", timeout=10)
    with refused.value as response:
        assert "Call a service by its name" in response.read().decode()
    caller.end()


@only_envoy
def test_envoy_goes_to_the_next_peer(peers: Peers, shop: Shop) -> None:
    """It hears the news although the peer that it used is gone."""
    addresses = [free_address(), free_address()]
    first = peers.start("first", "--xds", addresses[0])
    a, b = shop.instances("a", "b")
    register(first, a)
    caller = shop.caller(*addresses)
    eventually(lambda: caller.hears("a"), LIMIT)
    second = peers.start("second", "--xds", addresses[1], "--join", first.gossip)
    register(second, b)
    eventually(lambda: caller.hears("a", "b"), LIMIT)
    first.kill()
    second.ask("DELETE", f"{PATH}/a")
    eventually(lambda: caller.hears("b"), LIMIT)
    assert caller.end() == ([], [])


@only_envoy
def test_calls_leave_a_zone_that_fails(peers: Peers, shop: Shop) -> None:
    """A request that fails in the own zone is repeated in another one."""
    xds = free_address()
    peer = peers.start("peer", "--xds", xds)
    *near, far = shop.instances("near-1", "near-2", "far")
    register(peer, *near, zone="z1")
    register(peer, far, zone="z2")
    caller = shop.caller(xds, zone="z1")
    eventually(lambda: caller.hears("near-1", "near-2"), LIMIT)
    for each in near:
        each.kill()
    eventually(lambda: caller.hears("far"), LIMIT)
    assert caller.end() == ([], [])


@pytest.mark.skipif(unavailable() is not None, reason=str(unavailable()))
def test_the_mesh_is_cut(shop: Shop, tmp_path: Path) -> None:
    """Instances whose peer is behind the partition stay, and get calls if there are no others."""
    with open_network_lab(tmp_path, QUICK) as lab:
        here, there, outside = lab.hosts(3)
        xds = f"{here.address}:15010"
        near = here.peer("near", "--xds", xds)
        far = there.peer("far", "--join", here.seed)
        shop.move(outside)
        a, b, c = shop.instances("a", "b", "c")
        register(near, a)
        register(far, b)
        eventually(lambda: near.lookup("orders") == far.lookup("orders") == {"a", "b"}, LIMIT)
        caller = shop.caller(xds)
        eventually(lambda: caller.hears("a", "b"), LIMIT)
        lab.cut([here], [there])
        eventually(lambda: near.members("dead") and far.members("dead"), LIMIT)
        register(far, c)
        near.ask("PUT", f"{PATH}/a/status", {"status": "OUT_OF_SERVICE"})
        eventually(lambda: caller.hears("b"), LIMIT)
        near.ask("DELETE", f"{PATH}/a/status")
        lab.heal()
        eventually(lambda: caller.hears("a", "b", "c"), LIMIT)
        assert caller.end() == ([], [])


def test_programs_with_sidecars_call_each_other(peers: Peers, tmp_path: Path) -> None:
    """`gossamer sidecar` needs no setting of the programs but their port."""
    hub = peers.start("hub")
    outbound = free_port()

    def sidecar(service: str, at: int) -> subprocess.Popen[bytes]:
        port = free_port()
        flags = ["--bind", "127.0.0.1:0", "--join", hub.gossip, "--inbound", "127.0.0.1:0"]
        flags += ["--outbound", f"127.0.0.1:{at}", "--envoy", str(ENVOY), "--check-tcp"]
        server = [sys.executable, "-m", "http.server", str(port), "--bind", "127.0.0.1"]
        command = [*GOSSAMER, "sidecar", service, "--port", str(port), *flags, "--", *server]
        folder = tmp_path / service
        folder.mkdir()
        (folder / "name").write_text(service)
        return subprocess.Popen(command, cwd=folder)

    running = {"orders": sidecar("orders", outbound), "bills": sidecar("bills", free_port())}
    try:
        eventually(lambda: hub.lookup("orders") and hub.lookup("bills"), 2 * LIMIT)
        proxy = urllib.request.ProxyHandler({"http": f"http://127.0.0.1:{outbound}"})
        opener = urllib.request.build_opener(proxy)

        def answers(service: str) -> bool:
            with suppress(OSError), opener.open(f"http://{service}/name", timeout=5) as answer:
                return bool(answer.read().decode() == service)
            return False

        for service in running:
            eventually(partial(answers, service), LIMIT)
        with meanwhile({"others are still found": lambda: bool(hub.lookup("orders"))}):
            running["bills"].terminate()
            running["bills"].wait(20)
        assert not hub.lookup("bills")
    finally:
        for each in running.values():
            each.terminate()
            each.wait(20)
