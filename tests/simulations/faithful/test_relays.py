"""Only a running peer carries updates around a cut."""

import pytest

from gossamer.simulations import simulate

pytestmark = pytest.mark.long

MESH = {"peers": 4, "duration": 50, "zone": [{"name": "eu"}, {"name": "us"}]}
CUT = {"at": 5, "for": 25, "cut": ["eu", "us"]}
JOIN = {"at": 1, "join": 1}


@pytest.mark.parametrize(
    "events",
    [
        [{"at": 40, "join": 1}],
        [JOIN, {"at": 3, "leave": "p4"}],
        [JOIN, {"at": 5.1, "crash": "p4"}],
    ],
)
def test_a_peer_that_does_not_run_is_no_relay(events):
    report = simulate({**MESH, "event": [CUT, *events]})
    assert report.false_accusations.deaths == report.false_accusations.deaths_by_cut
    assert report.convergence.reachable_times().p99.seconds < 5
