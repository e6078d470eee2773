"""Imports and merges in batches: what arrives, and what an interruption leaves."""

import json
import socket
import subprocess
from base64 import b64encode
from datetime import UTC, datetime, timedelta

import pytest
from real.command_line import LIMIT, gossamer
from real.processes import GOSSAMER, RunningPeer, eventually, peers_in
from releases.versions import earlier_version

from gossamer.cli import main
from gossamer.cli.common.client import PeerClient, read_peer
from gossamer.cli.common.failures import NoPeer
from gossamer.peers.api_client.blocking import Connection
from gossamer.peers.inputs import routes

pytestmark = [pytest.mark.processes, pytest.mark.sockets]


@pytest.fixture(scope="module")
def disk(tmp_path_factory):
    return tmp_path_factory.mktemp("disk")


@pytest.fixture(scope="module")
def peer(disk, tmp_path_factory):
    with peers_in(tmp_path_factory.mktemp("logs")) as peers:
        yield peers.start("a", "--data-dir", str(disk))


@pytest.fixture
def requests(monkeypatch):
    """The connection of each request that commands send."""
    monkeypatch.setattr("gossamer.cli.common.client._MAX_IDLE", LIMIT)
    connections = []
    send = Connection.send

    def record(connection, request):
        connections.append(connection)
        send(connection, request)

    monkeypatch.setattr(Connection, "send", record)
    return connections


def texts(prefix, count):
    return [{"key": f"{prefix}{index:05}", "value": f"text {index}"} for index in range(count)]


def every_kind(prefix):
    expires_at = (datetime.now(UTC) + timedelta(hours=1)).isoformat()
    kinds = {
        "empty": {"value": ""},
        "bytes": {"value": "/wA=", "encoding": "base64"},
        "flags": {"value": "eA==", "flags": 2**64 - 1},
        "json": {"value": "{}", "content_type": "application/json"},
        "ttl": {"value": "x", "expires_at": expires_at},
        "chunks": {"value": "größe\0" * 2000},
        "largest": {"value": b64encode(b"\xff" * 512 * 1024).decode(), "encoding": "base64"},
        "caf\u00e9": {"value": "composed"},
        "cafe\u0301": {"value": "decomposed"},
        "a b?%2F#": {"value": "odd name"},
        "00001": {"value": "the later one wins"},
    }
    return [*texts(prefix, 70), *({"key": prefix + key, **rest} for key, rest in kinds.items())]


def save(directory, items):
    file = directory / "export.json"
    file.write_text(json.dumps({"items": items}))
    return str(file)


def stored(peer, prefix):
    """Return the value, content type and hours to live of each key under a prefix."""

    def hours(item):
        end = item["expires_at"]
        return end and round((datetime.fromisoformat(end) - datetime.now(UTC)).seconds / 3600, 1)

    return {
        item["key"].removeprefix(prefix): (item["value"], item["content_type"], hours(item))
        for item in peer.ask("GET", f"/v1/kv/{prefix}?recurse")[1]["items"]
    }


def test_keys_of_every_kind_arrive_alike_with_old_and_new_commands_and_peers(peer, tmp_path):
    old_command = earlier_version(tmp_path / "old")
    addresses = ("--bind", "127.0.0.1:0", "--http", "127.0.0.1:0")
    old_peer = RunningPeer(tmp_path, "old", *addresses, program=old_command)

    def kv(command, target, *words, stdin=None):
        line = [*command, "kv", *words, "--http", target.http]
        return subprocess.check_output(line, input=stdin, timeout=LIMIT)

    try:
        kv(old_command, old_peer, "import", save(tmp_path, every_kind("first/")))
        kv(GOSSAMER, peer, "import", save(tmp_path, every_kind("first/")))
        expected = stored(old_peer, "first/")
        assert (len(expected), expected["ttl"][2]) == (80, 1)
        assert stored(peer, "first/") == expected
        for index, (command, target) in enumerate(
            [(GOSSAMER, peer), (old_command, peer), (GOSSAMER, old_peer)]
        ):
            export = kv(command, target, "export", "first/").replace(b"first/", b"copy%d/" % index)
            kv(command, target, "import", "-", stdin=export)
            assert stored(target, f"copy{index}/") == expected
        assert "all is well" in gossamer("info", http=old_peer.http).out
    finally:
        old_peer.kill()


