"""The small meshes that `make explore` searches, and the events in each of them."""

from collections import Counter
from collections.abc import Collection, Iterator
from itertools import chain, combinations, combinations_with_replacement
from random import Random

from campaigns.events import KINDS
from campaigns.exploring import Event, Plan, Trace, read_trace
from campaigns.two_regions import BRIDGES, PEERS, REGION_KINDS

_SIX = 6
# Of as many random choices, the one with the most new combinations is searched next.
_CHOICES = 20
# One or two kinds may not have six different events, so the attempts are limited.
_DRAWS = 100
# These need another mesh.
_BETWEEN_MESHES = {"stray", "join"}
# Some promises matter only after several events, which a blind search reaches late. Each row has
# the number of peers, those events, the kinds that may follow at any peer, and how many of them.
_SITUATIONS = (
    (2, "register 0, put 0", "fill 0, lease 0, replace, restart", 2),
    (2, "cut 0", "put, delete, restart", 2),
    (2, "cut 0, sleep 0", "put, delete", 2),
    (2, "share 0, share 1", "change, crash, restart 0, cut 0", 2),
    (2, "put 0, wait", "delete 1, outage, holidays, restart, replace 0", 2),
    (2, "register 0, cut 0", "override, clear, down, up, restart 1", 2),
    (3, "register 0, cut 0, wait", "deregister, override 1, fill 0, restart 0", 2),
    (3, "register 0, cut 0, override 1", "leave 1, crash 1, hour", 2),
    (2, "install 0, wait", "retire 1, outage, holidays, restart, replace 0, leave 0", 2),
    (
        3,
        "install 0, cut 0, wait",
        "install 1, reinstall 2, retire, disable 0, enable 1, restart 0",
        2,
    ),
    (3, "install 0, disable 1", "crash 0, leave 0, replace 0, enable 2, retire 2, wait", 2),
    (3, "swap 0, wait", "race, cut, crash, freeze 1, replace, lose 1", 2),
    (2, "register 0, maintain 0", "serve 0, cut 0, restart, replace 0, override 1, share", 2),
    (3, "cut 2, broadcast 0", "broadcast, crash 0, restart, replace 0, wait", 2),
    (3, "lease 0, leave 0", "heartbeat 1, override 2, rename, wait", 2),
    (3, "install 2, snooze 1", "leave 2, crash 2, rename 0, wait", 2),
    (3, "put 0, install 1, register 2", "reseed, rename, delete 2, retire 0, race", 2),
    (3, "share 0, attach 1, bulk 0, unplug 0, wait", "accept 1, share 2, rename, restart 0", 2),
    (2, "rival 0, rival 1", "yield, cut 0, restart 0, crash 1", 2),
    (2, "put 0, install 0, wait, crash 0, delete 1, retire 1, holidays", "restart, wait", 3),
)
# The same for two regions: the first events, and those of which any two may follow.
_IN_REGIONS = (
    ("isolate 0, unexport", "linger, renew 0, renew 1, mend, export"),
    ("isolate 3, unexport, linger", "renew 3, renew 4, mend, sever"),
    ("unlink 3, unexport, linger", "kill 4, renew 3, renew 4, mend"),
    ("slow 0, export, unexport", "kill 1, renew 1, export, unexport"),
    ("sever, unexport, linger", "abandon, renew 3, kill 4, renew 0, mend"),
)


def all_plans(kinds: Collection[str], peers: int | None, seed: int) -> Iterator[Plan]:
    """Return the plans from short to long: situations, any two events, and then six."""
    quick = [kind for kind in kinds if kind in KINDS and not KINDS[kind].is_slow]
    return chain(
        situations(kinds, peers),
        in_regions(kinds, peers),
        twos(quick, peers),
        situations(quick, peers, further=1),
        in_regions(kinds, peers, further=1),
        sixes(quick, peers, seed) if quick else (),
    )


def situations(kinds: Collection[str], peers: int | None, further: int = 0) -> Iterator[Plan]:
    """Return a plan for each of `_SITUATIONS`, with so many `further` events."""
    for count, first, then, most in _SITUATIONS:
        events = [
            event
            for text in then.split(", ")
            for event in (read_trace(text) if " " in text else _for_all(text, count))
            if event.kind in kinds
        ]
        if events and peers in (None, count) and all(e.kind in kinds for e in read_trace(first)):
            yield Plan(tuple(events), count, first=read_trace(first), most=most + further)


def in_regions(kinds: Collection[str], peers: int | None, further: int = 0) -> Iterator[Plan]:
    """Return a plan for each of `_IN_REGIONS`, with so many `further` events."""
    for first, then in _IN_REGIONS if peers in (None, PEERS) else ():
        events = tuple(each for each in read_trace(then) if each.kind in kinds)
        if events and all(each.kind in kinds for each in read_trace(first)):
            yield Plan(events, PEERS, first=read_trace(first), most=2 + further)


