"""Members that may not exist are pinged: before they are listed, and before they are removed."""

from itertools import pairwise
from math import inf

from virtual.cores import EPOCH, NOW, about, address_of
from virtual.stage import IPV6_ADDRESS, Stage

from gossamer.gossip import MemberForgotten, Status
from gossamer.gossip.membership import Quorum
from gossamer.gossip.membership._probe_order import UnverifiedQueue
from gossamer.gossip.membership._tombstones import Removals, Tombstones
from gossamer.gossip.membership._unverified_members import UnverifiedMembers

ALIVE, SUSPECT, DEAD, LEFT = Status


def _names(count, prefix="m"):
    return [f"{prefix}{number}" for number in range(count)]


def _pings(peer):
    """Return the sequence number of the last ping to each member."""
    return {ping.target: ping.sequence for _, _, ping, _ in peer.sent()}


class Checker(Stage):
    def __init__(self, hearsay_members=0):
        super().__init__(hearsay_members=hearsay_members)
        self.unverified = UnverifiedQueue()
        self.members = UnverifiedMembers(
            self.context,
            self.broadcaster,
            self.unverified,
            enlist=lambda update, _payload, _source, now: self.table.put(update, now),
            drop=self._drop,
        )

    def _drop(self, row, _now):
        self.table.remove(row.name)
        self.unverified.discard(row.name)

    def hear(self, name, status=ALIVE, source="teller", **changes):
        update = about(name, status, **changes)
        is_admitted = self.members.admits(update, update.encode(), source, self.now)
        if is_admitted and status.living:
            self.members.listed(self.table.put(update, self.now))
        return is_admitted

    def ack(self, name, sequence):
        self.context.pending_acks.handler(sequence).on_ack(sequence, name, EPOCH, self.now)


def test_a_few_members_are_listed_unchecked_and_one_more_for_four_verified_ones():
    for verified, listed in [(2, 6), (3, 7), (7, 8)]:
        peer = Checker(hearsay_members=6)
        for name in _names(verified, "verified"):
            peer.put(name)
        assert sum(peer.hear(name) for name in _names(12)) == listed


def test_a_member_needs_no_check_if_it_is_gone_out_of_reach_or_has_records_here():
    peer = Checker()
    peer.store.open("owner", EPOCH)
    assert all([peer.hear("x", DEAD), peer.hear("y", address=IPV6_ADDRESS), peer.hear("owner")])


def test_a_member_is_listed_when_the_asked_process_answers():
    peer = Checker()
    assert not any([peer.hear("x"), peer.hear("x")])
    sequence = _pings(peer)["x"]
    for ack in [(sequence + 1, "x", EPOCH), (sequence, "y", EPOCH), (sequence, "x", EPOCH + 1)]:
        peer.members.on_ack(*ack, NOW)
    assert (len(peer.members), len(peer.table)) == (1, 0)
    peer.ack("x", sequence)
    assert (list(peer.table.rows), peer.counters["introductions_answered"]) == (["x"], 1)
    assert (len(peer.members), len(peer.context.pending_acks)) == (0, 0)
    assert peer.context.timers.deadline == inf


def test_a_member_is_given_up_after_three_pings_or_if_another_peer_has_its_address():
    peer = Checker()
    peer.hear("x")
    for _ in range(3):
        peer.run(0.49)
        assert len(peer.sent()) == len(peer.members) == 1
    peer.run(0.04)
    assert (len(peer.members), peer.sent()) == (0, [])
    peer.hear("x")
    sequence = _pings(peer)["x"]
    for number, name, is_ours in [(1, "x", False), (0, "y", False), (0, "x", True)]:
        answer = (sequence + number, "other", address_of(name), EPOCH, peer.now)
        assert (peer.members.on_not_me(*answer), len(peer.members)) == (is_ours, not is_ours)
    assert peer.counters["refused_introductions"] == 2


def test_after_one_silent_member_all_unverified_ones_are_checked_for_a_minute():
    peer, names = Checker(hearsay_members=5), ["real", "met", "owner", "dead", "invented"]
    assert [peer.hear(name) for name in (*names, "silent")] == [True] * 5 + [False]
    peer.sent()
    peer.run(1.6)
    pings = _pings(peer)
    assert list(pings) == ["silent", *names]
    peer.ack("real", pings["real"])
    peer.members.verified(peer.table.rows["met"])
    peer.store.open("owner", EPOCH)
    peer.put("dead", DEAD)
    peer.run(59)
    assert (list(peer.table.rows), peer.unverified.names) == (names[:4], ["owner", "dead"])
    assert not peer.hear("early")
    peer.run(1)
    assert peer.hear("late")


def test_one_host_gets_half_of_the_pings_and_a_member_waits_once():
    peer = Checker()
    for name in _names(40) * 2:
        peer.hear(name)
    pings = _pings(peer)
    assert (list(pings), len(peer.members)) == (_names(32), 40)
    peer.members.origin = "another host"
    peer.hear("m33")
    assert list(_pings(peer)) == ["m33"]
    peer.put("m34")
    peer.members.listed(peer.put("m35"))
    for name in _names(3):
        peer.ack(name, pings[name])
    assert list(_pings(peer)) == ["m32", "m35", "m36"]
    peer.members.on_not_me(pings["m3"], "other", address_of("m3"), EPOCH, NOW)
    assert list(_pings(peer)) == ["m37"]