def test_an_import_and_its_dry_run_take_few_requests_on_one_connection(peer, tmp_path, requests):
    items = texts("few/", 200)
    result = gossamer("kv", "import", save(tmp_path, items[:190]), http=peer.http)
    assert (result.out, result.err) == ("Wrote 190 keys.\n", "")
    assert (len(requests), len(set(requests))) == (3, 1)

    items[0]["value"] = "other"
    result = gossamer("kv", "import", save(tmp_path, items), "--dry-run", http=peer.http)
    assert "(1 changed, 10 new, 189 unchanged)" in result.out
    assert len(requests) == 5


@pytest.mark.parametrize("is_terminal", [False, True])
def test_only_a_terminal_shows_progress(peer, tmp_path, monkeypatch, capsys, is_terminal):
    monkeypatch.setattr("gossamer.cli.common.progress.PATIENCE", 0)
    monkeypatch.setattr("gossamer.cli.common.progress.DRAWN_EVERY", 0)
    monkeypatch.setattr("sys.stderr.isatty", lambda: is_terminal)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "80")

    words = ["kv", "import", save(tmp_path, texts("bar/", 70)), "--http", peer.http]
    main(words, standalone_mode=False)

    stderr = capsys.readouterr().err
    assert "64 of 70 keys" in stderr if is_terminal else stderr == ""


def test_a_reused_connection_that_was_closed_is_replaced(peer, requests):
    with PeerClient(read_peer(peer.http, {})).keep_alive() as client:
        client.ask(routes.LIVE)
        requests[0].socket.shutdown(socket.SHUT_RDWR)
        client.ask(routes.LIVE)
    assert [connection.socket.fileno() for connection in set(requests)] == [-1, -1]


def test_refused_keys_are_named_and_the_others_written(peer, tmp_path):
    items = texts("refused/", 130)
    for index in (0, 70, 129):
        items[index]["key"] += "//"

    result = gossamer("kv", "import", save(tmp_path, items), "--durable", http=peer.http)

    assert (result.code, result.err.count("Skipped refused/")) == (2, 3)
    assert "Wrote 127 keys, and skipped 3." in result.err
    assert len(stored(peer, "refused/")) == 127


@pytest.mark.parametrize(
    "items",
    [5, [5], [{"key": "bad"}], [{"key": "bad", "data": "ö"}], [{"key": "bad", "data": "", "x": 1}]],
)
def test_malformed_items_are_refused(peer, items):
    status, response = peer.ask("POST", "/v1/kv", {"items": items})
    assert (status, response["field"]) == (400, "items")


def test_a_token_covers_each_key_of_a_batch(tmp_path):
    token = "a-token-that-is-long-enough"
    tokens = tmp_path / "tokens"
    tokens.write_text(f'[writer]\ntoken = "{token}"\nscopes = ["kv:write:app/"]\n')
    tokens.chmod(0o600)
    file = save(tmp_path, [*texts("app/", 70), *texts("other/", 1), *texts("app/z", 1)])
    with peers_in(tmp_path) as peers:
        http = peers.start("a", "--http-token-file", str(tokens)).http

        preview = gossamer("kv", "import", file, "--dry-run", http=http, GOSSAMER_TOKEN=token)
        result = gossamer("kv", "import", file, http=http, GOSSAMER_TOKEN=token)

    assert "(72 unknown)" in preview.out
    assert "Skipped other/00000" in result.err
    assert "Wrote 71 keys, and skipped 1." in result.err


