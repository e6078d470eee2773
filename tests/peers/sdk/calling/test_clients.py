"""httpx, httpx2 and requests call services by name: each test runs for all, on loopback."""

import io
import pickle
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal
from real.http_services import Register, http_services, rules
from real.processes import eventually
from samples.certificates import certificate_for

from gossamer import BadInput, Instance, NoInstanceError, PeerConfig, ThreadedPeer, run_in_thread
from gossamer.balance import Balancer
from gossamer.client import attach
from gossamer.peers import Registration, format_address

pytestmark = [pytest.mark.sockets, pytest.mark.extras]

# Loading the usual certificates would cost more than most tests.
_TRUSTS_NONE = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


class Httpx:
    """A `Client` of httpx or httpx2. `ask` and `parts` are the same for all clients."""

    def __init__(self, name: str, stack: ExitStack, peer: Any, **options: Any) -> None:
        self.library = library = import_module(name)
        self.unreachable, self.late = library.ConnectError, library.ReadTimeout
        self.broken = self.cut = library.RemoteProtocolError, library.ReadError
        trusts = options.pop("trusts", None)
        sending = {
            "verify": ssl.create_default_context(cafile=trusts) if trusts else _TRUSTS_NONE,
            "limits": library.Limits(keepalive_expiry=options.pop("idle", 5)),
        }
        if not options.pop("own_transport", True):
            options["inner"] = None
        self._open(stack, lambda inner: {"peer": peer, "inner": inner, **options}, sending)

    def _open(self, stack: ExitStack, options: Any, sending: dict[str, Any]) -> None:
        make = import_module(f"gossamer.contrib.{self.library.__name__}").transport
        transport = make(**options(inner=self.library.HTTPTransport(**sending)))
        self.client = stack.enter_context(self.library.Client(transport=transport))

    def ask(self, method: str, url: str, body: Any = None, **fields: Any) -> Any:
        return self.client.request(method, url, content=body, follow_redirects=True, **fields)

    def parts(self, url: str, meanwhile: Callable[[], object], *, reads: bool = True) -> bytes:
        """Return the body of a response, which is read after a call of `meanwhile`."""
        with self.client.stream("GET", url) as response:
            meanwhile()
            return b"".join(response.iter_bytes()) if reads else b""

    def instance(self, response: Any) -> Instance:
        return response.extensions["instance"]


class AsyncHttpx(Httpx):
    """An `AsyncClient`, with its event loop in a thread."""

    def __init__(self, loop: str, *arguments: Any, **options: Any) -> None:
        self._loop = loop
        super().__init__(*arguments, **options)

    def _open(self, stack: ExitStack, options: Any, sending: dict[str, Any]) -> None:
        make = import_module(f"gossamer.contrib.{self.library.__name__}").async_transport
        transport = make(**options(inner=self.library.AsyncHTTPTransport(**sending)))
        self.client = self.library.AsyncClient(transport=transport)
        self._portal = stack.enter_context(start_blocking_portal(backend=self._loop))
        stack.enter_context(self._portal.wrap_async_context_manager(self.client))

    def ask(self, method: str, url: str, body: Any = None, **fields: Any) -> Any:
        async def stream(parts: Iterator[bytes]) -> AsyncIterator[bytes]:
            for part in parts:
                yield part

        content = stream(body) if isinstance(body, Iterator) else body
        return self._portal.call(partial(super().ask, method, url, content, **fields))

    def parts(self, url: str, meanwhile: Callable[[], object], *, reads: bool = True) -> bytes:
        async def read() -> bytes:
            async with self.client.stream("GET", url) as response:
                meanwhile()
                return b"".join([part async for part in response.aiter_bytes()]) if reads else b""

        return self._portal.call(read)


