"""How a peer writes its own part, and announces the changes."""

import pytest
from virtual.cores import EPOCH, NOW
from virtual.stage import Stage

from gossamer.gossip import ConditionChanged, PartChanged, PreviousLife
from gossamer.gossip.messages import Delta, Head, decode_update
from gossamer.gossip.replication import LocalState, RecordTooLarge
from gossamer.gossip.state import KEY_LIMIT, VALUE_LIMIT, Capacity, Reason
from gossamer.gossip.util import NAME_LIMIT

GATHER = 0.125
REASON = Reason("disk", "the disk is full")


def _records(count, size):
    """Return records that count as `size` bytes each."""
    return {f"{number:02}": bytes(size - 8) for number in range(count)}


class Writer(Stage):
    def __init__(self, *, is_alone=False, **config):
        super().__init__(gather=GATHER, **config)
        self.overtaken = []
        self.local = LocalState(
            self.context, self.broadcaster, overtaken=lambda epoch, _: self.overtaken.append(epoch)
        )
        if not is_alone:
            self.put("a")

    def announced(self, seconds=1.0):
        """Advance the clock; return each delta as its range of versions, and each head as one."""
        self.run(seconds)
        updates = [decode_update(rumor.payload) for rumor in self.rumors()]
        assert all((update.owner, update.epoch) == ("me", self.me.epoch) for update in updates)
        return [
            update.version if isinstance(update, Head) else (update.since, update.head[1])
            for update in updates
        ]

    def raise_epoch(self):
        self.me.epoch += 1
        self.signals.epoch_raised(self.now)


def test_the_first_change_leaves_at_once_and_those_that_follow_share_a_rumor():
    peer = Writer()
    assert peer.local.publish("a", b"1", NOW) == 1
    assert [len(peer.broadcaster.rumors), peer.announced(0.1)] == [1, [(0, 1)]]
    peer.local.publish("b", b"2", peer.now)
    assert [peer.local.withdraw("a", peer.now) for _ in range(2)] == [True, False]
    assert (peer.announced(0.02), len(peer.context.timers)) == ([], 1)
    assert peer.announced(0.01) == [(1, 3)]
    assert peer.context.digest.changed_at == NOW + 0.1
    changes = [("a", b"1"), ("b", b"2"), ("a", None)]
    assert peer.events() == [PartChanged("me", (change,)) for change in changes]
    peer.local.publish("c", b"3", peer.now)
    assert peer.announced() == [(3, 4)]


def test_a_change_goes_in_rumors_of_600_bytes_or_else_by_its_head():
    for count, size, options, announced in [
        (3, 200, {}, [(0, 3)]),
        (7, 200, {}, [(0, 3), (3, 6), (6, 7)]),
        (2, 700, {}, [(0, 1), (1, 2)]),
        (64, 9, {}, [(0, 64)]),
        (65, 9, {}, [65]),
        (600, 9, {}, [600]),
        (1, 1400, {}, [1]),
        (3, 200, {"bulk": True}, [(0, 3)]),
        (1, 700, {"bulk": True}, [(0, 1)]),
        (4, 200, {"bulk": True}, [4]),
    ]:
        peer = Writer()
        peer.local.publish_all(_records(count, size), NOW, **options)
        assert peer.announced() == announced
        peer.local.publish("later", b"", peer.now)
        assert peer.announced() == [(count, count + 1)]


def test_the_largest_delta_fits_the_datagram_of_a_peer_with_the_longest_name():
    for extra, announced in [(0, [(0, 1), (1, 2)]), (1, [2])]:
        peer = Writer()
        # The body of a datagram takes 24 bytes, and a delta 32 besides its owner's name.
        size = 1400 - peer.context.seal.overhead - NAME_LIMIT - 24 - 32 - len("me") + extra
        peer.local.publish_all(_records(1, size) | {"small": b""}, NOW)
        assert peer.announced() == announced


def test_only_a_delta_is_sent_directly_and_says_so():
    for is_direct in (False, True):
        peer = Writer()
        peer.broadcaster.is_direct = is_direct
        peer.local.publish("small", b"", NOW)
        peer.local.publish("large", bytes(2000), NOW + 1)
        delta, head = peer.rumors()
        assert decode_update(delta.payload) == Delta(
            "me", EPOCH, 0, [("small", b"")], is_direct=is_direct
        )
        assert (delta.is_direct, head.is_direct) == (is_direct, False)


def test_a_batch_removes_first_and_only_what_exists():
    peer = Writer()
    peer.local.publish("old", b"", NOW)
    peer.events()
    peer.local.publish_all({"unknown": None}, NOW)
    peer.local.publish_all({"new": b"", "unknown": None, "old": None}, NOW)
    peer.local.publish_all({"new": b"1"}, NOW)
    assert [event.changes for event in peer.events()] == [
        (("old", None), ("new", b"")),
        (("new", b"1"),),
    ]


def test_a_write_may_reach_each_limit_and_a_refusal_names_the_limit():
    for config, fits, too_large, limit in [
        ({}, {"k" * KEY_LIMIT: b""}, ("k" * (KEY_LIMIT + 1), b""), "key"),
        ({}, {"k": bytes(VALUE_LIMIT)}, ("k", bytes(VALUE_LIMIT + 1)), "record"),
        ({"part_records": 2}, _records(2, 50), ("k", b""), "records"),
        ({"part_records": 2, "part_bytes": 100}, _records(2, 50), ("00", bytes(43)), "bytes"),
    ]:
        peer = Writer(**config)
        peer.local.publish_all(fits, NOW)
        with pytest.raises(RecordTooLarge, match=r"(shorten it|use another peer)$") as single:
            peer.local.publish(*too_large, NOW)
        with pytest.raises(RecordTooLarge) as batch:
            peer.local.publish_all(dict([too_large]), NOW)
        assert (single.value.limit, batch.value.limit) == (limit, limit)
        assert peer.local.part.records == fits


