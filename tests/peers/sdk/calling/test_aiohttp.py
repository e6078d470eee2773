"""aiohttp calls services by name, over real connections on loopback."""

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("aiohttp")

import aiohttp
from real.http_services import Register, http_services, rules
from samples.certificates import certificate_for

from gossamer import BadInput, NoInstanceError, ThreadedPeer
from gossamer.contrib.aiohttp import connector
from gossamer.peers import Registration

pytestmark = [pytest.mark.sockets, pytest.mark.extras]

Said = dict[str, Any]


def with_session(
    peer: ThreadedPeer, body: Callable[[aiohttp.ClientSession], Awaitable[None]], **options: Any
) -> None:
    """Run `body` under asyncio with a session that finds services."""

    async def main() -> None:
        async with aiohttp.ClientSession(connector=connector(peer, **options)) as session:
            await body(session)

    asyncio.run(main())


async def ask(session: aiohttp.ClientSession, method: str, url: str, **fields: Any) -> Said:
    async with session.request(method, url, **fields) as response:
        said: Said = await response.json()
        return said


def test_a_service_is_called_by_its_name(peer: ThreadedPeer, register: Register) -> None:
    """Requests reach all instances, with the name as `Host` and in the response's URL."""

    async def body(session: aiohttp.ClientSession) -> None:
        said = [await ask(session, "POST", "http://orders/a?x=1", data="two") for _ in range(20)]
        assert {each["by"] for each in said} == {"o1", "o2"}
        assert (said[0]["host"], said[0]["path"], said[0]["body"]) == ("orders", "/a?x=1", "two")
        async with session.get("http://orders/") as response:
            assert str(response.url) == "http://orders/"

    with http_services("o1", "o2") as services:
        register("orders", *services)
        with_session(peer, body)


@pytest.mark.usefixtures("register")  # deregisters the instance after the test
def test_an_instance_with_a_host_name_is_called_at_its_address(peer: ThreadedPeer) -> None:
    """The client can call an instance whose host name it cannot resolve, such as a container's."""

    async def body(session: aiohttp.ClientSession) -> None:
        assert (await ask(session, "GET", "http://orders/"))["host"] == "orders"

    with http_services("o1") as (service,):
        wanted = Registration(
            service="orders", port=service.port, address="app-7f9c.invalid", ip="127.0.0.1"
        )
        peer.register_or_replace(wanted)
        with_session(peer, body)


def test_a_refused_connection_leads_to_another_instance(
    peer: ThreadedPeer, register: Register
) -> None:
    """Nothing was sent to the first instance, so even a `POST` can go to another one."""

    async def body(session: aiohttp.ClientSession) -> None:
        for _ in range(10):
            assert (await ask(session, "POST", "http://orders/"))["by"] == "here"

    with http_services("gone", "here") as services:
        register("orders", *services)
        services[0].stop()
        with_session(peer, body)


def test_only_what_may_be_done_twice_is_repeated_after_a_broken_connection(
    peer: ThreadedPeer, register: Register
) -> None:
    """Another instance answers a `GET`.

    A `POST` fails, since the first instance may have carried it out.
    """

    async def body(session: aiohttp.ClientSession) -> None:
        for _ in range(50):
            assert (await ask(session, "GET", "http://orders/"))["by"] == "answers"
        with pytest.raises(aiohttp.ServerDisconnectedError):
            _ = [await ask(session, "POST", "http://orders/") for _ in range(50)]

    with http_services("breaks", "answers") as services:
        services[0].breaks = True
        register("orders", *services)
        with_session(peer, body, eject_after=0)
    assert services[0].asked.count("GET") > 5
    assert services[0].asked.count("POST") == 1


def test_an_instance_that_keeps_failing_is_left_alone(
    peer: ThreadedPeer, register: Register
) -> None:
    """After five failures in a row, an instance gets no requests for a while."""

    async def body(session: aiohttp.ClientSession) -> None:
        for _ in range(50):
            await ask(session, "GET", "http://orders/")

    with http_services("breaks", "answers") as services:
        services[0].breaks = True
        register("orders", *services)
        with_session(peer, body)
    assert len(services[0].asked) == 5


def test_an_unknown_service_is_an_error_that_names_the_right_one(
    peer: ThreadedPeer, register: Register
) -> None:
    """An unknown service raises one of aiohttp's exceptions, so programs need no other `except`."""

    async def body(session: aiohttp.ClientSession) -> None:
        with pytest.raises(aiohttp.ClientConnectionError, match="did you mean order-items") as it:
            await ask(session, "GET", "http://orderitems/")
        assert isinstance(it.value.__cause__, NoInstanceError)

    with http_services("o1") as services:
        register("order-items", *services)
        with_session(peer, body)


def test_other_hosts_are_called_as_usual(peer: ThreadedPeer, register: Register) -> None:
    """A URL with a port names a host. With a suffix, only hosts with that suffix are services."""

    async def body(session: aiohttp.ClientSession) -> None:
        assert (await ask(session, "GET", f"http://localhost:{other}/"))["by"] == "other"
        assert (await ask(session, "GET", "http://localhost.mesh/"))["by"] == "o1"

    with http_services("o1", "other") as services:
        other = services[1].port
        register("localhost", services[0])
        with_session(peer, body, suffix="mesh")


