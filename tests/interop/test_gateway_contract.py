"""The table of `gateways.md`, with each gateway file of `deploy/` and with Envoy's bootstrap.

All gateways get a request at the same time, so they share each fault and each long wait.
"""

import json
import queue
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial

import grpc
import httpx
import pytest
from real.needed import only_all
from real.processes import eventually
from vendors.gateway_programs import AUTHORIZATION, FRONTS, LIMIT, PROGRAMS, Site, find_program
from vendors.gateway_requests import (
    ALL,
    CADDY,
    EDGE,
    HAPROXY,
    NGINX,
    TRAEFIK,
    chat,
    read_events,
    status_and_attempts,
)
from vendors.gateway_shop import Shop

from gossamer.peers.model.failing import Outcome
from gossamer.peers.model.response_log import read_responses

GATEWAYS = [kind for kind in (*ALL, "envoy") if find_program(kind)]
UPLOAD_BYTES = 50 * 2**20
PAUSE = 45  # seconds
CUT = "the connection ends early"
# HAProxy closes a kept connection without a response if it cannot connect to an instance.
FAILURES = {502, 503, 504, CUT}


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    with ExitStack() as stack:
        yield Shop(tmp_path_factory.mktemp("shop"), stack)


@pytest.fixture
def open_clients(shop):
    """Yield a function that returns a new client of each gateway, by its kind."""
    with ExitStack() as stack:

        def open_clients(kinds=GATEWAYS):
            clients = {kind: stack.enter_context(shop.client(kind)) for kind in kinds}
            for client in clients.values():
                client.timeout = 2 * LIMIT
            return clients

        yield open_clients


def at_once(calls):
    """Return the result of each call, or its exception."""
    with ThreadPoolExecutor(len(calls)) as threads:
        futures = {name: threads.submit(call) for name, call in calls.items()}
    return {name: future.exception() or future.result() for name, future in futures.items()}


def at_each(clients, request, **arguments):
    return at_once(
        {kind: partial(request, client, **arguments) for kind, client in clients.items()}
    )


def caddy_version():
    output = subprocess.check_output([find_program("caddy"), "version"], text=True)
    return tuple(map(int, re.search(r"(\d+)\.(\d+)", output).groups()))


def outcome(client, method, path):
    try:
        return client.request(method, path).status_code
    except httpx.RemoteProtocolError, httpx.ReadError:
        return CUT


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_a_chunked_502_stays_a_failure(open_clients, method):
    results = at_each(open_clients(), outcome, method=method, path="/orders/fault/chunked-502/1")
    assert results == dict.fromkeys(GATEWAYS, 502)


@pytest.mark.parametrize("outage", [Shop.application_killed, Shop.hosts_silent])
def test_no_request_succeeds_without_an_instance(shop, open_clients, outage):
    """Neither does a page that was cached and has expired, or one that combines two services."""
    clients = open_clients()
    cached = f"/orders/invoice/{outage.__name__}?Cache-Control=public,max-age=1"
    edges = [kind for kind in EDGE if kind in clients]
    calls = {
        (kind, method): partial(outcome, client, method, "/echo")
        for kind, client in clients.items()
        for method in ("GET", "POST")
    }
    for kind in edges:
        clients[kind].get(cached).raise_for_status()
        for path in cached, "/mobile/home":
            calls[kind, path] = partial(outcome, clients[kind], "GET", path)
    with outage(shop):
        time.sleep(2)  # the caches count whole seconds
        results = at_once(calls)
    assert {call: result for call, result in results.items() if result not in FAILURES} == {}


def test_a_kill_in_the_middle_of_a_response_does_not_look_like_its_end(shop, open_clients):
    def rest(lines):
        try:
            return [line for line in lines if line]
        except httpx.RemoteProtocolError, httpx.ReadError:
            return CUT

    with ExitStack() as stack:
        streams = {
            kind: stack.enter_context(client.stream("GET", "/events/killed")).iter_lines()
            for kind, client in open_clients().items()
        }
        assert {next(lines) for lines in streams.values()} == {"data: first"}
        with shop.application_killed():
            results = at_each(streams, rest)
    expected = dict.fromkeys(GATEWAYS, CUT)
    if "caddy" in GATEWAYS and caddy_version() < (2, 8):
        expected |= {kind: [] for kind in CADDY}
    assert results == expected


def test_a_get_whose_instance_crashes_goes_to_another(open_clients):
    results = at_each(open_clients(), status_and_attempts, method="GET", fault="crash-once")
    # Traefik repeats it only if it was sent on a kept connection.
    assert [kind for kind in results if results[kind] != (200, 2)] == [
        kind for kind in TRAEFIK if results.get(kind) == (502, 1)
    ]


def test_only_haproxy_repeats_a_get_that_returns_500(open_clients):
    results = at_each(open_clients(), status_and_attempts, method="GET", fault="500")
    assert results == {kind: (500, 4 if kind in HAPROXY else 1) for kind in GATEWAYS}


def test_a_large_upload_passes(open_clients):
    body = bytes(UPLOAD_BYTES)
    results = {
        kind: each.post("/upload", content=body).text for kind, each in open_clients().items()
    }
    assert results == dict.fromkeys(GATEWAYS, str(UPLOAD_BYTES))


