"""Of several timeouts that apply to an attempt, the shortest counts."""

from types import SimpleNamespace

import pytest

pytest.importorskip("aiohttp")
pytest.importorskip("requests")

from urllib3 import Timeout

from gossamer.peers.sdk.calling import aiohttp, requests

pytestmark = pytest.mark.extras


@pytest.mark.parametrize(("total", "shortest"), [(None, 5), (2, 2), (9, 5)])
def test_a_total_timeout_competes_with_the_others(total, shortest):
    assert aiohttp._timeouts(total, None, 5, 5) == (shortest, shortest)
    assert requests._limit(Timeout(total), SimpleNamespace(seconds_left=5)).total == shortest
