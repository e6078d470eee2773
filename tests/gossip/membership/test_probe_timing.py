"""The prober alone: the times of a probe's steps, its measurements, and what it leaves behind."""

from math import inf
from struct import pack
from unittest.mock import Mock, call

import pytest
from virtual.cores import EPOCH, ROOT, SEAL
from virtual.stage import IPV6_ADDRESS, UNREACHED, Detector, members_of, zone_of

from gossamer.gossip import REFUSAL, ConditionChanged, Status, encode
from gossamer.gossip.membership import Coordinates, Prober
from gossamer.gossip.messages import Ack, Ping, PingFlags, PingReq, StreamAck
from gossamer.gossip.state import decode_member_update

HOST = "10.9.9.9"


class Probing(Detector):
    """A prober whose members answer only when the test says so; it samples none by default."""

    def __init__(self, *names, witnesses=False, **options):
        super().__init__(*(names or "tabcd"), witnesses=witnesses, **options)
        self.paths, self.doubts, self.coordinates = Mock(), Mock(), Coordinates(self.context)
        self.prober = Prober(
            self.context, self.broadcaster, self.membership, self.order, self.paths,
            self.sequence, self.coordinates, self.doubts,
        )  # fmt: skip

    def probe(self, name=None):
        """Run until the next regular probe, and return it; `name` starts the prober with it."""
        if name is not None:
            self.order.hasten(name)
            self.prober.start(self.now)
        before = self.prober.probe
        for _ in range(50):
            self.run(self.context.timers.deadline - self.now)
            if self.prober.probe not in (None, before):
                return self.prober.probe
        raise AssertionError("no probe")

    def extra_probe(self, name):
        """Start a probe out of turn, by a closed port that no probe has asked."""
        self.unreachable(name)
        return self.open[name]

    @property
    def open(self):
        return {probe.target: probe for probe in self.prober.under_way}

    def ack(self, probe, source=None, **items):
        source, number = source or probe.target, probe.sequence
        self.prober.measure(Ack(number, ROOT, **items), source, self.now)
        if handler := self.context.pending_acks.handler(number):
            handler.on_ack(number, source, EPOCH, self.now)

    def unreachable(self, name):
        self.prober.on_unreachable(self.rows[name].address, self.now)

    def requests(self, probe):
        """Drain the datagrams; return the milliseconds that each relay of a probe was given."""
        names = {row.address: name for name, row in self.rows.items()}
        return {
            names[request.address]: request.message.budget
            for request in self.sent(PingReq)
            if request.message.sequence == probe.sequence
        }

    def streams(self, probe):
        return [stream for stream in self.context.calls if stream.address == probe.address]

    def nack(self, probe):
        for name in probe.relays:
            self.prober.on_nack(probe.sequence, name)

    def round_trips(self):
        [metric] = self.prober.metrics()
        return metric.value.count, round(metric.value.sum, 3)


# Times


@pytest.mark.parametrize(
    ("health", "round_trip", "timeout", "lasts"),
    [(0, 0.01, 0.5, 1), (2, 0.01, 1.5, 3), (0, 0.8, 1, 3), (0, 0.32, 0.5, 1.3), (3, 0.4, 2, 4)],
)
def test_poor_health_and_a_long_path_extend_both_steps(health, round_trip, timeout, lasts):
    peer = Probing("far-0", *"abcd")
    peer.context.health.note(health)
    peer.measure("far-0", round_trip)
    probe = peer.probe("far-0")
    peer.run(timeout - 0.01)
    assert (peer.requests(probe), peer.streams(probe)) == ({}, [])
    peer.run(0.02)
    budget = pytest.approx(1000 * (lasts - timeout), abs=1)
    assert list(peer.requests(probe).values()) == [budget] * 3
    peer.nack(probe)
    peer.run(lasts - timeout - 0.02)
    assert peer.rows["far-0"].status is Status.ALIVE
    peer.run(0.02)
    assert peer.rows["far-0"].status is Status.SUSPECT


