"""Answers that are too large for UDP, or for a client whose address may be forged."""

import logging

import dns.flags
import dns.message
import pytest
import trio
from trio.testing import MockClock
from virtual.resolvers import HOST, Resolver, open_resolver

from gossamer.peers import Peer
from gossamer.peers.fronts.dns import DnsFront
from gossamer.peers.model import DnsConfig

ORDERS = "orders.service.gossamer"


@pytest.fixture
async def peer(peer: Peer) -> Peer:
    for number in range(1, 41):
        peer.register("orders", id=f"{number:02}", address=f"10.1.0.{number}", port=80)
    return peer


@pytest.mark.parametrize("kind", ["A", "SRV"])
async def test_an_answer_says_that_it_lacks_something(resolver: Resolver, kind: str) -> None:
    """Clients that give no size get at most 512 bytes by UDP, and all records by TCP."""
    message = await resolver.ask(ORDERS, kind)
    assert message.flags & dns.flags.TC
    assert 5 < len(message.answer[0]) < 40
    assert len(message.to_wire()) <= 512
    whole = await resolver.ask(ORDERS, kind, host=None)
    assert not whole.flags & dns.flags.TC
    assert len(whole.answer[0]) == 40


@pytest.mark.long
@pytest.mark.parametrize(("payload", "most"), [(0, 512), (1232, 1232), (4096, 4096), (65535, 8192)])
async def test_a_client_names_the_size_that_it_takes(peer: Peer, payload: int, most: int) -> None:
    """A client may accept up to 8 KiB by UDP; larger datagrams rarely arrive."""
    for number in range(41, 255):
        peer.register("orders", id=f"{number:03}", address=f"10.1.0.{number}", port=80)
    resolver = open_resolver(peer)
    query = dns.message.make_query(ORDERS, "SRV", use_edns=0, payload=payload)
    answer = await resolver.send(query.to_wire())
    assert answer is not None
    assert most - 100 < len(answer) <= most
    assert dns.message.from_wire(answer).edns == 0


@pytest.mark.long
async def test_tcp_has_room_for_thousands(peer: Peer, autojump_clock: MockClock) -> None:
    """Records beyond 64 KiB are left out without the TC flag, as no transport has more room."""
    for number in range(5000):
        peer.register("many", address=f"10.{2 + number // 250}.0.{number % 250}", port=80)
    many = "many.service.gossamer"
    message = await open_resolver(peer).ask(many, host=None)
    assert 4000 < len(message.answer[0]) < 5000
    assert not message.flags & dns.flags.TC
    # Fewer SRV records fit, and each peer sends another selection.
    fronts = (
        DnsFront(DnsConfig(), zone=None, own=lambda at=at: (at, 1), rules={})  # type: ignore[misc]
        for at in ("10.0.0.1", "10.0.0.4", "10.0.0.6")
    )
    told = [
        set(await Resolver(each.responder(peer)).records(many, "SRV", host=None)) for each in fronts
    ]
    assert all(len(each) > 1500 for each in told)
    assert len(set.union(*told)) > 4000


async def test_what_is_cut_off_is_the_same_each_time(resolver: Resolver) -> None:
    """HAProxy uses truncated answers, and would otherwise keep removing and adding servers."""
    for kind in ("A", "SRV"):
        first = await resolver.records(ORDERS, kind)
        assert len(first) < 40
        for _ in range(5):
            assert await resolver.records(ORDERS, kind) == first


async def test_an_answer_can_leave_unsaid_that_it_lacks_addresses(peer: Peer) -> None:
    """HAProxy ignores truncated A answers, but uses truncated SRV answers."""
    resolver = open_resolver(peer, truncate=False)
    message = await resolver.ask(ORDERS)
    assert not message.flags & dns.flags.TC
    assert len(message.answer[0]) < 40
    assert (await resolver.ask(ORDERS, "SRV")).flags & dns.flags.TC


async def test_addresses_of_targets_may_be_missing_without_a_word(peer: Peer) -> None:
    """An SRV answer without all addresses is not truncated: clients can query the others."""
    resolver = open_resolver(peer)
    message = await resolver.ask(ORDERS, "SRV", use_edns=0, payload=2000)
    assert not message.flags & dns.flags.TC
    assert len(message.answer[0]) == 40
    assert 0 < len(message.additional) < 40


async def received(resolver: Resolver, host: str, queries: int) -> tuple[int, int]:
    """Return how many bytes a host received for this many queries, and how many it sent."""
    query = dns.message.make_query(ORDERS, "SRV", use_edns=0, payload=4096).to_wire()
    answers = [await resolver.send(query, host) for _ in range(queries)]
    return sum(len(answer or b"") for answer in answers), queries * len(query)


@pytest.mark.long
async def test_who_may_be_somebody_else_gets_no_flood(
    resolver: Resolver, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """Beyond its allowance per second, an address receives no more bytes than it sent.

    Otherwise queries with a forged source address could flood another host.
    """
    with caplog.at_level(logging.WARNING, "gossamer"):
        got, sent = await received(resolver, HOST, 10_000)
    assert got <= 65_536 + sent
    assert len([each for each in caplog.messages if f"{HOST} exceeded the UDP" in each]) == 1
    got, sent = await received(resolver, HOST, 1000)
    assert got <= sent + 65_536 * 0.01
    # The next second has a new allowance, and other hosts have their own.
    await trio.sleep(1)
    assert (await received(resolver, HOST, 5))[0] > 10_000
    assert (await received(resolver, "10.0.0.98", 5))[0] > 10_000


@pytest.mark.long
async def test_many_hosts_have_an_allowance_together(
    resolver: Resolver, autojump_clock: MockClock
) -> None:
    """Forged queries may use the addresses of a whole network."""
    total = sent = 0
    for number in range(200):
        more = await received(resolver, f"10.9.0.{number}", 50)
        total, sent = total + more[0], sent + more[1]
    assert total <= 16 * 65_536 + sent


async def test_an_empty_answer_leads_to_tcp(resolver: Resolver, autojump_clock: MockClock) -> None:
    """Beyond the allowance, clients get an empty truncated answer and repeat the query by TCP."""
    await received(resolver, HOST, 1000)
    message = await resolver.ask(ORDERS, "SRV", use_edns=0, payload=4096)
    assert message.flags & dns.flags.TC
    assert not message.answer
    assert message.edns == 0


@pytest.mark.long
async def test_small_answers_are_never_limited(
    resolver: Resolver, peer: Peer, autojump_clock: MockClock
) -> None:
    """An answer with one or two addresses is at most twice as large as its query."""
    peer.register("mail", address="10.1.0.1", port=25)
    await received(resolver, HOST, 1000)
    for _ in range(1000):
        assert await resolver.records("mail.service.gossamer") == ["10.1.0.1"]


@pytest.mark.long
async def test_hosts_of_ipv6_are_known_by_their_networks(
    resolver: Resolver, autojump_clock: MockClock
) -> None:
    """The addresses of a /64 network share one allowance, since a host may have all of them."""
    got = sent = 0
    for number in range(1000):
        more = await received(resolver, f"fd00::{number:x}", 1)
        got, sent = got + more[0], sent + more[1]
    assert got <= 65_536 + sent
    assert (await received(resolver, "fd00:0:0:1::1", 5))[0] > 10_000
