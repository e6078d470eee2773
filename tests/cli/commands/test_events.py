"""`gossamer events`, with real peers."""

import json
from pathlib import Path

import pytest
from real.command_line import gossamer, spawn
from real.processes import eventually, peers_in

pytestmark = pytest.mark.processes


def test_a_follower_sees_what_the_history_has(tmp_path: Path) -> None:
    """Each event is one line with its cause; `--json` prints the peer's own documents."""
    with peers_in(tmp_path) as starter:
        one, two = (peer.http for peer in starter.mesh(2))
        register = ("register", "orders", "--id", "o1", "--port")
        follower = spawn("events", "-f", "--service", "orders", "--json", "--http", two)
        assert follower.stdout is not None
        assert gossamer(*register, "80", http=one).code == 0
        assert json.loads(follower.stdout.readline())["change"] == "registered"
        assert gossamer("deregister", "orders", "o1", http=one).code == 0
        ended = json.loads(follower.stdout.readline())
        assert (ended["change"], ended["why"]) == ("ended", "deregistered")
        follower.kill()
        follower.communicate()

        assert gossamer("kv", "put", "app/a", "1", http=one).code == 0
        eventually(lambda: "app/a" in gossamer("events", "--prefix", "app/", http=two).out, 30)
        shown = gossamer("events", "--service", "orders", http=two).out.splitlines()
        assert [line.split()[1] for line in shown] == ["+", "-"]
        assert "o1 of orders was deregistered at" in shown[1]
        document = gossamer("events", "--since", ended["id"], "--json", http=two).json()
        assert [each["key"] for each in document["events"]] == ["app/a"]
        assert len(gossamer("events", "--last", "1", http=two).out.splitlines()) == 1
        nothing = gossamer("events", "--service", "nobody", http=two)
        assert (nothing.code, nothing.out) == (0, "")
        assert "has no such events" in nothing.err
        missed = gossamer("events", "--since", "ab-1", http=two).out.splitlines()[0]
        assert "of another peer, or an earlier run" in missed
        assert gossamer("events", "--since", "x", http=two).code == 2
        assert gossamer("events", "--since", "ab-1", "--last", "1", http=two).code == 2
