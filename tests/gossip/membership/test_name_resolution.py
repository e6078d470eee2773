"""Which of two processes keeps a name, and what the winner and the loser do."""

import pytest
from virtual.cores import EPOCH, NOW, SEAL, about, address_of
from virtual.stage import Stage, drain

from gossamer.gossip import ConditionChanged, NameConflict, NameTaken, Status, encode
from gossamer.gossip.context import REFUSAL
from gossamer.gossip.membership import NameConflictResolver
from gossamer.gossip.membership._name_conflict import LocalOutages
from gossamer.gossip.messages import Another, Hello
from gossamer.gossip.state import EPOCH_LIMIT

RIVAL, THIRD = address_of("the rival"), address_of("a third one")


def _rival(seconds_later, status=Status.ALIVE, **changes):
    """Return the update of a process that started so much later than this one."""
    changes = {"epoch": EPOCH + round(seconds_later * 1000), "address": RIVAL, "nonce": 1} | changes
    return about("me", status, **changes)


class Contest(Stage):
    def __init__(self, *, has_joined=True):
        super().__init__()
        self.announced, self.outbid, self.refuted = [], [], []
        self.may_outbid = True
        self.silences = self.record("stood_aside")
        self.resolver = NameConflictResolver(
            self.context,
            announce=lambda _now: self.announced.append((self.me.incarnation, self.me.rival)),
            raise_epoch=self._outbid,
            refute=lambda epoch, _now: self.refuted.append(epoch),
        )
        if has_joined:
            self.signals.joined(self.now)

    def _outbid(self, epoch, rival, _now):
        self.outbid.append((epoch, rival))
        if self.may_outbid:
            self.me.say(rival=rival)
        return self.may_outbid

    def answer(self, answer):
        """End the only open inquiry with an update, another frame, or the reason of a failure."""
        [call] = drain(self.context.calls)
        assert (call.address, len(call.outbox)) == (RIVAL, 1)
        assert NOW < call.deadline <= self.now + 1
        if isinstance(answer, str):
            call.fail(answer, self.now)
        else:
            frame = answer if isinstance(answer, Another) else Hello(answer.encode())
            call.receive(SEAL.seal_frame(encode(frame.items()), 0, b""), self.now)
        assert call.finished

    def reap(self, seconds):
        self.now += seconds
        self.resolver.reap(self.now)


def _covered(outages, now):
    return [second for second in range(200) if outages.cover(second + 0.5, now)]


def test_a_suspension_counts_from_a_probe_timeout_on_with_a_margin_up_to_five_seconds():
    for seconds, covered in [(0.9, []), (2, range(96, 102)), (20, range(75, 105))]:
        outages = LocalOutages(probe_timeout=1.0)
        outages.suspended(seconds, 100)
        assert _covered(outages, 150) == list(covered)


def test_each_absence_counts_with_a_margin_of_five_seconds():
    outages = LocalOutages(probe_timeout=1.0)
    for now, is_absent in [(10, False), (20, True), (30, True), (40, False), (60, False)]:
        outages.watch(is_absent, now)
    assert _covered(outages, 70) == list(range(15, 45))
    outages.watch(True, 100)
    assert _covered(outages, 120) == [*range(15, 45), *range(95, 125)]


def test_the_process_that_started_first_outbids_the_other_and_the_lower_nonce_breaks_a_tie():
    for other, wins in [
        (_rival(1), True),
        (_rival(-1, nonce=999), False),
        (_rival(0, nonce=999), True),
        (_rival(0), False),
    ]:
        peer = Contest()
        peer.resolver.on_update(other, peer.now)
        assert peer.outbid == [(other.epoch, RIVAL)] * wins
        assert peer.events() == [NameConflict(RIVAL)] * wins
        assert len(peer.context.calls) == (not wins)


