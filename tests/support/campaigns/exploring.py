"""Searches all orders of a few events in small meshes, breadth first.

Each mesh runs the code of `gossip/` and of the registry. A state is searched further only if no
earlier trace led to an equal one with the same events left. So the first trace that breaks a rule
is a shortest one.
"""

import re
from collections import Counter
from collections.abc import Callable, Container, Iterator, Mapping
from hashlib import blake2b
from itertools import permutations
from math import inf
from time import monotonic, process_time
from typing import Any, NamedTuple

from campaigns.containment import strictly
from campaigns.events import KINDS, SHARED
from campaigns.small_world import SERVICE, SmallWorld
from campaigns.two_regions import REGION_KINDS, TwoRegions
from gossamer.gossip import decode
from gossamer.peers.state.disk._local_metadata import DEPARTED, LINGERING
from gossamer.peers.state.disk.memory import MemoryDirectory
from gossamer.peers.state.kv._chunks import CHUNKS
from gossamer.peers.state.records import family_of
from gossamer.simulations import SimulatedPeer

ALL_KINDS = {**KINDS, **REGION_KINDS}


class Event(NamedTuple):
    """One thing that can happen, such as `crash 1`."""

    kind: str
    who: int = 0

    def __str__(self) -> str:
        return f"{self.kind} {self.who}" if "{}" in ALL_KINDS[self.kind].story else self.kind


Trace = tuple[Event, ...]


class Plan(NamedTuple):
    """A mesh, and the events that can happen in it, each once and in any order."""

    events: Trace
    peers: int
    apart: int = 0
    """How many of the peers form a mesh of their own."""
    first: Trace = ()
    """The events with which each order begins."""
    most: int | None = None
    """The largest number of events in one order, after the first ones; None for all."""

    def __str__(self) -> str:
        beside = f", {self.apart} of them apart" if self.apart else ""
        if self.first:
            first = ", ".join(map(str, self.first))
            return f"{self.peers} peers{beside}: {first}, then {self.depth} of {len(self.events)}"
        return f"{self.peers} peers{beside}: {', '.join(map(str, self.events))}"

    @property
    def depth(self) -> int:
        """The length of the longest orders."""
        return len(self.events) if self.most is None else self.most


def read_trace(text: str) -> Trace:
    """Return the trace for a text such as `register 0, crash 1, heal`, or raise `ValueError`."""
    trace = tuple(_read_event(each.strip()) for each in text.split(",") if each.strip())
    if len({each.kind in REGION_KINDS for each in trace}) > 1:
        raise ValueError(f"two regions have only these kinds: {', '.join(REGION_KINDS)}")
    return trace


def _make_world(trace: Trace, peers: int, apart: int) -> SmallWorld | TwoRegions:
    return TwoRegions() if trace and trace[0].kind in REGION_KINDS else SmallWorld(peers, apart)


def _read_event(text: str) -> Event:
    kind, *who = text.split()
    if kind not in ALL_KINDS:
        raise ValueError(f"there is no kind {kind!r}: there are {', '.join(ALL_KINDS)}")
    if len(who) > 1 or not all(map(str.isdecimal, who)):
        raise ValueError(f"{text!r} is not one event: write 'register 0, crash 1'")
    return Event(kind, int(who[0]) if who else 0)


def tell(trace: Trace, *, numbered: bool = True) -> str:
    """Return a trace as a story, with one event a line, or in one sentence."""
    steps = [ALL_KINDS[each.kind].story.format(f"p{each.who}") for each in trace]
    if not numbered:
        return "; ".join(steps)
    return "\n".join(f"{number}. {step}" for number, step in enumerate(steps, 1))


def broken_rule(text: str, peers: int, apart: int = 0) -> str | None:
    """Return the rule that a trace breaks, while it runs or at rest; None if there is none."""
    trace = read_trace(text)
    return _broken_rule(lambda: _live_through(_make_world(trace, peers, apart), trace))


def find_skipped(plan: Plan) -> list[tuple[int, Event]]:
    """Return the events that are impossible in the plan's order, each with its number."""
    world = _make_world(plan.events, plan.peers, plan.apart)
    return [(at, event) for at, event in enumerate(plan.events, 1) if not world.happen(*event)]


