"""Recursors that fail, sockets that fail, and limits that lift with time, on a virtual clock."""

import errno
from collections import Counter
from itertools import product
from random import Random
from socket import AF_INET, AF_INET6, has_dualstack_ipv6
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import dns.message
import pytest
import trio
from real.ports import free_port

from gossamer.peers.fronts.dns import _front, _responder, _transports
from gossamer.peers.fronts.dns._aliases import AliasNames
from gossamer.peers.fronts.dns._answers import Directory
from gossamer.peers.fronts.dns._messages import MessageStream, read_query
from gossamer.peers.fronts.dns._regions import DnsRegions
from gossamer.peers.fronts.dns._reply_cache import DnsRecord, DnsReply, ReadyAnswers
from gossamer.peers.fronts.dns._responder import Recursors, ResponseRateLimiter
from gossamer.peers.model import Lookup, Traffic

pytestmark = pytest.mark.long

QUERY = dns.message.make_query("example.org", "A", id=7).to_wire()
CODES = {"NOERROR": 0, "SERVFAIL": 2, "NXDOMAIN": 3, "REFUSED": 5}
FAULTS = ["down", "silent", "reset", "short", "other id", "echo"]


def response_to(query, behavior):
    response = query[:2] + bytes([0x80, CODES.get(behavior, 0)]) + query[4:]
    other_id = bytes([query[0] ^ 1]) + response[1:]
    return {"short": response[:3], "other id": other_id, "echo": query}.get(behavior, response)


class Recursor(trio.abc.AsyncResource):
    """Both a UDP socket and a TCP stream; the host of its address says how it behaves."""

    async def connect(self, address):
        self.behavior = address[0]
        if self.behavior == "down":
            raise ConnectionRefusedError
        return self

    async def send(self, query):
        self.responses = [response_to(query, self.behavior)] * (self.behavior != "silent")

    async def recv(self, _size):
        if self.behavior == "reset":
            raise ConnectionResetError
        return self.responses.pop() if self.responses else await trio.sleep_forever()

    async def send_all(self, data):
        await self.send(data[2:])

    async def receive_some(self, size):
        if self.behavior == "reset":
            raise trio.BrokenResourceError
        response = await self.recv(size)
        return len(response).to_bytes(2) + response

    async def aclose(self):
        pass

    def __enter__(self):
        return self

    def __exit__(self, *_):
        pass


@pytest.mark.parametrize("by_tcp", [False, True])
async def test_no_fault_of_one_recursor_hides_the_next(by_tcp, monkeypatch, autojump_clock):
    monkeypatch.setattr(trio, "open_tcp_stream", lambda *address: Recursor().connect(address))
    monkeypatch.setattr(trio.socket, "from_stdlib_socket", lambda _: Recursor())
    monkeypatch.setattr(_responder, "open_socket", AsyncMock())
    for behaviors in product([*CODES, *FAULTS], repeat=2):
        counts = Counter()
        recursors = Recursors([(behavior, 53) for behavior in behaviors], counts)
        with trio.fail_after(5):
            response = await recursors.ask(QUERY, by_tcp=by_tcp)
        codes = [behavior for behavior in behaviors if behavior in CODES]
        final = [code for code in codes if code in ("NOERROR", "NXDOMAIN")]
        assert response == (response_to(QUERY, (final or codes)[0]) if codes else None), behaviors
        assert counts == Counter(forwarded=1, forwarded_in_vain=not final)


async def test_the_rate_limit_is_a_token_bucket_that_tcp_lifts_for_an_hour(
    monkeypatch, autojump_clock
):
    log = Mock()
    monkeypatch.setattr(_responder, "_log", log)
    rng = Random(1)
    limiter = ResponseRateLimiter(1000)
    tokens = dict.fromkeys(["10.0.0.1", "10.0.0.2"], 1000)
    proven_until = dict.fromkeys(tokens, 0)
    warned_at = -60
    for _ in range(1000):
        (pause,) = rng.choices([0, 0.25, 60, 1800], [30, 10, 3, 1])
        await trio.sleep(pause)
        now = trio.current_time()
        tokens = {host: min(1000, left + 1000 * pause) for host, left in tokens.items()}
        host = rng.choice(list(tokens))
        if rng.random() < 0.01:
            limiter.prove(host)
            proven_until[host] = now + 3600
        cost = 0 if now < proven_until[host] else 500
        is_granted = cost <= tokens[host]
        log.reset_mock()
        assert limiter.grant(host, 500) == is_granted
        assert log.warning.called == (not is_granted and now >= warned_at + 60)
        tokens[host] -= cost * is_granted
        warned_at = now if log.warning.called else warned_at


@pytest.mark.parametrize(("read_seconds", "kept_seconds"), [(0, 1), (0.5, 25)])
async def test_reading_the_registry_takes_a_fiftieth_of_the_time(
    read_seconds, kept_seconds, autojump_clock
):
    catalog = SimpleNamespace(each_member=list)
    catalog.services = lambda _: autojump_clock.jump(read_seconds) or []
    directory = Directory(catalog, AliasNames(()))
    await trio.sleep(100)
    table = await directory.read()
    await trio.sleep(kept_seconds)
    assert await directory.read() is table
    await trio.sleep(0.1)
    assert await directory.read() is not table