def test_a_certificate_is_of_the_service(
    peer: ThreadedPeer, register: Register, tmp_path: Path
) -> None:
    """For each service, the certificate must be valid for the name in the URL."""

    async def body(session: aiohttp.ClientSession) -> None:
        assert (await ask(session, "GET", "https://orders/"))["host"] == "orders"
        with pytest.raises(aiohttp.ClientConnectorCertificateError):
            await ask(session, "GET", "https://billing/")

    path = certificate_for("orders", tmp_path)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(path)
    with http_services("o1", tls=server) as services:
        register("orders", *services)
        register("billing", *services)
        trusts = ssl.create_default_context(cafile=str(path))
        with_session(peer, body, options={"ssl": trusts})


def test_a_time_out_is_the_callers(peer: ThreadedPeer, register: Register) -> None:
    """After the caller's timeout, the request is not repeated at another instance."""

    async def body(session: aiohttp.ClientSession) -> None:
        with pytest.raises(TimeoutError):
            await ask(session, "GET", "http://orders/", timeout=aiohttp.ClientTimeout(total=0.1))

    with socket.create_server(("127.0.0.1", 0)) as silent:
        peer.register("orders", port=silent.getsockname()[1], address="127.0.0.1", id="silent")
        with_session(peer, body)


def test_wrong_options_are_refused_at_once(peer: ThreadedPeer) -> None:
    """A wrong argument is refused by name, before there is a connector to close."""
    with pytest.raises(BadInput, match="retries"):
        connector(peer, retries=-1)


def test_the_time_of_the_traffic_rules_limits_a_request(
    peer: ThreadedPeer, register: Register
) -> None:
    """An answer within the time is read whole, and the connection serves later requests."""

    async def body(session: aiohttp.ClientSession) -> None:
        (service,) = services
        with rules(peer) as put:
            put('timeout = "0.2s"')
            assert (await ask(session, "GET", "http://orders/"))["by"] == "o1"
            service.delay = 1.0
            with pytest.raises(aiohttp.ServerTimeoutError, match="traffic rules"):
                await ask(session, "GET", "http://orders/")
        assert (await ask(session, "GET", "http://orders/"))["by"] == "o1"

    with http_services("o1") as services:
        register("orders", *services)
        with_session(peer, body)


def test_a_long_answer_may_outlast_the_time_of_the_traffic_rules(
    peer: ThreadedPeer, register: Register
) -> None:
    """It has begun in time, so its instance is not to blame, and its connection serves on."""
    connections = 0

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal connections
        connections += 1
        while await reader.readline():
            while (await reader.readline()).strip():
                pass
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nlo")
            await asyncio.sleep(0.4)
            writer.write(b"ng")
        writer.close()

    async def body(session: aiohttp.ClientSession) -> None:
        server = await asyncio.start_server(answer, "127.0.0.1", 0)
        port = server.sockets[0].getsockname()[1]
        peer.register("orders", port=port, address="127.0.0.1")
        with rules(peer) as put:
            put('timeout = "0.2s"')
            for _ in range(2):
                async with session.get("http://orders/") as response:
                    assert await response.text() == "long"
        assert connections == 1
        server.close()

    with_session(peer, body)


@pytest.mark.parametrize(("fault", "value"), [("status", 503), ("cuts", True)])
def test_bad_responses_eject_an_instance(peer, register, fault, value):
    async def body(session):
        for _ in range(30):
            with suppress(aiohttp.ClientPayloadError):
                await ask(session, "GET", "http://orders/")

    with http_services("bad", "good") as services:
        setattr(services[0], fault, value)
        register("orders", *services)
        with_session(peer, body, policy="round-robin")
    assert len(services[0].asked) == 5


@pytest.mark.parametrize("scheme", ["http", "https"], ids=["response", "handshake"])
def test_the_total_timeout_ejects_a_hung_instance(peer, register, scheme):
    async def body(session):
        for _ in range(20):
            with suppress(TimeoutError):
                await ask(session, "GET", "http://orders/", timeout=aiohttp.ClientTimeout(0.2))

    with socket.create_server(("127.0.0.1", 0)) as hung, http_services("good") as services:
        port = hung.getsockname()[1]
        peer.register("orders", port=port, address="127.0.0.1", scheme=scheme)
        register("orders", *services)
        with_session(peer, body, policy="round-robin")
    assert len(services[0].asked) == 15


def test_a_retry_by_a_middleware_goes_to_another_instance(peer, register):
    async def retry(request, send):
        response = await send(request)
        if response.status != 503:
            return response
        response.release()
        return await send(request)

    async def body(session):
        for _ in range(30):
            assert (await ask(session, "GET", "http://orders/", middlewares=[retry]))[
                "by"
            ] == "good"

    with http_services("bad", "good") as services:
        services[0].status = 503
        register("orders", *services)
        with_session(peer, body, eject_after=0, policy="weighted")


def test_services_bypass_only_the_proxy_of_the_environment(peer, register, monkeypatch):
    async def main():
        async with aiohttp.ClientSession(connector=connector(peer), trust_env=True) as session:
            assert (await ask(session, "GET", "http://orders/"))["by"] == "o1"
            assert (await ask(session, "GET", "http://shop.invalid/"))["by"] == "env"
            proxy = f"http://127.0.0.1:{explicit.port}"
            assert (await ask(session, "GET", "http://orders/", proxy=proxy))["by"] == "explicit"

    with http_services("o1", "env", "explicit") as (service, env, explicit):
        register("orders", service)
        monkeypatch.setenv("http_proxy", f"http://user:secret@127.0.0.1:{env.port}")
        monkeypatch.setenv("no_proxy", "")
        asyncio.run(main())
