"""The pure decisions of regions, as tables."""

import pytest

from gossamer.gossip import Reason
from gossamer.peers.state.regions import _claims, _status
from gossamer.peers.state.regions._claims import Claim, Contest, Rival
from gossamer.peers.state.regions._format import RegionState
from gossamer.peers.state.regions._status import LONG_AGO, BridgeCopy, Memory, as_received

TIME = 900
GOOD, PARTIAL = BridgeCopy(RegionState(True)), BridgeCopy(RegionState(False))
CUT_OFF, GIVEN_UP = BridgeCopy(RegionState(True, 500)), BridgeCopy(RegionState(True, 500, True))
DEAD, ON_DISK = BridgeCopy(GOOD.state, 600), BridgeCopy(GOOD.state, LONG_AGO)
NEW, SHOWN = Memory(), Memory(is_shown=True, was_complete=True)


@pytest.mark.parametrize(
    ("copies", "memory", "status", "lost_since", "used"),
    [
        ([PARTIAL], NEW, "UNKNOWN", 0, "a"),
        ([GOOD, GOOD], NEW, "UP", 0, "ab"),
        ([CUT_OFF, DEAD, GOOD], SHOWN, "UP", 0, "c"),
        ([CUT_OFF], SHOWN, "LOST", 500, "a"),
        ([CUT_OFF], SHOWN._replace(lost_since=400), "LOST", 400, "a"),
        ([CUT_OFF._replace(is_outdated=True)], SHOWN, "LOST", TIME, ""),
        ([DEAD], SHOWN, "LOST", TIME, ""),
        ([PARTIAL], SHOWN, "LOST", TIME, ""),
        ([], SHOWN, "LOST", TIME, ""),
        ([ON_DISK, DEAD], NEW, "LOST", 600, "b"),
        ([ON_DISK], NEW, "LOST", TIME, "a"),
        ([DEAD], Memory(True, lost_since=800, is_estimate=True), "LOST", 600, "a"),
        ([CUT_OFF], SHOWN._replace(given_up_at=499), "LOST", 500, "a"),
        ([CUT_OFF], SHOWN._replace(given_up_at=500), "GIVEN_UP", 500, "a"),
        ([CUT_OFF, GIVEN_UP], SHOWN, "GIVEN_UP", 500, "b"),
        ([DEAD], Memory(given_up_at=550), "GIVEN_UP", 600, "a"),
        ([GIVEN_UP, GOOD], Memory(lost_since=500, given_up_at=550), "UP", 0, "b"),
    ],
)
def test_the_status_of_a_region(copies, memory, status, lost_since, used):
    verdict = _status.decide(dict(zip("abc", copies, strict=False)), memory, TIME)
    assert (verdict.status.name, verdict.lost_since) == (status, lost_since)
    assert "".join(verdict.best.bridges if verdict.best.is_used else ()) == used


WHY = Reason("region-conflict", "")
REFUSED = Claim(refusal=WHY, free_at=120.0)


@pytest.mark.parametrize(
    ("claim", "contest", "expected"),
    [
        (Claim(), Contest([], None, 0), Claim(TIME)),
        (Claim(), Contest([], None, 2000), Claim(2001)),
        (Claim(), Contest([], Rival(50, False, WHY), 50), REFUSED),
        (Claim(60), Contest([], Rival(50, False, WHY), 50), REFUSED),
        (Claim(60), Contest([40], Rival(50, True, WHY), 50), Claim(40)),
        (Claim(50), Contest([], Rival(50, True, WHY), 50), REFUSED),
        (Claim(50), Contest([], Rival(50, False, WHY), 50), Claim(50)),
        (Claim(), Contest([], None, 50, has_unheard_rival=True), Claim(is_undecided=True)),
        (Claim(60), Contest([], None, 50, has_unheard_rival=True), Claim(60)),
        (REFUSED, Contest([], None, 0), REFUSED),
        (REFUSED._replace(free_at=100.0), Contest([], None, 0), Claim(TIME)),
    ],
)
def test_the_claim_to_a_name(claim, contest, expected):
    assert _claims.decide(claim, contest, TIME, 100.0) == expected


def test_a_copy_that_is_behind_twice_has_the_greater_age():
    for at_bridge, expected in (0, 5000), (1000, 1000), (9000, 5000):
        assert as_received("us", RegionState(behind=at_bridge), 5000).behind == expected
