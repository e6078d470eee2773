"""The server on real sockets, with the standard library's client."""

import http.client
import json
import socket
from collections.abc import AsyncIterator, Callable

import pytest
import trio
from real.descriptors import no_descriptors
from virtual.http_wire import SomeApi, Wire
from virtual.whole_peers import until

from gossamer.gossip import by_key
from gossamer.peers import ConfigError, Peer, PeerConfig, open_peer
from gossamer.peers.fronts.native import NativeMount
from gossamer.peers.system.http import HttpFront, HttpLimits, Response, Route

pytestmark = pytest.mark.sockets


@pytest.fixture
async def peer() -> AsyncIterator[Peer]:
    async with open_peer(PeerConfig(name="p1", bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        yield peer


def front(peer: Peer, limits: HttpLimits = HttpLimits()) -> HttpFront:
    return HttpFront([NativeMount(peer)], limits=limits)


async def in_thread(peer: Peer, talk: Callable[[http.client.HTTPConnection], None]) -> None:
    """Run `talk` with a client of the standard library, and close its connection."""
    assert peer.http_address is not None
    connection = http.client.HTTPConnection(*peer.http_address, timeout=20)
    try:
        await trio.to_thread.run_sync(talk, connection)
    finally:
        connection.close()


def ask(
    connection: http.client.HTTPConnection, method: str, path: str, body: object = None
) -> tuple[int, bytes]:
    connection.request(method, path, None if body is None else json.dumps(body))
    response = connection.getresponse()
    return response.status, response.read()


async def test_a_registration_from_end_to_end(peer: Peer) -> None:
    """Register, look up, renew, override and deregister over one connection."""

    def talk(connection: http.client.HTTPConnection) -> None:
        one = "/v1/services/orders/instances/one"
        assert ask(connection, "PUT", one, {"port": 8080})[0] == 201
        first = connection.sock
        status, body = ask(connection, "GET", "/v1/services/orders")
        assert status == 200
        assert json.loads(body)["instances"][0]["port"] == 8080
        assert ask(connection, "HEAD", "/v1/services/orders") == (200, b"")
        assert ask(connection, "PUT", one + "/heartbeat") == (204, b"")
        assert ask(connection, "PUT", one + "/status", {"status": "DOWN"})[0] == 200
        assert json.loads(ask(connection, "GET", "/v1/services/orders")[1])["instances"] == []
        assert ask(connection, "DELETE", one)[0] == 200
        assert ask(connection, "GET", "/v1/services/orders")[0] == 404
        counters = json.loads(ask(connection, "GET", "/v1/info")[1])["counters"]
        assert (counters["http_requests"], counters["http_connections_open"]) == (9, 1)
        assert connection.sock is first

    await in_thread(peer, talk)
    assert not peer.knows("orders")
    assert peer.statistics()["http_requests"] == 9


async def test_events_arrive_as_they_happen(peer: Peer) -> None:
    """The standard library's client can read them one by one."""
    send, receive = trio.open_memory_channel[str](0)

    def talk(connection: http.client.HTTPConnection) -> None:
        connection.request("GET", "/v1/watch?service=orders")
        response = connection.getresponse()
        for _ in range(2):
            lines = [response.readline().decode() for _ in range(4)]
            trio.from_thread.run(send.send, lines[2].removeprefix("data: "))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(in_thread, peer, talk)
        assert json.loads(await receive.receive())["instances"] == []
        peer.register("orders", port=8080)
        assert json.loads(await receive.receive())["instances"][0]["port"] == 8080


async def test_a_client_that_sends_too_much_reads_its_refusal(peer: Peer) -> None:
    """A client that is still sending gets 413 and not a reset."""

    def talk(connection: http.client.HTTPConnection) -> None:
        connection.putrequest("PUT", "/v1/services/orders/instances/one")
        connection.putheader("Transfer-Encoding", "chunked")
        connection.endheaders()
        for _ in range(40):
            connection.send(b"4000\r\n" + b"x" * 0x4000 + b"\r\n")
        response = connection.getresponse()
        assert response.status == 413
        assert "65536 bytes" in json.loads(response.read())["error"]

    await in_thread(peer, talk)


async def test_a_large_answer_arrives_whole(peer: Peer) -> None:
    """A client can read an answer that is larger than the kernel's buffers."""
    for port in range(1, 3_000):
        peer.register("orders", port=port, metadata={"fill": "x" * 1_000})

    def talk(connection: http.client.HTTPConnection) -> None:
        status, body = ask(connection, "GET", "/v1/services/orders")
        assert (status, len(json.loads(body)["instances"])) == (200, 2_999)

    await in_thread(peer, talk)


async def test_an_address_that_is_taken_is_named(peer: Peer) -> None:
    """If the address is taken, the peer does not start, and the error names the setting."""
    assert peer.http_address is not None
    taken = f"127.0.0.1:{peer.http_address[1]}"
    with pytest.raises(ConfigError, match="taken") as caught:
        async with open_peer(PeerConfig(name="p2", bind="127.0.0.1:0", http=taken)):
            pytest.fail("it must not start")
    assert caught.value.field == "http"


async def test_a_server_ends_with_its_connections(peer: Peer) -> None:
    """A server that is cancelled closes its listener and all connections."""
    async with trio.open_nursery() as nursery:
        host, port = await nursery.start(front(peer).serve, peer, ("127.0.0.1", 0))
        idle = await trio.open_tcp_stream(host, port)
        waiting = await trio.open_tcp_stream(host, port)
        await waiting.send_all(b"GET /v1/watch HTTP/1.1\r\nHost: x\r\n\r\n")
        assert (await waiting.receive_some()).startswith(b"HTTP/1.1 200 ")
        nursery.cancel_scope.cancel()
    for stream in (idle, waiting):
        with trio.fail_after(10):
            while await stream.receive_some():
                pass
        await stream.aclose()
    with pytest.raises(OSError, match=r".*"):
        await trio.open_tcp_stream(host, port)


async def test_a_full_server_closes_the_idlest_connection_on_sockets(peer: Peer) -> None:
    """The idle client sees a normal end and not a reset, and the new client is served."""
    request = b"GET /health/live HTTP/1.1\r\nHost: x\r\n\r\n"
    async with trio.open_nursery() as nursery:
        served = front(peer, HttpLimits(connections=2))
        host, port = await nursery.start(served.serve, peer, ("127.0.0.1", 0))
        streams = []
        for _ in range(3):
            stream = await trio.open_tcp_stream(host, port)
            streams.append(stream)
            await stream.send_all(request)
            assert (await stream.receive_some()).split()[1] == b"200"
        with trio.fail_after(10):
            assert await streams[0].receive_some() == b""
        for stream in streams[1:]:
            await stream.send_all(request)
            assert (await stream.receive_some()).split()[1] == b"200"
        for stream in streams:
            await stream.aclose()
        nursery.cancel_scope.cancel()


async def test_an_idle_client_makes_room_where_descriptors_are_short(peer: Peer) -> None:
    """If the program uses up the descriptors, idle clients make room far below the limit."""
    assert peer.http_address is not None
    request = b"GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n"
    idle = await trio.open_tcp_stream(*peer.http_address)
    await until(lambda: peer.statistics()["http_connections_open"] == 1, 10)
    other = await trio.open_tcp_stream(*peer.http_address)
    await until(lambda: peer.statistics()["http_connections_open"] == 2, 10)
    newcomer = trio.socket.socket()
    with no_descriptors(), trio.fail_after(10):
        await newcomer.connect(peer.http_address)
        await newcomer.send(request)
        assert b" 200 " in await newcomer.recv(4096)
        assert await idle.receive_some() == b""
    await other.send_all(request)
    assert b" 200 " in await other.receive_some()
    counters = peer.statistics()
    assert counters["http_accept_errors"] == counters["http_connections_shed"] == 1
    newcomer.close()
    for stream in (idle, other):
        await stream.aclose()


async def _status_for(host: str, port: int, name: str) -> bytes:
    async with await trio.open_tcp_stream(host, port) as stream:
        await stream.send_all(f"GET /health/live HTTP/1.0\r\nHost: {name}\r\n\r\n".encode())
        return bytes(await stream.receive_some()).split()[1]


@pytest.mark.parametrize(
    ("bound", "asked", "status"),
    [
        ("127.0.0.1", "evil.example", b"403"),
        ("127.0.0.1", "localhost", b"200"),
        ("localhost", "evil.example", b"403"),
        ("0.0.0.0", "peer.example", b"200"),
    ],
)
async def test_public_names_are_refused_where_only_loopback_is_served(
    peer: Peer, bound: str, asked: str, status: bytes
) -> None:
    """The guard depends on the address at which the server listens."""
    async with trio.open_nursery() as nursery:
        host, port = await nursery.start(front(peer).serve, peer, (bound, 0))
        target = "127.0.0.1" if host == "0.0.0.0" else host
        assert await _status_for(target, port, asked) == status
        nursery.cancel_scope.cancel()


async def test_each_address_of_a_front_is_guarded_as_its_own(peer: Peer) -> None:
    """A public name works at an open address, and is refused on loopback at the same time."""
    both = front(peer)
    async with trio.open_nursery() as nursery:
        _, open_port = await nursery.start(both.serve, peer, ("0.0.0.0", 0))
        host, port = await nursery.start(both.serve, peer, ("127.0.0.1", 0))
        assert await _status_for(host, open_port, "peer.example") == b"200"
        assert await _status_for(host, port, "peer.example") == b"403"
        assert by_key(both.metrics())["http_requests"] == 2
        nursery.cancel_scope.cancel()


async def test_limits_hold_for_all_addresses_of_a_front_together(peer: Peer) -> None:
    """The limits protect the process, which has no more descriptors with a second address."""
    both = front(peer, HttpLimits(connections=2))
    async with trio.open_nursery() as nursery:
        host, port = await nursery.start(both.serve, peer, ("127.0.0.1", 0))
        _, other_port = await nursery.start(both.serve, peer, ("127.0.0.1", 0))
        async with (
            await trio.open_tcp_stream(host, port) as one,
            await trio.open_tcp_stream(host, other_port) as other,
        ):
            for stream in (one, other):
                await stream.send_all(b"GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n")
                assert b" 200 " in await stream.receive_some()
            assert await _status_for(host, other_port, "localhost") == b"200"
            with trio.fail_after(10):
                assert await one.receive_some() == b""
        nursery.cancel_scope.cancel()


async def _has_ipv6() -> bool:
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
    except OSError:
        return False
    return True


async def test_ipv6_is_served(peer: Peer) -> None:
    """Clients can use IPv6, with the address in brackets in `Host`."""
    if not await _has_ipv6():
        pytest.skip("this machine has no IPv6")
    async with trio.open_nursery() as nursery:
        host, port = await nursery.start(front(peer).serve, peer, ("::1", 0))
        assert host == "::1"
        assert await _status_for(host, port, f"[::1]:{port}") == b"200"
        assert await _status_for(host, port, "evil.example") == b"403"
        nursery.cancel_scope.cancel()


class Restless(SomeApi):
    """A mount with a background task that fails."""

    begun = 0

    async def follow(self) -> None:
        self.begun += 1
        raise ValueError("planted")


async def test_what_a_mount_does_between_requests_ends_no_server(
    peer: Peer, caplog: pytest.LogCaptureFixture
) -> None:
    """The task starts once for all addresses.

    Its error is logged, and requests are still served.
    """
    mount = Restless([Route("GET", "/a", lambda _: Response(204))])
    served = HttpFront([mount], limits=HttpLimits())
    async with trio.open_nursery() as nursery:
        for _ in range(2):
            at = await nursery.start(served.serve, peer, ("127.0.0.1", 0))
            stream = await trio.open_tcp_stream(*at)
            reply = await Wire(stream).get("/a")
            assert reply.status == 204
            await stream.aclose()
        nursery.cancel_scope.cancel()
    assert mount.begun == 1
    assert "ValueError: planted" in caplog.text