class Requests:
    """A `Session` of requests."""

    def __init__(self, stack: ExitStack, peer: Any, **options: Any) -> None:
        self.library = library = import_module("requests")
        self.unreachable = self.broken = library.ConnectionError
        self.late, self.cut = library.ReadTimeout, library.exceptions.ChunkedEncodingError
        self._verify = str(options.pop("trusts", "")) or True
        options.pop("own_transport", None)
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setattr("gossamer.peers.sdk.calling.requests._IDLE", options.pop("idle", 5))
        make = import_module("gossamer.contrib.requests").session
        self.client = stack.enter_context(make(peer, **options))

    def ask(self, method: str, url: str, body: Any = None, **fields: Any) -> Any:
        return self.client.request(method, url, data=body, verify=self._verify, **fields)

    def parts(self, url: str, meanwhile: Callable[[], object], *, reads: bool = True) -> bytes:
        with self.client.get(url, stream=True) as response:
            meanwhile()
            return b"".join(response.iter_content(8)) if reads else b""

    def instance(self, response: Any) -> Instance:
        return response.instance


_CLIENTS: dict[str, Callable[..., Any]] = {
    "httpx": partial(Httpx, "httpx"),
    "httpx-asyncio": partial(AsyncHttpx, "asyncio", "httpx"),
    "httpx-trio": partial(AsyncHttpx, "trio", "httpx"),
    "httpx2": partial(Httpx, "httpx2"),
    "httpx2-asyncio": partial(AsyncHttpx, "asyncio", "httpx2"),
    "httpx2-trio": partial(AsyncHttpx, "trio", "httpx2"),
    "requests": Requests,
}
Open = Callable[..., Httpx | Requests]
"""Opens a client, which lives as long as the test."""

only_requests = pytest.mark.parametrize("open_client", ["requests"], indirect=True)


