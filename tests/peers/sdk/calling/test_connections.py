"""Clients reuse their connections to many instances, and bound their number."""

import asyncio
import gc
import resource
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

pytest.importorskip("aiohttp")

from functools import partial

import aiohttp
import anyio
import httpx
import httpx2
import requests
from real.descriptors import no_descriptors
from real.http_clients import LIBRARIES, ONE_OF_EACH
from real.needed import sampled
from real.processes import eventually
from real.silent_hosts import open_site

from gossamer.balance import Balancer
from gossamer.contrib.httpx import async_transport, transport
from gossamer.peers.sdk.calling import httpx_connections, httpx_pool, httpx_progress

pytestmark = [pytest.mark.sockets, pytest.mark.extras]

CONNECT_ERRORS = (
    httpx.ConnectError,
    httpx2.ConnectError,
    requests.ConnectionError,
    aiohttp.ClientConnectorError,
)
IN_TURN = {"zone": None, "policy": "round-robin"}
POOL_CLOCKS = (
    "gossamer.peers.sdk.calling.httpx_connections.monotonic",
    "gossamer.peers.sdk.calling.requests.monotonic",
    "aiohttp.connector.monotonic",
)


def grow(site, count):
    return [site.first, site.second, *(site.add_server(f"s{n}") for n in range(2, count))]


def count_open(servers):
    return sum(len(server.open_connections()) for server in servers)


@pytest.mark.parametrize("library", sampled(LIBRARIES, in_ci=["httpx", "requests", "aiohttp"]))
def test_each_of_100_instances_gets_one_connection(library, peer, certificate, monkeypatch):
    # However slowly this runs, no connection expires, and no connect moves.
    for clock in POOL_CLOCKS:
        monkeypatch.setattr(clock, lambda: 0.0)
    with open_site(library, peer, certificate, silence_limits=(600, 600), **IN_TURN) as site:
        servers = grow(site, 100)
        site.client.repeat("http://orders/", 200)
        assert {len(server.connections) for server in servers} == {1}


@pytest.mark.parametrize("library", ["httpx", "httpx2-asyncio", "aiohttp"])
def test_idle_connections_leave_descriptors_to_the_program(library, peer, certificate, monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (25, 25))
    with open_site(library, peer, certificate, **IN_TURN) as site:
        servers = grow(site, 20)
        site.client.repeat("http://orders/", 40)
        eventually(lambda: 10 <= count_open(servers) <= 11, 5)


@pytest.mark.parametrize("library", ["httpx", "httpx-trio"])
def test_idle_connections_expire(library, peer, certificate, monkeypatch):
    monkeypatch.setattr(httpx_connections, "_IDLE_SECONDS", 0)
    with open_site(library, peer, certificate) as site:
        site.client.call("GET")
        site.deregister(site.first)
        site.client.call("GET")
        eventually(lambda: count_open([site.first]) == 0, 5)


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_httpx_reuses_a_connection_for_five_seconds(method, peer, certificate, monkeypatch):
    pauses = []
    monkeypatch.setattr(httpx_connections, "monotonic", lambda: sum(pauses))
    with open_site("httpx", peer, certificate) as site:
        for pause, connections in [(0, 1), (4.5, 1), (4.5, 1), (5, 2)]:
            pauses.append(pause)
            assert site.client.call(method) == b"first"
            assert len(site.first.connections) == connections


@pytest.mark.parametrize(
    "library", sampled(["httpx", "httpx-trio", "httpx2-asyncio"], in_ci=["httpx", "httpx2-asyncio"])
)
def test_the_limit_of_httpx_holds_for_the_whole_client(library, peer, certificate):
    with open_site(library, peer, certificate, **IN_TURN) as site:
        servers = site.first, site.second
        site.first.holds = site.second.holds = "stream"
        calls = [site.start("GET") for _ in range(100)]
        for server in servers:
            server.wait_until_held(50)
        for url in ("http://orders/", f"http://127.0.0.1:{site.first.port}/"):
            with pytest.raises(site.client.library.PoolTimeout):
                site.client.call("GET", url, timeout=0.05)
        calls.append(site.start("GET"))
        for server in servers:
            server.resume.set()
        assert {call.result(30) for call in calls} == {b"first", b"second"}
        assert site.client.statistics()["failures"] == 0


