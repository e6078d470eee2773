"""Writes files so that a crash leaves the old or the new one, and reads files with secrets.

Files are replaced as a whole. A process that is killed while it writes leaves its temporary file,
which may contain keys; the next start removes it. A running process locks its own temporary file,
so that no other process removes it.

Anyone who can read a file with keys or tokens has the secrets, and anyone who can write it can
choose them. So it must belong to the peer's own user or to root, and no other user may have
access. If it belongs to root, its group may read it: container platforms mount secrets like this
for a peer that does not run as root.

On Windows, files have access lists in place of modes and owners. These are not checked, and
temporary files are neither locked nor removed later.
"""

import errno
import logging
import os
import re
import secrets
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, BinaryIO

from gossamer.gossip import frozen
from gossamer.peers.inputs import at_home
from gossamer.peers.inputs.windows import O_BINARY, O_NOFOLLOW, O_NONBLOCK, WINDOWS, replace_file
from gossamer.peers.model import BadText, ConfigError, parse_toml

from ._disk_waits import waiting_for_disk

_log = logging.getLogger("gossamer")

# A temporary file is named `.NAME.TOKEN.partial`.
_TOKEN = re.compile("[0-9a-f]{8}")
_END = ".partial"
# Errors of systems that cannot sync a directory, or where it can be written but not read.
_NO_SYNC = {
    errno.EINVAL, errno.EBADF, errno.EISDIR, errno.EACCES, errno.EPERM, errno.ENOSYS,
    errno.ENOTSUP, errno.EOPNOTSUPP,
}  # fmt: skip


def read_file(path: Path, most: int) -> bytes:
    """Return the content of a file of at most `most` bytes.

    Raises `OSError`, also for pipes and devices: a pipe could block this process forever, and some
    devices have no end.
    """
    if not stat.S_ISREG(path.stat().st_mode):
        raise OSError(errno.EINVAL, "it is not a file")
    with path.open("rb") as file:
        data = file.read(most + 1)
    if len(data) > most:
        raise OSError(errno.EFBIG, f"it has more than {most} bytes")
    return data


@waiting_for_disk()
def write_whole(
    path: Path,
    text: str,
    *,
    mode: int = 0o600,
    replace: bool = True,
    owner: tuple[int, int] | None = None,
) -> None:
    """Write a file, and return when it is on disk; without `replace` it must be new.

    The file gets the user and the group of `owner` if this process may set them.
    Raises `OSError`, and then leaves an earlier file unchanged.
    """
    with writing_whole(path, mode=mode, replace=replace, owner=owner) as (file, _):
        file.write(text.encode())


@contextmanager
def writing_whole(
    path: Path, *, mode: int = 0o600, replace: bool = True, owner: tuple[int, int] | None = None
) -> Iterator[tuple[BinaryIO, Path]]:
    """Yield a temporary file and its path; it becomes `path` if the block succeeds."""
    temporary, descriptor = _open_temporary(path, mode)
    try:
        # Rename the file before closing it, because the lock ends with the descriptor.
        with os.fdopen(descriptor, "wb") as file:
            if not WINDOWS:
                _set_access(descriptor, mode, owner)
            yield file, temporary
            file.flush()
            os.fsync(descriptor)
            if WINDOWS:  # it renames no open file
                file.close()
            if replace:
                replace_file(temporary, path)
            else:
                # Unlike a rename, a link fails if the file exists.
                os.link(temporary, path)
    finally:
        temporary.unlink(missing_ok=True)
    sync_directory(path.parent)


def _set_access(descriptor: int, mode: int, owner: tuple[int, int] | None) -> None:
    for user, group in ((-1, owner[1]), (owner[0], -1)) if owner else ():
        with suppress(PermissionError):
            os.fchown(descriptor, user, group)
    # The umask may have removed bits of the mode.
    os.fchmod(descriptor, mode)


