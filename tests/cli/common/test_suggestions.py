"""Suggested commands act on the same peer and the same things as the command that prints them."""

import ast
import re
import shlex
import subprocess
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
import trio
from real.command_line import LIMIT, gossamer
from real.processes import GOSSAMER, eventually, peers_in
from virtual.canned_peer import canned_peer

from gossamer import PeerConfig
from gossamer.cli import main
from gossamer.cli.commands.run import for_log
from gossamer.cli.common.client import PeerClient, read_peer
from gossamer.cli.common.suggestions import render, suggest
from gossamer.cli.entry_point import COMMANDS
from gossamer.cli.gateways._pools import PoolUncertain
from gossamer.cli.importing._consul_unsupported import _FEATURES
from gossamer.cli.importing._key_copies import ForeignValue, KeyCopies
from gossamer.gossip import Reason, compose, the_command
from gossamer.peers.inputs.sentence_parts import guess_parts
from gossamer.peers.model import FailingComponent, PeerInfo
from gossamer.peers.runtime.storage._unmerged import _describe as describe_unmerged


def running(line):
    """Return the context of a command, without running it."""
    name, *words = line.split()
    root = main.make_context("gossamer", [])
    return main.get_command(root, name).make_context(name, words, root)


def suggested_by(line, *arguments, **options):
    with running(line):
        return suggest(*arguments, **options)


@pytest.mark.parametrize(
    ("line", "command", "options"),
    [
        ("services", "register", ""),
        ("services --http 127.0.0.1:8761", "kv ls", " --http 127.0.0.1:8761"),
        ("services --http b:1 --namespace shop", "register", " --namespace shop --http b:1"),
        ("services --namespace shop", "kv ls", ""),
        ("services --namespace *", "register", ""),
        ("services --token-file t --cacert ca", "kv ls", " --cacert ca --token-file t"),
        ("services --http b:1", "run", ""),
    ],
)
def test_a_suggestion_repeats_the_options_that_its_command_takes(line, command, options):
    assert suggested_by(line, command) == f"gossamer {command}{options}"


def test_variables_are_not_repeated(monkeypatch):
    for name, value in {"HTTP": "b:1", "CERT": "c", "TOKEN": "secret", "NAMESPACE": "shop"}.items():
        monkeypatch.setenv(f"GOSSAMER_{name}", value)

    command = suggested_by("services", "register", "-x", namespace="")

    assert command == "gossamer register --namespace '' -- -x"
    assert suggested_by("services", "register") == "gossamer register"
    assert suggested_by("services --http c:1", "kv ls") == "gossamer kv ls --http c:1"


def test_a_name_in_a_text_without_parts_is_not_taken_for_a_command():
    text = "The key 'gossamer info' is undecided: run 'gossamer forget --dead'"
    assert render(guess_parts(text), http="b:1") == text.replace("forget", "forget --http b:1")


def test_the_history_suggests_commands_for_its_own_peer(monkeypatch):
    event = {"at": "2026-01-31T12:00:00Z", "level": "warning", "text": "run 'gossamer accept-loss'"}
    canned_peer(monkeypatch, {"/v1/events": {"events": [event]}})
    assert "run 'gossamer accept-loss --http b:1'" in gossamer("events", http="b:1").out


def test_a_thread_of_a_command_suggests_its_options(monkeypatch):
    def in_thread(**_):
        return trio.run(trio.to_thread.run_sync, suggest, "forget")

    with running("services --http b:1") as context:
        monkeypatch.setattr(context.command, "callback", in_thread)
        assert context.command.invoke(context) == "gossamer forget --http b:1"


def message_texts(file):
    """Yield the strings of a module, without docstrings and help."""
    nodes = list(ast.walk(ast.parse(file.read_bytes())))
    manual = {node.value for node in nodes if isinstance(node, ast.Expr)}
    manual |= {node.value for node in nodes if isinstance(node, ast.keyword) and node.arg == "help"}
    for node in nodes:
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in manual:
            yield node.value


@pytest.mark.long
def test_no_message_spells_out_a_command():
    commands = "|".join(COMMANDS)
    mentions = {
        (file.name, command)
        for file in (Path(__file__).parents[3] / "cli").rglob("*.py")
        for text in message_texts(file)
        for command in re.findall(rf"gossamer ({commands})\b", text)
    }
    # A file format and two titles.
    assert mentions == {("kv_files.py", "kv"), ("_screen.py", "top"), ("_screen.py", "demo")}


