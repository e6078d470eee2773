"""How clients and web helpers notice a peer of a test mesh, whose host has no real sockets."""

from typing import Any, Protocol


class SimulatedHost(Protocol):
    """What `gossamer.testing` offers to the programs on one of its hosts."""

    def make_listing(self, *args: Any) -> Any:
        """Return the listing for a web helper, with the arguments of `Listing`."""

    def simulates(self, address: str) -> bool:
        """Return whether connections to an instance's address stay in memory."""

    def route(self, transport: object, instance_address: str | None = None) -> None:
        """Make an httpx transport reach the mesh's hosts, and an instance, in memory."""


def simulated_host(handle: Any) -> SimulatedHost | None:
    """Return the host of a peer if it is in a test mesh."""
    peer = handle._table_owner() if hasattr(type(handle), "_table_owner") else handle
    # Not `getattr`: the handle of a web helper would start a peer.
    network = getattr(peer, "__dict__", {}).get("_network")
    host: SimulatedHost | None = getattr(network, "programs", None)
    return host
