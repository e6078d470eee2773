"""Explains the slowest change: its path to the last peer, the longest hop, and the faults there.

A hop lasts from the moment when its sender got the change until its receiver did. A fault is on a
hop if it was active in that time, and hit one of the two peers or the link between them. A fault
elsewhere may have caused a detour, but that would be a guess.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from gossamer.simulations.report import SlowestChange, percent
from gossamer.simulations.scenario import (
    Action,
    BlockAction,
    CutAction,
    DisturbAction,
    HoldAction,
    PauseAction,
    Scenario,
    SlowAction,
)

from ._arrivals import Ending, Source
from ._timeline import Timeline
from ._truth import Partition
from ._world import World


class _Hop(NamedTuple):
    source: Source | None
    """None for the whole way from the owner, if it is unknown or was never completed."""
    receiver: int
    since: float
    until: float


def explain(ending: Ending, scenario: Scenario, world: World, timeline: Timeline) -> SlowestChange:
    """Return the explanation of a change; call this at the end of the run."""
    zero = world.now - scenario.duration
    hop = max(_path(ending), key=lambda hop: hop.until - hop.since)
    sender, via = hop.source or (ending.origin, None)
    faults = [
        fault.what
        for fault, action, groups in timeline.targets()
        if zero + fault.at < hop.until
        and (fault.until is None or zero + fault.until > hop.since)
        and _hits(action, groups, sender, hop.receiver, both_ways=via != "gossip")
    ]
    if scenario.network.loss:
        faults.append(f"{percent(scenario.network.loss)} loss on all links")
    name = world.layout.name
    return SlowestChange(
        owner=name(ending.origin),
        at=round(ending.made_at - zero, 9),
        last=name(ending.last),
        arrived=ending.arrived,
        sender=name(sender),
        receiver=name(hop.receiver),
        via=via,
        hop_seconds=round(hop.until - hop.since, 9),
        faults=list(dict.fromkeys(faults)),
    )


def _path(ending: Ending) -> Iterator[_Hop]:
    """Yield the hops from the last peer back to the owner."""
    receiver, until = ending.last, ending.made_at + ending.seconds
    while receiver != ending.origin:
        source = ending.receipts[receiver].source if ending.arrived else None
        sender = ending.origin if source is None else source.peer
        since = ending.receipts[sender].at
        yield _Hop(source, receiver, since, until)
        receiver, until = sender, since


def _hits(
    action: Action, groups: Sequence[Sequence[int]], sender: int, receiver: int, *, both_ways: bool
) -> bool:
    """Return whether a fault is on a hop; `both_ways` if that needs packets in both directions."""
    sides = {peer: side for side, group in enumerate(groups) for peer in group}
    if isinstance(action, CutAction | DisturbAction) and len(groups) > 1:
        link = Partition(sides, one_way=action.one_way and not both_ways)
        return link.blocks(sides.get(sender, -1), sides.get(receiver, -1))
    hinders = DisturbAction | HoldAction | BlockAction | PauseAction | SlowAction
    return isinstance(action, hinders) and (sender in sides or receiver in sides)
