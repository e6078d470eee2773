"""How gateways decide which of a peer's answers to trust."""

from dataclasses import replace
from unicodedata import normalize

import pytest

from gossamer.cli.gateways._pools import Pools, PoolUncertain, PoolUnknown
from gossamer.peers.model import BadInput, HistoryEvent, Lookup, Reason
from gossamer.testing import make_instance

ONE, TWO = (make_instance(port=port, zone=zone) for port, zone in ((8081, "z1"), (8082, "z2")))
CUT_OFF = Reason("isolated", "most probes fail")
NEWCOMER = Reason("not-joined", "this peer has not joined the mesh yet")


def orders(*instances: object, reason: Reason | None = None) -> Lookup:
    """Return a peer's answer."""
    return Lookup("orders", instances, reasons=[reason] if reason else [])  # type: ignore[arg-type]


def test_a_pool_has_the_instances_that_are_up() -> None:
    """The same filters select the same instances, in the same order, as a lookup at the peer."""
    down = make_instance(port=8083, status="DOWN")
    pools = Pools()
    assert pools.store_lookup(orders(ONE, TWO, down))
    assert not pools.store_lookup(orders(ONE, TWO, down))
    assert list(pools.lookup("orders")) == [ONE, TWO]
    assert list(pools.lookup("orders", all=True)) == [ONE, TWO, down]
    assert list(pools.lookup("orders", near="z2")) == [TWO, ONE]
    assert list(pools.lookup("orders", zone="z1")) == [ONE]
    with pytest.raises(BadInput, match="zone"):
        pools.lookup("orders", zone="")


def test_weight_0_means_only_if_there_is_no_other() -> None:
    """Gateways take it as "never", so if no other instance is usable, it becomes 1."""
    spares = [make_instance(port=port, weight=0) for port in (1, 2)]
    down = make_instance(port=3, weight=5, status="DOWN")
    pools = Pools()
    pools.store_lookup(orders(*spares, down))
    assert [each.weight for each in pools.lookup("orders")] == [1, 1]
    assert [each.weight for each in pools.lookup("orders", all=True)] == [1, 1, 5]
    pools.store_lookup(orders(*spares, down, ONE))
    assert [each.weight for each in pools.lookup("orders")] == [0, 0, ONE.weight]
    for unusable in (
        make_instance(port=4, address="no-such-host.invalid"),
        make_instance(port=4, verified=False),
    ):
        pools.store_lookup(orders(*spares, unusable))
        expected = [1, 1, 1] if unusable.verified else [1, 1]
        assert [each.weight for each in pools.lookup("orders")] == expected


def test_a_pool_is_not_emptied_by_doubts() -> None:
    """A pool keeps its instances until the peer is certain or lists others.

    Each filter has its own pool.
    """
    pools = Pools()
    pools.store_lookup(orders(ONE, TWO))
    assert list(pools.lookup("orders", zone="z1")) == [ONE]
    pools.store_lookup(orders(TWO, reason=CUT_OFF))
    assert list(pools.lookup("orders", zone="z1")) == [ONE]
    assert list(pools.lookup("orders")) == [TWO]
    assert not pools.open
    pools.store_lookup(orders(reason=CUT_OFF))
    assert list(pools.lookup("orders")) == [TWO]
    assert pools.open == {"orders"}
    pools.store_lookup(orders())
    assert not pools.lookup("orders")
    assert not pools.open


def test_a_doubtful_beginning_is_no_pool() -> None:
    """There are no earlier instances to keep; with `trusting`, the pool is empty instead."""
    pools, trusting = Pools(), Pools(trusting=True)
    for each in (pools, trusting):
        each.store_lookup(orders(reason=CUT_OFF))
    with pytest.raises(PoolUncertain, match="'orders' has no instance here, but most probes fail"):
        pools.lookup("orders")
    assert not trusting.lookup("orders")
    trusting.store_lookup(orders(ONE))
    trusting.store_lookup(orders(reason=NEWCOMER))
    assert not trusting.lookup("orders")


def test_a_newcomer_takes_nothing_away() -> None:
    """A new peer lists only its own instances: they count only if nothing else is known yet."""
    pools = Pools()
    assert pools.store_lookup(orders(ONE, reason=NEWCOMER))
    assert pools.store_lookup(orders(ONE, TWO))
    assert not pools.store_lookup(orders(ONE, reason=NEWCOMER))
    assert list(pools.lookup("orders")) == [ONE, TWO]
    assert pools.open == {"orders"}
    assert pools.store_lookup(orders(TWO))
    assert not pools.open


def test_services_have_time_to_return_to_a_peer_that_has_restarted() -> None:
    """Soon after a restart, an answer without instances counts only if a later one confirms it."""
    pools = Pools()
    pools.store_lookup(orders(ONE, TWO))
    assert not pools.store_lookup(orders(), is_early=True)
    assert len(pools.lookup("orders")) == 2
    assert pools.store_lookup(orders(TWO), is_early=True)
    assert pools.store_lookup(orders())
    assert not pools.lookup("orders")


@pytest.mark.parametrize(("status", "left"), [("STARTING", 2), ("DOWN", 2), ("OUT_OF_SERVICE", 0)])
def test_an_instance_that_returns_has_time_to_pass_its_checks(status: str, left: int) -> None:
    """One that was taken out of service gets no more requests."""
    pools = Pools()
    pools.store_lookup(orders(ONE, TWO))
    pools.store_lookup(orders(replace(ONE, status=status)), is_early=True)
    assert len(pools.lookup("orders")) == left