@pytest.mark.parametrize(
    ("lag", "stop_guard", "left"), [(0.02, True, 0.48), (0.4, True, 0.5), (0.4, False, 0.1)]
)
def test_relays_get_their_whole_time_after_a_lag(lag, stop_guard, left):
    peer = Probing(stop_guard=stop_guard)
    probe = peer.probe("t")
    peer.now += 0.5 + lag
    peer.context.timers.run(peer.now)
    assert list(peer.requests(probe).values()) == [pytest.approx(1000 * left, abs=1)] * 3
    assert probe.ends_at == pytest.approx(peer.now + left)


@pytest.mark.parametrize(
    ("to_target", "to_relay", "asked_at", "lasts", "budget"),
    [
        (0.01, 0.8, 0.5, 2.5, 1250),  # to the relay and onward, each 1 s with the margin
        (1.6, 0.8, 2, 6, 3750),  # the stream takes longest
        (2.4, 0.4, 3, 9, 6000),
    ],
)
def test_a_far_relay_gets_time_for_both_ways_and_sends_its_nack_in_time(
    to_target, to_relay, asked_at, lasts, budget
):
    peer = Probing("east-0", "west-0")
    peer.measure("east-0", to_target)
    peer.measure("west-0", to_relay)
    probe = peer.probe("east-0")
    peer.prober.stop()
    peer.run(asked_at + 0.01)
    assert peer.requests(probe) == {"west-0": pytest.approx(budget, abs=1)}
    assert probe.ends_at - probe.began_at == pytest.approx(lasts)


def test_a_late_substitute_relay_gets_the_time_of_the_longer_way():
    peer = Probing("east-0", "west-0", "west-1", indirect_probes=1)
    peer.measure("east-0", 1.6)
    peer.measure("west-0", 0.8)
    probe = peer.probe("east-0")
    peer.prober.stop()
    peer.run(5)
    peer.unreachable(*peer.requests(probe))
    assert probe.ends_at == pytest.approx(peer.now + 1 + 2)


def test_an_answer_after_the_period_ends_a_long_probe_at_once():
    peer = Probing("far-0", *"abcd")
    peer.measure("far-0", 0.8)
    probe = peer.probe("far-0")
    peer.run(1.5)
    peer.ack(probe)
    assert peer.doubts.mock_calls == [call.probed(peer.rows["far-0"], peer.now, answered=True)]
    assert "far-0" not in peer.open


def test_an_answered_probe_ends_with_its_period_however_long_the_path():
    peer = Probing("far-0", *"abcd")
    peer.measure("far-0", 0.8)
    peer.ack(peer.probe("far-0"))
    peer.probe()
    assert "far-0" not in peer.open


def test_poor_health_does_not_extend_an_extra_probe():
    peer = Probing()
    peer.context.health.note(3)
    probe = peer.extra_probe("t")
    assert (probe.in_turn, probe.drawn) == (False, False)
    assert peer.sent(Ping)[0].message.coordinates == b""
    peer.run(0.51)
    assert len(peer.streams(probe)) == 1
    peer.run(0.5)
    assert (peer.open, len(peer.context.pending_acks)) == ({}, 0)
    assert peer.doubts.mock_calls == []


# Periods


def test_starting_twice_keeps_one_probe_per_period_and_stopping_ends_them():
    peer = Probing()
    peer.prober.stop()
    peer.prober.start(peer.now)
    peer.ack(first := peer.probe("t"))
    peer.ack(second := peer.probe())
    assert second.began_at - first.began_at == pytest.approx(1)
    assert (second.in_turn, second.drawn) == (True, True)
    assert peer.paths.period.call_count == 2
    peer.prober.stop()
    assert peer.context.timers.deadline == inf


def test_each_period_does_the_housekeeping_even_of_a_peer_that_stands_aside():
    peer = Probing(left_for=2.0)
    peer.tell("a", Status.LEFT)
    peer.me.aside = True
    peer.miss(3)
    peer.prober.start(peer.now)
    peer.run(6)
    assert "a" not in peer.rows
    assert len(peer.events(ConditionChanged)) == 1  # the loss has expired
    assert (peer.sent(), peer.paths.mock_calls) == ([], [])


