"""The reasons for which each peer's lookups are degraded."""

from collections.abc import Sequence

from gossamer.gossip import Reason, Signal

Codes = tuple[str, ...]


class PeerReasons:
    """The codes of the reasons of the running peers; a change of their texts alone is none."""

    def __init__(self) -> None:
        self.degraded: dict[int, Codes] = {}
        """The sorted codes of each peer that has any."""
        self.changed = Signal[[int, Codes]]()

    def update(self, peer: int, reasons: Sequence[Reason]) -> bool:
        """Set the reasons of a peer; return whether they have changed."""
        codes = tuple(sorted({reason.code for reason in reasons})) if reasons else ()
        if codes == self.degraded.get(peer, ()):
            return False
        if codes:
            self.degraded[peer] = codes
        else:
            del self.degraded[peer]
        self.changed(peer, codes)
        return True

    def stopped(self, peer: int) -> None:
        """Remove a peer that has ended; that is no change, since it has not recovered."""
        self.degraded.pop(peer, None)
