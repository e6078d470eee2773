"""Before a newcomer gets the name of a member, that member is asked whether it still runs."""

from math import inf
from types import SimpleNamespace

import pytest
from virtual.cores import EPOCH, NOW, about, address_of, converse, gossip
from virtual.stage import Stage, drain

from gossamer.gossip import Status
from gossamer.gossip.context import REFUSAL, SequenceNumbers
from gossamer.gossip.membership import NameClaims, NameVerdict
from gossamer.gossip.state import OWN_TAIL, write_tail

ASKED, LIVES, SILENT = NameVerdict
HOLDER, CLAIMANT = address_of("x"), address_of("the claimant")


class Claim(Stage):
    """A peer that has just asked the member `x`, and sent the first ping."""

    def __init__(self, round_trip=0.0):
        super().__init__()
        sequence = SequenceNumbers(self.context.rng)
        round_trips = SimpleNamespace(patience=lambda _row: round_trip)
        self.claims = NameClaims(self.context, self.broadcaster, sequence, round_trips)
        self.put("x")
        assert self.verdict() is ASKED
        self.run(0)
        self.ping = self.broadcaster.datagrams[0].message
        [self.stream] = drain(self.context.calls)

    def verdict(self, name="x"):
        return self.claims.check_holder(self.table.rows[name], CLAIMANT, self.now)

    def ack(self):
        handler = self.context.pending_acks.handler(self.ping.sequence)
        handler.on_ack(self.ping.sequence, "x", EPOCH, self.now)

    @property
    def is_idle(self):
        return not self.context.pending_acks and self.context.timers.deadline == inf


def test_only_a_later_process_at_another_address_competes_with_a_living_member():
    stage = Stage()
    row = stage.put("x")

    def competes(row, status=Status.ALIVE, born=0, **changes):
        newcomer = {"epoch": EPOCH + 9, "nonce": 1, "address": CLAIMANT} | changes
        tail = write_tail(OWN_TAIL, born=born)
        return NameClaims.compete(row, about("x", status, tail=tail, **newcomer))

    assert competes(row)
    assert competes(row, epoch=EPOCH - 9)  # its clock is behind
    assert competes(row, born=EPOCH)
    assert not competes(row, born=EPOCH - 1)
    assert not competes(None)
    assert not competes(row, nonce=row.nonce)
    assert not competes(row, address=HOLDER)
    assert not competes(row, Status.LEFT)
    assert not competes(stage.put("x", Status.DEAD))


@pytest.mark.parametrize("round_trip", [0.0, 0.5])
def test_a_silent_member_gets_three_pings_and_the_time_for_two_round_trips(round_trip):
    peer = Claim(round_trip)
    for _ in range(3):
        peer.run(0.15)
        [(address, epoch, ping, _)] = peer.sent()
        assert (address, epoch, ping.target, ping.rival) == (HOLDER, EPOCH, "x", CLAIMANT)
    assert peer.stream.deadline == NOW + 0.5 + 2 * round_trip
    peer.run(2 * round_trip)
    assert peer.verdict() is ASKED
    peer.run(0.1)
    assert (peer.verdict(), peer.is_idle) == (SILENT, True)


def test_only_the_ack_of_the_asked_process_counts():
    peer = Claim()
    number = peer.ping.sequence
    for ack in [(number - 1, "x", EPOCH), (number, "y", EPOCH), (number, "x", EPOCH + 1)]:
        peer.claims.on_ack(*ack, peer.now)
    assert peer.verdict() is ASKED
    peer.ack()
    assert (peer.verdict(), peer.is_idle) == (LIVES, True)


def test_a_member_that_only_streams_reach_keeps_its_name():
    peer = Claim()
    converse(peer.stream, gossip("x").accept(peer.me.address, peer.now), peer.now)
    peer.run(1)
    assert peer.verdict() is LIVES


def test_the_wait_ends_early_only_if_both_datagram_and_stream_are_refused():
    def not_me(peer, offset=0, sender=HOLDER):
        is_ours = peer.claims.on_not_me(peer.ping.sequence + offset, "y", sender, EPOCH, peer.now)
        assert is_ours == (offset == 0 and sender == HOLDER)

    for by_datagram, is_refusal in [
        (not_me, True),
        (lambda peer: peer.claims.on_unreachable(HOLDER, peer.now), True),
        (lambda peer: not_me(peer, offset=-1), False),
        (lambda peer: not_me(peer, sender=CLAIMANT), False),
        (lambda peer: peer.claims.on_unreachable(CLAIMANT, peer.now), False),
    ]:
        for reason in (REFUSAL, "timeout"):
            peer = Claim()
            by_datagram(peer)
            assert peer.verdict() is ASKED
            peer.stream.fail(reason, peer.now)
            assert peer.verdict() is (SILENT if is_refusal and reason == REFUSAL else ASKED)


def test_the_first_result_is_reused_for_five_seconds():
    peer = Claim()
    peer.ack()
    peer.stream.fail(REFUSAL, peer.now)
    peer.claims.on_not_me(peer.ping.sequence, "y", HOLDER, EPOCH, peer.now)
    peer.run(4.9)
    assert (peer.verdict(), peer.is_idle) == (LIVES, True)
    peer.run(0.2)
    assert peer.verdict() is ASKED


def test_a_question_about_a_new_epoch_replaces_the_open_one():
    peer = Claim()
    peer.put("x", epoch=EPOCH + 1)
    peer.verdict()
    peer.sent()
    assert len(peer.context.pending_acks) == 3
    peer.run(1)
    assert [datagram.epoch for datagram in peer.sent()] == [EPOCH + 1] * 3


def test_open_questions_are_bounded_and_dropped_after_a_suspension():
    peer = Claim()
    for number in range(70):
        peer.verdict(peer.put(f"m{number}").name)
    assert (len(peer.claims), len(peer.context.pending_acks)) == (64, 3 * 64)
    peer.claims.abandon()
    assert (len(peer.claims), peer.is_idle) == (0, True)
