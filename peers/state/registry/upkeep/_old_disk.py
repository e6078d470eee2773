"""Applies the rule for old disks (`records/_absence.py`) to permanent instances and remote ops."""

from collections.abc import Mapping
from contextlib import suppress
from math import inf

from gossamer.gossip import PreviousLife, RecordTooLarge
from gossamer.peers.state.records import (
    WAIT_FOR_MESH,
    Absence,
    RecordRefused,
    RecordUnknown,
    Replication,
    family_of,
    parse_key,
    whole_days,
)
from gossamer.peers.state.registry.entries import RemoteOpKind, decode_remote_op
from gossamer.peers.state.registry.view import RegistryView
from gossamer.peers.state.registry.writes import RemoteOpQueue

from ._permanent_placement import PermanentInstances

_CHECK_INTERVAL = 0.1


class OldDisk:
    """Renews the remote ops of a disk, and drops what a forgotten deletion may have ended."""

    def __init__(
        self,
        mesh: Replication,
        view: RegistryView,
        permanents: PermanentInstances,
        queues: Mapping[str, RemoteOpQueue],
        remembered_for: float,
    ) -> None:
        """`queues` are by the family of their records."""
        self._mesh, self._view, self._permanents = mesh, view, permanents
        self._queues, self._remembered_for = queues, remembered_for
        self._absence: Absence | None = None
        # Overrides and reports wait for the mesh, since an owner would adopt them at once.
        self._held: dict[str, bytes] = {}
        self.deadline = inf

    def take_remote_ops(self, life: PreviousLife, now: float) -> Mapping[str, bytes]:
        """Handle the remote ops of a disk that was unused for long; return its other records."""
        is_old = self._remembered_for < life.age < inf
        if life.copies is None or not (is_old or whole_days(life.age)):
            return life.records
        if is_old:
            self._absence, self.deadline = Absence(self._mesh, life.age, life.uptime, now), now
        others = {}
        for key, value in life.records.items():
            if family_of(key) not in self._queues:
                others[key] = value
                continue
            with suppress(RecordRefused, RecordUnknown):
                if is_old and decode_remote_op(value).kind is not RemoteOpKind.REMOVE:
                    self._held[key] = value
                else:
                    self._resume(key, value, life.age, now)
        return others

    def tick(self, now: float) -> None:
        """Decide as soon as this peer has read the state of its mesh."""
        absence = self._absence
        if absence is None:
            return
        self.deadline = now + _CHECK_INTERVAL
        if not self._mesh.joined or self._view.backlog:
            return
        if absence.missed() > self._remembered_for:
            self._permanents.drop_old(now)
            self.forget()
            return
        while self._held:
            self._resume(*self._held.popitem(), absence.length, now)
        if now >= absence.ended + WAIT_FOR_MESH:  # until then, a later disk may return
            self.forget()

    def forget(self) -> None:
        """Stop waiting, and drop the remote ops that are still held."""
        self._absence, self._held, self.deadline = None, {}, inf

    def _resume(self, key: str, value: bytes, absent_for: float, now: float) -> None:
        with suppress(RecordRefused, RecordTooLarge):
            queue = self._queues[family_of(key)]
            queue.resume(parse_key(key, value), value, now, extra_days=whole_days(absent_for))
