"""A report's file, its plots, and the sentences above them."""

import json
import struct
import sys
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

import pytest
from samples.reports import partition_report

from gossamer.simulations import MissingExtra
from gossamer.simulations.report import (
    Convergence,
    Curve,
    Happening,
    Series,
    SimulationReport,
    Spread,
    convergence_finding,
    detection_finding,
    duration,
    grid,
    lanes,
    members_finding,
    outcome,
    percent,
    report_of,
    save,
    size,
    style,
    traffic_finding,
    write_report,
)
from gossamer.simulations.report._plots import PLOTS
from gossamer.simulations.scenario import Latency, ZonePath


def _names(paths: list[Path]) -> set[str]:
    return {path.name for path in paths}


def _is_well_formed(path: Path) -> bool:
    data = path.read_bytes()
    if path.suffix == ".svg":
        return ElementTree.fromstring(data).tag.endswith("}svg")
    width, height = struct.unpack(">II", data[16:24])
    return data.startswith(b"\x89PNG\r\n\x1a\n") and width == 1500 and 300 < height < 2000


def _draw(report: SimulationReport, directory: Path, *names: str) -> list[Path]:
    """Draw only some of the plots, because each takes some tenths of a second."""
    written: list[Path] = []
    with style():
        for name in names:
            figure = PLOTS[name](report)
            if figure is not None:
                written += save(figure, directory, name)
    return written


@pytest.fixture(scope="module")
def written(tmp_path_factory: pytest.TempPathFactory) -> list[Path]:
    """Write a whole report into a new directory; return the paths."""
    return write_report(partition_report(5), tmp_path_factory.mktemp("out") / "new" / "folder")


@pytest.mark.extras
def test_a_report_becomes_a_document_and_plots_of_both_kinds(written: list[Path]) -> None:
    """Each plot is a valid PNG and SVG of a readable size."""
    names = ("overview", "convergence", "members", "traffic", "detection")
    kinds = {f"{name}.{kind}" for name in names for kind in ("png", "svg")}
    assert _names(written) == {"report.json"} | kinds
    for path in written[1:]:
        assert _is_well_formed(path), path


@pytest.mark.extras
def test_the_document_can_be_shown_again(written: list[Path], tmp_path: Path) -> None:
    """A report read from its file equals the original, and gives identical plots."""
    document = json.loads(written[0].read_text())
    assert report_of(document) == partition_report(5)
    again = _draw(report_of(document), tmp_path, "overview", "convergence")
    for path in again:
        assert path.read_bytes() == written[0].with_name(path.name).read_bytes(), path.name


def test_zones_and_their_paths_are_read_again() -> None:
    """The description of the simulated network survives JSON unchanged."""
    far = ZonePath(zones=("a", "b"), latency=Latency(kind="constant", low_ms=80))
    report = replace(partition_report(3), zones={"a": 3.0, "b": 1.0}, paths=(far,))
    assert report_of(json.loads(json.dumps(report.as_json()))) == report


@pytest.mark.parametrize("document", [{}, {"scenario": "x"}, {"scenario": 1, "convergence": 2}])
def test_what_is_no_report_is_refused(document: dict[str, object]) -> None:
    """The error says that the document is not a report, instead of a failure later."""
    with pytest.raises(ValueError, match="not the report"):
        report_of(document)


def test_unknown_keys_of_a_later_version_are_passed_over() -> None:
    """A report of a later version, with unknown keys, can still be shown."""
    report = partition_report(3)
    assert report_of({**report.as_json(), "news": 1}) == report


@pytest.mark.extras
def test_a_plot_with_nothing_to_show_is_left_out(tmp_path: Path) -> None:
    """Without crashes, changes or samples, their plots are omitted."""
    report = partition_report(1, crashes=0, changes=0)
    assert _draw(report, tmp_path, "convergence", "detection") == []
    unsampled = replace(report, series=Series())
    assert _draw(unsampled, tmp_path, "overview", "members", "traffic") == []


@pytest.mark.extras
def test_the_smallest_mesh_can_be_drawn(tmp_path: Path) -> None:
    """Even one idle peer has its band and its traffic."""
    report = replace(partition_report(1, crashes=0, changes=0), timeline=[])
    drawn = _draw(report, tmp_path, "members", "traffic")
    assert len(drawn) == 4
    assert all(_is_well_formed(path) for path in drawn)


@pytest.mark.extras
@pytest.mark.long
def test_a_thousand_peers_have_a_thousand_bands(tmp_path: Path) -> None:
    """A large mesh has one band per peer, in a picture of limited height."""
    report = partition_report(1000)
    assert len(grid(report.series, 1000, 1000).rows) == 1000
    assert all(_is_well_formed(path) for path in _draw(report, tmp_path, "members"))


def test_a_crowd_shows_its_gravest_state() -> None:
    """If several peers or samples share a cell, it shows the worst state, however short."""
    series = Series(seconds=[0.0, 1.0, 2.0, 3.0], peers=["p0", "p1"], bands=["aaaa", "asla"])
    assert grid(series, 3, 2).rows == ["aaa", "asl"]
    assert grid(series, 1, 1).rows == ["s"]
    assert grid(series, 1, 1).peers_in_row == 2


def test_no_state_is_drawn_before_it_was_seen() -> None:
    """A state lasts until the next sample, so that no effect appears before its cause."""
    series = Series(seconds=[0.0, 2.0, 4.0], peers=["p0"], bands=["aad"])
    assert grid(series, 8, 1).rows == ["aaaaaaaa"]
    assert grid(replace(series, bands=["add"]), 4, 1).rows == ["aadd"]


