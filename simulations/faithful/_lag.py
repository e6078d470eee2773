"""Finds peers that stay behind although no fault affects them.

A peer is behind while it lacks a change that another peer of its region has. Only peers that no
fault affects are compared, so the time starts again when a fault ends. A fault on a link does not
affect the side that has most peers of a region, since these still reach each other.
"""

from collections import Counter, deque
from collections.abc import Iterator, Mapping, Sequence
from itertools import compress
from typing import Final, NamedTuple

from gossamer.gossip import Gossip
from gossamer.simulations.report import LaggingPeer

from ._agreement import NO_PART, Head, head_of, newest_heads
from ._timeline import Timeline
from ._world import World

# In seconds: connected peers should agree within this time.
_MAX_LAG: Final = 10.0
_SAMPLE_INTERVAL: Final = 0.25


class _Gap(NamedTuple):
    """The heads that a peer lacked at one sample."""

    at: float
    heads: Mapping[str, Head]


class LagSampler:
    """Samples the age of the oldest change that each peer lacks, from its creation on."""

    def __init__(self, world: World, timeline: Timeline) -> None:
        self._world = world
        self._timeline = timeline
        self._zero = world.now
        # By peer and the number of its process: the gaps that it has not closed, oldest first.
        self._gaps: dict[tuple[int, int], deque[_Gap]] = {}
        self._longest: dict[int, LaggingPeer] = {}
        self._sample(0)

    def result(self) -> list[LaggingPeer]:
        """Return the peers that were behind for too long, the worst first."""
        return sorted(self._longest.values(), key=lambda lag: -lag.seconds)

    def _sample(self, number: int) -> None:
        world, seconds = self._world, number * _SAMPLE_INTERVAL
        earlier, self._gaps = self._gaps, {}
        # Mostly all agree, and then a sample must be cheap.
        if len({peer.gossip.root for peer in compress(world.peers, world.active)}) > 1:
            for peer, lacking in self._behind():
                process = peer, world.starts[peer]
                gaps = self._gaps[process] = earlier.get(process, deque())
                self._extend(peer, gaps, _Gap(seconds, lacking))
        following = self._zero + seconds + _SAMPLE_INTERVAL
        world.mesh.clock.call_at(following, self._sample, number + 1)

    def _behind(self) -> Iterator[tuple[int, dict[str, Head]]]:
        """Yield each peer that is behind, with the heads that it lacks."""
        for peers in self._unaffected():
            by_digest: dict[bytes, list[int]] = {}
            for peer in peers:
                by_digest.setdefault(self._world.peers[peer].gossip.root, []).append(peer)
            if len(by_digest) < 2:
                continue
            cores = [self._world.peers[alike[0]].gossip for alike in by_digest.values()]
            newest = newest_heads(cores)
            for core, alike in zip(cores, by_digest.values(), strict=True):
                if lacking := _lacking(core, newest, newest):
                    yield from ((peer, lacking) for peer in alike)

    def _extend(self, peer: int, gaps: deque[_Gap], current: _Gap) -> None:
        core = self._world.peers[peer].gossip
        while gaps and not _lacking(core, gaps[0].heads, current.heads):
            gaps.popleft()
        if not gaps or gaps[-1].heads != current.heads:
            gaps.append(current)
        since, longest = gaps[0].at, self._longest.get(peer)
        if current.at - since >= (_MAX_LAG if longest is None else longest.seconds):
            self._longest[peer] = LaggingPeer(
                peer=self._world.layout.name(peer),
                owner=min(_lacking(core, gaps[0].heads, current.heads)),
                at=since,
                seconds=current.at - since,
            )

    def _unaffected(self) -> list[list[int]]:
        """Return the running peers of each region that no fault affects."""
        world, regions = self._world, dict[int, list[int]]()
        for peer, is_active in enumerate(world.active):
            if is_active:
                regions.setdefault(world.reach.meshes[peer], []).append(peer)
        faults = [fault.groups for fault in self._timeline.active_faults()]
        return [
            sorted(set(peers).difference(*(_affected(peers, groups) for groups in faults)))
            for peers in regions.values()
        ]


def _affected(peers: Sequence[int], groups: Sequence[Sequence[int]]) -> list[int]:
    """Return those of a region's running peers that a fault with these groups affects."""
    side_of = {place: side for side, group in enumerate(groups) for place in group}
    hit = [peer for peer in peers if peer in side_of]
    if len(groups) < 2:
        return hit
    sizes = Counter(side_of[peer] for peer in hit)
    return [peer for peer in hit if 2 * sizes[side_of[peer]] <= len(peers)]


def _lacking(
    core: Gossip, heads: Mapping[str, Head], available: Mapping[str, Head]
) -> dict[str, Head]:
    """Return the `heads` that a core has not reached, unless it has all that is `available`."""
    return {
        owner: head
        for owner, head in heads.items()
        if head_of(core, owner) < min(head, available.get(owner, NO_PART))
    }
