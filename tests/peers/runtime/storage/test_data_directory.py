"""The data directory: an epoch that only grows, and one process at a time."""

import json
import logging
import sys
from pathlib import Path

import pytest

from gossamer.peers import ConfigError
from gossamer.peers.runtime.storage import DataDirectory


def test_an_epoch_is_read_again(tmp_path: Path) -> None:
    """A restarted peer finds the epoch that it saved."""
    directory = tmp_path / "new" / "data"
    first = DataDirectory.open(directory, "a")
    assert first.epoch == 0
    first.save(17)
    first.close()

    second = DataDirectory.open(directory, "a")

    assert second.epoch == 17
    written = json.loads((directory / "peer.json").read_text())
    assert written == {"name": "a", "epoch": 17, "version": 1}
    assert {path.name for path in directory.iterdir()} == {"lock", "peer.json"}
    second.close()


NOW = 1_800_000_000_000
DAY = 24 * 3600 * 1000


def begin(directory: Path, kept: int, wall_ms: int) -> int:
    """Return the epoch of a start with an earlier epoch on disk."""
    storage = DataDirectory.open(directory, "a")
    storage.save(kept)
    storage.close()
    storage = DataDirectory.open(directory, "a")
    epoch = storage.begin_epoch(wall_ms)
    assert storage.epoch == epoch
    storage.close()
    assert json.loads((directory / "peer.json").read_text())["epoch"] == epoch
    return epoch


@pytest.mark.parametrize(
    ("kept", "wall_ms", "epoch"),
    [
        (NOW - DAY, NOW, NOW),
        (NOW, NOW, NOW + 1),
        (NOW + DAY, NOW, NOW + DAY + 1),  # the clock was set back a little
        (NOW, 1000, NOW + 1),  # the host starts in 1970 and gets its time later
    ],
)
def test_a_life_begins_after_the_one_before(
    tmp_path: Path, kept: int, wall_ms: int, epoch: int, caplog: pytest.LogCaptureFixture
) -> None:
    """The epoch is the clock's time, or one more than the saved epoch."""
    assert begin(tmp_path, kept, wall_ms) == epoch
    assert not caplog.messages


@pytest.mark.parametrize("kept", [NOW + DAY + 1, NOW + 3 * DAY, NOW * 5])
def test_an_epoch_that_nobody_would_believe_is_set_aside(
    tmp_path: Path, kept: int, caplog: pytest.LogCaptureFixture
) -> None:
    """The peer takes a new epoch from the clock, and logs this.

    The old file is kept for inspection.
    """
    with caplog.at_level(logging.WARNING, "gossamer"):
        assert begin(tmp_path, kept, NOW) == NOW
    assert "ahead of this host's clock" in caplog.text
    assert json.loads((tmp_path / "peer.ahead").read_text())["epoch"] == kept
    caplog.clear()
    assert begin(tmp_path, NOW, NOW + 5) == NOW + 5
    assert not caplog.messages


def test_a_directory_in_use_is_refused_until_it_is_free(tmp_path: Path) -> None:
    """Two processes with one epoch file would be the same peer twice."""
    first = DataDirectory.open(tmp_path, "a")
    with pytest.raises(ConfigError, match="in use") as caught:
        DataDirectory.open(tmp_path, "a")
    assert caught.value.field == "data_dir"

    first.close()
    first.close()

    DataDirectory.open(tmp_path, "a").close()


def test_the_directory_of_another_peer_is_refused(tmp_path: Path) -> None:
    """The name in it shows that a directory was copied or mistyped. It is not locked afterwards."""
    storage = DataDirectory.open(tmp_path, "a")
    storage.save(1)
    storage.close()

    with pytest.raises(ConfigError, match="belongs to peer 'a'"):
        DataDirectory.open(tmp_path, "b")

    DataDirectory.open(tmp_path, "a").close()


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"{",
        b"[]",
        b"{}",
        b"\xff",
        b"[" * 100_000,
        b'{"name": "a", "epoch": -1}',
        b'{"name": "a", "epoch": true}',
        b'{"name": "a", "epoch": 1e9}',
        b'{"name": 1, "epoch": 1}',
    ],
)
def test_a_file_that_cannot_be_read_is_put_aside(
    tmp_path: Path, content: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    """The peer starts without the broken file, keeps it under another name, and logs this."""
    (tmp_path / "peer.json").write_bytes(content)

    with caplog.at_level(logging.WARNING, "gossamer"):
        storage = DataDirectory.open(tmp_path, "a")

    assert storage.epoch == 0
    assert (tmp_path / "peer.corrupt").read_bytes() == content
    assert "is damaged: this peer renamed it" in caplog.text
    storage.close()


def test_a_directory_that_cannot_be_made_is_refused(tmp_path: Path) -> None:
    """The error names the directory and the setting."""
    (tmp_path / "file").write_text("")

    with pytest.raises(ConfigError, match="the setting data_dir"):
        DataDirectory.open(tmp_path / "file" / "data", "a")


def test_a_system_without_file_locks_is_told_so(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without locks, two processes could share the directory. It is refused and not created."""
    monkeypatch.setitem(sys.modules, "fcntl", None)
    with pytest.raises(ConfigError, match="file locks") as caught:
        DataDirectory.open(tmp_path / "d", "a")
    assert caught.value.field == "data_dir"
    assert not (tmp_path / "d").exists()