def remove_leftovers(path: Path) -> None:
    """Remove the temporary files of processes that were killed while they wrote this file.

    Files of other users, and files still being written, stay. If the directory cannot be changed,
    nothing happens.
    """
    removed = 0
    try:
        for each in path.parent.iterdir():
            if _is_temporary(each.name, path.name):
                removed += _remove_abandoned(each)
    except OSError as error:
        _log.debug("cannot look for temporary files of %s: %s", path, error.strerror)
    if removed:
        _log.info("removed %d temporary files of %s, left by an interrupted write", removed, path)


@contextmanager
def scratch_directory(parent: Path, prefix: str) -> Iterator[Path]:
    """Yield a private, temporary directory; first remove those that killed processes left."""
    from tempfile import TemporaryDirectory

    if WINDOWS:  # it cannot lock a directory
        with TemporaryDirectory(prefix=prefix, dir=parent) as name:
            yield Path(name)
        return
    for path in parent.glob(prefix + "[a-z0-9_]" * 8):
        with suppress(OSError):  # another process removed it first
            _remove_abandoned(path, stat.S_IFDIR)
    while True:
        with TemporaryDirectory(prefix=prefix, dir=parent) as name, ExitStack() as stack:
            try:
                descriptor = os.open(name, os.O_RDONLY | os.O_CLOEXEC)
            except FileNotFoundError:
                continue  # as in `_open_temporary`
            stack.callback(os.close, descriptor)
            _lock(descriptor, wait=True)
            if Path(name).exists():
                yield Path(name)
                return


@contextmanager
def locked_directory(directory: Path) -> Iterator[None]:
    """Wait until no other process is in such a block, so that edits of one file do not overlap."""
    with ExitStack() as stack:
        with suppress(OSError):  # Windows opens no directory; for other causes, the edit fails
            descriptor = os.open(directory, os.O_RDONLY)
            stack.callback(os.close, descriptor)
            _lock(descriptor, wait=True)
        yield


def _is_temporary(name: str, of: str) -> bool:
    if not name.startswith(f".{of}.") or not name.endswith(_END):
        return False
    return _TOKEN.fullmatch(name[len(of) + 2 : -len(_END)]) is not None


def _open_temporary(path: Path, mode: int) -> tuple[Path, int]:
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | O_NOFOLLOW | O_BINARY
    while True:
        temporary = path.with_name(f".{path.name}.{secrets.token_hex(4)}{_END}")
        descriptor = os.open(temporary, flags, mode)
        _lock(descriptor, wait=True)
        # Another process may have found and removed the file before it was locked.
        if os.fstat(descriptor).st_nlink:
            return temporary, descriptor
        os.close(descriptor)


def _remove_abandoned(temporary: Path, file_type: int = stat.S_IFREG) -> bool:
    """Remove a temporary file or directory if it is this user's and no live process uses it."""
    status, is_directory = temporary.lstat(), file_type == stat.S_IFDIR
    if WINDOWS or stat.S_IFMT(status.st_mode) != file_type or status.st_uid != os.geteuid():
        return False
    access = os.O_RDONLY if is_directory else os.O_RDWR
    descriptor = os.open(temporary, access | os.O_CLOEXEC | os.O_NOFOLLOW)
    try:
        if not _lock(descriptor, wait=False):
            return False
        if is_directory:
            import shutil

            shutil.rmtree(temporary)
        else:
            temporary.unlink(missing_ok=True)
        return True
    finally:
        os.close(descriptor)


def _lock(descriptor: int, *, wait: bool) -> bool:
    """Lock a file; return whether that succeeded."""
    try:
        # Some systems lack this module, and some file systems lack locks.
        import fcntl

        fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
    except ImportError, OSError:
        return False
    return True


@waiting_for_disk()
def sync_directory(directory: Path) -> None:
    """Make new file names durable, on systems that can."""
    try:
        descriptor = os.open(directory, os.O_RDONLY)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    except OSError as error:
        if error.errno not in _NO_SYNC:
            raise


