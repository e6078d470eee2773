"""Invariants of calls and verdicts, over generated scenarios."""

import pytest
from hypothesis import assume, example, given, settings, strategies as st

from gossamer.simulations import EventLog, simulate
from gossamer.simulations.scenario import from_document

pytestmark = pytest.mark.long

ZONES = ("a", "b", "c")
MEMBERS = [f"{zone}{number}" for zone in ZONES for number in (1, 2)]
MESH = {
    "zone": [{"name": zone} for zone in ZONES],
    "member": [{"name": name, "zone": name[0]} for name in MEMBERS],
    "workload": {"instances": 0, "lookups": 0},
}


@st.composite
def faults(draw):
    """A fault of a zone's hosts or network."""
    one, other, _ = draw(st.permutations(ZONES))
    return draw(
        st.sampled_from(
            [
                {"cut": [one, "rest"]},
                {"cut": [one, other]},
                {"cut_one_way": [one, other]},
                {"crash": one, "host": True},
                {"pause": one, "host": True},
                {"hold": one},
                {"block": one, "transport": "stream"},
                {"disturb": one, "loss": 1},
                {"disturb": one, "to": other, "loss": 1},
            ]
        )
    )


# A host that is down cannot crash again.
fault_lists = st.lists(
    faults(), min_size=1, max_size=2, unique_by=lambda fault: fault.get("host") or str(fault)
)


@settings(max_examples=15, deadline=None)
@given(st.permutations(ZONES), fault_lists, st.integers(0, 99))
@example(ZONES, [{"cut": ["a", "rest"]}], 1)
def test_the_same_placement_loses_the_same_calls(order, events, seed):
    home, *others = order
    kinds = [
        {},
        {"lease": 60},
        {"permanent": True},
        {"lease": 60, "external": True, "zone": home},
        {"permanent": True, "external": True, "zone": home},
    ]

    def lost(kind):
        # The faults outlast the run, which ends before a peer can be declared dead.
        scenario = {
            **MESH,
            "seed": seed,
            "duration": 4,
            "service": [{"name": "db", "instances": {f"{home}1": 2}, **kind}],
            "caller": [{"service": "db", "peers": others, "lookups": 3, "timeout": 0.5}],
            "event": [{"at": 1 + turn / 2, **event} for turn, event in enumerate(events)],
        }
        log = EventLog()
        simulate(from_document(scenario, "test"), events=log)
        calls = (event for event in log if event["kind"] == "call" and event["time"] < 3)
        return [(call["time"], call["peer"]) for call in calls if call["outcome"] == "unreached"]

    attached, *rest = map(lost, kinds)
    assert rest == [attached] * len(rest)


# Each is far beyond its limit, so that chance does not decide.
MISSED = [
    ({"measure": "healing_max", "at_most": 0.02}, {"disturb": "all", "loss": 0.97}),
    ({"measure": "healing_max", "at_most": 0.02}, {"cut": ["a", "rest"]}),
    ({"measure": "outage", "at_most": 4}, {"cut": ["a", "rest"]}),
    ({"measure": "outage", "at_most": 4}, {"crash": "a", "host": True}),
    ({"measure": "unreached", "at_most": 0.1}, {"hang": "db"}),
    ({"measure": "detection_max", "at_most": 1}, {"crash": "a", "host": True}),
    ({"measure": "convergence_p99", "at_most": 0.5}, {"disturb": "all", "loss": 0.97}),
]


@settings(max_examples=12, deadline=None)
@given(st.sampled_from(MISSED), faults(), st.floats(0.1, 3), st.integers(0, 99))
@example(MISSED[0], {"cut": ["a", "rest"]}, 1.0, 1)
def test_an_earlier_fault_that_has_healed_never_helps_to_meet_a_limit(missed, earlier, lasts, seed):
    limit, fault = missed

    def status(*events):
        scenario = {
            **MESH,
            "workload": {**MESH["workload"], "registrations": 0.5},
            "seed": seed,
            "duration": 26,
            "service": [{"name": "db", "peers": "a"}],
            "caller": [{"service": "db", "peers": "b", "timeout": 1}],
            "event": [*events, {"at": 8, "for": 12, **fault}],
            "expect": [limit],
        }
        return simulate(from_document(scenario, "test")).expectations[0].status

    assume(status() == "missed")
    assert status({"at": 1, "for": lasts, **earlier}) != "met"
