"""The DNS front on real loopback sockets."""

import socket

import dns.message
import dns.rcode
import pytest
import trio
from real.ports import free_port
from trio.testing import MockClock
from virtual.whole_peers import Town, wall

from gossamer.gossip import Address
from gossamer.peers import ConfigError, Peer, PeerConfig, format_address, open_peer
from gossamer.peers.fronts.dns import DnsFront
from gossamer.peers.model import DnsConfig

pytestmark = pytest.mark.sockets

ORDERS = "orders.service.gossamer"
# Generous: the machine may be busy, and some tests skip time.
LIMIT = 60
QUERY = dns.message.make_query(ORDERS, "A")


@pytest.fixture
async def served(town: Town) -> Peer:
    """A peer that serves DNS and has one instance."""
    peer = await town.start(1, dns="127.0.0.1:0")
    peer.register("orders", address="10.1.0.1", port=80)
    return peer


@pytest.fixture
def at(served: Peer) -> Address:
    (address,) = served.addresses["dns"]
    return address


def read(answer: bytes) -> list[str]:
    """Return the records of an answer."""
    message = dns.message.from_wire(answer)
    assert message.rcode() == dns.rcode.NOERROR
    return [str(record) for rrset in message.answer for record in rrset]


async def ask_by_udp(at: Address, query: bytes) -> bytes:
    """Return the answer to a query by UDP; answers from other addresses are ignored."""
    family = socket.AF_INET6 if ":" in at[0] else socket.AF_INET
    with trio.socket.socket(family, socket.SOCK_DGRAM) as client:
        await client.connect(at)
        await client.send(query)
        with trio.fail_after(LIMIT):
            return await client.recv(65_535)


def framed(*messages: bytes) -> bytes:
    """Return messages with their lengths, as DNS sends them by TCP."""
    return b"".join(len(each).to_bytes(2, "big") + each for each in messages)


async def receive(stream: trio.SocketStream) -> bytes:
    """Return the next message of a connection; empty at its end."""
    received = b""
    while len(received) < 2 or len(received) < 2 + int.from_bytes(received[:2], "big"):
        missing = 2 - len(received)
        if missing <= 0:
            missing = 2 + int.from_bytes(received[:2], "big") - len(received)
        with trio.fail_after(LIMIT):
            more = await stream.receive_some(missing)
        if not more:
            return b""
        received += more
    return received[2:]


async def test_both_transports_have_one_port(at: Address) -> None:
    """A client that gets a truncated answer by UDP repeats its query by TCP at the same port."""
    assert read(await ask_by_udp(at, QUERY.to_wire())) == ["10.1.0.1"]
    async with await trio.open_tcp_stream(*at) as stream:
        await stream.send_all(framed(QUERY.to_wire()))
        assert read(await receive(stream)) == ["10.1.0.1"]


async def test_a_connection_may_carry_many_queries(at: Address) -> None:
    """The queries may arrive together and in pieces."""
    queries = [dns.message.make_query(ORDERS, "A") for _ in range(20)]
    wire = framed(*(query.to_wire() for query in queries))
    async with await trio.open_tcp_stream(*at) as stream:
        for begin in range(0, len(wire), 17):
            await stream.send_all(wire[begin : begin + 17])
        for query in queries:
            assert query.is_response(dns.message.from_wire(await receive(stream)))


async def test_an_idle_connection_is_closed(
    served: Peer, at: Address, autojump_clock: MockClock
) -> None:
    """An idle connection is closed after 10 s, since it costs a file descriptor."""
    await served._fronts.hold.wait()
    async with await trio.open_tcp_stream(*at) as stream:
        began = trio.current_time()
        assert await receive(stream) == b""
        assert 10 <= trio.current_time() - began < 11
    assert served.statistics()["dns_connections"] == 1


async def test_a_message_that_is_no_query_ends_its_connection(at: Address) -> None:
    """A client that sends no valid query is disconnected without an answer."""
    async with await trio.open_tcp_stream(*at) as stream:
        await stream.send_all(framed(b"GET / HTTP/1.1\r\n"[:5]))
        assert await receive(stream) == b""


async def test_the_answer_comes_from_where_it_was_asked(town: Town) -> None:
    """Clients ignore answers from other addresses, as a single wildcard socket would send them."""
    peer = await town.start(1, dns=["0.0.0.0:0", "[::]:0"])
    peer.register("orders", address="10.1.0.1", port=80)
    (_, port), (_, port6) = peer.addresses["dns"]
    asked = [("127.0.0.1", port), ("127.0.0.2", port), ("127.9.9.9", port), ("::1", port6)]
    asked.append(("127.0.0.2", port6))
    for at in asked:
        assert read(await ask_by_udp(at, QUERY.to_wire())) == ["10.1.0.1"]


async def test_ipv4_is_left_to_a_server_that_has_the_udp_port(town: Town) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", port := free_port()))
        peer = await town.start(1, dns=f"[::]:{port}")
        peer.register("orders", address="10.1.0.1", port=80)
        assert read(await ask_by_udp(("::1", port), QUERY.to_wire())) == ["10.1.0.1"]


