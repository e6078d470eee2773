"""Reports checked against the limits of a scenario."""

from dataclasses import replace

import pytest
from samples.reports import partition_report

from gossamer.simulations.report import (
    Durations,
    Reach,
    ServiceLookups,
    SimulationReport,
    Spread,
    check_expectations,
)
from gossamer.simulations.scenario import Expectation


def measured(
    report: SimulationReport, measure: str, at_most: float = 1e9, **of: str
) -> tuple[float | None, bool]:
    wanted = Expectation(measure=measure, at_most=at_most, **of)
    [checked] = check_expectations([wanted], report)
    return checked.measured, checked.met


@pytest.mark.parametrize(
    ("measure", "expected"),
    [("convergence_p99", 0.0395), ("detection_max", 1.9), ("healing_max", 1.31)],
)
def test_a_time_is_held_against_its_limit(measure: str, expected: float) -> None:
    """A time equal to the limit meets it; a slightly larger one does not."""
    found, _ = measured(partition_report(), measure)

    assert found == pytest.approx(expected)
    assert found is not None
    assert measured(partition_report(), measure, found) == (found, True)
    assert measured(partition_report(), measure, found * 0.999) == (found, False)


def test_what_is_not_over_at_the_end_misses_every_limit() -> None:
    """Changes or crashes that are still open at the end must not look fast."""
    report = partition_report(changes=100, converged=False)
    late = replace(
        report,
        convergence=replace(
            report.convergence, complete=98, to_reachable=Durations.of([0.1] * 98, [5.0] * 2)
        ),
        detection=replace(report.detection, open=1),
        healing=replace(report.healing, heals=2),
    )

    for measure in ("convergence_p99", "detection_max", "healing_max"):
        assert measured(late, measure) == (None, False)
    nearly = replace(report.convergence, to_reachable=Durations.of([0.1] * 99, [5.0]))
    assert measured(replace(report, convergence=nearly), "convergence_p99") == (0.1, True)


def test_what_never_happened_is_not_met() -> None:
    """Without changes, crashes and partitions, nothing was measured."""
    report = partition_report(crashes=0, changes=0)
    calm = replace(report, healing=replace(report.healing, heals=0, equal_roots=Spread()))

    for measure in ("convergence_p99", "detection_max", "healing_max"):
        assert measured(calm, measure, 0) == (None, False)


def test_calls_count_for_their_service_and_zone() -> None:
    """Without a zone, the worst one counts; without calls, no limit is met."""
    reach = [
        Reach(
            service=service,
            zone=zone,
            calls=10,
            first=1 - unreached,
            retried=0,
            unreached=unreached,
            outage=60 * unreached,
            told_after=None,
        )
        for service, zone, unreached in (("pay", "a", 0.1), ("pay", "b", 0.5), ("log", "a", 0.9))
    ]
    report = replace(partition_report(), reach=reach)

    assert measured(report, "outage", 5, service="pay", zone="b") == (30, False)
    assert measured(report, "unreached", 0.1, service="pay", zone="a") == (0.1, True)
    assert measured(report, "outage", service="pay") == (30, True)
    assert measured(report, "unreached") == (0.9, True)
    assert measured(report, "outage", service="log", zone="b") == (None, False)

    # If the scenario names a service with callers, those of the workload do not count.
    named = [ServiceLookups(service="pay", lookups=report.lookups)]
    assert measured(replace(report, services=named), "unreached") == (0.5, True)
