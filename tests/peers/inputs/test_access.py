"""Files with a program's credentials and keys."""

from pathlib import Path

import pytest
from samples.certificates import certificate_for

from gossamer import ValueKeys
from gossamer.gossip import KeyRing
from gossamer.peers.inputs import Credentials
from gossamer.peers.runtime.encryption import make_key, write_key_file


def test_files_may_be_at_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """No shell expands the `~` in a program's text, so the library does."""
    monkeypatch.setenv("HOME", str(tmp_path))
    name = certificate_for("peer.test", tmp_path).name
    access = Credentials(ca=f"~/{name}", certificate=Path("~", name))
    assert access.tls().cert_store_stats()["x509"] == 1
    write_key_file(tmp_path / "kv.key", KeyRing((make_key(1),), 1))
    assert ValueKeys("~/kv.key").encrypt("a", "b")