def test_threads_get_a_connection_in_the_order_of_their_requests(monkeypatch):
    def respond(request):
        served.append(request.url.path)
        return httpx.Response(200, stream=httpx.ByteStream(b""))

    def send(path, seconds=10):
        extensions = {"timeout": {"pool": seconds}}
        return pool.handle_request(httpx.Request("GET", path, extensions=extensions))

    served = []
    monkeypatch.setattr(httpx_pool, "_MAX_REQUESTS", 1)
    pool = httpx_pool.SyncPool(httpx, lambda: httpx.MockTransport(respond))
    with ThreadPoolExecutor(3) as threads:
        response = send("/0")
        for count in (1, 2, 3):
            with pytest.raises(httpx.PoolTimeout):
                send("/impatient", 0)
            threads.submit(lambda path: send(path).close(), f"/{count}")
            eventually(lambda count=count: len(pool._connections.slots._waiters) == count, 5)
        response.close()
        send("/4").close()
    assert served == ["/0", "/1", "/2", "/3", "/4"]


@pytest.mark.parametrize("library", ["httpx-asyncio", "httpx-trio"])
@pytest.mark.parametrize("phase", ["waiting", "stream"])
def test_cancelled_calls_free_their_slots(library, phase, peer, certificate, monkeypatch):
    async def cancel_calls():
        async with anyio.create_task_group() as tasks:
            for _ in range(5):
                tasks.start_soon(site.client.session.get, "http://orders/")
            await anyio.to_thread.run_sync(site.first.wait_until_held, 2)
            tasks.cancel_scope.cancel()

    monkeypatch.setattr(httpx_pool, "_MAX_REQUESTS", 2)
    with open_site(library, peer, certificate) as site:
        site.first.holds = phase
        for _ in range(3):
            site.client.portal.call(cancel_calls)
        assert len(site.first.methods) == 6


@pytest.mark.parametrize("library", sampled(LIBRARIES, in_ci=ONE_OF_EACH))
def test_a_lack_of_descriptors_is_no_failure_of_an_instance(library, peer, certificate):
    with open_site(library, peer, certificate, eject_after=1) as site:
        site.client.call("GET")  # imports need descriptors too
        site.deregister(site.first)
        with no_descriptors(), pytest.raises(CONNECT_ERRORS):
            site.client.call("GET")
        assert site.client.statistics()["failures"] == 0


def test_nor_is_it_one_in_a_balancers_call(peer):
    peer.register("plain", port=1)
    balancer = Balancer(peer, "plain")
    with pytest.raises(OSError, match="Too many"), balancer.call(), no_descriptors():
        socket.socket()
    assert balancer.statistics()["failures"] == 0


@pytest.mark.parametrize("library", ["httpx", "httpx-asyncio", "httpx-trio"])
def test_a_dropped_response_is_closed_without_another_call(library, peer, certificate):
    with open_site(library, peer, certificate) as site:
        session = site.client.session
        request = session.build_request("GET", "http://orders/")  # it outlives the response
        send = partial(session.send, request, stream=True)
        assert (site.client.portal.call(send) if "-" in library else send()).is_success
        eventually(lambda: gc.collect() >= 0 and count_open([site.first]) == 0, 30)
        assert site.client.statistics()["outstanding"] == 0


def test_a_response_may_be_collected_while_its_client_closes(peer, certificate):
    def collect_within_the_lock(frame, event, _):
        if event == "return" and frame.f_code.co_qualname == "ThreadLock.__enter__":
            responses.clear()
            gc.collect()

    def close():
        sys.setprofile(collect_within_the_lock)
        client.close()

    with open_site("httpx", peer, certificate) as site:
        client = httpx.Client(transport=transport(peer, namespace=site.namespace), timeout=30)
        responses = [client.send(client.build_request("GET", "http://orders/"), stream=True)]
        (closing := threading.Thread(target=close, daemon=True)).start()
        closing.join(20)
        assert not responses
        assert not closing.is_alive()


def test_a_body_outlives_its_response(peer, certificate):
    with open_site("httpx2", peer, certificate) as site:
        site.first.holds = "stream"
        session = site.client.session
        body = session.send(session.build_request("GET", "http://orders/"), stream=True).stream
        gc.collect()
        assert site.client.statistics()["outstanding"] == 1
        site.first.resume.set()
        assert b"".join(body) == b"first"


def test_an_upgraded_connection_outlives_its_response(peer):
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        httpx.Client(transport=transport(peer), timeout=30) as client,
        ThreadPoolExecutor(1) as thread,
    ):
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/"
        request = client.build_request("GET", url, headers={"Upgrade": "websocket"})
        upgrade = thread.submit(lambda: client.send(request, stream=True).extensions)
        with listener.accept()[0] as connection:
            connection.sendall(b"HTTP/1.1 101 OK\r\n\r\n")
            stream = upgrade.result()["network_stream"]
            gc.collect()
            connection.sendall(b"frame")
            assert stream.read(5, 30) == b"frame"


