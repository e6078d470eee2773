"""A probe, step by step, and the effects of each step."""

from typing import Any

import pytest
from virtual.cores import EPOCH, ROOT, SEAL, Bench, about

from gossamer.gossip import (
    IsolationChanged,
    MemberFailed,
    MemberSuspected,
    Status,
    encode,
)
from gossamer.gossip.dissemination import MEMBERSHIP
from gossamer.gossip.messages import (
    Ack,
    Another,
    Message,
    Nack,
    NotMe,
    Ping,
    PingReq,
    Relayed,
    StreamAck,
)

QUIET = {"probe_interval": 1.0, "probe_timeout": 0.5}


class Probing(Bench):
    """A core that probes members, none of which answers by itself."""

    def __init__(self, *names: str, **options: Any) -> None:
        super().__init__(**{**QUIET, **options})
        self.meet(*names)
        self.names = {self.core.members[name].address: name for name in names}

    def until_ping(self) -> tuple[str, Message]:
        """Advance time to the next probe, and return its target and the ping."""
        for _ in range(10_000):
            for item in self.sent(Ping):
                probe = self.inside.prober.probe
                # Other pings compare digests, or notify a suspect.
                if probe is not None and item.packet.messages[0].sequence == probe.sequence:
                    return self.names[item.address], item.packet.messages[0]
            self.now = max(self.now, self.core.deadline)
            self.core.tick(self.now)
        raise AssertionError("no ping")

    def status(self, name: str) -> Status:
        return self.core.members[name].status


def test_a_probe_begins_with_a_ping() -> None:
    """A probe pings only its target, by name and in its present life."""
    bench = Probing("a", "b", "c")
    while not (sent := bench.sent(Ping)):
        bench.run(0.01)
    [ping] = sent
    name = bench.names[ping.address]
    assert ping.told(Ping).target == name
    assert ping.to_epoch == EPOCH
    assert not bench.calls("probe")


def test_an_answer_ends_it() -> None:
    """After an answer in time, no relay and no stream is used, and no member is accused."""
    bench = Probing("a", "b", "c")
    bench.context.health.score = 3
    target, ping = bench.until_ping()
    bench.hear(target, Ack(ping.sequence, ROOT))
    assert bench.core.health == 2
    bench.run(0.9)
    assert not bench.sent(PingReq)
    assert not bench.calls("probe")
    bench.run(1)
    assert not bench.events(MemberSuspected)
    assert bench.counts("probes_failed") == (0,)


@pytest.mark.parametrize("how", ["another source", "late"])
def test_what_is_no_answer(how: str) -> None:
    """An answer from another peer, or after the period, does not prevent the suspicion."""
    bench = Probing("a", "b", "c", "d", "e")
    target, ping = bench.until_ping()
    other = next(name for name in "abcde" if name != target)
    sequence = ping.sequence
    assert isinstance(sequence, int)
    match how:
        case "another source":
            bench.hear(other, Ack(sequence, ROOT))
        case _:
            bench.run(0.6)
            for relay in set("abcde") - {target}:
                bench.hear(relay, Nack(sequence, ROOT))
            bench.run(0.5)
            bench.hear(target, Ack(sequence, ROOT))
    bench.run(0.55)
    for relay in set("abcde") - {target}:
        bench.hear(relay, Nack(sequence, ROOT))
    bench.run(0.55)
    assert [event.member.name for event in bench.events(MemberSuspected)] == [target]


def test_who_speaks_during_a_probe_is_not_accused() -> None:
    """A member that sends any datagram during its probe is alive, even if the answer was lost."""
    bench = Probing("a", "b", "c", "d", "e")
    target, ping = bench.until_ping()
    bench.run(0.9)
    bench.hear(target, Ack(ping.sequence + 1, ROOT))
    bench.run(0.15)
    assert bench.counts("probes_overheard") == (1,)
    assert not bench.core.isolated
    assert not bench.events(MemberSuspected)


def test_who_has_moved_is_not_accused_for_its_old_address() -> None:
    """A probe of an address that the member has left does not count against the member."""
    bench = Probing("a", "b", "c", "d", "e")
    target, _ = bench.until_ping()
    bench.run(0.6)
    other = next(name for name in "abcde" if name != target)
    moved = about(target, incarnation=1, address=("10.9.9.9", 7940))
    bench.hear(other, updates=[moved.encode()])
    bench.run(0.45)
    assert bench.counts("probes_pointless") == (1,)
    assert not bench.events(MemberSuspected)