async def test_others_are_asked_for_other_names(town: Town, served: Peer, at: Address) -> None:
    """The recursor gets the query by the client's transport. A silent recursor is skipped."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        dead = format_address(silent.getsockname())
        peer = await town.start(
            2, dns="127.0.0.1:0", dns_recursor=[dead, format_address(at)], dns_domain="two"
        )
        await peer.joined()
        (second,) = peer.addresses["dns"]
        assert read(await ask_by_udp(second, QUERY.to_wire())) == ["10.1.0.1"]
    async with await trio.open_tcp_stream(*second) as stream:
        await stream.send_all(framed(QUERY.to_wire()))
        answer = await receive(stream)
        assert QUERY.is_response(dns.message.from_wire(answer))
        assert read(answer) == ["10.1.0.1"]
    assert peer.statistics()["dns_forwarded"] == 2


@pytest.mark.parametrize("code", [dns.rcode.FORMERR, dns.rcode.SERVFAIL, dns.rcode.REFUSED, 23])
async def test_a_recursor_that_cannot_tell_is_none(
    town: Town, served: Peer, at: Address, code: int
) -> None:
    """If a recursor returns an error, the peer asks the next one. Clients get the last error."""
    with trio.socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as unable:
        await unable.bind(("127.0.0.1", 0))
        first = format_address(unable.getsockname())
        flags = {"dns": "127.0.0.1:0", "dns_domain": "two"}
        two = await town.start(2, **flags, dns_recursor=[first, format_address(at)])
        three = await town.start(3, **flags, dns_recursor=first)

        async def answer() -> None:
            while True:
                query, client = await unable.recvfrom(512)
                reply = dns.message.make_response(dns.message.from_wire(query))
                reply.set_rcode(dns.rcode.Rcode(code))
                await unable.sendto(reply.to_wire(), client)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(answer)
            await two.joined()
            await three.joined()
            assert read(await ask_by_udp(two.addresses["dns"][0], QUERY.to_wire())) == ["10.1.0.1"]
            told = await ask_by_udp(three.addresses["dns"][0], QUERY.to_wire())
            assert dns.message.from_wire(told).rcode() == code
            nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("dns", "recursor"),
    [
        ("127.0.0.1:5353", "127.0.0.1:5353"),
        ("0.0.0.0:5353", "127.0.0.9:5353"),
        ("[::]:5353", "[::1]:5353"),
        ("[::]:5353", "127.0.0.1:5353"),
    ],
)
async def test_a_peer_is_no_recursor_of_its_own(town: Town, dns: str, recursor: str) -> None:
    """A peer that is its own recursor is refused, since each query would go round in a loop."""
    with pytest.raises(ConfigError, match="is this peer itself"):
        await town.start(1, dns=dns, dns_recursor=["10.0.0.2", recursor])


async def test_without_an_answer_from_others_the_client_is_told(
    town: Town, autojump_clock: MockClock
) -> None:
    """If no recursor answers, the client gets SERVFAIL, so that it asks the next server."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind(("127.0.0.1", 0))
        peer = await town.start(
            1, dns="127.0.0.1:0", dns_recursor=format_address(taken.getsockname())
        )
        (at,) = peer.addresses["dns"]
        query = dns.message.make_query("example.com", "A")
        answer = dns.message.from_wire(await ask_by_udp(at, query.to_wire()))
    assert answer.rcode() == dns.rcode.SERVFAIL
    assert peer.statistics()["dns_forwarded_in_vain"] == 1


async def test_what_happens_is_counted(served: Peer, at: Address) -> None:
    """Queries and answers are in `statistics`, and the front's address is in `info`."""
    await ask_by_udp(at, QUERY.to_wire())
    await ask_by_udp(at, dns.message.make_query("nothing.service.gossamer", "A").to_wire())
    counted = served.statistics()
    assert counted["dns_queries_udp"] == 2
    assert counted["dns_answers_noerror"] == counted["dns_answers_nxdomain"] == 1
    assert served.info().addresses["dns"] == (f"127.0.0.1:{at[1]}",)


async def test_the_connection_that_is_idle_longest_makes_room(served: Peer) -> None:
    """A flood of connections cannot lock out new clients."""
    front = DnsFront(DnsConfig(), zone=None, own=lambda: served.address, rules={}, connections=4)
    async with trio.open_nursery() as nursery:
        at = await nursery.start(front.serve, served, ("127.0.0.1", 0))
        streams = [await trio.open_tcp_stream(*at) for _ in range(4)]
        for stream in (*streams[1:], streams[0]):
            await stream.send_all(framed(QUERY.to_wire()))
            assert read(await receive(stream))
        async with await trio.open_tcp_stream(*at) as newcomer:
            await newcomer.send_all(framed(QUERY.to_wire()))
            assert read(await receive(newcomer))
            assert await receive(streams[1]) == b""
            await streams[0].send_all(framed(QUERY.to_wire()))
            assert read(await receive(streams[0]))
        for stream in streams:
            await stream.aclose()
        nursery.cancel_scope.cancel()


async def test_a_port_that_is_taken_by_udp_alone_ends_the_start(
    town: Town, autojump_clock: MockClock
) -> None:
    """Another resolver on the host often uses the port.

    The peer closes the TCP port that it had already opened.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        at = ("127.0.0.1", free_port())
        taken.bind(at)
        config = PeerConfig(name="a", bind="10.0.0.7:7940", dns=format_address(at))
        with pytest.raises(ConfigError, match=f"port {at[1]} is taken .* the setting dns"):
            async with open_peer(config, network=town.network.host("10.0.0.7"), wall=wall):
                raise AssertionError("it must not start")
    with socket.create_server(at):
        pass
