"""What `attach` returns with `GOSSAMER_OFFLINE`: a handle of the process's lone peer."""

from typing import Any, Self

from gossamer.peers.model import Reason
from gossamer.peers.runtime.settings import PeerConfig
from gossamer.peers.sdk.contrib.server_peer import ProcessPeers, ServerPeer
from gossamer.peers.sdk.embedding import PeerMethods, ThreadedWatch
from gossamer.peers.sdk.embedding.on_asyncio import AsyncioWatch, loop_view


class _OfflineHandle(ServerPeer):
    """Adds what only attached programs have."""

    attached_to = None
    _watch_class: type[Any]

    def reasons_of(self, region: str | None) -> tuple[Reason, ...]:
        return tuple(self.services(region=region).reasons)

    def watch_regions(self) -> Any:
        peer = self._current()
        assert isinstance(peer, PeerMethods)
        return self._watch_class(peer._bridge.call(peer._target.watch_regions), peer._bridge)


class _AsyncOfflineAttachment(_OfflineHandle):
    _watch_class = AsyncioWatch


class OfflineAttachment(_OfflineHandle):
    """Stands in for an `AttachedPeer`; its first use starts the peer."""

    _watch_class = ThreadedWatch

    def __init__(self) -> None:
        self._config = PeerConfig()
        super().__init__(ProcessPeers(self._config))

    def close(self) -> None:
        """Do nothing, since all handles share the peer."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    async def __aenter__(self) -> _AsyncOfflineAttachment:
        peers = ProcessPeers(self._config, loop_view)
        peers.own_namespace = self._peers.own_namespace
        return _AsyncOfflineAttachment(peers)

    async def __aexit__(self, *_: object) -> None:
        pass
