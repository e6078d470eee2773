"""The audit log has every accepted change, even under load, rotation and disk failures."""

import json
import os

import pytest
import trio
from real.command_line import gossamer

from gossamer import ConfigError, PeerConfig, run_in_thread
from gossamer.peers.system.log import audit


def lines(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


@pytest.mark.sockets
def test_each_change_has_a_line_with_the_name_of_its_token(tmp_path):
    tokens, path, secret = tmp_path / "tokens.toml", tmp_path / "audit.jsonl", "s" * 16
    tokens.touch(0o600)
    tokens.write_text(f'[deploy]\ntoken = "{secret}"\nscopes = ["all"]')
    ports = {"bind": "127.0.0.1:0", "http": "127.0.0.1:0"}
    with run_in_thread(PeerConfig(**ports, http_token_file=tokens, audit_log=path)) as peer:

        def run(command, token=secret):
            return gossamer(*command.split(), http=peer.info().http_address, GOSSAMER_TOKEN=token)

        for number in range(60):
            run(f"register b --id b{number} --port {8000 + number} --check ttl=1h")
        assert [(line["token"], line["id"]) for line in lines(path)] == [
            ("deploy", f"b{number}") for number in range(60)
        ]
        path.rename(tmp_path / "rotated")
        peer.reload()
        run("deregister b b0", token="x" * 16)
        run("deregister b unknown")
        for status in ("passing", "passing", "critical"):
            run(f"report b b0 {status} --check ttl")
        run("kv put password hunter2")
    assert [line["operation"] for line in lines(path)] == ["report_check", "report_check", "put"]
    assert "hunter2" not in path.read_text()
    assert path.stat().st_mode & 0o777 == 0o600


async def test_lines_wait_while_the_disk_is_full(tmp_path, monkeypatch, nursery, autojump_clock):
    def full(*_):
        raise OSError(28, "No space left on device")

    with pytest.raises(ConfigError):
        audit.AuditLog(tmp_path, "a").reopen()
    log = audit.AuditLog(path := tmp_path / "audit.jsonl", "a")
    log.reopen()
    nursery.start_soon(log.serve)
    with monkeypatch.context() as patch:
        patch.setattr(os, "write", full)
        patch.setattr(audit, "MAX_BUFFERED_BYTES", 100)
        for number in range(5):
            log.write({"id": number})
    assert "No space left" in log.trouble.reason
    await trio.sleep(2)
    assert log.trouble is None
    first, second, gap = lines(path)
    assert (first["id"], second["id"], gap["dropped"]) == (0, 1, 3)
    log.close()
