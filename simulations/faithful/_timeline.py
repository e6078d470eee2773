"""Carries out the events of a scenario at their times."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import assert_never

from gossamer.simulations.mesh import ProcessState
from gossamer.simulations.network import Hold
from gossamer.simulations.report import Happening, listed, many
from gossamer.simulations.scenario import (
    BlockAction,
    CrashAction,
    CutAction,
    DisturbAction,
    Event,
    Group,
    HealAction,
    HoldAction,
    JoinAction,
    LeaveAction,
    PauseAction,
    RestartAction,
    Scenario,
    ScenarioError,
    SkewAction,
    SlowAction,
    StopAction,
    event_name,
    is_group_word,
    resolve,
)

from ._faults import Undo, add_rules, block, disturbance, partition, pause, silence, skew, slow
from ._samples import HEAL, EventPeriods
from ._workload import Workload
from ._world import World

# Longer lists of peers are shown as a number.
_NAMES_SHOWN = 3


@dataclass(slots=True)
class _TimelineEntry:
    at: float
    what: str
    until: float | None = None


@dataclass(slots=True)
class _OpenEvent:
    """An event that has not ended."""

    number: int
    undo: Undo
    entry: _TimelineEntry
    heals: bool


class Timeline:
    """Begins and ends the events of a scenario, and records both.

    `zero` is the beginning of the scenario, on the mesh's clock.
    If an event repeats, random groups stay the same for faults of the network, so that a flapping
    link is always the same link. For processes they are drawn again each time.
    """

    def __init__(
        self,
        world: World,
        scenario: Scenario,
        zero: float,
        chapters: EventPeriods,
        workload: Workload,
    ) -> None:
        self._workload = workload
        self._world = world
        self._chapters = chapters
        self._scenario = scenario
        self._zero = zero
        self._rng = Random(f"{scenario.seed} events")
        self._entries: list[_TimelineEntry] = []
        self._open: dict[int, _OpenEvent] = {}
        self._opened = 0
        self._drawn: dict[int, list[list[str]]] = {}
        for number, event in enumerate(scenario.events):
            for turn in range(event.times):
                at = event.at + turn * event.every
                if at < scenario.duration:
                    self._at(at, partial(self._happen, number, event))

    def happenings(self) -> list[Happening]:
        """Return the events that took place, in order."""
        ordered = sorted(self._entries, key=lambda entry: entry.at)
        return [Happening(at=each.at, what=each.what, until=each.until) for each in ordered]

    @property
    def _seconds(self) -> float:
        return self._world.now - self._zero

    def _at(self, seconds: float, action: Undo) -> None:
        self._world.mesh.clock.call_at(self._zero + seconds, _call, action)

    def _after(self, seconds: float, action: Undo) -> None:
        self._world.mesh.clock.call_at(self._world.now + seconds, _call, action)

    def _happen(self, number: int, event: Event) -> None:
        entry = _TimelineEntry(self._seconds, "")
        chapter = self._chapters.turn(number, event_name(event.action))
        try:
            undo = self._start_event(number, event, entry)
        except ScenarioError as error:
            # This depends on the peers that exist now, so no earlier check could find it.
            entry.what = f"{event_name(event.action)}: {error}"
            undo = None
        chapter.what = chapter.what or entry.what
        self._entries.append(entry)
        if undo is None:
            return
        heals = isinstance(event.action, CutAction | HoldAction | BlockAction | DisturbAction)
        self._opened += 1
        key = self._opened
        self._open[key] = _OpenEvent(number, undo, entry, heals)
        if event.lasts is not None:
            self._after(event.lasts, partial(self._expire, key))

    def _expire(self, key: int) -> None:
        each = self._open.get(key)
        if each is not None:
            chapter = self._chapters.turn(each.number, HEAL)
            chapter.what = chapter.what or f"end of: {each.entry.what}"
            self._end(key)

    def _end(self, key: int) -> None:
        each = self._open.pop(key, None)
        if each is not None:
            each.entry.until = self._seconds
            each.undo()

    def _start_event(self, number: int, event: Event, entry: _TimelineEntry) -> Undo | None:
        action = event.action
        match action:
            case CutAction(groups=groups, one_way=one_way):
                sides = self._same(number, groups)
                entry.what = _partition_label(groups, sides, one_way=one_way)
                numbers = [[self._number(name) for name in side] for side in sides]
                self._check_hosts(numbers)
                return partition(self._world, numbers, one_way=one_way)
            case HealAction():
                entry.what = "healed everything"
                for key in [key for key, each in self._open.items() if each.heals]:
                    self._end(key)
                return None
            case CrashAction(who=who, host=host):
                return self._crash(who, entry, host=host, returns=event.lasts is not None)
            case RestartAction():
                self._restart(action, entry)
                return None
            case LeaveAction(who=who, apart=apart):
                leaving = self._draw(who, self._numbers(self._world.active))
                entry.what = f"{_label(who, leaving)} left"
                for turn, name in enumerate(leaving):
                    self._after(turn * apart, partial(self._leave, self._number(name)))
                return None
            case JoinAction(count=count, apart=apart):
                entry.what = f"{count} new peers joined"
                for turn in range(count):
                    self._after(turn * apart, self._world.join)
                return None
            case StopAction(service=service, who=who):
                names = self._same(number, (who,))[0]
                count, undo = self._workload.stop(service, [self._number(name) for name in names])
                where = "" if who == ("all",) else f" in {', '.join(who)}"
                entry.what = f"stopped {many(count, 'instance')} of {service}{where}"
                return undo
            case _:
                return self._lasting(number, action, entry)

    def _lasting(
        self,
        number: int,
        action: PauseAction | SlowAction | HoldAction | BlockAction | DisturbAction | SkewAction,
        entry: _TimelineEntry,
    ) -> Undo:
        world = self._world
        peers = [self._number(name) for name in self._same(number, (action.who,))[0]]
        if not isinstance(action, PauseAction | SlowAction):
            peers = world.at_hosts_of(peers)
        label = _label(action.who, [f"p{peer}" for peer in peers])
        hosts = [world.peers[peer].address[0] for peer in peers]
        if not isinstance(action, SkewAction):
            for peer in peers:
                world.touched[peer] = True
        match action:
            case PauseAction():
                entry.what = f"paused {label} (SIGSTOP)"
                return pause(world, peers)
            case SlowAction(each_ms=each_ms):
                entry.what = f"slowed {label}: {each_ms:g} ms for each packet"
                return slow(world, peers, each_ms / 1000)
            case HoldAction():
                entry.what = f"held all packets of {label}"
                return silence(world, peers, add_rules(world, [Hold(hosts)]))
            case BlockAction(transport=transport, above=above):
                blocked = "UDP" if transport == "udp" else "streams"
                size = f" above {above:,} bytes" if above else ""
                entry.what = f"blocked {blocked} of {label}{size}"
                return block(world, peers, action, hosts)
            case DisturbAction():
                entry.what = f"disturbed the network of {label}"
                later = self._scenario.network.reordering_ms / 1000
                undo = add_rules(world, disturbance(action, hosts, later))
                return silence(world, peers, undo) if action.loss >= 1 else undo
            case SkewAction(seconds=seconds):
                entry.what = f"set the clocks of {label} {seconds:+g} s"
                return skew(world, peers, seconds)
            case _:
                assert_never(action)

    def _check_hosts(self, sides: Sequence[Sequence[int]]) -> None:
        side_of: dict[str, int] = {}
        for number, side in enumerate(sides):
            for peer in side:
                host = self._world.peers[peer].address[0]
                if side_of.setdefault(host, number) != number:
                    name = self._world.hosts[f"p{peer}"]
                    raise ScenarioError(
                        f"both sides have peers of {name}, but a partition cannot divide a host"
                    )

    # Processes

    def _crash(
        self, who: Group, entry: _TimelineEntry, *, host: bool, returns: bool
    ) -> Undo | None:
        world = self._world
        # A host can also run a service with a lease after its peer has ended.
        alive = [
            present or (host and bool(world.truth.of(peer)))
            for peer, present in enumerate(world.present)
        ]
        crashed = self._draw(who, self._numbers(alive))
        numbers = [self._number(name) for name in crashed]
        if host:
            numbers = [peer for peer in world.at_hosts_of(numbers) if alive[peer]]
            crashed = [f"p{peer}" for peer in numbers]
        entry.what = f"{'hosts' if host else 'processes'} of {_label(who, crashed)} died"
        for peer in numbers:
            world.crash(peer, host=host)
        if not returns:
            return None

        def undo() -> None:
            for peer in numbers:
                if world.peers[peer].state is ProcessState.CRASHED:
                    world.start(peer)

        return undo

    def _restart(self, action: RestartAction, entry: _TimelineEntry) -> None:
        world = self._world
        stopped = [
            peer
            for peer in range(len(world.peers))
            if world.present[peer] or world.peers[peer].state is ProcessState.CRASHED
        ]
        chosen = self._draw(action.who, stopped)
        manner = "gracefully" if action.graceful else "by a crash"
        entry.what = f"restarted {_label(action.who, chosen)} {manner}"
        for turn, name in enumerate(chosen):
            self._after(turn * action.apart, partial(self._end_life, self._number(name), action))

    def _end_life(self, peer: int, action: RestartAction) -> None:
        world = self._world
        again = partial(self._start, peer, keep_epoch=action.keep_epoch)
        if world.active[peer] and action.graceful:
            world.leave(peer, lambda: self._after(action.down, again))
            return
        if world.present[peer]:
            world.crash(peer)
        if world.peers[peer].state is ProcessState.CRASHED:
            self._after(action.down, again)

    def _start(self, peer: int, *, keep_epoch: bool) -> None:
        if not self._world.peers[peer].running:
            self._world.start(peer, keep_epoch=keep_epoch)

    def _leave(self, peer: int) -> None:
        if self._world.active[peer]:
            self._world.leave(peer)

    # Groups

    def _same(self, number: int, groups: Sequence[Group]) -> list[list[str]]:
        drawn = self._drawn.get(number)
        if drawn is None:
            names = [f"p{peer}" for peer in range(len(self._world.peers))]
            drawn = self._drawn[number] = self._resolve(groups, names)
        return drawn

    def _draw(self, who: Group, candidates: Sequence[int]) -> list[str]:
        return self._resolve((who,), [f"p{peer}" for peer in candidates])[0]

    def _resolve(self, groups: Sequence[Group], candidates: Sequence[str]) -> list[list[str]]:
        zones = {name: self._world.zone(self._number(name)) for name in candidates}
        return resolve(groups, candidates, zones, self._rng, self._world.hosts, self._world.groups)

    def _number(self, name: str) -> int:
        return self._world.number[name]

    @staticmethod
    def _numbers(chosen: Sequence[bool]) -> list[int]:
        return [peer for peer, is_chosen in enumerate(chosen) if is_chosen]


def _call(action: Undo) -> None:
    action()


def _label(group: Group, found: Sequence[str]) -> str:
    # Zones and hosts have names that users know.
    if len(found) <= _NAMES_SHOWN and any(map(is_group_word, group)):
        return listed(found)
    words = ("the rest" if word == "rest" else word for word in group)
    return f"{', '.join(words)} ({len(found)} {'peer' if len(found) == 1 else 'peers'})"


def _partition_label(
    groups: Sequence[Group], sides: Sequence[Sequence[str]], *, one_way: bool
) -> str:
    labels = [_label(group, side) for group, side in zip(groups, sides, strict=True)]
    if one_way:
        return f"lost all that {labels[0]} sent to {labels[1]}"
    return f"cut {labels[0]} from {' and from '.join(labels[1:])}"
