"""What callers get after each row of a story, as facts that can be compared one by one.

o1, o1 unverified, o1 at 10.1.0.9, o1 weight 2   an instance in lookups, and what is unusual
o1 briefly missing, o1 briefly listed            what only a watch saw, during the row
x=1                                              a key
[loss]                                           a reason of a degraded response
error: NotFound                                  the result of the row's call
"""

from contextlib import suppress

from stories.stages import SERVICE, MeshStage
from stories.transcripts import play

from gossamer import Unavailable


def facts_of(rows, seed):
    """Return for each row the facts by host; errors stand under `call`."""
    return play(rows, _WatchedStage, seed)


class _WatchedStage(MeshStage):
    def __init__(self, *args):
        super().__init__(*args)
        # By host: the ids in each lookup of its present peer, since the row began.
        self._watched = {}

    async def play(self, row):
        errors = await self._take_all(row)
        facts = {
            host: [*_present_facts(peer), *self._take_transients(host)]
            for host, peer in self._active().items()
        }
        return {"call": errors, **facts} if errors else facts

    async def step_start(self, host):
        r"(\w) starts"
        await super().step_start(host)
        self._watched[host] = []
        self._nursery.start_soon(_watch, self._peer(host), self._watched[host])

    def _take_transients(self, host):
        lookups = self._watched[host]
        if not lookups:
            return []
        missing = (lookups[0] & lookups[-1]) - set.intersection(*lookups)
        listed = set.union(*lookups) - lookups[0] - lookups[-1]
        del lookups[:-1]
        return [
            f"{instance} briefly {'missing' if instance in missing else 'listed'}"
            for instance in sorted(missing | listed)
        ]


async def _watch(peer, lookups):
    with suppress(Unavailable):
        async for lookup in peer.watch(SERVICE):
            lookups.append({instance.id for instance in lookup})


def _present_facts(peer):
    lookup = peer.lookup(SERVICE)
    for instance in sorted(lookup, key=lambda each: each.id):
        yield instance.id
        if not instance.verified:
            yield f"{instance.id} unverified"
        if instance.address[-1] != instance.id[-1]:
            yield f"{instance.id} at {instance.address}"
        if instance.weight != 1:
            yield f"{instance.id} weight {instance.weight}"
    yield from (f"{item.key}={item.text}" for item in peer.kv.items())
    codes = {reason.code for reason in (*lookup.reasons, *peer.kv.reasons)} - {"unverified"}
    yield from (f"[{code}]" for code in sorted(codes))
