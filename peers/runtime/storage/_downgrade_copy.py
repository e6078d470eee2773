"""`registry.db.kept`: a second copy of the own records that an earlier version would drop.

Every released version opens `registry.db`, but rewrites the own part without the records that it
does not know; `_to_keep` lists them. None of these versions touches this file. It has the format of
`registry.db`, and exists only if the peer has had such a record.

- A record is removed here before it is removed from `registry.db`, and added after it is added
  there. So if `registry.db` lacks one at a start, another program has dropped it.
- The file then gets a number, and is offered in the log: the operator decides, since the records
  may be outdated by now.
- At each start and end of the peer, an offered file gets the present content of `registry.db`
  beside the dropped records. So renaming it to `registry.db` loses nothing.
- A peer that finds dropped records in `registry.db` takes them as its own.

The dropped records are in parts whose names are `_MARK` and the name of the original part. The
epoch of such a part is the time of its last write in Unix milliseconds, from which leases count.
"""

import sqlite3
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path

from gossamer.gossip import Operation
from gossamer.peers.model import shorten
from gossamer.peers.state.disk import (
    CHECKS,
    NOOPS,
    UNPLACED,
    KeptPart,
    PartChange,
    StoredState,
    WriteBatch,
)
from gossamer.peers.state.records import (
    INSTANCES,
    KEY_VALUES,
    VALUES,
    RecordRefused,
    RecordUnknown,
    family_of,
    is_large_key,
    is_of_later_version,
    last_renewed_at,
    names_in,
)
from gossamer.peers.system.log import logger

from ._database import (
    NAME,
    RegistryFile,
    UnusableFile,
    companions,
    numbered,
    set_aside,
)

KEPT_NAME = f"{NAME}.kept"
_MARK = "\nkept "
_VALUE = f"{VALUES}\n"
# In CBOR, an array of ten items. A write of a key with fewer items names no instance.
_TEN_ITEMS = b"\x8a"
_, _PIECES, _ = KEY_VALUES
# The records that an offer names.
_NAMED = 5


def _to_keep(
    owner: str, operations: Sequence[Operation], instances: Collection[str]
) -> dict[str, bytes]:
    """Return those of the written records that an earlier version would drop.

    The definitions of checks are dropped with their `instances`.
    """
    keys: set[str] = set()
    for key, value in operations:
        if value is None:
            continue
        if owner == UNPLACED or (owner == CHECKS and key in instances):
            keys.add(key)
        elif key.startswith(_VALUE):
            if value >= _TEN_ITEMS:
                from gossamer.peers.state.kv import records_tied_to_namespace

                with suppress(RecordRefused, RecordUnknown):
                    keys.update(records_tied_to_namespace(key, value))
        elif owner != CHECKS and is_of_later_version(key, value, is_noop=owner == NOOPS):
            keys.add(key)
    if not keys:
        return {}  # as nearly always
    return {key: value for key, value in operations if key in keys and value is not None}


class KeptFile:
    """Keeps the file in step with `registry.db`; one thread at a time may use it.

    Its methods raise `sqlite3.Error` or `OSError`, and can be called again.
    """

    def __init__(self, directory: Path, name: str, found: StoredState) -> None:
        """`found` is the content of `registry.db` at the start."""
        self._path = directory / KEPT_NAME
        self._name = name
        self._found: StoredState | None = found
        self._file: RegistryFile | None = None
        # By the name of the original part: the keys that the file has.
        self._keys: dict[str, set[str]] = {each: set() for each in (name, CHECKS, UNPLACED, NOOPS)}
        self._is_synced = True

    def open(self) -> None:
        """Open the file once, if it exists; set it aside if `registry.db` lacks records of it."""
        if self._found is not None and self._path.exists():
            try:
                file, content = RegistryFile.open(self._path)
            except UnusableFile as error:
                aside = set_aside(self._path, error.suffix)
                logger.warning("%s %s: this peer renamed it to %s", self._path, error, aside)
            else:
                if _dropped(content, self._found, self._name):
                    file.close()  # closing merges its log into the file
                    self._path.rename(numbered(self._path))
                else:
                    self._file = file
                    for owner, part in _marked(content):
                        self._keys[owner] = set(part.records)
        self._found = None

    def write(
        self, batch: WriteBatch, write: Callable[[WriteBatch], object], wall: Callable[[], float]
    ) -> None:
        """Write a batch to `registry.db` with `write`, and its share to this file."""
        self.open()
        added: dict[str, Mapping[str, bytes | None]] = {}
        removed: dict[str, Mapping[str, bytes | None]] = {}
        for owner, _, _, operations, whole in batch.changes:
            keys = self._keys.get(owner)
            if keys is None:
                continue
            instances: Collection[str] = ()
            if owner == CHECKS:
                instances = {*self._keys[self._name], *added.get(self._name, ())}
            if wanted := _to_keep(owner, operations, instances):
                added[owner] = wanted
            if keys:
                changed = keys if whole else keys.intersection(key for key, _ in operations)
                if gone := changed - wanted.keys():
                    removed[owner] = dict.fromkeys(gone)
        if removed:
            self._write(removed, wall(), synced=False)
        write(batch)
        if added or (batch.synced and not self._is_synced):
            self._write(added, wall(), synced=batch.synced)

    def end(self, wall: float) -> None:
        """Note until when the leases ran."""
        if self._keys[self._name]:
            self._write({self._name: {}}, wall, synced=False)

    def close(self) -> None:
        """Close the file; the next write begins a new one, so move this one away before it."""
        if self._file is not None:
            self._file.close()
            self._file = None
        for keys in self._keys.values():
            keys.clear()
        self._is_synced = True

    def _write(
        self, parts: Mapping[str, Mapping[str, bytes | None]], wall: float, *, synced: bool
    ) -> None:
        if self._file is None:
            for each in companions(self._path):
                each.unlink(missing_ok=True)  # left by an attempt that failed
            self._file = RegistryFile(self._path)
        time_ms = max(int(wall * 1000), 1)
        changes = [
            PartChange(_MARK + owner, time_ms, 1, list(records.items()))
            for owner, records in parts.items()
        ]
        self._file.write(WriteBatch(changes, synced=synced))
        self._is_synced = synced
        for owner, records in parts.items():
            keys = self._keys.setdefault(owner, set())
            for key, value in records.items():
                (keys.discard if value is None else keys.add)(key)


