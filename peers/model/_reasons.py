"""What each reason of a degraded response means for the code that acts on it.

Ask for an effect, as in `has_effect(lookup.reasons, Effect.MAYBE_PARTITIONED)`, and keep no set of
codes elsewhere. A new reason needs a row in `EFFECTS`. An unknown code, from a peer of a later
version, means only "degraded".
"""

from collections.abc import Iterable
from enum import Flag, auto

from gossamer.gossip import Reason

KEYS_ON_DISK = "keys-on-disk"
"""The code of the reason that a peer may lack keys which only a disk has, its own or another."""


class Effect(Flag):
    """What a reason says about a peer. A combination matches if any of its members does."""

    NONE = 0
    NOT_JOINED = auto()
    """The peer has not loaded the state of its mesh."""
    FROM_DISK = auto()
    """It serves data from its disk that no live peer has confirmed."""
    ALONE = auto()
    """It founded a mesh, but its seeds may lead to another one."""
    MAYBE_PARTITIONED = auto()
    """Members that it cannot reach may be alive and accept writes."""
    BACKLOG = auto()
    """It has received records that it does not show yet."""
    UNFETCHED = auto()
    """It knows of records that it cannot fetch."""
    PAUSED = auto()
    """Its process was blocked, and has not read its sockets since."""
    KEYS_INCOMPLETE = auto()
    """A key that it lacks may exist, and is about to arrive."""
    LOCAL = auto()
    """The fault is in its own process, so it says nothing about data that a client has cached."""
    OTHER_REGION = auto()
    """The fault concerns only data from other regions."""

    UNCONFIRMED = NOT_JOINED | FROM_DISK
    """Its data is not yet that of the running mesh."""
    WITHOUT_MESH = UNCONFIRMED | ALONE
    """It must not speak for its mesh, as a bridge does."""
    BEHIND = BACKLOG | UNFETCHED
    """It does not show all records that it knows of."""
    SERVICES_INCOMPLETE = MAYBE_PARTITIONED | BEHIND | PAUSED
    """Although it is ready, a service that it lacks may exist."""
    DISCONNECTED = FROM_DISK | ALONE | MAYBE_PARTITIONED | UNFETCHED
    """Many records may arrive at once when the reason ends."""


EFFECTS = {
    "not-joined": Effect.NOT_JOINED,
    "clock": Effect.NOT_JOINED,
    "from-disk": Effect.FROM_DISK,
    "alone": Effect.ALONE,
    "isolated": Effect.MAYBE_PARTITIONED,
    "loss": Effect.MAYBE_PARTITIONED,
    "catching-up": Effect.BACKLOG | Effect.KEYS_INCOMPLETE,
    "missing-part": Effect.UNFETCHED,
    KEYS_ON_DISK: Effect.KEYS_INCOMPLETE,
    "stalled": Effect.LOCAL | Effect.PAUSED,
    "overloaded": Effect.LOCAL,
    "disk": Effect.LOCAL,
    "region-conflict": Effect.OTHER_REGION,
    "region-differs": Effect.OTHER_REGION,
    "region-lost": Effect.OTHER_REGION,
    "region-partial": Effect.OTHER_REGION,
    "region-stale": Effect.OTHER_REGION,
    "region-unknown": Effect.OTHER_REGION,
    "bridge-path": Effect.OTHER_REGION,
    "bridge-settings": Effect.OTHER_REGION,
    "no-bridge": Effect.OTHER_REGION,
    "conflict": Effect.NONE,
    "degraded": Effect.NONE,
    "detached": Effect.NONE,
    "forked": Effect.NONE,
    "keys-without-room": Effect.NONE,
    "path": Effect.NONE,
    "set-aside": Effect.NONE,
    "source-stale": Effect.NONE,
    "stopped": Effect.NONE,
    "unreachable": Effect.NONE,
    "unverified": Effect.NONE,
}


def effects_of(codes: Iterable[str]) -> Effect:
    """Return the combined effects of reason codes."""
    effects = Effect.NONE
    for code in codes:
        effects |= EFFECTS.get(code, Effect.NONE)
    return effects


def with_effect(reasons: Iterable[Reason], effect: Effect) -> tuple[Reason, ...]:
    """Return the reasons that have an effect."""
    return tuple([reason for reason in reasons if effects_of([reason.code]) & effect])


def without_effect(reasons: Iterable[Reason], effect: Effect) -> tuple[Reason, ...]:
    """Return the reasons that do not have an effect."""
    return tuple([reason for reason in reasons if not effects_of([reason.code]) & effect])


def awaits_keys(reasons: Iterable[Reason]) -> bool:
    """Return whether clients that see no marks must get an error for a missing key.

    They would take "missing" for a deletion. `catching-up` does not count: new seeds and busy
    peers have it, and programs that read optional keys would fail.
    """
    return any(reason.code == KEYS_ON_DISK for reason in reasons)


def has_effect(reasons: Iterable[Reason], effect: Effect) -> bool:
    """Return whether any of the reasons has an effect."""
    return any(EFFECTS.get(reason.code, Effect.NONE) & effect for reason in reasons)


def is_starting(codes: Iterable[str]) -> bool:
    """Return whether a peer shows neither its mesh nor its disk yet, so clients fail over."""
    effects = effects_of(codes)
    shows_disk = Effect.FROM_DISK in effects and Effect.BACKLOG not in effects
    return Effect.NOT_JOINED in effects and not shows_disk
