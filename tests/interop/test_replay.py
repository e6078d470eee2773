"""The simulator's replay in a real browser, opened from disk."""

import json
from dataclasses import replace

import pytest
from playwright.sync_api import expect
from real.browser import violations
from real.command_line import gossamer
from real.needed import outside_ci

from gossamer.cli.simulate.replay.document import replay_page
from gossamer.simulations import EventLog, load_scenario, simulate
from gossamer.simulations.report import bounded, report_of
from gossamer.simulations.scenario import CutAction, Event

MARKUP = "</script></title><!--<img src=x> {data} 東京"
PROCESSES = """
peers = 6
duration = 30
workload = { instances = 0, lookups = 0, registrations = 0 }
event = [
  { at = 1.1, for = 14, crash = "p0" },
  { at = 2.1, for = 3, pause = "p1" },
  { at = 3.1, leave = "p2" },
  { at = 7.1, join = 1 },
  { at = 18.1, for = 2, cut = ["p3", "p4"] },
  { at = 22.1, for = 2, cut = ["p3", "p4", "rest"] },
  { at = 26.1, cut = ["p3", "p4"] },
  { at = 26.1, crash = ["p0", "p1", "p5", "p6"] },
]
"""
COUNT_STATUSES = """async (status) => {
  const { run, isPresent, viewAt } = await import("replay/run.js");
  const others = (peer, time) => viewAt(peer, time).filter((_, index) => index !== peer.index);
  return run.series.seconds.map((time) => run.peers.filter((peer) => isPresent(peer, time))
    .flatMap((peer) => others(peer, time)).filter((seen) => seen === status).length);
}"""


@pytest.fixture(scope="module")
def partition(tmp_path_factory):
    folder = tmp_path_factory.mktemp("partition")
    ran = gossamer("simulate", "partition", "--peers", "12", "--no-advise", "--out", str(folder))
    report = report_of(json.loads((folder / "report.json").read_text()))
    return folder / "replay.html", report, " ".join(ran.out.split())


@pytest.fixture
def replay(page, tmp_path):
    def open_replay(scenario, **limits):
        log = EventLog(**limits)
        report = simulate(scenario, events=log)
        (tmp_path / "replay.html").write_text(replay_page(report, log), encoding="utf-8")
        page.goto((tmp_path / "replay.html").as_uri())
        return report

    return open_replay


def seek(page, seconds):
    page.get_by_role("slider", name="Time").fill(str(seconds))


def legend(page, card="mesh"):
    return expect(page.locator(f"#{card} .mesh-legend [data-state]"))


def test_the_mesh_splits_and_heals_from_one_file(page, partition):
    path, _, _ = partition
    requests = []
    page.on("request", lambda request: requests.append(request.url))
    page.goto(path.as_uri())
    seek(page, 29)
    expect(page.locator(".mesh-rift")).to_contain_text("6 cut off")
    legend(page).to_have_text(["12 running"])
    page.locator("#mesh [data-member=p9]").click()
    legend(page).to_have_text(["6 alive", "6 dead"])
    for _theme in ("light", "dark"):
        assert violations(page) == []
        page.get_by_label("Dark or light").click()
    page.get_by_label("Speed").select_option("60")
    page.get_by_role("button", name="Play").click()
    expect(page.locator(".clock")).to_have_text("60.0 s")
    legend(page).to_have_text(["12 alive"])
    expect(page.locator(".mesh-rift")).to_have_count(0)
    assert [url for url in requests if not url.startswith("data:")] == [path.as_uri()]


@outside_ci
def test_the_replay_of_64_peers_is_small(replay, tmp_path):
    assert replay(load_scenario("partition")).peers == 64
    assert (tmp_path / "replay.html").stat().st_size < 3_000_000