def test_after_the_timeout_others_are_asked_and_a_stream_tried() -> None:
    """At the timeout, three relays get the rest of the time budget, and one stream is opened."""
    bench = Probing("a", "b", "c", "d", "e")
    target, ping = bench.until_ping()
    began = bench.now
    bench.run(0.499)
    assert not bench.sent(PingReq)
    assert not bench.calls()
    bench.run(0.002)
    requests = bench.sent(PingReq)
    asked = {bench.names[item.address] for item in requests}
    assert len(asked) == len(requests) == 3
    assert target not in asked
    row = bench.core.members[target]
    for item in requests:
        assert item.packet.messages == [
            PingReq(ping.sequence, target, EPOCH, row.address, 500)
        ]  # fmt: skip
    [call] = bench.calls()
    assert (call.purpose, call.address) == ("probe", row.address)
    assert call.deadline == pytest.approx(began + 1.0)


def test_a_relayed_answer_counts() -> None:
    """An answer to a relay counts as an answer, but only if the relay was asked."""
    bench = Probing("a", "b", "c", "d", "e")
    target, ping = bench.until_ping()
    bench.hear("a", Relayed(ping.sequence, ROOT))  # before any relay was asked, so it is ignored
    assert bench.counts("probes_relayed") == (0,)
    bench.run(0.55)
    relays = [bench.names[item.address] for item in bench.sent(PingReq)]
    [bystander] = {"a", "b", "c", "d", "e"} - {target, *relays}
    bench.hear(bystander, Relayed(ping.sequence, ROOT))  # it was not asked
    assert bench.counts("probes_relayed") == (0,)
    bench.hear(relays[0], Relayed(ping.sequence, ROOT))
    bench.run(1)
    assert bench.counts("probes_relayed", "probes_failed") == (1, 0)
    assert bench.status(target) is Status.ALIVE


def test_a_silent_target_is_accused_at_the_end_of_the_period() -> None:
    """If all relays answer that they got no reply, the target is suspected after one period.

    The health of this peer stays good.
    """
    bench = Probing("a", "b", "c", "d", "e")
    target, ping = bench.until_ping()
    bench.run(0.55)
    for item in bench.sent(PingReq):
        bench.hear(bench.names[item.address], Nack(ping.sequence, ROOT))
    assert bench.status(target) is Status.ALIVE
    bench.run(0.5)
    assert bench.status(target) is Status.SUSPECT
    [event] = bench.events(MemberSuspected)
    assert (event.member.name, event.by) == (target, "me")
    assert bench.core.health == 0
    assert not bench.core.isolated
    assert bench.counts("probes_failed", "accusations_withheld") == (1, 0)
    told = [update for item in bench.sent() for update in item.packet.updates]
    assert about(target, Status.SUSPECT, accuser="me").encode() in told


@pytest.mark.parametrize(("nacks", "score"), [(3, 0), (2, 1), (1, 2)])
def test_missing_nacks_tell_against_ourselves(nacks: int, score: int) -> None:
    """Each relay that does not answer makes this peer's own health worse by one."""
    bench = Probing("a", "b", "c", "d", "e")
    _, ping = bench.until_ping()
    bench.run(0.55)
    for item in bench.sent(PingReq)[:nacks]:
        bench.hear(bench.names[item.address], Nack(ping.sequence, ROOT))
        bench.hear(bench.names[item.address], Nack(ping.sequence, ROOT))
    bench.run(0.5)
    assert bench.core.health == score
    assert len(bench.events(MemberSuspected)) == 1


def test_nacks_of_peers_that_were_not_asked_count_for_nothing() -> None:
    """Answers of members that were not asked as relays do not improve this peer's health."""
    bench = Probing("a", "b", "c", "d", "e")
    target, ping = bench.until_ping()
    bench.run(0.55)
    asked = {bench.names[item.address] for item in bench.sent(PingReq)}
    for name in ("x", "y", "z", "w", *(set("abcde") - asked - {target})):
        bench.hear(name, Nack(ping.sequence, ROOT))
    bench.run(0.5)
    assert bench.core.health == 3
    assert bench.core.isolated