@pytest.mark.long
def test_sentences_give_settings_and_commands_as_parts():
    root = Path(__file__).parents[3]
    # The command line shows no text of the other fronts, or of the SDK.
    packages = ("gossip", "peers/state", "peers/system", "peers/runtime")
    files = [file for package in packages for file in (root / package).rglob("*.py")]
    spelled_out = {
        file.stem
        for file in files
        if re.search(r"setting|gossamer[ \"]", file.read_text())
        for text in message_texts(file)
        if len(guess_parts(text)) > 1
    }
    assert spelled_out == {"_writer"}  # it names a table, which has no flag


def test_a_gateway_suggests_commands_for_its_own_peer():
    loss = Reason("loss", compose("run '", the_command("accept-loss"), "'"))
    with running("services --http b:1"):
        error = PoolUncertain("web", [loss])
    assert str(error).endswith("run 'gossamer accept-loss --http b:1'")


def paste(command):
    script = f'gossamer() {{ {shlex.join(GOSSAMER)} "$@"; }}; {command}'
    result = subprocess.run(["sh", "-c", script], capture_output=True, timeout=LIMIT, check=False)
    assert result.returncode == 0, (command, result.stderr)


def values(peer):
    return {item["key"]: item["value"] for item in peer.ask("GET", "/v1/kv?recurse")[1]["items"]}


@pytest.fixture
def peers(tmp_path, monkeypatch):
    """Starts peers, beside a mesh at the shell's default address, which must get no write."""
    audit_log = tmp_path / "staging.audit"
    with peers_in(tmp_path) as starter:
        staging = starter.start("staging", "--audit-log", str(audit_log))
        monkeypatch.setenv("GOSSAMER_HTTP", staging.http)
        before = staging.info()["root"]
        yield starter
        assert (staging.info()["root"], audit_log.read_text()) == (before, "")
        assert staging.members() == {"staging": "alive"}


@pytest.mark.processes
@pytest.mark.sockets
def test_pasted_commands_restore_and_undrain_only_what_they_name(peers, tmp_path, monkeypatch):
    disk = str(tmp_path / "disk")
    file = str(tmp_path / "it's  a\u200d $snap")
    peer = peers.start("a", "--data-dir", disk)
    peer.register("-db", "-1", permanent=True, address="10.0.0.7")
    peer.ask("POST", "/v1/kv", {"values": {"-x": "old", "-x_password": "old"}})
    gossamer("snapshot", "save", file, "--data-dir", disk)
    peer.ask("DELETE", "/v1/services/-db/instances/-1")
    peer.ask("POST", "/v1/kv", {"values": {"-x": None, "-x_password": "new"}})
    monkeypatch.setenv("GOSSAMER_NAMESPACE", "shop")

    merged = gossamer("snapshot", "restore", file, "--merge", http=peer.http)
    for command in re.findall(r": (gossamer .*)", merged.err):
        paste(command)

    assert (values(peer), peer.lookup("-db")) == ({"-x": "old", "-x_password": "new"}, {"-1"})

    monkeypatch.delenv("GOSSAMER_NAMESPACE")
    gossamer("maintenance", "on", "--host", "10.0.0.7", "--force", http=peer.http)
    undrained = gossamer("undrain", "--http", peer.http, "--", "-db", "-1")
    paste(re.search(r"run: (.*)", undrained.err)[1])
    assert peer.lookup("-db") == {"-1"}


@pytest.mark.processes
@pytest.mark.sockets
def test_pasted_commands_register_accept_a_loss_and_forget_in_their_own_mesh(peers):
    peer, other = peers.mesh(2)

    def suggestion(*words, http=peer.http):
        result = gossamer(*words, http=http)
        match = re.search(r"'(gossamer (register|accept-loss|forget) .*)'", result.out + result.err)
        return match[1] if match else ""

    services = ("services", "--namespace", "shop")
    paste(f"{suggestion(*services, http=other.http)} web --port 80 --ttl 5")
    other.kill()
    eventually(lambda: "accept-loss" in suggestion(*services), LIMIT)
    paste(suggestion(*services).replace("SERVICE", "web"))
    assert peer.info()["lost_services"] == []

    eventually(lambda: peer.members("dead"), LIMIT)
    paste(suggestion("reachability"))
    assert not peer.members("dead")


