"""The command line distinguishes a full peer, which has answered, from an unreachable one."""

from pathlib import Path

import pytest
from real.command_line import gossamer, stranger
from real.processes import peers_in


@pytest.mark.processes
def test_a_full_peer_is_no_peer_that_cannot_be_reached(tmp_path: Path) -> None:
    """The command exits with 1, and the error names the setting for the limit."""
    settings = tmp_path / "gossamer.toml"
    settings.write_text("[registry]\ninstances = 2\n")
    with peers_in(tmp_path) as starter:
        peer = starter.start("small", "--config", str(settings))
        peer.register("orders", "o-1")
        peer.register("orders", "o-2")
        for flags in ([], ["--json"]):
            ended = gossamer("register", "orders", "--port", "3", *flags, http=peer.http)
            assert (ended.code, ended.out) == (1, "")
            assert "registry.instances" in ended.err
        again = gossamer("register", "orders", "--port", "3", "--id", "o-2", http=peer.http)
        assert again.code == 0
        assert peer.lookup("orders") == {"o-1", "o-2"}


@pytest.mark.sockets
@pytest.mark.parametrize(("field", "code"), [('"connections"', 1), ("null", 3)])
def test_a_limit_is_an_answer_and_a_peer_that_leaves_is_none(field: str, code: int) -> None:
    """A response 503 that names a limit comes from a running peer."""
    with stranger(503, b'{"error": "No.", "field": %b}' % field.encode()) as where:
        assert gossamer("services", http=where).code == code
        assert gossamer("lookup", "orders", "--json", http=where).code == code
