"""Opens streams to seeds on Windows, where a closed port refuses slowly."""

import errno

import trio

from gossamer.gossip import Address, is_loopback

from ._network import Endpoint, SocketEndpoint
from ._own_host import OwnHost

# In seconds; an open port on loopback accepts at once.
_LOOPBACK_SEED_TIMEOUT = 0.1


async def connect_to_seed(endpoint: Endpoint, to: Address) -> trio.abc.Stream:
    """As `Endpoint.connect`, but a brief silence on loopback counts as a refusal.

    Windows retries a refused connection for 2 s, and a local peer tries 20 ports. Use this only
    to join, which is repeated: elsewhere a refusal is evidence that a member is dead.
    """
    if not (isinstance(endpoint, SocketEndpoint | OwnHost) and is_loopback(to[0])):
        return await endpoint.connect(to)
    with trio.move_on_after(_LOOPBACK_SEED_TIMEOUT):
        return await endpoint.connect(to)
    raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
