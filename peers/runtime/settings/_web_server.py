"""What the web helpers tell a peer beside its configuration; users cannot set it."""

from typing import NamedTuple

from gossamer.gossip import Address


class WebServer(NamedTuple):
    """The server with workers to which a peer belongs; gossip/join/_siblings.py has the rules."""

    number: int
    """The same in all its processes."""
    sibling: Address | None = None
    """Another of its peers, through which to join even if the seeds are down."""
    is_stand_in: bool = False
    """Whether it lacks the server's disk for now; it then refuses writes that must be durable."""
    expects_helper: bool = False
    """Whether a helper is about to register the server at this peer."""
    shares_probes: bool = False
    """Whether another worker may have the port `probes`; this one takes it once it is free."""


NO_SERVER = WebServer(0)
