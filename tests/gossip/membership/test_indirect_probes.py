"""What a peer answers to a ping, and to a request to ping another member."""

from struct import pack
from unittest.mock import Mock

import pytest
from virtual.cores import EPOCH
from virtual.stage import IPV6_ADDRESS, Datagram, Detector

from gossamer.gossip import Status
from gossamer.gossip.membership import Coordinates, PingResponder, Relays
from gossamer.gossip.messages import Ack, Gone, Nack, Ping, PingFlags, PingReq, Relayed
from gossamer.gossip.state import decode_member_update

ELSEWHERE = ("10.9.9.9", 1)


class Relaying(Detector):
    """Relays pings of `a` to `t`."""

    def __init__(self, **options):
        super().__init__("a", "t", **options)
        self.relays = Relays(self.context, self.broadcaster, self.sequence)
        self.target = self.rows["t"].address

    def request(self, name="t", epoch=EPOCH, address=None):
        request = PingReq(77, name, epoch, address or self.target, 500)
        self.relays.on_ping_req(request, self.rows["a"].address, EPOCH, self.now)
        return self.sent()

    def answer(self, kind):
        """Return the datagram that tells `a` this result."""
        message = Gone(77) if kind is Gone else kind(77, self.context.digest.value)
        return Datagram(self.rows["a"].address, EPOCH, message)


@pytest.mark.parametrize(
    ("event", "evidence", "result"),
    [
        ("ack", True, Relayed),
        ("not me", True, Gone),
        ("not me", False, Nack),
        ("not me from elsewhere", True, Nack),
        ("unreachable", True, Gone),
        ("unreachable", False, Nack),
        ("unreachable elsewhere", True, Nack),
        ("suspended", True, None),
    ],
)
def test_a_request_has_one_result_and_leaves_nothing_behind(event, evidence, result):
    peer = Relaying(evidence=evidence)
    [ping] = peer.request()
    number = ping.message.sequence
    handler = peer.context.pending_acks.handler(number)
    sender = ELSEWHERE if "elsewhere" in event else peer.target
    if event == "ack":
        handler.on_ack(number, "t", EPOCH, peer.now)
    elif event.startswith("not me"):
        assert handler.on_not_me(number, "x", sender, EPOCH, peer.now) == (sender == peer.target)
    elif event.startswith("unreachable"):
        peer.relays.on_unreachable(sender)
    else:
        peer.relays.abandon()
    peer.run(0.39)
    early = peer.sent()
    peer.run(0.02)
    handler.on_ack(number, "t", EPOCH, peer.now)
    assert not handler.on_not_me(number, "x", peer.target, EPOCH, peer.now)

    answers = [peer.answer(result)] if result else []
    assert (early, peer.sent()) == (([], answers) if result is Nack else (answers, []))
    assert len(peer.context.pending_acks) == 0


def test_without_nacks_a_relay_stays_silent():
    peer = Relaying(nacks=False)
    peer.request()
    peer.run(1)
    assert peer.sent() == []


@pytest.mark.parametrize(
    ("definite", "epoch", "result"),
    [(True, EPOCH, Gone), (True, EPOCH + 1, Nack), (False, EPOCH, Nack)],
)
def test_a_dead_target_is_gone_only_if_that_life_died_on_evidence(definite, epoch, result):
    peer = Relaying()
    peer.tell("t", Status.DEAD, definite=definite)
    assert peer.request(epoch=epoch) == [peer.answer(result)]
    assert peer.counts("refused_") == ({"relays": 1} if result is Nack else {})


@pytest.mark.parametrize(
    ("name", "epoch", "address", "is_pinged"),
    [
        ("t", EPOCH, IPV6_ADDRESS, True),
        ("t", EPOCH + 1, IPV6_ADDRESS, False),
        ("stranger", EPOCH, ELSEWHERE, False),
        ("stranger", EPOCH + 1, None, True),
    ],
)
def test_a_relay_pings_only_addresses_of_living_members(name, epoch, address, is_pinged):
    peer = Relaying()
    [datagram] = peer.request(name, epoch, address)
    if is_pinged:
        assert datagram == Datagram(peer.target, epoch, Ping(datagram.message.sequence, name))
    else:
        assert datagram == peer.answer(Nack)


class Responding(Detector):
    """Answers pings; `pingers` are the senders that it reports."""

    def __init__(self):
        super().__init__("a")
        self.paths, self.pingers = Mock(**{"on_ping.return_value": False}), []
        self.responder = PingResponder(
            self.context, self.broadcaster, self.membership, self.paths, Coordinates(self.context)
        )
        self.context.signals.pinged.listen(lambda name, now: self.pingers.append(name))

    def ping(self, source="a", *, target="me", sender=None, epoch=EPOCH, **items):
        sender = sender or self.rows["a"].address
        ping = Ping(5, target, **items)
        self.responder.on_ping(ping, sender, epoch, self.rows.get(source), self.now)
        return self.sent(Ack)


def test_only_pings_by_name_show_that_the_peer_is_reachable():
    peer = Responding()
    ack = Datagram(peer.rows["a"].address, EPOCH, Ack(5, peer.context.digest.value))
    assert peer.ping() == peer.ping("stranger") == peer.ping(target="") == [ack]
    assert peer.pingers == ["a", ""]


def test_a_ping_that_tests_a_path_gets_no_second_answer():
    peer = Responding()
    peer.paths.on_ping.return_value = True
    assert peer.ping() == []


def test_an_ack_says_that_the_peer_has_left_and_that_the_sender_is_suspect():
    peer = Responding()
    peer.tell("a", Status.SUSPECT)
    peer.me.left = True
    [ack] = peer.ping()
    updates = [(update.name, update.status) for update in map(decode_member_update, ack.updates)]
    assert updates == [("me", Status.LEFT), ("a", Status.SUSPECT)]


def test_an_ack_has_the_clock_on_request_and_for_ten_minutes_when_it_was_set():
    peer = Responding()

    def clock_items():
        [ack] = peer.ping(flags=PingFlags.CLOCK)
        return ack.message.clock, ack.message.was_set, ack.message.set_at

    assert clock_items() == (EPOCH, False, None)
    later = EPOCH + 60_000
    peer.context.clock.record("a", EPOCH, peer.now)
    peer.context.clock.read(later / 1000, peer.now)
    assert clock_items() == (later, True, later)
    assert [ack.message.clock for ack in peer.ping()] == [later]
    peer.now += 601
    assert [ack.message.clock for ack in peer.ping()] == [None]
    assert clock_items() == (later + 601_000, False, None)


@pytest.mark.parametrize(
    ("source", "epoch", "is_known"), [("a", EPOCH, True), ("a", EPOCH + 1, False), ("x", 1, False)]
)
def test_only_a_known_process_is_told_its_source_address_and_coordinates(source, epoch, is_known):
    item = pack("<16sIB", b"", 0, 24)
    [ack] = Responding().ping(source, sender=ELSEWHERE, epoch=epoch, coordinates=item)
    assert (ack.address, ack.epoch) == (ELSEWHERE, epoch)
    assert ack.message.source == (ELSEWHERE if is_known else None)
    assert bool(ack.message.coordinates) == is_known
