"""What an owner does with its record when other peers have written about the same instance.

This is the pure decision; _reconcile.py gathers the facts and carries it out.
"""

from enum import Enum, auto
from typing import NamedTuple

from gossamer.gossip import STAMP_LIMIT
from gossamer.peers.state.records import Record, is_same_registration
from gossamer.peers.state.registry.entries import RemoteOp
from gossamer.peers.state.registry.ownership import Provenance


class Facts(NamedTuple):
    """What the owner knows. A *twin* is another owner's record with the same stamp and values."""

    mine: Record
    provenance: Provenance
    heartbeat_ms: int = 0
    """The mesh's time of the last heartbeat here."""
    removal: RemoteOp | None = None
    """The latest removal that ends the record."""
    process_ended: bool = False
    """The record is an edit of an instance that its original owner no longer has."""
    superseded_by: tuple[int, ...] = ()
    """The stamps of a later report, a later registration with other values, and a tombstone."""
    is_standby: bool = False
    """A live owner has a record that wins over this one."""
    has_live_twin: bool = False
    has_withdrawn_twin: bool = False
    is_tombstoned: bool = False
    has_heartbeat: bool = False
    """This process has received a heartbeat; otherwise `heartbeat_ms` is an estimate."""


class Action(Enum):
    """What the owner does."""

    REPUBLISH = auto()
    """The service registered here again after the other peer's change: publish that stamp."""
    SURVIVE_EXPIRY = auto()
    """The lease expired at another owner, but not here: continue it with its last values."""
    OBEY_REMOVAL = auto()
    END_WITH_PROCESS = auto()
    BREAK_TIE = auto()
    """Take the next stamp, or a twin's tombstone would end this record after a restart."""
    MERGE = auto()
    """Adopt later values, reports and overrides."""


def decide(facts: Facts) -> Action:
    """Return the action for an own record."""
    repeated = facts.provenance.repeated
    if facts.removal is not None:
        if repeated > facts.removal.stamp:
            return Action.REPUBLISH
        return Action.SURVIVE_EXPIRY if _survives(facts, facts.removal) else Action.OBEY_REMOVAL
    if facts.process_ended:
        return Action.END_WITH_PROCESS
    if any(stamp < repeated for stamp in facts.superseded_by):
        return Action.REPUBLISH
    return Action.BREAK_TIE if _must_break_tie(facts) else Action.MERGE


def _survives(facts: Facts, removal: RemoteOp) -> bool:
    if removal.lapsed_ms is None:
        return False  # a deregistration
    if not facts.mine.leased:
        return True
    if facts.heartbeat_ms <= removal.lapsed_ms:
        return False
    if not facts.provenance.may_be_outdated(facts.mine.stamp):
        return True
    # Without the current values, it is better that the service gets `NotFound` and registers them.
    has_values = removal.expired is not None or is_same_registration(
        removal.stamp, facts.mine.stamp
    )
    return has_values and facts.has_heartbeat


def _must_break_tie(facts: Facts) -> bool:
    mine, provenance = facts.mine, facts.provenance
    if facts.is_standby or not mine.leased:
        return False
    if mine.stamp >= STAMP_LIMIT or mine.stamp == provenance.copied:
        return False
    if mine.stamp == provenance.resumed and not facts.has_heartbeat:
        return False
    if facts.has_withdrawn_twin:
        # A record from this peer's previous run may be the very one that was withdrawn.
        return not facts.is_tombstoned or provenance.taken_from is not None
    return facts.has_live_twin