def interrupted(error, response, *words, http):
    """Run a command that gets an error in place of the response to one of its batches."""
    ask = PeerClient.ask
    posts = []

    def lose_response(client, line, *arguments, **options):
        document = ask(client, line, *arguments, **options)
        posts.append(line.method == "POST" and "dry_run" not in line.query)
        if sum(posts) == response:
            raise error
        return document

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(PeerClient, "ask", lose_response)
        return gossamer(*words, http=http)


@pytest.mark.parametrize(("error", "code"), [(KeyboardInterrupt(), 130), (NoPeer("Gone."), 3)])
def test_an_interrupted_import_says_what_was_written(peer, tmp_path, error, code):
    prefix = f"cut{code}/"
    words = ("kv", "import", save(tmp_path, texts(prefix, 150)))

    result = interrupted(error, 2, *words, http=peer.http)

    assert (result.code, len(stored(peer, prefix))) == (code, 128)
    assert result.err.startswith("Wrote 64 keys, and ")
    assert f"at {prefix}00064. Up to 64 more may have been written" in result.err
    assert gossamer(*words, http=peer.http).out == "Wrote 150 keys.\n"


def test_an_interrupted_merge_says_what_was_merged(peer, disk, tmp_path, monkeypatch):
    gossamer("kv", "import", save(tmp_path, texts("merged/", 300)), http=peer.http)
    file = str(tmp_path / "snap")
    gossamer("snapshot", "save", file, "--data-dir", str(disk))
    total = len(stored(peer, ""))
    monkeypatch.setattr("gossamer.cli.commands.snapshot_merge._BATCH_ENTRIES", 10)
    words = ("snapshot", "restore", file, "--merge")
    with peers_in(tmp_path) as peers:
        empty = peers.start("b")

        result = interrupted(KeyboardInterrupt(), 2, *words, http=empty.http)

        assert result.code == 130
        assert f"Merged 10 of {total} entries; up to 10 more" in result.err
        assert gossamer(*words, http=empty.http).code == 0
        assert stored(empty, "") == stored(peer, "")


@pytest.mark.outside_ci
def test_an_import_fills_a_peer_to_its_last_record_and_completes_at_another(tmp_path):
    words = ("kv", "import", save(tmp_path, texts("app/", 21_000)))
    with peers_in(tmp_path) as peers:
        first, second, _ = peers.mesh(3)

        result = gossamer(*words, http=first.http)

        assert result.code == 1
        assert "Wrote 17000 keys, and failed at app/17000. Make room" in result.err
        eventually(lambda: first.info()["root"] == second.info()["root"], LIMIT)
        result = gossamer(*words, http=second.http)
        assert result.code == 0, result.err
        assert len(stored(second, "app/")) == 21_000


def test_an_import_counts_the_keys_that_it_leaves_out(peer, tmp_path):
    items = [
        {"key": "left/", "value": "", "flags": 0},
        {"key": "left/expired", "value": "x", "expires_at": "2020-01-01T00:00:00Z"},
        {"key": "left/tied", "value": "x", "instance": "web/1"},
        {"key": "left/kept", "value": "x"},
    ]

    result = gossamer("kv", "import", save(tmp_path, items), http=peer.http)

    assert (result.code, result.out) == (0, "Wrote 1 key.\n")
    assert result.err.splitlines() == [
        "Skipped 1 folder of Consul; keys need no folders here.",
        "Skipped 1 key that had expired.",
        "Skipped 1 key tied to an instance.",
    ]


def test_a_full_store_is_reported_once_and_still_takes_small_keys(tmp_path):
    config = tmp_path / "peer.toml"
    config.write_text("[registry]\nkv_bytes = 100000\n")
    large = [{"key": f"large/{index}", "value": "x" * 60_000} for index in range(4)]
    file = save(tmp_path, [*large, *texts("small/", 1)])
    with peers_in(tmp_path) as peers:
        result = gossamer("kv", "import", file, http=peers.start("a", "--config", str(config)).http)

    assert (result.code, result.err.count("Skipped")) == (2, 1)
    assert "Wrote 2 keys, and skipped 3.\nThe store is full." in result.err
