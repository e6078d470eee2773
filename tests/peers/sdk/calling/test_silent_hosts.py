"""Calls leave a host that vanishes, and survive what is only slow; on real sockets.

The kernel's timers need real time, so each test runs all libraries at once.
"""

import io
import socket
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from itertools import product
from typing import NamedTuple

import pytest

pytest.importorskip("aiohttp")

import aiohttp
import httpx
import httpx2
import requests
from real.http_clients import LIBRARIES, ONE_OF_EACH
from real.needed import outside_ci
from real.processes import eventually
from real.silent_hosts import can_vanish, open_site

from gossamer import PeerConfig, run_in_thread
from gossamer.peers import format_address

pytestmark = [pytest.mark.sockets, pytest.mark.extras]

CONNECTION_ERRORS = (
    httpx.NetworkError,
    httpx2.NetworkError,
    requests.ConnectionError,
    requests.exceptions.ChunkedEncodingError,
    aiohttp.ClientOSError,
    aiohttp.ClientPayloadError,
)
READ_TIMEOUTS = httpx.ReadTimeout, httpx2.ReadTimeout, requests.ReadTimeout, TimeoutError
SHORTEST = {"silence_limits": (2, 2)}


class Wait(NamedTuple):
    """How long a call must survive, with these options."""

    seconds: float
    options: dict


def waits(quick, with_defaults):
    slow = pytest.param(Wait(with_defaults, {}), marks=outside_ci)
    return pytest.mark.parametrize("delay", [quick, slow], ids=["quick", "defaults"])


beyond_short_limit = waits(Wait(3, {"silence_limits": (2, 30)}), 10)
beyond_long_limit = waits(Wait(3.5, SHORTEST), 40)


def variants(*, plain, tls):
    """Run all libraries with and without TLS; CI runs only these."""
    cases = []
    for has_tls, in_ci in ((False, plain), (True, tls)):
        name = "tls" if has_tls else "plain"
        cases.append(pytest.param(in_ci, has_tls, id=name))
        if others := [library for library in LIBRARIES if library not in in_ci]:
            cases.append(pytest.param(others, has_tls, id=f"{name}-others", marks=outside_ci))
    return pytest.mark.parametrize(("libraries", "tls"), cases)


@pytest.fixture
def run(peer, certificate):
    """Run `check(site, *case)` for each library and case."""
    if not can_vanish():
        pytest.skip("needs Linux, and the right to filter TCP sockets")

    def run(check, cases=((),), libraries=LIBRARIES, **options):
        runs = list(product(libraries, cases))
        with ExitStack() as stack, ThreadPoolExecutor(len(runs)) as threads:
            sites = [
                (stack.enter_context(open_site(library, peer, certificate, **options)), *case)
                for library, case in runs
            ]
            futures = [threads.submit(check, *arguments) for arguments in sites]
        errors = zip(runs, (future.exception() for future in futures), strict=True)
        assert {run: error for run, error in errors if error} == {}

    return run


def assert_waits(call, seconds):
    assert not wait([call], seconds).done, call.result()


@variants(plain=LIBRARIES, tls=ONE_OF_EACH)
def test_a_connect_or_a_safe_request_moves_within_8_seconds(run, libraries, tls):
    def check(site, phase, method, timeout):
        assert site.vanish_in(phase, method, timeout=timeout).result(8) == b"second"

    calls = ("connect", "POST"), ("idle", "GET"), ("waiting", "GET")
    run(check, [(*call, timeout) for call in calls for timeout in (None, 5)], libraries, tls=tls)


def test_a_host_that_vanishes_late_in_the_read_timeout_is_left_too(run):
    def check(site):
        call = site.start_held("waiting", "GET", timeout=5)
        assert_waits(call, 1.3)
        site.first.vanish()
        assert call.result(8) == b"second"

    run(check)


# With TLS, the blocking libraries may not see the kernel's error.
@variants(plain=LIBRARIES, tls=ONE_OF_EACH)
def test_a_call_that_cannot_move_ends_with_a_connection_error(run, libraries, tls):
    def check(site, phase, method):
        call = site.vanish_in(phase, method)
        assert_waits(call, 2.5)
        assert isinstance(call.exception(5), CONNECTION_ERRORS), call.exception()
        assert site.second.methods == []
        assert site.client.statistics()["failures"] == 1

    cases = ("idle", "POST"), ("waiting", "POST"), ("stream", "GET")
    run(check, cases, libraries, tls=tls, silence_limits=(2, 5))


def test_the_users_timeout_replaces_the_long_limit(run):
    def check(site):
        call = site.vanish_in("idle", "POST", timeout=3.5)
        assert_waits(call, 3)
        assert isinstance(call.exception(5), READ_TIMEOUTS)

    run(check, **SHORTEST)


def test_a_timeout_of_two_seconds_comes_first_as_in_the_simulator(run):
    def check(site):
        assert isinstance(site.vanish_in("idle", "GET", timeout=2).exception(8), READ_TIMEOUTS)

    run(check)


def survives(site, phase, method, seconds):
    call = site.vanish_in(phase, method)
    assert_waits(call, seconds)
    site.first.reappear()
    assert call.result(30) == b"first"


def test_the_limits_can_be_turned_off(run):
    run(survives, [("connect", "GET", 6), ("waiting", "GET", 6)], silence_limits=None)


@beyond_short_limit
def test_a_post_a_stream_and_the_last_instance_survive_an_outage(run, delay):
    def check(site, phase, method, is_last):
        if is_last:
            site.deregister(site.second)
        survives(site, phase, method, delay.seconds)
        assert site.first.methods.count(method) == 1

    cases = ("idle", "POST", False), ("stream", "GET", False), ("waiting", "GET", True)
    run(check, cases, **delay.options)


