"""Encryption keys from an operator's view: commands, files and real peers on loopback."""

import json
import re
import socket
import stat
import urllib.error
import urllib.request
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from real.command_line import gossamer, in_terminal
from real.processes import Peers, RunningPeer, eventually, everywhere, peers_in
from virtual.canned_peer import canned_peer

from gossamer.peers import read_key_file

processes = pytest.mark.processes


@pytest.fixture
def starter(tmp_path: Path) -> Iterator[Peers]:
    """Yield a starter of peers, which end with the test."""
    with peers_in(tmp_path) as found:
        yield found


def keygen(path: Path, *flags: str) -> str:
    """Make a key file, and return its path."""
    made = gossamer("keygen", str(path), *flags)
    assert (made.code, made.err) == (0, "")
    return str(path)


def copies(path: str, count: int) -> list[str]:
    """Return the paths of copies of a key file, one per peer."""
    made = []
    for number in range(count):
        copy = Path(f"{path}.{number}")
        copy.write_text(Path(path).read_text())
        copy.chmod(0o600)
        made.append(str(copy))
    return made


def start_with(starter: Peers, files: list[str | None]) -> list[RunningPeer]:
    """Start a peer with each of these key files, and wait until each lists all."""
    started: list[RunningPeer] = []
    for number, file in enumerate(files):
        flags = ["--join", started[0].gossip] if started else []
        flags += ["--key-file", file] if file else []
        started.append(starter.start(f"k{number}", *flags))
    everywhere(started, lambda peer: has_joined(peer, len(files)), 30)
    return started


def has_joined(peer: RunningPeer, members: int) -> bool:
    """Return whether a peer decides on keys; it lists members some time before it has joined."""
    return peer.info()["joined"] and len(peer.members("alive")) == members


def listed(peer: RunningPeer) -> dict[str, tuple[str, str, str]]:
    """Return the rows of `keys list`: by key, its use here, and how many accept and use it."""
    found = gossamer("keys", "list", http=peer.http)
    assert found.code == 0
    rows = [re.split(r"\s{2,}", line.strip()) for line in found.out.splitlines()[1:]]
    return {row[0]: (row[2], row[3], row[4]) for row in rows}