def test_a_probe_is_judged_once_even_if_no_other_follows():
    peer = Probing()
    peer.ack(peer.probe("t"))
    peer.me.aside = True
    peer.run(3)
    assert (peer.doubts.probed.call_count, peer.prober.probe) == (1, None)


@pytest.mark.parametrize("reason", [None, "new", "loss", "suspect"])
def test_probes_leave_the_zone_while_the_peer_is_new_or_members_are_missing(reason):
    peer = Probing(*members_of(home=11, far=12), me="home-me", suspicion_multiplier=40)
    peer.coordinates.is_new = reason == "new"
    if reason == "suspect":
        peer.tell("far-0", Status.SUSPECT)
    peer.prober.start(peer.now)
    zones = []
    for _ in range(32):
        if reason == "loss":
            peer.miss(1)
        peer.ack(probe := peer.probe())
        zones.append(zone_of(probe.target))
    leaves = [part.count("far") > 5 for part in (zones[:16], zones[16:])]
    assert leaves == [reason is not None, reason in ("loss", "suspect")]


def test_members_of_another_ip_version_are_never_pinged_and_cost_no_period():
    peer = Probing("t", probe_schedule=False)
    peer.add("foreign", address=IPV6_ADDRESS)
    peer.unreachable("foreign")
    peer.prober.start(peer.now)
    probes = []
    for _ in range(2):
        peer.ack(probe := peer.probe())
        probes.append(probe)
    assert {datagram.message.target for datagram in peer.sent()} == {"t"}
    assert probes[1].began_at - probes[0].began_at == pytest.approx(1)


def test_a_member_of_another_ip_version_takes_no_turn_from_the_others():
    peer = Probing()
    peer.add("foreign", address=IPV6_ADDRESS)
    assert peer.probe("t").target == "t"
    assert peer.order.left_in_round == len(peer.rows)


@pytest.mark.parametrize("fate", ["dead", "forgotten"])
def test_a_member_that_is_gone_before_its_extra_probe_is_not_pinged(fate):
    peer = Probing("t")
    for name in "abcde":
        peer.add(name, address=(HOST, 1))
    peer.unreachable("a")
    assert [ping.message.target for ping in peer.sent(Ping)] == list("abcd")
    peer.tell("e", Status.DEAD)
    if fate == "forgotten":
        peer.forget("e")
    peer.run(1.1)
    assert peer.sent(Ping) == []


@pytest.mark.parametrize("fate", ["dead", "forgotten", "restarted"])
def test_a_target_that_ends_during_its_probe_costs_no_relay_and_no_doubt(fate):
    peer = Probing()
    probe = peer.probe("t")
    if fate == "restarted":
        peer.tell("t", Status.ALIVE, epoch=EPOCH + 1)
    else:
        peer.tell("t", Status.DEAD)
    if fate == "forgotten":
        peer.forget("t")
    peer.run(1.1)
    if fate != "restarted":
        assert peer.requests(probe) == {}
    if fate != "dead":
        assert peer.doubts.mock_calls == []


def test_a_ping_tells_a_suspect_of_the_accusation():
    peer = Probing()
    peer.tell("t", Status.SUSPECT)
    peer.probe("t")
    [ping] = peer.sent(Ping)
    assert [decode_member_update(update).status for update in ping.updates] == [Status.SUSPECT]


def test_a_suspended_prober_forgets_all_that_it_had_asked():
    peer = Probing()
    for name in "ab":
        peer.context.isolation.note(name, False, peer.now)
        peer.add(f"{name}-queued", address=(HOST, 1))
    for name in "xyz":
        peer.add(name, address=(HOST, 1))
    probe = peer.probe("t")
    peer.unreachable("x")
    peer.miss(1)
    peer.prober.stop()

    peer.prober.abandon(peer.now)

    assert (peer.open, peer.prober.probe, len(peer.context.pending_acks)) == ({}, None, 0)
    assert (peer.counts("probes_"), peer.context.answers.share) == ({"abandoned": 1}, 1)
    peer.paths.abandon.assert_called_once()
    peer.ack(probe)
    assert peer.round_trips() == (0, 0)
    peer.context.isolation.note("c", False, peer.now)
    assert not peer.context.isolation.isolated
    peer.sent()
    peer.ack(peer.probe())
    peer.prober.stop()
    peer.run(1.1)
    assert len(peer.sent()) == 1
    assert peer.context.calls == []


