"""How a peer answers updates about itself, and when it takes a new epoch."""

from virtual.cores import EPOCH, NOW, about, address_of
from virtual.stage import Stage

from gossamer.gossip import Status
from gossamer.gossip.membership import LocalMember
from gossamer.gossip.state import (
    EPOCH_LIMIT,
    INCARNATION_JUMP,
    OWN_TAIL,
    EpochLowered,
    EpochRaised,
    Refuted,
    decode_member_update,
    vouched,
    write_tail,
)

ALIVE, SUSPECT, DEAD, LEFT = Status
ELSEWHERE = address_of("elsewhere")
TWO_DAYS_MS = 48 * 3600 * 1000


class Local(Stage):
    """A peer in its fifth incarnation."""

    def __init__(self):
        super().__init__()
        self.me.incarnation = 5
        self.member = LocalMember(self.context, self.broadcaster)

    def hear(self, status=ALIVE, **changes):
        self.member.on_update(about("me", status, **{"incarnation": 5} | changes), self.now)

    def announced(self):
        """Return the announced epochs, counted from the first one, with their incarnations."""
        updates = [decode_member_update(rumor.payload) for rumor in self.rumors()]
        return [(update.epoch - EPOCH, update.incarnation) for update in updates]


def test_an_accusation_of_this_process_is_noted_even_if_it_is_outdated():
    for status, changes, is_noted in [
        (SUSPECT, {}, True),
        (DEAD, {"incarnation": 4}, True),
        (ALIVE, {}, False),
        (DEAD, {"epoch": EPOCH - 1, "nonce": 1}, False),
    ]:
        peer = Local()
        peer.hear(status, **changes)
        assert (peer.context.health.accused_at == peer.now) == is_noted, (status, changes)


def test_each_update_about_this_peer_gets_the_cheapest_answer_that_outranks_it():
    for status, changes, announced in [
        (ALIVE, {}, []),
        (ALIVE, {"tail": vouched(OWN_TAIL)}, []),
        (ALIVE, {"epoch": EPOCH + TWO_DAYS_MS}, []),
        (SUSPECT, {"incarnation": 4}, [(0, 5)]),
        (LEFT, {"epoch": EPOCH - 1, "nonce": 1}, [(0, 5)]),
        (SUSPECT, {}, [(0, 6)]),
        (DEAD, {"incarnation": 8}, [(0, 9)]),
        (ALIVE, {"incarnation": 8}, [(0, 9)]),
        (ALIVE, {"zone": "forged"}, [(0, 6)]),
        (ALIVE, {"address": ELSEWHERE}, [(0, 6)]),
        (ALIVE, {"tail": write_tail(OWN_TAIL, version="forged")}, [(0, 6)]),
        (SUSPECT, {"incarnation": INCARNATION_JUMP - 2}, [(0, INCARNATION_JUMP - 1)]),
        (SUSPECT, {"incarnation": INCARNATION_JUMP - 1}, [(1, 0)]),
        (LEFT, {"incarnation": 0}, [(1, 0)]),
        (ALIVE, {"nonce": 1, "incarnation": 0}, [(1, 0)]),
        (ALIVE, {"epoch": EPOCH + 7}, [(8, 0)]),
        (DEAD, {"epoch": EPOCH + 7, "nonce": 1, "address": ELSEWHERE}, [(8, 0)]),
    ]:
        peer = Local()
        peer.hear(status, **changes)
        assert peer.announced() == announced, (status, changes)
        assert peer.member.name_conflict.rival is None
        assert peer.counters["refused_epoch_ahead"] == (changes.get("epoch") == EPOCH + TWO_DAYS_MS)
        peer.me.left = True
        peer.hear(SUSPECT, epoch=peer.me.epoch, incarnation=peer.me.incarnation)
        assert peer.announced() == []


def test_a_later_process_at_another_address_is_outbid_and_announced():
    peer = Local()
    peer.hear(epoch=EPOCH + 7, nonce=1, address=ELSEWHERE)
    assert (peer.announced(), peer.me.rival, peer.me.born) == ([(8, 0)], ELSEWHERE, EPOCH)


def test_only_this_process_can_be_vouched_for():
    peer = Local()
    peer.hear()
    peer.hear(epoch=EPOCH - 1, nonce=1, tail=vouched(OWN_TAIL))
    assert not peer.member.name_conflict.vouched
    peer.hear(tail=vouched(OWN_TAIL))
    assert peer.member.name_conflict.vouched


