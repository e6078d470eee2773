"""What the outcome of one probe means for its target, for the mesh, and for the prober itself."""

from itertools import product
from unittest.mock import Mock, call

import pytest
from virtual.cores import EPOCH
from virtual.stage import IPV6_ADDRESS, UNREACHED, Detector, members_of

from gossamer.gossip import ConditionChanged, IsolationChanged, Status
from gossamer.gossip.membership._extra_probes import RecentDeaths
from gossamer.gossip.membership._probe_results import ActiveProbe, Evidence, ProbeResults

BOTH = (False, True)


class Judge(Detector):
    """Judges probes that the test describes; the first member is their usual target."""

    def __init__(self, *names, **options):
        names = names or "tabc"
        super().__init__(*names, **options)
        self.target = self.rows[names[0]]
        self.paths, self.urgent, self.deaths = Mock(), Mock(), RecentDeaths(self.context)
        self.results = ProbeResults(
            self.context, self.membership, self.paths, self.deaths, self.urgent
        )

    def probe(self, *, relays=(), nacks=(), in_turn=True, drawn=True, **outcome):
        """Return a probe that began a period ago; relays that sent a nack need not be repeated."""
        row = self.target
        return ActiveProbe(
            1, row.name, row.epoch, row.address, self.now - 1, self.now, in_turn, drawn,
            relays={name: self.rows[name].address for name in (*relays, *nacks)},
            nacks=dict.fromkeys(nacks), **outcome,
        )  # fmt: skip

    def conclude(self, **outcome):
        self.results.conclude(self.probe(**outcome), self.now)

    @property
    def health(self):
        return self.context.health.score

    @property
    def share(self):
        return self.context.answers.share


@pytest.mark.parametrize(("in_turn", "drawn"), list(product(BOTH, BOTH)))
def test_an_answer_counts_for_the_prober_if_regular_and_for_the_mesh_if_random(in_turn, drawn):
    judge = Judge()
    judge.context.health.score = 2
    judge.isolate()
    judge.miss(1)
    judge.membership.unverified_members.listed(judge.target)

    judge.results.answered(judge.probe(in_turn=in_turn, drawn=drawn), judge.now)

    assert not judge.target.hearsay
    assert judge.health == (1 if in_turn else 2)
    assert judge.events(IsolationChanged) == ([IsolationChanged(False)] if in_turn else [])
    assert judge.share == (1 / 2 if drawn else 1 / 8)


def test_a_forgotten_member_may_still_answer_or_be_refused():
    judge = Judge()
    probe = judge.probe(evidence=Evidence(True, True, 1))
    judge.forget("t")
    judge.results.answered(probe, judge.now)
    assert not judge.results.weigh(probe, judge.now)
    judge.results.conclude(probe, judge.now)
    assert judge.counts("probes_") == {}


@pytest.mark.parametrize(
    ("status", "changes", "counts"),
    [
        (Status.DEAD, {}, {}),
        (Status.ALIVE, {"epoch": EPOCH + 1}, {}),
        (Status.ALIVE, {"address": ("10.9.9.9", 1)}, {"pointless": 1}),
        (Status.ALIVE, {"tail": UNREACHED}, {"pointless": 1}),
    ],
)
def test_silence_means_nothing_if_no_answer_could_be_expected(status, changes, counts):
    judge = Judge()
    probe = judge.probe()
    judge.tell("t", status, **changes)
    judge.results.conclude(probe, judge.now)
    assert (judge.target.status, judge.health, judge.share) == (status, 0, 1)
    assert judge.counts("probes_") == counts


def test_an_unreached_member_that_once_answered_is_accused_and_then_spared_again():
    judge = Judge()
    judge.tell("t", Status.ALIVE, tail=UNREACHED)
    judge.results.answered(judge.probe(), judge.now)
    judge.conclude(nacks="a")
    assert judge.target.status is Status.SUSPECT
    judge.conclude(nacks="a")
    assert judge.counts("probes_") == {"failed": 1, "pointless": 1}


@pytest.mark.parametrize("in_turn", BOTH)
@pytest.mark.parametrize(
    ("outcome", "counts"),
    [
        ({"answered": True, "by_datagram": True}, {}),
        ({"answered": True}, {}),
        ({"by_stream": True}, {"failed": 1, "by_stream_only": 1}),
    ],
)
def test_only_regular_probes_report_how_they_reached_a_member(in_turn, outcome, counts):
    judge = Judge()
    judge.conclude(in_turn=in_turn, **outcome)
    ways = {way: way in outcome for way in ("by_datagram", "by_stream")}
    reports = [call.probed(judge.target, judge.now, **ways)]
    assert judge.paths.mock_calls == (reports if in_turn else [])
    assert judge.counts("probes_") == (counts if in_turn else {})
    assert judge.target.status is Status.ALIVE


@pytest.mark.parametrize(("by_stream", "health"), [(True, 1), (False, 2)])
def test_an_answer_by_stream_restores_local_health_and_overhearing_does_not(by_stream, health):
    judge = Judge()
    judge.context.health.score = 2
    judge.target.heard = judge.now
    judge.conclude(by_stream=by_stream)
    assert judge.health == health


