"""A name stays as it is, even if it looks like a word of the message around it."""

import pytest
from real.command_line import gossamer
from real.processes import peers_in

from gossamer.cli.commands.watch import Causes
from gossamer.cli.common.client import PeerClient, read_peer

pytestmark = [pytest.mark.processes, pytest.mark.sockets]


@pytest.fixture(scope="module")
def peer(tmp_path_factory):
    with peers_in(tmp_path_factory.mktemp("logs")) as peers:
        yield peers.start("a")


@pytest.mark.parametrize(
    "line",
    ["kv history application", "kv history --restore 00 peer", "traffic service", "forget a"],
)
def test_a_name_is_not_capitalized(peer, line):
    *command, name = line.split()
    result = gossamer(*command, name, http=peer.http)
    assert f" {name} " in result.err.partition(";")[0]


@pytest.mark.parametrize("name", ["one", "copy of web", "copy of web 2"])
def test_an_id_is_not_taken_for_a_part_of_the_event(peer, name):
    gossamer("register", "web", "--id", name, "--port", "80", http=peer.http)
    causes = Causes(PeerClient(read_peer(peer.http, {})), "web")
    gossamer("deregister", "web", name, http=peer.http)
    causes.refresh()
    assert causes.of("web", name) == "was deregistered at a"


@pytest.mark.parametrize(
    ("command", "content"),
    [("import", b"x"), ("import", b"\x1f\x8b"), ("put key --file", bytes(600_000))],
    ids=["not JSON", "compressed", "too large"],
)
def test_a_file_name_is_not_capitalized(peer, tmp_path, monkeypatch, command, content):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "application").write_bytes(content)
    result = gossamer("kv", *command.split(), "application", http=peer.http)
    assert " application is " in result.err
