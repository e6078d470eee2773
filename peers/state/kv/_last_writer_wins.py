"""The last-writer-wins merge of keys: which writes are kept, and which one readers get.

A key is an LWW register, a state-based CRDT (Shapiro and others, 2011); a deletion is a tombstone.
Unlike a plain LWW register, it also keeps earlier writes, and the concurrent ones that lost.
These are like Dynamo's siblings, but readers need not resolve them. All functions here are pure.

A key has its last ten writes, the latest first, and the latest one wins.
For large values it has fewer: a write is kept while the later ones have less than 1 MiB together.
The list ends with conflicts: writes that no later writer had seen. Up to ten of a key are kept,
however many writes follow, and again while the later conflicts have less than 1 MiB.

`merge` returns the union of two such lists, cut by these rules. So the order and the number of
deliveries do not matter: all peers end with the same list.
The rule counts the size of the later writes, not of the whole list, so that the place of the cut
still follows from a list that was cut.

An ended key is forgotten in steps, which depend only on the writes and the time.
Earlier writes are dropped a day after the deletion, and the deletion itself after two days.
Conflicts go in between, so early that no departed peer's state has them when the deletion goes.
So a peer that was away for less than two days cannot revive a deleted key.

Example: docs/explanation/rules-by-example.md#a-partition-heals
"""

from collections.abc import Iterable
from itertools import pairwise

from gossamer.gossip import RETAINED_FOR

from ._record_format import Write

HISTORY = 10
"""The number of writes that are kept for each key."""
HISTORY_BYTES = 1024 * 1024
"""If the later writes have this many bytes, the earlier ones are dropped."""
CONFLICTS = 10
"""The number of conflicts that are kept for each key, besides its last writes."""
CONFLICTS_BYTES = 1024 * 1024
"""If the later conflicts have this many bytes, the earlier ones are dropped."""
HISTORY_AFTER_END_MS = 24 * 3600 * 1000
"""How long earlier writes are kept after a deletion."""
END_REMEMBERED_MS = 48 * 3600 * 1000
"""How long a deletion is kept."""
CONFLICTS_AFTER_END_MS = END_REMEMBERED_MS - round(RETAINED_FOR + 600) * 1000
"""How long the conflicts that lost to it are kept."""

Writes = tuple[Write, ...]
"""The writes of a key, the latest first."""


def merge(one: Writes, other: Writes) -> Writes:
    """Return the writes that are kept from two lists; the first is the last writer's, and wins."""
    if not other or one == other:
        return one
    found = {write.id: write for write in (*one, *other)}
    every = tuple(found[each] for each in sorted(found, reverse=True))
    latest = _truncate(every, HISTORY, HISTORY_BYTES)
    earlier = every[len(latest) :]
    return latest + _lost(earlier, every) if earlier else latest


def _lost(earlier: Writes, every: Writes) -> Writes:
    """Return the conflicts among earlier writes, as far as they are kept."""
    # Writes of early versions have no causal context, so they are never conflicts.
    lost = (write for write in earlier if write.context and not _is_replaced(write, every))
    return _truncate(tuple(lost), CONFLICTS, CONFLICTS_BYTES)


def _truncate(writes: Writes, most: int, most_bytes: int) -> Writes:
    kept: list[Write] = []
    size = 0
    for each in writes[:most]:
        if size >= most_bytes:
            break
        kept.append(each)
        size += each.size
    return tuple(kept)


def shown(writes: Writes, time_ms: int) -> Write | None:
    """Return the write whose value readers get; None if the key has no value."""
    if not writes or writes[0].over_since(time_ms) is not None:
        return None
    return writes[0]


def remaining(writes: Writes, time_ms: int) -> Writes:
    """Return the writes that are still kept at a time."""
    since = writes[0].over_since(time_ms) if writes else None
    if since is None:
        return writes
    if since + END_REMEMBERED_MS <= time_ms or _all_end_by_themselves(writes, time_ms):
        return ()
    if since + CONFLICTS_AFTER_END_MS <= time_ms:
        return writes[:1]
    if since + HISTORY_AFTER_END_MS <= time_ms:
        return writes[:1] + _lost(writes[1:], writes)
    return writes


def next_change(writes: Writes, time_ms: int) -> int | None:
    """Return the time of the next change of `shown` or `remaining`; None if there is none."""
    if not writes:
        return None
    since = writes[0].over_since(time_ms)
    if since is None:
        return writes[0].ends_ms
    ends = [write.ends_ms for write in writes]
    times = [since + HISTORY_AFTER_END_MS, since + END_REMEMBERED_MS]
    if len(writes) > 1:
        times.append(since + CONFLICTS_AFTER_END_MS)
    if None not in ends:
        times.append(max(each for each in ends if each is not None))
    return min((each for each in times if each > time_ms), default=None)


def conflicts(writes: Writes) -> Writes:
    """Return the writes that lost to later ones although no later writer had seen them."""
    # Nearly every write is replaced by the next one.
    candidates = [write for later, write in pairwise(writes) if not later.replaces(write)]
    return tuple(write for write in candidates if not _is_replaced(write, writes))


def _is_replaced(write: Write, writes: Iterable[Write]) -> bool:
    return any(each.replaces(write) for each in writes)


# Such writes need no deletion that is remembered: they have expired, however late they arrive.
def _all_end_by_themselves(writes: Writes, time_ms: int) -> bool:
    return all(
        write.ends_ms is not None and write.ends_ms <= time_ms and not write.is_deletion
        for write in writes
    )