def test_its_figures_equal_the_report(page, partition):
    path, report, printed = partition
    page.goto(path.as_uri())
    seek(page, 25)
    series, sample = report.series, report.series.seconds.index(25)
    lines = series.pending, series.roots, series.dead, series.suspect
    expect(page.locator("#convergence b")).to_have_text([f"{line[sample]:,}" for line in lines])
    legend(page, "spread").to_have_text(["6 received", "6 waiting"])
    page.get_by_role("slider", name="Arrivals").press("End")
    slowest = bounded(report.convergence.to_all.max)
    expect(page.locator(".stepper")).to_contain_text(f"After {slowest}: 11 of 11")
    last = report.convergence.slowest.last
    expect(page.locator(".stepper")).to_contain_text(f"{last} got it from p")
    seek(page, 60)
    expect(page.locator(".clock")).to_have_text("60.0 s")
    for text in page.locator(".verdict, .totals, #results dd").all_inner_texts():
        assert text.removeprefix("So far ") in printed
    assert page.evaluate(COUNT_STATUSES, "dead") == series.dead


def test_peers_come_and_go_and_cuts_are_partial(page, replay, tmp_path):
    (tmp_path / "processes.toml").write_text(PROCESSES)
    report = replay(load_scenario(str(tmp_path / "processes.toml")))
    for status in ("alive", "suspect", "dead", "left"):
        assert page.evaluate(COUNT_STATUSES, status) == getattr(report.series, status)
    expect(page.locator("#calls")).to_contain_text("Not measured")
    seek(page, 4)
    legend(page).to_have_text(["3 running", "1 paused", "1 crashed", "1 left"])
    page.get_by_label("View").select_option(label="p0")
    legend(page).to_have_text(["6 unknown"])
    seek(page, 19)
    expect(page.locator(".faulty-link")).to_have_count(1)
    expect(page.locator(".mesh-rift")).to_have_count(0)
    seek(page, 23)
    expect(page.locator(".mesh-zone.beyond")).to_have_count(2)
    seek(page, 27)  # no peer is left to relay
    expect(page.locator(".mesh-zone.beyond")).to_have_count(1)


def test_a_one_way_cut_has_a_direction_and_its_victim_is_degraded(page, replay):
    cut = Event(at=1, lasts=20, action=CutAction(groups=(("p5",), ("rest",)), one_way=True))
    report = replay(replace(load_scenario("partition", {"peers": "6"}), events=(cut,)))
    seek(page, report.series.seconds[report.series.degraded.index(1)])
    expect(page.locator("#mesh [data-member]:has(.degraded)")).to_have_attribute(
        "data-member", "p5"
    )
    expect(page.locator(".degraded-count")).to_contain_text("1 degraded: ")
    expect(page.locator(".link-description")).to_contain_text("lost all that p5 sent")
    expect(page.locator(".faulty-link .direction")).to_have_count(1 + 5)
    expect(page.locator(".mesh-rift")).to_have_count(0)
    page.get_by_label("View").select_option(label="p0")
    expect(page.locator(".degraded")).to_have_count(0)
    page.get_by_label("View").select_option(label="Ground truth")
    seek(page, 60)
    expect(page.locator(".degraded, .faulty-link")).to_have_count(0)


def test_what_was_truncated_is_unknown(page, replay):
    replay(load_scenario("partition", {"peers": "6", "duration": "35"}), max_bytes_per_kind=1000)
    expect(page.locator(".notice")).to_contain_text("member events stop at")
    page.get_by_label("View").select_option(label="p0")
    legend(page).to_have_text(["6 alive"])
    seek(page, 35)
    legend(page).to_have_text(["6 unknown"])
    # Only changes with all their arrivals are offered.
    legend(page, "spread").to_have_text(["6 received"])


def test_names_stay_text(page, replay):
    scenario = load_scenario("propagate", {"peers": "3", "duration": "5"})
    replay(replace(scenario, name=MARKUP, summary=MARKUP))
    expect(page.locator("h1")).to_have_text(f"Replay: {MARKUP}")
    assert page.title().startswith(MARKUP)
    expect(page.locator("img")).to_have_count(1)
