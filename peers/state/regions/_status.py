"""When a region is up, lost or given up. Pure; directory.py gathers the facts and applies this.

A peer knows another region only from the copies that the bridges of its own region publish.

- The region is *up* while the best copy is at a live bridge that still gets updates from it.
- It is *lost* if that bridge reports that it reaches none of the region's bridges, if that bridge
  is silent itself, or if no complete copy is left. The last responses stay, unverified. Only a peer
  that never had better copies reads those of dead bridges, or of its disk.
- A lost region is hidden when an operator has *given it up*, and returns when it is up again.
"""

from collections.abc import Mapping
from enum import Enum, IntEnum, auto
from typing import NamedTuple

from gossamer.gossip import Reason

from ._format import RegionState, counted
from ._links import stale_reason

LONG_AGO = 1
"""The `silent_since` of a bridge that this process has never heard of."""


class BridgeCopy(NamedTuple):
    """One bridge's copy of the region. All times here are the mesh's, in milliseconds."""

    state: RegionState
    silent_since: int = 0
    """Since when this peer gets no updates from the bridge; 0 while it does."""
    is_outdated: bool = False
    """The region has returned through another bridge, and this copy is still from before."""


class Memory(NamedTuple):
    """What this peer has concluded so far."""

    is_shown: bool = False
    was_complete: bool = False
    """Its responses come from the complete copy of a bridge that was live."""
    lost_since: int = 0
    is_estimate: bool = False
    """`lost_since` comes from copies of unknown age, such as those on disk."""
    given_up_at: int = 0


class RegionStatus(Enum):
    """The status of another region; lookups show only the first two."""

    UP = auto()
    LOST = auto()
    GIVEN_UP = auto()
    UNKNOWN = auto()
    """Its first copy is still arriving."""


class Link(IntEnum):
    """How well another region is connected; failover prefers the lowest."""

    DIRECT = auto()
    STALE = auto()
    """Its instances may have changed."""
    INDIRECT = auto()
    """Updates arrive through other regions, which carry no calls."""
    LOST = auto()


class Choice(NamedTuple):
    """The best copies, which are equally good."""

    bridges: list[str]
    state: RegionState | None
    silent_since: int
    is_complete: bool
    """They are complete, and their bridges are live."""
    is_used: bool
    """Responses follow them; otherwise the last responses are better, and stay."""


class Verdict(NamedTuple):
    """The status of a region, and the copies that it rests on."""

    status: RegionStatus
    best: Choice
    lost_since: int
    is_estimate: bool


def decide(copies: Mapping[str, BridgeCopy], memory: Memory, time: int) -> Verdict:
    """Return the status of a region at `time`, from its copies by bridge."""
    best = _choose(copies, memory)
    lost_since, is_estimate = _lost_since(best, memory, time)
    can_show = best.state is not None and (best.state.complete or best.state.lost)
    if lost_since and _is_given_up(copies, best, memory, lost_since):
        status = RegionStatus.GIVEN_UP
    elif memory.is_shown or can_show:
        status = RegionStatus.LOST if lost_since else RegionStatus.UP
    else:
        status = RegionStatus.UNKNOWN
    return Verdict(status, best, lost_since, is_estimate)


def rate_link(
    region: str, copies: Mapping[str, BridgeCopy], verdict: Verdict
) -> tuple[Link, tuple[Reason, ...]]:
    """Return how well a region is connected, and the path faults that live bridges report."""
    if verdict.lost_since or verdict.best.state is None:
        return Link.LOST, ()
    live = [copy.state for _, copy in sorted(copies.items()) if not copy.silent_since]
    connected = [state for state in live if state.complete and not state.lost]
    faults = tuple(fault for state in connected for fault in state.faults)
    if all(state.indirect for state in connected):
        text = f"there is no direct path to the region {region}, so failover prefers other regions"
        return Link.INDIRECT, (Reason("bridge-path", text), *faults)
    is_stale = stale_reason(region) in verdict.best.state.reasons
    return Link.STALE if is_stale else Link.DIRECT, faults


def as_received(region: str, state: RegionState, missing_since: int | None) -> RegionState:
    """Return a bridge's state, marked stale if this peer cannot fetch that bridge's updates."""
    if missing_since is None or state.lost or stale_reason(region) in state.reasons:
        return state
    behind = min(state.behind or missing_since, missing_since)
    return state._replace(behind=behind, reasons=(*state.reasons, stale_reason(region)))


def _choose(copies: Mapping[str, BridgeCopy], memory: Memory) -> Choice:
    current = {name: copy for name, copy in copies.items() if not copy.is_outdated}
    if not current:
        return Choice([], None, 0, is_complete=False, is_used=False)
    bridges = counted({name: (copy.state, not copy.silent_since) for name, copy in current.items()})
    # A bridge that died before another has an older copy.
    silent_since = max(copies[name].silent_since for name in bridges)
    bridges = [name for name in bridges if copies[name].silent_since == silent_since]
    state = min((copies[name].state for name in bridges), key=lambda state: state.left_out_count)
    is_complete = state.complete and not silent_since
    had_better = memory.was_complete or (memory.is_shown and not state.complete)
    return Choice(bridges, state, silent_since, is_complete, is_used=is_complete or not had_better)


def _lost_since(best: Choice, memory: Memory, time: int) -> tuple[int, bool]:
    """Return since when the region is lost, or 0, and whether that is an estimate."""
    state = best.state if best.is_used else None
    since = LONG_AGO if state is None else state.lost or best.silent_since
    if not since:
        return 0, False
    is_undated = best.silent_since == LONG_AGO
    improves_estimate = memory.is_estimate and best.is_used and not is_undated
    if memory.lost_since and not improves_estimate:
        return memory.lost_since, memory.is_estimate  # responses show it, and must not change
    return since if since > LONG_AGO else time, is_undated and not memory.was_complete


def _is_given_up(
    copies: Mapping[str, BridgeCopy], best: Choice, memory: Memory, lost_since: int
) -> bool:
    if lost_since <= memory.given_up_at:
        return True
    trusted = [best.state, *(copy.state for copy in copies.values() if not copy.silent_since)]
    if any(state is not None and state.given_up for state in trusted):
        return True
    # A peer that joined later knows only roughly when the last bridge died.
    saw_the_loss = memory.is_shown and memory.was_complete
    return bool(memory.given_up_at and best.silent_since) and not saw_the_loss
