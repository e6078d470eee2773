"""The rules of replicas hold alike for rumors, for deltas of an exchange, and for snapshots."""

from random import Random

import pytest
from virtual.cores import EPOCH, NOW, address_of
from virtual.stage import Datagram, Rumor, Stage

from gossamer.gossip import PartChanged, PartDropped, PreviousLife, Status
from gossamer.gossip.context import Outcome
from gossamer.gossip.messages import (
    DIRECT,
    Delta,
    Head,
    decode_entry,
    decode_update,
    encode_delta,
    encode_dropped,
    encode_head,
)
from gossamer.gossip.replication import AbsentOwners, LocalState, Replicas
from gossamer.gossip.replication._local_state import rumor_limit
from gossamer.gossip.state import Capacity

CHANGED, UNCHANGED, DECLINED = Outcome
each_way = pytest.mark.parametrize("way", ["rumor", "delta", "snapshot"])


def _records(count):
    """Return records that count as ten bytes each."""
    return {f"{number:02}": b"ab" for number in range(count)}


class Holder(Stage):
    """A peer that lists the owner `x`."""

    def __init__(self, **config):
        super().__init__(**config)
        self.overtaken = []
        self.local = LocalState(
            self.context, self.broadcaster, overtaken=lambda epoch, _: self.overtaken.append(epoch)
        )
        self.replicas = Replicas(
            self.context,
            self.broadcaster,
            self.local,
            AbsentOwners(),
            NOW,
            round_trip=lambda _: 0.0,
        )
        self.known, self.wanted = self.record("part_known"), self.record("part_wanted")
        self.put("x")

    def hear(self, payload, source="teller"):
        update = decode_update(payload)
        handle = self.replicas.on_head if isinstance(update, Head) else self.replicas.on_delta
        return handle(update, payload, source, self.now)

    def offer(self, way, count, *, owner="x", epoch=EPOCH, age=None):
        """Deliver a whole part of so many records; return whether it changed the replica."""
        records = _records(count)
        if way == "snapshot":
            return self.replicas.merge_snapshot(owner, epoch, count, records, self.now, age=age)
        if way == "delta":
            delta = Delta(owner, epoch, 0, list(records.items()), age)
            return self.replicas.merge_delta(delta, self.now)
        return self.hear(encode_delta(owner, epoch, 0, list(records.items()))) is CHANGED

    def announce(self, epoch, name="x"):
        self.put(name, epoch=epoch)
        self.signals.revived(name, epoch, self.now)

    def metric(self, key):
        return next(row.value for row in self.replicas.metrics() if row.statistic.key == key)


def _step(since, epoch=EPOCH):
    return encode_delta("x", epoch, since, [(f"{since:02}", b"ab")])


