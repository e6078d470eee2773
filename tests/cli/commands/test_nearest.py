"""`gossamer rtt`, `lookup --nearest`, and `from-mesh` with estimated round trips."""

import tomllib
from collections import defaultdict

import pytest
from real.command_line import gossamer
from virtual.canned_peer import canned_peer

from gossamer.testing import make_instance

# Where the members are on a line, in seconds of a round trip.
PLACES = {"a": 0.0, "b": 0.001, "c": 0.02, "d": 0.021, "e": 0.1, "f": 0.101}


def test_rtt_prints_milliseconds(monkeypatch):
    canned_peer(monkeypatch, {"/v1/rtt?from=a&to=b": {"from": "a", "to": "b", "rtt": 0.04126}})
    assert gossamer("rtt", "a", "b").out == "a <-> b: about 41.260ms\n"


def test_lookup_keeps_the_order_of_the_peer_and_chooses_the_nearest_with_a_weight(monkeypatch):
    instances = [
        {**make_instance(id=name, port=port, weight=port - 1).to_json(), "rtt": rtt}
        for name, port, rtt in (("z", 1, 0.0), ("y", 2, 0.0123), ("x", 99, None))
    ]
    answers = {"/v1/services/orders": {"instances": instances}}
    canned_peer(monkeypatch, answers | {"/v1/no-calls/orders": {"instances": []}})
    rows = [each.split() for each in gossamer("lookup", "orders", "--nearest").out.splitlines()]
    assert [(each[0], each[3]) for each in rows[1:]] == [
        ("z", "0.0ms"),
        ("y", "12.3ms"),
        ("x", "-"),
    ]
    assert gossamer("lookup", "orders", "--nearest", "--one").out.endswith(":2\n")


def from_mesh(monkeypatch, places, zones=None, earlier=()):
    """Return the text that `from-mesh` writes at the member `a`; `earlier` have no coordinates."""
    zones = zones or dict.fromkeys(places)
    members = [
        {"name": x, "zone": zones[x], "status": "alive", "rtt": at or None, "address": "[::1]:7"}
        for x, at in places.items()
    ]
    answers = {
        "/v1/info": {"name": "a", "zone": zones["a"], "profile": "lan"},
        "/v1/members": {"members": members},
        "/v1/regions": {"regions": []},
        "/v1/services": {"services": []},
        "/v1/settings": {"protocol": {}, "registry": {}},
    }
    for origin, here in places.items():
        row = [{"name": x, "rtt": abs(at - here)} for x, at in places.items()]
        for each in row:
            if (pair := {origin, each["name"]}) & {*earlier} and "a" not in pair:
                each["rtt"] = None
        answers[f"/v1/distances?from={origin}"] = {"members": row}
    canned_peer(monkeypatch, defaultdict(dict, answers))
    return gossamer("simulate", "from-mesh").out


def test_from_mesh_makes_zones_of_members_that_are_near_each_other(monkeypatch):
    text = from_mesh(monkeypatch, PLACES)
    zones = [(each["name"], each["share"]) for each in tomllib.loads(text)["zone"]]
    assert zones == [("near-a", 2), ("near-c", 2), ("near-e", 2)]
    assert 'name = "near-c"  # estimated' in text


def test_from_mesh_makes_no_zone_around_a_member_without_coordinates(monkeypatch):
    places = {**PLACES, "1-far": 0.02, "2-near": 0.001, "3": 0.001}
    text = from_mesh(monkeypatch, places, earlier=["1-far", "2-near"])
    zones = [(each["name"], each["share"]) for each in tomllib.loads(text)["zone"]]
    assert zones == [("near-a", 4), ("near-c", 2), ("near-e", 2), ("no-zone", 1)]


@pytest.mark.parametrize("step", [0.0007, 0.1], ids=["one LAN", "all apart"])
def test_from_mesh_invents_no_zones_without_groups(monkeypatch, step):
    places = {"a": 0.0, "b": step, "c": 2 * step}
    assert "zone" not in tomllib.loads(from_mesh(monkeypatch, places))


def test_from_mesh_estimates_the_path_between_two_other_zones(monkeypatch):
    places = {"a": 0.0, "c": 0.1, "e": 0.11}
    text = from_mesh(monkeypatch, places, {"a": "x", "c": "y", "e": "z"})
    [path] = tomllib.loads(text)["network"]["path"]
    assert (path["zones"], path["latency"]["low_ms"]) == (["y", "z"], 5)
    assert "},  # estimated" in text
