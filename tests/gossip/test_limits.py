"""Limits for exchanges, and for the records that a peer stores for all owners."""

import random

import pytest
from virtual.cores import (
    EPOCH,
    NOW,
    SEAL,
    Bench,
    address_of,
    delta,
    exchange,
    gossip,
    held,
    open_exchange,
)

from gossamer.gossip import Exchange, FairSlots, Gossip, GossipConfig, encode
from gossamer.gossip.messages import Done, Members, PartEntries, Want
from gossamer.gossip.messages._updates import SNAPSHOT
from gossamer.gossip.state import operation_size

# Places


def test_one_host_gets_half_of_the_places() -> None:
    """A host may take half of the free places, so that other hosts always find some."""
    places = FairSlots(64)
    taken = [sum(places.acquire(host) for _ in range(100)) for host in "abcdefgh"]
    assert taken == [32, 16, 8, 4, 2, 1, 1, 0]
    assert len(places) == 64


@pytest.mark.parametrize(("limit", "first", "second"), [(1, 1, 0), (2, 1, 1), (3, 2, 1)])
def test_few_places_are_shared_as_well(limit: int, first: int, second: int) -> None:
    """Of three places one host gets at most two."""
    places = FairSlots(limit)
    assert sum(places.acquire("a") for _ in range(5)) == first
    assert sum(places.acquire("b") for _ in range(5)) == second


def test_a_place_that_is_given_back_is_free_again() -> None:
    """A returned place is free, and hosts without places use no memory."""
    places = FairSlots(3)
    assert [places.acquire("a") for _ in range(3)] == [True, True, False]
    places.release("a")
    assert places.acquire("b")
    assert not places.acquire("a")
    places.release("a")
    places.release("b")
    assert len(places) == 0
    assert places.hosts == 0


# Exchanges


def _opened(core: Gossip, name: str = "x") -> Exchange:
    """Return an exchange that `name` has opened from its host."""
    called = open_exchange(core, name, (address_of(name)[0], 50_000))
    assert not called.finished
    return called


def _hear(called: Exchange, message: list[object], now: float = NOW) -> None:
    called.receive(SEAL.seal(encode(message), EPOCH), now)
    called.outbox.clear()


@pytest.mark.parametrize(("count", "ends"), [(9, False), (10, False), (11, True)])
@pytest.mark.parametrize("kind", [Want.KIND, Members.KIND, PartEntries.KIND])
def test_what_an_exchange_brings_is_bounded(kind: int, count: int, ends: bool) -> None:
    """An exchange with more items than its limit ends, and is counted."""
    bench = Bench(exchange_items=1 + 10)  # the opening counts as one
    called = _opened(bench.core)
    items: list[object] = []
    for number in range(count):
        items += [f"o{number}", EPOCH, 1] if kind == Want.KIND else [b"\x80"]
    _hear(called, [kind, items, [0] * count] if kind == Members.KIND else [kind, items])
    assert called.finished == ends
    assert bench.counts("refused_items") == (int(ends),)


def test_empty_wants_do_not_go_on_without_end() -> None:
    """A frame without items counts as one item."""
    bench = Bench(exchange_items=1 + 10)  # the opening counts as one
    called = _opened(bench.core)
    for _ in range(10):
        _hear(called, [Want.KIND, []])
    assert bench.counts("refused_items") == (0,)
    _hear(called, [Want.KIND, []])
    assert called.finished
    assert bench.inside.exchanges.served == 0


def test_exchanges_opened_for_ever_leave_room_for_others() -> None:
    """A host that opens exchanges and then stays silent occupies at most two of three places."""
    bench = Bench()
    forever = [_opened(bench.core), _opened(bench.core)]
    third = open_exchange(bench.core, "x", (address_of("x")[0], 50_003))
    assert third.finished
    assert bench.counts("refused_exchanges") == (1,)
    other = gossip("other")
    other.publish("orders", b"here", NOW)
    exchange(other, bench.core, NOW)
    assert held(bench.core)["other"][2] == {"orders": b"here"}
    assert not any(each.finished for each in forever)