def test_silence_all_around_accuses_nobody() -> None:
    """If neither target nor relays answer, the peer reports its isolation and accuses no member."""
    bench = Probing("a", "b", "c", "d", "e")
    bench.until_ping()
    bench.run(1.05)
    assert bench.core.isolated
    assert [event.isolated for event in bench.events(IsolationChanged)] == [True]
    assert bench.counts("accusations_withheld") == (1,)
    assert not bench.events(MemberSuspected)
    assert bench.core.health == 3


def test_without_relays_silence_is_an_accusation() -> None:
    """In a mesh of two there is no relay: the other member is suspected, and health gets worse."""
    bench = Probing("a")
    bench.until_ping()
    bench.run(1.05)
    assert bench.status("a") is Status.SUSPECT
    assert bench.core.health == 1


def test_an_answer_by_stream_alone_accuses_nobody() -> None:
    """A target that answers only over the stream is alive, and counted; health stays the same."""
    bench = Probing("a", "b", "c", "d", "e")
    target, ping = bench.until_ping()
    bench.run(0.55)
    [call] = bench.calls("probe")
    call.outbox.clear()
    call.receive(SEAL.seal(encode([StreamAck.KIND, ping.sequence]), EPOCH), bench.now)
    assert call.finished
    bench.run(0.5)
    assert bench.status(target) is Status.ALIVE
    assert bench.counts("probes_by_stream_only", "probes_failed") == (1, 1)
    assert bench.core.health == 0
    assert not bench.core.isolated


@pytest.mark.parametrize("message", [[Another.KIND], [StreamAck.KIND, 0], [StreamAck.KIND], []])
def test_a_wrong_answer_by_stream_saves_nobody(message: list[object]) -> None:
    """An answer of another peer, or to another probe, does not prevent the suspicion."""
    bench = Probing("a")
    bench.until_ping()
    bench.run(0.55)
    [call] = bench.calls("probe")
    call.receive(SEAL.seal(encode(message), EPOCH), bench.now)
    assert call.finished
    bench.run(0.5)
    assert bench.status("a") is Status.SUSPECT


def test_a_stretched_probe_waits_longer() -> None:
    """Bad health lengthens the timeout, and the relays' time budget with it."""
    bench = Probing("a", "b", "c", "d", "e")
    bench.until_ping()
    bench.context.health.score = 2
    bench.until_ping()  # starts after the first probe failed, which already changed the health
    began = bench.now
    stretch = bench.core.health + 1
    assert stretch >= 3
    while not (requests := bench.sent(PingReq)):
        bench.run(0.01)
    assert bench.now - began == pytest.approx(0.5 * stretch, abs=0.02)
    assert requests[0].told(PingReq).budget == pytest.approx(500 * stretch, abs=2)


# Relaying


def test_a_relay_pings_and_reports() -> None:
    """A relay pings the target in its present life, and reports the answer."""
    bench = Probing("a", "b", probe_interval=500.0, probe_timeout=100.0)
    bench.hear("a", PingReq(77, "b", EPOCH, bench.core.members["b"].address, 500))
    [ping] = bench.sent(Ping)
    assert (bench.names[ping.address], ping.to_epoch) == ("b", EPOCH)
    assert ping.told(Ping).target == "b"
    bench.hear("b", Ack(ping.packet.messages[0].sequence, ROOT))
    [answer] = bench.sent(Relayed)
    assert bench.names[answer.address] == "a"
    assert answer.packet.messages == [Relayed(77, bench.core.root)]
    bench.run(1)
    assert not bench.sent(Nack, Relayed)


def test_a_relay_says_after_four_fifths_that_it_heard_nothing() -> None:
    """A relay without an answer reports this after 80 % of the requested time, and then stops."""
    bench = Probing("a", "b", probe_interval=500.0, probe_timeout=100.0)
    bench.hear("a", PingReq(77, "b", EPOCH, bench.core.members["b"].address, 500))
    [ping] = bench.sent(Ping)
    bench.run(0.399)
    assert not bench.sent(Nack)
    bench.run(0.002)
    [nack] = bench.sent(Nack)
    assert bench.names[nack.address] == "a"
    assert nack.packet.messages == [Nack(77, bench.core.root)]
    bench.hear("b", Ack(ping.packet.messages[0].sequence, ROOT))
    assert not bench.sent(Relayed)


