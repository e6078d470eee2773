"""The member lists of an exchange: all members that a side knows, with the age of deaths.

If one side lists a life of a member that is over at the other side, the other side answers with the
later update.
"""

from collections.abc import Callable, Iterable
from functools import partial

from gossamer.gossip.context import Context
from gossamer.gossip.dissemination import Broadcaster
from gossamer.gossip.membership import Membership
from gossamer.gossip.messages import Members
from gossamer.gossip.state import Member, MemberUpdate, Status, decode_member_update
from gossamer.gossip.util import Malformed, blob, whole

_UPDATE_SIZE = 1400
# In seconds; no peer keeps a departed member for that many years.
_AGE_LIMIT = (1 << 31) - 1
_FRAME_BYTES = 64 * 1024
# The members that one step merges.
_STEP_MEMBERS = 64
_ACCUSED = (Status.SUSPECT, Status.DEAD)

_Listed = tuple[MemberUpdate, bytes, int]


class MemberExchange:
    """The member lists of one side of an exchange."""

    def __init__(
        self,
        context: Context,
        membership: Membership,
        broadcaster: Broadcaster,
        put: Callable[[Members], None],
    ) -> None:
        self._table = context.table
        self._store = context.store
        self._counters = context.counters
        self._membership = membership
        self._broadcaster = broadcaster
        self._put = put
        self.accepts = True
        """Whether this side accepts the other side's members."""
        self.sends = True
        """Whether this side sends its members."""
        self._sent = False
        self._member_limit = context.config.member_limit
        # The voters in the other side's list, and whether one of them is suspect or dead.
        self._voters: set[str] = set()
        self._shows_missing = False
        # The other side's update about itself, which counts only when it has sent its members.
        self._waiting = b""
        self._obituaries: dict[bytes, int] = {}  # with their ages

    def meet(self, me: bytes, now: float, *, waits: bool) -> None:
        """Accept the other side's update about itself; if it `waits`, only with its members.

        Until then, the other side may refuse this peer, and is no member of its mesh.
        """
        self._waiting = me if waits else b""
        if not waits:
            update = decode_member_update(me)
            self._membership.merge(update, me, update.name, "met", now)

    def send(self, now: float) -> None:
        """Send the list of all members, once."""
        if self._sent or not self.sends:
            return
        self._sent = True
        listed = self._membership.table_updates(now)
        ages = iter([age for _, age in listed])
        nonvoters = self._membership.nonvoters()
        for batch in batches([update for update, _ in listed]):
            bits = sum(1 << index for index, update in enumerate(batch) if update in nonvoters)
            self._put(Members([*batch], [next(ages) for _ in batch], bits))

    def merge(
        self,
        frame: Members,
        sender: str,
        now: float,
        *,
        silently: bool,
    ) -> list[Callable[[float], None]]:
        """Send this side's members, and return the steps that merge the other side's.

        `silently` suppresses rumors.
        Raises `Malformed` if an age is missing; a bad update is only counted.
        """
        updates, ages = frame.updates, frame.ages
        if len(updates) != len(ages):
            raise Malformed("members without ages")
        self._broadcaster.muted = silently
        if self._waiting:
            self.meet(self._waiting, now, waits=False)
        self._broadcaster.muted = False
        self.send(now)
        if not self.accepts:
            return []
        # Two peers that mostly agree send mostly known updates; a departed owner's age may be new.
        owners = self._store.parts
        known = {x.encoded: x for x in self._table if x.status.living or x.name not in owners}
        received: list[_Listed] = []
        accusations: list[_Listed] = []
        nonvoters: list[MemberUpdate] = []
        others: list[Member | MemberUpdate] = []
        for index, (row, listed_age) in enumerate(zip(updates, ages, strict=True)):
            member = known.get(row) if type(row) is bytes else None
            is_nonvoter = frame.nonvoters >> index & 1
            if member is not None and not is_nonvoter:
                others.append(member)
                continue
            try:
                payload = blob(row, _UPDATE_SIZE)
                update = decode_member_update(payload)
                age = whole(listed_age, _AGE_LIMIT)
            except Malformed:
                self._counters.add("refused_member")
                continue
            if is_nonvoter:
                nonvoters.append(update)
            else:
                others.append(update)
            if member is not None:
                continue
            is_accusation = update.status in _ACCUSED and update.name in self._table.rows
            (accusations if is_accusation else received).append((update, payload, age))
        self._note_voters(others)
        steps = [received[at : at + _STEP_MEMBERS] for at in range(0, len(received), _STEP_MEMBERS)]
        # Accusations stay together, since their number decides whether they are believed.
        merges = [partial(self._merge, step, sender, silently) for step in (*steps, accusations)]
        adoption = partial(self._membership.quorum.adopt_nonvoters, nonvoters)
        return [*merges, adoption] if nonvoters else [*merges]

    def _note_voters(self, members: list[Member | MemberUpdate]) -> None:
        """Tell a joining peer who votes, once any frame of the list has shown a missing voter."""
        quorum = self._membership.quorum
        if quorum.has_joined:
            return
        voters = {x.name for x in members if x.status is not Status.LEFT}
        if len(self._voters) < self._member_limit:
            self._voters |= voters
        self._shows_missing |= any(x.status in _ACCUSED for x in members)
        if self._shows_missing:
            quorum.note_voters(self._voters)

    def _merge(self, received: list[_Listed], sender: str, silently: bool, now: float) -> None:
        self._broadcaster.muted = silently
        try:
            self._membership.merge_table(received, sender, now, newcomer=silently)
        finally:
            self._broadcaster.muted = False
        for update, _, _ in received:
            self.note_obituary(update, now)
        self.answer()

    def note_obituary(self, update: MemberUpdate, now: float) -> None:
        """If a life is over at this side, prepare the update that says so."""
        obituary = self._membership.obituary(update)
        if obituary is not None:
            self._obituaries[obituary] = self._membership.seconds_since_leave(update.name, now)

    def answer(self) -> None:
        """Send the later updates for all lives that the other side lists and that are over here."""
        for batch in batches(self._obituaries):
            self._put(Members([*batch], [self._obituaries[update] for update in batch]))
        self._obituaries.clear()

    def close(self) -> None:
        """Send nothing more, and so release the exchange."""
        self._put = lambda _: None


def batches(items: Iterable[bytes], first: int = _FRAME_BYTES) -> Iterable[list[bytes]]:
    """Yield the items in lists that each make a frame of moderate size.

    The first list has at most `first` bytes, or one item.
    """
    batch: list[bytes] = []
    size, limit = 0, first
    for item in items:
        if batch and size + len(item) > limit:
            yield batch
            batch, size, limit = [], 0, _FRAME_BYTES
        batch.append(item)
        size += len(item)
    if batch:
        yield batch
