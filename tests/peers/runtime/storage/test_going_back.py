"""Going back to an earlier version loses nothing: each file of the later version stays."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from gossamer.peers.runtime.storage import DataDirectory, RegistryFile, open_file
from gossamer.peers.runtime.storage._database import NAME
from gossamer.peers.runtime.storage._opening import offer_newer
from gossamer.peers.state.disk import PartChange, WriteBatch


def _write(path: Path, key: str) -> None:
    file = RegistryFile(path)
    file.write(WriteBatch([PartChange("a", 1, 1, [(key, b"value")])]))
    file.close()


def _set_version(path: Path, version: int) -> None:
    with closing(sqlite3.connect(path)) as connection:
        connection.execute(f"PRAGMA user_version = {version}")


def _keys(path: Path) -> list[str]:
    file, kept = RegistryFile.open(path)
    file.close()
    return [key for part in kept.parts.values() for key in part.records]


def test_each_file_of_a_later_version_gets_a_name_of_its_own(tmp_path: Path) -> None:
    """Going back again and again replaces none of them."""
    path = tmp_path / NAME
    for key in ("first", "second", "third"):
        path.unlink(missing_ok=True)
        _write(path, key)
        _set_version(path, 99)
        open_file(tmp_path)[0].close()

    kept = {}
    for name in ("registry.db.newer", "registry.db.newer.2", "registry.db.newer.3"):
        _set_version(tmp_path / name, 1)
        kept[name] = _keys(tmp_path / name)
    assert list(kept.values()) == [["first"], ["second"], ["third"]]


def test_the_later_version_offers_the_files(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A later version logs each file.

    It renames the one whose name earlier versions would use again.
    """
    _write(tmp_path / "registry.db.newer", "first")
    _write(tmp_path / "registry.db.newer.2", "second")
    _write(tmp_path / "registry.db.newer.7", "of a version that is later still")
    _set_version(tmp_path / "registry.db.newer.7", 99)

    offer_newer(tmp_path)

    assert _keys(tmp_path / "registry.db.newer.3") == ["first"]
    assert not (tmp_path / "registry.db.newer").exists()
    said = [each.getMessage().partition(" has ")[0] for each in caplog.records]
    assert said == [str(tmp_path / f"registry.db.newer{number}") for number in (".3", ".2")]


def test_fields_of_a_later_version_stay_in_the_file_of_the_peer(tmp_path: Path) -> None:
    """Unknown fields stay when the peer starts, changes its epoch and saves the ids of its mesh."""
    further = {"hosts": [{"a": 1.5}], "größe": "later", "version": 7}
    state = {"name": "a", "epoch": 5, "mesh": ["0123456789abcdef"], **further}
    (tmp_path / "peer.json").write_text(json.dumps(state))

    storage = DataDirectory.open(tmp_path, "a")
    storage.begin_epoch(1_798_000_000_000)
    storage.save_mesh((1, 2))
    storage.close()

    written = json.loads((tmp_path / "peer.json").read_text())
    assert {name: written[name] for name in further} == further
    assert (written["epoch"], len(written["mesh"])) == (1_798_000_000_000, 2)