def _marked(content: StoredState) -> Iterator[tuple[str, KeptPart]]:
    for owner, part in content.parts.items():
        if owner.startswith(_MARK):
            yield owner.removeprefix(_MARK), part


def marked_parts(content: StoredState) -> list[str]:
    """Return the names of the parts with dropped records."""
    return [_MARK + owner for owner, _ in _marked(content)]


def _dropped(content: StoredState, present: StoredState, name: str) -> dict[str, KeptPart]:
    """Return the kept records of `content` that `present` lacks, by their original part."""
    found = {}
    for owner, part in _marked(content):
        # An instance that was registered again has its new checks, or none.
        there = present.parts.get(name if owner == CHECKS else owner)
        known = () if there is None else there.records
        if records := {key: value for key, value in part.records.items() if key not in known}:
            found[owner] = part._replace(records=records)
    return found if found.keys() - {CHECKS} else {}


def with_dropped(content: StoredState, name: str) -> StoredState:
    """Return the content of `registry.db` with the dropped records back in their parts."""
    parts = dict(content.parts)
    for owner, dropped in _dropped(content, content, name).items():
        records = dict(dropped.records)
        if owner == name:
            records = {
                key: last_renewed_at(key, value, dropped.epoch) for key, value in records.items()
            }
        part = parts.get(owner, KeptPart(0, 0, {}))
        # The epoch of the unplaced keys is their age, and 0 means that it is unknown.
        epoch = 0 if owner == UNPLACED else part.epoch
        parts[owner] = KeptPart(epoch, part.version, {**part.records, **records})
    parts.update(dict.fromkeys(marked_parts(content), KeptPart(0, 0, {})))
    return content._replace(parts=parts)


def _describe(dropped: Mapping[str, KeptPart]) -> str:
    """Return the number of dropped records, with the first few in words."""
    found = (each for at, part in dropped.items() if at != CHECKS for each in part.records.items())
    # Instances come first. The pieces of a large value count as its key.
    names = sorted({_name(key, value) for key, value in found if family_of(key) != _PIECES})
    first = ", ".join(shorten(name) for _, name in names[:_NAMED])
    rest = f", and {len(names) - _NAMED} more" if len(names) > _NAMED else ""
    return f"{len(names)} in all: {first}{rest}"


def _name(key: str, value: bytes) -> tuple[int, str]:
    family, names = family_of(key), key.split("\n")[1:]
    if is_large_key(key):
        names = [*names_in(key, value)]
    if family == INSTANCES:
        return 0, f"instance {'/'.join(names)}"
    if family == VALUES:
        return 1, f"key {names[-1]}"
    if family in KEY_VALUES:
        return 3, f"deletions of keys ({'/'.join(names)})"
    if len(names) == 2 and "/" in names[0]:
        return 2, f"status of {'/'.join(names)}"
    return 2, f"change '{' '.join(names)}'"


def renew_offers(directory: Path, name: str, read: Callable[[], StoredState]) -> dict[Path, str]:
    """Give each offered file the content of `registry.db`, which `read` returns.

    Return the files, each with a description of its dropped records.
    A file of which the peer has all records again is removed.
    """
    offered = {}
    for path in sorted(directory.glob(f"{KEPT_NAME}.*")):
        if not path.suffix[1:].isdecimal():
            continue
        try:
            present = read()
            file, content = RegistryFile.open(path)
            with closing(file):
                dropped = _dropped(content, present, name)
                parts = {**present.parts, **{_MARK + at: part for at, part in dropped.items()}}
                changes = [
                    PartChange(owner, part.epoch, part.version, list(part.records.items()))
                    for owner, part in parts.items()
                ]
                members = [(member, *at) for member, at in present.members.items()]
                if dropped:
                    file.write(WriteBatch(changes, list(content.parts), members, synced=True))
            if dropped:
                offered[path] = _describe(dropped)
            else:
                path.unlink()
        except (UnusableFile, sqlite3.Error, OSError) as error:
            logger.warning(
                "%s has records that an earlier version dropped, but cannot be used now: %s",
                path,
                error,
            )
    return offered
