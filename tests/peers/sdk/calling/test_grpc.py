"""Which instances a gRPC channel by name calls, and what it does without any."""

import asyncio
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from random import Random

import pytest

pytest.importorskip("grpc")

import grpc
from real.forking import run_program
from real.grpc_services import KINDS, LIMIT, RETRYING, Caller, Stub, grpc_services, method_config
from real.ports import free_address, free_port
from real.processes import eventually
from samples.certificates import identity
from samples.keys import key, ring

from gossamer import BadInput, Lookup, NoInstanceError, PeerConfig, run_in_thread
from gossamer.client import attach
from gossamer.contrib.asgi import lifespan
from gossamer.contrib.grpc import async_channel, channel
from gossamer.peers.model.balancer_hooks import HasHooks, Hooks
from gossamer.peers.runtime.encryption import write_key_file
from gossamer.peers.sdk.calling.grpc_targets import Resolver
from gossamer.testing import make_instance, memory_mesh

pytestmark = [pytest.mark.extras, pytest.mark.sockets]

RULES = "gossamer/traffic/stock"


@pytest.fixture
def start():
    with grpc_services() as start:
        yield start


@pytest.fixture
def serve(peer, register, start):
    """Start a server, and register it with these fields."""

    def serve(name, **fields):
        register("stock", server := start(name), **fields)
        return server

    yield serve
    peer.kv.delete(RULES)


@pytest.fixture(params=["sync", "aio"])
def connect(request, peer):
    with ExitStack() as stack:

        def connect(handle=peer, *args, **kwargs):
            return stack.enter_context(closing(Caller(request.param, handle, *args, **kwargs)))

        yield connect


class Listed(HasHooks):
    """A user's stand-in for a peer; it counts lookups."""

    def __init__(self, *instances):
        self.lookups = 0
        self.show(*instances)

    def show(self, *instances):
        """Each is an address, its IP address, and a port."""
        self._lookup = Lookup(
            "stock", [make_instance("stock", address=a, ip=ip, port=p) for a, ip, p in instances]
        )

    def lookup(self, service):
        self.lookups += 1
        return self._lookup

    def wait_for_polls(self):
        enough = self.lookups + 5
        eventually(lambda: self.lookups >= enough, LIMIT)

    @property
    def _balancer_hooks(self):
        return Hooks(self, new_rng=lambda: Random(1))


def at(server):
    return server.host, server.host, server.port


def test_making_a_channel_and_a_stub_uses_no_peer_and_no_loop():
    handle = lifespan(PeerConfig(bind="127.0.0.1:0"), "shop", port=80).peer
    listed, threads = Listed(), set(threading.enumerate())
    for make in channel, async_channel:
        Stub(make(handle, "stock"))
        Stub(make(listed, "stock"))
    assert listed.lookups == 0
    assert set(threading.enumerate()) <= threads


@pytest.mark.parametrize(
    "wrong",
    [
        {"port": 50051}, {"port": ""}, {"subset": 0}, {"tag": 5}, {"metadata": [("who", "ann")]},
        {"service": ""}, {"handle": "127.0.0.1:1"}, {"options": {"grpc.enable_retries": 1}},
        {"credentials": b"pem"},
    ],
    ids=str,
)  # fmt: skip
def test_a_wrong_argument_is_refused_at_once(connect, wrong):
    with pytest.raises(BadInput) as raised:
        connect(**wrong)
    assert raised.value.field == min(wrong).replace("handle", "peer")


@pytest.mark.parametrize("name", ["policy", "zone", "retries", "eject_after"])
def test_it_lacks_the_balancing_of_http_clients(connect, name):
    with pytest.raises(TypeError, match=name):
        connect(**{name: 1})


def test_calls_follow_health_marks_and_weight_zero(peer, serve, connect):
    serve("a"), serve("b", weight=1000), serve("c", weight=0), serve("d", status="DOWN")
    stock = connect()
    stock.reaches("ab")
    peer.mark_failing("stock", "a", "no database", requests="all", expires=60)
    stock.reaches("b")
    peer.deregister("stock", "a"), peer.deregister("stock", "b")
    stock.reaches("c")


def test_arguments_select_instances(peer, serve, connect):
    serve("a", tags=["blue"]), serve("b", metadata={"shard": "2"})
    serve("c", namespace="staging")
    connect(tag=iter(["blue"])).reaches("a")
    connect(metadata={"shard": "2"}).reaches("b")
    connect(namespace="staging").reaches("c")
    connect(peer, "staging/stock").reaches("c")
    few = connect(subset=1)
    few.reaches(few.call()[0])