def _live_through(world: SmallWorld | TwoRegions, trace: Trace) -> None:
    for event in trace:
        world.happen(*event)
    world.settle()


def _broken_rule(act: Callable[[], object]) -> str | None:
    try:
        with strictly():
            act()
    except AssertionError as error:
        return str(error).partition("\n")[0]
    except Exception as error:  # noqa: BLE001 - the product must not fail either
        return f"{type(error).__name__}: {error}"
    return None


# States


def fingerprint(world: SmallWorld) -> bytes:
    """Return the same bytes for equal states.

    Counters and the values of timers do not count. Of times and random numbers only the order
    counts, and instances and values are numbered in the order in which they are found.
    """
    processes = [*world.peers, *world.namesakes]
    facts = [(name, fact.owner, fact.removed) for name, fact in world.facts.items()]
    had = [sorted(world.answers.readers[each.gossip].has.items()) for each in world.peers]
    ages = [world.done[each] for each in ("hours", "seconds without power", "sleeps")]
    ways = [world.passes(one, other) for one, other in permutations(world.peers, 2)]
    faults = [(type(each.fault).__name__, each.host) for each in world.faults if not each.is_over]
    backups = {name: _show_disk(disk) for name, (disk, *_) in world.backups.items()}
    whole = (
        [_describe(world, each) for each in processes],
        (sorted(facts), sorted(world.leased), ways, faults, world.home, backups),
        (sorted(world.answers.decided.items()), had, ages),
    )
    ranks = {number: rank for rank, number in enumerate(sorted(set(_find_large(whole))))}
    text = repr(_rename(whole, ranks))
    numbers = {name: f"#{rank}" for rank, name in enumerate(dict.fromkeys(_NUMBERED.findall(text)))}
    return blake2b(_NUMBERED.sub(lambda found: numbers[found[0]], text).encode()).digest()


# Epochs, stamps and nonces are larger.
_LARGE = 10**9
_NUMBERED = re.compile(r"\b(?:p\d|leased|clone)-\d+|\b\d+ by p\d")
# Timers that always run; the others say what a peer waits for.
_REGULAR = ("_period", "_heal", "_reap", "_round", "_contact_now_and_then")


def _describe(world: SmallWorld, peer: SimulatedPeer) -> object:
    disk = _show_disk(world.disks.of[peer])
    if not peer.running:
        return peer.state.name, disk
    gossip = peer.gossip
    members = {
        name: (each.status.name, each.epoch, each.incarnation, each.address)
        for name, each in sorted(gossip.members.items())
    }
    parts = {
        owner: (part.epoch, _show_records(part.records))
        for owner, part in sorted(gossip.parts.items())
    }
    timers = sorted(gossip.inside.context.timers._heap, key=lambda entry: entry[:2])
    awaited = [
        name
        for _, _, timer in timers
        if (name := getattr(timer.action, "__name__", "")) not in _REGULAR
    ]
    shown = sorted(world.registries.statuses(peer, SERVICE).items())
    own = gossip.epoch, gossip.incarnation, gossip.aside, gossip.mesh_ids, peer.skew
    return peer.state.name, own, members, parts, awaited, shown, disk


def _show_disk(disk: MemoryDirectory) -> object:
    parts = disk.content.parts.items()
    as_text = DEPARTED, LINGERING
    return disk.identity.epoch, [
        (owner, sorted(part.records.items()) if owner in as_text else _show_records(part.records))
        for owner, part in sorted(parts)
    ]


def _show_records(records: Mapping[str, bytes]) -> object:
    # The key of a chunk is the digest of its bytes.
    return [
        (key, decode(value) if value and family_of(key) != CHUNKS else None)
        for key, value in sorted(records.items())
    ]


def _find_large(value: Any) -> Iterator[int]:
    if isinstance(value, dict):
        value = [*value, *value.values()]
    if isinstance(value, list | tuple):
        for each in value:
            yield from _find_large(each)
    elif isinstance(value, int) and value >= _LARGE:
        yield value


def _rename(value: Any, ranks: Mapping[int, int]) -> object:
    if isinstance(value, dict):
        return [(_rename(key, ranks), _rename(each, ranks)) for key, each in value.items()]
    if isinstance(value, list | tuple):
        return [_rename(each, ranks) for each in value]
    return f"@{ranks[value]}" if value in ranks else value


