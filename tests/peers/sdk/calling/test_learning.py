"""All HTTP clients judge instances alike, and the peer keeps what they have learned."""

import asyncio
import os
import ssl
import subprocess
import sys
from collections import Counter
from contextlib import asynccontextmanager, suppress

import pytest

pytest.importorskip("aiohttp")

import aiohttp
import httpx
import requests
from real.command_line import gossamer
from real.http_services import Register, http_services, rules
from real.ports import free_port
from samples.certificates import certificate_for

from gossamer import BadInput, PeerConfig, as_async, run_in_thread
from gossamer.client import AsyncClient
from gossamer.contrib.aiohttp import connector
from gossamer.contrib.httpx import async_transport, transport
from gossamer.contrib.requests import session
from gossamer.peers import format_address
from gossamer.peers.model.balancer_hooks import hooks_of

pytestmark = [pytest.mark.sockets, pytest.mark.extras]

_ERRORS = TimeoutError, httpx.HTTPError, aiohttp.ClientError, requests.RequestException


@asynccontextmanager
async def open_httpx(peer, limit=100, **options):
    inner = httpx.AsyncHTTPTransport(verify=False, limits=httpx.Limits(max_connections=limit))
    by_name = async_transport(peer, inner=inner, **options)
    async with httpx.AsyncClient(transport=by_name) as client:

        async def get(path="/", seconds=30, **headers):
            response = await client.get(f"http://orders{path}", timeout=seconds, headers=headers)
            return response.status_code

        get.statistics = by_name.statistics
        yield get


@asynccontextmanager
async def open_aiohttp(peer, limit=100, **options):
    by_name = connector(peer, options={"limit": limit}, **options)
    async with aiohttp.ClientSession(connector=by_name) as client:

        async def get(path="/", seconds=30, **headers):
            url, timeout = f"http://orders{path}", aiohttp.ClientTimeout(seconds)
            async with client.get(url, timeout=timeout, headers=headers) as response:
                await response.read()
                return response.status

        get.statistics = by_name.statistics
        yield get


@asynccontextmanager
async def open_requests(peer, **options):
    with session(peer, **options) as client:

        async def get(path="/", seconds=30, **headers):
            return client.get(f"http://orders{path}", timeout=seconds, headers=headers).status_code

        get.statistics = client.statistics
        yield get


all_clients = pytest.mark.parametrize("open_client", [open_httpx, open_aiohttp, open_requests])
async_clients = pytest.mark.parametrize("open_client", [open_httpx, open_aiohttp])


@pytest.fixture
def pair(peer, register):
    """Two instances of `orders`, at a peer that has learned nothing yet."""
    hooks_of(peer).table_owner._call_table = None
    with http_services("bad", "good") as services:
        register("orders", *services)
        yield services


def call(open_client, peer, times, *, deadline=None, request=None, **options):
    """Make sequential calls with a new client; return its statistics."""

    async def main():
        async with open_client(peer, **{"policy": "round-robin", **options}) as get:
            for _ in range(times):
                with suppress(*_ERRORS):
                    async with asyncio.timeout(deadline):
                        await get(**(request or {}))
            return get.statistics().get("orders")

    return asyncio.run(main())


@all_clients
@pytest.mark.parametrize("status", [429, 500])
def test_a_failure_status_ejects_an_instance(open_client, peer, pair, status, caplog):
    pair[0].status = status
    statistics = call(open_client, peer, 20)
    assert len(pair[0].asked) == 5
    assert (statistics["calls"], statistics["failures"], statistics["ejected"]) == (20, 5, 1)
    assert f"'bad' of 'orders' at 127.0.0.1:{pair[0].port}: 5 consecutive" in caplog.text
    assert f"calls failed (status {status})" in caplog.text


