"""`gossamer kv`, with real peers."""

import json
from base64 import b64decode
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner
from real.command_line import gossamer, spawn
from real.processes import RunningPeer, eventually, peers_in

from gossamer.cli import main

pytestmark = pytest.mark.processes


@pytest.fixture(scope="module")
def peers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[RunningPeer]]:
    """Yield two peers; each test uses its own keys."""
    with peers_in(tmp_path_factory.mktemp("peers")) as starter:
        yield starter.mesh(2)


def test_a_key_from_its_first_value_to_its_end(peers: list[RunningPeer], tmp_path: Path) -> None:
    """Each command works, and a value written at one peer shows at the other."""
    one, two = (peer.http for peer in peers)
    follower = spawn("kv", "watch", "app/", "--json", "--http", two)
    assert follower.stdout is not None
    file = tmp_path / "value"
    file.write_bytes(b"\0first\n")
    put = gossamer("kv", "put", "app/a", "--file", str(file), http=one)
    assert (put.code, put.out) == (0, "Wrote app/a.\n")
    assert json.loads(follower.stdout.readline())["encoding"] == "utf-8"
    assert gossamer("kv", "put", "app/a", "second", http=two).code == 0
    eventually(lambda: gossamer("kv", "get", "app/a", http=one).out == "second", 30)
    follower.kill()
    follower.communicate()

    assert gossamer("kv", "put", "app/b/c", "--", "-1", GOSSAMER_HTTP=one).code == 0
    assert gossamer("kv", "ls", "app/", http=one).out == "app/a\napp/b/\n"
    listed = gossamer("kv", "history", "app/a", "--json", http=one).json()["items"]
    assert [each["value"] for each in listed] == ["second", "\0first\n"]
    assert gossamer("kv", "history", "app/a", "--restore", listed[1]["stamp"], http=one).code == 0
    assert gossamer("kv", "get", "app/a", http=one).out == "\0first\n"

    exported = gossamer("kv", "export", "app/", http=one)
    (tmp_path / "export").write_text(exported.out)
    assert gossamer("kv", "delete", "app/a", http=one).out == "Deleted app/a.\n"
    assert gossamer("kv", "get", "app/a", http=one).code == 1
    assert gossamer("kv", "delete", "app/a", http=one).code == 1
    imported = gossamer("kv", "import", str(tmp_path / "export"), http=one)
    assert imported.out == "Wrote 2 keys.\n"
    assert gossamer("kv", "export", "app/", http=one).json().keys() == {"items"}
    assert gossamer("kv", "get", "app/b/c", http=one).out == "-1"


def test_a_write_is_answered_when_others_have_it(peers: list[RunningPeer], tmp_path: Path) -> None:
    """`--replicas` also covers the last key of an import; `--durable` fails without a disk."""
    one, two = (peer.http for peer in peers)
    assert gossamer("kv", "put", "safe/a", "1", "--replicas", "1", http=one).code == 0
    assert gossamer("kv", "get", "safe/a", http=two).out == "1"
    refused = gossamer("kv", "put", "safe/b", "1", "--durable", http=one)
    assert refused.code != 0
    assert "data_dir" in refused.err
    (tmp_path / "export").write_text(gossamer("kv", "export", "safe/", http=one).out)
    assert gossamer("kv", "delete", "safe/a", "--replicas", "1", http=one).code == 0
    assert gossamer("kv", "get", "safe/a", http=two).code == 1
    file = str(tmp_path / "export")
    assert gossamer("kv", "import", file, "--replicas", "1", http=one).code == 0
    assert gossamer("kv", "ls", "safe/", http=two).out == "safe/a\n"


def test_a_key_ends_with_its_instance(peers: list[RunningPeer], tmp_path: Path) -> None:
    """An export contains such a key, but an import skips it, since its instance is elsewhere."""
    one = peers[0].http
    assert gossamer("register", "orders", "--port", "80", "--id", "one", http=one).code == 0
    put = ("kv", "put", "worker", "busy", "--instance")
    assert gossamer(*put, "orders/one", http=one).code == 0
    unknown = gossamer(*put, "orders/two", http=one)
    assert unknown.code == 1
    assert "has no instance 'two'" in unknown.err
    (tmp_path / "export").write_text(gossamer("kv", "export", "worker", http=one).out)
    assert gossamer("deregister", "orders", "one", http=one).code == 0
    eventually(lambda: gossamer("kv", "get", "worker", http=one).code == 1, 30)
    imported = gossamer("kv", "import", str(tmp_path / "export"), http=one)
    assert imported.out == "Wrote 0 keys.\n"