def test_happenings_of_one_kind_share_a_row() -> None:
    """However many peers crash, the timeline has only a few rows."""
    crashes = [Happening(at=number, what=f"crash p{number}") for number in range(9)]
    cuts = [Happening(at=number, what="cut a from b", until=99.0) for number in (1.0, 2.0)]
    one, other = lanes([*crashes, *cuts], 10.0)
    assert (one.label, len(one.spans)) == ("crash p0 and 8 more", 9)
    assert (other.label, other.spans) == ("cut a from b, 2 times", [(1.0, 10.0), (2.0, 10.0)])
    kinds = [Happening(at=1.0, what=letter) for letter in "abcdefghij"]
    assert len(lanes(kinds, 10.0, most=4)) == 4


@pytest.mark.extras
def test_names_that_look_like_formulas_are_drawn_as_they_are(tmp_path: Path) -> None:
    """A dollar sign or a bracket in an event's text does not break a plot."""
    report = partition_report(3)
    odd = replace(report, timeline=[Happening(at=1.0, what="cut $x^{ from \\frac <&>" * 9)])
    assert all(_is_well_formed(path) for path in _draw(odd, tmp_path, "traffic"))


def test_without_matplotlib_the_document_is_written_and_the_extra_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without matplotlib, the simulation's results are still saved."""
    monkeypatch.setitem(sys.modules, "matplotlib.figure", None)
    with pytest.raises(MissingExtra, match="the extra 'sim'"):
        write_report(partition_report(3), tmp_path)
    assert json.loads((tmp_path / "report.json").read_text())["peers"] == 3


@pytest.mark.parametrize(
    ("seconds", "said"),
    [
        *((None, "-"), (0.0, "0 s"), (0.00025, "0.25 ms"), (0.0413, "41.3 ms"), (0.9999, "1 s")),
        *((1.234, "1.23 s"), (125.4, "125 s"), (12345.6, "12,346 s")),
    ],
)
def test_times_have_three_digits_and_a_fitting_unit(seconds: float | None, said: str) -> None:
    """A time has the same form on the terminal and above a plot."""
    assert duration(seconds) == said


def test_shares_and_sizes_never_round_to_nothing_or_all() -> None:
    """A share close to 0 or 1 must not look like exactly 0 or 1."""
    assert [percent(share) for share in (0.0, 1e-6, 0.005, 0.99999, 1.0, None)] == [
        *("0 %", "< 0.01 %", "0.5 %", "> 99.99 %", "100 %", "-"),
    ]
    assert [size(count) for count in (0.0, 999.0, 2310.0, 4e6)] == [
        *("0 B", "999 B", "2.31 kB", "4 MB"),
    ]


def _unlucky(report: SimulationReport) -> SimulationReport:
    nobody = Convergence(
        changes=3, complete=0, p50=None, p99=None, max=None,
        half=Spread(), nearly=Spread(), everybody=Spread(), curve=Curve(),
    )  # fmt: skip
    return replace(
        report, convergence=nobody, detection=replace(report.detection, detected=0), converged=False
    )


def test_titles_state_what_was_found() -> None:
    """Each title is a sentence with a figure, and reports failures as such."""
    report = partition_report()
    assert convergence_finding(report).endswith("reachable peers in 39.5 ms (p99)")
    assert "reachable peers in 1.75 s" in detection_finding(report)
    assert "as dead, first at 14 s; at the end 0 %" in members_finding(report)
    assert "11.4 datagrams with 2.31 kB" in traffic_finding(report)
    assert "healing took 1.31 s" in outcome(report)
    bad = _unlucky(report)
    assert convergence_finding(bad).endswith("3 of 3 did not reach all")
    assert detection_finding(bad).endswith("3 of 3 did not reach all")
    assert "did not agree" in outcome(bad)


@pytest.mark.extras
@pytest.mark.parametrize("name", ["convergence", "detection"])
def test_no_label_lies_in_a_panel_of_times(name: str) -> None:
    """The names of the lines are in the key above it."""
    with style():
        figure = PLOTS[name](partition_report(3))
    assert figure is not None
    assert not any(axes.texts for axes in figure.axes)
    assert any("median" in text.get_text() for text in figure.texts)


@pytest.mark.extras
def test_the_bands_of_members_have_their_zones() -> None:
    """Each name stands beside the middle of its peers."""
    with style():
        figure = PLOTS["members"](replace(partition_report(4), zones={"oslo": 3.0, "lyon": 1.0}))
    assert figure is not None
    found = {text.get_text(): text.get_position()[1] for text in figure.axes[-1].texts}
    assert found == {"oslo": 1.5, "lyon": 3.5}


@pytest.mark.extras
@pytest.mark.parametrize("last", [0.07, 0.4, 9.0, 300.0])
def test_the_time_axis_of_convergence_has_several_labels(last: float) -> None:
    report = partition_report(3)
    times = Spread.of([last])
    curve = Curve([0.0, 0.002, 0.005, last], [0.0, 0.1, 0.6, 1.0])
    convergence = replace(report.convergence, curve=curve, everybody=times, to_reachable=None)
    [axes] = PLOTS["convergence"](replace(report, convergence=convergence, theory=[])).axes

    left, right = axes.get_xlim()
    assert 4 <= sum(left <= tick <= right for tick in axes.get_xticks()) <= 13
