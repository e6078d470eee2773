"""For programs that use a peer in another process: `attach`, and HTTP clients."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from gossamer.peers.sdk.client import (
        AccessDenied as AccessDenied,
        AsyncAttachedPeer as AsyncAttachedPeer,
        AsyncClient as AsyncClient,
        AsyncClientBroadcastWatch as AsyncClientBroadcastWatch,
        AsyncClientEventWatch as AsyncClientEventWatch,
        AsyncClientKeyValues as AsyncClientKeyValues,
        AsyncClientKeyWatch as AsyncClientKeyWatch,
        AsyncClientWatch as AsyncClientWatch,
        AttachedBroadcastWatch as AttachedBroadcastWatch,
        AttachedKeyValues as AttachedKeyValues,
        AttachedPeer as AttachedPeer,
        AttachedWatch as AttachedWatch,
        Client as Client,
        ClientBroadcastWatch as ClientBroadcastWatch,
        ClientEventWatch as ClientEventWatch,
        ClientKeyValues as ClientKeyValues,
        ClientKeyWatch as ClientKeyWatch,
        ClientWatch as ClientWatch,
        NoAnswer as NoAnswer,
        Unreachable as Unreachable,
        attach as attach,
    )
else:
    from gossamer.peers.sdk import client as _client

    __all__ = _client.__all__
    __getattr__ = _client.__getattr__

    def __dir__():
        return sorted({*globals(), *__all__})