# Answers


def test_only_the_first_ack_of_the_target_is_measured_and_counted():
    peer = Probing()
    peer.context.health.note(3)
    answered = peer.record("answered")
    probe = peer.probe("t")
    for source in "attta":
        peer.run(0.05)
        peer.ack(probe, source)
    peer.probe()
    peer.ack(probe)
    assert peer.round_trips() == (1, 0.1)
    assert peer.rows["t"].rtt == pytest.approx(0.1)
    assert ([name for name, _ in answered], peer.context.health.score) == (["t"], 2)


@pytest.mark.parametrize(("source", "expected"), [("t", (1, 1.5)), ("a", (0, 0))])
def test_an_ack_after_the_verdict_still_measures_the_path(source, expected):
    peer = Probing()
    probe = peer.probe("t")
    peer.run(1.5)
    place = pack("<3f2eII", 0, 0, 0, 0.001, 0.1, 0, 0)
    for _ in range(2):
        peer.ack(probe, source, clock=EPOCH, coordinates=place)
    assert peer.round_trips() == expected
    assert peer.context.clock.is_alone
    assert peer.coordinates.of("t") is None


def test_an_ack_in_time_brings_the_coordinate_that_the_ping_asked_for():
    peer = Probing()
    probe = peer.probe("t")
    assert peer.sent(Ping)[0].message.coordinates
    peer.ack(probe, coordinates=pack("<3f2eII", 0.5, 0, 0, 0.001, 0.1, 0, 0))
    assert peer.coordinates.of("t").vec == (0.5, 0, 0)


def test_the_ack_of_a_forgotten_member_measures_nothing():
    peer = Probing()
    probe = peer.probe("t")
    peer.forget("t")
    peer.ack(probe)
    assert peer.round_trips() == (0, 0)


def test_an_answer_ends_an_extra_probe():
    peer = Probing()
    peer.ack(probe := peer.extra_probe("t"))
    assert (peer.open, len(peer.context.pending_acks)) == ({}, 0)
    peer.run(2)
    assert (peer.streams(probe), peer.paths.mock_calls) == ([], [])


@pytest.mark.parametrize("way", ["datagram", "stream", "relay"])
def test_only_a_direct_answer_clears_the_path_of_doubt(way):
    peer = Probing()
    probe = peer.probe("t")
    peer.run(0.6)
    [stream] = peer.streams(probe)
    match way:
        case "datagram":
            peer.ack(probe)
            stream.fail("timeout", peer.now)
        case "stream":
            stream.receive(SEAL.seal(encode(StreamAck(probe.sequence).items()), EPOCH), peer.now)
        case "relay":
            peer.prober.on_relayed(probe.sequence, next(iter(probe.relays)), peer.now)
            stream.fail("timeout", peer.now)
    assert peer.doubts.mock_calls == []
    peer.probe()
    assert peer.doubts.mock_calls == [
        call.probed(peer.rows["t"], peer.now, answered=way != "relay")
    ]
    assert peer.rows["t"].status is Status.ALIVE


def test_the_relay_that_reached_a_member_is_asked_first_next_time():
    peer = Probing()
    probe = peer.probe("t")
    peer.run(0.6)
    *others, relay = peer.requests(probe)
    [bystander] = set("abcd") - {relay, *others}
    for name in (bystander, relay):
        peer.prober.on_relayed(probe.sequence, name, peer.now)
    assert peer.counts("probes_") == {"relayed": 1}
    peer.ack(peer.probe())
    probe = peer.probe("t")
    peer.rows[bystander].heard = peer.now
    peer.run(0.6)
    assert list(peer.requests(probe))[:2] == [relay, bystander]


