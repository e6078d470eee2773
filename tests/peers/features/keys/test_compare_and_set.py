"""Clients at three real peers add to one key by compare-and-set."""

import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from real.needed import outside_ci
from real.processes import eventually, everywhere, peers_in

from gossamer.client import Client, NoAnswer
from gossamer.peers import Changed, Unavailable

pytestmark = pytest.mark.processes

CLIENTS = 20
# In seconds; for a busy machine.
LIMIT = 220


def add(address: str, times: int) -> Counter[str]:
    """Add 1 until that was acknowledged often enough; return the numbers of the outcomes."""
    found, ends = Counter[str](), time.monotonic() + LIMIT
    with Client(address) as client:
        while found["written"] < times:
            assert time.monotonic() < ends, found
            try:
                present = client.kv.get("sum")
                value, stamp = (int(present.text), present.stamp) if present else (0, 0)
                client.kv.put("sum", str(value + 1), cas=stamp)
                found["written"] += 1
            except Changed:
                time.sleep(0.02)
            except NoAnswer:
                found["unanswered"] += 1
            except Unavailable as error:
                found["unanswered" if error.field == "cas" else "refused"] += 1
                time.sleep(0.1)
    return found


def total(address: str) -> int:
    with Client(address) as client:
        found = client.kv.get("sum")
    return int(found.text) if found else 0


@pytest.mark.parametrize(
    ("kills", "times"),
    [
        pytest.param(False, 50, marks=outside_ci, id="all live"),
        pytest.param(True, 15, id="each is killed"),
        pytest.param(True, 50, marks=outside_ci, id="each is killed in a longer run"),
    ],
)
def test_no_addition_is_lost(kills: bool, times: int, tmp_path: Path) -> None:
    with peers_in(tmp_path) as starter, ThreadPoolExecutor(CLIENTS) as pool:
        peers = starter.mesh(3)
        running = [pool.submit(add, peers[each % 3].http, times) for each in range(CLIENTS)]
        for number, peer in enumerate(peers if kills else ()):
            other = peers[number - 1]
            least = CLIENTS * times * (number + 1) // 5
            eventually(lambda at=other.http, least=least: total(at) > least, LIMIT)
            peer.kill()
            flags = "--join", other.gossip
            peers[number] = starter.start(peer.name, *flags, bind=peer.gossip, http=peer.http)
            everywhere(peers, lambda each: len(each.members("alive")) == 3, 30)
        found = sum((each.result() for each in running), Counter[str]())
        eventually(lambda: len({total(each.http) for each in peers}) == 1, 30)
        assert found["written"] == CLIENTS * times
        unanswered = found["unanswered"] if kills else 0
        assert found["written"] <= total(peers[0].http) <= found["written"] + unanswered
