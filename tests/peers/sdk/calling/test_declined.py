"""`retry_statuses` moves a declined request, and never hides one that may have been processed."""

import gzip
import io
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from http.client import parse_headers
from itertools import count, product
from operator import attrgetter
from random import Random

import pytest

pytest.importorskip("aiohttp")

import httpx
from real.http_clients import LIBRARIES, open_client
from real.needed import sampled
from real.ports import free_port
from real.silent_hosts import Server
from urllib3 import Retry

from gossamer import BadInput
from gossamer.contrib.aiohttp import connector
from gossamer.contrib.httpx import async_transport, transport
from gossamer.peers.sdk.calling import httpx_pool
from gossamer.testing import memory_mesh

pytestmark = [pytest.mark.sockets, pytest.mark.extras]
each_library = pytest.mark.parametrize(
    "library", sampled(LIBRARIES[:-1], in_ci=["httpx", "httpx2-asyncio", "requests"])
)

DECLINE = b"HTTP/1.1 429 Full\r\nRetry-After: 7\r\nSet-Cookie: seen=1\r\n"
PACKED = gzip.compress(b"full")
LARGE = Random(1).randbytes(3 << 20)
CHUNKED = b"Content-Encoding: gzip\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%b\r\n0\r\n\r\n"
RESPONSES = {
    "ok": b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok",
    "fails": b"HTTP/1.1 500 Oops\r\nContent-Length: 5\r\n\r\nfails",
    "full": DECLINE + CHUNKED % (len(PACKED), PACKED),
    "large": DECLINE + b"Content-Length: %d\r\n\r\n%b" % (len(LARGE), LARGE),
    "cut": DECLINE + b"Content-Length: 9\r\n\r\ncut",
    "breaks": b"",
}
ERRORS = OSError, httpx.TransportError, pytest.importorskip("httpx2").TransportError
numbers = count()


class ScriptedServer(Server):
    """Gives the response that its name stands for."""

    def __init__(self, name):
        self.bodies = []
        super().__init__(name)

    def _serve(self, connection):
        with suppress(OSError), connection, connection.makefile("rb") as reader:
            while reader.readline():
                self.bodies.append(reader.read(int(parse_headers(reader)["Content-Length"])))
                connection.sendall(RESPONSES[self.name])
                if self.name in ("cut", "breaks"):
                    return


@pytest.fixture
def service(library, peer, certificate):
    """Opens a client of instances that it tries in order; yields its POST, and the servers."""

    @contextmanager
    def open_service(*names, **options):
        namespace = f"declined-{next(numbers)}"
        options = {
            "namespace": namespace,
            "retry_statuses": (429,),
            "policy": partial(min, key=attrgetter("id")),
            "eject_after": 0,
            **options,
        }
        with ExitStack() as stack:
            servers = [stack.enter_context(closing(ScriptedServer(name))) for name in names]
            for number, server in enumerate(servers):
                port = free_port() if server.name == "refuses" else server.port
                peer.register(
                    "orders", namespace=namespace, id=str(number), address="127.0.0.1", port=port
                )
            client = stack.enter_context(open_client(library, peer, certificate, **options))

            def post(**arguments):
                send = partial(client.session.post, "http://orders/", **arguments)
                return client.portal.call(send) if "-" in library else send()

            yield post, servers
            assert client.statistics()["outstanding"] == 0

    return open_service


def expected_outcome(names):
    """Return the last instance that a POST reaches, and how often each gets it."""
    last, requests = "refuses", [0] * len(names)
    for position, name in enumerate(names):
        if name != "refuses" and last in ("full", "refuses"):
            last, requests[position] = name, 1
    return last, requests


@each_library
def test_the_caller_gets_the_outcome_of_the_last_attempt_that_sent_anything(service):
    moving = "full", "refuses"
    for names in product(moving, (*moving, "breaks"), (*moving, "ok", "fails", "breaks")):
        last, requests = expected_outcome(names)
        with service(*names) as (post, servers):
            if last in ("refuses", "breaks"):
                with pytest.raises(ERRORS):
                    post(json=1)
            else:
                assert post(json=1).text == last, names
            assert [server.bodies for server in servers] == [[b"1"] * n for n in requests], names