def _for_all(kind: str, peers: int) -> list[Event]:
    return [Event(kind, who) for who in range(peers if "{}" in KINDS[kind].story else 1)]


def twos(kinds: Collection[str], peers: int | None = None) -> Iterator[Plan]:
    """Return plans in which one event is followed by any other."""
    within = [kind for kind in kinds if kind not in _BETWEEN_MESHES]
    between = [kind for kind in kinds if kind in _BETWEEN_MESHES]
    for kind in kinds:
        if KINDS[kind].after:
            continue  # it would be impossible
        first = (Event(kind, 1),)
        if KINDS[kind].takes == 0:
            # A lost or late datagram matters only if others follow at once.
            changes = [each for each in within if not KINDS[each].is_fault and KINDS[each].takes]
            yield Plan(_each(changes), peers or 2, first=first, most=2)
        if kind in within:
            yield Plan(_each(within), peers or 2, first=first, most=1)
        if between:
            others = between if kind in within else kinds
            yield Plan(_each(others), peers or 3, 1, first=first, most=1)


def _each(kinds: Collection[str]) -> Trace:
    return _complete([Event(kind, who) for kind in kinds for who in (1, 0)])


def pairs(kinds: Collection[str], peers: int | None = None) -> Iterator[Plan]:
    """Return a plan for each pair of kinds, in which two peers have both, and time passes."""
    for pair in combinations_with_replacement([each for each in kinds if each in KINDS], 2):
        apart = int(not _BETWEEN_MESHES.isdisjoint(pair))
        events = [Event(kind, who) for kind in dict.fromkeys(pair) for who in (apart, apart + 1)]
        yield Plan(_complete([*events, Event("wait")]), peers or 2 + apart, apart)


def sixes(kinds: Collection[str], peers: int | None, seed: int) -> Iterator[Plan]:
    """Return plans with six events each, which soon have all combinations of three kinds.

    If there are too few kinds, plans are shorter, and they end when no new one is drawn.
    """
    rng = Random(seed)
    seen: Counter[frozenset[str]] = Counter()
    done: set[Plan] = set()

    def is_new(plan: Plan) -> int:
        return sum(not seen[each] for each in _triples(plan))

    while True:
        drawn = [_draw(kinds, peers, rng) for _ in range(_CHOICES)]
        plan = max((each for each in drawn if _sort(each) not in done), key=is_new, default=None)
        if plan is None:
            return
        done.add(_sort(plan))
        seen.update(_triples(plan))
        yield plan


def samples(kinds: Collection[str], peers: int | None, seed: int, length: int) -> Iterator[Plan]:
    """Return plans of random events, for one order each; an event may come several times."""
    rng, count = Random(seed), peers or 3
    while True:
        is_in_regions = rng.choice([*kinds]) in REGION_KINDS
        chosen = rng.choices([x for x in kinds if (x in REGION_KINDS) == is_in_regions], k=length)
        if is_in_regions:
            yield Plan(tuple(Event(kind, rng.choice(BRIDGES)) for kind in chosen), PEERS)
            continue
        apart = int(not _BETWEEN_MESHES.isdisjoint(chosen))
        size = max(count, 2 + apart)
        yield Plan(tuple(Event(kind, rng.randrange(size)) for kind in chosen), size, apart)


def _triples(plan: Plan) -> Iterator[frozenset[str]]:
    return map(frozenset, combinations(sorted({each.kind for each in plan.events}), 3))


def _sort(plan: Plan) -> Plan:
    return plan._replace(events=tuple(sorted(plan.events)))


def _draw(kinds: Collection[str], peers: int | None, rng: Random) -> Plan:
    count = peers or rng.choice((2, 3, 3, 3, 4))
    chosen: Trace = ()
    for _ in range(_DRAWS):
        event = Event(rng.choice([*kinds]), rng.randrange(count))
        chosen = _complete([*chosen, event])
        if len(chosen) >= _SIX:
            break
    events = chosen[:_SIX]
    apart = int(any(each.kind in _BETWEEN_MESHES for each in events))
    return Plan(events, max(count, 2 + apart), apart)


def _complete(events: list[Event]) -> Trace:
    """Return the events, each once, and before each the one without which it changes nothing."""
    found: dict[Event, None] = {}
    for event in events:
        needed = KINDS[event.kind].after
        if needed and not any(each.kind in needed for each in found):
            found[Event(needed[0], event.who)] = None
        has_peer = "{}" in KINDS[event.kind].story
        found[event if has_peer else Event(event.kind)] = None
    return tuple(found)