def test_secrets_are_read_with_their_key_alone(peers: list[RunningPeer], tmp_path: Path) -> None:
    """The peer never gets the key; without it, the error names the missing option."""
    one, file, other = peers[0].http, str(tmp_path / "kv.key"), str(tmp_path / "other.key")
    for path in (file, other):
        assert gossamer("keygen", path).code == 0
    put = gossamer("kv", "put", "secret", "hidden", "--kv-key-file", file, http=one)
    assert put.code == 0
    assert gossamer("kv", "get", "secret", "--kv-key-file", file, http=one).out == "hidden"
    assert gossamer("kv", "get", "secret", http=one, GOSSAMER_KV_KEY_FILE=file).out == "hidden"
    without = gossamer("kv", "get", "secret", http=one)
    assert (without.code, without.out) == (2, "")
    assert "--kv-key-file FILE" in without.err
    assert gossamer("kv", "get", "secret", "--kv-key-file", other, http=one).code == 2
    assert "(encrypted)" in gossamer("kv", "history", "secret", http=one).out
    assert "hidden" not in gossamer("kv", "export", http=one).out


@pytest.mark.parametrize(
    ("arguments", "code", "said"),
    [
        (("put", "key"), 2, "Give either VALUE or --file"),
        (("put", "a//b", "1"), 2, "rename it"),
        (("put", "k" * 513, "1"), 2, "key has at most 512 bytes"),
        (("put", "key", "1", "--stamp", "00"), 1, "read the key again"),
        (("history", "never"), 1, "has no history"),
        (("import", __file__), 2, "is not JSON"),
    ],
)
def test_what_cannot_be_done_is_said_in_a_sentence(
    peers: list[RunningPeer], arguments: tuple[str, ...], code: int, said: str
) -> None:
    """The error says how to fix it, and the exit code is for scripts."""
    ended = gossamer("kv", *arguments, http=peers[0].http)
    assert (ended.code, ended.out) == (code, "")
    assert said in ended.err


def test_a_dash_reads_the_value_from_stdin(peers: list[RunningPeer]) -> None:
    ran = CliRunner().invoke(
        main, ["kv", "put", "piped", "-", "--http", peers[0].http], b"a\r\n\xff"
    )
    assert ran.output == "Wrote piped.\n"
    (item,) = peers[0].ask("GET", "/v1/kv/piped?details")[1]["items"]
    assert b64decode(item["value"]) == b"a\r\n\xff"


def test_a_value_that_lost_to_a_concurrent_write_is_shown(tmp_path: Path) -> None:
    """Two peers write before they know each other, as the sides of a partition do."""
    with peers_in(tmp_path) as starter:
        one, two = (starter.start(name, "--data-dir", str(tmp_path / name)) for name in "ab")
        gossamer("kv", "put", "app/db/host", "earlier", http=one.http)
        gossamer("kv", "put", "app/db/host", "later", http=two.http)
        for value in ("first", "second"):
            gossamer("kv", "put", "app/db/hostname", value, http=one.http)
        gossamer("join", two.gossip, http=one.http)

        def kv(*words: str) -> str:
            return gossamer("kv", *words, http=one.http).out

        eventually(lambda: kv("ls", "--conflicts") == "app/db/host\n", 30)
        _, winner, loser = kv("history", "app/db/host").splitlines()
        assert winner.split()[3:] == ["later", "-"]
        assert loser.endswith("earlier  lost to a concurrent write")
        writes = json.loads(kv("history", "app/db/host", "--json"))["items"]
        assert [write.get("conflict") for write in writes] == [None, True]
        assert "CONFLICT" not in kv("history", "app/db/hostname")
        assert json.loads(kv("ls", "other/", "--conflicts", "--json")) == {"keys": []}
