"""The `info` of a peer: an object in Python, and a JSON document elsewhere."""

import json
from dataclasses import replace

import pytest

from gossamer.gossip import MissingPart, Reason, SetAside
from gossamer.peers.model import (
    FailingComponent,
    KeysInUse,
    Maintenance,
    NameRival,
    PeerInfo,
    Preserved,
)

INFO = PeerInfo(
    name="a",
    version="0.1.0",
    epoch=7,
    incarnation=2,
    cluster="default",
    mesh="c0ffee",
    zone=None,
    profile="lan",
    address="10.0.0.1:7940",
    addresses={"http": ("127.0.0.1:8761", "[::1]:8761")},
    root="00ff",
    members={"alive": 2, "suspect": 0, "dead": 1, "left": 0},
    instances=3,
    services=1,
    reasons=(Reason("loss", "many do not answer"),),
    paths={"b": "udp blocked"},
    missing=(MissingPart("b", 1_769_860_800, "refused"),),
    keys=KeysInUse(2, ("plain", 2)),
    isolated=False,
    joined=True,
    seeds=("10.0.0.2:7940",),
    seeds_unresolved=("seed.example:7940",),
    seed_is_self=False,
    leaving=False,
    maintenance=Maintenance(1_769_860_800, "disk swap", "ops"),
    health=0,
    clock_offset=-0.0001,
    conflict=NameRival("a", "10.0.0.9:7940"),
    preserved=(Preserved("orders", 2, 1_769_860_800.5),),
    set_aside=(SetAside("registry", "b", "i\norders\none", 4, "KeyError: 1"),),
    uptime=1.23456,
    counters={"ticks": 5},
    failing=(FailingComponent("dns", False, 2, 1_769_860_800.5, "OSError: gone"),),
    nearly_full=("values: 90 % taken",),
)


def test_the_json_document_is_that_of_the_command_line() -> None:
    """Scripts read it, so its names, order and formats stay as they are."""
    assert json.dumps(INFO.to_json()) == (
        '{"name": "a", "version": "0.1.0", "epoch": 7, "incarnation": 2, "cluster": "default",'
        ' "mesh": "c0ffee", "zone": null, "profile": "lan", "address": "10.0.0.1:7940",'
        ' "http_address": "127.0.0.1:8761",'
        ' "addresses": {"http": ["127.0.0.1:8761", "[::1]:8761"]}, "root": "00ff",'
        ' "members": {"alive": 2, "suspect": 0, "dead": 1, "left": 0}, "instances": 3,'
        ' "services": 1, "degraded": true,'
        ' "reasons": [{"code": "loss", "text": "many do not answer"}],'
        ' "paths": {"b": "udp blocked"}, "missing": [{"owner": "b",'
        ' "since": "2026-01-31T12:00:00.000Z", "reason": "refused"}],'
        ' "keys": {"use": 2, "accepts": ["plain", 2]}, "isolated": false, "joined": true,'
        ' "seeds": ["10.0.0.2:7940"], "seeds_unresolved": ["seed.example:7940"],'
        ' "seed_is_self": false, "leaving": false,'
        ' "maintenance": {"since": "2026-01-31T12:00:00.000Z", "reason": "disk swap", "by": "ops"},'
        ' "health": 0, "clock_offset": 0.0,'
        ' "conflict": {"name": "a", "address": "10.0.0.9:7940"},'
        ' "preserved": [{"service": "orders", "instances": 2,'
        ' "ends_at": "2026-01-31T12:00:00.500Z"}],'
        ' "set_aside": [{"by": "registry", "owner": "b", "key": "i\\norders\\none",'
        ' "version": 4, "reason": "KeyError: 1"}], "uptime": 1.235, "counters": {"ticks": 5},'
        ' "failing": [{"name": "dns", "running": false, "failures": 2,'
        ' "since": "2026-01-31T12:00:00.500Z", "reason": "OSError: gone"}],'
        ' "nearly_full": ["values: 90 % taken"], "release": "0.1.0",'
        ' "lost_services": [], "unreachable_services": [], "drains": []}'
    )


def test_it_is_a_value() -> None:
    """Objects with the same content are equal, and can be members of a set."""
    assert {INFO, INFO} == {INFO}


def test_the_document_is_read_back() -> None:
    """A client gets the same object as the peer's own program, with rounded numbers."""
    shown = json.dumps(INFO.to_json())
    read = PeerInfo.from_json(json.loads(shown))
    assert read == replace(INFO, clock_offset=0.0, uptime=1.235)


def test_documents_of_earlier_and_later_peers_are_read() -> None:
    """Fields that came later have defaults, and unknown ones are ignored."""
    shown = json.loads(json.dumps(INFO.to_json()))
    today = PeerInfo.from_json(shown)
    later = {**shown, "novel": 1, "conflict": {**shown["conflict"], "novel": 1}}
    for rows in ("failing", "set_aside"):
        later[rows] = [{**each, "novel": 1} for each in shown[rows]]
    assert PeerInfo.from_json(later) == today
    del shown["failing"], shown["nearly_full"], shown["release"]
    assert PeerInfo.from_json(shown) == replace(today, failing=(), nearly_full=())


def test_a_document_without_a_needed_field_is_refused() -> None:
    """Clients take the `KeyError` as a sign of an incompatible peer."""
    shown = json.loads(json.dumps(INFO.to_json()))
    del shown["root"]
    with pytest.raises(KeyError, match="root"):
        PeerInfo.from_json(shown)
