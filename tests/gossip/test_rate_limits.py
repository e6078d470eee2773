"""How much work one host may cause a peer within a second."""

from typing import Any

from virtual.cores import EPOCH, Bench, about, address_of, datagram, delta

from gossamer.gossip import Address, GossipConfig
from gossamer.gossip._rate_limits import RateLimits
from gossamer.gossip.messages import Ack, Ping

MEMBERS = {("10.0.0.1", 1), ("10.0.0.1", 2), ("2001:db8::1", 1)}


def _rates(**limits: Any) -> RateLimits:
    return RateLimits(GossipConfig(name="me", **limits), MEMBERS.__contains__)


def _admitted(rates: RateLimits, sender: Address, tries: int, now: float = 0.0) -> int:
    return sum(rates.admits(rates.account(sender), now) for _ in range(tries))


def test_a_sender_is_heard_up_to_its_limit() -> None:
    """Datagrams of a sender are accepted up to its limit, and then refused."""
    for tries in (9, 10, 11):
        assert _admitted(_rates(sender_datagrams=10), ("10.0.0.1", 1), tries) == min(tries, 10)


def test_a_second_later_it_is_heard_again() -> None:
    """The limit applies to each second anew."""
    rates = _rates(sender_datagrams=10)
    assert _admitted(rates, ("10.0.0.1", 1), 11) == 10
    assert _admitted(rates, ("10.0.0.1", 1), 11, 0.999) == 0
    assert _admitted(rates, ("10.0.0.1", 1), 11, 1.0) == 10


def test_members_do_not_use_up_each_other() -> None:
    """Each living member has a limit of its own, also beside other members on its host."""
    rates = _rates(sender_datagrams=10)
    for sender in (("10.0.0.1", 1), ("10.0.0.1", 2), ("10.0.0.2", 1)):
        assert _admitted(rates, sender, 11) == 10


def test_all_other_ports_of_a_host_share_an_account() -> None:
    """All other ports of a host share one limit, which does not affect members on that host."""
    rates = _rates(sender_datagrams=10)
    assert sum(_admitted(rates, ("10.0.0.1", port), 1) for port in range(3, 103)) == 10
    assert _admitted(rates, ("10.0.0.1", 1), 11) == 10
    assert _admitted(rates, ("10.0.0.2", 7), 11) == 10


def test_all_addresses_of_a_network_of_ipv6_share_an_account() -> None:
    """All addresses of an IPv6 /64 network share one limit, as a host can use all of them."""
    rates = _rates(sender_datagrams=10)
    spread = [(f"2001:db8::{number:x}:{number:x}", 1) for number in range(1, 100)]
    assert sum(_admitted(rates, sender, 1) for sender in spread) == 10
    assert _admitted(rates, ("2001:db8::1", 1), 11) == 10  # this one is a member
    assert _admitted(rates, ("2001:db8:0:1::1", 1), 11) == 10
    # Each IPv4 address in IPv6 notation is a host of its own.
    assert _admitted(rates, ("::ffff:10.0.0.8", 1), 11) == 10
    assert _admitted(rates, ("::ffff:10.0.0.9", 1), 11) == 10


def test_a_spent_account_is_known_before_its_next_datagram_is_opened() -> None:
    """`is_spent` does not count as a datagram, and ends after a second."""
    rates = _rates(sender_datagrams=10)
    sender = rates.account(("10.0.0.3", 1))
    assert not rates.is_spent(sender, 0.0)
    assert _admitted(rates, ("10.0.0.3", 1), 9) == 9
    assert not rates.is_spent(sender, 0.5)
    assert _admitted(rates, ("10.0.0.3", 2), 1) == 1
    assert rates.is_spent(sender, 0.999)
    assert not rates.is_spent(sender, 1.0)


def test_senders_beyond_the_limit_share_one_account() -> None:
    """At the limit of senders, all further addresses share one account, so memory is bounded."""
    rates = _rates(sender_datagrams=10, senders=3)
    heard = [_admitted(rates, (f"10.0.1.{number}", 1), 11) for number in range(1, 8)]
    assert heard == [10, 10, 10, 10, 0, 0, 0]
    assert len(rates) == 4
    assert _admitted(rates, ("10.0.1.7", 1), 11, 1.0) == 10


def test_updates_are_looked_at_up_to_their_limit() -> None:
    """If a datagram exceeds the limit of updates, its first ones are still read."""
    for count, allowed in ((9, 9), (10, 10), (11, 10)):
        rates = _rates(sender_updates=10)
        assert rates.admits(("10.0.0.1", 1), 0.0)
        assert rates.allowance(("10.0.0.1", 1), count) == allowed
        assert rates.allowance(("10.0.0.1", 1), 5) == min(5, 10 - allowed)


def test_a_flood_of_datagrams_is_counted_and_others_are_answered() -> None:
    """Beyond its limit a member gets no answers for a second; others are still answered."""
    bench = Bench(sender_datagrams=20)
    bench.meet("a", "b")
    bench.now += 1.0
    for _ in range(50):
        bench.hear("a", Ping(1, "me"))
    bench.hear("b", Ping(1, "me"))
    answered = [item.address for item in bench.sent(Ack)]
    assert answered == [address_of("a")] * 20 + [address_of("b")]
    assert bench.counts("refused_rate") == (30,)
    bench.now += 1.0
    bench.hear("a", Ping(1, "me"))
    assert [item.address for item in bench.sent(Ack)] == [address_of("a")]


def test_a_flood_of_updates_is_counted_and_known_updates_are_not() -> None:
    """Repeated updates do not count towards a sender's limit."""
    bench = Bench(sender_updates=5)
    bench.meet("a")
    bench.now += 1.0
    known = [delta("a", number, ("k", b"v")) for number in range(4)]
    for _ in range(10):
        bench.hear("a", updates=known)
    assert bench.counts("refused_rate") == (0,)
    bench.hear("a", updates=[delta("a", 4, ("k", b"v")), delta("a", 5, ("k", b"v"))])
    assert bench.core.parts["a"].version == 5
    assert bench.counts("refused_rate") == (1,)
    bench.now += 1.0
    bench.hear("a", updates=[delta("a", 5, ("k", b"v"))])
    assert bench.core.parts["a"].version == 6  # the refused update was not stored as a known one


def test_garbage_in_anothers_name_uses_up_nothing() -> None:
    """Garbage sent from a member's address does not use up the member's limit."""
    bench = Bench(sender_datagrams=5)
    bench.meet("a")
    bench.now += 1.0
    for _ in range(50):
        damaged = datagram("a", [Ping(1, "me")])[:-1] + b"\xff"
        bench.core.receive(damaged, address_of("a"), bench.now)
    bench.hear("a", Ping(1, "me"))
    assert len(bench.sent(Ack)) == 1
    assert bench.counts("refused_rate") == (0,)


def test_what_was_refused_for_now_is_heard_when_it_is_told_again() -> None:
    """An update refused for an epoch ahead of the clock can be accepted when it is sent again."""
    bench = Bench()
    bench.meet("a")
    day = 24 * 3600 * 1000
    ahead = about("x", epoch=EPOCH + day + 10_000).encode()
    bench.hear("a", updates=[ahead])
    assert "x" not in bench.core.members
    assert bench.counts("refused_epoch_ahead") == (1,)
    bench.now += 11.0
    bench.hear("a", updates=[ahead])
    assert "x" in bench.core.members