def test_only_an_accusation_lowers_local_health_and_makes_the_peer_tell_its_version():
    for status, accusations in [(ALIVE, 0), (SUSPECT, 1)]:
        peer = Local()
        accused = peer.record("accused")
        peer.store.append(peer.store.open("me", EPOCH), [("key", b"value")])
        peer.hear(status, incarnation=6)
        assert peer.events() == [Refuted(7)]
        assert peer.context.health.score == peer.counters["refutations"] == accusations
        assert peer.me.update().about.written == len(accused) == accusations


def test_outdated_updates_are_answered_once_a_period():
    peer = Local()
    for seconds, answers in [(0, 1), (0.9, 0), (0.2, 1)]:
        peer.run(seconds)
        peer.hear(incarnation=0)
        assert len(peer.announced()) == answers


def test_a_renewal_takes_a_new_epoch_before_newcomers_would_reject_its_incarnation():
    peer = Local()
    peer.me.incarnation = INCARNATION_JUMP - 3
    peer.member.renew(peer.now)
    peer.member.renew(peer.now)
    assert peer.announced() == [(0, INCARNATION_JUMP - 2), (1, 0)]


def test_a_move_is_announced_once_and_opens_the_new_version_of_ip():
    peer, second = Local(), ("fd00::1", 7940)
    moves = peer.record("moved")
    peer.put("x", address=("fd00::2", 7940))
    for _ in range(2):
        peer.member.move(ELSEWHERE, second, peer.now)
    assert (peer.announced(), moves, peer.table.foreign) == ([(0, 6)], [(NOW,)], {})
    peer.me.left = True
    peer.member.move(address_of("me"), None, peer.now)
    assert (peer.me.address, peer.me.second) == (ELSEWHERE, second)


def test_epochs_rise_once_a_second_to_above_the_highest_demand():
    peer = Local()
    raises = peer.record("epoch_raised")
    for above in (-5, 30, 20):
        peer.member.raise_epoch(EPOCH + above, peer.now)
    assert not peer.member.outbid(EPOCH + 99, ELSEWHERE, peer.now)
    assert (peer.announced(), peer.counters["raises_withheld"]) == ([(1, 0)], 3)
    assert len(peer.context.timers) == 1
    peer.run(1.5)
    peer.member.raise_epoch(EPOCH + 31, peer.now)
    peer.run(5)
    assert peer.events() == [EpochRaised(EPOCH + above) for above in (1, 31, 32)]
    assert raises == [(NOW,), (NOW + 1,), (NOW + 2,)]
    assert peer.member.outbid(EPOCH + 99, ELSEWHERE, peer.now)


def test_no_epoch_is_taken_above_the_limit():
    peer = Local()
    peer.member.raise_epoch(EPOCH_LIMIT, peer.now)
    assert (peer.me.epoch, len(peer.context.timers)) == (EPOCH, 0)


def test_records_of_a_later_epoch_are_outbid_after_a_period_if_that_is_still_needed():
    for changes, announced in [
        ({}, [(8, 0)]),
        ({"left": True}, []),
        ({"aside": True}, []),
        ({"epoch": EPOCH + 8}, []),
    ]:
        peer = Local()
        peer.member.overtaken(EPOCH + 7, peer.now)
        peer.run(0.9)
        assert peer.announced() == []
        for name, value in changes.items():
            setattr(peer.me, name, value)
        peer.run(0.2)
        assert peer.announced() == announced


def test_newer_records_of_this_epoch_are_outbid_at_once_unless_the_peer_stands_aside():
    for is_aside, announced in [(False, [(1, 0)]), (True, [])]:
        peer = Local()
        peer.me.aside = is_aside
        peer.member.overtaken(EPOCH, peer.now)
        assert peer.announced() == announced


def test_a_lowered_epoch_is_a_new_start_at_the_current_time():
    peer = Local()
    peer.me.epoch += TWO_DAYS_MS
    peer.me.say(born=peer.me.epoch - 1, written=3)
    raises = peer.record("epoch_raised")
    peer.member.lower_epoch(NOW + 2)
    assert peer.me.update() == about("me", epoch=EPOCH + 2000)
    assert (peer.events(), raises) == ([EpochLowered(EPOCH + 2000)], [(NOW + 2,)])
