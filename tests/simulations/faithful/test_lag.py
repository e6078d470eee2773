"""A peer that stays behind shows in the verdict, unless a fault explains it."""

import pytest
from real.needed import outside_ci

from gossamer.gossip.sync._anti_entropy import AntiEntropy
from gossamer.gossip.sync._open_exchanges import Exchanges
from gossamer.simulations import simulate
from gossamer.simulations.report import verdict

pytestmark = pytest.mark.long

MESH = {
    "peers": 5,
    "duration": 18,
    "service": [{"name": "db", "peers": ["p2", "p0"]}],
    "workload": {"lookups": 0, "instances": 0, "probes": 0},
}
# p4 misses the last change of p2.
MISSED = [{"at": 1, "for": 2, "cut": ["p4", "rest"]}, {"at": 1.1, "stop": "db", "peers": "p2"}]


def run(*events, **changes):
    return simulate({**MESH, "event": events, **changes})


@pytest.fixture
def postpone_syncs(monkeypatch):
    """Return a function that refuses all syncs for some seconds after the first."""

    def postpone(seconds):
        start_sync, tried = Exchanges.start_sync, []

        def late(self, purpose, address, now, **options):
            tried.append(now)
            return now >= tried[0] + seconds and start_sync(self, purpose, address, now, **options)

        monkeypatch.setattr(Exchanges, "start_sync", late)

    return postpone


@outside_ci
def test_a_flood_that_stops_anti_entropy_shows_in_the_verdict(monkeypatch):
    """The rule of 0.18.0 is planted: no sync begins during a flood of updates."""
    sync_if_due = AntiEntropy._sync_if_due

    def unless_flooded(self, row, now, **options):
        if not self._broadcaster.is_flooded(now):
            sync_if_due(self, row, now, **options)

    workload = {"lookups": 0, "instances": 3, "changes": 250}
    monkeypatch.setattr(AntiEntropy, "_sync_if_due", unless_flooded)

    report = run(*MISSED, workload=workload, duration=16)

    [lag] = [lag for lag in report.lagging if lag.peer == "p4"]
    assert (lag.owner, lag.at) == ("p2", pytest.approx(3, abs=0.25))
    assert lag.seconds == pytest.approx(report.lookups.wrong_for.max - 1.9, abs=2)
    assert f"p4 stayed behind p2 for {lag.seconds:.0f} s (from second 3)" in verdict(report)[1]


@pytest.mark.parametrize(
    "elsewhere",
    [{"cut": ["p1", "rest"]}, {"pause": "p1"}, {"skew": "all", "seconds": 1}],
)
def test_it_is_a_warning_although_the_peer_catches_up(elsewhere, postpone_syncs):
    """A fault of another peer excuses nothing."""
    postpone_syncs(13)

    report = run(*MISSED, {"at": 5, "for": 12, **elsewhere}, duration=25)

    assert report.converged
    assert [lag.peer for lag in report.lagging] == ["p4"]
    word, why = verdict(report)
    assert word == "WARNING"
    assert f"p4 stayed behind p2 for {report.lagging[0].seconds:.0f} s (from second 3)" in why


def test_a_shorter_lag_is_no_warning(postpone_syncs):
    postpone_syncs(6)

    report = run(*MISSED)

    assert 4 < report.recovery.times.max.seconds < 10
    assert (report.lagging, verdict(report)[0]) == ([], "OK")


@pytest.mark.parametrize(
    "fault",
    [
        {"cut": ["p2", "rest"]},
        {"cut": ["p0..p1", "p2..p3", "p4"]},
        {"disturb": "p4", "to": "rest", "loss": 0.999},
        {"hold": "p2"},
        {"slow": "p4", "each_ms": 20_000},
    ],
)
def test_the_time_of_a_fault_does_not_count(fault):
    report = run({"at": 1, "for": 13, **fault}, MISSED[1], duration=16)

    assert report.convergence.to_all.max.seconds > 10
    assert report.lagging == []
