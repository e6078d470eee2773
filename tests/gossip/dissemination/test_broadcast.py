"""How updates are sent: on time, in fair shares, within the limit, and only to receivers."""

from collections import Counter
from itertools import pairwise
from string import ascii_lowercase
from typing import Any

import pytest
from hypothesis import given, settings, strategies as st
from samples.keys import key, ring, sealer
from virtual.cores import EPOCH, NOW, Bench, about, address_of, delta

from gossamer.gossip import Status
from gossamer.gossip.dissemination import MEMBERSHIP, REGISTRY, UNKNOWN
from gossamer.gossip.dissemination._rumors import Rumor, RumorClass
from gossamer.gossip.messages import Ack, Ping, encode_head
from gossamer.gossip.state import Address
from gossamer.gossip.util import encode

LONGEST = "n" * 128
OTHERS = [f"p{number}" for number in range(30)]


def _members_rumor(number: int) -> bytes:
    return about(f"member-{number:05}").encode()


def _records_rumor(number: int, size: int = 60) -> bytes:
    return delta("owner", number, ("key", bytes(size)))


def _fill(bench: Bench, kind: RumorClass, count: int) -> None:
    make = _members_rumor if kind is MEMBERSHIP else _records_rumor
    for number in range(count):
        bench.context.digest.changed_at = bench.now
        bench.inside.broadcaster.broadcast(kind, number, make(number), "p1", "", bench.now)


def test_the_first_updates_leave_at_once() -> None:
    """After a quiet period an update is sent immediately, before the call returns."""
    bench = Bench()
    bench.meet(*OTHERS)
    bench.core.publish("k", b"v", bench.now)
    sent = bench.sent()
    assert len(sent) == 3  # the children of the origin
    assert {u for item in sent for u in item.packet.updates} == {delta("me", 0, ("k", b"v"))}


def test_what_follows_within_a_moment_is_gathered() -> None:
    """Updates within 5 ms of the last datagrams are gathered, and sent together after that time."""
    bench = Bench()
    bench.meet("a", "b")
    bench.core.publish("k0", b"v", bench.now)
    bench.sent()
    start = bench.now
    for number in (1, 2, 3):
        bench.run(0.001)
        bench.core.publish(f"k{number}", b"v", bench.now)
    assert not bench.sent()
    bench.run(start + 0.0051 - bench.now)
    sent = bench.sent()
    assert {item.address for item in sent} == {bench.core.members[n].address for n in "ab"}
    expected = delta("me", 1, ("k1", b"v"), ("k2", b"v"), ("k3", b"v"))
    for item in sent:
        assert item.packet.updates == [expected]


def test_updates_are_not_told_to_the_peer_that_told_them() -> None:
    """An update is not sent back to its sender, nor to the peer itself."""
    bench = Bench()
    bench.meet("a", "b", "c")
    bench.hear("a", updates=[about("d").encode()])
    told = {item.address for item in bench.sent()}
    assert told == {bench.core.members[name].address for name in "bcd"}


@pytest.mark.parametrize("kind", [MEMBERSHIP, REGISTRY])
def test_a_storm_in_one_class_does_not_starve_the_other(kind: RumorClass) -> None:
    """While one class fills its queue, each datagram still has room for the other class."""
    bench = Bench()
    bench.meet(*OTHERS)
    _fill(bench, kind, 2000)
    for number in range(8):
        other = REGISTRY if kind is MEMBERSHIP else MEMBERSHIP
        payload = (_members_rumor if other is MEMBERSHIP else _records_rumor)(5000 + number)
        bench.inside.broadcaster.queue(other).add(Rumor(5000 + number, payload, "p1", ""))
    bench.hear("p1", Ping(1, "me"))
    ack = bench.sent(Ack)[-1]
    kinds = [update[1] == 0 for update in ack.packet.updates]
    ours = sum(len(u) for u, member in zip(ack.packet.updates, kinds, strict=True)
               if member == (kind is REGISTRY))  # fmt: skip
    assert ours >= 500
    assert ack.size > 1250  # one class uses the room that the other leaves


def test_one_class_alone_may_fill_the_datagram() -> None:
    """Half of a datagram is guaranteed to each class, but one class alone may use all of it."""
    bench = Bench()
    bench.meet(*OTHERS)
    _fill(bench, REGISTRY, 300)
    bench.hear("p1", Ping(1, "me"))
    assert bench.sent(Ack)[-1].size > 1250


