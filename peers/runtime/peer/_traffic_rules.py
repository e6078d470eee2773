"""The traffic rules of all services, as the key-value store has them now."""

from __future__ import annotations

from typing import TYPE_CHECKING

from gossamer.peers.model import TRAFFIC_KEYS, BadInput, Traffic
from gossamer.peers.system.log import logger

if TYPE_CHECKING:
    from gossamer.peers.state.kv import KeyValueStore


class TrafficRules(dict[str, Traffic]):
    """By service; any thread may read.

    A service whose rules were undone has an entry without rules.
    """

    def __init__(self, peer: str) -> None:
        super().__init__()
        self._peer = peer

    def follow(self, store: KeyValueStore) -> None:
        """Follow a store from its first key on."""

        def read(key: str) -> None:
            service, found = key.removeprefix(TRAFFIC_KEYS), store.get(key)
            if found is None:
                self.pop(service, None)
            else:
                self[service] = self._read(key, found.value)

        store.subscribe(TRAFFIC_KEYS, read)

    def _read(self, key: str, value: bytes) -> Traffic:
        try:
            return Traffic.read(value)
        except BadInput as error:
            # All peers do the same, also one that has not seen the rules before.
            extra = {"peer": self._peer, "about": key, "topic": "traffic"}
            logger.warning("the key %s has no effect: %s", key, error, extra=extra)
            return Traffic()
