"""Settled deaths: dead members that need nobody's attention, and so raise no alarm.

A death is settled if

- it was declared on evidence, and the name is generated, so that it cannot return;
- a live member has had its address since; or
- its loss was accepted, by an operator or because the seeds show that the member is gone.

This changes what is reported, `loss` included, and no peer inherits the preservation of such a
member. The quorum and healing still need the dead.

A peer that joins later has not seen these causes. So the reporters of _loss_reports.py publish
all such deaths, and any other peer those that it has accepted. A page is `[FORM, marks]`, with
`_MARK_SIZE` bytes for each death. A member that returns and dies again has another mark.
"""

from collections.abc import Callable, Container, Iterable
from contextlib import suppress
from hashlib import sha256
from math import inf

from gossamer.gossip import Address, Member, RecordTooLarge, Status, encode
from gossamer.peers.model import is_generated_name
from gossamer.peers.state.records import (
    FORM,
    SETTLED_DEATHS,
    RecordRefused,
    Replication,
    read_items,
)

_MARK_SIZE = 8
# So that one change rewrites little; the member table has at most 10,000 dead.
_PAGES = 16
# In seconds. One review serves the changes that come together.
_DELAY = 1.0


class SettledDeaths:
    """Decides which deaths are settled, and is the family of the records that say so."""

    def __init__(
        self,
        mesh: Replication,
        *,
        is_alive_at: Callable[[Address], bool],
        is_reporter: Callable[[], bool],
    ) -> None:
        self._mesh = mesh
        self._is_alive_at = is_alive_at
        self._is_reporter = is_reporter
        self._settled: set[bytes] = set()
        self._accepted_here: set[bytes] = set()
        self._own_pages: dict[str, bytes] = {}
        # The pages of other peers, by owner and key. They may arrive before the deaths.
        self._other_pages: dict[tuple[str, str], set[bytes]] = {}
        self.deadline = inf
        """The time at which `tick` must be called next."""

    def __contains__(self, member: Member) -> bool:
        """Whether a member is dead, and its death is settled."""
        if not _may_matter(member):
            return member.status is Status.DEAD
        if self._has_live_address(member):
            return True
        return bool(self._settled) and _mark(member) in self._settled

    def counts(self) -> dict[str, int]:
        return {"members_dead_unsettled": sum(member not in self for member in self._dead())}

    def member_changed(self, name: str, now: float) -> None:
        """Note a change of the member table."""
        member = self._mesh.members.get(name)
        may_share_address = member is not None and self._has_live_address(member)
        if self._settled or may_share_address:
            self._review_soon(now)

    def accept(self, names: Container[str], now: float) -> None:
        """Settle the deaths among these members, at all peers."""
        marks = {_mark(member) for member in self._dead() if member.name in names}
        self._accepted_here |= marks
        self._settled |= marks
        self._review(now)

    def apply(self, owner: str, key: str, value: bytes | None, now: float) -> None:
        """As `Family.apply`."""
        if owner == self._mesh.name:
            return
        self._other_pages.pop((owner, key), None)
        if value is not None:
            marks = self._other_pages[owner, key] = _read_page(value)
            self._settled |= marks
        self._review_soon(now)

    def tick(self, now: float) -> None:
        """Remember the deaths that are settled now, and forget those that are no longer listed."""
        if now >= self.deadline:
            self._review(now)

    def _review_soon(self, now: float) -> None:
        self.deadline = min(self.deadline, now + _DELAY)

    def _review(self, now: float) -> None:
        self.deadline = inf
        listed = {_mark(member) for member in self._dead() if member in self}
        self._settled = listed.union(*self._other_pages.values())
        self._accepted_here &= listed
        self._publish(listed if listed and self._is_reporter() else self._accepted_here, now)

    def _has_live_address(self, member: Member) -> bool:
        return member.address == self._mesh.address or self._is_alive_at(member.address)

    def _dead(self) -> list[Member]:
        """Return the dead members that are not harmless by themselves."""
        # No event reports a member that was already dead when this peer learned of it.
        return list(filter(_may_matter, self._mesh.members.values()))

    def _publish(self, marks: Iterable[bytes], now: float) -> None:
        pages: dict[str, bytes] = {}
        for mark in sorted(marks):
            key = f"{SETTLED_DEATHS}\n{mark[0] % _PAGES}"
            pages[key] = pages.get(key, b"") + mark
        for key in sorted(self._own_pages.keys() - pages.keys()):
            del self._own_pages[key]
            self._mesh.withdraw(key, now)
        for key, page in pages.items():
            if page != self._own_pages.get(key):
                with suppress(RecordTooLarge):  # the next review tries again
                    self._mesh.publish(key, encode([FORM, page]), now)
                    self._own_pages[key] = page


def _may_matter(member: Member) -> bool:
    if member.status is not Status.DEAD:
        return False
    return not (member.definite and is_generated_name(member.name))


def _mark(member: Member) -> bytes:
    death = f"{member.name}\n{member.epoch}\n{member.incarnation}"
    return sha256(death.encode()).digest()[:_MARK_SIZE]


def _read_page(value: bytes) -> set[bytes]:
    (_, page), _ = read_items(value, 2, large=True)
    if not isinstance(page, bytes) or len(page) % _MARK_SIZE:
        raise RecordRefused("a page of settled deaths is malformed")
    return {page[start : start + _MARK_SIZE] for start in range(0, len(page), _MARK_SIZE)}
