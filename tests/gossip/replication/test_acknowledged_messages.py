"""When write acks and forwarded heartbeats are sent again, and what they leave behind."""

from math import inf

from virtual.cores import EPOCH, NOW, address_of
from virtual.stage import Stage

from gossamer.gossip.context import SequenceNumbers
from gossamer.gossip.messages import Renew
from gossamer.gossip.replication import HeartbeatForwarder, LocalState, WriteAcks


class Forwarder(Stage):
    def __init__(self, round_trip=0.0):
        super().__init__()
        sequence = SequenceNumbers(self.context.rng)
        self.forwarder = HeartbeatForwarder(
            self.context, self.broadcaster, sequence, round_trip=lambda _row: round_trip
        )
        self.put("x")

    def forward(self, mark, within=0.0, owner="x"):
        self.forwarder.pass_on(owner, mark, within, self.now)

    def marks(self, seconds):
        """Advance the clock; acknowledge the datagrams that have left, and return their marks."""
        self.run(seconds)
        renewals = [datagram.message for datagram in self.sent()]
        for renewal in renewals:
            handler = self.context.pending_acks.handler(renewal.sequence)
            handler.on_ack(renewal.sequence, "x", EPOCH, self.now)
        return [b"".join(renewal.marks) for renewal in renewals]


def test_a_heartbeat_waits_only_after_a_datagram_and_never_at_a_leaving_peer():
    peer = Forwarder()
    peer.forward(b"a", 0.2)
    assert peer.marks(0) == [b"a"]
    for mark in (b"b", b"c"):
        peer.forward(mark, 0.2)
    assert (peer.marks(0.19), len(peer.forwarder), len(peer.context.timers)) == ([], 1, 2)
    assert peer.marks(0.02) == [b"bc"]
    peer.forward(b"d", 0.2)
    peer.forwarder.flush_all(peer.now)
    assert peer.marks(0) == [b"d"]
    peer.me.left = True
    peer.forward(b"e", 0.2)
    assert peer.marks(0) == [b"e"]
    assert (peer.marks(5), len(peer.forwarder), len(peer.context.pending_acks)) == ([], 0, 0)


def test_a_renewal_is_repeated_after_half_a_probe_timeout_or_the_round_trip_to_its_owner():
    for round_trip, interval in [(0.0, 0.25), (1.0, 1.0)]:
        peer = Forwarder(round_trip)
        peer.forward(b"a")
        peer.forward(b"b", owner="unknown")
        peer.run(interval - 0.01)
        [(_, _, renewal, _)] = peer.sent()
        peer.forwarder.on_ack(renewal.sequence, "another", EPOCH, peer.now)
        peer.forwarder.on_ack(renewal.sequence - 1, "x", EPOCH, peer.now)
        assert not peer.forwarder.on_not_me(renewal.sequence, "y", address_of("x"), EPOCH, NOW)
        peer.run(0.02)
        assert (len(peer.forwarder), peer.marks(0)) == (1, [b"a"])
        assert peer.counters["renewals_unanswered"] == 1


def test_an_owner_renews_nothing_for_another_epoch_or_once_it_has_given_up_its_name():
    for epoch, has_left, is_aside in [
        (EPOCH - 1, False, False),
        (EPOCH, True, False),
        (EPOCH, False, True),
    ]:
        peer = Forwarder()
        peer.me.left, peer.me.aside = has_left, is_aside
        peer.forwarder.on_renew(Renew(1, (b"a",)), "x", address_of("x"), epoch)
        assert (peer.events(), peer.sent()) == ([], [])


def test_each_round_asks_one_member_more_than_are_missing_and_no_holder():
    peer = Stage()
    own = LocalState(peer.context, peer.broadcaster, overtaken=lambda epoch, now: None)
    write_acks = WriteAcks(peer.context, peer.broadcaster, own)
    names = {peer.put(name).address: name for name in "abcdefg"}
    write_ack = write_acks.ask(5, NOW)
    for missing in range(5, 0, -1):
        for _ in range(5):
            requests = peer.sent()
            asked = {names[request.address] for request in requests}
            assert len(requests) == len(asked - write_ack.holders.keys()) == missing + 1
            peer.run(0.0501)
        write_acks.on_reply(requests[0].message.sequence, min(asked))
        peer.sent()
        assert len(write_acks) == (missing > 1)
        peer.run(0.0501)
    assert (write_ack.complete, peer.context.timers.deadline) == (True, inf)
