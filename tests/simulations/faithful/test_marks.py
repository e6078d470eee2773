"""The measurement of marks: the reasons of each peer, and wrong lookups that are not degraded."""

from collections import Counter
from dataclasses import replace
from random import Random

import pytest
from real.needed import sampled
from samples.scenario_files import simulate_text

from gossamer.simulations import EventLog, load_scenario, simulate
from gossamer.simulations.faithful._outages import _lapses
from gossamer.simulations.faithful._outlook import Outlook, OutlookHistory
from gossamer.simulations.faithful._world import World
from gossamer.simulations.report import check_expectations, report_of, summary_lines
from gossamer.simulations.scenario import Expectation

STEP = 0.05
FAULTS = [
    'cut = ["2", "rest"]',
    'cut_one_way = ["1", "rest"]',
    'cut_one_way = ["rest", "1"]',
    'block = "2", to = "rest", transport = "udp"',
    'pause = "1"',
    'crash = "2", host = true',
    'disturb = "2", loss = 0.8',
]
# Two of four peers do not notice for some seconds that they are cut off.
CUT_OFF = """
peers = 4
duration = 30
workload = { instances = 0, lookups = 0 }
service = [{ name = "db", peers = "p0..p1" }]
caller = [{ service = "db", peers = "p3", lookups = 10, timeout = 1, retries = 0 }]
event = [{ at = 1, for = 25, cut = ["p0..p1", "rest"] }, { at = %d, stop = "db", peers = "p0" }]
expect = [
  { measure = "wrong_unmarked", at_most = 0 },
  { measure = "wrong_unmarked_for", service = "db", event = "stop", at_most = 1 },
]
"""


class Oracle:
    """Looks at every peer at short intervals, and shares no state with the measurements."""

    def __init__(self, monkeypatch):
        self.reasons = []
        self.unmarked = Counter()
        self.longest = self.total = 0.0
        measure = World.measure

        def watch(world, *arguments):
            self.world, self.zero = world, world.now
            world.mesh.clock.call_at(world.now + STEP / 3, self.look, None)
            return measure(world, *arguments)

        monkeypatch.setattr(World, "measure", watch)

    def look(self, _):
        world, codes, unmarked = self.world, {}, Counter()
        for peer, state in world.states.items():
            codes[f"p{peer}"] = sorted({reason.code for reason in state.registry.reasons})
            for service in ("service-1", "service-2") if world.active[peer] else ():
                found = state.registry.lookup(service)
                listed, up = {instance.id for instance in found}, world.truth.up(service)
                near = {name for name, owner in up.items() if world.reach.direct(peer, owner)}
                for name in () if found.degraded else (listed - {*up}) | (near - listed):
                    unmarked[peer, name] = self.unmarked[peer, name] + STEP
        self.reasons.append((world.now - self.zero, codes))
        self.unmarked = unmarked
        self.longest = max([self.longest, *unmarked.values()])
        self.total += STEP * len(unmarked)
        world.mesh.clock.call_at(world.now + STEP, self.look, None)


def reasons_at(events, time):
    codes = {}
    for event in events:
        if event["time"] > time:
            break
        if event["kind"] == "reasons":
            codes[event["peer"]] = event["reasons"]
        elif event["status"] in ("crashed", "left"):
            del codes[event["peer"]]
        else:
            codes.setdefault(event["peer"], [])
    return codes