def test_a_peer_that_heard_nobody_when_its_rival_started_counts_as_the_later_one():
    for statuses, is_isolated, wins in [
        ([], False, True),
        ([Status.ALIVE, Status.DEAD], False, True),
        ([Status.SUSPECT, Status.DEAD], False, False),
        ([Status.SUSPECT] * 7, False, False),
        ([Status.SUSPECT] * 8, False, True),  # in a large mesh, only isolation counts
        ([Status.ALIVE], True, False),
    ]:
        peer = Contest()
        for number, status in enumerate(statuses):
            peer.put(f"m{number}", status)
        if is_isolated:
            peer.context.isolation.note_silence(peer.now)
        peer.reap(100)
        peer.reap(100)
        peer.resolver.on_update(_rival(150), peer.now)
        assert bool(peer.outbid) == wins


def test_only_an_absence_at_the_rivals_start_costs_the_name():
    for started, wins in [(50, True), (90, False), (150, True)]:
        peer = Contest()
        peer.resolver.absences.suspended(20, NOW + 100)
        peer.resolver.on_update(_rival(started), NOW + 200)
        assert bool(peer.outbid) == wins


def test_a_peer_yields_to_an_earlier_process_only_if_that_one_answers():
    earlier = _rival(-9)
    for answer, yields in [
        (earlier, True),
        (_rival(-9, Status.LEFT), False),
        (about("me"), False),
        (about("another"), False),
        (Another(), False),
        (REFUSAL, False),
    ]:
        peer = Contest()
        peer.resolver.on_update(earlier, peer.now)
        peer.resolver.on_update(earlier, peer.now)
        peer.answer(answer)
        assert (peer.me.aside, peer.refuted) == (yields, [] if yields else [earlier.epoch])
        assert peer.events() == [NameTaken(RIVAL)] * yields
        # A process that outbids this peer in turn must be running.
        peer.resolver.on_update(earlier, peer.now)
        assert (peer.me.aside, peer.context.calls) == (True, [])


def test_a_refused_member_yields_only_to_an_earlier_process():
    peer = Contest()
    for answer, yields in [("timeout", False), (_rival(9), False), (_rival(-9), True)]:
        peer.resolver.refused(RIVAL, peer.now, is_member=True)
        assert not peer.me.aside
        peer.answer(answer)
        assert peer.me.aside == yields


@pytest.mark.parametrize("state", ["left", "aside"])
def test_an_answer_decides_nothing_once_the_peer_has_given_up_its_name(state):
    for is_refused in (False, True):
        peer = Contest()
        if is_refused:
            peer.resolver.refused(RIVAL, peer.now, is_member=True)
        else:
            peer.resolver.on_update(_rival(-9), peer.now)
        setattr(peer.me, state, True)
        peer.answer(_rival(-9))
        assert (peer.events(), peer.resolver.rival) == ([], None)


def test_a_refused_newcomer_is_silent_and_reports_the_holder_unless_that_is_certainly_gone():
    for answer, is_taken in [
        (_rival(9), True),
        ("timeout", True),
        (Another(), True),
        (REFUSAL, False),
        (about("another"), False),
    ]:
        peer = Contest(has_joined=False)
        for _ in range(2):
            peer.resolver.refused(RIVAL, peer.now, is_member=False)
        peer.resolver.on_update(_rival(9), peer.now)
        assert (peer.me.aside, peer.resolver.reason, peer.outbid) == (True, None, [])
        peer.answer(answer)
        assert peer.events() == [NameTaken(RIVAL)] * is_taken
        assert (peer.silences, peer.resolver.served) == ([(NOW,)], False)


def test_a_newcomer_that_is_let_in_after_all_ignores_the_late_answer():
    peer = Contest(has_joined=False)
    peer.resolver.refused(RIVAL, peer.now, is_member=False)
    peer.resolver.come_back(peer.now)
    peer.answer("timeout")
    assert not peer.me.aside


