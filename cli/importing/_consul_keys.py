"""Follows Consul's keys."""

from __future__ import annotations

from base64 import b64decode

from gossamer.peers.fronts.consul.codec import value_type

from ._consul import ConsulAgents
from ._key_copies import ForeignValue, KeyCopies


class ConsulKeys:
    """Keeps the keys of a Consul cluster in the mesh."""

    def __init__(self, agents: ConsulAgents, copies: KeyCopies) -> None:
        self._agents = agents
        self._copies = copies
        # The index of the last answer; 0 after a failure.
        self._version = 0

    async def copy(self) -> int:
        """Copy all changes since the last call; return how many of Consul's keys the mesh has.

        If there is no change, it waits for one for up to 30 s.
        Raises `RegistryUnavailable` and `NoPeer`.
        """
        version, self._version = self._version, 0
        answer = await self._agents.ask("kv/", index=version, recurse="true")
        self._version = version
        # Consul's interface makes folders: keys without a value, with a slash at the end.
        items = {each["Key"]: each for each in answer.document or () if each["Key"][-1:] != "/"}
        versions = {key: item["ModifyIndex"] for key, item in items.items()}

        async def read(key: str) -> ForeignValue:
            data = b64decode(items[key]["Value"] or "")
            return ForeignValue(data, value_type(data, items[key]["Flags"]))

        # After a restart, Consul may have lost keys.
        is_complete = 0 < version <= answer.version
        count = await self._copies.update(versions, read, is_complete=is_complete)
        self._version = answer.version
        return count
