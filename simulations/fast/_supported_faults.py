"""The situation that this model covers: crashes, and one partition."""

from dataclasses import dataclass
from math import inf
from random import Random

import numpy as np
from numpy.typing import NDArray

from gossamer.gossip import GossipConfig, SettingError
from gossamer.simulations._shared import FAITHFUL_LIMIT
from gossamer.simulations.report import Happening
from gossamer.simulations.scenario import (
    CrashAction,
    CutAction,
    Event,
    Scenario,
    ScenarioError,
    event_name,
    named_groups,
    peer_zones,
    resolve,
)

from ._accusations import Accusations, accuse

Mask = NDArray[np.bool_]
Numbers = NDArray[np.int64]

# A partition of this many faithful peers takes about a minute.
_AFFORDABLE_PEERS = 200


class _NotCoveredError(Exception):
    """Its message completes "the fast model does not cover"."""


@dataclass(slots=True, kw_only=True)
class Cut:
    """A partition; times are infinite for never."""

    at: float
    until: float
    side: NDArray[np.int64]
    """The side of each peer."""
    by_zones: bool
    """Whether no zone is split."""
    accusations: Accusations
    recovered_at: float = inf
    """When all peers agree again; set once that is computed."""
    computed: float = 0.0
    """The seconds after the cut that were computed; Ctrl-C can end that early."""

    def during(self, times: NDArray[np.float64]) -> NDArray[np.float64]:
        """Return those of the times at which the sides are separated."""
        return times[(times >= self.at) & (times < self.until)]

    def lasts_at(self, at: float) -> bool:
        """Return whether the sides are separated."""
        return self.at <= at < self.until

    def delay(self, at: float, seconds: float) -> float:
        """Return how long an update takes to all peers, if it takes `seconds` on its own side."""
        is_held_up = at + seconds >= self.at and at < self.until
        return max(seconds, self.recovered_at - at) if is_held_up else seconds


@dataclass(slots=True)
class Situation:
    """A mesh over time; arrays have one item per place in the sorted ring of all names.

    Crashed peers stay in the rings of the others until `dropped_at`.
    """

    names: list[str]
    zones: NDArray[np.int64] | None
    crashed_at: NDArray[np.float64]
    is_killed: Mask
    """Whether the peer's host outlives its crash."""
    dropped_at: NDArray[np.float64]
    """When the others removed the peer from their rings."""
    happenings: list[Happening]
    cut: Cut | None = None

    @property
    def peers(self) -> int:
        """The number of peers at the beginning."""
        return len(self.crashed_at)

    def running(self, at: float) -> Mask:
        """Return which peers run."""
        return self.crashed_at > at

    def ring(self, at: float, seen_from: int, *, for_change: bool = False) -> Numbers:
        """Return the places of the peers to which a peer gossips."""
        listed = self.dropped_at > at
        if (cut := self.cut) and cut.lasts_at(at):
            # The gossip about a change stays in each zone.
            stays_at_home = for_change and cut.by_zones
            if stays_at_home or at >= cut.at + cut.accusations.last_death:
                listed &= cut.side == cut.side[seen_from]
        return np.flatnonzero(listed)

    def reached(self, at: float, origin: int) -> Mask:
        """Return which peers run and are not cut off from `origin`."""
        there = self.running(at)
        if (cut := self.cut) and cut.lasts_at(at):
            there &= cut.side == cut.side[origin]
        return there

    def until_all(self, at: float, seconds: float) -> float:
        """Return how long an update takes to all peers, and `seconds` to the reachable ones."""
        return self.cut.delay(at, seconds) if self.cut else seconds


def read_situation(scenario: Scenario, config: GossipConfig) -> Situation:
    """Return the mesh of a scenario; raises `ScenarioError` if the model does not cover it."""
    try:
        _refuse(scenario, config)
        return _situation(scenario, config)
    except _NotCoveredError as error:
        instead = "use --model faithful"
        if scenario.peers > FAITHFUL_LIMIT:
            instead += f" with fewer peers, such as --peers {_AFFORDABLE_PEERS}"
        raise ScenarioError(f"the fast model does not cover {error}: {instead}") from None


def _situation(scenario: Scenario, config: GossipConfig) -> Situation:
    n = scenario.peers
    names = [zone.name for zone in scenario.zones]
    order = _sorted_numbers(n)
    of_peer = peer_zones(n, scenario.zones)
    number_of = {name: place for place, name in enumerate(names)}
    zones = np.array([number_of[name] for name in of_peer])[order] if names else None
    situation = Situation(
        names=names,
        zones=zones,
        crashed_at=np.full(n, inf),
        is_killed=np.zeros(n, dtype=np.bool_),
        dropped_at=np.full(n, inf),
        happenings=[],
    )
    place_of = np.empty(n, dtype=np.int64)
    place_of[order] = np.arange(n)
    rng = Random(f"{scenario.seed} events")
    members = named_groups(n, scenario.zones, (), scenario.members)
    for at, event in _happenings(scenario):
        running = situation.running(at)
        present = [f"p{number}" for number in np.flatnonzero(running[place_of]).tolist()]
        zone_of = {name: of_peer[int(name[1:])] for name in present}
        match event.action:
            case CrashAction(who=who, host=host):
                [chosen] = resolve([who], present, zone_of, rng, regions=members)
                victims = _places(chosen, place_of)
                _crash(situation, victims, at, config)
                situation.is_killed[victims] = not host
            case CutAction(groups=groups):
                sides = resolve(groups, present, zone_of, rng, regions=members)
                places = [_places(side, place_of) for side in sides]
                until = at + (inf if event.lasts is None else event.lasts)
                _partition(situation, scenario, config, places, at, until)
            case _:
                raise AssertionError("refused before")
    return situation