def test_a_third_class_has_a_share_of_its_own() -> None:
    """If all classes are full, a datagram carries some of each; the third alone may fill it."""
    bench = Bench()
    bench.meet(*OTHERS)
    for number in range(300):
        payload = b"\x85\x18\x63" + bytes(60)
        bench.inside.broadcaster.queue(UNKNOWN).add(Rumor(number, payload, "p1", ""))
    bench.hear("p1", Ping(1, "me"))
    alone = bench.sent(Ack)[-1]
    _fill(bench, MEMBERSHIP, 300)
    _fill(bench, REGISTRY, 300)
    bench.hear("p1", Ping(2, "me"))
    together = bench.sent(Ack)[-1]
    assert alone.size > 1250
    assert together.size > 1250
    carried = dict.fromkeys((0, 1, 0x18), 0)
    for update in together.packet.updates:
        carried[update[1]] += len(update)
    assert carried[0] >= 400  # members
    assert carried[1] >= 400  # records
    assert carried[0x18] >= 180
    assert bench.counts("rumors_unknown") == (300,)


def test_updates_of_later_kinds_delay_no_others() -> None:
    """Unknown kinds of updates are sent after known ones, and only a limited number immediately."""
    bench = Bench()
    bench.meet(*OTHERS)
    bench.run(1.0)
    bench.sent()
    spread = bench.inside.broadcaster
    for number in range(40):
        payload = encode([200, "p1", 1, number, bytes(1100)])
        spread.broadcast(UNKNOWN, ("later", number), payload, "p1", "", bench.now)
    _fill(bench, REGISTRY, 1)
    carried = [update for sent in bench.sent() for update in sent.packet.updates]
    later = {update for update in carried if update[1] == 0x18}
    assert any(update[1] == 1 for update in carried)
    assert len(later) <= 1 + 16


def test_in_a_storm_members_updates_are_sent_less_often() -> None:
    """From 128 pending rumors on, each is sent fewer times than memberlist's formula says."""
    bench = Bench()
    bench.meet(*OTHERS)
    spread = bench.inside.broadcaster
    spread.queue(MEMBERSHIP).clear()
    _fill(bench, MEMBERSHIP, 127)
    assert spread.sends(MEMBERSHIP) == 8
    _fill(bench, MEMBERSHIP, 128)
    assert spread.sends(MEMBERSHIP) == 3


def test_what_has_become_an_accusation_leaves_no_empty_datagram() -> None:
    """An update that became one of many accusations is not sent immediately.

    An empty datagram is not sent either.
    """
    bench = Bench()
    bench.meet(*OTHERS)
    spread = bench.inside.broadcaster
    _fill(bench, MEMBERSHIP, 200)
    bench.run(0.5)
    bench.sent()
    spread.broadcast(MEMBERSHIP, "late", _members_rumor(9000), "p1", "", bench.now)
    spread.broadcast(MEMBERSHIP, "late", _members_rumor(9000), "p1", "", bench.now, urgent=False)
    bench.sent()
    spread.flush(bench.now)
    assert not bench.sent()


def test_with_nobody_to_talk_to_nothing_is_queued() -> None:
    """A peer without other members stores its records, but queues no updates and sets no timer."""
    bench = Bench()
    for number in range(100):
        bench.core.publish(f"k{number}", b"v", bench.now)
        bench.run(0.01)
        assert bench.counts("rumors_registry", "rumors_membership") == (0, 0)
    bench.run(20)
    assert not bench.sent()
    assert bench.counts("records") == (100,)


def test_queues_are_emptied_when_the_last_listener_goes() -> None:
    """When the last other member leaves, the next round drops pending updates, and rounds end."""
    bench = Bench()
    bench.meet("a")
    bench.core.publish("k", b"v", bench.now)
    bench.hear("a", updates=[about("a", Status.LEFT, incarnation=1).encode()])
    bench.sent()
    bench.run(1)
    assert bench.counts("rumors_registry", "rumors_membership") == (0, 0)
    assert not bench.sent()


