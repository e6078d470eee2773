"""Reports of silent hosts that are repeated, outdated or forged."""

import pytest
from virtual.cores import EPOCH, Bench

from gossamer.gossip import Doubt, DoubtChanged
from gossamer.gossip.messages import SilenceReport

HIGHEST = 2**64 - 1


@pytest.fixture
def bench():
    bench = Bench()
    bench.meet("a", "b", "x", "y")
    return bench


def doubted_after(bench, *reports):
    bench.hear("a", updates=[report.encode() for report in reports])
    bench.run(0.1)
    return {each.name for each in bench.events(DoubtChanged) if Doubt.HOST_SILENT in each.doubt}


def test_only_a_report_above_the_last_one_of_its_origin_counts(bench):
    assert doubted_after(bench, SilenceReport("a", EPOCH, 2, ["x"])) == {"x"}
    outdated = [SilenceReport("a", EPOCH, number, ["y"]) for number in (1, 2)]
    assert "y" not in doubted_after(bench, *outdated)
    assert "y" in doubted_after(bench, SilenceReport("b", EPOCH, 1, ["y"]))


@pytest.mark.parametrize("forged", ["stranger", "future", "past", "own"])
def test_a_report_that_no_other_member_can_have_made_is_ignored(bench, forged):
    """With this peer's name, it would leave no number for the next real report."""
    origin, epoch = {
        "stranger": ("z", EPOCH),
        "future": ("a", EPOCH + 1),
        "past": ("a", EPOCH - 1),
        "own": ("me", bench.core.epoch),
    }[forged]
    report = SilenceReport(origin, epoch, HIGHEST, ["x"])
    assert not doubted_after(bench, report)
    assert report.encode() not in bench.updates()
    assert doubted_after(bench, SilenceReport("a", EPOCH, 1, ["x"])) == {"x"}
