"""Settings that switch off parts of the protocol, so that experiments can run plain SWIM.

Each behaviour is tested with the default setting, and with the part switched off.
"""

from typing import Any

import pytest
from virtual.cores import EPOCH, Bench, Sent, about, address_of

from gossamer.gossip import (
    GossipConfig,
    IsolationChanged,
    MemberFailed,
    MemberSuspected,
    SettingError,
    Status,
)
from gossamer.gossip.messages import Ack, Nack, Ping, PingReq

SWITCHES = ("nacks", "stream_probes", "tell_suspects", "witnesses", "stop_guard", "eager", "rounds")
OTHERS = [f"p{number}" for number in range(12)]


def probing(**options: Any) -> tuple[Bench, str, int]:
    """Return a core that has just sent a ping, with the ping's target and number."""
    bench = Bench(**options)
    bench.meet(*OTHERS)
    names = {address_of(name): name for name in OTHERS}
    while not (pings := bench.sent(Ping)):
        bench.run(0.01)
    sequence = pings[0].packet.messages[0].sequence
    assert isinstance(sequence, int)
    return bench, names[pings[0].address], sequence


@pytest.mark.parametrize("switch", SWITCHES)
def test_a_switch_is_on_by_default_and_takes_truth_values_alone(switch: str) -> None:
    """Each switch accepts only `True` and `False`; the error for anything else names the field."""
    assert getattr(GossipConfig(name="a"), switch) is True
    off: dict[str, Any] = {"name": "a", switch: False}
    assert getattr(GossipConfig(**off), switch) is False
    for bad in (0, 1, "off", None):
        with pytest.raises(SettingError, match=f"{switch} must be true or false") as caught:
            GossipConfig(**{**off, switch: bad})
        assert caught.value.fields == (switch,)


@pytest.mark.parametrize(("limit", "scores"), [(9, [4, 8, 8]), (1, [0, 0, 0])])
def test_local_health_can_be_held_at_its_best(limit: int, scores: list[int]) -> None:
    """With a limit of 1, health never stretches a time; the paper's limit is 9."""
    bench = Bench(awareness_limit=limit)
    seen = []
    for _ in range(3):
        bench.context.health.note(4)
        seen.append(bench.core.health)
    assert seen == scores
    assert bench.context.health.scale(1.0) == scores[-1] + 1


@pytest.mark.parametrize("nacks", [True, False])
def test_without_nacks_a_relay_that_hears_nothing_says_nothing(nacks: bool) -> None:
    """Without `nacks`, a relay sends nothing if it got no answer or does not list the target."""
    bench = Bench(nacks=nacks)
    bench.meet("a", "b")
    bench.hear("a", PingReq(7, "b", EPOCH, address_of("b"), 500))
    bench.hear("a", PingReq(8, "x", EPOCH, address_of("x"), 500))
    bench.run(0.45)
    assert len(bench.sent(Nack)) == 2 * nacks


@pytest.mark.parametrize(("nacks", "score", "silent"), [(True, 3, True), (False, 1, False)])
def test_without_nacks_silence_is_no_more_than_a_failed_probe(
    nacks: bool, score: int, silent: bool
) -> None:
    """With `nacks`, three silent relays mean isolation; without it, only a failed probe."""
    bench, target, _ = probing(nacks=nacks)
    bench.run(1.05)
    assert bench.core.health == score
    assert [event.isolated for event in bench.events(IsolationChanged)] == [True] * silent
    assert (bench.core.members[target].status is Status.SUSPECT) is not silent


@pytest.mark.parametrize("stream_probes", [True, False])
def test_the_probe_over_a_stream_can_be_left_out(stream_probes: bool) -> None:
    """Without `stream_probes`, relays are still asked."""
    bench, _, _ = probing(stream_probes=stream_probes)
    bench.run(0.55)
    assert len(bench.sent(PingReq)) == 3
    assert len(bench.calls("probe")) == stream_probes


@pytest.mark.parametrize("tell", [True, False])
def test_suspects_can_be_left_to_hear_of_it_by_chance(tell: bool) -> None:
    """Without `tell_suspects`, a suspect learns of its accusation only while the rumor spreads."""
    bench = Bench(tell_suspects=tell, suspicion_multiplier=100)
    bench.meet("a", "b", "c")
    accusation = about("a", Status.SUSPECT, accuser="b").encode()
    bench.hear("b", updates=[accusation])
    bench.run(5.0)
    bench.sent()
    bench.hear("a", Ping(77, "me"))
    told = [item for item in bench.sent(Ack) if accusation in item.packet.updates]
    assert len(told) == tell
    pings: list[Sent] = []
    while not pings:
        bench.run(0.1)
        pings = [item for item in bench.sent(Ping) if item.address == address_of("a")]
    assert (accusation in pings[0].packet.updates) is tell


