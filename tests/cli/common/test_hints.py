"""Errors name what the user meant: for the words of other tools, and for half of an instance."""

import re
from unittest.mock import Mock

import pytest
from real.command_line import gossamer

from gossamer import ConfigError, PeerConfig
from gossamer.cli.common.client import PeerClient
from gossamer.simulations import ScenarioError, load_scenario


@pytest.mark.parametrize(
    ("settings", "meant"),
    [
        ({"seeds": ["a:1"]}, "join"),
        ({"port": 7940}, "bind"),
        ({"datacenter": "eu"}, "region"),
        ({"protocol": {"fanout": 2}}, "tree_arity or gossip_nodes"),
        ({"jion": ["a:1"]}, "join"),
    ],
)
def test_a_setting(settings, meant):
    with pytest.raises(ConfigError, match=f"did you mean {meant}[?]"):
        PeerConfig(**settings)


@pytest.mark.parametrize(
    ("command", "meant"),
    [
        ("run --seed a:1", "--join"),
        ("run --retry-join=a:1", "--join"),
        ("run --port 1", "--bind"),
        ("register orders --host a", "--address"),
        ("instances --node a", "--member"),
        ("members --statuss alive", "--status"),
    ],
)
def test_an_option(command, meant):
    shown = gossamer(*command.split())
    assert shown.code == 2
    assert re.findall("--[a-z-]+", shown.err.partition("Did you mean")[2])[0] == meant


def test_a_subcommand_without_its_group():
    assert "Did you mean 'simulate sweep'?" in gossamer("sweep").err


@pytest.mark.parametrize("table", ["settings.", ""])
def test_a_parameter_of_a_scenario(table):
    with pytest.raises(ScenarioError, match=f"mean {table}tree_arity or {table}gossip_nodes[?]"):
        load_scenario("partition", {f"{table}fanout": 2})


@pytest.mark.parametrize(
    ("text", "meant"),
    [("nodes = 3", "peers"), ("peers = 3\n[settings]\nfanout = 2", "tree_arity or gossip_nodes")],
)
def test_a_key_of_a_scenario(text, meant, tmp_path):
    (path := tmp_path / "scenario.toml").write_text(text)
    with pytest.raises(ScenarioError, match=f"did you mean {meant}[?]"):
        load_scenario(path)


@pytest.mark.parametrize(
    "command",
    ["deregister ID", "heartbeat ID", "drain ID", "undrain ID", "checks ID", "report ID up"],
)
def test_an_id_without_its_service(command):
    shown = gossamer(*command.replace("ID", "orders-127.0.0.1-8080").split())
    assert shown.code == 2
    assert "Give a service and the id of an instance" in shown.err
    assert "Missing argument" not in shown.err


def test_a_report_without_a_status():
    assert "Missing argument 'UP|" in gossamer("report", "orders", "o1").err


@pytest.mark.parametrize("target", ["/health", "/health?full=1", "http://127.0.0.1:80/health"])
def test_a_check_without_a_kind_suggests_http(target):
    result = gossamer("register", "web", "--port", "80", "--check", target)
    assert result.code == 2
    assert f"did you mean http={target}?" in result.err


@pytest.mark.parametrize(("port", "is_named"), [(7940, True), (7941, True), (8761, False)])
def test_a_gossip_port_in_http_is_named(monkeypatch, port, is_named):
    monkeypatch.setattr(PeerClient, "_connection", Mock(side_effect=ConnectionResetError))
    result = gossamer("members", "--http", f"10.0.0.7:{port}")
    assert result.code == 3
    assert (f"{port} is usually a gossip port" in result.err) == is_named
    assert ("start one" in result.err) != is_named


@pytest.mark.parametrize(
    ("host", "is_remote"),
    [
        ("10.0.0.7", True),
        ("web-1", True),
        ("127.0.0.2", False),
        ("localhost", False),
        ("[::1]", False),
    ],
)
def test_a_peer_on_another_host_may_run_although_it_refuses(monkeypatch, host, is_remote):
    monkeypatch.setattr(PeerClient, "_connection", Mock(side_effect=ConnectionRefusedError))
    error = gossamer("members", "--http", f"{host}:8761").err
    assert ("serves HTTP only to its own host" in error) == is_remote
    assert ("start one" in error) != is_remote


@pytest.mark.parametrize(("command", "meant"), [("kv set k v", "put"), ("stop", "leave")])
def test_a_command_is_suggested_by_its_meaning(command, meant):
    assert f"Did you mean {meant!r}?" in gossamer(*command.split()).err


@pytest.mark.parametrize(
    ("words", "said"), [("k=v", "are separate words"), ("k v --file -", "not both")]
)
def test_a_put_needs_one_value(words, said):
    result = gossamer("kv", "put", *words.split())
    assert (result.code, said in result.err) == (2, True)