@each_library
@pytest.mark.parametrize("name", ["full", "large"])
def test_a_declined_response_is_whole(service, name):
    with service(name, "refuses") as (post, _):
        response = post()
    assert (response.status_code, response.headers["Retry-After"]) == (429, "7")
    assert response.content == (LARGE if name == "large" else b"full")
    assert response.cookies["seen"] == "1"
    assert getattr(response, "extensions", vars(response))["instance"].id == "0"


@pytest.mark.parametrize("library", ["httpx", "httpx2-asyncio", "requests"])
def test_a_declined_body_matters_only_if_the_caller_gets_it(service):
    with service("cut", "large", "ok") as (post, _):
        assert post().text == "ok"
    with service("cut", "refuses") as (post, _), pytest.raises(ERRORS, match=r"[cC]omplete"):
        post()


@each_library
def test_a_declined_response_frees_its_connection_for_reuse(service, monkeypatch):
    monkeypatch.setattr(httpx_pool, "_MAX_REQUESTS", 1)
    with service("full", "ok") as (post, servers):
        assert [post().text for _ in range(3)] == ["ok"] * 3
        assert len(servers[0].connections) == 1


@pytest.mark.parametrize("library", ["httpx"])
def test_a_full_pool_sends_nothing(service, monkeypatch):
    monkeypatch.setattr(httpx_pool, "_MAX_REQUESTS", 1)
    with service("large", "ok") as (post, _):
        assert post(timeout=httpx.Timeout(30, pool=0)).content == LARGE


@each_library
@pytest.mark.parametrize(
    ("options", "requests"),
    [({"retry_statuses": ()}, [1, 0, 0]), ({"retries": 0}, [1, 0, 0]), ({"retries": 1}, [1, 1, 0])],
)
def test_it_obeys_the_options(service, options, requests):
    with service("full", "full", "ok", **options) as (post, servers):
        assert post().text == "full"
        assert [len(server.bodies) for server in servers] == requests


@pytest.mark.parametrize("library", ["httpx", "httpx2-asyncio", "requests"])
def test_a_form_moves_and_a_stream_does_not(service, library):
    async def parts():
        yield b"1"

    streams = {
        "httpx": {"content": io.BytesIO(b"1")},
        "httpx2-asyncio": {"content": parts(), "headers": {"Content-Length": "1"}},
        "requests": {"data": io.BytesIO(b"1")},
    }
    with service("full", "ok") as (post, (full, idle)):
        assert post(files={"audio": io.BytesIO(b"sound")}).text == "ok"
        assert full.bodies == idle.bodies
        assert post(**streams[library]).text == "full"


@pytest.mark.parametrize("library", ["requests"])
def test_the_users_own_retries_keep_the_rule(service):
    options = {"max_retries": Retry(1, allowed_methods=None, respect_retry_after_header=False)}
    with service("full", "refuses", "refuses", options=options) as (post, _):
        assert post().text == "full"
    with service("full", "breaks", "refuses", options=options) as (post, _), pytest.raises(ERRORS):
        post()


async def test_a_session_moves_within_the_budget_on_the_test_mesh(autojump_clock):
    async def app(scope, receive, send):
        assert scope["type"] == "http"
        servers.append(scope["server"])
        status = 429 if servers[-1] == servers[0] else 200
        await send({"type": "http.response.start", "status": status})
        await send({"type": "http.response.body", "body": b"body"})

    servers = []
    async with memory_mesh(3, seed=1) as mesh:
        for host in (1, 2):
            await mesh.serve(host, app, "llm")
        await mesh.agreed()
        options = {"policy": "maglev", "eject_after": 0, "retry_statuses": [429]}
        async with httpx.AsyncClient(transport=async_transport(mesh.peers[0], **options)) as client:
            post = partial(client.post, "http://llm/", headers={"Gossamer-Key": "ann"})
            responses = [await post() for _ in range(22)]
    assert {response.text for response in responses} == {"body"}
    assert sum(response.is_success for response in responses) == 10 + 22 // 5


@pytest.mark.parametrize("statuses", [429, "429", [200], [600], [[429]]])
def test_only_error_statuses_are_accepted(peer, statuses):
    with pytest.raises(BadInput, match=r"such as \(429,\)"):
        transport(peer, retry_statuses=statuses)


def test_aiohttp_names_the_alternative(peer):
    with pytest.raises(BadInput, match="async_transport"):
        connector(peer, retry_statuses=(429,))