def test_operators_see_an_ejection_with_its_cause_until_a_new_registration():
    config = PeerConfig(name="a", bind="127.0.0.1:0", http="127.0.0.1:0")
    with run_in_thread(config) as peer, http_services("bad", "good") as services:
        address = format_address(peer.http_address)

        def get(path):
            return requests.get(f"http://{address}{path}", timeout=30)

        Register(peer)("orders", *services)
        assert "ejected" not in get("/v1/services/orders").json()
        services[0].status = 500
        call(open_requests, peer, 20)

        cause = "5 consecutive calls failed (status 500)"
        for path in "services/orders", "services/orders?nearest", "summary/orders":
            ejected = get(f"/v1/{path}").json()["ejected"]
            assert ejected == [
                {"id": "bad", "region": None, "reason": "status 500", "cause": cause}
            ]
        assert cause in gossamer("lookup", "orders", http=address).out
        metrics = get("/metrics").text
        assert 'ejected{namespace="",service="orders",reason="status 500"} 1\n' in metrics
        assert "gossamer_ejections_total 1" in metrics

        peer.deregister("orders", "bad")
        Register(peer)("orders", services[0])
        assert "ejected" not in get("/v1/services/orders").json()


@all_clients
def test_only_clients_with_equal_failure_rules_share_results(open_client, peer, pair):
    pair[0].status = 404
    for _ in range(20):
        call(open_client, peer, 1, is_failure=lambda status: status >= 400)
    assert len(pair[0].asked) == 5
    call(open_client, peer, 10)
    assert len(pair[0].asked) == 10


def test_clients_of_all_libraries_policies_and_handles_share_results(peer, pair):
    pair[0].status = 503
    call(open_requests, peer, 12)
    call(open_httpx, as_async(peer), 10, policy="random", request={"seconds": 5})
    call(open_aiohttp, as_async(peer), 10, policy="p2c")
    assert (len(pair[0].asked), len(pair[1].asked)) == (5, 27)


@all_clients
def test_a_burst_of_bad_requests_ejects_nobody(open_client, peer, pair):
    pair[0].status = pair[1].status = 502
    call(open_client, peer, 14)
    pair[0].status = pair[1].status = 200
    before = len(pair[0].asked)
    assert call(open_client, peer, 20)["ejections"] == 0
    assert 9 <= len(pair[0].asked) - before <= 11


@pytest.mark.long
@all_clients
def test_a_short_timeout_teaches_only_equally_impatient_clients(open_client, peer, pair):
    pair[0].delay = 0.3
    for _ in range(16):
        call(open_client, peer, 1, request={"seconds": 0.15})
    assert len(pair[0].asked) == 5
    call(open_client, peer, 4)
    assert len(pair[0].asked) >= 6


@pytest.mark.long
@async_clients
def test_a_deadline_counts_but_not_for_other_clients(open_client, peer, pair):
    pair[0].delay = 0.4
    call(open_client, peer, 20, deadline=0.22)
    assert len(pair[0].asked) <= 6
    before = len(pair[0].asked)
    call(open_client, peer, 4)
    assert len(pair[0].asked) > before


@pytest.mark.long
@async_clients
def test_waiting_for_a_connection_of_the_client_is_no_failure(open_client, peer, pair):
    pair[0].delay = pair[1].delay = 0.2

    async def main():
        async with open_client(peer, limit=2) as get:
            calls = [asyncio.wait_for(get(), 1.0) for _ in range(15)]
            calls += [get(seconds=1.0) for _ in range(15)]
            results = await asyncio.gather(*calls, return_exceptions=True)
            return Counter(results)[200], get.statistics()["orders"]

    succeeded, statistics = asyncio.run(main())
    assert 0 < succeeded < 30
    assert (statistics["failures"], statistics["outstanding"]) == (0, 0)


def serving(certificate):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    return context


@pytest.mark.filterwarnings("ignore:Unverified HTTPS")
def test_a_client_with_other_certificates_harms_nobody(peer, register, tmp_path):
    one, other = tmp_path / "one", tmp_path / "other"
    for directory in one, other:
        directory.mkdir()
    trusted, unknown = certificate_for("orders", one), certificate_for("orders", other)
    with (
        http_services("a", tls=serving(trusted)) as (first,),
        http_services("b", tls=serving(unknown)) as (second,),
        session(peer, policy="round-robin") as client,
    ):
        register("orders", first, second, scheme="https")
        for _ in range(12):
            client.get("http://orders/", verify=str(trusted))
        assert client.statistics()["orders"]["ejected"] == 1
        reached = {client.get("http://orders/", verify=False).instance.id for _ in range(2)}
    assert reached == {"a", "b"}