@pytest.mark.parametrize("kind", [MEMBERSHIP, REGISTRY])
def test_queues_are_bounded_at_entry(kind: RumorClass) -> None:
    """Each class queues at most `queue_limit` rumors; further ones replace others, counted."""
    bench = Bench(queue_limit=50)
    bench.meet(*OTHERS)
    before = bench.counts("rumors_dropped")[0]
    held = len(bench.inside.broadcaster.queue(kind))
    _fill(bench, kind, 50 - held)
    assert len(bench.inside.broadcaster.queue(kind)) == 50
    assert bench.counts("rumors_dropped")[0] == before
    _fill(bench, kind, 60)
    assert len(bench.inside.broadcaster.queue(kind)) == 50
    assert bench.counts("rumors_dropped")[0] > before


def test_in_a_round_each_member_gets_an_update_from_equally_many_others() -> None:
    """With random members instead, one in twenty would get it from none."""
    update = delta("a", 0, ("k", b"v"))
    told = Counter[Address]()
    for number, name in enumerate(ascii_lowercase):
        bench = Bench(name, seed=number, registry_multiplier=2, probe_interval=1000.0)
        bench.meet(*ascii_lowercase.replace(name, ""))
        bench.run(2)  # until the news of these members has been sent
        if name == "a":
            bench.core.publish("k", b"v", bench.now)
        else:
            bench.hear("a", updates=[update])
        bench.sent()
        bench.run(0.2)
        told.update(item.address for item in bench.sent() if update in item.packet.updates)
    assert told == dict.fromkeys(map(address_of, ascii_lowercase), 3)


def test_rounds_end_when_everything_was_sent_often_enough() -> None:
    """Rumors leave the queue after enough sends, and an idle peer sends only its probes."""
    bench = Bench(probe_interval=1000.0, probe_timeout=1.0)
    bench.meet("a", "b", "c", "d")
    bench.core.publish("k", b"v", bench.now)
    bench.run(5)
    bench.sent()
    assert bench.counts("rumors_registry", "rumors_membership") == (0, 0)
    bench.run(20)
    assert not bench.sent()


@settings(max_examples=25)
def seals(*, keyed: bool) -> dict[str, Any]:
    """Return the arguments that make a bench's core encrypt, or none."""
    held = ring(key(1), plain=True)
    return {"seal": sealer(held), "opener": sealer(held, seed=2)} if keyed else {}


@pytest.mark.long
@given(
    st.integers(1, 128),
    st.integers(1200, 1400),
    st.lists(st.one_of(st.integers(0, 1400), st.integers(850, 1250)), min_size=1, max_size=30),
    st.integers(0, 1 << 16),
    st.booleans(),
)
def test_no_datagram_exceeds_the_limit(
    name_size: int, limit: int, sizes: list[int], seed: int, keyed: bool
) -> None:
    """For any record and peer name, sealed datagrams keep the limit and no rumor gets stuck."""
    bench = Bench("n" * name_size, packet_limit=limit, seed=seed, **seals(keyed=keyed))
    bench.meet("a", "b", LONGEST.upper(), "d")
    for number, size in enumerate(sizes):
        bench.core.publish(f"k{number}", bytes(size), bench.now)
        if number % 3:
            bench.run(0.003)
    bench.hear("a", Ping(1, bench.core.name))
    bench.run(0.9)
    sent = bench.sent()
    assert sent
    assert max(item.size for item in sent) <= limit
    while bench.now < NOW + 30:
        for name in ("a", "b", LONGEST.upper(), "d"):
            bench.hear(name, Ping(2, bench.core.name))
        bench.run(0.5)
        assert all(item.size <= limit for item in bench.sent())
    assert bench.counts("rumors_registry", "rumors_membership") == (0, 0)


@pytest.mark.parametrize("keyed", [False, True])
def test_the_longest_names_fit_into_the_smallest_datagram(keyed: bool) -> None:
    """A contact of a suspect carries two updates, and fits even if all names have full length."""
    bench = Bench(LONGEST, packet_limit=1200, zone="z" * 64, **seals(keyed=keyed))
    name, judge = "s" * 128, "j" * 128
    worst = {"zone": "z" * 64, "address": ("1" * 45, 65535), "nonce": (1 << 64) - 1}
    bench.meet("a")
    bench.hear("a", updates=[
        about(name, Status.DEAD, incarnation=1 << 19, accuser=judge, **worst).encode()
    ])  # fmt: skip
    row = bench.core.members[name]
    accusation = bench.inside.membership.accusation(row)
    assert accusation is not None
    bench.sent()
    bench.inside.contacts.contact(row, [accusation])
    (contact,) = bench.sent(Ping)
    assert len(contact.packet.updates) >= 2
    assert contact.size <= 1200