@pytest.mark.parametrize("name", ["Stock_v1.api", "库存", "a:b@c"])
def test_any_name_of_a_service_works(peer, register, start, connect, name):
    register(name, start("a"))
    assert connect(peer, name).call() == "a:"


def test_a_canary_gets_its_share_over_lasting_connections(peer, serve, connect, monkeypatch):
    seeded = peer._balancer_hooks._replace(new_rng=lambda: Random(1))
    monkeypatch.setattr(peer, "_balancer_hooks", seeded)
    serve("a"), serve("b")
    canary = serve("c", tags=["v2"])
    peer.kv.put(RULES, 'canary = "v2 5%"')
    stock = connect()
    assert len({stock.call("peer") for _ in range(200)}) <= 3
    assert 3 <= len(canary.requests) <= 20


def test_a_dead_lone_canary_fails_its_share_unless_calls_wait(peer, serve, connect):
    serve("a"), serve("c", tags=["v2"]).stop()
    peer.kv.put(RULES, 'canary = "v2 50%"')
    stock = connect(options=RETRYING)
    with pytest.raises(grpc.RpcError, match="UNAVAILABLE"):
        [stock.call() for _ in range(60)]
    assert {stock.call(wait_for_ready=True) for _ in range(10)} == {"a:"}


@pytest.fixture(scope="module")
def regions(tmp_path_factory):
    write_key_file(key_file := tmp_path_factory.mktemp("regions") / "key", ring(key(1)))
    usual = {"bind": "127.0.0.1:0", "bridge": "127.0.0.1:0", "http": "127.0.0.1:0"}
    usual |= {"profile": "local", "bridge_key_file": key_file, "routed": True}
    with run_in_thread(PeerConfig(name="a", region="eu", **usual)) as eu:
        seeds = eu.info().addresses["bridge"]
        with run_in_thread(PeerConfig(name="b", region="us", bridge_join=seeds, **usual)) as us:
            yield eu, us


def test_regions_and_failover_embedded_and_attached(regions, start, connect):
    (eu, us), near, far = regions, start("e"), start("u")
    name = f"stock-{near.port}"
    eu.register(name, id="1", address="127.0.0.1", port=near.port)
    us.register(name, id="1", address="127.0.0.1", port=far.port, ports={"grpc": far.port})
    eventually(lambda: eu.lookup(name, region="us"), LIMIT)
    eu.kv.put(f"gossamer/failover/{name}", 'failover = "us"')
    connect(eu, name, region="us").reaches("u")
    connect(eu, name, region="*").reaches("eu")
    connect(eu, name, port="grpc").reaches("u")
    with attach(eu.info().http_address, first_wait=LIMIT) as attached:
        callers = connect(eu, name), connect(attached, name)
        assert [caller.call() for caller in callers] == ["e:"] * 2
        eu.deregister(name, "1")
        eventually(lambda: {x.call(wait_for_ready=True) for x in callers} == {"u:"}, LIMIT)


def test_instances_without_the_port_do_not_count(peer, serve, start, connect):
    serve("a"), serve("b", tags=["v2"])
    peer.kv.put(RULES, 'canary = "v2 50%"')
    stock, main_port = connect(port="grpc", subset=1), free_port()
    assert "UNAVAILABLE no instance of 'stock' with a port named 'grpc'" in stock.error()
    for name in "cd":  # only the named port changes
        ports = {"grpc": start(name).port}
        peer.register("stock", id="1", address="127.0.0.1", port=main_port, ports=ports, weight=0)
        stock.reaches(name)


def test_unresolved_names_are_skipped_unless_there_is_nothing_else(start, connect):
    unresolved = [("localhost", None, start(name).port) for name in "ab"]
    listed = Listed(*unresolved, ("localhost", "127.0.0.1", start("c").port))
    stock = connect(listed)
    stock.reaches("c")
    listed.show(*unresolved)
    stock.reaches("ab")


def test_a_group_may_mix_address_families(start, connect):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("needs IPv6")
    connect(Listed(at(start("a")), at(start("b", host="::1")))).reaches("ab")


def test_a_change_that_keeps_the_addresses_keeps_the_connections(serve, register, connect):
    server, stock = serve("a"), connect()
    connection = stock.call("peer")
    register("stock", server, tags=["new"])
    assert stock.call("peer") == connection


def test_a_listed_instance_that_refuses_connections_gets_no_calls(serve, connect):
    serve("a").stop(), serve("b")
    connect().reaches("b")


