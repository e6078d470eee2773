"""Users' names come through messages unchanged, even if they look like our own words."""

import marshal
from dataclasses import asdict
from random import Random

import pytest
from real.command_line import LIMIT, gossamer
from real.processes import eventually, peers_in

from gossamer import ConfigError, PeerConfig
from gossamer.cli import main
from gossamer.cli.commands.run import for_log
from gossamer.cli.common.suggestions import render_reason
from gossamer.gossip import Reason, StrangeMeshMet, compose, encode, the_command
from gossamer.peers.fronts.native._event_groups import _say_one
from gossamer.peers.model import (
    FailingComponent,
    HistoryEvent,
    pack_parts,
    read_reasons,
    show_reasons,
)
from gossamer.peers.runtime.settings import name_variables
from gossamer.peers.state.kv._decider import read_answer
from gossamer.peers.state.regions._format import BridgeState, read_bridge
from gossamer.peers.system.log import describe_event, log_event, sentence_of

PHRASES = (
    "credits-1", "the setting bind", "zone one", "x; also, zone y", "x and bind a:1", "this peer",
    "run gossamer forget now", "see gossamer info x", "joined the mesh", "a b", "x of web y", "%s",
    "{me}", "the setting join", "The Setting JOIN", "RUN GOSSAMER FORGET X", "use gossamer join x",
)  # fmt: skip
NAMES = [*PHRASES, *(" ".join(Random(seed).sample(PHRASES, 2))[:38].strip() for seed in range(6))]


@pytest.mark.long
@pytest.mark.parametrize(
    "words", [("run", "--profile"), ("run", "--zone", "", "--profile"), ("run", "--config")]
)
def test_errors_of_the_start(words):
    assert [name for name in NAMES if name not in gossamer(*words, name).err] == []


def test_errors_of_variables(monkeypatch):
    monkeypatch.setenv("GOSSAMER_BIND", "127.0.0.1:0")
    monkeypatch.setenv("GOSSAMER_ZONE", "a")
    for name in NAMES:
        monkeypatch.setenv("GOSSAMER_PROFILE", name)
        with pytest.raises(ConfigError, match=r"^GOSSAMER_PROFILE must") as caught:
            PeerConfig.from_env()
        assert name.lower() in str(caught.value)  # this variable is read in lower case


def test_an_error_names_its_variable_once(monkeypatch):
    monkeypatch.setenv("GOSSAMER_PROFILE", "x")
    assert gossamer("run").err.count("GOSSAMER_PROFILE") == 1


def test_a_value_that_looks_like_its_variable_does_not_replace_that_name():
    error = ConfigError("join", "the seed 'GOSSAMER_JOIN' is wrong")
    assert str(name_variables(error, {"join": ()})) == f"GOSSAMER_JOIN: {error}"


@pytest.mark.parametrize("name", NAMES)
def test_the_lines_of_the_dashboard(name):
    texts = {
        f"{name} of web was registered at a": {
            "kind": "instance",
            "service": "web",
            "instance": name,
        },
        f"the key {name} was written by a": {"kind": "key", "key": name},
        f"{name} left": {"kind": "member", "member": name},
    }
    for text, fields in texts.items():
        event = HistoryEvent(id="1-1", at=0.0, change="changed", text=text, **fields)
        assert "".join(part["text"] for part in _say_one(event)) == text


def test_programs_get_plain_text(caplog):
    with pytest.raises(ConfigError, match="the setting region") as caught:
        PeerConfig(bridge="127.0.0.1:1")
    event = StrangeMeshMet(("127.0.0.1", 1))
    log_event("a", event)
    [record] = caplog.records

    sentence = describe_event("a", event).text
    history = HistoryEvent(id="1-1", at=0.0, kind="peer", change="mesh", text=sentence)
    failing = FailingComponent("restore", True, 1, 0.0, sentence)
    results = [*Reason("code", sentence), asdict(failing), history.text, history.to_json()]

    values = [caught.value.args, vars(caught.value), vars(record), results]

    assert marshal.loads(marshal.dumps(values)) == values  # it refuses subclasses of str
    assert "'gossamer join --http b:1'" in for_log(PeerConfig(http="b:1"), sentence_of(record))


@pytest.mark.processes
@pytest.mark.sockets
def test_the_errors_history_and_log_of_a_bridge(tmp_path):
    key_file = str(tmp_path / "key")
    gossamer("keygen", key_file)
    flags = ["--region", "eu", "--bridge", "127.0.0.1:0", "--bridge-key-file", key_file]
    flags += [f"--bridge-join=file:{tmp_path}/{name}" for name in NAMES]
    with peers_in(tmp_path) as peers:
        peer = peers.start("a", *flags)
        peer.register("web", "web-1")
        refusal = gossamer("rtt", "see gossamer info x", http=peer.http).err
        assert f"'see gossamer info x'; see 'gossamer members --http {peer.http}'" in refusal
        changed = []
        for name in NAMES:
            peer.ask("POST", "/v1/kv", {"values": {f"{name}/x": "1"}})
            messages = {
                "key": gossamer("kv", "get", name, http=peer.http).err,
                "instance": gossamer("drain", "web", name, http=peer.http).err,
                "history": gossamer("events", "--key", name, http=peer.http).out,
            }
            changed += [(name, place) for place, text in messages.items() if name not in text]
        eventually(
            lambda: peer.log.read_text().count("this bridge keeps retrying") >= len(NAMES), LIMIT
        )
        changed += [
            (name, "log") for name in NAMES if f"/{name} cannot be read" not in peer.log.read_text()
        ]
    assert changed == []


@pytest.mark.processes
@pytest.mark.sockets
def test_the_reasons_and_problems_of_a_peer(tmp_path):
    # A reason lists three seeds, and a failing source its first files.
    groups = [NAMES[start::3] for start in range(3)]
    folders = [tmp_path.joinpath(*group) for group in groups]
    services = tmp_path / "services"
    services.mkdir()
    (services / "run gossamer forget x.toml").write_text("[")
    flags = [f"--join=file:{folder}/seeds" for folder in folders]
    with peers_in(tmp_path) as peers:
        peer = peers.start("a", *flags, "--services-dir", str(services))

        def output(*words):
            result = gossamer(*words, http=peer.http)
            return result.out + result.err

        eventually(lambda: "/seeds" in output("events") and "x.toml" in output("info"), LIMIT)
        commands = [("info",), ("events",), ("services",), ("ready",), ("kv", "export")]
        messages = {words: output(*words) for words in (*commands, ("lookup", "web"))}
        messages["log"] = peer.log.read_text()

    assert "/run gossamer forget x.toml" in messages["info",]
    changed = [
        (folder, place)
        for place, text in messages.items()
        for folder in folders
        if f"{folder}/seeds" not in text
    ]
    assert changed == []


@pytest.mark.parametrize("name", NAMES)
def test_parts_reach_the_command_line_through_other_peers(name):
    root = main.make_context("gossamer", [])
    advice = compose(f"{name}: run '", the_command("forget"), "'")
    for sentence, options in ((name, ""), (advice, " --http b:1")):
        expected = f"{name}: run 'gossamer forget{options}'" if options else name
        refusal = read_answer(encode([0, sentence, *pack_parts(sentence)])).text
        state = BridgeState("eu", 1, True, (Reason("code", refusal),), 0, 0)
        [reason] = read_reasons(show_reasons(read_bridge(state.encode()).problems))
        with main.get_command(root, "services").make_context("services", ["--http", "b:1"], root):
            assert render_reason(reason) == expected