@pytest.mark.long
@pytest.mark.parametrize("seed", sampled(range(14), in_ci=[0, 5]))
def test_events_and_unmarked_times_equal_what_the_peers_say(seed, monkeypatch, tmp_path):
    rng, oracle, log = Random(seed), Oracle(monkeypatch), EventLog()
    (tmp_path / "test.toml").write_text(f"""
        peers = 5
        duration = 50
        seed = {seed}
        start = "{"together" if seed % 3 == 2 else "settled"}"
        workload = {{ services = 2, instances = 1, registrations = 0.4, deregistrations = 0.4 }}
        event = [
          {{ at = 3, for = {rng.uniform(15, 30)}, {FAULTS[seed % len(FAULTS)]} }},
          {{ at = 45, restart = "1", down = 1 }},
        ]
    """)

    report = simulate(load_scenario(tmp_path / "test.toml"), events=log)

    events = [event for event in log if event["kind"] in ("peer", "reasons")]
    assert any(event.get("reasons") for event in events)
    for time, codes in oracle.reasons:
        assert reasons_at(events, time) == codes
    series = report.series
    for time, degraded in zip(series.seconds, series.degraded, strict=True):
        # A sample comes before or after the other events of its instant.
        near = [reasons_at(events, time + shift).values() for shift in (-1e-5, 1e-5)]
        assert degraded in [sum(map(bool, codes)) for codes in near]
    times = report.lookups.wrong_unmarked_for
    assert times.max == pytest.approx(oracle.longest, abs=STEP)
    assert times.mean * times.count == pytest.approx(oracle.total, abs=STEP * times.count**0.5)
    assert sum(series.wrong_unmarked) * series.seconds[1] == pytest.approx(oracle.total, abs=3)


@pytest.fixture(scope="module")
def unwarned():
    return simulate_text(CUT_OFF % 2)


def lookup_lines(report):
    lines = summary_lines(report)
    first = [label for label, _ in lines].index("lookups")
    return [text for _, text in lines[first : first + 2]]


@pytest.mark.long
def test_wrong_lookups_are_unmarked_until_their_peer_notices_the_partition(unwarned):
    found = unwarned.services[0].lookups
    assert 0 < found.wrong_unmarked < found.wrong / 2
    assert 1 < found.stale_unmarked_for == found.wrong_unmarked_for.max < found.stale_for / 2
    assert lookup_lines(unwarned)[1].startswith(
        f"{found.wrong_unmarked} of them not marked as degraded, for up to "
    )
    assert [(check.status, check.measured) for check in unwarned.expectations] == [
        ("missed", found.wrong_unmarked),
        ("missed", found.wrong_unmarked_for.max),
    ]


@pytest.mark.long
def test_a_peer_that_is_degraded_before_it_is_wrong_meets_the_limits():
    report = simulate_text(CUT_OFF % 20)
    assert lookup_lines(report)[1] == "all of them marked as degraded"
    assert [check.status for check in report.expectations] == ["met", "met"]


@pytest.mark.long
def test_an_unmarked_time_that_lasts_until_the_end_cannot_meet_a_limit():
    report = simulate_text((CUT_OFF % 2).replace("for = 25, ", ""), duration=2.5)
    assert report.expectations[1].status == "not measured"


@pytest.mark.long
def test_marks_are_unknown_in_an_earlier_report(unwarned):
    document = unwarned.as_json()
    lookups = {key: value for key, value in document["lookups"].items() if "unmarked" not in key}
    earlier = replace(report_of({**document, "lookups": lookups}), expectations=[])
    assert "marked" not in str(earlier)
    for measure in ("wrong_unmarked", "wrong_unmarked_for"):
        [check] = check_expectations([Expectation(measure=measure, at_most=1)], earlier)
        assert check.status == "not measured"


@pytest.mark.parametrize(
    ("checks", "lapses"),
    [
        ("ffWWWWs", []),  # `told_after` has the time before the first warning
        ("fWffWfffs", [2, 3]),
        ("WWsff", []),
        ("Wffuuf", [2]),
        ("Wff", [2]),
    ],
)
def test_a_warning_lapses_while_every_call_fails_without_one(checks, lapses):
    """Each letter is a second: calls fail, fail with a Warning, are uncertain, or succeed."""
    outlooks = {"s": Outlook.SUCCEEDS, "u": Outlook.UNCERTAIN}
    history = OutlookHistory()
    for time, letter in enumerate(checks):
        history.add(time, outlooks.get(letter, Outlook.FAILS), is_warned=letter == "W")
    assert list(_lapses(history, 0, len(checks))) == lapses
