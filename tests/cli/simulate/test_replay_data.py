"""The data of the replay page."""

import pytest

from gossamer.cli.simulate.replay._data import MAX_CHANGES, _select_changes, page_data
from gossamer.simulations import EventLog, simulate


@pytest.mark.parametrize("count", [0, MAX_CHANGES, MAX_CHANGES + 1, 5000])
def test_the_slowest_changes_and_a_sample_of_the_others_are_shown(count):
    changes = [{"change": number, "delay": number} for number in range(count)]
    shown = _select_changes(changes)
    assert shown[-100:] == changes[-100:]
    if count <= MAX_CHANGES:
        assert shown == changes
    else:
        assert 150 < len(shown) <= MAX_CHANGES
        assert shown[0]["delay"] < count / 50


def test_a_band_shows_the_chain_of_needs():
    services = [{"name": "api", "needs": "auth"}, {"name": "auth", "needs": "db"}, {"name": "db"}]
    scenario = {"peers": 2, "duration": 5, "service": services, "caller": [{"service": "api"}]}
    events = EventLog()
    report = simulate(scenario | {"event": [{"at": 1, "stop": "db"}]}, events=events)

    [band] = page_data(report, events)["bands"]

    assert (band["service"], band["cause"]) == ("api", "it needs auth, which needs db")