@pytest.mark.parametrize(
    ("port", "error", "attempts"),
    [(0, errno.EADDRINUSE, 32), (53, errno.EADDRINUSE, 1), (0, errno.EACCES, 1)],
)
async def test_a_failed_bind_leaks_no_socket(port, error, attempts, monkeypatch, autojump_clock):
    listener = Mock(aclose=AsyncMock(), **{"socket.getsockname.return_value": ("::1", 53)})
    udp = Mock()
    monkeypatch.setattr(_front, "open_listeners", AsyncMock(return_value=[listener] * 2))
    monkeypatch.setattr(
        _front, "open_datagrams", Mock(side_effect=[udp, OSError(error, "no")] * 32)
    )
    with pytest.raises(OSError, match="no"):
        await _front._bind("localhost", port)
    assert (listener.aclose.await_count, udp.own.close.call_count) == (2 * attempts, attempts)


def respond(query, _host, **_options):
    async def later():
        await trio.sleep(1)
        return query

    return {b"slow": later, b"junk": None}.get(query, query)


async def test_udp_serves_again_after_errors_and_a_full_queue(nursery, monkeypatch, autojump_clock):
    monkeypatch.setattr(_transports, "_WAITING", 2)
    monkeypatch.setattr(_transports, "perf_counter", lambda: 100)
    socket = Mock()
    counts = Counter()
    server = _transports.UdpServer(socket, SimpleNamespace(respond=respond), counts)
    datagrams = [(query, (), ("::1", 9)) for query in b"slow slow slow junk lost fast".split()]
    for _ in range(2):
        socket.reset_mock()
        socket.receive.side_effect = [OSError, *datagrams, BlockingIOError]
        socket.send.side_effect = [OSError, None, None, None]
        server._answer_some(nursery)
        await trio.sleep(2)
        assert [call.args[0] for call in socket.send.mock_calls] == b"lost fast slow slow".split()
    assert counts == {"queries_udp": 12, "receive_errors": 2, "answers_dropped": 4}

    # A flood leaves the event loop to others after 2 ms.
    counts.clear()
    socket.receive.side_effect = [datagrams[3]] * 64
    monkeypatch.setattr(_transports, "perf_counter", lambda: 100 + 0.0008 * counts.total())
    server._answer_some(nursery)
    assert counts == {"queries_udp": 3}


async def test_tcp_keeps_the_connections_that_were_used_last(nursery, autojump_clock):
    rng = Random(1)
    counts = Counter()
    expected = Counter()
    limiter = ResponseRateLimiter(0)
    server = _transports.TcpConnections(SimpleNamespace(respond=respond), limiter, counts, most=3)
    last_used = {}
    not_reading = set()
    for _ in range(150):
        action = rng.choice(["connect", "connect", "ask", "ask", "stop reading", "close", "junk"])
        clients = [client for client in last_used if client not in not_reading]
        if action == "connect" or not clients:
            client, stream = trio.testing.lockstep_stream_pair()
            stream.socket = SimpleNamespace(getpeername=lambda: ("::1", 9))
            nursery.start_soon(server.serve, stream)
            expected["connections"] += 1
            if len(last_used) == 3:
                del last_used[min(last_used, key=last_used.get)]
                expected["connections_shed"] += 1
        else:
            client = rng.choice(clients)
        if action in ("ask", "stop reading"):
            await MessageStream(client).send(b"slow" if action == "ask" else b"fast")
            expected["queries_tcp"] += 1
        if action == "ask":
            assert await MessageStream(client).receive() == b"slow"
            assert limiter.grant("::1", 1000)
        last_used[client] = trio.current_time()
        if action == "stop reading":
            not_reading.add(client)
        elif action == "junk":
            await MessageStream(client).send(b"junk")
            expected["queries_tcp"] += 1
            del last_used[client]
        elif action == "close":
            await client.aclose()
            del last_used[client]
        await trio.sleep(rng.uniform(0.1, 2))
        last_used = {
            client: at for client, at in last_used.items() if at + 10 > trio.current_time()
        }
        assert counts == Counter(expected, connections_open=len(last_used))


@pytest.mark.sockets
@pytest.mark.skipif(not has_dualstack_ipv6(), reason="needs IPv6")
def test_a_socket_for_ipv6_leaves_its_port_to_ipv4():
    port = free_port()
    with (
        _transports.open_datagrams("::", port, AF_INET6).own,
        _transports.open_datagrams("127.0.0.1", port, AF_INET).own,
        pytest.raises(OSError, match="in use"),
    ):
        _transports.open_datagrams("127.0.0.1", port, AF_INET)


@pytest.mark.parametrize(("records", "is_kept"), [(30, True), (32, False)])
def test_only_small_responses_are_kept_in_all_their_orders(records, is_kept):
    ready = ReadyAnswers()
    reply = DnsReply([DnsRecord(bytes(16))] * records, source=(lambda: None, None))
    ready.keep(QUERY, read_query(QUERY), reply)
    assert (ready.find(QUERY) is not None) == is_kept


def test_other_traffic_rules_do_not_let_a_tag_fail_over():
    regions = DnsRegions(Mock(traffic=lambda _: Traffic(retries=1)), {})
    local = Lookup("orders")
    assert regions.for_subset(local, list) is local
