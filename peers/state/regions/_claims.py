"""Which bridge may use a region's name. Pure; bridge.py keeps the claims and acts on them.

The first claim wins, in two contests: among the names that the bridges of one mesh were given, and
among the meshes that use one name. A bridge that loses either is refused: it exports and imports
nothing, and says why. It takes the name when its rival has been gone for `_FREE_AFTER` seconds.
"""

from collections.abc import Mapping, Sequence
from math import inf
from typing import NamedTuple

from gossamer.gossip import Reason, Status, compose, format_address, the_command

from ._format import BridgeState
from ._imports import Exporter

CONFLICT = "region-conflict"
_FREE_AFTER = 20.0
# A forgotten --join makes two meshes of one region; a new name would hide that mistake.
_TWO_MESHES = compose(
    "if both are one region, connect them with '",
    the_command("join"),
    "' and correct --join; else give each mesh its own --region",
)


class Claim(NamedTuple):
    """This bridge's position in one contest."""

    since: int = 0
    """The timestamp of its claim; 0 if it has none."""
    refusal: Reason | None = None
    free_at: float = -inf
    is_undecided: bool = False


class Rival(NamedTuple):
    """The earliest competing claim."""

    since: int
    wins_tie: bool
    refusal: Reason


class Contest(NamedTuple):
    """The claims of the other bridges."""

    allies: Sequence[int]
    """The timestamps of those that claim the same as this bridge."""
    rival: Rival | None
    latest: int
    """The highest timestamp of any claim."""
    has_unheard_rival: bool = False
    """A rival is listed as alive, but may be a previous run of this region that has died."""


def decide(claim: Claim, contest: Contest, time: int, now: float) -> Claim:
    """Return this bridge's next position; `time` is the mesh's."""
    since = min(filter(None, (claim.since, *contest.allies)), default=0)
    if (rival := contest.rival) is not None:
        rival_is_first = rival.since < since or (rival.since == since and rival.wins_tie)
        if rival_is_first or not since:
            return Claim(refusal=rival.refusal, free_at=now + _FREE_AFTER)
    if since:
        return Claim(since)
    if contest.has_unheard_rival and claim.refusal is None:
        return Claim(is_undecided=True)
    if now < claim.free_at:
        return claim
    return Claim(max(time, contest.latest + 1))  # after all known claims, whatever the clocks say


def name_contest(me: str, region: str, siblings: Mapping[str, BridgeState]) -> Contest:
    """Return the claims of the live bridges of this mesh."""
    claims = [(state.since, state.region, name) for name, state in siblings.items() if state.since]
    rival = None
    if rivals := [(since, other, name) for since, other, name in claims if other != region]:
        since, other, name = min(rivals)
        text = (
            f"bridge {me} is refused: it names its region {region}, but"
            f" {name} of the same mesh was first with {other}; give both the same --region"
        )
        rival = Rival(since, other < region, Reason(CONFLICT, text))
    allies = [since for since, other, _ in claims if other == region]
    return Contest(allies, rival, max((since for since, _, _ in claims), default=0))


def mesh_contest(
    me: str, region: str, mesh_ids: tuple[int, ...], exporters: Sequence[Exporter]
) -> Contest:
    """Return the claims to `region` in the mesh of all bridges."""
    allies, rival, has_unheard_rival = [], None, False
    latest_first = sorted(
        exporters, key=lambda bridge: (bridge.header.since, bridge.header.mesh_ids), reverse=True
    )
    for header, member, is_current in latest_first:
        if header.region != region or not header.since:
            continue
        if not {*mesh_ids}.isdisjoint(header.mesh_ids):
            allies.append(header.since)
        elif not is_current or member.status is Status.LEFT or member.definite:
            continue
        elif member.heard == -inf:
            has_unheard_rival |= member.status.living
        else:  # it ran at the same time as this process, so it counts even if it is cut off now
            text = compose(
                f"bridge {me} is refused: another mesh, with the bridge {header.peer} at"
                f" {format_address(member.address)}, was first with the name {region}; ",
                _TWO_MESHES,
            )
            rival = Rival(header.since, header.mesh_ids < mesh_ids, Reason(CONFLICT, text))
    latest = latest_first[0].header.since if exporters else 0
    return Contest(allies, rival, latest, has_unheard_rival)
