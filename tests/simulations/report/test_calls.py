"""The picture of calls, and the events above it."""

from dataclasses import replace
from functools import cache

import pytest
from samples.reports import END, HEAL, STEP, partition_report

from gossamer.simulations.report import (
    CallSeries,
    EventLane,
    Reach,
    ServiceLookups,
    SimulationReport,
    style,
)
from gossamer.simulations.report._call_bands import MOST, call_bands
from gossamer.simulations.report._event_markers import place
from gossamer.simulations.report._plots import draw_calls

SAMPLES = int(END / STEP)


def row(service: str, zone: str = "", *, lost: int = 0, retried: int = 0) -> Reach:
    """Return the outcome of one call in each sample, of which the first ones were `lost`."""
    return Reach(
        service=service,
        zone=zone,
        calls=SAMPLES,
        first=(SAMPLES - lost - retried) / SAMPLES,
        retried=retried / SAMPLES,
        unreached=lost / SAMPLES,
        outage=lost * STEP,
        told_after=2.6 if lost else None,
    )


def report_of_calls(*rows: Reach) -> SimulationReport:
    """Return a report with these rows, whose samples have one call each."""
    calls = []
    for each in rows:
        lost, retried = round(each.unreached * SAMPLES), round(each.retried * SAMPLES)
        kinds = "u" * lost + "r" * retried + "f" * (SAMPLES - lost - retried)
        first, again, none = ([int(kind == one) for kind in kinds] for one in "fru")
        calls.append(
            CallSeries(
                service=each.service, zone=each.zone, first=first, retried=again, unreached=none
            )
        )
    report = partition_report(3)
    return replace(report, reach=[*rows], series=replace(report.series, calls=calls))


def test_the_worst_band_comes_first():
    """Equal bands keep the order of the report."""
    report = report_of_calls(
        row("orders"), row("search"), row("stock", retried=3), row("payments", "dublin", lost=80)
    )
    assert [band.reach.service for band in call_bands(report)] == [
        *("payments", "stock", "orders", "search"),
    ]


def test_time_without_calls_is_empty():
    """A single call says nothing about the time before it, or long after it."""
    report = report_of_calls(row("orders"))
    [calls] = report.series.calls
    rare = replace(calls, first=[int(sample == 20) for sample in range(SAMPLES)])
    [band] = call_bands(replace(report, series=replace(report.series, calls=[rare])))
    assert band.shares[20] == (1, 0, 0)
    assert not any(map(any, band.shares[:20] + band.shares[25:]))


def test_calls_of_the_background_load_are_left_out():
    """If the scenario names services with callers, the picture shows their calls alone."""
    lookups = partition_report().lookups
    report = report_of_calls(row("service-1"), row("payments"))
    named = replace(report, services=[ServiceLookups(service="payments", lookups=lookups)])
    assert [band.reach.service for band in call_bands(named)] == ["payments"]
    uncalled = replace(report, services=[ServiceLookups(service="orders", lookups=lookups)])
    assert draw_calls(uncalled) is None


def test_a_short_pause_repeats_the_calls_before_it_and_a_long_one_is_empty():
    """Callers that have ended are not shown as callers that reach the service."""
    report = report_of_calls(row("a", lost=1))
    calls = report.series.calls[0]
    for sample in (1, *range(60, SAMPLES)):
        calls.first[sample] = 0
    shares = call_bands(report)[0].shares
    assert shares[:3] == [(0, 0, 1), (0, 0, 1), (1, 0, 0)]
    assert shares[60] == (1, 0, 0)
    assert shares[-1] == (0, 0, 0)


def test_callers_that_do_not_run_reach_nothing():
    """Their band is empty from the first such sample until their next call."""
    report = report_of_calls(row("a"))
    calls = report.series.calls[0]
    calls.first[20:25] = [0] * 5
    calls.idle.extend(range(20, 23))
    assert [any(each) for each in call_bands(report)[0].shares[19:26]] == [True, *[False] * 5, True]


@pytest.mark.extras
def test_the_picture_says_what_was_left_out():
    """Otherwise "every call reached an instance" would seem to be about all services."""
    with style():
        figure = draw_calls(replace(report_of_calls(row("a")), left_out="2 services"))
    assert "Left out, and so not tested: 2 services" in [each.get_text() for each in figure.texts]


@cache
def crowded():
    """Draw more long names than there is room for."""
    long = [row(f"checkout-{number:02}-frontend-{'x' * 40}", "dublin") for number in range(23)]
    with style():
        figure = draw_calls(
            report_of_calls(
                *long,
                row("payments", "eu-central-1-frankfurt-am-main-b", lost=80),
            )
        )
        figure.draw_without_rendering()
    return figure


@pytest.mark.extras
def test_more_bands_than_fit_are_counted():
    """The worst bands are shown, and a line says how many others there are."""
    axes = crowded().axes[-1]
    names = [label.get_text() for label in axes.get_yticklabels()]
    assert len(names) == MOST
    assert names[0].startswith("payments\nfrom eu-cen")
    assert "4 more are not shown; all their calls reached an instance" in [
        text.get_text() for text in axes.texts
    ]


@pytest.mark.extras
def test_no_text_is_cut_off():
    """Long names of services and zones are shortened to fit into the picture."""
    figure = crowded()
    texts = [*figure.texts]
    for axes in figure.axes:
        texts += [*axes.texts, *axes.get_yticklabels(), axes.xaxis.label]
    for text in texts:
        box = text.get_window_extent()
        assert 0 <= box.x0 <= box.x1 <= figure.bbox.x1, text.get_text()
        assert 0 <= box.y0 <= box.y1 <= figure.bbox.y1, text.get_text()


@pytest.mark.extras
def test_events_share_a_row_only_if_their_texts_do_not_meet():
    """A text that would leave the picture begins further to the left."""
    cut = EventLane("cut frankfurt from dublin", [(10.0, HEAL)])
    crash = EventLane("processes of p0 died", [(20.0, None)])
    late = EventLane("processes of p1 died", [(59.0, None)])
    placed = place([cut, crash, late], END, 8.0)
    assert [each.row for each in placed] == [0, 1, 0]
    assert placed[0].end == "heal"
    assert placed[2].text_at < 59.0 / END * 8.0 - 0.5
