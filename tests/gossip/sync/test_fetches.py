"""Fetches of parts from the peer that announced them."""

import pytest
from virtual.cores import (
    EPOCH,
    NOW,
    Bench,
    address_of,
    converse,
    gossip,
)

from gossamer.gossip.messages import encode_head


def test_what_is_wanted_from_one_peer_is_bounded() -> None:
    """Of a flood of heads, 64 are fetched and 1,024 wait; comparing digests finds the rest."""
    bench = Bench()
    bench.meet("a", "b")
    for first in range(0, 1500, 10):
        heads = [encode_head(f"o{number}", EPOCH, 1) for number in range(first, first + 10)]
        bench.hear("a", updates=heads)
    calls = bench.calls("fetch")
    assert [call.address for call in calls] == [address_of("a")]
    assert len(bench.inside.fetches.waiting_from("a")) == 1024
    calls[0].fail("broken", bench.now)
    assert not bench.inside.fetches.waiting_from("a")


def test_what_comes_while_fetching_is_fetched_next() -> None:
    """Heads that arrive during a fetch are fetched together when it ends."""
    bench, other = Bench(), gossip("a")
    bench.meet("a", "b")
    for number in range(3):
        bench.hear("a", updates=[encode_head(f"o{number}", EPOCH, 1)])
    [call] = bench.calls("fetch")
    assert call.owners == ["o0"]  # type: ignore[attr-defined]
    converse(call, other.accept(bench.core.address, NOW), bench.now)
    [call] = bench.calls("fetch")
    assert call.owners == ["o1", "o2"]  # type: ignore[attr-defined]


def announce(bench, source, version):
    """Return the fetches that a member's new head starts."""
    bench.hear(source, updates=[encode_head("o", EPOCH, version)])
    return bench.calls("fetch")


def greet(bench, call, source):
    """Carry a fetch up to its request, and return the responder's side."""
    called = gossip(source).accept(bench.core.address, NOW)
    for sender, receiver in ((call, called), (called, call)):
        while sender.outbox:
            receiver.receive(sender.outbox.pop(0), bench.now)
    return called


@pytest.fixture
def bench():
    bench = Bench(probe_interval=1000.0, probe_timeout=500.0)
    bench.meet("a", "b")
    return bench


def test_a_part_is_fetched_from_one_peer_at_a_time(bench) -> None:
    [call] = announce(bench, "a", 1)
    called = greet(bench, call, "a")
    assert not announce(bench, "b", 2)
    converse(call, called, bench.now)
    assert [call.address for call in bench.calls("fetch")] == [address_of("b")]


def test_the_peer_that_responds_first_is_asked_first(bench) -> None:
    [slow], [fast] = announce(bench, "a", 2), announce(bench, "b", 1)
    called = greet(bench, fast, "b")
    converse(slow, greet(bench, slow, "a"), bench.now)
    assert (fast.owners, slow.owners) == (["o"], [])
    converse(fast, called, bench.now)
    assert [call.address for call in bench.calls("fetch")] == [address_of("a")]


def test_a_stalled_fetch_delays_the_next_by_three_seconds(bench) -> None:
    greet(bench, *announce(bench, "a", 1), "a")
    assert not announce(bench, "b", 2)
    bench.run(3.1)
    assert [call.address for call in bench.calls("fetch")] == [address_of("b")]


def test_a_near_peer_does_not_wait_for_a_far_one(bench) -> None:
    greet(bench, *announce(bench, "a", 1), "a")
    bench.core.members["a"].rtt, bench.core.members["b"].rtt = 0.1, 0.001
    assert [call.address for call in announce(bench, "b", 2)] == [address_of("b")]
