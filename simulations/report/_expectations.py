"""Compares the expectations of a scenario with its report."""

from collections.abc import Sequence
from math import ceil

from gossamer.simulations.scenario import OF_REGIONS, Expectation

from ._results import Checked, LookupTotals, RegionTotals, ServiceLookups, SimulationReport


def check_expectations(wanted: Sequence[Expectation], report: SimulationReport) -> list[Checked]:
    """Return each expectation with its measured value."""
    checked = []
    for each in wanted:
        found = _of_the_run(each, report) if not each.event else _after_events(each, report)
        # None: it had not ended when the run did, so its duration is unknown.
        measured = None if None in found else max((one for one in found if one), default=0.0)
        checked.append(
            Checked(
                measure=each.measure,
                event=each.event,
                service=each.service,
                zone=each.zone,
                at_most=each.at_most,
                measured=measured,
                met=measured is not None and measured <= each.at_most,
            )
        )
    return checked


def _of_the_run(wanted: Expectation, report: SimulationReport) -> list[float | None]:
    if wanted.measure in OF_REGIONS and report.regions is not None:
        # What never happened has not met its limit.
        return _of_regions(wanted.measure, report.regions) or [None]
    alarms = report.false_accusations
    match wanted.measure:
        case "convergence_p99":
            changes = report.convergence
            known = ceil(0.99 * changes.changes) <= changes.complete
            return [(changes.p99 or 0.0) if known else None]
        case "detection_max":
            crashes = report.detection
            return [None if crashes.open else crashes.everybody.max or 0.0]
        case "healing_max":
            took = report.healing.equal_roots
            known = report.converged or took.count == report.healing.heals
            return [(took.max or 0.0) if known else None]
        case "false_suspicions":
            return [alarms.suspicions - alarms.suspicions_by_cut]
        case "false_deaths":
            return [alarms.deaths - alarms.deaths_by_cut]
        case "outage" | "unreached" as name:
            called = [
                float(getattr(each, name))
                for each in report.judged_reach()
                if wanted.service in ("", each.service) and wanted.zone in ("", each.zone)
            ]
            return [max(called, default=None)]
    return [_of_lookups(wanted, report.lookups, report.services)]


def _of_regions(measure: str, found: RegionTotals) -> list[float | None]:
    match measure:
        case "failover_max":
            return [each.after for each in found.failovers if each.after is not None]
        case "failback_max":
            return [
                each.back_after
                for each in found.failovers
                if each.back_after is not None or each.missed_return
            ]
        case "lost_max":
            return [each.after for each in found.losses if each.after is not None]
        case _:
            return [None if found.crossing_open else found.crossing.max]


# There are no totals for `start` if the first event is at 0 s.
def _after_events(wanted: Expectation, report: SimulationReport) -> list[float | None]:
    events = [each for each in report.events if each.event == wanted.event]
    match wanted.measure:
        case "false_suspicions":
            return [each.false_suspicions for each in events]
        case "false_deaths":
            return [each.false_deaths for each in events]
    return [_of_lookups(wanted, each.lookups, each.services) for each in events]


def _of_lookups(
    wanted: Expectation, lookups: LookupTotals | None, services: Sequence[ServiceLookups]
) -> float:
    if wanted.service:
        [lookups] = [each.lookups for each in services if each.service == wanted.service]
    assert lookups is not None, "the fast model refuses expectations"
    match wanted.measure:
        case "wrong_for":
            return lookups.wrong_for.max or 0.0
        case "dead_verified_for":
            return lookups.dead_verified_for.max or 0.0
        case name:
            return float(getattr(lookups, name) or 0)