def test_what_cannot_be_passed_on_is_left_to_repair() -> None:
    """An update that does not fit behind this peer's long name is counted and dropped."""
    bench = Bench(LONGEST, packet_limit=1200)
    bench.meet("a", "b", "c")
    large = delta("o", 0, ("k", bytes(1050)))
    bench.hear("a", updates=[large])
    assert bench.core.parts["o"].records == {"k": bytes(1050)}
    bench.run(1)
    assert bench.counts("rumors_too_large", "rumors_registry") == (1, 0)
    assert large not in bench.updates()


def test_a_burst_leaves_the_rest_to_rounds_and_repair() -> None:
    """One flush sends at most eight datagrams to a member, however many updates are pending."""
    bench = Bench()
    bench.meet("a", "b")
    bench.core.publish("k", b"v", bench.now)
    bench.sent()
    for number in range(200):
        bench.hear("a", updates=[delta("o", number, (f"k{number}", bytes(300)))])
    bench.sent()
    bench.run(0.0051)
    to_b = [i for i in bench.sent() if i.address == bench.core.members["b"].address]
    assert 0 < len(to_b) <= 8
    assert bench.core.parts["o"].version == 200


def test_a_head_is_passed_on_by_its_bytes() -> None:
    """A peer forwards a head with exactly the bytes that it received."""
    bench = Bench()
    bench.meet("a", "b")
    head = encode_head("o", EPOCH, 3)
    bench.inside.broadcaster.broadcast(REGISTRY, ("head", "o"), head, "o", "a", bench.now)
    bench.core.tick(bench.now)
    assert [item.packet.updates for item in bench.sent()] == [[head]]


def test_many_updates_at_once_go_out_together() -> None:
    """Eight or more updates are sent together to four members, not to the children of each tree."""
    bench = Bench()
    bench.meet(*OTHERS)
    bench.run(1.0)
    bench.sent()
    for count, together in ((7, 0), (8, 4)):
        bench.core.publish("k", bytes(count), bench.now)
        bench.sent()
        _fill(bench, REGISTRY, count)
        bench.run(0.0051)
        assert sum(len(item.packet.updates) == count for item in bench.sent()) == together
        bench.run(30.0)
        bench.sent()


@pytest.mark.parametrize(("count", "together"), [(8, 0), (63, 0), (64, 4)])
def test_a_steady_stream_of_changes_stays_on_its_trees(count, together) -> None:
    """A round can bring many of its changes at once, and the other peers rely on their trees."""
    bench = Bench()
    bench.meet(*OTHERS)
    for number in range(5):
        bench.run(0.1)
        bench.core.publish("k", bytes(number), bench.now)
    bench.run(0.1)
    bench.sent()
    for number in range(count):
        payload = _records_rumor(number, size=1)
        bench.inside.broadcaster.broadcast(REGISTRY, number, payload, "p1", "", bench.now)
    first = _records_rumor(0, size=1)
    full = [item for item in bench.sent() if len(item.packet.updates) >= min(count, 30)]
    assert sum(first in item.packet.updates for item in full) == together


def test_updates_that_pour_in_are_gathered_longer_each_time() -> None:
    """With an update every millisecond, gathering grows to 40 ms; a pause resets it."""
    bench = Bench()
    bench.meet("a", "b")
    spread = bench.inside.broadcaster
    bench.run(1.0)
    flushes: dict[float, None] = {}
    for number in range(300):
        spread.broadcast(REGISTRY, number, _records_rumor(number), "p1", "", bench.now)
        bench.run(0.001)
        flushes[spread.flushed_at] = None
    gaps = [round((later - sooner) * 1000) for sooner, later in pairwise(flushes)]
    assert gaps[:5] == [5, 10, 20, 40, 40]
    assert gaps[5:] == [40] * len(gaps[5:])
    bench.run(1.0)
    bench.sent()
    bench.core.publish("again", b"v", bench.now)
    assert bench.sent()


