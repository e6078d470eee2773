"""What a peer without a key does when a peer of its cluster calls from another host.

It logs the cause and the fix, and `info` lists the refusal. Shortly after its start, it is probably
a seed of that peer's mesh, and its empty registry would take the instances from its callers. So it
then counts as not joined, unless it has other seeds, or has met a peer of its own host.
"""

from collections.abc import Callable
from contextlib import suppress

from gossamer.gossip import FOUND_WITHIN, Gossip, compose
from gossamer.peers.model import Unavailable
from gossamer.peers.runtime.network import Endpoint, Network, OwnHost, SocketNetwork
from gossamer.peers.runtime.settings import GIVE_KEY, KEY_REMEDIES, PeerConfig, stays_on_host
from gossamer.peers.system.log import logger

from ._lifecycle import Lifecycle

# In seconds. The margin is for lost pings, and for meshes that probe less often.
_SOUGHT_FOR = 5 * FOUND_WITHIN
_CAUSE = "this peer has no key, so it admits only its own host: "


def admitting(
    config: PeerConfig,
    network: Network,
    endpoint: Endpoint,
    gossip: Gossip,
    life: Callable[[], Lifecycle],
) -> Endpoint:
    """Return the endpoint, restricted to this host unless the peer may gossip with all hosts."""
    if not (isinstance(network, SocketNetwork) and stays_on_host(config)):
        return endpoint

    def called(host: str, encrypts: bool) -> None:
        why = compose(_CAUSE, GIVE_KEY if encrypts else KEY_REMEDIES)
        refusals = life().supervisor.refusals
        refusals.remember("gossip", "join", "no key", why, caller=host)
        if refusals.is_due("gossip", host):
            extra = {"peer": gossip.name, "event": "Refused", "about": host}
            logger.warning("%s", compose(f"refused a peer at {host}: ", why), extra=extra)
        if life().uptime < _SOUGHT_FOR:
            with suppress(Unavailable), life().acting(publishes=False) as now:  # it may be leaving
                gossip.shut_out(compose(f"a peer at {host} looks for it, but ", why), now)

    return OwnHost(endpoint, gossip, network.addresses, called)
