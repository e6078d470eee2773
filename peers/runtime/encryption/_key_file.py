"""The file that holds a peer's keys. A peer checks it strictly, and replaces it as a whole.

    use = 1              the key to seal with, or "plain"
    plain = false        whether plain text is accepted
    decided = "..."      the mesh's decisions on keys, written by the peer
    [keys]
    1 = "base64 of 32 bytes"

A later version may have written more entries. A peer does not read them, and writes them again.
Without `decided`, a peer would follow old decisions after a restart.
They could come from a peer that returns to the mesh, or from an attacker that replays recorded
traffic.
A user who can read the file can read and forge the mesh's traffic, and a user who can write the
file can choose the keys; `SecretFiles` checks who can.
"""

import base64
import binascii
import json
import os
import re
import secrets
from collections.abc import Callable
from contextlib import suppress
from difflib import get_close_matches
from functools import partial
from pathlib import Path
from time import monotonic

from gossamer.gossip import (
    PLAIN,
    SECRET_SIZE,
    Key,
    KeyRing,
    Malformed,
    SettingError as ProtocolError,
    decode,
    encode,
)
from gossamer.peers.inputs.environment import MESH_KEY_VARIABLE
from gossamer.peers.inputs.watched_files import WatchedFiles
from gossamer.peers.model import BadInput, ConfigError
from gossamer.peers.system.files import SecretFiles, remove_leftovers, waiting_for_disk, write_whole
from gossamer.peers.system.process import FileThreads, FileTimeout

from ._signed_key_orders import KeyDecisions, parse_decisions

_FILES = SecretFiles(
    "key_file",
    "key file",
    # A new key would lock this peer out of its mesh, or out of the values that the old one sealed.
    "copy it from another host, or make the first one with 'gossamer keygen'",
    size=65_536,  # sixteen keys take a thousand bytes
)
_HEAD = """\
# The keys of a Gossamer mesh: every process that can read this file can read and forge its traffic.
# 'gossamer keys' changes it; see docs/guides/run/keys.md.
"""

_KNOWN = {"use", "plain", "decided", "keys"}
# The name of an entry of a later version; a key in the wrong place is longer.
_SETTING = re.compile("[a-z][a-z0-9_-]{0,31}")

StrPath = str | os.PathLike[str]


class KeyFile:
    """A peer's key file, with the content that the peer last read or wrote.

    Several peers of one host may share a file, so a peer does not overwrite a key that another
    peer has added.
    """

    def __init__(
        self, path: StrPath, peer: str | None = None, clock: Callable[[], float] = monotonic
    ) -> None:
        """Read the file; later accesses run in threads, which also call `clock`."""
        self.threads = FileThreads()
        # The path is absolute because the process may change its working directory.
        self.path = Path(path).absolute()
        self._watched = WatchedFiles(
            [self.path], partial(_read, self.path), invalid=ConfigError, clock=clock, peer=peer
        )
        # They have keys that may have been removed from the mesh since.
        remove_leftovers(Path(os.path.realpath(self.path)))

    @property
    def ring(self) -> KeyRing:
        """The ring that was last read or written."""
        return self._watched.content[0]

    @property
    def decisions(self) -> KeyDecisions:
        """The decisions that were last read or written."""
        return self._watched.content[1]

    def read(self) -> KeyRing:
        """Return the ring that the file has now, or else its last good one."""
        self.threads.probe([self._watched.paths])
        with suppress(FileTimeout):
            self.threads.call(self._watched.name, self._watched.latest)
        return self.ring

    async def refresh(self) -> None:
        """Read the file if it has changed, and is complete; raises `FileTimeout`."""
        await self.threads.run(self._watched.name, self._watched.poll)

    @property
    def is_changing(self) -> bool:
        """Whether somebody seemed to be writing the file at the last refresh."""
        return self._watched.is_changing

    def save(self, ring: KeyRing, decisions: KeyDecisions) -> None:
        """Write another ring and other decisions; call `read` first, which finds a hang sooner.

        Raises `ConfigError` for `key_file`, and leaves the file unchanged, if it cannot be read or
        written, or has a key that another peer added. A write that times out may still complete,
        and then counts as an edit.
        """
        try:
            with waiting_for_disk():
                write = partial(self._save, ring, decisions)
                self.threads.call(self._watched.name, write)
        except FileTimeout as error:
            raise _FILES.unusable(self.path, "cannot be written", error) from None

    def _save(self, ring: KeyRing, decisions: KeyDecisions) -> None:
        table = _FILES.read_toml(self.path)
        foreign = set(_ring(self.path, table).keys) - {*self.ring.keys, *ring.keys}
        if foreign:
            key_id = min(key.id for key in foreign)
            raise ConfigError(
                "key_file",
                f"key file {self.path} has key {key_id}, which another peer wrote there:"
                " add it at this peer too, from that file",
            )
        _write(self.path, ring, decisions, {key: table[key] for key in table.keys() - _KNOWN})
        self._watched.content = ring, decisions


def make_key(id: int) -> Key:
    """Return a new key of random bytes; raises `BadInput` for an `id` out of range."""
    try:
        return Key(id, secrets.token_bytes(SECRET_SIZE))
    except ProtocolError as error:
        raise BadInput("id", str(error)) from None