def test_a_member_that_was_overheard_has_as_good_as_answered():
    judge = Judge()
    judge.isolate()
    judge.membership.unverified_members.listed(judge.target)
    judge.target.heard = judge.now - 1
    judge.conclude()
    assert (judge.target.status, judge.target.hearsay) == (Status.ALIVE, False)
    assert not judge.context.isolation.isolated
    assert judge.counts("probes_") == {"failed": 1, "overheard": 1}
    assert judge.paths.mock_calls == []


@pytest.mark.parametrize("is_unreached", BOTH)
@pytest.mark.parametrize(("accused_ago", "status"), [(0.9, Status.SUSPECT), (1.1, Status.ALIVE)])
def test_overhearing_is_no_answer_for_a_prober_that_is_accused(is_unreached, accused_ago, status):
    judge = Judge()
    if is_unreached:
        judge.tell("t", Status.ALIVE, tail=UNREACHED)
    judge.target.heard = judge.now
    judge.context.health.accused_at = judge.now - accused_ago
    judge.conclude(nacks="a")
    assert judge.target.status is status


def test_the_silence_of_an_unverified_member_counts_only_against_itself():
    judge = Judge()
    judge.membership.unverified_members.listed(judge.target)
    judge.conclude(relays="abc")
    assert "t" not in judge.rows
    assert (judge.health, judge.share, judge.context.isolation.isolated) == (0, 1, False)


@pytest.mark.parametrize("in_turn", BOTH)
@pytest.mark.parametrize("sign", ["refused_ping", "refused_stream"])
def test_a_refusal_shows_that_the_prober_works(sign, in_turn):
    judge = Judge()
    judge.conclude(relays="abc", in_turn=in_turn, evidence=Evidence(**{sign: True}))
    assert (judge.target.status, judge.health, judge.share) == (Status.SUSPECT, 0, 1 / 8)


@pytest.mark.parametrize(
    ("refused_ago", "heard_ago", "is_own_fault"),
    [
        ((0.9, 0.5), 1.1, True),
        ((5.0, 0.9, 0.5), 1.1, True),
        ((0.5,), 1.1, False),
        ((1.1, 0.5), 1.1, False),
        ((0.9, 0.5), 0.9, False),
    ],
)
def test_three_refusals_in_a_silent_period_mean_a_local_firewall(
    refused_ago, heard_ago, is_own_fault
):
    judge = Judge()
    judge.rows["a"].heard = judge.now - heard_ago
    for host, ago in enumerate(refused_ago):
        judge.results.firewall.note(f"10.9.9.{host}", judge.now - ago)
    probe = judge.probe(relays="abc", evidence=Evidence(refused_ping=True))
    judge.results.refused(probe, judge.now)
    assert judge.share == 1 / 8

    judge.results.conclude(probe, judge.now)

    assert judge.context.isolation.isolated == is_own_fault
    assert judge.target.status is (Status.ALIVE if is_own_fault else Status.SUSPECT)


@pytest.mark.parametrize(
    ("nacks", "missing", "in_suspect_zone", "neighbour_heard_ago", "is_accused"),
    [
        ("a", 0, False, 2.0, False),
        ("a", 3, False, 0.5, True),
        ("", 3, True, 2.0, False),
        ("a", 0, True, 2.0, True),
        ("a", 0, True, 1.0, False),
    ],
)
def test_an_extra_probe_accuses_only_in_a_loss_or_a_silent_zone_and_with_a_nack(
    nacks, missing, in_suspect_zone, neighbour_heard_ago, is_accused
):
    judge = Judge("far-0", "far-1", "a", "b")
    judge.miss(missing)
    judge.rows["a"].heard = judge.now
    judge.rows["far-1"].heard = judge.now - neighbour_heard_ago
    judge.conclude(in_turn=False, relays="ab", nacks=nacks, in_suspect_zone=in_suspect_zone)
    assert (judge.target.status is Status.SUSPECT) == is_accused
    assert (judge.health, judge.share, judge.context.isolation.isolated) == (0, 1 / 8, False)


def test_an_extra_probe_in_the_probers_zone_needs_no_sign_of_life_from_the_prober():
    judge = Judge()
    judge.conclude(in_turn=False, nacks="a", in_suspect_zone=True)
    assert judge.target.status is Status.SUSPECT


def test_the_sample_that_begins_a_loss_is_reported():
    judge = Judge(*"tabcdefg")
    reports = []
    for name in "abcd":
        judge.target = judge.rows[name]
        judge.conclude(in_turn=False)
        reports.append(len(judge.events(ConditionChanged)))
    assert reports == [0, 0, 1, 0]