def _refuse(scenario: Scenario, config: GossipConfig) -> None:
    if scenario.regions:
        raise _NotCoveredError("regions")
    if scenario.start != "settled":
        raise _NotCoveredError("how a mesh starts")
    if scenario.network.bandwidth_mbit is not None:
        raise _NotCoveredError("network.bandwidth_mbit")
    for setting in ("eager", "rounds"):
        if not getattr(config, setting):
            raise _NotCoveredError(f"{setting} = false")
    for key, given in (
        ("[[expect]]", scenario.expectations),
        ("[[service]]", scenario.services),
        ("hosts", scenario.hosts),
    ):
        if given:
            raise _NotCoveredError(key)
    partitions = 0
    for event in scenario.events:
        name = event_name(event.action)
        where = f"the event {name!r} at {event.at:g} s"
        match event.action:
            case CrashAction(lose_disk=True):
                raise _NotCoveredError(f"{where}, which loses disks")
            case CrashAction() if event.lasts is None:
                pass
            case CrashAction():
                raise _NotCoveredError(f"{where}, after which peers come back")
            case CutAction(one_way=True):
                raise _NotCoveredError(f"{where}, which is one-way")
            case CutAction():
                partitions += event.times
                if partitions > 1:
                    raise _NotCoveredError(f"{where}, which makes two partitions")
            case _:
                raise _NotCoveredError(where)


def read_config(scenario: Scenario) -> GossipConfig:
    """Return the settings of all peers, or raise `ScenarioError`."""
    try:
        return GossipConfig.profile(scenario.profile, name="p0", **dict(scenario.settings))
    except (SettingError, TypeError) as error:
        raise ScenarioError(str(error)) from error


def _happenings(scenario: Scenario) -> list[tuple[float, Event]]:
    turns = [
        (event.at + turn * event.every, event)
        for event in scenario.events
        for turn in range(event.times)
    ]
    return sorted((turn for turn in turns if turn[0] < scenario.duration), key=lambda turn: turn[0])


def _crash(situation: Situation, victims: Numbers, at: float, config: GossipConfig) -> None:
    if len(victims) > config.queue_limit:
        raise ScenarioError(
            f"the fast model does not cover {len(victims)} crashes at the same moment: a peer's "
            f"queue holds {config.queue_limit} rumors, so let fewer crash"
        )
    situation.crashed_at[victims] = at
    situation.happenings.append(Happening(at=at, what=f"{len(victims)} peers crashed"))


def _partition(
    situation: Situation,
    scenario: Scenario,
    config: GossipConfig,
    sides: list[Numbers],
    at: float,
    until: float,
) -> None:
    sizes = [len(side) for side in sides]
    if sum(sizes) < situation.running(at).sum():
        raise _NotCoveredError(
            f"the event 'cut' at {at:g} s, which lacks 'rest' and leaves peers on no side"
        )
    side_of = np.zeros(situation.peers, dtype=np.int64)
    for number, side in enumerate(sides, start=1):
        side_of[side] = number
    by_zones = False
    if (zones := situation.zones) is not None:
        zones_of_sides = [zone for side in sides for zone in np.unique(zones[side]).tolist()]
        by_zones = len(zones_of_sides) == len(set(zones_of_sides))
    lasts = min(until, scenario.duration) - at
    accusations = accuse(config, sizes, at, lasts, by_zones=by_zones, loss=scenario.network.loss)
    if until >= scenario.duration:
        until = inf
    situation.cut = Cut(
        at=at, until=until, side=side_of, by_zones=by_zones, accusations=accusations
    )
    what = f"cut {' from '.join(map(str, sizes))} peers"
    ends = None if until == inf else until
    situation.happenings.append(Happening(at=at, what=what, until=ends, ongoing=ends is None))


def _places(names: list[str], place_of: Numbers) -> Numbers:
    return place_of[[int(name[1:]) for name in names]]


def _sorted_numbers(n: int) -> Numbers:
    """Return the numbers of p0, p1, ... in the order in which their names are sorted."""
    numbers = np.arange(n, dtype=np.int64)
    digits = 1 + np.searchsorted(10 ** np.arange(1, 8), numbers, side="right")
    widest = len(str(max(n - 1, 0)))
    order: Numbers = np.lexsort((digits, numbers * 10 ** (widest - digits)))
    return order