def read_key_file(path: StrPath) -> KeyRing:
    """Return the ring in a file.

    Raises `ConfigError` for `key_file` if the file cannot be read, if other users may have access,
    or if the content is wrong. No message contains a key.
    """
    return _read(path)[0]


def read_key_variable(text: str) -> KeyRing:
    """Return the ring in `ID:KEY`, or in `ID:KEY,ID:KEY`, of which the first encrypts.

    Raises `ConfigError`. No message contains a key.
    """
    entries = [entry.partition(":") for entry in text.replace(",", " ").split()]
    problem = "each key needs its id"  # an implied id would be wrong after a rotation
    if entries and all(colon for _, colon, _ in entries):
        try:
            keys = tuple(_key(name, value) for name, _, value in entries)
            return KeyRing(keys, keys[0].id)
        except ProtocolError as error:
            problem = str(error)
    raise ConfigError(
        "config",
        f"{MESH_KEY_VARIABLE} is invalid: {problem}; write ID:KEY, as 'gossamer keygen -' does",
    )


def _read(path: StrPath) -> tuple[KeyRing, KeyDecisions]:
    table = _FILES.read_toml(path)
    return _ring(path, table), _decisions(path, table)


def write_key_file(
    path: StrPath, ring: KeyRing, decisions: KeyDecisions | None = None, *, replace: bool = True
) -> None:
    """Write a ring and decisions to a file with mode 0600.

    After a crash, either the old file or the new file is there.
    Raises `ConfigError` for `key_file`, and leaves an old file unchanged, if the file cannot be
    written, or if it exists and `replace` is false.
    """
    _write(path, ring, decisions, {}, replace=replace)


def _write(
    path: StrPath,
    ring: KeyRing,
    decisions: KeyDecisions | None,
    further: dict[str, object],
    *,
    replace: bool = True,
) -> None:
    try:
        # If the path is a symbolic link, its target is replaced, and not the link.
        write_whole(Path(os.path.realpath(path)), _text(ring, decisions, further), replace=replace)
    except FileExistsError:
        raise ConfigError(
            "key_file", f"key file {path} already exists: choose another, or remove it"
        ) from None
    except OSError as error:
        raise _FILES.unusable(path, "cannot be written", error) from None


def _text(ring: KeyRing, decisions: KeyDecisions | None, further: dict[str, object]) -> str:
    use = '"plain"' if ring.use == PLAIN else str(ring.use)
    keys = (f'{key.id} = "{base64.b64encode(key.secret).decode()}"\n' for key in ring.keys)
    values = f"use = {use}\nplain = {str(ring.plain).lower()}\n"
    if decisions not in (None, KeyDecisions()):
        assert decisions is not None
        values += f'decided = "{base64.b64encode(encode(decisions.parts())).decode()}"\n'
    values += "".join(f"{name} = {_toml(value)}\n" for name, value in sorted(further.items()))
    return f"{_HEAD}{values}\n[keys]\n{''.join(keys)}"


def _toml(value: object) -> str:
    match value:
        case bool():
            return str(value).lower()
        case str():
            return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
        case list():
            return f"[{', '.join(map(_toml, value))}]"
        case dict():
            return (
                f"{{{', '.join(f'{_toml(key)} = {_toml(each)}' for key, each in value.items())}}}"
            )
        case _:
            return str(value)  # numbers and times


def _ring(path: StrPath, table: dict[str, object]) -> KeyRing:
    # The message does not even quote names, because a key may stand where a name belongs.
    if any(not _SETTING.fullmatch(name) or _is_mistyped(name) for name in table.keys() - _KNOWN):
        raise _FILES.wrong(path, "has entries other than use, plain, decided and keys")
    entries = table.get("keys")
    if not isinstance(entries, dict):
        raise _FILES.wrong(path, "has no [keys]")
    plain = table.get("plain", False)
    if type(plain) is not bool:
        raise _FILES.wrong(path, "must have true or false as the value of plain")
    use = table.get("use")
    if use == "plain":
        use = PLAIN
    elif type(use) is not int or use == PLAIN:
        raise _FILES.wrong(path, 'has no use = ID of a key, or "plain"')
    try:
        return KeyRing(tuple(_key(name, entries[name]) for name in entries), use, plain)
    except ProtocolError as error:
        raise _FILES.wrong(path, f"is invalid: {error}") from None


def _is_mistyped(name: str) -> bool:
    return bool(get_close_matches(name, _KNOWN, cutoff=0.75))


def _decisions(path: StrPath, table: dict[str, object]) -> KeyDecisions:
    decided = table.get("decided")
    if decided is None:
        return KeyDecisions()
    try:
        text = decided if isinstance(decided, str) else "-"
        return parse_decisions(decode(base64.b64decode(text, validate=True)))
    except binascii.Error, ValueError, Malformed:
        raise ConfigError(
            "key_file", f"key file {path} has a value for decided that no peer wrote: remove it"
        ) from None


def _key(name: str, value: object) -> Key:
    if not (name.isascii() and name.isdecimal()) or name != str(int(name[:9])):
        raise ProtocolError("keys", "the name of a key must be a number, as in 1 = ...")
    try:
        secret = base64.b64decode(value if isinstance(value, str) else "", validate=True)
    except binascii.Error, ValueError:
        secret = b""
    if len(secret) != SECRET_SIZE:
        raise ProtocolError("keys", f"key {name} is not the base64 of {SECRET_SIZE} bytes")
    return Key(int(name), secret)