def _stream(bench: Bench, kind: RumorClass, gap: float, seconds: float) -> None:
    make = _members_rumor if kind is MEMBERSHIP else _records_rumor
    for number in range(round(seconds / gap)):
        bench.inside.broadcaster.broadcast(kind, (gap, number), make(number), "p1", "", bench.now)
        bench.run(gap)


@pytest.mark.parametrize(
    ("kind", "gap", "waits"),
    [(REGISTRY, 0.02, False), (REGISTRY, 0.009, False), (REGISTRY, 0.006, True),
     (MEMBERSHIP, 0.02, True)],
    ids=["sparse", "just-sparse", "dense", "members"],
)  # fmt: skip
def test_only_sparse_changes_end_the_longest_pause(kind, gap, waits) -> None:
    bench = Bench()
    bench.meet("a", "b")
    bench.run(1.0)
    _stream(bench, kind, 0.001, 0.2)
    _stream(bench, kind, gap, 0.2)
    bench.inside.broadcaster.broadcast(kind, "last", _records_rumor(0), "p1", "", bench.now)
    assert (bench.inside.broadcaster.flush_at > bench.now) == waits


@pytest.mark.parametrize(
    ("gaps", "is_flooded"),
    [([0.001], True), ([0.01], False), ([0.001, 0.01], True), ([0.001, 0.06], False),
     ([0.001, 0.06, 0.01], False)],
)  # fmt: skip
def test_a_flood_begins_with_the_longest_pause_and_ends_with_such_a_gap(gaps, is_flooded) -> None:
    bench = Bench()
    bench.meet("a", "b")
    bench.run(1.0)
    for gap in gaps:
        _stream(bench, REGISTRY, gap, 0.3)
    assert bench.inside.broadcaster.is_flooded(bench.now) == is_flooded
    bench.run(0.15)
    assert not bench.inside.broadcaster.is_flooded(bench.now)


def test_a_suspicion_among_many_waits_for_rounds() -> None:
    """The first seven suspicions are sent immediately, further ones with the next rounds."""
    bench = Bench()
    bench.meet("a", *OTHERS)
    bench.run(1.0)
    bench.sent()
    accused = OTHERS[:8]
    for name in accused:
        bench.hear("a", updates=[about(name, Status.SUSPECT).encode()])
        assert len(bench.inside.broadcaster.accusations) == (name == accused[7])
    bench.run(0.5)
    assert about(accused[7], Status.SUSPECT).encode() in bench.updates()


def test_a_narrow_address_gets_smaller_datagrams() -> None:
    """A member behind a narrow path gets at most 1,200 bytes per datagram; others get full ones."""
    bench = Bench()
    bench.meet("a", "b")
    bench.inside.broadcaster.narrow = frozenset({address_of("a")})
    _fill(bench, REGISTRY, 60)
    bench.run(0.3)
    bench.hear("a", Ping(1, "me"))
    largest = dict.fromkeys((address_of("a"), address_of("b")), 0)
    for item in bench.sent():
        largest[item.address] = max(largest[item.address], item.size)
    assert 1000 < largest[address_of("a")] <= 1200 < largest[address_of("b")] <= 1400


def test_equal_digests_end_what_digests_tell() -> None:
    """Three members with an equal digest end the rumors that digests cover; suspicions continue."""
    bench = Bench()
    bench.meet("a", *OTHERS)
    bench.run(60.0)
    bench.sent()
    queue = bench.inside.broadcaster.queue(MEMBERSHIP)
    records = bench.inside.broadcaster.queue(REGISTRY)
    queue.clear()
    row = bench.core.members["a"]
    bench.inside.broadcaster.broadcast(MEMBERSHIP, 1, _members_rumor(1), "a", "", bench.now)
    bench.inside.broadcaster.broadcast(
        MEMBERSHIP, 2, _members_rumor(2), "a", "", bench.now, in_digest=False
    )
    bench.inside.broadcaster.broadcast(REGISTRY, 3, _records_rumor(3), "a", "", bench.now)
    before = bench.now
    for after, left in ((1.0, (2, 1)), (1.5, (2, 1)), (2.5, (2, 1)), (3.0, (2, 1)), (3.1, (1, 0))):
        bench.inside.anti_entropy.on_digest(row, bench.core.root, before + after)
        # No round runs here, so only the digests change the queues.
        assert (len(queue), len(records)) == left
