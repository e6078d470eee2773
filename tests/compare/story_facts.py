"""What callers get after each row of a story, as facts that can be compared one by one.

o1, o1 unverified, o1 at 10.1.0.9, o1 weight 2   an instance in lookups, and what is unusual
o1 without calls, o1 DOWN                        it ranks below others, or lookups omit it
o1 briefly missing, listed or without calls      what only a watch saw, during the row
needless wake-ups                                a watch woke repeatedly, and saw no other fact
x=1                                              a key
y current, y stale                               the key of a steady writer
[loss]                                           a reason of a degraded response
error: NotFound                                  the result of the row's call, or of steady ones
"""

from contextlib import suppress
from itertools import pairwise
from typing import NamedTuple

from stories.stages import SERVICE, MeshStage, called_ids
from stories.transcripts import play

from gossamer import Unavailable

# A change of owner wakes a watch once or twice, and says nothing about steady requests.
_TOLERATED_WAKE_UPS = 3
# By how many writes a peer may trail a steady writer.
_TOLERATED_WRITES = 10


def facts_of(rows, seed):
    """Return for each row the facts by host; errors stand under `call`."""
    return play(rows, _WatchedStage, seed)


class _Sight(NamedTuple):
    """What a watch saw when it woke."""

    listed: set[str]
    called: set[str]
    facts: list[str]


class _WatchedStage(MeshStage):
    def __init__(self, *args):
        super().__init__(*args)
        # By host: each sight at its present peer, since the row began.
        self._watched = {}

    async def play(self, row):
        errors = await self._take_all(row)
        facts = {
            host: [
                *_instance_facts(peer),
                *self._key_facts(peer),
                *_marks(peer),
                *self._take_transients(host),
            ]
            for host, peer in self._active().items()
        }
        return {"call": errors, **facts} if errors else facts

    async def step_start(self, host):
        r"(\w) starts"
        await super().step_start(host)
        self._watched[host] = []
        self._nursery.start_soon(_watch, self._peer(host), self._watched[host])

    def _key_facts(self, peer):
        for item in peer.kv.items():
            if item.key in self._counters:
                is_stale = self._counters[item.key] - int(item.text) > _TOLERATED_WRITES
                yield f"{item.key} {'stale' if is_stale else 'current'}"
            else:
                yield f"{item.key}={item.text}"

    def _take_transients(self, host):
        sights = self._watched[host]
        if not sights:
            return []
        facts = list(_transients(sights))
        del sights[:-1]
        return facts


async def _watch(peer, sights):
    with suppress(Unavailable):
        async for lookup in peer.watch(SERVICE):
            listed = {instance.id for instance in lookup}
            sights.append(_Sight(listed, called_ids(peer), [*_instance_facts(peer), *_marks(peer)]))


def _transients(sights):
    first, last = sights[0], sights[-1]
    listings, calls = [each.listed for each in sights], [each.called for each in sights]
    missing = (first.listed & last.listed) - set.intersection(*listings)
    transients = {
        "listed": set.union(*listings) - first.listed - last.listed,
        "missing": missing,
        "without calls": (first.called & last.called) - set.intersection(*calls) - missing,
    }
    for how, instances in transients.items():
        yield from (f"{instance} briefly {how}" for instance in sorted(instances))
    if sum(one == next_one for one, next_one in pairwise(sights)) > _TOLERATED_WAKE_UPS:
        yield "needless wake-ups"


def _instance_facts(peer):
    called = called_ids(peer)
    for instance in sorted(peer.lookup(SERVICE, all=True), key=lambda each: each.id):
        if instance.status != "UP":
            yield f"{instance.id} {instance.status}"
            continue
        yield instance.id
        if not instance.verified:
            yield f"{instance.id} unverified"
        if instance.id not in called:
            yield f"{instance.id} without calls"
        if instance.address[-1] != instance.id[-1]:
            yield f"{instance.id} at {instance.address}"
        if instance.weight != 1:
            yield f"{instance.id} weight {instance.weight}"


def _marks(peer):
    reasons = *peer.lookup(SERVICE).reasons, *peer.kv.reasons
    return [f"[{code}]" for code in sorted({reason.code for reason in reasons} - {"unverified"})]