@beyond_long_limit
def test_a_call_outlasts_a_pause_and_the_loss_of_its_instance_or_its_peer(run, peer, delay):
    def check(site, phase, method):
        call = site.start_held(phase, method)
        site.deregister(site.first)
        finish(site, call)

    def check_without_peer(site, phase, method):
        service = f"{site.namespace}/orders"
        site.deregister(site.first)
        seed = format_address(peer.address)
        with run_in_thread(
            PeerConfig(name=site.namespace, bind="127.0.0.1:0", join=[seed])
        ) as owner:
            site.register(site.first, owner)
            eventually(lambda: len(peer.lookup(service)) == 2, 30)
            call = site.start_held(phase, method)
        eventually(lambda: len(peer.lookup(service)) == 1, 30)
        finish(site, call)

    def finish(site, call):
        assert_waits(call, delay.seconds)
        site.first.resume.set()
        assert call.result(30) == b"first"

    cases = ("waiting", "POST"), ("stream", "GET")
    run(check, [*cases, ("waiting", "GET")], **delay.options)
    run(check_without_peer, cases, ["httpx"], **delay.options)


@beyond_long_limit
def test_an_upload_waits_for_a_slow_reader(run, delay):
    def check(site, body):
        content = bytes(32_768) if body == "small" else upload
        if body == "streamed":
            content = stream() if hasattr(site.client, "portal") else iter([upload])
        elif site.library == "aiohttp":  # it warns of large bytes
            content = io.BytesIO(content)
        call = site.start_held("upload", "POST", body=content)
        assert_waits(call, delay.seconds)
        site.first.resume.set()
        assert call.result(30) == b"first"

    async def stream():
        yield upload

    upload = bytes(12_000_000)
    run(check, [("large",), ("small",), ("streamed",)], **delay.options)


@pytest.mark.parametrize(
    ("libraries", "tls"),
    [
        (ONE_OF_EACH, False),
        pytest.param(LIBRARIES, False, marks=outside_ci),
        pytest.param(["httpx", "requests"], True, marks=outside_ci),
    ],
)
def test_silence_needs_no_retry_budget(run, libraries, tls):
    def check(site):
        calls = [site.start_held("waiting", "GET") for _ in range(40)]
        site.first.vanish()
        assert {call.result(30) for call in calls} == {b"second"}

    run(check, libraries=libraries, tls=tls, silence_limits=(2, 30))


@beyond_short_limit
def test_a_call_returns_if_the_other_instance_refuses(run, delay):
    def check(site, phase):
        site.second.close()
        survives(site, phase, "GET", delay.seconds)

    run(check, [("connect",), ("waiting",)], retries=1, **delay.options)


def test_a_call_does_not_leave_a_slow_connect_for_the_host_that_it_has_left(run):
    def check(site):
        site.second.vanish()
        call = site.vanish_in("waiting", "GET")
        assert_waits(call, 4.7)
        site.second.reappear()
        assert call.result(10) == b"second"

    run(check, silence_limits=(2, 30))


def test_a_call_passes_two_silent_hosts_with_idle_connections(run):
    def check(site):
        site.deregister(site.first)
        assert site.client.call("GET") == b"second"
        site.register(site.first, site.peer)
        site.second.vanish()
        call = site.vanish_in("waiting", "GET")
        third = site.add_server("third")
        assert call.result(10) == third.name.encode()

    run(check, [()] * 3, silence_limits=(2, 30), slow_start=0)


def test_a_url_with_the_address_of_an_instance_has_no_limit(run):
    def check(site):
        site.client.call("GET")
        call = site.vanish_in("waiting", "POST", url=f"http://127.0.0.1:{site.first.port}/")
        assert_waits(call, 3)
        site.first.reappear()
        assert call.result(30) == b"first"

    run(check, **SHORTEST)


@pytest.mark.parametrize("library", ["httpx", "requests", "aiohttp"])
def test_the_users_keepalive_options_stay(run, library):
    # Idle time and interval equal ours, so the values cannot tell whose they are.
    users = [
        (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
        (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1),
        (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1),
        (socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 99),
    ]

    def create_socket(address):
        sock = socket.socket(*address[:3])
        for option in users:
            sock.setsockopt(*option)
        return sock

    def check(site):
        if library == "requests":
            site.client.session.adapters["http://"].init_poolmanager(10, 10, socket_options=users)
        survives(site, "waiting", "GET", 2.7)

    options = {
        "httpx": {"inner": httpx.HTTPTransport(socket_options=users)},
        "aiohttp": {"options": {"socket_factory": create_socket}},
    }
    run(check, libraries=[library], **SHORTEST, **options.get(library, {}))


def test_http2_has_only_the_long_limit(run):
    def check(site):
        # The server reads the preface as a request, and holds it.
        call = site.vanish_in("waiting", "GET")
        site.deregister(site.second)
        assert_waits(call, 3)
        assert isinstance(call.exception(5), httpx.ReadError)

    inner = httpx.HTTPTransport(http1=False, http2=True)
    run(check, libraries=["httpx"], inner=inner, silence_limits=(2, 5))


def test_a_traced_call_moves_and_shows_both_attempts(run):
    from opentelemetry.instrumentation.httpx import SyncOpenTelemetryTransport

    def check(site):
        def add_trace(request):
            request.extensions["trace"] = lambda event, _: events.append(event)

        events = []
        site.client.session.event_hooks["request"].append(add_trace)
        assert site.vanish_in("waiting", "GET").result(8) == b"second"
        assert events.count("connection.connect_tcp.complete") == 2

    inner = SyncOpenTelemetryTransport(httpx.HTTPTransport())
    run(check, libraries=["httpx"], inner=inner, **SHORTEST)
