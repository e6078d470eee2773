"""How fast the mesh converged, in sentences."""

from dataclasses import replace

from samples.reports import partition_report

from gossamer.simulations.report import (
    HealingTimes,
    Series,
    Spread,
    accused_finding,
    speed_findings,
)


def test_what_was_not_over_at_the_end_is_said() -> None:
    """Times of the others must not look like times of all."""
    report = partition_report(4)
    said = dict(
        speed_findings(
            replace(
                report,
                convergence=replace(report.convergence, changes=62),
                detection=replace(report.detection, crashes=4, open=1),
                healing=HealingTimes(heals=1, equal_roots=Spread()),
            )
        )
    )
    for subject in ("convergence", "detection", "recovery"):
        assert "more than" in said[subject]


def test_a_peer_that_has_just_started_is_not_accused() -> None:
    """The others were right to list it as dead."""
    series = Series(peers=["p0", "p1"], bands=["axsddcCa", "asccaaaa"])
    report = replace(partition_report(2), series=series)
    assert accused_finding(report) == "most peers declared 1 running peer dead (p1)"