def test_only_a_retry_policy_repeats_calls_and_nothing_is_ejected(peer, serve, connect):
    broken, sound = serve("a"), serve("b")
    peer.kv.put(RULES, 'retries = 3\ntimeout = "1s"')
    once, retrying = connect(), connect(options=RETRYING)
    once.reaches("ab"), retrying.reaches("ab")
    assert float(once.call("deadline", timeout=None)) > 1e6
    broken.is_broken = True
    for _ in range(40):
        with suppress(grpc.RpcError):
            once.call("once")
    assert (broken.requests.count("once"), sound.requests.count("once")) == (20, 20)
    peer.kv.put(RULES, "retries = 0")
    retrying.reaches("b")


@pytest.mark.parametrize("kind", KINDS)
def test_without_an_instance_a_call_has_the_reason_of_the_registry(serve, connect, kind):
    serve("a", status="DOWN")
    stock = connect(options=method_config(waitForReady=True))
    reason = "no instance of 'stock' can be chosen: 1 instance is DOWN"
    assert stock.error(kind=kind).startswith(f"UNAVAILABLE {reason}")
    late = stock.error(kind=kind, wait_for_ready=True, timeout=0.01)
    assert late.startswith(f"DEADLINE_EXCEEDED Deadline Exceeded: {reason}")


def test_before_the_join_a_call_says_so(connect):
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", join=[free_address()])) as alone:
        error = connect(alone).error()
        assert error.startswith("UNAVAILABLE")
        assert "seed" in error


def test_a_hanging_peer_does_not_hold_an_event_loop_for_its_first_wait():
    async def call(address):
        async with attach(address, first_wait=2 * LIMIT) as attached:
            began = time.monotonic()
            code = await Stub(async_channel(attached, "stock")).unary_unary("").code()
            assert time.monotonic() - began < LIMIT
            return code

    with socket.create_server(("127.0.0.1", 0)) as silent:
        code = asyncio.run(call(f"127.0.0.1:{silent.getsockname()[1]}"))
    assert code is grpc.StatusCode.UNAVAILABLE


def test_a_real_channel_never_waits(serve, connect):
    serve("a").stop()
    assert connect(options=method_config(waitForReady=True)).error().startswith("UNAVAILABLE")


@pytest.mark.parametrize("waits_in", ["call", "readiness"])
def test_a_wait_follows_a_crashed_server_to_its_new_port(start, connect, waits_in):
    listed = Listed(at(crashed := start("a")))
    stock = connect(listed)
    assert stock.call() == "a:"
    crashed.stop()
    time.sleep(0.05)  # an idle channel must notice the crash by itself

    def call():
        if waits_in == "readiness":
            stock.wait_until_ready()
        return stock.call(wait_for_ready=waits_in == "call")

    with ThreadPoolExecutor(1) as threads:
        response = threads.submit(call)
        listed.wait_for_polls()
        listed.show()
        listed.wait_for_polls()
        listed.show(at(start("b")))
        assert response.result(LIMIT) == "b:"


def test_the_wait_counts_toward_the_deadline(start, connect):
    listed, server = Listed(), start("a")
    stock = connect(listed)
    with ThreadPoolExecutor(1) as threads:
        left = threads.submit(stock.call, "deadline", timeout=9, wait_for_ready=True)
        listed.wait_for_polls()
        began = time.monotonic()
        listed.wait_for_polls()
        waited = time.monotonic() - began
        listed.show(at(server))
        assert float(left.result(LIMIT)) < 9 - waited / 2


def test_closing_ends_a_future_that_blocks_until_it_can_start():
    listed = Listed()
    with ThreadPoolExecutor(1) as threads, channel(listed, "stock") as stock:
        started = threads.submit(Stub(stock).unary_unary.future, "", wait_for_ready=True)
        listed.wait_for_polls()
        assert not started.done()
    assert started.result().code() is grpc.StatusCode.CANCELLED


@pytest.mark.parametrize("kind", KINDS)
def test_closing_ends_the_calls_to_earlier_groups(start, kind):
    server = start("a")

    async def close_during_calls():
        listed = Listed(at(server))
        async with async_channel(listed, "stock") as first:
            with channel(listed, "stock") as second:
                calls = Stub(first).start(kind, "hold 1"), Stub(second).start(kind, "hold 2")
                await asyncio.to_thread(eventually, lambda: len(server.requests) == 2, LIMIT)
                listed.show(at(start("b")))
                assert await Stub(first).unary_unary("") == Stub(second).unary_unary("") == "b:"
        return {await calls[0].code(), calls[1].code()}

    assert asyncio.run(close_during_calls()) == {grpc.StatusCode.CANCELLED}
    eventually(lambda: len(server.cancelled) == 2, LIMIT)


