"""Follows the configurations of a Nacos cluster, as its clients do."""

from __future__ import annotations

from hashlib import md5
from urllib.parse import unquote

from gossamer.cli.common.failures import UserError
from gossamer.peers.fronts.nacos.codec import content_type_of, setting_key
from gossamer.peers.runtime.sources import ApiRefusal, ApiStream
from gossamer.peers.system.inputs import Json, query_of

from ._key_copies import ForeignValue, KeyCopies
from ._nacos import WHOLE, NacosServers

_WORD, _LINE = "\x02", "\x01"

Place = tuple[str, str]
"""The data id and the group of a configuration."""


class NacosKeys:
    """Keeps the configurations of a namespace in the mesh, as keys that the front for Nacos has."""

    def __init__(self, servers: NacosServers, copies: KeyCopies) -> None:
        self._servers = servers
        self._copies = copies
        self._tenant = servers.namespace
        self._values: dict[Place, ForeignValue] = {}

    async def copy(self) -> int:
        """Copy all changes since the last call; return how many configurations the mesh has.

        If there is no change, it waits for one for up to 30 s.
        Raises `RegistryUnavailable` and `NoPeer`.
        """
        changed = await self._list() - self._values.keys() or await self._await_changes()
        for place in changed:
            value = await self._read(place)
            if value is None:
                self._values.pop(place, None)
            else:
                self._values[place] = value
        keys = {
            setting_key(self._tenant or "", group, data_id): value
            for (data_id, group), value in self._values.items()
        }

        async def read(key: str) -> ForeignValue:
            if "/cipher-" in key:
                raise UserError("a plugin of Nacos has encrypted it, and peers have no plugins")
            return keys[key]

        # A server that has lost everything is a new one.
        return await self._copies.update(keys, read, is_complete=bool(keys))

    async def _list(self) -> set[Place]:
        """Return all configurations."""
        later = {**WHOLE, "dataId": "", "groupName": "", "namespaceId": self._tenant}
        earlier = {**WHOLE, "dataId": "", "group": "", "tenant": self._tenant, "search": "accurate"}
        answer: Json = await self._servers.ask(
            f"v3/admin/cs/config/list{query_of(later)}", f"v1/cs/configs{query_of(earlier)}"
        )
        listed = answer.get("data", answer)["pageItems"]
        return {(each["dataId"], each.get("groupName") or each["group"]) for each in listed}

    async def _await_changes(self) -> set[Place]:
        """Return the changed configurations as soon as there is one, or nothing after a while."""
        if not self._values:
            return set()
        tenant = [self._tenant] if self._tenant else []
        known = [
            _WORD.join([*place, md5(value.data, usedforsecurity=False).hexdigest(), *tenant])
            for place, value in self._values.items()
        ]
        form = {"Listening-Configs": "".join(each + _LINE for each in known)}
        answer = await self._servers.ask("v1/cs/configs/listener", form=form, read=ApiStream.data)
        lines = unquote(answer.decode()).strip().split(_LINE)
        return {(words[0], words[1]) for words in (each.split(_WORD) for each in lines if each)}

    async def _read(self, place: Place) -> ForeignValue | None:
        """Return the text of a configuration; None if it has just been deleted."""
        data_id, group = place
        query = {"dataId": data_id, "group": group, "tenant": self._tenant}

        async def read(stream: ApiStream) -> ForeignValue | None:
            try:
                data = await stream.data()
            except ApiRefusal as error:
                if error.status != 404:
                    raise
                return None
            return ForeignValue(data, content_type_of(stream.header("Config-Type")))

        return await self._servers.ask(f"v1/cs/configs{query_of(query)}", read=read)