def test_a_redirected_keygen_says_where_the_key_is(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    made = gossamer("keygen")
    assert made.out.startswith("Wrote key 1 ")
    assert made.err.startswith("The key is in gossamer.key, and not on stdout")
    assert gossamer("keygen", "mesh.key").err == ""


def test_keygen_writes_a_key_for_its_owner_alone(tmp_path: Path) -> None:
    """The file has mode 0600 and the requested id and state; the output shows the fingerprint."""
    path = tmp_path / "mesh.key"
    made = gossamer("keygen", str(path))
    ring = read_key_file(path)

    assert made.code == 0
    assert ring.keys[0].fingerprint.hex() in made.out
    assert (ring.use, ring.plain) == (1, False)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    again = gossamer("keygen", str(path))
    assert (again.code, again.out) == (2, "")
    assert "already exists" in again.err
    assert read_key_file(path) == ring

    shown = gossamer("keygen", str(tmp_path / "b.key"), "--id", "7", "--plain", "--json")
    ring = read_key_file(tmp_path / "b.key")
    assert (ring.use, ring.plain) == (0, True)
    assert json.loads(shown.out) == {
        "file": str(tmp_path / "b.key"),
        "id": 7,
        "fingerprint": ring.keys[0].fingerprint.hex(),
        "plain": True,
    }


@pytest.mark.parametrize(
    ("arguments", "names"),
    [
        (["keygen", "--id", "0", "k"], "from 1 to 255, not 0"),
        (["keygen", "--id", "x", "k"], "'x' is not a valid integer"),
        (["keygen", "/nowhere/k"], "cannot be written"),
        (["keys", "use", "0"], "'0' is neither the id of a key"),
        (["keys", "use", "256"], "'256' is neither"),
        (["keys", "remove", "one"], "'one' is neither"),
        (["keys", "use"], "Missing argument"),
        (["keys", "add"], "Missing argument"),
        (["keys", "burn"], "No such command"),
    ],
)
def test_wrong_usage_is_refused_in_one_sentence(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: list[str], names: str
) -> None:
    """The command exits with 2, names the value, and leaves no file."""
    monkeypatch.chdir(tmp_path)
    ended = gossamer(*arguments)

    assert (ended.code, ended.out, ended.err.count("\n")) == (2, "", 1)
    assert names in ended.err
    assert list(tmp_path.iterdir()) == []


@processes
def test_a_mesh_with_keys_is_rotated_by_commands(starter: Peers, tmp_path: Path) -> None:
    """Add the key at each peer, use it at one, and remove the old one: instances survive."""
    files = copies(keygen(tmp_path / "mesh.key"), 3)
    peers = start_with(starter, [*files])
    peers[0].register("orders", "o1")
    everywhere(peers, lambda peer: peer.lookup("orders") == {"o1"}, 10)
    following = keygen(tmp_path / "next.key", "--id", "2")
    for peer in peers[:2]:
        assert gossamer("keys", "add", following, http=peer.http).code == 0
    eventually(lambda: listed(peers[0])["2"][1] == "2/3", 10)
    early = gossamer("keys", "use", "2", http=peers[0].http)
    assert early.code == 2
    assert "key 2 is not accepted yet by k2" in early.err

    assert gossamer("keys", "add", following, http=peers[2].http).code == 0
    eventually(lambda: gossamer("keys", "use", "2", http=peers[0].http).code == 0, 10)
    eventually(lambda: listed(peers[0])["2"] == ("used", "3/3", "3/3"), 10)
    assert gossamer("keys", "remove", "1", http=peers[1].http).code == 0
    everywhere(peers, lambda peer: set(listed(peer)) == {"2"}, 10)

    assert all(read_key_file(file) == read_key_file(files[0]) for file in files)
    everywhere(peers, lambda peer: peer.lookup("orders") == {"o1"}, 10)
    assert all(len(peer.members("alive")) == 3 for peer in peers)


@pytest.mark.long
@processes
def test_a_removal_names_the_dead_member_that_still_needs_the_key(
    starter: Peers, tmp_path: Path
) -> None:
    """A killed peer returns with its old file and switches to key 2; then key 1 can go."""
    files = copies(keygen(tmp_path / "mesh.key"), 3)
    peers = start_with(starter, [*files])
    following = keygen(tmp_path / "next.key", "--id", "2")
    for peer in peers:
        assert gossamer("keys", "add", following, http=peer.http).code == 0
    eventually(lambda: listed(peers[0])["2"][1] == "3/3", 10)
    gone = peers.pop()
    gone.kill()
    everywhere(peers, lambda peer: peer.members()["k2"] == "dead", 60)
    assert gossamer("keys", "use", "2", http=peers[0].http).code == 0
    eventually(lambda: listed(peers[0])["2"][2] == "2/3", 10)
    refused = gossamer("keys", "remove", "1", http=peers[0].http)
    assert refused.code == 2
    assert "key 1 is still needed by k2 (dead)" in refused.err

    back = starter.start("k2", "--join", peers[0].gossip, "--key-file", files[2])
    eventually(lambda: back.info()["keys"]["use"] == 2, 30)
    eventually(lambda: gossamer("keys", "remove", "1", http=peers[0].http).code == 0, 30)
    everywhere([*peers, back], lambda peer: peer.info()["keys"]["accepts"] == [2], 10)


@pytest.mark.long
@processes
def test_a_running_mesh_is_encrypted_in_steps(starter: Peers, tmp_path: Path) -> None:
    """Restart the peers with keys, then let the mesh use the key, then refuse plain text."""
    files = copies(keygen(tmp_path / "mesh.key", "--plain"), 2)
    bare = starter.start("k0")
    first = starter.start("k1", "--join", bare.gossip, "--key-file", files[1])
    eventually(partial(has_joined, first, 2), 30)
    early = gossamer("keys", "use", "1", http=first.http)
    assert (early.code, "k0 (has not announced its keys)" in early.err) == (2, True)
    assert "still accepts plain text" in gossamer("keys", "list", http=first.http).err

    gossamer("leave", http=bare.http)
    bare.wait()
    second = starter.start("k0", "--join", first.gossip, "--key-file", files[0])
    eventually(lambda: gossamer("keys", "use", "1", http=first.http).code == 0, 30)
    everywhere([first, second], lambda peer: peer.info()["keys"]["use"] == 1, 10)
    eventually(lambda: gossamer("keys", "remove", "plain", http=second.http).code == 0, 10)
    everywhere([first, second], lambda peer: peer.info()["keys"]["accepts"] == [1], 10)
    assert all(read_key_file(file).plain is False for file in files)


@pytest.mark.long
@processes
def test_wrong_and_missing_keys_are_told_at_both_ends(starter: Peers, tmp_path: Path) -> None:
    """Neither peer joins; the mesh and the newcomer both log the key and count the refusals."""
    right = start_with(starter, [keygen(tmp_path / "right.key")])[0]
    wrong = starter.start(
        "wrong", "--join", right.gossip, "--key-file", keygen(tmp_path / "wrong.key")
    )
    plain = starter.start("plain", "--join", right.gossip)

    for peer, said in (
        (right, "encrypts with a different key 1"),
        (right, "sends plain text"),
        (wrong, "encrypts with a different key 1"),
        (plain, "encrypts with key 1, which this peer does not accept"),
    ):
        eventually(partial(_logged, peer, said), 20)
    for peer in (right, wrong, plain):
        assert peer.info()["counters"]["refused_key"] > 0
        assert len(peer.members()) == 1


def _logged(peer: RunningPeer, said: str) -> bool:
    return said in peer.log.read_text()


@processes
def test_keys_are_not_changed_from_another_address(starter: Peers, tmp_path: Path) -> None:
    """A peer with a public HTTP address shows its keys, but takes changes only from loopback."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("192.0.2.1", 9))
        except OSError:
            pytest.skip("this machine has no other address than loopback")
        own = probe.getsockname()[0]
    flags = "--key-file", keygen(tmp_path / "mesh.key"), "--trust-network", "api"
    peer = starter.start("k0", *flags, http="0.0.0.0:0")
    port = peer.http.rpartition(":")[2]

    def ask(host: str, data: bytes | None) -> int:
        route = "keys" if data is None else "keys/use"
        try:
            with urllib.request.urlopen(f"http://{host}:{port}/v1/{route}", data, 10) as answer:
                return int(answer.status)
        except urllib.error.HTTPError as error:
            error.close()
            return error.code

    assert ask(own, None) == 200
    assert ask(own, b'{"id": 1}') == 403
    assert ask("127.0.0.1", b'{"id": 1}') == 200


@processes
def test_a_terminal_shows_the_keys_as_a_table(starter: Peers, tmp_path: Path) -> None:
    """The table has only useful columns, and names peers without a key below."""
    peers = start_with(starter, [*copies(keygen(tmp_path / "mesh.key"), 2)])
    following = keygen(tmp_path / "next.key", "--id", "2")
    gossamer("keys", "add", following, http=peers[0].http)

    shown = in_terminal("keys", "list", "--http", peers[0].http)

    assert "used" in shown
    assert "accepted" in shown
    assert "not accepted by k1" in shown


@processes
def test_a_key_that_only_others_accept_is_listed_and_removed(starter, tmp_path):
    here, there = start_with(starter, copies(keygen(tmp_path / "mesh.key"), 2))
    gossamer("keys", "add", keygen(tmp_path / "next.key", "--id", "2"), http=there.http)
    eventually(lambda: listed(here).get("2") == ("refused", "1/2", "0/2"), 10)
    assert "  accepted by k1" in gossamer("keys", "list", http=here.http).out

    (tmp_path / "mesh.key.1").unlink()
    removed = gossamer("keys", "remove", "2", http=here.http)
    assert (removed.code, set(listed(there))) == (1, {"1"})
    assert f"before a restart, edit {tmp_path}/mesh.key.1 at k1" in removed.err


def test_a_removal_fails_while_a_member_still_accepts_the_key(monkeypatch):
    report = {"members": [{"name": "k1", "status": "alive", "accepts": [1, 2]}]}
    canned_peer(monkeypatch, {"/v1/keys/remove": report})
    monkeypatch.setattr("gossamer.cli.commands.encryption_keys._SPREAD_TIMEOUT", 0)
    result = gossamer("keys", "remove", "1", "--json")
    assert (result.code, "Key 1 is still accepted by k1" in result.err) == (1, True)