def test_only_credentials_turn_on_tls(serve, connect):
    serve("a", scheme="https")
    assert connect().call() == "a:"


def test_the_certificate_needs_the_name_of_the_service(peer, register, start, connect):
    pem = identity("vault").pem
    server = start("a", credentials=grpc.ssl_server_credentials([(pem, pem)]))
    register("stock", server), register("vault", server, namespace="staging")
    trust = grpc.ssl_channel_credentials(pem)
    assert connect(credentials=trust).error().startswith("UNAVAILABLE")
    assert connect(peer, "staging/vault", credentials=trust).call() == "a:"
    for option in "grpc.default_authority", "grpc.ssl_target_name_override":
        assert connect(credentials=trust, options=[(option, "vault")]).call() == "a:"


def test_calls_go_to_no_proxy(serve, connect, monkeypatch):
    monkeypatch.setenv("grpc_proxy", f"http://{free_address()}")
    monkeypatch.setenv("no_grpc_proxy", "")
    serve("a")
    assert connect().call() == "a:"


def test_the_defaults_have_no_keepalive_and_yield_to_options(serve, monkeypatch, peer):
    def spy(target, options, compression):
        seen.extend(options)
        return original(target, options, compression)

    seen, original = [], grpc.insecure_channel
    monkeypatch.setattr(grpc, "insecure_channel", spy)
    serve("a")
    with channel(peer, "stock", options=[("grpc.lb_policy_name", "pick_first")]) as stock:
        Stub(stock).unary_unary("")
    assert sorted(seen) == [
        ("grpc.default_authority", "stock"),
        ("grpc.enable_http_proxy", 0),
        ("grpc.lb_policy_name", "pick_first"),
        ("grpc.max_reconnect_backoff_ms", 1000),
    ]


def test_a_helper_s_handle_reaches_a_stub_in_each_test_mesh(start, connect):
    from starlette.applications import Starlette

    helper = lifespan(PeerConfig(bind="127.0.0.1:0"), "shop", port=80)
    app, stock = Starlette(lifespan=helper), connect(helper.peer)
    for name in "ab":
        with memory_mesh(1) as mesh:
            mesh.serve(0, app)
            mesh.peers[0].register("stock", address="127.0.0.1", port=start(name).port)
            stock.reaches(name)


@pytest.mark.parametrize("address", ["192.0.2.7", "stub.test"])
def test_no_target_has_a_simulated_address(address):
    with memory_mesh(1) as mesh:
        peer = mesh.peers[0]
        resolver = Resolver(peer, "stock", None)
        peer.register("stock", port=1)
        peer.register("stock", address=address, port=2)
        with pytest.raises(NoInstanceError, match=r"is in a test mesh.*add_real_addresses"):
            resolver.choose()
        mesh.add_real_addresses(address)
        target = {"192.0.2.7": "ipv4:192.0.2.7:2", "stub.test": "dns:///stub.test:2"}[address]
        assert {resolver.choose() for _ in range(20)} == {(target, frozenset([target]))}


OFFLINE = """
import os, sys
os.environ["GOSSAMER_OFFLINE"] = "1"
from flask import Flask
from gossamer import PeerConfig
from gossamer.client import attach
from gossamer.contrib.asgi import lifespan
from gossamer.contrib.flask import register
from real.grpc_services import Caller

peer = register(Flask("shop"), PeerConfig.local(), "shop", port=80)
handles = peer, attach(sys.argv[2]), lifespan(PeerConfig.local(), "shop", port=80).peer
callers = [Caller(api, handle) for api in ("sync", "aio") for handle in handles]
assert all(caller.error().startswith("UNAVAILABLE no instance") for caller in callers)
peer.register("stock", port=int(sys.argv[1]))
for caller in callers:
    caller.call()
    caller.close()
"""


@pytest.mark.processes
def test_offline_it_reaches_a_registered_stub(start):
    run_program("-c", OFFLINE, str((stub := start("a")).port), free_address())
    assert len(stub.requests) == 6


IMPORTS = """
import sys
from unittest.mock import patch

def attempt():
    try:
        import gossamer.contrib.grpc
    except ImportError as error:
        print(error)

sys.modules.update(dict.fromkeys(["grpc", "h2", "httpx", "google.protobuf"]))
attempt()
del sys.modules["grpc"]
with patch("grpc.__version__", "1.83.1"):
    attempt()
attempt()
"""


@pytest.mark.processes
def test_it_needs_only_grpcio_and_says_which():
    advice = "gossamer.contrib.grpc needs grpcio: pip install 'grpcio>=1.84'"
    assert run_program("-c", IMPORTS).splitlines() == [advice, advice]