def test_answers_to_no_open_probe_are_ignored():
    peer = Probing()
    peer.prober.on_relayed(1, "a", peer.now)
    peer.prober.on_nack(1, "a")
    peer.prober.on_gone(1, "a", peer.now)
    assert not peer.prober.on_not_me(1, "a", peer.rows["a"].address, EPOCH, peer.now)
    assert peer.counts("probes_") == {}


# Clocks


def test_probes_ask_for_clocks_until_the_time_is_known_and_then_one_in_eight():
    peer = Probing()
    heard = peer.record("clock_heard")
    peer.prober.start(peer.now)
    asked = []
    for number in range(1, 18):
        probe = peer.probe()
        if peer.sent(Ping)[-1].message.flags & PingFlags.CLOCK:
            asked.append(number)
        peer.ack(probe, clock=peer.context.clock.wall(peer.now) if number in asked else None)
    assert (asked, len(heard)) == ([1, 2, 8, 16], 4)
    peer.context.signals.accused(peer.me.update(), peer.now)  # its machine may have been paused
    peer.probe()
    assert peer.sent(Ping)[-1].message.flags & PingFlags.CLOCK


def test_a_clock_is_taken_as_read_halfway_through_the_round_trip():
    peer = Probing()
    probe = peer.probe("t")
    peer.run(0.4)
    clock = peer.context.clock
    peer.ack(probe, clock=clock.wall(peer.now))
    assert clock.offset_of("t") - clock.offset == pytest.approx(0.2, abs=0.002)


@pytest.mark.parametrize(("jump", "extra_probes"), [(0, 0), (-60_000, 3)])
def test_a_clock_that_was_set_makes_the_peer_read_more_clocks_at_once(jump, extra_probes):
    peer = Probing(*"tabc", witnesses=True)
    clock = peer.context.clock
    for name in "tabc":
        clock.record(name, clock.wall(peer.now), peer.now)
    probe = peer.probe("t")
    peer.sent()
    peer.ack(probe, clock=clock.wall(peer.now) + jump, was_set=bool(jump))
    assert [ping.message.flags for ping in peer.sent(Ping)] == [PingFlags.CLOCK] * extra_probes


@pytest.mark.parametrize(
    ("was_set", "set_after", "catches_up"), [(False, 1, True), (True, 1, False), (True, -1, True)]
)
def test_a_clock_that_jumps_ahead_shows_a_pause_unless_it_was_set_since_its_last_reading(
    was_set, set_after, catches_up
):
    peer = Probing("t")
    clock = peer.context.clock
    clock.record("t", EPOCH, peer.now)
    probe = peer.probe("t")
    ahead = clock.wall(peer.now) + 60_000
    peer.ack(probe, clock=ahead, was_set=was_set, set_at=EPOCH + set_after)
    assert (clock.last_catch_up is not None) == catches_up


# Refusals


@pytest.mark.parametrize("sign", ["closed port", "another peer"])
@pytest.mark.parametrize("state", ["waiting", "answered", "unreached", "no evidence"])
def test_a_refused_ping_skips_the_timeout_once(sign, state):
    peer = Probing(evidence=state != "no evidence")
    if state == "unreached":
        peer.tell("t", Status.ALIVE, tail=UNREACHED)
    probe = peer.probe("t")
    if state == "answered":
        peer.ack(probe)
    assert not peer.prober.on_not_me(probe.sequence, "x", (HOST, 1), EPOCH, peer.now)
    for _ in range(2):
        if sign == "closed port":
            peer.unreachable("t")
        else:
            assert peer.prober.on_not_me(probe.sequence, "x", probe.address, EPOCH, peer.now)
    counts = len(peer.requests(probe)), len(peer.streams(probe)), peer.counts("probes_")
    # A port that closes after the answer is news, and gets a probe of its own.
    is_news = (sign, state) == ("closed port", "answered")
    otherwise = (0, 1, {"unreachable": 1}) if is_news else (0, 0, {})
    assert counts == ((3, 1, {"unreachable": 1}) if state == "waiting" else otherwise)
    assert (peer.context.answers.share < 1) == (state == "waiting")
    peer.run(0.6)
    assert len(peer.streams(probe)) == (state != "answered" or is_news)


