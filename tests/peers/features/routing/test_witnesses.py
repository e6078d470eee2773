"""Several witnesses can mark one instance: whose mark shows, and what the switch turns off."""

from itertools import permutations

import pytest
from virtual.registry_bench import RegistryBench

from gossamer import BadInput
from gossamer.peers.model.failing import KILLED, MOST_FAIL, STALLED, Mark
from gossamer.peers.model.witnesses import SWITCH

MARKS = {
    "port": KILLED,
    "program": Mark("no database"),
    "sidecar": Mark("seen by Envoy", requests="all"),
    "queue": STALLED,
    "log": Mark("seen by a gateway", requests="all"),
}


def mark(bench, witness, said, seconds=60, **options):
    shown = bench.shown()
    return bench.registry.set_failing(
        shown.service, shown.id, said, seconds, now=bench.now, witness=witness, **options
    )


@pytest.fixture
def bench():
    bench = RegistryBench()
    bench.register(ttl=600)
    return bench


@pytest.mark.parametrize(("first", "second"), list(permutations(MARKS, 2)))
def test_the_table_decides_and_a_witness_ends_only_its_own_mark(bench, first, second):
    mark(bench, first, MARKS[first])
    stronger = min(first, second, key=list(MARKS).index)
    assert mark(bench, second, MARKS[second], 5).failing_reason == MARKS[stronger].reason
    bench.run(6)
    assert bench.shown().failing_reason == MARKS[first].reason
    mark(bench, second, MARKS[second])
    assert mark(bench, first, None).failing_reason == MARKS[second].reason
    assert not mark(bench, second, None).failing_reason


def test_a_report_that_keeps_the_rank_hides_no_mark(bench):
    mark(bench, "program", MOST_FAIL)
    assert mark(bench, "queue", STALLED).failing


def test_a_log_moves_no_calls_for_one_client_and_never_a_region(bench):
    shown = mark(bench, "log", MARKS["log"]._replace(tentative=True))
    assert (shown.failing, shown.failing_requests) == (False, "most")
    shown = mark(bench, "log", MARKS["log"])
    assert (shown.failing, shown.failing_tentative) == (True, True)


def test_each_gateway_has_a_mark_of_its_own(bench):
    mark(bench, "log", MARKS["log"], seen_by="east")
    assert mark(bench, "log", MOST_FAIL, seen_by="west").failing
    assert mark(bench, "log", None, seen_by="west").failing


def test_a_new_registration_has_none_of_the_marks(bench):
    for witness, said in MARKS.items():
        mark(bench, witness, said)
    bench.register(port=81)
    mark(bench, "queue", STALLED)
    assert not mark(bench, "queue", None).failing_reason


@pytest.mark.parametrize(
    ("switch", "heard"),
    [
        ("off", ["port", "program"]),
        ("OFF", ["port", "program"]),
        ("helper-off", ["port", "program"]),
        ("helper", ["port", "program", "queue"]),
    ],
)
def test_the_switch_turns_witnesses_off(bench, switch, heard):
    bench.register(metadata={SWITCH: switch})
    found = []
    for witness, said in MARKS.items():
        found += [witness] * mark(bench, witness, said).failing
        mark(bench, witness, None)
    assert found == heard


def test_a_helpers_switch_is_hidden_and_survives_an_edit(bench):
    bench.register(metadata={"version": "1", SWITCH: "helper"})
    assert bench.shown().metadata == {"version": "1"}
    bench.registry.register(bench.shown().change(metadata={"version": "2"}), bench.now)
    assert not mark(bench, "log", MARKS["log"]).failing
    bench.register(metadata={"version": "2"})
    assert mark(bench, "log", MARKS["log"]).failing


def test_a_users_switch_stays_in_the_metadata_and_has_one_value(bench):
    bench.register(metadata={SWITCH: "off"})
    assert bench.shown().metadata == {SWITCH: "off"}
    with pytest.raises(BadInput, match="gossamer-marks must be 'off', not 'false'"):
        bench.register(metadata={SWITCH: "false"})