@pytest.mark.processes
@pytest.mark.sockets
def test_pasted_commands_change_the_keys_of_their_own_mesh(peers, tmp_path):
    key_file = tmp_path / "mesh.key"
    gossamer("keygen", str(key_file))
    key_file.write_text(key_file.read_text().replace("plain = false", "plain = true"))
    peer = peers.start("a", "--key-file", str(key_file))

    paste(re.search(r"'(gossamer .*)'", gossamer("keys", "list", http=peer.http).err)[1])
    assert "plain = false" in key_file.read_text()

    events = []
    copies = KeyCopies(PeerClient(read_peer(peer.http, {})), events.append)
    read = AsyncMock(return_value=ForeignValue(b"1", "text/plain"))
    with running(f"import consul://127.0.0.1:1 --http {peer.http}"):
        for versions in ({"-r": 1, "-rest": 1}, {"-rest": 1}):
            trio.run(copies.update, versions, read, AsyncMock(return_value=False))
    paste(re.search(r"'(gossamer .*)'", events[-1].said)[1])
    assert values(peer) == {"-rest": "1"}


@pytest.mark.processes
@pytest.mark.sockets
def test_pasted_commands_that_a_peer_suggests_reach_that_peer(peers, tmp_path, monkeypatch):
    peer = peers.start("a")
    other = peers.start("b", "--data-dir", str(tmp_path / "b"))
    assert gossamer("kv", "put", "mode", "blue", "--durable", http=other.http).code == 0
    gossamer("snapshot", "save", str(tmp_path / "snap"), "--data-dir", str(tmp_path / "b"))
    reason = describe_unmerged(tmp_path / "snap")
    info = replace(
        PeerInfo.from_json(peer.info()),
        failing=(FailingComponent("restore", True, 1, 0.0, reason),),
        other_mesh_addresses=(other.gossip,),
    )
    canned_peer(monkeypatch, {"/v1/info": info.to_json(), "/v1/services": {}})

    restore, join = re.findall(r"run '(gossamer .*)'", gossamer("info", http=peer.http).out)

    refusal = gossamer("kv", "import", str(tmp_path / "snap"), http=peer.http).err
    template = refusal.split("'")[1].replace("FILE", str(tmp_path / "snap"))
    assert sorted(template.split()) == sorted(restore.split())
    paste(restore)
    assert values(peer) == {"mode": "blue"}
    paste(join)
    eventually(lambda: "b" in peer.members("alive"), LIMIT)


@pytest.mark.processes
@pytest.mark.sockets
def test_pasted_templates_act_on_their_own_mesh(peers, tmp_path):
    peer = peers.start("a")
    peer.register("old", "-1", address="10.0.0.7", port=80)

    def follow(*words, **placeholders):
        message = gossamer(*words, http=peer.http).err
        command = re.search(r"gossamer [^'\n]*", message)[0]
        for placeholder, value in placeholders.items():
            command = command.replace(placeholder, value)
        paste(command)

    def instance():
        return peer.ask("GET", "/v1/services/web/instances/w")[1]

    follow("register", "web", "--id", "w", "--address", "10.0.0.7", "--port", "80")
    assert not peer.lookup("old")

    follow("status", "w", "DOWN", SERVICE="web")
    assert instance()["status"] == "DOWN"

    gossamer("maintenance", "on", "--force", http=peer.http)
    follow("undrain", "web", "w", **{"HOST:PORT": peer.http})
    assert instance()["status"] == "UP"

    export = tmp_path / "export"
    export.write_text('[{"key": "gossamer/drains/x", "flags": 0, "value": "MQ=="}]')
    follow("kv", "import", str(export), ADDRESS="10.0.0.7 --force")
    assert instance()["status"] == "OUT_OF_SERVICE"

    follow("checks", "web", "w", CHECK=f"tcp={peer.http}")
    assert (instance()["address"], instance()["port"]) == ("10.0.0.7", 80)
    assert peer.ask("GET", "/v1/services/web/instances/w/checks")[1]["checks"]

    with running(f"import consul://127.0.0.1:1 --http {peer.http}"):
        [advice] = [feature.advice() for feature in _FEATURES if feature.name == "prepared queries"]
    paste(advice.split("'")[1].replace("SERVICE", "web").replace("REGIONS", "us"))
    assert "us" in gossamer("traffic", "web", "--json", http=peer.http).out


@pytest.mark.parametrize(("http", "address"), [("b:1", "b:1"), ("off", "HOST:PORT")])
def test_a_log_suggests_no_command_for_the_default_address_of_another_peer(http, address):
    line = for_log(PeerConfig(http=http), compose("run ", the_command("accept-loss")))
    assert line == f"run gossamer accept-loss --http {address}"