def test_reminders_make_room_only_when_the_part_is_full():
    peer, requests = Writer(part_records=2, part_bytes=100), []

    def spare(room, now):
        requests.append(room)
        peer.local.withdraw("00", now)

    peer.local.spare = spare
    peer.local.publish_all(_records(2, 40), NOW)
    peer.local.publish("new", b"", NOW)
    assert (requests, list(peer.local.part.records)) == ([Capacity(1, -11)], ["01", "new"])
    assert peer.local.part.taken("new") == Capacity(1, 9)


def test_changes_wait_until_a_member_would_accept_them():
    for is_aside in (False, True):
        peer = Writer(is_alone=not is_aside)
        peer.me.aside = is_aside
        peer.local.publish("key", b"", NOW)
        assert peer.announced() == []
        peer.me.aside = False
        peer.put("a")
        peer.signals.joined(peer.now)
        assert peer.announced() == [(0, 1)]
        peer.signals.joined(peer.now)
        peer.local.publish("key", b"1", peer.now)
        assert peer.announced(0) == [(1, 2)]


def test_a_new_mesh_never_sees_what_was_withdrawn_between_the_meshes():
    peer = Writer(is_alone=True)
    peer.signals.left_mesh(NOW)
    peer.local.publish("key", b"", NOW)
    peer.local.withdraw("key", NOW)
    peer.put("a")
    peer.signals.joined(NOW)
    peer.local.publish("key", b"", NOW)
    assert peer.announced() == [2, (2, 3)]


def test_a_new_epoch_begins_with_the_whole_part_in_one_announcement():
    for count, announced in [(0, [(0, 1)]), (3, [(0, 3)]), (4, [4])]:
        peer = Writer()
        peer.local.publish_all(_records(count, 200), NOW)
        peer.local.part.earlier, peer.local.part.deletions = Capacity(1, 2), Capacity(3, 4)
        peer.announced()
        peer.raise_epoch()
        part = peer.local.part
        assert (peer.announced(), part.records) == (announced, _records(count, 200))
        assert (part.earlier, part.deletions) == ((1, 2), (3, 4))
        peer.local.publish_all(_records(4, 200), peer.now)
        assert len(peer.announced()) == 2


def test_the_part_continues_in_another_mesh_and_inherits_nothing_there():
    before, peer = Writer(), Writer()
    for reasons in ((REASON,), (REASON,), (), (REASON,)):
        before.local.doubt(reasons)
    assert (before.events(), peer.local.reasons) == ([ConditionChanged()] * 3, ())
    peer.local.go_on(before.local, NOW)
    assert (peer.local.reasons, peer.local.spare) == ((REASON,), before.local.spare)
    assert peer.announced() == [(0, 1)]
    peer.local.report_previous_life((EPOCH - 1, 1), {}, None, peer.now)
    assert (peer.events(), peer.announced()) == ([], [])


def test_only_a_plausible_head_above_its_own_overtakes_this_peer():
    peer = Writer()
    peer.local.publish("key", b"", NOW)
    for epoch, version in [(-1, 9), (0, 1), (10**9, 1), (0, 2), (1, 0), (2, 9)]:
        peer.local.on_head(EPOCH + epoch, version, NOW)
    assert (peer.overtaken, peer.counters["own_part_ahead"]) == ([EPOCH, EPOCH + 1, EPOCH + 2], 1)


def test_an_earlier_life_is_reported_once_if_it_is_newer_than_the_disk():
    head, records = (EPOCH - 1, 5), {"key": b""}
    for version, options, events in [
        (None, {}, [PreviousLife(records, 2.5, False)]),
        (4, {}, [PreviousLife(records, 2.5, True)]),
        (5, {}, []),
        (5, {"is_new": True}, [PreviousLife(records, 2.5, False)]),
    ]:
        peer = Writer()
        if version is not None:
            assert peer.local.recall(EPOCH - 1, version, **options)
        for _ in range(2):
            peer.local.report_previous_life(head, records, 2500, NOW)
        assert peer.events() == events
        assert [peer.local.recall(EPOCH - 1, version) for version in (4, 5)] == [not events, True]
        # The empty part that replaces it waits for the records that the user takes over.
        peer.local.publish("key", b"", NOW)
        assert (peer.announced(0.1), peer.announced()) == ([], [(0, 2)])


def test_the_records_of_a_rival_are_no_earlier_life():
    peer = Writer()
    peer.me.former_below = EPOCH
    peer.local.report_previous_life((EPOCH, 1), {"key": b"rival"}, None, NOW)
    peer.local.report_previous_life((EPOCH - 1, 1), {}, None, NOW)
    assert peer.events() == [PreviousLife({})]


@pytest.mark.parametrize(
    ("learn", "first"),
    [
        (lambda local: local.recall(EPOCH - 1, 4), [4]),
        (lambda local: local.report_previous_life((EPOCH - 1, 4), {}, 0, NOW), [5]),
        (lambda local: local.recall(0, 0, is_new=True), [(0, 2), (2, 4)]),
    ],
    ids=["from the disk", "from the mesh", "no earlier life"],
)
def test_a_part_that_replaces_an_earlier_life_is_first_announced_whole(learn, first):
    peer = Writer()
    learn(peer.local)
    peer.local.publish_all(_records(4, 300), peer.now)
    assert peer.announced() == first
    peer.local.publish_all(_records(4, 299), peer.now)
    assert len(peer.announced()) == 2
