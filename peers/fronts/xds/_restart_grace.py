"""What clients have from before this peer's start.

A peer that restarts without others lists no service until its instances register again, and one
that starts in a partition hears nothing of the services on the other side. If it sent that to its
clients, all their calls would fail. So a client that returns keeps the services that it has, each
until the peer has an instance of it, or is sure that there is none.

What a client says that it has is stored with this client, and changes nothing for the others.
"""

import trio

from gossamer.peers.model import RESTART_GRACE
from gossamer.peers.model.api import Catalog


class RestartGrace:
    """Says whether this peer may lack instances."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self._early_until = trio.current_time() + RESTART_GRACE

    def covers(self, service: str) -> bool:
        """Whether there may be instances of a service although this peer has none."""
        if self.is_sure():
            return False
        catalog = self._catalog
        return not (catalog.knows(service) and any(each.ip for each in catalog.lookup(service)))

    def is_sure(self) -> bool:
        """Whether a service without instances here has none."""
        is_early = trio.current_time() < self._early_until
        return not is_early and not self._catalog.condition().degraded
