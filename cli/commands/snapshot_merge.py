"""`gossamer snapshot restore --merge`: reads a snapshot, and sends its entries to a peer."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import click

from gossamer.cli.common.client import PeerClient
from gossamer.cli.common.failures import NegativeAnswer, UserError
from gossamer.cli.common.output import note, number, print_json, say
from gossamer.cli.common.readiness import require_all_keys
from gossamer.peers.inputs import Json, routes

if TYPE_CHECKING:
    from gossamer.peers.model.backups import BackupEntry
    from gossamer.peers.runtime.storage.snapshots import Snapshot
    from gossamer.peers.state.backups import Backup

_FIRST_RELEASE = (0, 14)
# A batch takes the peer less than a second, and leaves room for the rest of the body.
_BATCH_ENTRIES, _BATCH_BYTES = 500, routes.RESTORE_BYTES - 1024
# The outcomes that are listed by name, each with its label.
_LABELS = {
    "added": "add",
    "replaced": "replace",
    "deleted": "delete",
    "superseded": "skip (newer in the mesh)",
    "full": "skip (peer is full)",
    "unreadable": "skip (unreadable)",
}


@contextmanager
def user_errors(consequence: str = "") -> Iterator[None]:
    """Turn the errors of a snapshot's files into messages."""
    from gossamer.peers.model import BadInput

    try:
        yield
    except BadInput as error:
        raise UserError(f"{error}. {consequence}".rstrip()) from None
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        raise UserError(f"{where}{error.strerror or error}. {consequence}".rstrip()) from None


def read_backup(source: Path) -> tuple[Snapshot, Backup]:
    """Read a snapshot or a data directory; raises `UserError`."""
    from gossamer.peers.runtime.storage.snapshots import read_snapshot
    from gossamer.peers.state.backups import Backup

    with user_errors():
        snapshot = read_snapshot(source)
    return snapshot, Backup(snapshot.state, snapshot.data_at)


class _Result(NamedTuple):
    is_old: bool
    outcomes: list[tuple[BackupEntry, str]]

    def entries(self, outcome: str) -> list[BackupEntry]:
        return [entry for entry, actual in self.outcomes if actual == outcome]

    @property
    def may_be_deleted(self) -> list[BackupEntry]:
        return self.entries("added") if self.is_old else []


def merge_snapshot(
    source: Path, client: PeerClient, *, dry_run: bool, force: bool, drains: bool, as_json: bool
) -> None:
    """Merge a snapshot into the mesh of a peer, and print the result."""
    _, backup = read_backup(source)
    entries = backup.entries(drains=drains)
    _require_merging_peer(client)
    # All batches are checked first, so that a refusal changes nothing.
    result = _send(client, entries, backup.oldest_at, dry_run=True)
    is_refused = bool(result.may_be_deleted) and not force
    is_applied = not (dry_run or is_refused)
    if is_applied:
        result = _send(client, entries, backup.oldest_at, force=force)
    if as_json:
        print_json(_document(result, is_applied))
    else:
        _show(result, is_applied)
    _note_omissions(backup, drains)
    if is_refused:
        age = "older than the mesh's memory of deletions" if backup.oldest_at else "of unknown age"
        count = len(result.may_be_deleted)
        warning = (
            f"The snapshot is {age}, so {count} of its entries may have been deleted since."
            " Add --force to restore them."
        )
        if not dry_run:
            raise UserError(f"{warning} Nothing was restored.")
        note(warning)
    if result.entries("full"):
        raise NegativeAnswer("This peer is full: repeat the command at another peer.")
    if result.entries("unreadable"):
        raise NegativeAnswer("The peer cannot read some entries: upgrade it, and try again.")


def _require_merging_peer(client: PeerClient) -> None:
    from gossamer.peers.model import is_older

    require_all_keys(client, "Nothing was restored; try again when it has synced.")
    if is_older(client.ask(routes.INFO).get("version"), _FIRST_RELEASE):
        raise UserError("Peers before 0.14.0 cannot merge a snapshot; upgrade one, and use that.")


def _send(
    client: PeerClient, entries: Sequence[BackupEntry], data_at: float | None, **flags: bool
) -> _Result:
    line = routes.RESTORE.with_query(**{name: "true" for name, is_set in flags.items() if is_set})
    is_old = False
    outcomes: list[str] = []
    for batch in _batches(entries):
        try:
            response = client.ask(line, {"data_at": data_at, "entries": batch})
        except click.ClickException:
            if outcomes and not flags.get("dry_run"):
                note("A part of the snapshot was merged. It is safe to repeat the command.")
            raise
        is_old |= response["old"]
        outcomes += response["outcomes"]
    return _Result(is_old, list(zip(entries, outcomes, strict=True)))


def _batches(entries: Sequence[BackupEntry]) -> Iterator[list[Json]]:
    """Yield the entries as JSON; at least one batch, so that the peer checks the token."""
    batch: list[Json] = []
    size = 0
    for entry in entries:
        chunks = {record: b64encode(data).decode() for record, data in entry.chunks.items()}
        document = {**entry._asdict(), "data": b64encode(entry.data).decode(), "chunks": chunks}
        length = len(json.dumps(document)) + len(", ")
        if batch and (len(batch) == _BATCH_ENTRIES or size + length > _BATCH_BYTES):
            yield batch
            batch, size = [], 0
        batch.append(document)
        size += length
    yield batch


def _document(result: _Result, is_applied: bool) -> Json:
    def names(entries: list[BackupEntry]) -> Json:
        return {
            f"{kind}s": [entry.name for entry in entries if entry.kind == kind]
            for kind in ("key", "instance")
        }

    return {
        "applied": is_applied,
        "old": result.is_old,
        **{outcome: names(result.entries(outcome)) for outcome in _LABELS},
        "may_be_deleted": names(result.may_be_deleted),
        "unchanged": len(result.entries("unchanged")),
    }


def _show(result: _Result, is_applied: bool) -> None:
    labels = {**_LABELS, "added": "add (may have been deleted)"} if result.is_old else _LABELS
    lines = [
        (label, entry) for outcome, label in labels.items() for entry in result.entries(outcome)
    ]
    width = max((len(label) for label, _ in lines), default=0)
    for label, entry in lines:
        say(f"{label:{width}}  {entry.kind} {entry.name}")
    restored = [entry.kind for entry in (*result.entries("added"), *result.entries("replaced"))]
    keys, instances = restored.count("key"), restored.count("instance")
    say(
        f"{'Restored' if is_applied else 'Would restore'} {number(keys, 'key')} and"
        f" {number(instances, 'permanent instance')}; {len(result.entries('deleted'))} deleted,"
        f" {len(result.entries('superseded'))} newer in the mesh,"
        f" {len(result.entries('unchanged'))} unchanged."
    )


def _note_omissions(backup: Backup, drains: bool) -> None:
    if not drains and (count := len([*backup.values(drains=True)])):
        note(f"Left out {number(count, 'drain')}; --drains includes them.")
    if count := backup.instances.others:
        note(f"Left out {number(count, 'non-permanent instance')}, which must register again.")