# The search


class Breach(NamedTuple):
    """A rule that a trace breaks."""

    trace: Trace
    rule: str


class Found(NamedTuple):
    """The result of a search."""

    plan: Plan
    states: int
    depth: int
    """All orders of this many events were searched."""
    breach: Breach | None = None
    seconds: float = 0.0
    """The processor time that the search took."""

    @property
    def is_whole(self) -> bool:
        """Whether all orders were searched."""
        return self.depth == self.plan.depth


def search(plan: Plan, *, ends_at: float = inf, seconds: float = inf) -> Found:
    """Search the orders of a plan's events until a rule is broken, or the time is over.

    The time is over at `ends_at`, or after so many `seconds` of processor time.
    """
    began = process_time()
    found = _search(plan, lambda: monotonic() > ends_at or process_time() > began + seconds)
    return found._replace(seconds=process_time() - began)


def _search(plan: Plan, is_over: Callable[[], bool]) -> Found:
    known: set[object] = set()
    frontier: list[Trace] = [()]
    # The first events are the only choices on the levels up to 0.
    for depth in range(1 - len(plan.first), plan.depth + 1):
        further: list[Trace] = []
        for trace in frontier:
            left = Counter(plan.events) - Counter(trace[len(plan.first) :])
            for event in left if depth > 0 else [plan.first[len(trace)]]:
                if is_over():
                    return Found(plan, len(known), max(depth - 1, 0))
                if not _may_follow(trace, event):
                    continue
                rest = left - Counter([event]) if depth > 0 else Counter({Event("", depth): 1})
                state, rule = _look(plan, (*trace, event), known, rest)
                if rule is not None:
                    breach = Breach((*trace, event), rule)
                    return Found(plan, len(known), max(depth - 1, 0), breach)
                if state is not None:
                    known.add(state)
                    further.append((*trace, event))
        frontier = further
    return Found(plan, len(known), plan.depth)


def try_in_order(plan: Plan) -> Breach | None:
    """Return the rule that a plan's events break in their order, with only the events it needs."""

    def broken(trace: Trace) -> Breach | None:
        rule = broken_rule(", ".join(map(str, trace)), plan.peers, plan.apart)
        return None if rule is None else Breach(trace, rule)

    breach, shorter = None, broken(plan.events)
    while shorter is not None:
        breach, trace = shorter, shorter.trace
        without_one = (broken(trace[:at] + trace[at + 1 :]) for at in range(len(trace)))
        shorter = next(filter(None, without_one), None)
    return breach


def shrink(plan: Plan, breach: Breach) -> tuple[Plan, Breach]:
    """Return the same breach in the smallest mesh; its trace is the shortest already."""
    trace = ", ".join(map(str, breach.trace))
    most = max((each.who for each in breach.trace), default=0)
    fewest = plan.peers if breach.trace[0].kind in REGION_KINDS else max(2, most + 1)
    for peers in range(fewest, plan.peers):
        rule = broken_rule(trace, peers, plan.apart)
        if rule is not None:
            return plan._replace(peers=peers), Breach(breach.trace, rule)
    return plan, breach


def _may_follow(trace: Trace, event: Event) -> bool:
    """Return whether an event can change anything after a trace, at a bearable cost."""
    if trace and ALL_KINDS[trace[-1].kind].is_slow:
        return False
    needed = ALL_KINDS[event.kind].after
    return not needed or any(
        each.kind in needed and (event.kind in SHARED or each.who == event.who) for each in trace
    )


def _look(
    plan: Plan, trace: Trace, known: Container[object], left: Counter[Event]
) -> tuple[object, str | None]:
    """Return the state after a trace if it is new, and the rule that is broken there or at rest."""
    world = _make_world(trace, plan.peers, plan.apart)
    state: object = None

    def live() -> None:
        nonlocal state
        *earlier, last = trace
        for event in earlier:
            world.happen(*event, is_known=True)
        if not world.happen(*last):
            return
        # States of two regions are not compared: what matters there is the order of events.
        found = (
            trace if isinstance(world, TwoRegions) else fingerprint(world),
            frozenset(left.items()),
        )
        if found not in known:
            state = found
            world.settle()

    rule = _broken_rule(live)
    return state, rule
