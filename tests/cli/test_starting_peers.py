"""Commands and clients that hand on what they read do not believe a peer that is not ready."""

from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from click.testing import CliRunner
from trio.testing import MockClock

from gossamer import PeerConfig, ThreadedPeer, run_in_thread
from gossamer.cli.commands.kv import kv
from gossamer.cli.exec._with_running_peer import RunningPeer
from gossamer.cli.gateways.command import render
from gossamer.client import Client
from gossamer.peers.model import Unavailable, format_address
from gossamer.testing import make_instance

TEXTS = {
    "{{ lookup('orders') | length }}": "2",
    "{{ services() | length }}": "1",
    "{{ kv('db/host') | default('none') }}": "db1",
}


def at(peer: ThreadedPeer) -> str:
    assert peer.http_address is not None
    return format_address(peer.http_address)


@pytest.fixture(scope="module")
def peers() -> Iterator[tuple[str, str]]:
    """The addresses of a peer whose seed is down, and of a ready one."""
    ports = {"bind": "127.0.0.1:0", "http": "127.0.0.1:0"}
    with (
        run_in_thread(PeerConfig(name="early", join=["127.0.0.1:1"], **ports)) as early,
        run_in_thread(PeerConfig(name="ready", **ports)) as ready,
    ):
        early.register("orders", port=1)
        ready.register("orders", port=2)
        ready.register("orders", port=3)
        ready.kv.put("db/host", "db1")
        yield at(early), at(ready)


@pytest.mark.processes
@pytest.mark.parametrize("text", TEXTS)
def test_render_takes_the_next_peer_or_writes_nothing(
    peers: tuple[str, str], tmp_path: Path, text: str
) -> None:
    template, out = tmp_path / "template", tmp_path / "out"
    template.write_text(text)
    words = [str(template), str(out), "--once", "--http", peers[0]]
    assert "has not joined" in repr(CliRunner().invoke(render, words).exception)
    assert not out.exists()
    assert CliRunner().invoke(render, [*words, "--http", peers[1]]).exit_code == 0
    assert out.read_text() == TEXTS[text]


@pytest.mark.processes
def test_a_client_reads_at_the_first_peer_that_is_ready(peers: tuple[str, str]) -> None:
    with Client(peers) as client:
        assert client.kv.get("db/host") is not None
    with Client(peers) as client:
        assert len(client.lookup("orders")) == 2
    with Client([peers[0], "127.0.0.1:1"]) as client:
        assert len(client.lookup("orders")) == 1


@pytest.mark.processes
def test_a_client_tells_a_missing_key_from_a_peer_that_is_not_ready(peers: tuple[str, str]) -> None:
    with Client(peers[0]) as client:
        with pytest.raises(Unavailable, match="no peer is ready"):
            client.kv.get("db/host")
        for found in (client.kv.keys(), client.kv.items(), client.kv.history("db/host")):
            assert (found, [each.code for each in found.reasons]) == ((), ["not-joined"])
    with Client(peers) as client:
        assert client.kv.get("db/port") is None


@pytest.mark.processes
@pytest.mark.parametrize(("command", "code"), [("get", 1), ("ls", 0), ("export", 1)])
def test_commands_say_that_keys_may_be_missing(
    peers: tuple[str, str], command: str, code: int
) -> None:
    early, ready = (CliRunner().invoke(kv, [command, "db/host", "--http", each]) for each in peers)
    assert (early.exit_code, "degraded (not-joined)" in early.stderr) == (code, True)
    assert "degraded" not in early.stdout + ready.stderr


@pytest.mark.parametrize(("ready_after", "found"), [(2, 2), (60, 1)])
async def test_exec_waits_a_while_for_the_whole_list(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch, ready_after: int, found: int
) -> None:
    one, two = (make_instance(port=port).to_json() for port in (1, 2))

    def ask(*_: object) -> Any:
        if trio.current_time() >= ready_after:
            return {"instances": [one, two], "reasons": []}
        return {"instances": [one], "reasons": [{"code": "not-joined", "text": ""}]}

    async def run_here(function, **_):
        return function()

    monkeypatch.setattr(trio.to_thread, "run_sync", run_here)
    home = RunningPeer(SimpleNamespace(fields={"port": 1}), SimpleNamespace(ask=ask))
    assert len((await home.find("orders", None))[1]) == found