def test_each_peer_of_an_exchange_has_its_share_and_no_number_is_predictable():
    peer = Checker()
    for name in _names(40):
        peer.hear(name)
    peer.hear("x", source="another")
    pings = _pings(peer)
    assert list(pings) == [*_names(32), "x"]
    assert all(abs(first - second) > 1 for first, second in pairwise(pings.values()))


def test_a_failed_probe_starts_the_checks_at_once():
    peer = Checker(hearsay_members=1)
    peer.hear("x")
    peer.members.distrust(NOW)
    assert list(_pings(peer)) == ["x"]


def test_each_check_that_ends_lets_the_next_one_begin():
    peer = Checker()
    for name in _names(70):
        peer.hear(name)
    peer.run(5)
    assert (list(_pings(peer)), len(peer.members)) == (_names(70), 0)


def test_the_members_that_wait_for_a_check_are_bounded():
    peer = Checker()
    for name in _names(32 + 2048 + 1):
        peer.hear(name)
    assert (len(peer.members), peer.counters["refused_introductions"]) == (32 + 2048, 1)


class Operator(Stage):
    def __init__(self):
        super().__init__()
        self.removed = []
        self.removals = Removals(self.context, self.broadcaster, turn=self._turn)

    def _turn(self, row, update, _payload, _source, now):
        assert (update.outranks(row), update.accuser, update.definite) == (True, "me", False)
        self.removed.append(self.table.put(update, now).name)

    def remove(self, name):
        return self.removals.ask(name, self.now)


def test_a_member_may_be_removed_if_it_is_gone_or_nothing_shows_that_it_exists():
    peer = Operator()
    peer.put("dead", DEAD, definite=True).heard = NOW
    peer.put("left", LEFT)
    peer.put("unheard")
    peer.put("heard").heard = NOW
    peer.put("foreign", address=IPV6_ADDRESS)
    peer.store.open(peer.put("owner").name, EPOCH)
    names = [*peer.table.rows, "unknown"]
    assert [name for name in names if peer.remove(name)] == ["dead", "left", "unheard"]
    assert peer.removed == ["dead"]
    peer.run(2)
    assert peer.removed == names[:3]
    assert peer.context.timers.deadline == inf


def test_a_living_member_is_removed_only_if_it_stays_the_same_and_ignores_three_pings():
    peer, names = Operator(), ["silent", "answers", "restarts", "forgotten"]
    for name in names:
        peer.remove(peer.put(name).name)
    peer.run(0.2)
    assert list(_pings(peer)) == names
    peer.table.rows["answers"].heard = peer.now
    peer.put("restarts", epoch=EPOCH + 1)
    peer.table.remove("forgotten")
    peer.run(1.2)
    assert (len(peer.sent()), peer.removed) == (2, [])
    peer.run(0.15)
    assert (peer.removed, peer.context.timers.deadline) == (["silent"], inf)


def test_many_members_are_removed_in_batches():
    peer = Operator()
    for name in _names(100):
        peer.remove(peer.put(name, DEAD).name)
    for removed in (1, 65, 100):
        peer.run(0.09)
        assert (len(peer.removed), len(peer.removals)) == (removed, 100 - removed)


def _tombstones(peer, quorum=None):
    return Tombstones(peer.context, quorum or Quorum(peer.context), left_by=lambda _name: 7)


def test_a_minority_forgets_its_dead_voters_only_once_no_partition_is_suspected():
    peer = Stage(dead_for=10.0, part_for=1.0, tombstone_for=100.0)
    quorum = Quorum(peer.context)
    tombstones = _tombstones(peer, quorum)
    for name in "ab":
        quorum.member_changed(peer.put(name, DEAD), None, NOW)
    peer.put("confirmed", DEAD)
    peer.context.clock.record("a", EPOCH, NOW)
    tombstones.spare("a")
    assert not tombstones.has_left("a")
    tombstones.reap(NOW + 20)
    assert peer.events() == [MemberForgotten("confirmed")]
    peer.signals.joined(NOW)
    tombstones.reap(NOW + 30)
    assert (len(peer.table), quorum.votes()[:2], peer.context.clock.offset_of("a")) == (
        0,
        (1, 1),
        None,
    )
    for seconds, epoch in [(129, EPOCH), (131, 7)]:
        tombstones.reap(NOW + seconds)
        assert tombstones.last_epoch("a") == epoch


def test_members_that_left_are_bounded_at_once_and_expire_at_the_next_full_check():
    peer = Stage(left_for=1.0)
    tombstones = _tombstones(peer)
    tombstones.reap(NOW)
    for name in _names(4097):
        peer.put(name, LEFT)
    tombstones.reap(NOW)
    assert peer.events() == [MemberForgotten("m0")]
    for _ in range(39):
        tombstones.reap(NOW + 5)
    assert len(peer.table) == 4096
    tombstones.reap(NOW + 5)
    assert len(peer.table) == 0
