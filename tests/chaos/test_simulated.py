"""Chaos on the virtual clock."""

import pytest

from gossamer.peers.state.registry import Registry

from .simulated import main


@pytest.mark.long
def test_a_seed_passes_until_a_bug_is_planted(capsys, monkeypatch):
    arguments = ["--seeds", "0", "1", "--only", "loss", "sleep", "outage", "replace"]
    assert main([*arguments, "--rounds", "4"]) == 0

    monkeypatch.setattr(Registry, "set_status", lambda *_, **__: None)
    assert main([*arguments, "--rounds", "1", "--trace", "leased-1"]) == 1
    assert "a.1 shows {'value': 'v1'" in capsys.readouterr().out
