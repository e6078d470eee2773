"""`from-mesh` and `find-outages` on eight real hosts, and the predicted faults done for real."""

import json
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import pytest
from real.command_line import gossamer
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import everywhere

pytestmark = [*needs_namespaces(), pytest.mark.long, outside_ci]

ZONES = {"a": ["db-1", "web-1", "web-2"], "b": ["web-3", "idx-1", "idx-2"], "c": ["web-4", "web-5"]}
SERVICES = {"payments": ["db-1"], "search": ["idx-1", "idx-2"], "web": ["web-1", "web-3", "web-4"]}
PORT = 8080
MAX_OUTAGE = 15


def register(peer, service):
    assert peer.gossamer("register", service, "--port", str(PORT), "--id", peer.name).code == 0


def settle(peers, instances):
    def is_settled(peer):
        return peer.is_calm(len(peers)) and peer.info()["instances"] == instances

    everywhere(list(peers.values()), is_settled, 120)


def find_outages(peer, directory):
    mesh = directory / "mine.toml"
    mesh.write_text(peer.gossamer("simulate", "from-mesh").out)
    result = gossamer("simulate", "find-outages", str(mesh), "--out", str(directory), "--json")
    return result.code, json.loads(result.out)


def is_down(peer, service):
    """Whether the peer's host connects to no listed instance, for longer than the limit."""
    deadline = time.monotonic() + MAX_OUTAGE + 1
    while time.monotonic() < deadline:
        for instance in peer.ask("GET", f"/v1/services/{service}")[1].get("instances", ()):
            with suppress(OSError):
                connect = partial(socket.create_connection, (instance["address"], PORT), 1)
                peer.host.call(connect).close()
                return False
        time.sleep(0.5)
    return True


def outages_without(lab, peers, victims):
    """Silence hosts as a power failure does; return how many callers lose each service."""
    callers = [peer for name, peer in peers.items() if name not in victims]
    for name in victims:
        peers[name].signal(signal.SIGSTOP)
        lab.drop(None, peers[name].host)
    with ThreadPoolExecutor(len(callers) * len(SERVICES)) as pool:
        calls = {name: pool.map(partial(is_down, service=name), callers) for name in SERVICES}
    lab.heal()
    for name in victims:
        peers[name].signal(signal.SIGCONT)
    return {service: count for service, down in calls.items() if (count := sum(down))}


def test_three_planted_weaknesses_are_found_and_real(lab, tmp_path):
    peers, join = {}, ()
    for zone, names in ZONES.items():
        for name, host in zip(names, lab.hosts(len(names)), strict=True):
            join = join or ("--join", host.seed)
            peers[name] = host.peer(name, "--zone", zone, *join)
            lab.stack.enter_context(host.call(partial(socket.create_server, (host.address, PORT))))
    for service, names in SERVICES.items():
        for name in names:
            register(peers[name], service)
    assert peers["web-1"].gossamer("kv", "put", "app/mode", "live").code == 0
    settle(peers, 6)

    code, report = find_outages(peers["web-1"], tmp_path)
    assert (code, report["undecided"], report["left_out"]) == (1, [], "")
    assert [finding["summary"] for finding in report["findings"]] == [
        "keys are lost if everything restarts",
        "payments is down for all callers if db-1 dies",
        "search is down for all callers if zone b dies",
    ]
    for finding, victims in zip(report["findings"][1:], (["db-1"], ZONES["b"]), strict=True):
        predicted = {name: outage["callers"] for name, outage in finding["services"].items()}
        assert outages_without(lab, peers, victims) == predicted
        settle(peers, 6)

    seed = peers["db-1"]
    seed.stop()
    flags = ("--zone", "a", "--join", peers["web-1"].host.seed)
    peers["db-1"] = seed.host.peer("db-1", *flags, data=tmp_path / "data")
    register(peers["db-1"], "payments")
    register(peers["web-4"], "payments")
    register(peers["web-4"], "search")
    # Each zone needs its own instances, since it may be cut off.
    register(peers["web-3"], "payments")
    register(peers["web-1"], "search")
    settle(peers, 10)
    code, report = find_outages(peers["web-1"], tmp_path)
    assert (code, report["findings"], report["undecided"]) == (0, [], [])
    assert outages_without(lab, peers, ZONES["b"]) == {}