@pytest.mark.parametrize(("items", "served"), [(9, True), (10, False), (11, False)])
def test_what_a_host_brings_in_many_exchanges_is_bounded(items: int, served: bool) -> None:
    """A host that has sent its share of items is refused for the rest of ten seconds.

    Other hosts are still served.
    """
    bench = Bench(host_items=10)
    for count in (items - 5, 5):
        called = _opened(bench.core)
        _hear(called, [PartEntries.KIND, [b"\x80"] * (count - 1)])  # the opening counts as one
        _hear(called, [Done.KIND])
    host = address_of("x")[0]
    assert (bench.inside.exchanges.inbound_limits.enter(host, NOW) is None) == served
    assert bench.counts("refused_exchanges") == (int(not served),)
    assert bench.inside.exchanges.inbound_limits.enter("10.8.8.8", NOW) is None
    bench.inside.exchanges.inbound_limits.slots.release("10.8.8.8")
    assert bench.inside.exchanges.inbound_limits.enter(host, NOW + 10) is None


def test_wants_of_what_does_not_exist_are_answered_by_nothing() -> None:
    """Requests for unknown owners and unknown versions get no data."""
    bench = Bench()
    bench.core.publish("orders", b"here", NOW)
    called = _opened(bench.core)
    called.outbox.clear()
    for number in range(100):
        flat: list[object] = [f"nobody-{number}", EPOCH, 5, "me", EPOCH + 9, 1 << 40]
        called.receive(SEAL.seal(encode([Want.KIND, flat]), EPOCH), NOW)
    assert sum(map(len, called.outbox)) < 20_000
    assert not called.finished


def test_what_moves_justifies_time_in_proportion_and_within_a_bound() -> None:
    """Transferred bytes delay the moment from which an exchange is slow, up to a limit."""
    bench = Bench(stream_rate=1000, stream_extension=5.0, stream_timeout=10.0)
    called = _opened(bench.core)
    called.moved(3000)
    assert (called.is_slow(NOW + 13), called.is_slow(NOW + 13.5)) == (False, True)
    called.moved(10**9)
    assert (called.is_slow(NOW + 14.9), called.is_slow(NOW + 15.1)) == (False, True)


def test_garbage_gains_no_time() -> None:
    """Only valid frames with a valid seal extend the deadline."""
    bench = Bench()
    called = _opened(bench.core)
    before = called.deadline
    called.receive(bytes(1000), NOW)
    assert called.deadline == before
    assert called.finished


# All owners together

SIZE = operation_size("k", bytes(1000))


def _told(bench: Bench, owner: str, *, size: int = 1000, since: int = 0) -> bool:
    """Let a member send a record, and return whether it was stored."""
    bench.hear("a", updates=[delta(owner, since, ("k", bytes(size)))])
    part = bench.core.parts.get(owner)
    return part is not None and part.version > since


@pytest.mark.parametrize(("limit", "taken"), [(2 * SIZE - 1, 1), (2 * SIZE, 2), (2 * SIZE + 1, 2)])
def test_the_bytes_of_all_owners_are_bounded(limit: int, taken: int) -> None:
    """Records of all other owners together are limited; the peer's own records do not count."""
    bench = Bench(store_bytes=limit)
    bench.core.publish("own", bytes(5000), NOW)
    bench.meet("a")
    assert [_told(bench, f"o{number}") for number in range(2)] == [True, taken == 2]
    assert not _told(bench, "late")
    assert bench.counts("refused_store") == (3 - taken,)
    assert bench.core.statistics()["record_bytes"] == taken * SIZE + operation_size(
        "own", bytes(5000)
    )


