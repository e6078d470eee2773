"""Prints the report of a simulation: its answers, tables, and on a terminal also charts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import click
from rich.text import Text

from gossamer.cli.common.failures import harmless
from gossamer.cli.common.output import Column, Row, console, say, show, show_pairs, terminal
from gossamer.simulations.report import (
    Checked,
    EventTotals,
    FalseAccusations,
    LookupTotals,
    ProcessorTime,
    SimulationReport,
    Spread,
    Traffic,
    Work,
    accused_finding,
    advice_findings,
    digits,
    duration,
    left_out_finding,
    lines_of,
    listed,
    many,
    outcome,
    percent,
    reach_findings,
    report_of,
    size,
    speed_findings,
)
from gossamer.simulations.scenario import OF_REGIONS, SHARES, is_time

from ._charts import convergence_curve, over_time

if TYPE_CHECKING:
    from gossamer.simulations.scenario import ScenarioDescription


# On a terminal, a space separates a number from its unit. For awk, they must be one word.
def _cell(name: str) -> Any:
    def read(row: Row) -> str:
        text = str(row[name])
        return text if terminal() else text.replace(" ", "")

    return read


TIMES = (
    Column("COUNT", _cell("count"), right=True),
    Column("P50", _cell("p50"), right=True),
    Column("P99", _cell("p99"), right=True),
    Column("MAX", _cell("max"), right=True),
    Column("TIME UNTIL", lambda row: row["what"]),
)
THEORY = (
    Column("MEASURED", _cell("measured"), right=True),
    Column("THEORY", _cell("expected"), right=True),
    Column("SOURCE", _cell("source"), right=True),
    Column("QUANTITY", lambda row: row["what"]),
)
HAPPENINGS = (
    Column("FROM", _cell("at"), right=True),
    Column("UNTIL", _cell("until"), right=True),
    Column("EVENT", lambda row: row["what"]),
)
LOOKUPS = (
    Column("LOOKUPS", _cell("made"), right=True),
    Column("WRONG", _cell("wrong"), right=True),
    Column("MISSING", _cell("missing"), right=True),
    Column("DEAD", _cell("verified"), right=True),
    Column("MARKED", _cell("marked"), right=True),
    Column("BEHIND-CUT", _cell("behind"), right=True),
    Column("LONGEST", _cell("longest"), right=True),
)
SERVICES = (*LOOKUPS, Column("SERVICE", lambda row: row["what"]))
EVENTS = (Column("AT", _cell("at"), right=True), Column("EVENT", _cell("what")), *LOOKUPS)
SCENARIOS = (
    Column("NAME", lambda row: row["name"]),
    Column("SUMMARY", lambda row: row["summary"]),
    Column("PARAMETERS", lambda row: row["parameters"], ordinary="", below=True),
)
# The rows of a table, and the sentences about calls; `report.json` has all of them.
SHOWN_ROWS = 12
SHOWN_FINDINGS = 8


def show_summary(
    report: SimulationReport | Mapping[str, Any], *, theory: bool = False, verbose: bool = False
) -> None:
    """Print a report, or its JSON document, on stdout.

    What the scenario's own callers got comes first, then how fast the mesh converged.
    With `theory`, add all times, and the values that theory predicts.
    With `verbose`, add the digest, the costs and the work of the simulation.
    """
    found = report_of(report)
    _verdict(found)
    _head(found)
    _pairs(_answers(found))
    if terminal():
        _draw(convergence_curve(found, console().width, blocks=_draws()))
    click.echo("")
    _pairs(_background(found, verbose=verbose))
    _all_outages(found)
    if found.services:
        _heading("Lookups of each service")
        # Only some rows are shown, so those with wrong answers must not be among the others.
        services = found.services
        if len(services) > SHOWN_ROWS:
            services = sorted(services, key=lambda each: -each.lookups.wrong)
        rows = [{"what": each.service, **_counts(each.lookups)} for each in services]
        _show_some(SERVICES, rows, "service")
    if found.events and found.timeline:
        _heading("Lookups after each event")
        _show_some(EVENTS, [_event(each) for each in found.events], "event")
    if theory:
        if terminal() and _draws():
            out = console()
            coloured = out.color_system is not None and not out.no_color
            _draw(over_time(found, out.width, coloured=coloured))
        if found.timeline and not _is_drawn(found):
            _heading("Timeline")
            _happenings(found)
        _times(found)
        _theory(found)


def _verdict(report: SimulationReport) -> None:
    findings = reach_findings(report) if report.services else []
    said = [
        (each, "" if "reached an instance" in each else "bold red")
        for each in findings[:SHOWN_FINDINGS]
    ]
    if len(findings) > SHOWN_FINDINGS:
        said.append((f"and {many(len(findings) - SHOWN_FINDINGS, 'more outcome')}, below", ""))
    if report.regions is not None:
        from gossamer.simulations.report.regions import failover_findings

        said += [(each, "") for each in failover_findings(report.regions, SHOWN_FINDINGS)]
    if report.left_out:
        said.append((left_out_finding(report.left_out), "yellow"))
    said += [(each, "green" if each.startswith("With") else "") for each in advice_findings(report)]
    if report.advice_skipped:
        said.append(("--advise tries changes that could help; each takes as long as this run.", ""))
    if report.uncalled:
        said.append((f"{listed(report.uncalled)}: not called, since there is no [[caller]]", ""))
    judged = {each.service for each in report.judged_reach()}
    if others := {each.service for each in report.reach} - judged:
        hint = "set its instances and lookups to 0 to have only yours"
        said.append((f"{many(len(others), 'service')} of [workload] are called too: {hint}", ""))
    for text, style in said:
        _finding(text, style)
    if said:
        click.echo("")


# The first lines are short. Whatever they leave out is named here.
def _all_outages(report: SimulationReport) -> None:
    whole = reach_findings(report, whole=True)
    if not report.services:
        heading = "Calls to the services of [workload]"
    elif whole != reach_findings(report)[:SHOWN_FINDINGS]:
        heading = "Calls, with all names and times"
    else:
        return
    if whole:
        _heading(heading)
    for finding in whole:
        _finding(finding)


def _finding(text: str, style: str = "") -> None:
    for line in _wrapped(text):
        _paragraph(line, style)


def _pairs(pairs: Sequence[tuple[str, str]]) -> None:
    if not terminal():
        show_pairs(pairs)
        return
    indent = max(len(name) for name, _ in pairs) + 2
    show_pairs(
        [
            ("" if number else name, line)
            for name, text in pairs
            for number, line in enumerate(_wrapped(text, indent, ""))
        ]
    )


def _show_some(columns: Sequence[Column], rows: Sequence[Row], noun: str) -> None:
    show(columns, rows[:SHOWN_ROWS])
    _say_more(len(rows) - SHOWN_ROWS, noun)


def _say_more(count: int, noun: str) -> None:
    if count > 0:
        say(f"and {many(count, f'more {noun}')}; --json shows all")


# Rich would also wrap between a number and its unit.
def _wrapped(text: str, beside: int = 0, indent: str = "  ") -> list[str]:
    return lines_of(text, max(20, console().width - beside), indent) if terminal() else [text]


def _event(found: EventTotals) -> dict[str, str]:
    return {"at": f"{found.at:.4g} s", "what": found.event, **_counts(found.lookups)}


def _counts(found: LookupTotals) -> dict[str, str]:
    return {
        "made": f"{found.made:,}",
        "wrong": f"{found.wrong:,}",
        "missing": f"{found.missing:,}",
        "verified": f"{found.dead_verified:,}",
        "marked": f"{found.dead_marked:,}",
        "behind": f"{found.dead_behind_cut:,}",
        "longest": duration(found.wrong_for.max),
    }


def show_scenarios(found: Sequence[ScenarioDescription]) -> None:
    """Print the built-in scenarios."""
    show(
        SCENARIOS,
        [
            {
                "name": each.name,
                "summary": each.summary,
                "parameters": " ".join(
                    f"{name}={value}" for name, value in each.parameters.items()
                ),
            }
            for each in found
        ],
    )


def _heading(text: str) -> None:
    click.echo("")
    click.echo(click.style(text, bold=True) if terminal() else text)


def _paragraph(text: str, style: str = "") -> None:
    if not terminal():
        say(text)
        return
    console().print(Text(harmless(text), style=style))


def _head(report: SimulationReport) -> None:
    where = f" in {len(report.regions.peers)} regions" if report.regions else ""
    _paragraph(
        f"{report.scenario}: {many(report.peers, 'peer')}{where},"
        f" {report.duration:g} s of virtual time, seed {report.seed}",
        "bold",
    )
    if report.summary:
        _finding(report.summary)


def _is_drawn(report: SimulationReport) -> bool:
    return terminal() and _draws() and bool(report.series.seconds)


# Blocks need an encoding that has them.
def _draws() -> bool:
    return "utf" in console().encoding.lower()


def _draw(lines: Sequence[Text]) -> None:
    out = console()
    if lines:
        out.print()
    for line in lines:
        out.print(line, no_wrap=True, overflow="crop")


def _happenings(report: SimulationReport) -> None:
    rows = [
        {
            "at": f"{one.at:.4g} s",
            "until": "" if one.until is None else f"{one.until:.4g} s",
            "what": one.what,
        }
        for one in report.timeline
    ]
    _show_some(HAPPENINGS, rows, "event")


def _times(report: SimulationReport) -> None:
    spread, crashes = report.convergence, report.detection
    rows = [
        _spread("50 % of the reachable peers had a change", spread.half),
        _spread("99 % of them had it", spread.nearly),
        _spread("all of them had it", spread.everybody),
        _spread("the first peer declared a crashed one dead", crashes.first),
        _spread("all reachable peers did", crashes.everybody),
        _spread("all peers agreed again after healing", report.healing.equal_roots),
    ]
    if report.lookups is not None:
        rows.append(_spread("a wrong answer was right again", report.lookups.wrong_for))
    rows = [row for row in rows if row["count"] != "0"]
    if rows:
        _heading("Times")
        show(TIMES, rows)


def _spread(what: str, spread: Spread) -> dict[str, str]:
    return {
        "what": what,
        "count": f"{spread.count:,}",
        "p50": duration(spread.p50),
        "p99": duration(spread.p99),
        "max": duration(spread.max),
    }


def _theory(report: SimulationReport) -> None:
    if not report.theory:
        return
    sources: dict[str, list[str]] = {}
    rows = []
    for each in report.theory:
        remarks = sources.setdefault(each.source, [])
        if each.remark and each.remark not in remarks:
            remarks.append(each.remark)
        rows.append(
            {
                "what": each.quantity,
                "measured": _quantity(each.measured, each.unit),
                "expected": _quantity(each.expected, each.unit),
                "source": f"[{list(sources).index(each.source) + 1}]",
            }
        )
    _heading("Comparison with theory")
    show(THEORY, rows)
    for number, (source, remarks) in enumerate(sources.items(), 1):
        _paragraph(f"[{number}] {'. '.join([source, *remarks])}")


def _quantity(value: float | None, unit: str) -> str:
    match unit:
        case _ if value is None:
            return "-"
        case "s":
            return duration(value)
        case "ms":
            return duration(value / 1000)
        case "1/s":
            return f"{digits(value)}/s"
        case _:
            return f"{digits(value)} {unit}".rstrip()


def _answers(report: SimulationReport) -> list[tuple[str, str]]:
    pairs = speed_findings(report)
    if report.regions is not None:
        from gossamer.simulations.report.regions import region_findings

        pairs = region_findings(report.regions, SHOWN_FINDINGS) + pairs
    pairs += [
        ("expected" if each.met else "MISSED", _expectation(each)) for each in report.expectations
    ]
    pairs.append(("outcome", outcome(report, healing=False)))
    if report.lookups is not None:
        pairs += _lookups(report.lookups)
    if accused := accused_finding(report):
        pairs.append(("accused", accused))
    # The fast model does not measure false alarms, which does not mean that there are none.
    if report.model == "faithful":
        pairs += _alarms(report.false_accusations)
    return pairs


def _background(report: SimulationReport, *, verbose: bool) -> list[tuple[str, str]]:
    pairs = _traffic(report.traffic, streams=report.model == "faithful")
    if report.regions is not None:
        if report.regions.peers.keys() == report.zones.keys():
            pairs = [pair for pair in pairs if pair[0] != "zones"]
        pairs.append(("long links", f"{size(report.regions.bytes_per_second)} a second, on all"))
    pairs.append(("model", f"{report.model} ({report.model_reason})"))
    if not verbose:
        return pairs
    if report.processor is not None:
        pairs += _processor(report.processor)
    return [*pairs, ("digest", report.digest), ("work", _work(report.work))]


def _expectation(found: Checked) -> str:
    where = f" of {found.service}" if found.service else ""
    where += f" from {found.zone}" if found.zone else ""
    where += f" after {found.event}" if found.event else ""
    if found.measured is not None:
        measured = _with_unit(found.measured, found.measure)
    elif found.measure in OF_REGIONS:
        measured = "did not happen before the end"
    else:
        measured = "no calls" if found.measure in ("outage", "unreached") else "not over at the end"
    limit = _with_unit(found.at_most, found.measure)
    return f"{found.measure}{where}: {measured}, with a limit of {limit}"


def _with_unit(value: float, measure: str) -> str:
    if is_time(measure):
        return duration(value)
    return percent(value) if measure in SHARES else digits(value)


def _alarms(found: FalseAccusations) -> list[tuple[str, str]]:
    if not found.suspicions and not found.deaths:
        return [("false alarms", "none: no peer suspected a live member that it could reach")]
    by_partition = found.suspicions_by_cut, found.deaths_by_cut
    own = found.suspicions - by_partition[0], found.deaths - by_partition[1]
    return [
        ("false alarms", f"{_some_alarms(*counts)}{where}")
        for counts, where in ((own, ""), (by_partition, " that began in a partition"))
        if any(counts)
    ]


def _some_alarms(suspicions: int, deaths: int) -> str:
    counts = (suspicions, "suspicion"), (deaths, "death")
    return " and ".join(many(count, noun) for count, noun in counts if count)


def _lookups(found: LookupTotals) -> list[tuple[str, str]]:
    if not found.wrong:
        pairs = [("lookups", f"{found.made:,}, and no answer was wrong")]
    else:
        longest = duration(found.wrong_for.max)
        pairs = [
            ("lookups", f"{found.made:,}"),
            ("wrong", f"{found.wrong:,} ({percent(found.rate)}), for {longest} at most"),
        ]
    kinds = (
        ("missing", found.missing, "missed a living instance that the caller could reach"),
        ("dead", found.dead_verified, "had an ended instance as verified"),
        ("marked", found.dead_marked, "had an ended instance, marked as unverified"),
        ("behind-cut", found.dead_behind_cut, "had an instance that ended behind a partition"),
        ("not wrong", found.missing_behind_cut, "missed only instances behind a partition"),
    )
    return pairs + [(name, f"{count:,} {what}") for name, count, what in kinds if count]


def _traffic(found: Traffic, *, streams: bool) -> list[tuple[str, str]]:
    rate = f"{digits(found.datagrams_per_peer_per_second)} a second from each peer"
    pairs = [("datagrams", f"{rate}, with {size(found.bytes_per_peer_per_second)}")]
    if streams and found.stream_bytes_per_peer_per_second:
        sent = size(found.stream_bytes_per_peer_per_second)
        pairs.append(("streams", f"{sent} a second from each peer"))
    if between := found.bytes_between_zones_per_second:
        pairs.append(("zones", f"{size(between)} a second between them, from all peers"))
    return pairs


def _processor(found: ProcessorTime) -> list[tuple[str, str]]:
    cores = f"each host has {many(found.cores, 'core')}"
    return [
        ("processor", f"{digits(found.ms_per_peer_per_second)} ms a second for each peer; {cores}"),
        ("costs", f"measured {found.measured}"),
    ]


def _work(found: Work) -> str:
    return (
        f"{found.events:,} events in {duration(found.wall_seconds)}"
        f" ({found.events_per_second:,.0f} a second), {found.peak_rss_mib:,.0f} MiB at most"
    )