@pytest.mark.parametrize("tell", [True, False])
def test_the_dead_are_told_in_any_case(tell: bool) -> None:
    """A dead member always gets its obituary, as it has no other way back."""
    bench = Bench(tell_suspects=tell)
    bench.meet("a", "b", "c")
    bench.hear("b", updates=[about("a", Status.DEAD).encode()])
    bench.run(5.0)
    bench.sent()
    bench.hear("a", Ping(77, "me"))
    assert about("a", Status.DEAD, accuser="").encode() in bench.sent(Ack)[0].packet.updates


@pytest.mark.parametrize("witnesses", [True, False])
def test_suspects_can_be_left_to_their_turn(witnesses: bool) -> None:
    """In a small mesh, each member that receives a suspicion probes the suspect next.

    Without `witnesses`, none of them does.
    """
    bench = Bench(witnesses=witnesses)
    bench.meet("a", "b", "c")
    bench.hear("b", updates=[about("a", Status.SUSPECT, accuser="b").encode()])
    assert bench.inside.probe_order.hastened == ["a"] * witnesses


@pytest.mark.parametrize(("longest", "waits", "told"), [(6, 24.0, True), (1, 4.0, False)])
def test_a_fixed_time_out_counts_no_accusers(longest: int, waits: float, told: bool) -> None:
    """If the longest time equals the shortest, further accusers neither count nor spread."""
    bench = Bench(suspicion_max_multiplier=longest)
    bench.meet(*OTHERS[:8])
    bench.hear("p1", updates=[about("p0", Status.SUSPECT, accuser="p1").encode()])
    assert bench.inside.membership.suspicions.ends_at("p0") - bench.now == pytest.approx(waits)
    bench.sent()
    second = about("p0", Status.SUSPECT, accuser="p2").encode()
    bench.hear("p2", updates=[second])
    bench.run(0.3)
    assert (second in bench.updates()) is told


@pytest.mark.parametrize(("limit", "isolated"), [(30.0, True), (0.0, False)])
def test_isolation_can_be_left_out(limit: float, isolated: bool) -> None:
    """With `isolation_limit=0`, a peer accuses its target even if no relay answers."""
    bench, target, _ = probing(isolation_limit=limit)
    bench.run(1.05)
    assert bench.core.isolated is isolated
    suspected = [event.member.name for event in bench.events(MemberSuspected)]
    assert suspected == [target] * (not isolated)


@pytest.mark.parametrize("guard", [True, False])
def test_a_peer_that_was_stopped_can_go_on_as_if_it_had_not(guard: bool) -> None:
    """Without `stop_guard`, probes and suspicions that ended during a suspend count."""
    bench = Bench(stop_guard=guard, isolation_limit=0.0)
    bench.meet(*OTHERS)
    bench.hear("p1", updates=[about("p0", Status.SUSPECT, accuser="p1").encode()])
    while not bench.sent(Ping):
        bench.run(0.01)
    bench.events()
    bench.now += 100.0
    bench.core.tick(bench.now)
    assert len(bench.events(MemberFailed)) == (not guard)
    assert bench.counts("lags", "probes_failed") == ((1, 0) if guard else (0, 1))


@pytest.mark.parametrize(
    ("eager", "rounds", "at_once", "in_rounds"),
    [(True, True, True, True), (False, True, False, True), (False, False, False, False)],
)
def test_news_travel_by_the_ways_that_are_left(
    eager: bool, rounds: bool, at_once: bool, in_rounds: bool
) -> None:
    """Updates are sent immediately and in rounds; with both off, only with probes and answers."""
    bench = Bench(eager=eager, rounds=rounds, probe_interval=100.0)
    bench.meet(*OTHERS[:3])  # in a larger mesh, some peers have no children in the tree
    bench.run(5.0)
    bench.sent()
    rumor = about("x").encode()
    bench.hear("p1", updates=[rumor])
    assert (rumor in bench.updates()) is at_once
    bench.run(0.1)
    assert (rumor in bench.updates()) is in_rounds
    bench.hear("p2", Ping(5, "me"))
    assert rumor in bench.sent(Ack)[0].packet.updates