def make_directory(path: Path, mode: int = 0o777) -> None:
    """Create a directory and its parents if they are missing, so that they outlast a power cut."""
    missing = [folder for folder in (path, *path.parents) if not folder.exists()]
    path.mkdir(mode, parents=True, exist_ok=True)
    for folder in missing:
        sync_directory(folder.parent)


@frozen
class SecretFiles:
    """One kind of files with secrets; errors are `ConfigError`, and never quote a file."""

    field: str
    """The setting that names the file."""
    name: str
    """The words for such a file in errors."""
    remedy: str
    """How to get such a file, for errors."""
    size: int
    """The largest size, in bytes."""

    def read_toml(self, path: str | os.PathLike[str]) -> dict[str, Any]:
        """Return the content of a file; raises `ConfigError`, also if other users may open it."""
        try:
            # `O_NONBLOCK` because a start must not hang if the path is a pipe.
            descriptor = os.open(at_home(path), os.O_RDONLY | O_NONBLOCK | O_BINARY)
        except OSError as error:
            raise self.unusable(path, "cannot be read", error) from None
        try:
            self._check_owner(path, os.fstat(descriptor))
            data = os.read(descriptor, self.size + 1)
        except OSError as error:
            raise self.unusable(path, "cannot be read", error) from None
        finally:
            os.close(descriptor)
        if len(data) > self.size:
            raise self.wrong(path, f"has more than {self.size} bytes")
        try:
            return parse_toml(data)
        except BadText as error:
            # The whole message may quote a line that contains a secret.
            raise self.wrong(path, f"{error.fault} at line {error.line}") from None

    def wrong(self, path: str | os.PathLike[str], what: str) -> ConfigError:
        """Return the error for a file with a wrong content or place; `what` continues its name."""
        return ConfigError(self.field, f"{self.name} {path} {what}: {self.remedy}")

    def unusable(self, path: str | os.PathLike[str], what: str, error: OSError) -> ConfigError:
        """Return the error for a file that cannot be read or written."""
        if error.errno == errno.ENOENT and what == "cannot be read":
            return self.wrong(path, "does not exist")
        reason = error.strerror or str(error)
        return ConfigError(
            self.field,
            f"{self.name} {path} {what} ({reason}): check its directory and its permissions",
        )

    def _check_owner(self, path: str | os.PathLike[str], found: os.stat_result) -> None:
        if not stat.S_ISREG(found.st_mode):
            raise self.wrong(path, "is not a file")
        if WINDOWS:
            return
        mode = stat.S_IMODE(found.st_mode)
        for_group = 0o040 if found.st_uid == 0 != os.geteuid() else 0
        if mode & 0o077 & ~for_group and not _is_of_fs_group(found):
            raise ConfigError(
                self.field,
                f"{self.name} {path} is accessible to other users (mode {mode:04o}): chmod 600"
                f" {path}",
            )
        if found.st_uid not in (0, os.geteuid()):
            raise ConfigError(
                self.field,
                f"{self.name} {path} belongs to another user (uid {found.st_uid}):"
                f" chown it to the peer's user (uid {os.geteuid()})",
            )


def _is_of_fs_group(status: os.stat_result) -> bool:
    """Whether a file has mode 0660, with a group of this user and of no other one.

    Kubernetes gives the files on a volume this mode and the pod's `fsGroup`, whoever owns them.
    """
    import grp
    import pwd

    user, group = os.geteuid(), status.st_gid
    if group not in (os.getegid(), *os.getgroups()) or stat.S_IMODE(status.st_mode) != 0o660:
        return False
    try:
        members = grp.getgrgid(group).gr_mem
    except KeyError:
        members = []
    return not any(
        account.pw_gid == group or account.pw_name in members
        for account in pwd.getpwall()
        if account.pw_uid not in (0, user)
    )
