"""The evidence that declares a member dead without a suspicion, step by step."""

from itertools import product
from typing import Any

import pytest
from virtual.cores import EPOCH, ROOT, SEAL, Bench, about, address_of

from gossamer.gossip import REFUSAL, MemberFailed, MemberReturned, MemberSuspected, Status, encode
from gossamer.gossip.context import ProbeExchange
from gossamer.gossip.membership._probe_results import Evidence
from gossamer.gossip.messages import Ack, Gone, Nack, NotMe, Ping, PingReq, Relayed, StreamAck
from gossamer.gossip.state import decode_member_update

OTHERS = ("a", "b", "c", "d")


class Probing(Bench):
    """A core with one unfinished probe, of `target`."""

    def __init__(self, *names: str, **options: Any) -> None:
        super().__init__(probe_interval=1.0, probe_timeout=0.5, **options)
        self.meet(*(names or OTHERS))
        while not (pings := self.sent(Ping)):
            self.now = max(self.now, self.core.deadline)
            self.core.tick(self.now)
        self.ping = pings[0].told(Ping)
        self.target = self.ping.target
        self.address = address_of(self.target)

    def unreachable(self) -> None:
        """Report that the target's host has no listener on the port."""
        self.core.unreachable(self.address, self.now)

    def relays(self) -> list[str]:
        """Drain the requests to relays, and return the names of the relays."""
        names = {address_of(name): name for name in self.core.members}
        return [names[item.address] for item in self.sent(PingReq)]

    def stream(self) -> ProbeExchange:
        """Return the stream over which the core probes the target."""
        [call] = self.calls("probe")
        assert isinstance(call, ProbeExchange)
        return call

    def status(self) -> Status:
        return self.core.members[self.target].status


def test_the_evidence_of_one_kind_never_suffices() -> None:
    """A death needs a refused datagram, a refused stream and, if a third peer exists, a witness."""
    both = (False, True)
    for datagram, stream, witnesses, alone in product(both, both, (0, 1), both):
        evidence = Evidence(datagram, stream, witnesses)
        assert evidence.suffices(alone=alone) == (datagram and stream and (witnesses or alone))


def test_all_three_together_are_a_definite_death() -> None:
    """With all three kinds of evidence, a member is declared dead without waiting for a timeout.

    The update says that the death is definite, and is sent immediately.
    """
    bench = Probing()
    began = bench.now
    bench.unreachable()
    relays = bench.relays()
    assert len(relays) == 3
    bench.stream().fail(REFUSAL, bench.now)
    bench.hear(relays[0], Gone(bench.ping.sequence))
    [failed] = bench.events(MemberFailed)
    assert (failed.member.name, failed.by, failed.definite) == (bench.target, "me", True)
    assert bench.now == began
    said = [decode_member_update(update) for update in bench.updates()]
    assert [(each.name, each.status, each.definite) for each in said] == [
        (bench.target, Status.DEAD, True)
    ]
    assert bench.counts("probes_unreachable", "probes_definite") == (1, 1)


@pytest.mark.parametrize("missing", ["datagram", "stream", "witness"])
def test_with_one_of_them_missing_it_is_a_suspicion(missing: str) -> None:
    """If one kind of evidence is missing, the member becomes a suspect at the end of the probe."""
    bench = Probing()
    if missing == "datagram":
        bench.run(0.5)
    else:
        bench.unreachable()
    relays = bench.relays()
    stream = bench.stream()
    stream.fail("timeout" if missing == "stream" else REFUSAL, bench.now)
    number = bench.ping.sequence
    answer = Nack(number, ROOT) if missing == "witness" else Gone(number)
    for relay in relays:
        bench.hear(relay, answer)
    assert bench.status() is Status.ALIVE
    bench.run(1.1)
    assert bench.events(MemberSuspected)
    assert not bench.events(MemberFailed)


@pytest.mark.parametrize("answer", ["ack", "relayed", "stream"])
def test_an_answer_outweighs_all_evidence(answer: str) -> None:
    """A member that answers in any way during the probe is alive, whatever the evidence says."""
    bench = Probing()
    bench.unreachable()
    relays = bench.relays()
    stream = bench.stream()
    match answer:
        case "ack":
            bench.hear(bench.target, Ack(bench.ping.sequence, ROOT))
        case "relayed":
            bench.hear(relays[1], Relayed(bench.ping.sequence, ROOT))
        case "stream":
            answered = StreamAck(bench.ping.sequence).items()
            stream.receive(SEAL.seal(encode(answered), EPOCH), bench.now)
    if answer != "stream":
        stream.fail(REFUSAL, bench.now)
    bench.hear(relays[0], Gone(bench.ping.sequence))
    bench.run(0.9)
    assert not bench.events(MemberFailed)
    assert bench.status() is Status.ALIVE


def test_where_nobody_can_be_asked_two_suffice() -> None:
    """In a mesh of two, the refused datagram and the refused stream are enough."""
    bench = Probing("a")
    bench.unreachable()
    assert not bench.relays()
    assert bench.status() is Status.ALIVE
    bench.stream().fail(REFUSAL, bench.now)
    assert bench.status() is Status.DEAD