def test_a_part_that_stays_as_large_is_taken_and_one_that_grows_is_not() -> None:
    """At the limit, a change that needs no further room is accepted.

    Stored records are never dropped for new ones.
    """
    bench = Bench(store_bytes=SIZE)
    bench.meet("a")
    assert _told(bench, "first")
    assert not _told(bench, "second")
    assert _told(bench, "first", since=1)
    assert not _told(bench, "first", since=2, size=1001)
    assert bench.core.parts["first"].version == 2


def test_a_snapshot_has_to_fit_as_well() -> None:
    """The same limit applies to a part that arrives in an exchange."""
    for limit, fits in ((SIZE - 1, False), (SIZE, True)):
        bench = Bench(store_bytes=limit)
        called = _opened(bench.core)
        entry = encode([SNAPSHOT, "o", EPOCH, 70, 0, ["k", bytes(1000)]])
        _hear(called, [PartEntries.KIND, [entry]])
        assert ("o" in held(bench.core)) == fits
        assert bench.counts("refused_store") == (int(not fits),)


def test_what_was_declined_is_not_sent_again_and_again() -> None:
    """A part without room counts as known in exchanges, so that it is not sent repeatedly."""
    full, other = gossip("full", store_bytes=SIZE), gossip("other")
    other.publish("k", random.Random(1).randbytes(20_000), NOW)
    first = exchange(full, other, NOW)
    second = exchange(full, other, NOW)
    third = exchange(other, full, NOW)
    assert first > 20_000
    assert second < 1000
    assert third < 1000
    assert "other" not in held(full)


def test_what_was_declined_is_taken_when_there_is_room() -> None:
    """After half a minute a refused part is tried again, and stored if there is room by then."""
    full, first, other = gossip("full", store_bytes=SIZE), gossip("first"), gossip("other")
    first.publish("k", bytes(1000), NOW)
    exchange(full, first, NOW)
    other.publish("k", bytes(1000), NOW)
    exchange(full, other, NOW)
    assert "other" not in held(full)
    first.withdraw("k", NOW + 1)
    exchange(full, first, NOW + 1)
    exchange(full, other, NOW + 1)
    assert "other" not in held(full)
    for second in range(60):
        full.tick(NOW + second)
        for begun in full.take_output(NOW + second).calls:
            begun.fail("nobody calls", NOW + second)
    exchange(full, other, NOW + 60)
    assert held(full)["other"][2] == {"k": bytes(1000)}


def test_declined_owners_are_bounded() -> None:
    """At most 1,024 owners of refused parts are stored."""
    bench = Bench(store_bytes=1, sender_updates=5000, sender_datagrams=5000)
    bench.meet("a")
    for number in range(1500):
        _told(bench, f"o{number}")
    assert len(bench.inside.replicas.declined) == 1024
    assert bench.core.statistics()["record_bytes"] == 0


def test_deltas_with_gaps_are_bounded() -> None:
    """Deltas whose gap is never filled use bounded memory and are counted."""
    bench = Bench()
    bench.meet("a")
    for number in range(1000):
        bench.hear("a", updates=[delta(f"o{number % 500}", 5 + number, ("k", b"v"))])
        bench.now += 0.0001
    kept = bench.core.statistics()
    assert kept["waiting_deltas"] <= 256 * 16
    assert kept["refused_waiting"] > 0
    assert kept["parts"] == 0


@pytest.mark.parametrize(
    "name",
    ["stream_rate", "exchange_items", "host_items", "sender_datagrams", "sender_updates",
     "senders", "store_bytes"],
)  # fmt: skip
def test_limits_are_checked(name: str) -> None:
    """Each of these limits must be greater than 0."""
    with pytest.raises(ValueError, match=f"{name} must be greater than 0"):
        GossipConfig.profile("lan", name="me", **{name: 0})


def test_done_ends_an_exchange_at_once() -> None:
    """DONE ends an exchange and frees its place immediately."""
    bench = Bench()
    called = _opened(bench.core)
    assert bench.inside.exchanges.served == 1
    _hear(called, [Done.KIND])
    assert called.finished
    assert bench.inside.exchanges.served == 0
