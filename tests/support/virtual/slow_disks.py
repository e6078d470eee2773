"""A peer's disk whose syncs take virtual time, and which can lose power."""

import shutil

import trio


class SlowDisk:
    """Takes over the disk of a running peer; as in its real thread, all writes wait for a sync."""

    def __init__(self, peer, sync_seconds):
        worker = peer._life.disk.worker
        self._do, worker.do = worker.do, self._do_in_turn
        self._turn = trio.Lock()
        self._directory = peer._life.disk._directory
        self._synced = self._directory.with_name(f"{self._directory.name} as synced")
        self._has_power = True
        self.sync_seconds = sync_seconds
        _replace(self._synced, self._directory)

    async def _do_in_turn(self, work):
        is_synced = getattr(work.args[0], "synced", False)
        async with self._turn:
            if is_synced:
                await trio.sleep(self.sync_seconds)
            result = await self._do(work)
            if is_synced and self._has_power:
                _replace(self._synced, self._directory)
            return result

    def cut_power(self):
        """Keep nothing that is synced from now on; an aborted peer still writes the rest."""
        self._has_power = False

    def restore_power(self):
        """Undo all writes that were not synced before the cut; call it once the peer has ended."""
        _replace(self._directory, self._synced)


def _replace(target, source):
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(source, target)
