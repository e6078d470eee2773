"""The route that merges a backup into the mesh; it needs the scope `operate`.

It is a mount of its own, since its bodies are larger than those of the other native routes.
"""

from base64 import b64decode
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Annotated, Any, NotRequired, TypedDict

import trio

from gossamer.peers.inputs.routes import RESTORE, RESTORE_BYTES
from gossamer.peers.model import GossamerError
from gossamer.peers.model.api import Catalog
from gossamer.peers.model.backups import VISIBLE_CHANGES, BackupEntry, Kind, Outcome, Restorer
from gossamer.peers.system.http import (
    Contract,
    HttpError,
    Parameter,
    Pending,
    Remedies,
    Request,
    Response,
    Route,
    current_caller,
    json_response,
    read_flag,
)

from ._shared import as_http, error_document

_SLICE = 20
_FLAGS = (
    Parameter("dry_run", "Change nothing.", bool),
    Parameter("force", "Add entries even if the mesh may have forgotten their deletion.", bool),
)


class BackupEntryJson(TypedDict):
    """A key or permanent instance, as `gossamer snapshot restore --merge` reads it."""

    kind: Kind
    name: str
    record: str
    data: Annotated[str, "In base64."]
    chunks: NotRequired[Annotated[dict[str, str], "In base64."]]
    owner: NotRequired[str]


class BackupJson(TypedDict):
    """Some entries of a backup."""

    data_at: NotRequired[Annotated[float | None, "Their time in Unix seconds; null if unknown."]]
    entries: list[BackupEntryJson]


class MergedJson(TypedDict):
    """The result of a merge."""

    old: Annotated[bool, "Whether the mesh may have forgotten deletions since the backup."]
    outcomes: Annotated[list[Outcome], "One for each entry."]


class RestoreMount:
    """Merges backups."""

    name = "restore"
    prefixes = (RESTORE.path,)
    skips_empty = False
    remedies = Remedies(
        unknown_path=f"use POST {RESTORE.path}",
        large_body="send fewer entries at once",
        body_bytes=RESTORE_BYTES,
    )

    def __init__(self, restorer: Callable[[], Restorer]) -> None:
        self._restorer = restorer

    def routes(self, catalog: Catalog) -> list[Route]:
        """Return the routes."""
        contract = Contract(
            query=_FLAGS,
            body=BackupJson,
            answer=MergedJson,
            refusals={409: "The backup is old, and has entries that the mesh lacks."},
        )

        def restore(request: Request) -> Pending:
            """Merge keys and permanent instances from a backup; newer values and deletions win."""
            current_caller().require("operate")
            flags = {flag.name: read_flag(request.arguments, flag.name) for flag in _FLAGS}
            entries, data_at = _read_backup(request)
            return Pending(
                partial(self._merge, catalog, entries, data_at, **flags), abandoned=False
            )

        return [Route("POST", RESTORE.path, restore, contract)]

    def refuse(self, error: HttpError) -> Response:
        """Return an error in the form that all native errors have."""
        return json_response(error_document(error), error.status)

    async def _merge(
        self,
        catalog: Catalog,
        entries: Sequence[BackupEntry],
        data_at: float | None,
        *,
        dry_run: bool,
        force: bool,
    ) -> Response:
        restorer = self._restorer()
        is_old = restorer.may_have_missed_deletions(data_at)
        try:
            needs_force = is_old and not (dry_run or force)
            if needs_force and "added" in await _merge_all(restorer, entries, dry_run=True):
                raise HttpError(
                    409,
                    "The backup is older than the mesh's memory of deletions. Nothing was changed;"
                    " add force=true to merge it anyway.",
                    "force",
                )
            outcomes = await _merge_all(restorer, entries, dry_run=dry_run)
            if not dry_run and (secured := catalog.securing()) is not None:
                await secured()
        except GossamerError as error:
            raise as_http(error) from None
        result: MergedJson = {"old": is_old, "outcomes": outcomes}
        return json_response(result)


async def _merge_all(
    restorer: Restorer, entries: Sequence[BackupEntry], *, dry_run: bool
) -> list[Outcome]:
    outcomes: list[Outcome] = []
    for entry in entries:
        outcomes.append(outcome := restorer.merge(entry, dry_run=dry_run))
        if not dry_run and outcome in (*VISIBLE_CHANGES, "remembered"):
            _record(entry, outcome)
        if len(outcomes) % _SLICE == 0:
            await trio.lowlevel.checkpoint()
    return outcomes


def _record(entry: BackupEntry, outcome: Outcome) -> None:
    service, _, instance_id = entry.name.rpartition("/")
    subject = (
        {"key": entry.name} if entry.kind == "key" else {"service": service, "id": instance_id}
    )
    what = "the deletion of the" if outcome in ("deleted", "remembered") else "the"
    current_caller().record("restore", f"restored {what} {entry.kind} {entry.name}", **subject)


def _read_backup(request: Request) -> tuple[list[BackupEntry], float | None]:
    entries, data_at = request.fields.get("entries"), request.fields.get("data_at")
    if data_at is not None and not (type(data_at) in (int, float) and 0 <= data_at < 1e12):
        raise HttpError(400, "data_at must be a time in Unix seconds, or null.", "data_at")
    if isinstance(entries, list):
        with suppress(ValueError, TypeError):
            return list(map(_read_entry, entries)), data_at
    raise HttpError(
        400, "entries is not valid; use 'gossamer snapshot restore FILE --merge'.", "entries"
    )


def _read_entry(given: Any) -> BackupEntry:
    match {"chunks": {}, "owner": "", **given}:
        case {
            "kind": "key" | "instance" as kind,
            "name": str(name),
            "record": str(record),
            "data": str(data),
            "chunks": dict(chunks),
            "owner": str(owner),
        }:
            content = {key: b64decode(chunk, validate=True) for key, chunk in chunks.items()}
            return BackupEntry(kind, name, record, b64decode(data, validate=True), content, owner)
    raise ValueError(given)