def test_a_forged_message_only_hurries_the_questions() -> None:
    """Forged ICMP messages cause at most one early probe per member, and no accusation."""
    bench = Probing()
    for _ in range(100):
        for name in OTHERS:
            bench.core.unreachable(address_of(name), bench.now)
        bench.core.unreachable(("192.0.2.1", 1), bench.now)
    pings = {bench.ping.sequence: bench.target}
    pings |= {item.told(Ping).sequence: item.told(Ping).target for item in bench.sent(Ping)}
    assert sorted(pings.values()) == sorted(OTHERS)
    assert len(bench.calls("probe")) == len(OTHERS)
    for sequence, name in pings.items():
        bench.hear(name, Ack(sequence, ROOT))
    bench.run(0.5)
    assert not bench.events(MemberSuspected)
    assert not bench.events(MemberFailed)


def test_a_relay_that_was_forgotten_meanwhile_harms_nobody() -> None:
    """An ICMP message about a relay may arrive after the relay was forgotten."""
    bench = Probing()
    bench.run(0.5)
    first = bench.relays()[0]
    bench.inside.probe_order.remove(first)
    bench.context.table.remove(first)
    bench.core.unreachable(address_of(first), bench.now)
    bench.hear(bench.target, Ack(bench.ping.sequence, ROOT))
    bench.run(1.0)
    assert not bench.events(MemberFailed)


def test_a_relay_passes_on_what_the_targets_host_says() -> None:
    """A relay reports immediately that the target's host has no listener on the port."""
    bench = Bench()
    bench.meet(*OTHERS)
    bench.hear("a", PingReq(77, "b", EPOCH, address_of("b"), 500))
    assert [item.address for item in bench.sent(Ping)] == [address_of("b")]
    bench.core.unreachable(address_of("b"), bench.now)
    [told] = bench.sent(Gone)
    assert told.address == address_of("a")
    assert told.packet.messages == [Gone(77)]
    bench.run(1)
    assert not bench.sent(Nack)  # it has answered already


def test_another_peer_at_the_address_counts_as_its_host() -> None:
    """NOT-ME from the probed address is evidence like ICMP; from another address it is ignored."""
    bench = Probing()
    bench.hear("x", NotMe(bench.ping.sequence), sender=("192.0.2.1", 7940))
    assert bench.counts("probes_unreachable") == (0,)
    bench.hear("x", NotMe(bench.ping.sequence), sender=bench.address)
    assert bench.counts("probes_unreachable") == (1,)


def test_a_not_me_that_nothing_asked_for_begins_nothing() -> None:
    """A NOT-ME without a ping from this peer is ignored, as anybody can replay a recorded ping."""
    bench = Bench()
    bench.meet(*OTHERS)
    bench.calls()
    for number in range(100):
        bench.hear("a", NotMe(number))
        bench.run(0.01)
    assert not bench.calls("heal")
    assert bench.counts("probes_unreachable") == (0,)


def test_a_not_me_after_the_answer_is_no_evidence() -> None:
    """If a member has answered, a later NOT-ME from its address is ignored."""
    bench = Probing()
    bench.hear(bench.target, Ack(bench.ping.sequence, ROOT))
    bench.hear("x", NotMe(bench.ping.sequence), sender=bench.address)
    assert bench.counts("probes_unreachable") == (0,)


def test_only_relays_that_were_asked_are_witnesses() -> None:
    """Only relays of this probe are witnesses, and each one's first answer counts."""
    bench = Probing(*"abcdefgh")
    bench.unreachable()
    relays = bench.relays()
    bench.stream().fail(REFUSAL, bench.now)
    stranger = next(name for name in "abcdefgh" if name not in (*relays, bench.target))
    bench.hear(stranger, Gone(bench.ping.sequence))
    bench.hear(relays[0], Gone(bench.ping.sequence + 1))
    assert bench.status() is Status.ALIVE
    bench.hear(relays[0], Nack(bench.ping.sequence, ROOT))
    bench.hear(relays[0], Gone(bench.ping.sequence))
    assert bench.status() is Status.ALIVE  # its first answer was that it got no reply


def test_a_new_life_is_not_buried_with_the_old_one() -> None:
    """If a later epoch arrives during the probe, the evidence does not apply to the new life."""
    bench = Probing()
    bench.unreachable()
    relays = bench.relays()
    later = about(bench.target, epoch=EPOCH + 1)
    bench.hear("a" if bench.target != "a" else "b", updates=[later.encode()])
    bench.events(MemberReturned)
    bench.stream().fail(REFUSAL, bench.now)
    bench.hear(relays[0], Gone(bench.ping.sequence))
    assert bench.status() is Status.ALIVE
    assert not bench.events(MemberFailed)


def test_a_definite_death_is_passed_on_as_definite() -> None:
    """A forwarded update keeps `definite`; in an exchange, such a death is still a suspicion."""
    bench = Bench()
    bench.meet(*OTHERS)
    dead = about("a", Status.DEAD, definite=True)
    assert decode_member_update(dead.encode()) == dead
    bench.hear("b", updates=[dead.encode()])
    [failed] = bench.events(MemberFailed)
    assert failed.definite
    other = about("c", Status.DEAD, definite=True)
    bench.inside.membership.merge_table([(other, other.encode(), 0)], "b", bench.now)
    assert bench.core.members["c"].status is Status.SUSPECT
    assert not bench.events(MemberFailed)


def test_without_the_setting_nothing_of_it_happens() -> None:
    """With `evidence=False`, only missing answers lead to a suspicion, as in SWIM."""
    bench = Probing(evidence=False)
    bench.unreachable()
    assert not bench.relays()
    bench.run(0.5)
    bench.stream().fail(REFUSAL, bench.now)
    for relay in bench.relays():
        bench.hear(relay, Gone(bench.ping.sequence))
    assert bench.status() is Status.ALIVE
