"""Opens what 0.21.0 and earlier kept for a rollback to 0.1.0: `registry.db.kept`.

It has copies of own records, in parts whose names are `_MARK` and the name of the original part.
The epoch of such a part is the time of its last write in Unix milliseconds, from which leases
count. A numbered file also has the content of `registry.db`, and an operator may have renamed it.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from gossamer.peers.state.disk import CHECKS, UNPLACED, KeptPart, StoredState
from gossamer.peers.state.records import (
    INSTANCES,
    RecordRefused,
    RecordUnknown,
    decode_record,
    encode_instance,
    family_of,
    parse_key,
    renewed,
)
from gossamer.peers.system.log import logger

from ._database import NAME, RegistryFile, UnusableFile

KEPT_NAME = f"{NAME}.kept"
_MARK = "\nkept "


def retire_copy(directory: Path, name: str, present: StoredState) -> None:
    """Remove the copy, unless it has records that `registry.db` lacks: then name it in the log.

    Nothing updates it, so after a rollback 0.21.0 would offer removed instances from it.
    """
    path = directory / KEPT_NAME
    if not path.exists():
        return
    with suppress(UnusableFile, sqlite3.Error, OSError):
        file, content = RegistryFile.open(path)
        file.close()  # closing merges its log into the file
        if _dropped(content, present, name):
            logger.warning(
                "%s has records that %s lacks, as after a rollback: to restore them, start 0.21.0"
                " on this directory and follow its log; otherwise delete the file",
                path,
                NAME,
            )
        else:
            path.unlink()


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
                key: _last_renewed_at(key, value, dropped.epoch) for key, value in records.items()
            }
        part = parts.get(owner, KeptPart(0, 0, {}))
        # The epoch of the unplaced keys is their age, and 0 means that it is unknown.
        epoch = 0 if owner == UNPLACED else part.epoch
        parts[owner] = KeptPart(epoch, part.version, {**part.records, **records})
    parts.update(dict.fromkeys(marked_parts(content), KeptPart(0, 0, {})))
    return content._replace(parts=parts)


def _last_renewed_at(key: str, value: bytes, time_ms: int) -> bytes:
    """Return a record whose lease, if it has one, counts from this time or an earlier one."""
    if family_of(key) == INSTANCES:
        with suppress(RecordRefused, RecordUnknown):
            record = decode_record(value)
            if record.leased and not record.renewed_ms:
                return encode_instance(parse_key(key, value), renewed(record, time_ms))
    return value