@pytest.fixture(autouse=True)
def _without_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("http_proxy", "https_proxy", "all_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)


@pytest.fixture(params=_CLIENTS)
def open_client(request: pytest.FixtureRequest, peer: ThreadedPeer) -> Iterator[Open]:
    with ExitStack() as stack:
        yield partial(_CLIENTS[request.param], stack, peer=peer)


@pytest.fixture
def results(monkeypatch: pytest.MonkeyPatch) -> list[bool | None]:
    """What balancers learn of each call at its end: success, failure, or nothing."""
    found, end = [], Balancer.end

    def note(self: Balancer, target: Any, began: float, succeeded: bool | None) -> None:
        found.append(succeeded)
        end(self, target, began, succeeded)

    monkeypatch.setattr(Balancer, "end", note)
    return found


def first(instances: Any) -> Instance:
    """A policy that tries instances in the order of their ids."""
    return min(instances, key=lambda each: each.id)


def serving(path: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path)
    return context


def test_a_service_is_called_by_its_name(open_client: Open, register: Register) -> None:
    """Requests reach all instances, with the name as `Host`; each response names its instance."""
    client = open_client(policy="round-robin")
    with http_services("o1", "o2") as services:
        register("orders", *services)
        answers = [client.ask("POST", "http://orders/new?x=1", "two") for _ in range(4)]
        assert [len(each.connections) for each in services] == [1, 1]

    said = answers[0].json()
    assert (said["host"], said["path"], said["body"]) == ("orders", "/new?x=1", "two")
    assert {each.json()["by"] for each in answers} == {"o1", "o2"}
    assert all(client.instance(each).id == each.json()["by"] for each in answers)
    assert str(answers[0].url) == str(answers[0].request.url) == "http://orders/new?x=1"


def test_host_is_the_name_alone_unless_you_give_one(open_client: Open, register: Register) -> None:
    """The default port and a password are no part of the name."""
    client = open_client()
    with http_services("o1") as services:
        register("orders", *services)
        said = client.ask("GET", "http://me:secret@Orders:80/").json()
        assert (said["host"], said["authorization"]) == ("orders", "Basic bWU6c2VjcmV0")
        said = client.ask("GET", "http://orders/", headers={"host": "shop.example"}).json()
        assert said["host"] == "shop.example"


@pytest.mark.usefixtures("register")  # deregisters the instance after the test
def test_an_instance_with_a_host_name_is_called_at_its_address(
    open_client: Open, peer: ThreadedPeer
) -> None:
    """The client can call an instance whose host name it cannot resolve, such as a container's."""
    client, name = open_client(), "app-7f9c.invalid"
    with http_services("o1") as (service,):
        peer.register_or_replace(
            Registration(service="orders", port=service.port, address=name, ip="127.0.0.1")
        )
        answer = client.ask("GET", "http://orders/")
    assert answer.json()["host"] == "orders"
    assert client.instance(answer).address == name


def test_a_refused_connection_leads_to_another_instance(
    open_client: Open, register: Register, results: list[bool | None]
) -> None:
    """Nothing was sent to the first instance, so even a `POST` from a generator can go on."""
    client = open_client(policy=first)
    with http_services("gone", "here") as services:
        register("orders", *services)
        services[0].stop()
        for body in ("one", iter([b"on", b"e"]), io.BytesIO(b"one")):
            said = client.ask("POST", "http://orders/", body).json()
            assert (said["by"], said["body"]) == ("here", "one")
    assert results == [False, True] * 3


def test_retries_are_limited(
    open_client: Open, register: Register, results: list[bool | None]
) -> None:
    """The last error is raised, and names the request that you made."""
    client = open_client(retries=1)
    with http_services("o1", "o2", "o3") as services:
        register("orders", *services)
    with pytest.raises(client.unreachable) as caught:
        client.ask("GET", "http://orders/")
    assert results == [False, False]
    assert str(caught.value.request.url) == "http://orders/"


def test_only_what_changes_nothing_is_repeated_after_a_broken_connection(
    open_client: Open, register: Register
) -> None:
    """The first instance may have carried out a `POST`, and a generator gives its body once."""
    client = open_client(policy=first)
    with http_services("breaks", "works") as services:
        services[0].breaks = True
        register("orders", *services)
        for method, body in (("POST", "x"), ("GET", iter([b"x"])), ("GET", io.BytesIO(b"x"))):
            with pytest.raises(client.broken):
                client.ask(method, "http://orders/", body)
        assert services[1].asked == []
        said = client.ask("GET", "http://orders/", "again").json()
    assert (said["by"], said["body"]) == ("works", "again")
    assert services[0].asked == ["POST", "GET", "GET", "GET"]


def test_an_instance_that_keeps_failing_is_left_alone(
    open_client: Open, register: Register
) -> None:
    """After five failures in a row, 503s included, an instance gets no requests for a while."""
    client = open_client(policy=first)
    with http_services("ill", "well") as services:
        services[0].status = 503
        register("orders", *services)
        statuses = [client.ask("GET", "http://orders/").status_code for _ in range(8)]
    assert statuses == [503] * 5 + [200] * 3


def test_an_unknown_service_is_an_error_that_names_the_right_one(
    open_client: Open, register: Register
) -> None:
    """It is one of the library's exceptions, so programs need no other `except`."""
    client = open_client()
    with http_services("o1") as services:
        register("order-items", *services)
        for wrong in ("order-itmes", "order-item", "orderitems"):
            with pytest.raises(client.unreachable, match="did you mean order-items") as caught:
                client.ask("GET", f"http://{wrong}/")
    assert isinstance(caught.value.__cause__, NoInstanceError)


def test_other_hosts_are_called_as_usual(
    open_client: Open, register: Register, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Addresses, `localhost`, names with a dot and URLs with a port are not services."""
    client, resolve = open_client(), socket.getaddrinfo

    def without_name_server(host: str | bytes, *arguments: Any, **options: Any) -> Any:
        if "orders" in str(host):
            raise socket.gaierror(socket.EAI_NONAME, "asked a name server")
        return resolve(host, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", without_name_server)
    with http_services("o1", "other") as (ours, other):
        for name in ("localhost", "orders", "orders.invalid"):
            register(name, ours)
        for host in ("127.0.0.1", "localhost"):
            assert client.ask("GET", f"http://{host}:{other.port}/").json()["by"] == "other"
        for host in ("orders.invalid", f"orders:{ours.port}"):
            with pytest.raises(client.unreachable):
                client.ask("GET", f"http://{host}/")
    assert ours.asked == []


def test_with_a_suffix_only_hosts_that_end_so_are_services(
    open_client: Open, register: Register
) -> None:
    """A suffix lets you call services with dots in their names, and all other hosts as usual."""
    client = open_client(suffix="mesh")
    with http_services("o1") as services:
        register("Orders.v2", *services)
        assert client.ask("GET", "http://orders.v2.mesh/").json()["host"] == "orders.v2.mesh"
        with pytest.raises(client.unreachable, match="no instance of 'orders'"):
            client.ask("GET", "http://orders.mesh/")


def test_redirects_and_cookies_follow_the_name(open_client: Open, register: Register) -> None:
    """Cookies and passwords reach all instances of a service, and no other at the same address."""
    client, secret = open_client(policy="round-robin"), {"Authorization": "Bearer x"}
    with http_services("o1", "o2") as services:
        register("orders", *services)
        register("billing", services[0])
        answer = client.ask("POST", "http://orders/go?/new", "two", headers=secret)
        said = answer.json()
        assert (said["cookie"], said["authorization"]) == ("cart=7", "Bearer x")
        assert (str(answer.url), said["body"]) == ("http://orders/new", "two")
        assert client.instance(answer.history[0]).id != said["by"]
        assert client.ask("GET", "http://orders/").json()["cookie"] == "cart=7"
        said = client.ask("GET", "http://orders/go?http://billing/", headers=secret).json()
        assert said == {"by": "o1", "host": "billing", "path": "/", "body": ""}


def test_a_service_is_not_called_through_a_proxy_of_the_environment(
    open_client: Open, register: Register, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nor does it get the proxy's password."""
    with http_services("o1", "other", "proxy") as (ours, other, proxy):
        monkeypatch.setenv("http_proxy", f"http://me:secret@127.0.0.1:{proxy.port}")
        client = open_client(own_transport=False)
        register("orders", ours)
        document = client.ask("GET", "http://orders/go?/new").json()
        assert (document["by"], document["path"], proxy.asked) == ("o1", "/new", [])
        assert "proxy-authorization" not in document
        document = client.ask("GET", f"http://127.0.0.1:{other.port}/").json()
        assert document["by"] == "proxy"
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        document = (
            open_client(own_transport=False).ask("GET", f"http://127.0.0.1:{other.port}/").json()
        )
        assert document["by"] == "other"


def test_a_certificate_is_of_the_service(
    open_client: Open, register: Register, tmp_path: Path
) -> None:
    """The certificate must be valid for the name in the URL, not for the instance's address."""
    path = certificate_for("orders", tmp_path)
    client = open_client(trusts=path)
    with http_services("o1", tls=serving(path)) as services:
        register("orders", *services)
        register("billing", *services)
        with pytest.raises(client.unreachable):
            client.ask("GET", "https://billing/")
        for _ in range(3):
            assert client.ask("GET", "https://orders/").json()["host"] == "orders"
        assert len(services[0].connections) == 1
        with pytest.raises(client.unreachable):  # the open connection is not for this name
            client.ask("GET", "https://billing/")


def test_an_instance_with_https_gets_it_whatever_the_url_says(
    open_client: Open, register: Register, tmp_path: Path
) -> None:
    """Its certificate is checked; after a wrong one nothing was sent, so a `POST` can go on."""
    right, wrong = (certificate_for(name, tmp_path) for name in ("orders", "other"))
    client = open_client(trusts=right, policy=first)
    with (
        http_services("false", tls=serving(wrong)) as (false,),
        http_services("true", tls=serving(right)) as (true,),
    ):
        register("orders", false, true, scheme="https")
        answer = client.ask("POST", "http://orders/", "x")
        assert (answer.json()["by"], str(answer.url), false.asked) == ("true", "http://orders/", [])


def test_a_request_that_went_through_tls_is_not_repeated(
    open_client: Open, register: Register, tmp_path: Path
) -> None:
    """Only a failed handshake proves that nothing was sent, and only for its own attempt."""
    right, wrong = (certificate_for(name, tmp_path) for name in ("orders", "other"))
    client = open_client(trusts=right, policy=first)
    with (
        http_services("a", tls=serving(wrong)) as (false,),
        http_services("b", "c", tls=serving(right)) as (breaks, works),
    ):
        breaks.breaks = True
        register("orders", false, breaks, works)
        with pytest.raises(client.broken):
            client.ask("POST", "https://orders/", "x")
    assert (breaks.asked, works.asked) == (["POST"], [])


def test_connections_to_instances_that_are_gone_are_closed(
    open_client: Open, peer: ThreadedPeer, register: Register
) -> None:
    """Later requests, to any instance, close connections that have been idle for too long."""
    client = open_client(idle=0.02)
    with http_services("gone", "here") as services:
        register("orders", services[0])
        client.ask("GET", "http://orders/")
        peer.deregister("orders", "gone")
        register("orders", services[1])

        def closed() -> bool:
            client.ask("GET", "http://orders/")
            return not services[0].connections

        eventually(closed, 20, what="connection closed")


@pytest.mark.parametrize("reads", [True, False])
def test_a_call_lasts_until_its_stream_is_closed(
    open_client: Open, register: Register, results: list[bool | None], reads: bool
) -> None:
    """Until then the balancer counts the instance as busy."""
    client, before = open_client(), []
    with http_services("o1") as services:
        register("orders", *services)
        body = client.parts("http://orders/", lambda: before.extend(results), reads=reads)
    assert (before, results, b'"o1"' in body) == ([], [True], reads)


def test_an_answer_that_breaks_off_is_a_failure_and_not_repeated(
    open_client: Open, register: Register, results: list[bool | None]
) -> None:
    """The program may have used a part already."""
    client = open_client(policy=first)
    with http_services("cuts", "works") as services:
        services[0].cuts = True
        register("orders", *services)
        with pytest.raises(client.cut):
            client.parts("http://orders/", lambda: None)
        with pytest.raises(client.cut):
            client.ask("GET", "http://orders/")
    assert (results, services[1].asked) == ([False, False], [])


def test_a_time_out_is_the_callers_and_not_repeated(
    open_client: Open, peer: ThreadedPeer, register: Register, results: list[bool | None]
) -> None:
    """After the caller's timeout, the request is not repeated at another instance."""
    client = open_client(policy=first)
    with socket.create_server(("127.0.0.1", 0)) as silent, http_services("works") as services:
        register("orders", *services)
        peer.register("orders", port=silent.getsockname()[1], address="127.0.0.1", id="silent")
        with pytest.raises(client.late):
            client.ask("GET", "http://orders/", timeout=(30, 0.05))
    assert (results, services[0].asked) == ([False], [])


@pytest.mark.parametrize(
    ("options", "field"),
    [({"retries": -1}, "retries"), ({"suffix": "."}, "suffix"), ({"policy": "best"}, "policy")],
)
def test_wrong_options_are_refused_at_once(
    open_client: Open, options: dict[str, Any], field: str
) -> None:
    """A wrong argument is refused by name, before the first request."""
    with pytest.raises(BadInput, match=field) as caught:
        open_client(**options)
    assert caught.value.field == field


@pytest.mark.parametrize(("rule", "own"), [("0.2s", None), ("600s", (30, 0.05))])
def test_the_shorter_of_two_timeouts_holds(
    open_client: Open, peer: ThreadedPeer, register: Register, rule: str, own: Any
) -> None:
    """That of the traffic rules, or that of the request."""
    client = open_client()
    with socket.create_server(("127.0.0.1", 0)) as silent, rules(peer) as put:
        peer.register("orders", port=silent.getsockname()[1], address="127.0.0.1")
        put(f'timeout = "{rule}"')
        # On a busy machine, the rule's time may pass while it connects.
        with pytest.raises((client.late, client.library.ConnectTimeout)):
            client.ask("GET", "http://orders/", timeout=own)


def test_traffic_rules_replace_the_retries_and_choose_a_canary(
    open_client: Open, peer: ThreadedPeer, register: Register
) -> None:
    """They hold from the next request on."""
    client = open_client(policy=first)
    with http_services("breaks", "new") as (breaks, new), rules(peer) as put:
        breaks.breaks = True
        register("orders", breaks)
        register("orders", new, tags=["v2"])
        put("retries = 0")
        with pytest.raises(client.broken):
            client.ask("GET", "http://orders/")
        put('retries = 0\ncanary = "v2 100%"')
        assert client.ask("GET", "http://orders/").json()["by"] == "new"
    assert (breaks.asked, new.asked) == (["GET"], ["GET"])


def test_an_attached_program_calls_as_a_peer_does(
    open_client: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its first request has the instances and the rules, and later ones follow changes."""
    monkeypatch.setattr(
        "gossamer.peers.sdk.client._attachment_state._IN_LOOP", 30
    )  # for a busy machine
    config = PeerConfig(name="b", bind="127.0.0.1:0", http="127.0.0.1:0")
    with run_in_thread(config) as own, http_services("a-old", "b-new") as (old, new):
        Register(own)("orders", old)
        Register(own)("orders", new, tags=["v2"])
        Register(own)("Billing", old)
        own.kv.put("gossamer/traffic/orders", 'canary = "v2 100%"')
        with attach(format_address(own.http_address), first_wait=30) as program:
            client = open_client(peer=program, policy=first)
            assert client.ask("GET", "http://orders/").json()["by"] == "b-new"
            assert client.ask("GET", "http://billing/").json()["by"] == "a-old"
            with pytest.raises(client.unreachable, match="no instance of 'stock'"):
                client.ask("GET", "http://stock/")
            own.kv.put("gossamer/traffic/orders", "none")
            eventually(lambda: client.ask("GET", "http://orders/").json()["by"] == "a-old", 30)


def test_a_dropped_response_ends_its_call(peer: ThreadedPeer, register: Register) -> None:
    """Programs with requests often forget to close a stream; its instance must not stay busy."""
    from gossamer.contrib.requests import session

    with http_services("o1") as services, session(peer) as client:
        register("dropped", *services)
        assert client.get("http://dropped/", stream=True).ok
        counters = client.statistics()["dropped"]
    assert (counters["calls"], counters["outstanding"], counters["failures"]) == (1, 0, 0)


def test_a_dropped_response_counts_by_its_status(peer, register):
    """`raise_for_status` leaves a streamed response unread."""
    from gossamer.contrib.requests import session

    with http_services("o1", "o2") as services, session(peer, policy="round-robin") as client:
        register("unread", *services)
        services[0].status = 503
        statuses = []
        for _ in range(20):
            response = client.get("http://unread/", stream=True)
            statuses.append(response.status_code)
            if response.ok:
                response.close()
    assert statuses.count(503) == 5


@only_requests
def test_an_adapter_serves_a_session_of_your_own(
    open_client: Open, peer: ThreadedPeer, register: Register
) -> None:
    """A prepared request is not changed, so you can send it again."""
    from gossamer.contrib.requests import adapter

    requests = open_client().library
    with http_services("o1", "o2") as services, requests.Session() as own:
        register("orders", *services)
        own.mount("http://orders/", adapter(peer, policy="round-robin"))
        request = own.prepare_request(requests.Request("GET", "http://orders/"))
        assert {own.send(request).json()["by"] for _ in range(2)} == {"o1", "o2"}
        assert "Host" not in request.headers
        with pytest.raises(TypeError, match="one in each process"):
            pickle.dumps(own)
