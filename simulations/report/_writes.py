"""What became of the writes and the broadcasts of a run."""

from dataclasses import dataclass
from typing import Literal

WriteKind = Literal["key", "permanent instance", "deregistration", "drain"]


@dataclass(frozen=True, slots=True, kw_only=True)
class LostWrite:
    """An acknowledged write that no peer and no disk had at the end."""

    kind: WriteKind
    name: str
    """The key, or SERVICE/ID."""
    peer: str
    """The peer that acknowledged it."""
    at: float
    """0 if it was made before the scenario began."""
    replicated: bool
    """Whether it had reached a second peer."""
    on_disk: bool
    """Whether it had reached a disk."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteTotals:
    """The writes of keys, drains and permanent instances."""

    acknowledged: int
    """Those that were saved before their response; the next five fields are about these."""
    replaced: int
    """Those that a later write replaced."""
    lost: int
    lost_safe: int
    """The same as `lost`."""
    offline: int
    """Those that only a disk had at the end, as that of a stopped peer."""
    losses: list[LostWrite]
    """The first 1,000 lost writes."""
    unsaved: int = 0
    """The other writes, whose clients got the mark `unsaved`, an error, or no response."""
    lost_unsaved: int = 0
    """Those of `unsaved` that were lost."""
    refused: int = 0
    """The writes of keys that a peer refused, since `durable` is set and it has no disk."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BroadcastTotals:
    """Deliveries to the other peers of the sender's region that ran from then until the end."""

    sent: int
    delivered: int
    missed: int