def test_all_services_are_known_when_each_was_heard_of() -> None:
    """The list needs a lookup of each service, and another one when a service disappears."""
    pools = Pools()
    with pytest.raises(PoolUnknown):
        pools.services()
    with pytest.raises(PoolUnknown):
        pools.lookup("orders")
    assert not pools.list({"orders", "payments"})
    pools.store_lookup(orders(ONE))
    assert not pools.list({"orders", "payments"})
    pools.store_lookup(Lookup("payments", [make_instance("payments")]))
    assert pools.list({"orders", "payments"})
    assert pools.services() == ["orders", "payments"]

    assert pools.list({"orders"})
    assert pools.open == {"payments"}
    pools.store_lookup(Lookup("payments"))
    assert pools.services() == ["orders"]
    assert not pools.lookup("payments")


def test_a_service_is_found_in_other_characters() -> None:
    """Different Unicode forms of a name lead to the same service."""
    apart, composed = normalize("NFD", "café"), normalize("NFC", "café")
    pools = Pools()
    with pytest.raises(PoolUnknown):
        pools.lookup(apart)
    pools.store_lookup(Lookup(composed, [ONE]))
    assert list(pools.lookup(apart)) == [ONE]


def test_plain_names_are_those_of_the_namespace() -> None:
    """A full name wins, but its service is not among those of the namespace."""
    pools = Pools(namespace="red")
    pools.store_lookup(Lookup("red/orders", [ONE]))
    pools.store_lookup(Lookup("blue/bills", [TWO]))
    pools.list({"red/orders"})
    assert pools.services() == ["orders"]
    assert list(pools.lookup("orders")) == [ONE]
    assert (
        list(pools.lookup("blue/bills")) == list(pools.lookup("bills", namespace="blue")) == [TWO]
    )


def ending(instance, why):
    """Return the event of an instance's end, a second after its registration."""
    at = instance.registered_at + 1
    return HistoryEvent(
        id="1",
        at=at,
        kind="instance",
        change="ended",
        text="",
        why=why,
        service="orders",
        member=instance.owner,
        instance=instance.id,
        address=instance.netloc,
    )


@pytest.mark.parametrize("reason", [CUT_OFF, NEWCOMER])
def test_drains_and_removals_leave_a_kept_pool_one_by_one(reason):
    pools = Pools()
    pools.store_lookup(orders(ONE, TWO))
    pools.lookup("orders")
    pools.store_lookup(orders(replace(ONE, status="OUT_OF_SERVICE"), reason=reason))
    assert list(pools.lookup("orders")) == [TWO]
    assert list(pools.kept()) == ["orders"]
    for why, left in [("peer-died", [TWO]), ("lease-over", [TWO]), ("deregistered", [])]:
        pools.removals.note(ending(TWO, why))
        pools.store_lookup(orders(reason=reason))
        assert list(pools.lookup("orders")) == left
    pools.store_lookup(orders())
    assert not pools.in_doubt()


@pytest.mark.parametrize("lifetime", [0, 1])
def test_a_removal_of_many_covers_only_earlier_instances_of_that_owner(lifetime):
    later = replace(TWO, registered_at=TWO.registered_at + 2)
    other = make_instance(port=8083, owner="other")
    pools = Pools()
    pools.store_lookup(orders(ONE, later, other))
    pools.lookup("orders")
    at = ONE.registered_at + lifetime
    pools.removals.note(replace(ending(ONE, "deregistered"), at=at, instance=None, count=20))
    pools.store_lookup(orders(reason=CUT_OFF))
    assert list(pools.lookup("orders")) == [later, other]


@pytest.mark.parametrize("is_loss_of_many", [False, True])
@pytest.mark.parametrize("why", ["peer-left", "deregistered"])
def test_an_instance_that_outlived_a_removal_stays_in_a_kept_pool(why, is_loss_of_many):
    """Its peer restarted with a disk, or the removal was that of many other instances."""
    removal = ending(ONE, why)
    loss = replace(removal, why="peer-died", at=removal.at + 60)
    pools = Pools()
    pools.store_lookup(orders(ONE))
    pools.lookup("orders")
    if why == "peer-left":
        pools.removals.note(removal)
        pools.removals.note(replace(removal, change="found", why=None, at=removal.at + 1))
    else:
        pools.removals.note(replace(removal, instance=None, count=20))
    pools.removals.note(replace(loss, instance=None, count=20) if is_loss_of_many else loss)
    pools.store_lookup(orders(reason=CUT_OFF))
    assert list(pools.lookup("orders")) == [ONE]


def test_a_removal_from_an_earlier_doubt_does_not_empty_a_pool():
    """Nobody reads the history between two doubts, so the instance's return is unknown."""
    pools = Pools()
    pools.removals.note(ending(ONE, "peer-left"))
    pools.removals.advance({"orders": "1"})
    pools.store_lookup(orders(ONE))
    pools.lookup("orders")
    pools.removals.advance({})
    pools.store_lookup(orders(reason=CUT_OFF))
    assert list(pools.lookup("orders")) == [ONE]
    assert not pools.removals.was_emptied("orders")


def test_a_pool_that_the_next_rendering_empties_is_not_reported_as_kept():
    pools = Pools()
    for lookup in (orders(ONE), orders(reason=CUT_OFF)):
        pools.store_lookup(lookup)
        pools.lookup("orders")
    pools.removals.note(ending(ONE, "deregistered"))
    assert not pools.kept()
    assert pools.in_doubt() == {"orders"}