@only_all
def test_a_slow_instance_is_awaited_and_a_vanished_one_is_not(open_clients):
    slow = partial(status_and_attempts, fault="slow", query=f"?seconds={PAUSE}")
    # Caddy takes minutes to notice a vanished host, and Traefik then repeats no request.
    noticing = [kind for kind in GATEWAYS if kind in (*HAPROXY, *NGINX, "envoy")]
    rows = {
        "GET": (partial(slow, method="GET"), (200, 1), GATEWAYS),
        "PUT": (partial(slow, method="PUT"), (200, 1), GATEWAYS),
        "WebSocket": (partial(chat, pause=PAUSE), "HELLO", GATEWAYS),
        "events": (partial(read_events, pause=PAUSE), ["data: first", "data: second"], GATEWAYS),
        "vanished": (
            partial(status_and_attempts, method="GET", fault="vanish-once"),
            (200, 2),
            noticing,
        ),
    }
    calls, expected = {}, {}
    for name, (request, result, kinds) in rows.items():
        for kind, client in open_clients(kinds).items():
            calls[name, kind], expected[name, kind] = partial(request, client), result
    assert at_once(calls) == expected


# The settings of the reference, under "gRPC and HTTP/2".
HTTP2 = {
    "haproxy-dns": {
        "backend orders\n    balance": "backend orders\n    default-server proto h2\n    balance"
    },
    "nginx-file": {":8000;": ":8000 http2;", "proxy_pass http://": "grpc_pass grpc://"},
    "caddy-file": {
        "\tadmin ": "\tservers {\n\t\tprotocols h1 h2c\n\t}\n\tadmin ",
        "dial_timeout 1s": "dial_timeout 1s\n\t\t\tversions h2c",
    },
    "traefik": {},
    "traefik-file": {'"http://': '"h2c://'},
    "envoy": {},
}


def converse(site, pause):
    """Return the replies to two messages; the second is sent only after the first reply."""
    options = [("grpc.default_authority", "orders"), ("grpc.enable_http_proxy", 0)]
    messages = queue.Queue()
    with grpc.insecure_channel(f"127.0.0.1:{site.port}", options) as channel:
        stream = channel.stream_stream("/shop.Orders/Chat")
        replies = stream(iter(messages.get, None), timeout=pause + 10)
        try:
            messages.put(b"one")
            first = next(replies)
            time.sleep(pause)
            messages.put(b"two")
            return first, next(replies)
        except grpc.RpcError as error:
            return error.details()
        finally:
            messages.put(None)


@pytest.mark.parametrize("pause", [0, pytest.param(PAUSE, marks=only_all)])
def test_a_two_way_stream_passes(peers, tmp_path, pause):
    peer = peers.start("peer", *FRONTS, "--xds", "127.0.0.1:0")
    chat = grpc.stream_stream_rpc_method_handler(lambda messages, _: map(bytes.upper, messages))
    with ExitStack() as stack:
        server = grpc.server(stack.enter_context(ThreadPoolExecutor(2 * len(HTTP2))))
        server.add_registered_method_handlers("shop.Orders", {"Chat": chat})
        sites = {kind: Site(tmp_path, [peer, peer], stack) for kind in HTTP2 if kind in GATEWAYS}
        port = server.add_insecure_port("127.0.0.11:0")
        server.start()
        stack.callback(server.stop, 0)
        for kind, site in sites.items():
            site.instance_port, site.edits = port, HTTP2[kind]
            site.register(
                "127.0.0.11", ["traefik.http.services.orders.loadbalancer.server.scheme=h2c"]
            )
            site.open_gateway(kind)
        expected = dict.fromkeys(sites, (b"ONE", b"TWO"))
        with suppress(AssertionError):  # the comparison below names the gateway
            eventually(lambda: at_each(sites, converse, pause=0) == expected, LIMIT, pause=0.5)
        assert at_each(sites, converse, pause=pause) == expected


def with_log(file):
    """Return the edits that turn on the access log which each file shows in its comments."""
    return (
        ("# log /dev/log local0", "log stdout format raw local0"),
        *((f"# {word}", word) for word in ("http-response set-var", "log-format", "access_log")),
        *((f"# {word}", word) for word in ("accessLog", "log {", "log_append")),
        ("\t# \t", "\t\t"),
        ("\t# }", "\t}"),
        *((f"/var/log/{name}/gossamer.log", str(file)) for name in ("nginx", "caddy", "traefik")),
    )


@only_all
@pytest.mark.parametrize("kind", ALL)
def test_the_access_log_names_the_instance_and_the_client(shop, kind):
    if find_program(kind) is None:
        pytest.skip(f"needs {PROGRAMS[kind]}")
    if kind in CADDY and caddy_version() < (2, 9):
        pytest.skip("needs Caddy 2.9")
    path = "/orders/fault/500/a[1]"
    with shop.client(kind, with_log(shop.log)) as client:
        assert (
            client.post(f"{path}?token=secret", headers={"Cookie": "id=secret"}).status_code == 500
        )

    def lines():
        return [line for line in shop.log.read_text().splitlines() if f'"{client.address}"' in line]

    eventually(lines, LIMIT)
    (fields,) = map(json.loads, lines())
    assert fields["ServiceAddr"] in shop.instances
    assert int(fields["OriginStatus"]) == 500
    assert (fields["ClientHost"], fields["RequestMethod"]) == (client.address, "POST")
    assert fields.pop("RequestPath") == (f"{path}?token=secret" if kind in TRAEFIK else path)
    assert not re.search(f"secret|{AUTHORIZATION.split()[1]}", json.dumps(fields))
    outcomes = read_responses(f"{lines()[0]}\n".encode()).outcomes
    assert outcomes == {fields["ServiceAddr"]: (Outcome(client.address, "failed"),)}