def test_relays_are_bounded() -> None:
    """A relay serves 256 requests at a time; it refuses further ones immediately, counted."""
    bench = Probing("a", "b", probe_interval=500.0, probe_timeout=100.0)
    address = bench.core.members["b"].address
    for number in range(256):
        bench.hear("a", PingReq(number, "b", EPOCH, address, 1000))
    assert bench.counts("refused_relays") == (0,)
    assert len(bench.sent(Ping)) == 256
    bench.hear("a", PingReq(999, "b", EPOCH, address, 1000))
    assert bench.counts("refused_relays") == (1,)
    assert [item.told(Nack).sequence for item in bench.sent()] == [999]
    bench.run(0.81)
    assert len(bench.sent(Nack)) == 256
    bench.hear("a", PingReq(1000, "b", EPOCH, address, 1000))
    assert len(bench.sent(Ping)) == 1


# Being probed


def test_a_ping_is_answered_with_the_digest() -> None:
    """A peer answers pings for its name, or without a name, with its digest."""
    bench = Probing("a")
    for name in ("me", ""):
        bench.hear("a", Ping(5, name))
        [ack] = bench.sent(Ack)
        assert ack.packet.messages == [Ack(5, bench.core.root)]


def test_who_is_accused_is_told_so_first() -> None:
    """The answer to a suspect's ping carries the accusation, so that it can refute."""
    bench = Probing("a", "b")
    accusation = about("a", Status.SUSPECT, accuser="b").encode()
    bench.hear("b", updates=[accusation])
    bench.sent()
    bench.inside.broadcaster.queue(MEMBERSHIP).clear()  # rounds no longer send it
    bench.hear("a", Ping(5, "me"))
    [ack] = bench.sent(Ack)
    assert ack.packet.updates[0] == accusation


def test_a_ping_for_another_is_answered_by_who_is_here() -> None:
    """A ping for another name or life is answered with NOT-ME and this peer's own update."""
    bench = Probing("a")
    bench.hear("a", Ping(5, "predecessor"))
    [answer] = bench.sent(NotMe)
    assert answer.packet.messages == [NotMe(5)]
    assert answer.packet.updates[0] == bench.context.me.update().encode()
    bench.hear("a", Ping(6, "me"), to_epoch=EPOCH - 1)
    assert len(bench.sent(NotMe)) == 1
    assert bench.counts("refused_epoch") == (1,)


# Suspended processes


def test_a_peer_that_was_stopped_accuses_nobody() -> None:
    """A peer that was suspended drops its probe and lowers its own health, accusing no member."""
    bench = Probing("a", "b", "c", "d", "e")
    target, _ = bench.until_ping()
    bench.now += 60
    bench.core.tick(bench.now)
    assert bench.counts("lags", "probes_abandoned", "probes_failed") == (1, 1, 0)
    assert bench.status(target) is Status.ALIVE
    assert bench.core.health == 1


def test_what_was_gathered_before_a_stop_isolates_nobody() -> None:
    """Failed probes from before a suspend do not isolate the peer after it."""
    bench = Probing("a", "b", "c", "d", "e", indirect_probes=0)
    targets = {bench.until_ping()[0] for _ in range(3)}  # two have failed, one is unfinished
    assert len(bench.events(MemberSuspected)) == 2
    bench.now += 60
    bench.core.tick(bench.now)
    while bench.counts("probes_failed") == (2,):
        targets.add(bench.until_ping()[0])
    assert bench.counts("probes_abandoned", "probes_failed") == (1, 3)
    assert len(targets) >= 3
    assert not bench.core.isolated


def test_suspects_get_the_time_that_was_lost() -> None:
    """A suspicion that would have ended while this peer was suspended is extended by that time."""
    bench = Probing("a", "b", "c", "d", "e")
    bench.hear("b", updates=[about("a", Status.SUSPECT, accuser="b").encode()])
    ends = bench.inside.membership.suspicions.ends_at("a")
    bench.now = ends + 100
    bench.core.tick(bench.now)
    assert bench.status("a") is Status.SUSPECT
    assert bench.inside.membership.suspicions.ends_at("a") > bench.now
    assert not bench.events(MemberFailed)


def test_the_dead_are_found_by_a_lone_survivor() -> None:
    """Isolation has a time limit, so a lone survivor declares silent members dead in the end."""
    bench = Probing("a", "b", "c", "d", isolation_limit=10.0)
    for _ in range(300):
        bench.run(1)
        bench.sent()
        bench.calls()
    assert {bench.status(name) for name in "abcd"} == {Status.DEAD}
    assert bench.counts("accusations_withheld")[0] > 0
