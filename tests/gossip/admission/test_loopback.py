"""Peers that advertise a loopback address form a mesh of their own, on one host."""

import pytest
from virtual.cores import NOW, Bench, about, converse, exchange, gossip, last_call

from gossamer.gossip import AddressShared, Gossip, LoopbackMet

ON_HOST = ("127.0.0.1", 7940)


def _pair(one: str, other: str) -> tuple[Gossip, Gossip]:
    """Return two cores with these advertised hosts."""
    cores = gossip("a"), gossip("b")
    for core, host in zip(cores, (one, other), strict=True):
        core.move((host, 7940), NOW)
        core.take_output(NOW)
    return cores


@pytest.mark.parametrize(
    ("one", "other", "fits"),
    [
        ("127.0.0.1", "10.0.0.1", False),
        ("10.0.0.1", "127.0.0.1", False),
        ("::1", "fd00::1", False),
        ("127.0.0.1", "127.1.2.3", True),
        ("127.0.0.1", "::1", True),
        ("10.0.0.1", "fd00::1", True),
    ],
)
def test_loopback_meets_loopback_alone(one: str, other: str, fits: bool) -> None:
    """Loopback and other addresses refuse each other, and both peers report the other's address."""
    caller, called = _pair(one, other)
    exchange(caller, called, NOW)
    assert bool(caller.members) == bool(called.members) == fits
    met = [event for event in caller.take_output(NOW).events if isinstance(event, LoopbackMet)]
    assert [event.told for event in met] == ([] if fits else [called.address])
    met = [event for event in called.take_output(NOW).events if isinstance(event, LoopbackMet)]
    assert [event.told for event in met] == ([] if fits else [caller.address])


@pytest.mark.parametrize("host", ["172.17.0.2", "fd00::2"])
def test_two_peers_that_tell_one_address_are_told_so(host: str) -> None:
    """Containers on two hosts often share an address, and meet through their hosts' addresses."""
    caller, called = _pair(host, host)
    assert caller.inside.exchanges.start_sync("heal", ("10.0.0.7", 7940), NOW)
    converse(last_call(caller), called.accept(("10.0.0.8", 50_000), NOW), NOW)
    for core, other in ((caller, "b"), (called, "a")):
        met = [event for event in core.take_output(NOW).events if isinstance(event, AddressShared)]
        assert met == [AddressShared(other, (host, 7940))]


def test_news_of_the_other_kind_of_address_is_not_believed_nor_passed_on() -> None:
    """Updates with the wrong kind of address are refused and not forwarded.

    Members of earlier versions may still send them.
    """
    bench = Bench()
    bench.meet("a", "b", "c")
    stray = about("x", address=ON_HOST).encode()
    for _ in range(2):
        bench.hear("a", updates=[stray])
    moved = about("b", incarnation=1, address=ON_HOST).encode()
    bench.hear("b", updates=[moved])
    bench.run(2.0)
    assert "x" not in bench.core.members
    assert bench.core.members["b"].address != ON_HOST
    assert not {stray, moved} & set(bench.updates())
    assert bench.counts("refused_loopback") == (3,)
