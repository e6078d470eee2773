"""The registry's file alone: it can be read again, and an unusable one is set aside."""

import sqlite3
from collections.abc import Callable
from pathlib import Path

import pytest

from gossamer.peers.runtime.storage import RegistryFile, UnusableFile, open_file
from gossamer.peers.state.disk import PartChange, WriteBatch

_PART = PartChange("a", 7, 3, [("i\nx\n1", b"one"), ("i\nx\n2", b"two")])


@pytest.fixture
def written(tmp_path: Path) -> Path:
    """A closed file with one part."""
    file, _ = open_file(tmp_path)
    file.write(WriteBatch([_PART], members=[("b", "10.0.0.2", 7940)], synced=True))
    file.close()
    return tmp_path / "registry.db"


def test_batches_add_up(written: Path) -> None:
    """Operations change single records. A whole or a dropped part replaces all of its records."""
    file, kept = RegistryFile.open(written)
    assert kept.parts["a"] == (7, 3, dict(_PART.operations))
    assert kept.members == {"b": ("10.0.0.2", 7940)}

    file.write(WriteBatch([PartChange("a", 7, 5, [("i\nx\n1", None), ("k\ny", b"new")])]))
    file.write(WriteBatch([PartChange("b", 1, 1, [("i\nx\n1", b"b")])]))
    assert file.read().parts["a"] == (7, 5, {"i\nx\n2": b"two", "k\ny": b"new"})

    file.write(
        WriteBatch([PartChange("a", 8, 1, [("i\nx\n3", b"three")], whole=True)], dropped=["b"])
    )
    assert dict(file.read().parts) == {"a": (8, 1, {"i\nx\n3": b"three"})}
    file.close()


def test_a_failed_batch_changes_nothing(written: Path) -> None:
    """A batch is written completely or not at all."""
    file, before = RegistryFile.open(written)
    damaged = PartChange("a", 8, 1, [("i\nx\n1", b"1"), ("i\nx\n2", object())])  # type: ignore[list-item]
    with pytest.raises((sqlite3.Error, TypeError)):
        file.write(WriteBatch([damaged], dropped=["a"]))
    assert file.read() == before
    file.write(WriteBatch(dropped=["a"]))
    file.close()


def _empty(path: Path) -> None:
    path.write_bytes(b"")


def _cut(path: Path) -> None:
    path.write_bytes(path.read_bytes()[:5000])


def _scribble(path: Path) -> None:
    path.write_bytes(b"no database" * 1000)


def _flip(path: Path) -> None:
    data = path.read_bytes()
    assert data.count(b"two") == 1
    path.write_bytes(data.replace(b"two", b"twx"))


def _change(statement: str) -> Callable[[Path], None]:
    """Return a function that changes the content, but leaves a valid SQLite file."""

    def damage(path: Path) -> None:
        connection = sqlite3.connect(path)
        connection.execute(statement)
        connection.commit()
        connection.close()

    return damage


def _age(path: Path) -> None:
    connection = sqlite3.connect(path)
    connection.execute("PRAGMA user_version = 99")
    connection.close()


@pytest.mark.parametrize(
    ("damage", "suffix", "why"),
    [
        (_empty, "damaged", "is empty"),
        (_cut, "damaged", "is damaged"),
        (_scribble, "damaged", "is damaged"),
        (_flip, "damaged", "is damaged"),
        (_change("UPDATE members SET port = 'x'"), "damaged", "is damaged"),
        (_change("UPDATE members SET host = '10.0.0'"), "damaged", "is damaged"),
        (_change("UPDATE parts SET epoch = -1"), "damaged", "is damaged"),
        (_change("UPDATE records SET value = 'one'"), "damaged", "is damaged"),
        (_age, "newer", "was written by a later version"),
    ],
)
def test_a_file_that_cannot_be_used_is_set_aside(
    written: Path, damage: object, suffix: str, why: str, caplog: pytest.LogCaptureFixture
) -> None:
    """An unusable file keeps its bytes under another name, which the log gives.

    A new file replaces it.
    """
    assert callable(damage)
    damage(written)
    data = written.read_bytes()
    with pytest.raises(UnusableFile):
        RegistryFile.open(written)

    file, kept = open_file(written.parent)

    assert not kept.parts
    aside = written.with_name(f"registry.db.{suffix}")
    assert aside.read_bytes() == data
    assert f"{written} {why}" in caplog.text
    assert str(aside) in caplog.text
    file.write(WriteBatch([_PART]))
    assert file.read().parts["a"].version == 3
    file.close()
