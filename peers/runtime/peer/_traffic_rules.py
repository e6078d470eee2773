"""The traffic rules of all services, as the key-value store has them now."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from gossamer.peers.model import FAILOVER_KEYS, RULE_KEYS, BadInput, Traffic, ruled_service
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
            service, found = ruled_service(key), store.get(key)
            if all(store.get(each + service) is None for each in RULE_KEYS):
                self.pop(service, None)
                return
            rules = Traffic() if found is None else self._read(key, found.value)
            before = self.get(service) or Traffic()
            if key.startswith(FAILOVER_KEYS):
                self[service] = replace(before, failover=rules.failover)
            else:
                self[service] = replace(rules, failover=before.failover)

        for prefix in RULE_KEYS:
            store.subscribe(prefix, read)

    def _read(self, key: str, value: bytes) -> Traffic:
        try:
            return Traffic.read(value, key=key)
        except BadInput as error:
            # All peers do the same, also one that has not seen the rules before.
            extra = {"peer": self._peer, "about": key, "topic": "traffic"}
            logger.warning("the key %s has no effect: %s", key, error, extra=extra)
            return Traffic()