def test_a_refusal_leads_to_probes_of_other_members():
    peer = Probing("t", "a", "b", witnesses=True)
    peer.probe("t")
    peer.unreachable("t")
    assert sorted(ping.message.target for ping in peer.sent(Ping)) == ["a", "b", "t"]


def test_a_member_whose_port_is_closed_is_no_relay_for_others():
    peer = Probing("t", "a", "b")
    probe = peer.probe("t")
    peer.extra_probe("a")
    peer.unreachable("a")
    peer.run(0.6)
    assert list(peer.requests(probe)) == ["b"]


def test_a_relay_whose_port_is_closed_is_replaced_probed_and_avoided():
    peer = Probing()
    probe = peer.probe("t")
    peer.run(0.6)
    lost, *others = peer.requests(probe)
    peer.unreachable(lost)
    [spare] = set("abcd") - {lost, *others}
    assert list(peer.requests(probe)) == [spare]
    assert sorted(peer.open) == [lost, "t"]
    peer.nack(probe)
    peer.run(0.41)
    assert peer.context.health.score == 0
    probe = peer.open.get(spare) or peer.extra_probe(spare)
    peer.unreachable(spare)
    assert sorted(peer.requests(probe)) == sorted(others)


def test_closed_ports_of_the_target_and_all_relays_mean_a_local_firewall():
    peer = Probing("t", "a", "b")
    peer.probe("t")
    peer.run(0.1)
    for name in "tab":
        peer.unreachable(name)
    peer.run(0.91)
    assert peer.context.health.score == 1


@pytest.mark.parametrize("last", ["stream", "witness"])
def test_the_last_piece_of_evidence_ends_the_probe(last):
    peer = Probing()
    probe = peer.probe("t")
    peer.unreachable("t")
    doubter, witness, _ = peer.requests(probe)
    [bystander] = set("abcd") - probe.relays.keys()
    peer.prober.on_nack(probe.sequence, doubter)
    for name in (doubter, bystander):
        peer.prober.on_gone(probe.sequence, name, peer.now)
    steps = [
        lambda: peer.streams(probe)[0].fail(REFUSAL, peer.now),
        lambda: peer.prober.on_gone(probe.sequence, witness, peer.now),
    ]
    for step in steps if last == "witness" else reversed(steps):
        assert peer.rows["t"].status is Status.ALIVE
        step()
    assert peer.rows["t"].definite
    assert (peer.open, peer.prober.probe) == ({}, None)


def test_evidence_after_an_answer_declares_nobody_dead():
    peer = Probing("t")
    probe = peer.probe("t")
    peer.unreachable("t")
    peer.ack(probe)
    peer.streams(probe)[0].fail(REFUSAL, peer.now)
    assert peer.rows["t"].status is Status.ALIVE


def test_only_relays_that_were_asked_count_as_working_and_a_witness_is_one():
    peer = Probing()
    probe = peer.probe("t")
    peer.run(0.6)
    witness, *_ = peer.requests(probe)
    peer.prober.on_gone(probe.sequence, witness, peer.now)
    peer.prober.on_nack(probe.sequence, "stranger")
    peer.run(0.5)
    assert peer.context.health.score == 2


@pytest.mark.parametrize("reason", ["late", "no evidence"])
def test_a_refused_stream_that_cannot_count_changes_nothing(reason):
    peer = Probing(evidence=reason != "no evidence")
    probe = peer.extra_probe("t") if reason == "late" else peer.probe("t")
    peer.run(1.1 if reason == "late" else 0.6)
    peer.sent()
    peer.streams(probe)[0].fail(REFUSAL, peer.now)
    assert (peer.sent(), peer.context.answers.share) == ([], 1)