@pytest.mark.parametrize("seed", range(3))
def test_a_replica_is_a_state_of_its_owner_and_events_describe_each_change(seed):
    rng, peer, shown = Random(seed), Holder(), {}
    peer.table.remove("x")
    logs = {
        epoch: [(rng.choice("abc"), rng.choice((None, b"1", b"2"))) for _ in range(12)]
        for epoch in range(EPOCH, EPOCH + 8)
    }

    def state(epoch, version):
        return {key: value for key, value in dict(logs[epoch][:version]).items() if value}

    head = (0, 0)
    for step in range(240):
        peer.run(1)
        epoch, version = EPOCH + rng.randint(0, step // 30), rng.randint(1, 12)
        since = rng.choice((0, rng.randrange(version), version - 1))
        is_snapshot = rng.random() < 0.2
        if is_snapshot:
            records = state(epoch, version)
            changed = peer.replicas.merge_snapshot("x", epoch, version, records, peer.now)
        else:
            delta = Delta("x", epoch, since, logs[epoch][since:version])
            changed = peer.replicas.merge_delta(delta, peer.now)
        connects = is_snapshot or since <= (head[1] if epoch == head[0] else 0)
        assert changed == (connects and (epoch, version) > head)
        assert changed == (peer.context.digest.changed_at == peer.now)
        events = peer.events()
        assert len(events) == changed
        if changed:
            head = epoch, version
            assert len(dict(events[0].changes)) == len(events[0].changes)
            shown = {
                key: value for key, value in (shown | dict(events[0].changes)).items() if value
            }
            assert shown == peer.store.parts["x"].records == state(*head)
        assert peer.replicas.known_head("x") == head


@pytest.mark.parametrize("way", ["delta", "snapshot"])
@pytest.mark.parametrize(("delay", "is_passed_on"), [(0.9, True), (1.1, False)])
def test_a_rumor_is_passed_on_if_an_exchange_has_just_brought_its_change(way, delay, is_passed_on):
    peer = Holder()
    peer.offer(way, 3)
    peer.run(delay)
    current = [_step(1), _step(2), encode_head("x", EPOCH, 3)]
    outdated = [_step(0, EPOCH - 1), encode_head("x", EPOCH, 2)]
    assert {peer.hear(payload) for payload in current + outdated} == {UNCHANGED}
    assert peer.rumors() == [Rumor(payload, "x", "teller") for payload in current if is_passed_on]


def test_a_new_delta_is_passed_on_as_it_came_even_if_it_has_to_wait():
    peer = Holder()
    first = encode_delta("x", EPOCH, 0, [("00", b"ab")], *DIRECT)
    outcomes = [peer.hear(payload) for payload in (_step(1), first, first, _step(0, EPOCH - 1))]
    assert outcomes == [UNCHANGED, CHANGED, UNCHANGED, UNCHANGED]
    assert peer.rumors() == [
        Rumor(_step(1), "x", "teller", in_digest=False),
        Rumor(first, "x", "teller", is_direct=True),
    ]
    assert peer.metric("waiting_deltas") == 0
    peer.hear(_step(3), "another")
    assert peer.metric("waiting_deltas") == 1
    peer.run(0.2)
    assert [call[:3] for call in peer.known] == [("x", (EPOCH, 4), "another")]


@pytest.mark.parametrize("way", ["delta", "snapshot"])
def test_a_head_is_passed_on_once_its_version_is_here(way):
    peer, head = Holder(), encode_head("x", EPOCH, 3)
    assert peer.hear(head) is UNCHANGED
    assert (peer.known, peer.wanted) == ([("x", (EPOCH, 3), "teller", NOW)], [("x", "teller", NOW)])
    peer.hear(_step(3))
    peer.offer(way, 2)
    assert peer.replicas.announced == ["x"]
    assert [rumor.payload for rumor in peer.rumors()] == [_step(3)]
    peer.offer(way, 3)
    peer.hear(head)
    assert [rumor.payload for rumor in peer.rumors()] == [head]
    assert (peer.replicas.announced, len(peer.wanted)) == ([], 1)


def test_a_change_from_an_exchange_is_passed_on_whole_only_if_it_is_small():
    peer, head = Holder(), encode_head("x", EPOCH, 1)
    peer.offer("delta", 1)
    largest = bytes(rumor_limit(peer.context))
    for entry, payload in [(largest, largest), (largest + b"1", head), (None, head)]:
        peer.replicas.pass_on("x", entry, "teller", NOW)
        peer.replicas.pass_on("unknown", entry, "teller", NOW)
        assert peer.rumors() == [Rumor(payload, "x", "teller")]


@each_way
def test_an_epoch_from_the_future_and_an_owner_too_many_are_refused(way):
    peer = Holder(member_limit=2)
    assert not peer.offer(way, 1, owner="y", epoch=EPOCH + 10**9)
    assert peer.hear(encode_head("y", EPOCH + 10**9, 1)) is DECLINED
    assert peer.offer(way, 1)
    assert not peer.offer(way, 1, owner="y")
    assert peer.offer(way, 2)
    assert (peer.counters["refused_epoch_ahead"], peer.counters["refused_parts"]) == (2, 1)
    assert peer.replicas.heads() == ["x", EPOCH, 2]


@each_way
def test_replicas_fill_the_store_exactly_and_a_part_that_does_not_fit_is_ignored_for_a_while(way):
    peer = Holder(store_bytes=50)
    replicas = peer.replicas
    peer.local.publish("own", bytes(100), NOW)
    peer.run(5)
    assert all([peer.offer(way, 2, owner="y"), peer.offer(way, 2), peer.offer(way, 3)])
    assert peer.offer(way, 2, owner="y", epoch=EPOCH + 1)
    assert not replicas.full
    assert not any([peer.offer(way, 4), peer.offer(way, 1, owner="z")])
    assert peer.hear(encode_delta("x", EPOCH, 3, [("00", None)])) is DECLINED
    assert replicas.full
    assert (replicas.declined, peer.counters["refused_store"]) == (["x", "z"], 3)
    assert [call[:2] for call in peer.known] == [("x", (EPOCH, 4)), ("z", (EPOCH, 1))]
    assert replicas.heads() == ["me", EPOCH, 1, "y", EPOCH + 1, 2, "x", EPOCH, 4, "z", EPOCH, 1]
    peer.run(26)
    assert replicas.full
    peer.run(10)
    assert replicas.heads(["x", "z"]) == ["x", EPOCH, 3]


@each_way
def test_a_new_epoch_needs_room_only_for_what_it_adds(way):
    peer = Holder(store_bytes=50)
    offers = [peer.offer(way, count, owner="y", epoch=EPOCH + count) for count in (3, 5, 6)]
    assert offers == [True, True, False]


def test_a_part_may_shrink_in_a_store_that_is_over_its_limit():
    peer = Holder(store_bytes=10)
    peer.store.append(peer.store.open("x", EPOCH), list(_records(3).items()))
    assert peer.hear(encode_delta("x", EPOCH, 3, [("00", b"cd")])) is CHANGED
    assert peer.hear(encode_delta("x", EPOCH, 4, [("00", None)])) is CHANGED


def test_a_delta_beyond_the_limit_of_a_part_is_reported_as_missing():
    peer = Holder()
    peer.hear(_step(0))
    peer.store.parts["x"].limit = Capacity(1, 100)
    assert peer.hear(_step(1)) is UNCHANGED
    assert (peer.known, peer.counters["refused_part_size"]) == ([("x", (EPOCH, 2), "x", NOW)], 1)


@each_way
def test_records_in_this_peers_name_are_never_merged(way):
    for is_aside in (False, True):
        peer = Holder()
        peer.me.aside = is_aside
        for epoch in (EPOCH - 1, EPOCH, EPOCH + 1):
            assert not peer.offer(way, 2, owner="me", epoch=epoch, age=3000)
        is_ignored = is_aside and way != "rumor"
        is_inherited = not is_aside and way != "rumor"
        assert peer.overtaken == ([] if is_ignored else [EPOCH, EPOCH + 1])
        assert peer.events() == [PreviousLife(_records(2), 3.0)] * is_inherited
        assert peer.local.part.records == {}


def test_only_the_whole_part_of_an_earlier_life_is_inherited():
    peer = Holder()
    peer.hear(encode_head("me", EPOCH, 9))
    operations = [("gone", b"1"), ("kept", b"2"), ("gone", None)]
    peer.replicas.merge_delta(Delta("me", EPOCH - 1, 1, operations[:1]), NOW)
    peer.replicas.merge_delta(Delta("me", EPOCH - 1, 0, operations), NOW)
    assert (peer.events(), peer.overtaken) == ([PreviousLife({"kept": b"2"})], [EPOCH])


@each_way
def test_a_later_epoch_of_a_living_owner_waits_for_its_announcement(way):
    peer = Holder()
    assert not peer.offer(way, 2, epoch=EPOCH + 1)
    peer.hear(encode_head("x", EPOCH + 1, 1), "outdated")
    assert peer.metric("waiting_deltas") == (way == "rumor")
    lacks = [peer.replicas.lacks("x", *head) for head in [(EPOCH, 0), (EPOCH, 1), (EPOCH + 1, 1)]]
    assert (lacks, peer.wanted) == ([False, True, False], [])
    peer.announce(EPOCH + 1, "y")
    peer.announce(EPOCH + 1)
    if way == "rumor":
        assert (peer.store.parts["x"].records, peer.wanted) == (_records(2), [])
    else:
        assert (peer.known, peer.wanted) == ([("x", (EPOCH + 1, 2), "x", NOW)], [("x", "x", NOW)])


def test_an_announced_epoch_is_fetched_from_the_last_peer_that_had_its_latest_version():
    peer = Holder()
    peer.hear(_step(0, EPOCH + 1), "of an epoch that was skipped")
    peer.hear(_step(0, EPOCH + 3), "of a later epoch")
    for source in ("first", "last"):
        peer.hear(encode_head("x", EPOCH + 2, 2), source)
    peer.offer("snapshot", 2, epoch=EPOCH + 2)
    peer.announce(EPOCH + 2)
    assert (peer.wanted, peer.store.get("x")) == ([("x", "last", NOW)], None)
    assert peer.metric("waiting_deltas") == 1


def test_sixteen_deltas_wait_for_an_announcement_for_thirty_seconds():
    peer = Holder()
    outcomes = [peer.hear(_step(since, EPOCH + 1)) for since in (*range(17), 0)]
    assert outcomes == [UNCHANGED] * 16 + [DECLINED, UNCHANGED]
    assert peer.counters["refused_waiting"] == 1
    peer.run(1.9)
    assert peer.sent() == []
    peer.run(28)
    head = encode_head("x", EPOCH + 1, 17)
    assert peer.sent() == [Datagram(address_of("x"), EPOCH, None, (head,))]
    assert peer.metric("waiting_deltas") == 16
    peer.run(0.2)
    assert peer.metric("waiting_deltas") == 0


def test_an_owner_is_warned_only_while_it_lives_below_the_epoch_of_its_part():
    peer = Holder()
    peer.hear(_step(0, EPOCH + 1))
    peer.put("x", Status.DEAD)
    peer.hear(_step(0, EPOCH + 2))
    peer.run(11)
    assert peer.sent() == []
    peer.announce(EPOCH + 1)
    peer.run(10)
    assert [datagram.updates for datagram in peer.sent()] == [(encode_head("x", EPOCH + 2, 1),)] * 2
    peer.announce(EPOCH + 2)
    peer.run(30)
    assert peer.sent() == []


def test_entries_bring_a_replica_up_to_date_and_tell_the_age_of_a_departure():
    peer = Holder()
    replicas = peer.replicas
    peer.offer("delta", 3, owner="y", age=5000)
    peer.hear(encode_delta("y", EPOCH, 3, [("00", None)]))
    [entry] = replicas.entries("y", EPOCH, 2, NOW + 1)
    assert decode_entry(entry) == Delta("y", EPOCH, 2, [("02", b"ab"), ("00", None)], 6000)
    assert decode_entry(replicas.entries("y", EPOCH, 2)[0]).age is None
    heads = [(EPOCH, 4), (EPOCH, 2), (EPOCH - 1, 9)]
    assert [replicas.weight("y", *head) for head in heads] == [0, 18, 20]
    assert (replicas.weight("x", 0, 0), replicas.entries("x", 0, 0)) == (0, [])
    assert (replicas.known_head("me"), replicas.entries("me", 0, 0)) == ((0, 0), [])
    assert (peer.metric("parts"), peer.metric("records")) == (1, 2)


@each_way
def test_a_dropped_part_stays_away_until_its_owner_returns_or_its_tombstone_expires(way):
    for returns in (False, True):
        peer = Holder(part_for=20.0, tombstone_for=28.0)
        replicas = peer.replicas
        peer.offer(way, 1)
        peer.put("x", Status.DEAD)
        peer.events()
        peer.run(19.5)
        assert (replicas.absent_owners.epoch("x"), peer.events()) == (EPOCH, [])
        peer.run(1)
        assert (replicas.absent_owners.epoch("x"), peer.events()) == (-1, [PartDropped("x")])
        assert peer.context.digest.changed_at == NOW + 20
        assert replicas.entries("x", EPOCH, 1) == [encode_dropped("x", EPOCH)]
        assert replicas.entries("x", EPOCH + 1, 1) == []
        assert not replicas.has_dropped("x", EPOCH + 1)
        peer.run(27)
        assert (peer.offer(way, 1), peer.counters["refused_part_tombstone"]) == (False, 1)
        if returns:
            peer.put("x", incarnation=1)
        else:
            peer.run(1)
        assert peer.offer(way, 1)


def test_a_part_that_another_peer_dropped_goes_only_if_its_owner_is_absent_here_too():
    peer = Holder()
    for owner in "xy":
        peer.offer("delta", 1, owner=owner)
    peer.put("x", Status.DEAD)
    peer.run(10)
    peer.announce(EPOCH)
    peer.run(10)
    peer.events()
    for owner, epoch in [("x", EPOCH), ("y", EPOCH - 1), ("me", EPOCH), ("unknown", EPOCH)]:
        peer.replicas.drop_gone(owner, epoch, peer.now)
    peer.replicas.departures.awaits_handover = lambda _owner, _now: True
    assert list(peer.replicas.absent_owners) == ["y"]
    peer.run(200)
    peer.replicas.drop_gone("y", EPOCH, peer.now)
    assert peer.events() == []
    peer.replicas.departures.awaits_handover = None
    peer.replicas.drop_gone("y", EPOCH, peer.now)
    assert peer.events() == [PartDropped("y")]
    assert peer.replicas.has_dropped("y", EPOCH)
    # A later process begins with the full time.
    peer.offer("delta", 1, owner="y", epoch=EPOCH + 1)
    peer.run(200)
    assert peer.events() == [PartChanged("y", (("00", b"ab"),))]


def test_the_part_of_a_removed_member_is_dropped_at_once():
    peer = Holder()
    peer.offer("delta", 1)
    peer.events()
    for _ in range(2):
        peer.signals.removed("x", NOW)
    assert (peer.events(), peer.store.get("x")) == ([PartDropped("x")], None)