def test_a_loser_reports_once_and_follows_the_holders_address_until_it_comes_back():
    peer = Contest(has_joined=False)
    resolver = peer.resolver
    peer.signals.met_namesake(_rival(9), peer.now)
    assert peer.me.aside
    resolver.stand_aside(RIVAL, peer.now)
    resolver.on_update(_rival(9, address=THIRD), peer.now)
    assert THIRD[0] in resolver.reason.text
    resolver.refused(RIVAL, peer.now, is_member=True)
    resolver.challenged(THIRD, peer.now)
    peer.reap(100)
    assert (resolver.reason.code, resolver.rival) == ("conflict", RIVAL)
    assert (peer.events(), peer.announced, peer.context.calls) == ([NameTaken(RIVAL)], [], [])
    resolver.come_back(peer.now)
    assert (peer.me.aside, resolver.rival, peer.announced) == (False, None, [(0, None)])


def test_a_peer_that_has_a_rival_can_still_be_refused_and_lose():
    peer = Contest()
    peer.signals.challenged(RIVAL, peer.now)
    peer.resolver.refused(RIVAL, peer.now, is_member=True)
    peer.answer(_rival(-9))
    assert peer.events() == [NameConflict(RIVAL), NameTaken(RIVAL)]


def test_a_loser_has_served_if_it_published_was_vouched_for_or_ran_for_a_while():
    for seconds, earlier_by, records, is_vouched, has_served in [
        (0.4, 9, [], False, False),
        (0.6, 9, [], False, True),
        (0.6, 1, [], False, False),  # they started together
        (0.4, 1, [("key", b"value")], False, True),
        (0.4, 1, [], True, True),
    ]:
        peer = Contest()
        peer.store.append(peer.store.open("me", EPOCH), records)
        peer.resolver.vouched |= is_vouched
        peer.now += seconds
        peer.resolver.on_update(_rival(-earlier_by), peer.now)
        peer.answer(_rival(-earlier_by))
        assert peer.resolver.served == has_served
    peer = Contest()
    peer.resolver.stand_aside(RIVAL, NOW + 1)
    assert peer.resolver.served


def test_the_first_rival_is_announced_at_once_and_another_one_after_ten_seconds():
    peer = Contest()
    for seconds, rival, announced in [
        (0, peer.me.address, []),
        (0, RIVAL, [(1, RIVAL)]),
        (9, THIRD, []),
        (2, THIRD, [(2, THIRD)]),
        (20, THIRD, []),
    ]:
        peer.now += seconds
        peer.signals.challenged(rival, peer.now)
        assert drain(peer.announced) == announced
    assert peer.events() == [NameConflict(RIVAL), NameConflict(THIRD)]
    assert (peer.counters["name_conflicts"], peer.resolver.reason) == (2, None)


def test_outbidding_a_rival_counts_as_an_announcement():
    for may_outbid in (False, True):
        peer = Contest()
        peer.signals.challenged(THIRD, peer.now)
        peer.may_outbid = may_outbid
        peer.resolver.on_update(_rival(9), NOW + 20)
        peer.signals.challenged(("10.9.9.9", 1), NOW + 21)
        assert len(peer.announced) == (1 if may_outbid else 2)


def test_a_rival_is_shown_for_a_minute_after_its_last_attempt():
    peer = Contest()
    peer.signals.met_namesake(_rival(9), peer.now)
    peer.reap(59)
    assert (peer.resolver.rival, peer.announced) == (RIVAL, [(1, RIVAL)])
    peer.reap(2)
    peer.reap(1)
    assert (peer.resolver.rival, peer.events()) == (None, [NameConflict(RIVAL), ConditionChanged()])
    peer.signals.challenged(THIRD, peer.now)
    assert peer.announced == [(1, RIVAL), (2, None), (3, THIRD)]


def test_records_of_any_epoch_are_inherited_only_just_after_a_join_and_without_a_rival():
    peer = Contest(has_joined=False)
    peer.reap(100)
    assert peer.me.former_below > EPOCH_LIMIT
    peer.signals.challenged(RIVAL, peer.now)
    assert peer.me.former_below == EPOCH
    peer.signals.began_mesh(peer.now)
    peer.reap(29)
    assert peer.me.former_below > EPOCH_LIMIT
    peer.reap(2)
    assert peer.me.former_below == EPOCH
