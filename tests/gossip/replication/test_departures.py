"""Since when an owner counts as gone, and when its part is collected."""

from math import inf

from virtual.cores import EPOCH, NOW, about
from virtual.stage import Stage

from gossamer.gossip import PartChanged, Status
from gossamer.gossip.replication import RETAINED_FOR
from gossamer.gossip.replication._departures import Departures

ALIVE, SUSPECT, DEAD, LEFT = Status


class Owner(Stage):
    """A peer with the part of `x`."""

    def __init__(self, **config):
        super().__init__(**config)
        self.departures = Departures(self.context)
        self.part = self.store.open("x", EPOCH)

    def set(self, status, **changes):
        row = self.put("x", status, **changes)
        if status.living:
            self.signals.revived("x", row.epoch, self.now)
        else:
            self.signals.departed("x", self.now)
        return row

    def report_exit(self, seconds_ago, **changes):
        self.signals.exit_reported(about("x", LEFT, **changes), self.now - seconds_ago)

    @property
    def gone_for(self):
        age = self.departures.age(self.part, self.now)
        return age and age / 1000

    def is_collectable(self, seconds):
        return self.departures.is_collectable(self.part, NOW + seconds)


def test_a_departure_counts_from_the_first_news_until_the_owner_returns():
    peer = Owner()
    for status, gone_for in [(ALIVE, None), (DEAD, 10), (LEFT, 20), (ALIVE, None), (DEAD, 10)]:
        peer.set(status)
        peer.now += 10
        assert peer.gone_for == gone_for
    peer.signals.departed("without a part", peer.now)
    peer.signals.revived("without a part", EPOCH, peer.now)
    assert (peer.gone_for, list(peer.store.parts)) == (10, ["x"])


def test_a_part_that_arrives_is_dated_by_its_age_or_else_by_the_row_of_its_writer():
    for status, epoch, age_ms, gone_for in [
        (None, EPOCH, None, 0),
        (None, EPOCH, 90_000, 90),
        (ALIVE, EPOCH, 90_000, None),
        (ALIVE, EPOCH - 1, 90_000, None),
        (ALIVE, EPOCH + 1, 90_000, 90),
        (DEAD, EPOCH + 1, None, 0),
        (DEAD, EPOCH, None, 20),
        (DEAD, EPOCH, 25_000, 25),
        (DEAD, EPOCH, 90_000, 30),  # this peer heard the owner later than the sender did
    ]:
        peer = Owner()
        if status is not None:
            peer.put("x", status, epoch=epoch).heard = NOW - 10
        peer.now += 20
        peer.departures.update(peer.part, age_ms, peer.now)
        assert peer.gone_for == gone_for
        peer.now += 5
        peer.departures.update(peer.part, None, peer.now)
        assert peer.gone_for == (None if gone_for is None else gone_for + 5)


def test_a_reported_exit_backdates_a_departure_in_whichever_order_they_arrive():
    for seconds_ago, changes, gone_for in [
        (30, {"incarnation": 1}, 30),
        (90, {"incarnation": 1}, 50),  # the owner was heard after that
        (0.5, {"incarnation": 1}, 0),  # ages are only precise to a second
        (30, {"incarnation": 0}, 0),
        (30, {"epoch": EPOCH + 1}, 0),
    ]:
        for is_report_first in (False, True):
            peer = Owner()
            peer.set(ALIVE).heard = NOW - 50
            if is_report_first:
                peer.report_exit(seconds_ago, **changes)
                assert peer.gone_for is None
            peer.set(DEAD, incarnation=1)
            if not is_report_first:
                peer.report_exit(seconds_ago, **changes)
            assert peer.gone_for == gone_for
            assert peer.events() == [PartChanged("x", ())] * bool(gone_for)


def test_the_part_of_a_replaced_process_ages_from_when_that_was_last_heard():
    peer = Owner()
    peer.signals.life_over("without a part", EPOCH, NOW - 50)
    peer.signals.life_over("x", EPOCH, -inf)
    assert peer.gone_for is None
    peer.signals.life_over("x", EPOCH, NOW - 30)
    peer.signals.life_over("x", EPOCH + 1, NOW - 10)
    peer.set(ALIVE, epoch=EPOCH + 2)
    assert peer.gone_for == 30
    peer.store.replace(peer.part, EPOCH + 2, 1, {})
    assert peer.gone_for is None


def test_a_part_is_collected_after_its_time_or_at_a_limit_if_it_awaits_a_handover():
    for awaits, tombstone_for, dropped_elsewhere, seconds in [
        (None, 10_000, False, 1000),
        (False, 10_000, False, 1000),
        (True, 10_000, False, 10_000),
        (True, 100_000, False, RETAINED_FOR),
        (False, 10_000, True, 100),
        (True, 10_000, True, 220),
    ]:
        peer = Owner(part_for=1000, tombstone_for=tombstone_for)
        if awaits is not None:
            peer.departures.awaits_handover = lambda _owner, _now, awaits=awaits: awaits
        peer.set(DEAD)
        if dropped_elsewhere:
            peer.departures.note_dropped_elsewhere("x", NOW + 100)
            peer.departures.note_dropped_elsewhere("x", NOW + 200)
        assert (peer.is_collectable(seconds - 1), peer.is_collectable(seconds)) == (False, True)


def test_a_return_cancels_that_another_peer_has_dropped_the_part():
    peer = Owner()
    peer.departures.note_dropped_elsewhere("x", NOW)
    peer.set(ALIVE)
    peer.set(DEAD)
    assert not peer.is_collectable(200)


def test_nothing_is_remembered_of_an_owner_whose_part_was_dropped():
    peer = Owner()
    peer.departures.note_dropped_elsewhere("x", NOW)
    peer.signals.life_over("x", EPOCH, NOW - 30)
    peer.report_exit(30)
    peer.departures.forget("x")
    peer.set(DEAD)
    assert (peer.gone_for, peer.is_collectable(200)) == (0, False)