def test_a_stream_that_times_out_is_no_refusal():
    peer = Probing("t")
    probe = peer.probe("t")
    peer.unreachable("t")
    peer.streams(probe)[0].fail("timeout", peer.now)
    assert peer.rows["t"].status is Status.ALIVE


def test_without_the_setting_no_stream_is_tried():
    peer = Probing(stream_probes=False)
    peer.probe("t")
    peer.run(0.6)
    assert peer.context.calls == []


@pytest.mark.parametrize(("ports", "is_dead"), [((1, 2), True), ((1, 9), False)])
def test_closed_ports_of_members_make_a_refused_stream_to_their_host_evidence(ports, is_dead):
    peer = Probing("a", "b")
    for port, name in enumerate("txy"):
        peer.add(name, address=(HOST, 1 + (port + 2) % 3))
    probe = peer.probe("t")
    for port in ports:
        peer.prober.on_unreachable((HOST, port), peer.now)
    peer.run(0.6)
    peer.streams(probe)[0].fail(REFUSAL, peer.now)
    peer.nack(probe)
    peer.run(0.5)
    assert peer.rows["t"].status is (Status.DEAD if is_dead else Status.SUSPECT)


def test_closed_ports_that_no_probe_asked_are_looked_up_ten_times_a_second():
    peer = Probing()
    peer.prober.on_unreachable((HOST, 1), peer.now)  # no member's, so it costs no lookup
    for name, pause in (("a", 0), ("b", 0.09), ("c", 0.02)):
        peer.run(pause)
        peer.unreachable(name)
    assert list(peer.open) == ["a", "c"]


@pytest.mark.parametrize("role", ["target", "relay"])
def test_a_closed_port_that_a_probe_asked_costs_no_lookup(role):
    peer = Probing()
    probe = peer.probe("t")
    peer.run(0.6)
    [bystander] = set("abcd") - probe.relays.keys()
    peer.unreachable("t" if role == "target" else next(iter(probe.relays)))
    peer.ack(probe)
    peer.unreachable(bystander)
    assert bystander in peer.open


def test_a_closed_port_starts_no_probe_of_dead_or_unreached_members_there():
    peer = Probing("t")
    for name in "abcde":
        peer.add(name, address=(HOST, 1), status=Status.DEAD)
    peer.add("unreached", address=(HOST, 1), tail=UNREACHED)
    peer.add("alive", address=(HOST, 1))
    peer.unreachable("alive")
    assert list(peer.open) == ["alive"]


@pytest.mark.parametrize(
    ("missing", "accuser", "relays"), [(0, "", 0), (3, "", 3), (3, "a", 3), (3, "me", 0)]
)
def test_an_extra_probe_asks_relays_only_if_it_may_add_an_accusation(missing, accuser, relays):
    peer = Probing()
    peer.miss(missing)
    if accuser:
        peer.tell("t", Status.SUSPECT, accuser)
    probe = peer.extra_probe("t")
    peer.run(0.6)
    assert len(peer.requests(probe)) == relays


@pytest.mark.parametrize("is_sampled", [False, True])
def test_an_open_probe_takes_over_the_purposes_of_further_ones(is_sampled):
    peer = Probing("far-0", "far-1", "home-0", me="home-me", witnesses=True)
    probe = peer.extra_probe("far-1")
    peer.tell("far-0", Status.SUSPECT, "home-me")
    if is_sampled:
        peer.miss(1)  # for the budget
        peer.tell("home-0", Status.SUSPECT)
    assert [ping.message.target for ping in peer.sent(Ping)].count("far-1") == 1
    assert (probe.in_suspect_zone, probe.drawn) == (True, is_sampled)
    peer.run(0.6)
    assert list(peer.requests(probe)) == ([] if is_sampled else ["home-0"])


def test_a_probe_with_a_known_reason_does_not_become_a_sample():
    peer = Probing("t", "a", "b", witnesses=True)
    probe = peer.extra_probe("t")
    peer.unreachable("t")
    assert (probe.in_suspect_zone, probe.drawn) == (False, False)
    assert peer.open["a"].drawn
