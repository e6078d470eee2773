"""Tells a peer that has just started which services were lost before.

Otherwise a rolling restart would end every alert. When a member arrives, the first few members by
name publish `[FORM, timestamp, [[service, since, why, member], ...]]`, with times in milliseconds.
A report is not kept up to date, so a peer ignores those from before its start.
"""

from collections.abc import Callable
from contextlib import suppress
from itertools import islice
from math import inf

from gossamer.gossip import RecordTooLarge, encode
from gossamer.peers.model import MOMENT_MOST, LostService
from gossamer.peers.state.records import (
    FORM,
    LOSS_REPORT,
    RecordRefused,
    Replication,
    read_items,
    read_list,
    read_whole,
)

from ._lost_services import LostServices

_REPORTERS = 3
_MAX_BYTES = 16 * 1024
# In seconds. One report serves all members that arrive together.
_MIN_INTERVAL = 1.0
_CLOCK_ERROR = 1.0


class LossReports:
    """The family of these records."""

    def __init__(
        self, mesh: Replication, lost: LostServices, is_listed: Callable[[str], bool]
    ) -> None:
        self._mesh = mesh
        self._lost = lost
        self._is_listed = is_listed
        self._first_contact = inf
        self._published_at = -inf

    def member_arrived(self, name: str, now: float) -> None:
        """Publish the latest losses, if this peer is one of the reporters."""
        self._first_contact = min(self._first_contact, now)
        if now < self._published_at + _MIN_INTERVAL:
            return
        if self._lost and self._is_reporter(name) and (rows := self._rows(now)):
            self._published_at = now
            with suppress(RecordTooLarge):  # there are other reporters
                report = encode([FORM, self._mesh.clock.time(now), rows])
                self._mesh.publish(LOSS_REPORT, report, now)
        elif self._published_at > -inf:
            self._published_at = -inf
            self._mesh.withdraw(LOSS_REPORT, now)

    def apply(self, owner: str, _key: str, value: bytes | None, now: float) -> None:
        """As `Family.apply`."""
        if value is None or owner == self._mesh.name:
            return
        (_, timestamp, rows), _ = read_items(value, 3, large=True)
        arrived_at = self._mesh.clock.time(min(self._first_contact, now)) / 1000
        if _read_time(timestamp) < arrived_at - _MIN_INTERVAL - _CLOCK_ERROR:
            return
        for loss in [_read_loss(row) for row in reversed(read_list(rows))]:
            # Later losses this peer has judged itself.
            if loss.since <= arrived_at + _CLOCK_ERROR:
                self._lost.adopt(loss, is_listed=self._is_listed(loss.service))

    def _is_reporter(self, newcomer: str) -> bool:
        living = (name for name, member in self._mesh.members.items() if member.status.living)
        earlier = (name for name in living if name < self._mesh.name and name != newcomer)
        return len(list(islice(earlier, _REPORTERS))) < _REPORTERS

    def _rows(self, now: float) -> list[object]:
        rows: list[object] = []
        size = 0
        for loss in sorted(self._lost.current(now), key=lambda loss: -loss.since):
            row = [loss.service, round(loss.since * 1000), loss.why, loss.member]
            size += len(encode(row))
            if size > _MAX_BYTES:
                break
            rows.append(row)
        return rows


def _read_loss(row: object) -> LostService:
    match row:
        case [str(service), since, str(why), str(member), *_]:
            return LostService(service, _read_time(since), why, member)
    raise RecordRefused("a lost service has other items")


def _read_time(milliseconds: object) -> float:
    return read_whole(milliseconds, MOMENT_MOST) / 1000
