"""Files that are replaced as a whole, and the temporary files of killed processes."""

import errno
import os
import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import pytest
from samples.keys import key, ring

from gossamer.peers import ConfigError, PeerConfig, write_key_file
from gossamer.peers.runtime.encryption import KeyFile
from gossamer.peers.runtime.settings import read_toml
from gossamer.peers.runtime.storage import DataDirectory
from gossamer.peers.system.files import read_file, remove_leftovers, write_whole

# A process that stops while the new content is in the temporary file, before that replaces the old
# file.
_STOPS_WHILE_IT_WRITES = """
import os, sys
from pathlib import Path
from gossamer.peers.system.files import write_whole

def wait(descriptor):
    print("writes", flush=True)
    sys.stdin.read()

os.fsync = wait
write_whole(Path(sys.argv[1]), "new")
"""


@contextmanager
def writer(path: Path) -> Iterator[subprocess.Popen[str]]:
    """Run a process that is writing a file during the block, and kill it afterwards."""
    command = [sys.executable, "-c", _STOPS_WHILE_IT_WRITES, str(path)]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "writes\n"
        try:
            yield process
        finally:
            process.kill()


def names(directory: Path) -> set[str]:
    return {each.name for each in directory.iterdir()}


@pytest.mark.processes
def test_what_a_killed_process_left_is_removed(tmp_path: Path) -> None:
    """The temporary file of a running process stays, since it will replace the old file."""
    path = tmp_path / "mesh.key"
    path.write_text("old")
    with writer(path):
        remove_leftovers(path)
        assert len(names(tmp_path)) == 2
    assert len(names(tmp_path)) == 2

    remove_leftovers(path)

    assert names(tmp_path) == {"mesh.key"}
    assert path.read_text() == "old"


@pytest.mark.processes
def test_a_peer_removes_leftovers_when_it_starts(tmp_path: Path) -> None:
    """A starting peer removes temporary files in its data directory and beside its key file.

    The path of the key file may be a link.
    """
    secrets, data = tmp_path / "secrets", tmp_path / "data"
    secrets.mkdir()
    data.mkdir()
    write_key_file(secrets / "mesh.key", ring(key(1)))
    (tmp_path / "link.key").symlink_to(secrets / "mesh.key")
    with writer(secrets / "mesh.key"), writer(data / "peer.json"):
        pass

    KeyFile(tmp_path / "link.key")
    DataDirectory.open(data, "a").close()

    assert names(secrets) == {"mesh.key"}
    assert names(data) == {"lock"}


@pytest.mark.parametrize(
    "name",
    [
        "mesh.key.0123abcd.partial",
        ".mesh.key.20260131",
        ".mesh.key.backup.partial",
        ".mesh.key.0123abcd.partial.old",
        ".other.key.0123abcd.partial",
    ],
)
def test_files_with_other_names_stay(tmp_path: Path, name: str) -> None:
    """A user's own copy beside the file stays."""
    (tmp_path / name).write_text("")
    remove_leftovers(tmp_path / "mesh.key")
    assert names(tmp_path) == {name}


def test_what_is_no_file_of_this_user_stays(tmp_path: Path) -> None:
    """A directory, a pipe or a link is never a temporary file, and files of other users stay."""
    (tmp_path / ".mesh.key.00000001.partial").mkdir()
    os.mkfifo(tmp_path / ".mesh.key.00000002.partial")
    (tmp_path / ".mesh.key.00000003.partial").symlink_to(tmp_path / "target")
    (tmp_path / "target").write_text("")
    before = names(tmp_path)
    if os.geteuid() == 0:
        foreign = tmp_path / ".mesh.key.00000004.partial"
        foreign.write_text("")
        os.chown(foreign, 65534, 65534)
        before.add(foreign.name)

    remove_leftovers(tmp_path / "mesh.key")

    assert names(tmp_path) == before


def test_a_directory_that_is_not_there_is_no_failure(tmp_path: Path) -> None:
    """The start goes on, and reading the file itself gives the error."""
    remove_leftovers(tmp_path / "none" / "mesh.key")


def test_a_file_is_written_whole_or_not_at_all(tmp_path: Path) -> None:
    """A failure changes nothing and leaves no temporary file."""
    path = tmp_path / "state"
    write_whole(path, "old")
    with pytest.raises(UnicodeEncodeError):
        write_whole(path, "new \ud800")
    with pytest.raises(FileExistsError):
        write_whole(path, "new", replace=False)
    assert (path.read_text(), names(tmp_path)) == ("old", {"state"})


@pytest.fixture(params=["pipe", "directory", "device", "endless device", "link to a pipe"])
def no_file(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """A path that is not a regular file."""
    path = tmp_path / "peer.json"
    match request.param:
        case "pipe":
            os.mkfifo(path)
        case "directory":
            path.mkdir()
        case "device":
            path.symlink_to("/dev/null")
        case "endless device":
            path.symlink_to("/dev/zero")
        case _:
            os.mkfifo(tmp_path / "pipe")
            path.symlink_to(tmp_path / "pipe")
    return path


def test_no_start_waits_for_what_is_no_file(no_file: Path) -> None:
    """For the state of a peer and for a configuration, the error comes at once and has the path."""
    # `PeerConfig` looks for a name there too, and makes one if it cannot read any.
    assert PeerConfig(data_dir=no_file.parent).name
    for read in (lambda: DataDirectory.open(no_file.parent, "a"), lambda: read_toml(no_file)):
        with pytest.raises(ConfigError, match=f"{no_file} cannot be read.*it is not a file"):
            read()


def test_a_file_is_read_up_to_its_limit(tmp_path: Path) -> None:
    """One more byte is refused, so that no file fills the memory."""
    (tmp_path / "file").write_bytes(b"12345")
    assert read_file(tmp_path / "file", 5) == b"12345"
    with pytest.raises(OSError, match="it has more than 4 bytes"):
        read_file(tmp_path / "file", 4)


@pytest.mark.parametrize(
    ("number", "is_fault"), [(errno.EINVAL, False), (errno.ENOTSUP, False), (errno.EIO, True)]
)
def test_a_directory_that_cannot_be_synced_is_no_fault(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int, is_fault: bool
) -> None:
    """Some network file systems do not support it. An I/O error is still raised."""
    sync = os.fsync

    def refuse(descriptor: int) -> None:
        if stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(number, os.strerror(number))
        sync(descriptor)

    monkeypatch.setattr(os, "fsync", refuse)
    with pytest.raises(OSError, match=os.strerror(number)) if is_fault else nullcontext():
        write_whole(tmp_path / "mesh.key", "new", replace=False)
    assert (tmp_path / "mesh.key").read_text() == "new"


def test_the_parents_of_a_new_data_directory_are_synced(tmp_path, monkeypatch):
    synced = set()
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_ino))
    DataDirectory.open(tmp_path / "new" / "state", "a").close()
    assert {tmp_path.stat().st_ino, (tmp_path / "new").stat().st_ino} <= synced
    assert tmp_path.parent.stat().st_ino not in synced
