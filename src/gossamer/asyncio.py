"""For programs on asyncio: `async with gossamer.asyncio.open_peer(config) as peer`."""

from gossamer._loading import without_collections

with without_collections():
    from gossamer.peers.sdk.embedding.on_asyncio import (
        AsyncioBroadcastWatch as AsyncioBroadcastWatch,
        AsyncioEventWatch as AsyncioEventWatch,
        AsyncioPeer as AsyncioPeer,
        AsyncioWatch as AsyncioWatch,
        open_peer as open_peer,
    )
