"""Suggested commands act on the same peer and the same things as the command that prints them."""

import ast
import re
import shlex
import subprocess
from pathlib import Path

import pytest
from real.command_line import LIMIT, gossamer
from real.processes import GOSSAMER, eventually, peers_in

from gossamer.cli import main
from gossamer.cli.common.suggestions import retarget, suggest
from gossamer.cli.entry_point import COMMANDS


def suggested_by(line, *arguments, **options):
    name, *words = line.split()
    root = main.make_context("gossamer", [])
    with main.get_command(root, name).make_context(name, words, root):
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


def test_variables_are_repeated_except_the_token(monkeypatch):
    for name, value in {"HTTP": "b:1", "CERT": "c", "TOKEN": "secret", "NAMESPACE": "shop"}.items():
        monkeypatch.setenv(f"GOSSAMER_{name}", value)

    command = suggested_by("services", "register", "-x", namespace="")

    assert command == "gossamer register --namespace '' --http b:1 --cert c -- -x"


def test_a_name_in_a_text_of_a_peer_is_not_taken_for_a_command():
    text = "The key 'gossamer info' is undecided: run 'gossamer forget --dead'"
    assert retarget(text, http="b:1") == text.replace("forget", "forget --http b:1")


def message_texts(file):
    """Yield the strings of a module, without docstrings and help."""
    nodes = list(ast.walk(ast.parse(file.read_bytes())))
    manual = {node.value for node in nodes if isinstance(node, ast.Expr)}
    manual |= {node.value for node in nodes if isinstance(node, ast.keyword) and node.arg == "help"}
    for node in nodes:
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in manual:
            yield node.value


@pytest.mark.long
def test_no_message_spells_out_a_command_that_calls_a_peer():
    calling = "|".join(COMMANDS.keys() - {"run", "simulate", "demo", "keygen"})
    mentions = {
        (file.name, command)
        for file in (Path(__file__).parents[3] / "cli").rglob("*.py")
        for text in message_texts(file)
        for command in re.findall(rf"gossamer ({calling})\b", text)
    }
    # A file format, a title, and a line of a peer's own log.
    assert mentions == {("kv_files.py", "kv"), ("_screen.py", "top"), ("run.py", "debug")}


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