def test_a_dropped_client_leaves_no_task_in_its_loop(peer):
    """A program that closes its loop by hand would log "Task was destroyed but it is pending"."""

    async def call():
        inner = httpx.MockTransport(lambda _: httpx.Response(200))
        await httpx.AsyncClient(transport=async_transport(peer, inner=inner)).get("http://a.test/")
        gc.collect()

    with asyncio.Runner() as runner:
        runner.run(call())
        assert not asyncio.all_tasks(runner.get_loop())


def test_a_client_that_is_closed_in_another_loop_closes_its_connections(peer, certificate):
    with open_site("httpx2-asyncio", peer, certificate) as site:
        site.client.call("GET")
        assert count_open([site.first]) == 1
        asyncio.run(site.client.session.aclose())
        eventually(lambda: count_open([site.first]) == 0, 5)


def test_a_loop_closes_its_connections_at_its_end(peer, certificate):
    with open_site("httpx", peer, certificate) as site, ThreadPoolExecutor(3) as threads:
        by_name = async_transport(peer, namespace=site.namespace)
        client = httpx.AsyncClient(transport=by_name, timeout=30)
        responses = threads.map(anyio.run, [client.get] * 12, ["http://orders/"] * 12)
        assert all(response.is_success for response in responses)
        eventually(lambda: count_open([site.first, site.second]) == 0, 30)


@pytest.mark.parametrize("library", sampled(LIBRARIES, in_ci=ONE_OF_EACH))
def test_a_service_without_instances_raises_the_connect_error(library, peer, certificate):
    with (
        open_site(library, peer, certificate) as site,
        pytest.raises(CONNECT_ERRORS, match="no instance"),
    ):
        site.client.call("GET", "http://absent/")


def test_the_transport_of_the_other_httpx_is_named(peer, certificate):
    with (
        httpx2.Client(transport=transport(peer)) as client,
        pytest.raises(TypeError, match=r"gossamer\.contrib\.httpx2"),
    ):
        client.get("http://orders/")


def test_the_libraries_have_the_internals_that_the_adapters_use(peer, certificate):
    """Those of httpcore are its trace events, which `test_silent_hosts.py` depends on."""
    import urllib3

    assert callable(urllib3.connection.HTTPSConnection._new_conn)
    for library in (httpx, httpx2):
        limits = library._config.DEFAULT_LIMITS
        assert limits.max_connections == httpx_pool._MAX_REQUESTS
        assert limits.keepalive_expiry == httpx_connections._IDLE_SECONDS
        assert isinstance(library._utils.get_environment_proxies(), dict)
        assert callable(library.AsyncClient._transport_for_url)
        for plain in (library.HTTPTransport, library.AsyncHTTPTransport):
            pool = plain(verify=False)._pool
            assert {"_connections", "_requests", "_optional_thread_lock"} <= vars(pool).keys()
    assert {"_maxsize", "dispose_func"} <= vars(urllib3.PoolManager().pools).keys()
    with open_site("aiohttp", peer, certificate) as site:
        site.client.call("GET")
        assert len(site.client.adapter._conns) == 1
        assert site.client.session._retry_connection
        assert site.client.session.timeout is aiohttp.client.DEFAULT_TIMEOUT


@pytest.mark.parametrize("missing", list(httpx_progress._HANDLERS)[:7])
def test_calls_work_without_a_trace_event(missing, peer, certificate, monkeypatch):
    monkeypatch.delitem(httpx_progress._HANDLERS, missing)
    with open_site("httpx", peer, certificate, tls=True) as site:
        assert [site.client.call("GET") for _ in range(2)] == [b"first"] * 2


def test_tasks_can_share_an_https_request(peer):
    async def send(client, request):
        with pytest.raises(httpx.ConnectTimeout):
            await client.send(request)

    async def main(url):
        async with httpx.AsyncClient(transport=async_transport(peer), timeout=0.05) as client:
            request = client.build_request("GET", url)
            extensions = dict(request.extensions)
            await asyncio.gather(*(send(client, request) for _ in range(5)))
            assert request.extensions == extensions

    with socket.create_server(("127.0.0.1", 0)) as silent:
        asyncio.run(main(f"https://127.0.0.1:{silent.getsockname()[1]}/"))


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_a_cancelled_handshake_closes_its_socket_without_another_call(backend, peer):
    async def main(silent):
        async with httpx.AsyncClient(transport=async_transport(peer)) as client:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(client.get, f"https://127.0.0.1:{silent.getsockname()[1]}/")
                connection, _ = await anyio.to_thread.run_sync(silent.accept)
                connection.settimeout(5)
                assert await anyio.to_thread.run_sync(connection.recv, 65536)
                tasks.cancel_scope.cancel()
            with connection:
                assert await anyio.to_thread.run_sync(connection.recv, 65536) == b""

    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(5)
        anyio.run(main, silent, backend=backend)