@pytest.mark.parametrize(("refused", "closed", "nack"), list(product(BOTH, (1, 2), ("", "a"))))
def test_a_refused_stream_is_evidence_on_a_host_with_several_closed_ports(refused, closed, nack):
    """With a relay's nack the member is dead at once, and without one after the shortest time."""
    judge = Judge()
    for port in range(closed):
        judge.deaths.closed((judge.target.address[0], port), judge.now)
    judge.conclude(relays="a", nacks=nack, evidence=Evidence(refused_stream=refused))
    is_evidence = refused and closed == 2
    assert judge.target.definite == bool(is_evidence and nack)
    judge.run(4.01)
    assert judge.target.status is (Status.DEAD if is_evidence else Status.SUSPECT)


def test_an_isolated_peer_withholds_accusations_and_ignores_evidence():
    judge = Judge()
    judge.isolate()
    probe = judge.probe(evidence=Evidence(True, True, 1))
    assert not judge.results.weigh(probe, judge.now)
    judge.results.conclude(probe, judge.now)
    assert judge.target.status is Status.ALIVE
    assert judge.counts("accusations_") == {"withheld": 1}


@pytest.mark.parametrize("other", ["alive", "dead", "other IP version"])
def test_evidence_needs_a_witness_if_any_member_could_be_one(other):
    judge = Judge("t")
    judge.add("a", **({"address": IPV6_ADDRESS} if other == "other IP version" else {}))
    if other == "dead":
        judge.tell("a", Status.DEAD)
    is_dead = judge.results.weigh(judge.probe(evidence=Evidence(True, True)), judge.now)
    assert is_dead == judge.target.definite == (other != "alive")
    assert judge.counts("probes_") == ({"definite": 1} if is_dead else {})
    assert judge.share == (1 / 8 if is_dead else 1)


def test_evidence_from_a_former_address_does_not_count():
    judge = Judge()
    probe = judge.probe(evidence=Evidence(True, True, 1))
    judge.tell("t", Status.ALIVE, address=("10.9.9.9", 1))
    assert not judge.results.weigh(probe, judge.now)
    assert judge.target.status is Status.ALIVE


@pytest.mark.parametrize(
    ("relays", "nacks", "has_nacks", "health", "is_isolated"),
    [
        ("", "", True, 1, False),
        ("a", "", True, 1, False),
        ("ab", "", True, 2, True),
        ("abc", "a", True, 2, False),
        ("abc", "abc", True, 0, False),
        ("abc", "", False, 1, False),
    ],
)
def test_silent_relays_count_against_the_prober(relays, nacks, has_nacks, health, is_isolated):
    judge = Judge(nacks=has_nacks)
    judge.conclude(relays=relays, nacks=nacks)
    assert (judge.health, judge.share) == (health, 1 / 8)
    assert judge.events(IsolationChanged) == [IsolationChanged(True)] * is_isolated
    assert judge.urgent.mock_calls == [call.draw(), call.start(judge.now)]


@pytest.mark.parametrize(
    ("lagged_ago", "heard_ago", "accused_ago", "is_isolated"),
    [(0.5, 0.5, 2, False), (2, 0.5, 2, True), (0.5, 2, 2, True), (0.5, 0.5, 0.5, True)],
)
def test_missing_nacks_do_not_isolate_a_lagging_prober_that_hears_a_relay(
    lagged_ago, heard_ago, accused_ago, is_isolated
):
    judge = Judge()
    judge.context.health.lagged_at = judge.now - lagged_ago
    judge.context.health.accused_at = judge.now - accused_ago
    judge.rows["a"].heard = judge.now - heard_ago
    judge.conclude(relays="abc")
    assert judge.context.isolation.isolated == is_isolated
    assert judge.target.status is (Status.ALIVE if is_isolated else Status.SUSPECT)


def test_three_silent_targets_in_a_row_isolate_the_prober():
    judge = Judge()
    for name in "tab":
        assert not judge.context.isolation.isolated
        judge.target = judge.rows[name]
        judge.conclude(nacks="c")
    assert judge.events(IsolationChanged) == [IsolationChanged(True)]


@pytest.mark.parametrize(
    ("me", "far_size", "nacks", "silent", "health"),
    [
        ("home-me", 5, ["home-0"], ["far-1", "far-2"], 0),  # half of the mesh
        ("home-me", 6, ["home-0"], ["far-1", "far-2"], 2),
        ("home-me", 3, ["home-0"], ["far-1", "third-0"], 2),
        ("home-me", 3, ["third-0"], ["far-1", "far-2"], 2),
        ("far-me", 3, ["far-1"], ["far-2"], 1),
        ("me", 3, ["a"], ["far-1", "far-2"], 2),
    ],
)
def test_silent_relays_in_a_far_minority_zone_are_excused_by_a_nack_from_home(
    me, far_size, nacks, silent, health
):
    judge = Judge(*members_of(far=far_size, home=2, third=1), "a", me=me)
    judge.conclude(relays=silent, nacks=nacks)
    assert judge.health == health


def test_a_relay_that_was_forgotten_is_in_no_zone():
    judge = Judge("far-0", "far-1", "home-0", "home-1", me="home-me")
    probe = judge.probe(relays=["far-1"], nacks=["home-0"])
    judge.forget("far-1")
    judge.results.conclude(probe, judge.now)
    assert judge.health == 1