def test_a_response_that_the_inner_transport_has_read_ends_its_call(peer, pair):
    inner = httpx.MockTransport(lambda sent: httpx.Response(200 + 303 * (sent.url.port == bad)))
    bad, by_name = pair[0].port, transport(peer, inner=inner, policy="round-robin")
    with httpx.Client(transport=by_name) as client:
        assert [client.get("http://orders/").status_code for _ in range(40)].count(503) == 5
    assert by_name.statistics()["orders"]["outstanding"] == 0


@all_clients
@pytest.mark.parametrize("policy", ["ring", "maglev"])
def test_requests_with_one_key_reach_one_instance(open_client, peer, pair, policy):
    def reached(requests):
        for service in pair:
            service.asked.clear()
        for request in requests:
            call(open_client, peer, 1, policy=policy, request=request)
        return sum(bool(service.asked) for service in pair)

    assert reached([{"path": "/cart"}] * 24) == 2
    assert reached({"path": f"/{number}", "gossamer-key": "ann"} for number in range(8)) == 1
    assert reached({"gossamer-key": f"user-{number}"} for number in range(8)) == 2


@all_clients
def test_without_retries_a_broken_request_is_sent_once(open_client, peer, pair):
    pair[0].breaks = pair[1].breaks = True
    call(open_client, peer, 2, retries=0)
    with rules(peer) as put:
        put("retries = 0")
        call(open_client, peer, 2)
    assert len(pair[0].asked + pair[1].asked) == 4


@pytest.mark.parametrize(
    ("make", "field"),
    [
        (lambda peer: async_transport(AsyncClient()), "peer"),
        (lambda peer: session(peer.config), "peer"),
        (lambda peer: transport(peer, inner=httpx.AsyncHTTPTransport(verify=False)), "inner"),
        (lambda peer: async_transport(peer, inner=httpx.HTTPTransport(verify=False)), "inner"),
        (lambda peer: session(peer, is_failure={500}), "is_failure"),
    ],
)
def test_what_could_never_work_is_refused_when_the_client_is_made(peer, make, field):
    with pytest.raises(BadInput) as caught:
        make(peer)
    assert caught.value.field == field


@pytest.mark.processes
@pytest.mark.skipif(not hasattr(os, "fork"), reason="this system has no fork")
def test_clients_that_a_fork_has_frozen_still_call_and_say_why_they_fail(pair):
    program = """
import asyncio, os, sys, aiohttp, httpx, requests
from gossamer import PeerConfig, start_peer
from gossamer.balance import Balancer
from gossamer.contrib.aiohttp import connector
from gossamer.contrib.httpx import transport
from gossamer.contrib.requests import session

async def with_aiohttp(url):
    async with aiohttp.ClientSession(connector=connector(peer)) as client:
        await client.get(url)

def report(error_type, call, argument):
    try:
        call(argument)
    except error_type as error:
        print(error, flush=True)

peer = start_peer(PeerConfig(bind="127.0.0.1:0", http=None))
peer.register("orders", port=int(sys.argv[1]), address="127.0.0.1")
peer.register("moved", port=int(sys.argv[2]), address="127.0.0.1")
client, balancer = session(peer), Balancer(peer, "orders")
if os.fork():
    os.wait()
else:
    with balancer.call():
        print(client.get("http://orders/").status_code, client.get("http://orders/").status_code)
    report(requests.ConnectionError, client.get, "http://unknown/")
    report(requests.ConnectionError, client.get, "http://moved/")
    report(httpx.ConnectError, httpx.Client(transport=transport(peer)).get, "http://moved/")
    report(aiohttp.ClientConnectorError, asyncio.run, with_aiohttp("http://moved/"))
    os._exit(0)
"""
    command = [sys.executable, "-c", program, str(pair[1].port), str(free_port())]
    result = subprocess.run(command, capture_output=True, text=True, timeout=120, check=True)
    statuses, *errors = result.stdout.splitlines()
    assert statuses == "200 200"
    assert ["this process was forked" in error for error in errors] == [True] * 4, result
    assert result.stderr.count("'orders' are no longer updated") == 2
