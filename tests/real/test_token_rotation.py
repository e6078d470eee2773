"""The steps of credentials.md that rotate a token, while clients keep calling."""

import re
import tomllib
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path

import pytest
from real.command_line import gossamer, spawn
from real.processes import eventually, meanwhile, peers_in

from gossamer.client import AttachedPeer, Client

pytestmark = [pytest.mark.processes, pytest.mark.extras]

LIMIT = 90
# In seconds: longer than any pause of the clients here.
QUIET = 5


def write(name, text):
    Path("draft").touch(0o600)
    Path("draft").write_text(text)
    Path("draft").replace(name)


def test_the_operator_sees_a_forgotten_client_before_revoking(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ops = gossamer("tokengen", "ops", "all").out.strip()
    old = gossamer("tokengen", "orders", "read", "register:orders").out.strip()
    write("token", old)

    def run(peer, *command):
        result = gossamer(*command, http=peer.http, GOSSAMER_TOKEN=ops, GOSSAMER_TOKEN_FILE=None)
        assert result.code == 0, result.err
        return result.out

    def allow(*secrets):
        entries = f'[ops]\ntoken = "{ops}"\nscopes = ["all"]\n[orders]\ntoken = {list(secrets)}\n'
        write("tokens.toml", f'{entries}scopes = ["read", "register:orders"]')
        for peer in peers:
            run(peer, "reload")

    def peers_with_old_token():
        now, found = datetime.now().astimezone(), []
        for peer in peers:
            used = re.search(r"token.orders:2\s+last used at (\S+)", run(peer, "info"))
            if used and (now - datetime.fromisoformat(used[1])).total_seconds() < QUIET:
                found.append(peer)
        return found

    with ExitStack() as stack:
        starter, flags = stack.enter_context(peers_in(tmp_path)), ["--http-token-file=tokens.toml"]
        first = starter.start("a", *flags)
        peers = [first, starter.start("b", *flags, "--join", first.gossip)]
        monkeypatch.setenv("GOSSAMER_HTTP", first.http)
        monkeypatch.setenv("GOSSAMER_TOKEN_FILE", "token")
        program = stack.enter_context(AttachedPeer.from_env(first_wait=LIMIT))
        program.register("orders", id="one", port=80)
        client = stack.enter_context(Client.from_env())
        watcher = stack.enter_context(spawn("watch"))
        stack.callback(watcher.kill)
        assert "one" in watcher.stdout.readline()
        forgotten = [stack.enter_context(Client(peers[1].http, token=old))]
        run(peers[1], "lookup", "orders", "--wait=60s")

        def lookups_succeed():
            try:
                return all(caller.lookup("orders") for caller in (program, client, *forgotten))
            except Exception:  # noqa: BLE001 - `meanwhile` reports it
                return False

        with meanwhile({"lookups succeed": lookups_succeed}):
            gossamer("tokengen", "next", "read")
            new = tomllib.loads(Path("tokens.toml").read_text())["next"]["token"]
            allow(new, old)
            eventually(lambda: peers_with_old_token() == peers, LIMIT, pause=1)
            write("token", new)
            eventually(lambda: peers_with_old_token() == peers[1:], LIMIT, pause=1)
            forgotten[0] = stack.enter_context(Client(peers[1].http, token=new))
            eventually(lambda: not peers_with_old_token(), LIMIT, pause=1)
            allow(new)
            late = gossamer("info", http=first.http, GOSSAMER_TOKEN=old, GOSSAMER_TOKEN_FILE=None)
            assert "does not know this token" in late.err
            for peer in peers:
                assert "all is well" in run(peer, "info")
        assert watcher.poll() is None
