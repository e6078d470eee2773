"""`gossamer snapshot`: backups of a data directory."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import click

from gossamer.cli.common.click_classes import CommandGroup
from gossamer.cli.common.failures import UserError
from gossamer.cli.common.options import json_option, not_empty
from gossamer.cli.common.output import note, number, print_json, say

if TYPE_CHECKING:
    from gossamer.peers.runtime.storage.snapshots import Snapshot

_file = click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
_data_dir = click.option(
    "--data-dir",
    required=True,
    type=click.Path(file_okay=False),
    callback=not_empty,
    metavar="DIR",
    envvar="GOSSAMER_DATA_DIR",
    help="Data directory of the peer, on this host.",
)


@click.group(cls=CommandGroup, short_help="Back up or restore a data directory.")
def snapshot() -> None:
    """Back up or restore the data directory of a peer on this host.

    \b
    gossamer snapshot save web-1.snap --data-dir /var/lib/gossamer
    gossamer snapshot restore web-1.snap --data-dir /var/lib/gossamer
    """


@snapshot.command(short_help="Save a data directory to one verified file.")
@_file
@_data_dir
@json_option
def save(file: Path, data_dir: str, as_json: bool) -> None:
    """Save a data directory to FILE, even while its peer runs.

    The snapshot includes key files, so only you can read it. It is verified before it replaces
    FILE.
    """
    from gossamer.peers.runtime.storage.snapshots import save_snapshot

    with _user_errors("saved"):
        saved = save_snapshot(Path(data_dir), file)
    _report(saved, f"Saved and verified {file}", as_json)


@snapshot.command(short_help="Restore a snapshot into a directory without data.")
@_file
@_data_dir
@json_option
def restore(file: Path, data_dir: str, as_json: bool) -> None:
    """Verify the snapshot in FILE, and restore it. Existing data is never overwritten.

    The files get the owner of the directory, so create it for the peer's user first.
    """
    from gossamer.peers.runtime.storage.snapshots import restore_snapshot

    with _user_errors("restored"):
        restored = restore_snapshot(file, Path(data_dir))
    _report(restored, f"Restored {data_dir}", as_json)


@contextmanager
def _user_errors(done: str) -> Iterator[None]:
    from gossamer.peers.model import BadInput

    try:
        yield
    except BadInput as error:
        raise UserError(f"{error}. Nothing was {done}.") from None
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        raise UserError(f"{where}{error.strerror or error}. Nothing was {done}.") from None


def _report(content: Snapshot, headline: str, as_json: bool) -> None:
    if as_json:
        print_json(content._asdict())
        return
    keys = ", ".join(content.key_files) or "no key file"
    say(f"{headline}: peer {content.peer}, {number(content.records, 'record')}, {keys}.")
    if not content.key_files:
        note("If the peer uses a key file in another directory, that file needs its own backup.")
    if not content.up_to_date:
        note(
            "The peer did not confirm that its disk was up to date, so the snapshot may lack recent"
            " changes; see 'gossamer info'."
        )
