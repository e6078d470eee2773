"""Snapshots of peers on a virtual clock, where the command's waits would block the event loop."""

import shutil
from pathlib import Path

from gossamer.peers import Peer
from gossamer.peers.fronts.native._restore_mount import _slices
from gossamer.peers.model import format_mesh_id
from gossamer.peers.runtime.peer._restore import PeerRestorer
from gossamer.peers.runtime.storage.snapshots import read_snapshot, save_snapshot
from gossamer.peers.state.backups import Backup
from virtual.whole_peers import until


async def flush(peer: Peer) -> None:
    """Wait until a peer has written the records of all members to its disk."""
    request = Path(peer.config.data_dir) / "flush"
    request.touch()
    await until(lambda: not request.exists(), 30)


async def save(peer: Peer, file: Path) -> Path:
    """Save a snapshot of a running peer; a copy of its directory stays as `FILE.copy`."""
    await flush(peer)
    copy = shutil.copytree(peer.config.data_dir, file.with_suffix(".copy"))
    save_snapshot(copy, file)
    return file


def merge(peer: Peer, source: Path, *, dry_run=False, force=False, drains=False):
    """Merge as the command does; return the outcomes by name, or None if it needs `force`."""
    snapshot = read_snapshot(source)
    backup, restorer = Backup(snapshot.state, snapshot.data_at), PeerRestorer(peer)
    entries = backup.entries(drains=drains)
    mesh = [format_mesh_id(mesh_id) for mesh_id in snapshot.mesh]
    is_old = restorer.may_have_missed_deletions(backup.oldest_at)
    for entry in () if force or dry_run else entries:
        outcome = restorer.merge(entry, dry_run=True)
        if (is_old and outcome == "added") or restorer.is_foreign_overwrite(entry, outcome, mesh):
            return None
    if not dry_run:
        restorer.begin_merge(mesh, entries)
    return {
        entry.name: outcome
        for part in _slices(entries)
        for entry, outcome in zip(part, restorer.merge_all(part, dry_run=dry_run), strict=True)
    }
