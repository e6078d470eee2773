"""What operators change with `PUT` and `PATCH`: it stays on top of all later registrations.

An edit belongs to an address, a port and a cluster. It may have a weight, pairs of metadata, and
`enabled`. It is kept in a key, since an instance ends with each connection of its client, and
until a minute after the last such instance, as in Nacos.

- Each registration gets the edit before it is stored, so all interfaces show the same values.
  The key remembers the client's own pairs that the edit hides.
- A disabled instance has an override. If an operator clears that, the edit disables it no more.
- Any other override would end with the connection too: the key keeps it for the next registration.
- An instance carries the version of its edit. One that was registered where the key was unknown
  gets the edit with the next sweep.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, lru_cache
from math import inf
from types import NoneType

from gossamer.peers.fronts.nacos.codec import Endpoint, edit_version, endpoint_of, with_edit
from gossamer.peers.model import (
    BadInput,
    GossamerError,
    Instance,
    NotFound,
    Registration,
    TooLarge,
    own_override,
)
from gossamer.peers.model.api import Catalog, KeyValueAccess
from gossamer.peers.system.http import current_caller

from ._naming import store_instance
from ._service_keys import Document, ServiceKeys

# In seconds.
_KEPT_FOR = 60.0
_REASON = "disabled through Nacos"
_FIELDS = {
    "version": (int,),
    "enabled": (bool, NoneType),
    "weight": (int, float, NoneType),
    "metadata": (dict,),
    "hidden": (dict,),
}
_NO_EDIT: Document = {"version": 0, "enabled": None, "weight": None, "metadata": {}, "hidden": {}}

Pairs = Mapping[str, str]


class InstanceEdits:
    """The edits of all instances."""

    def __init__(self, catalog: Catalog, own: Catalog, kv: KeyValueAccess) -> None:
        """`catalog` checks the rights of the present caller; `own` and `kv` are the peer's."""
        self._catalog = catalog
        self._own = own
        self._keys = ServiceKeys(own, kv, "instances", _FIELDS, _KEPT_FOR)
        # Disabled instances without an override, in the present sweep.
        self._cleared: set[tuple[str, str]] = set()

    def register(self, catalog: Catalog, wanted: Registration) -> Instance:
        """Store a registration of a client, with its edit."""
        edit = self._keys.get(wanted.full_name, str(endpoint_of(wanted)))
        if edit is None:
            return store_instance(catalog, wanted)
        own = wanted.metadata or {}
        try:
            found = store_instance(catalog, _edited(wanted, own, edit))
        except BadInput, TooLarge:  # the pairs of both may be too many; the client's count more
            found = store_instance(catalog, _edited(wanted, own, {**edit, "metadata": {}}))
        self._note(edit, own)
        return _drained(catalog, self._overridden(found, edit), edit)

    def keep_override(self, ended: Instance) -> None:
        """Keep the override of an instance that has ended with its connection."""
        was, subject = own_override(ended), str(endpoint_of(ended))
        if was is None or was.reason == _REASON:
            return
        edit = self._keys.get(ended.service, subject) or _NO_EDIT
        kept = {"status": was.status, "reason": was.reason, "by": was.by, "until": was.expires_at}
        self._keys.put({**edit, "service": ended.service, "subject": subject, "override": kept})

    def instances(self, service: str) -> dict[Endpoint, list[str]]:
        """Return the ids of the instances of a service, from whichever interface."""
        found: dict[Endpoint, list[str]] = {}
        for each in self._own.lookup(service, all=True, portless=True):
            found.setdefault(endpoint_of(each), []).append(each.id)
        return found

    def change(
        self,
        service: str,
        endpoint: Endpoint,
        ids: Sequence[str],
        *,
        metadata: Callable[[Pairs], Pairs],
        weight: float | None = None,
        enabled: bool | None = None,
        clears: bool = False,
    ) -> None:
        """Change an edit and its instances; None keeps a value.

        `metadata` returns the new pairs of the edit for its present ones. With `clears`, overrides
        from other interfaces end too. Raises the errors of `register_or_replace` and `kv.put`.
        """
        before = self._keys.get(service, str(endpoint)) or _NO_EDIT
        edit = {
            "service": service,
            "subject": str(endpoint),
            "version": max(round(self._own.condition().time * 1000), before["version"] + 1),
            "enabled": before["enabled"] if enabled is None else enabled,
            "weight": before["weight"] if weight is None else weight,
            "metadata": dict(metadata(before["metadata"])),
            "hidden": {},
        }
        for found in self._find(service, ids):
            own = _own_pairs(found, before)
            edit["hidden"] = _hidden(edit, own)
            changed = self._apply(self._catalog, found, own, edit)
            if enabled is False or (before["enabled"] is False and edit_version(found) == 0):
                _drained(self._catalog, changed, edit)
            elif enabled and changed.override and (clears or before["enabled"] is False):
                self._catalog.clear_status(service, found.id)
        self._keys.put(edit)
        current_caller().record("edit_instance", f"edited {endpoint} of {service}", service=service)

    async def follow(self) -> None:
        """Keep edits and instances in step, until cancelled."""
        await self._keys.sweep(self._begin_sweep)

    def _begin_sweep(self) -> Callable[[Document], bool]:
        cleared, self._cleared = self._cleared, set()

        @lru_cache(maxsize=1)
        def ids_of(service: str) -> dict[str, list[str]]:
            return {str(endpoint): ids for endpoint, ids in self.instances(service).items()}

        @cache
        def owned() -> set[tuple[str, str]]:
            return {(each.service, each.id) for each in self._own.own("nacos")}

        def visit(edit: Document) -> bool:
            found = self._find(edit["service"], ids_of(edit["service"]).get(edit["subject"], ()))
            for each in (each for each in found if each.source == "nacos"):
                version, place = edit_version(each) or 0, (each.service, each.id)
                if version < edit["version"]:
                    own = _own_pairs(each, edit)
                    changed = self._apply(self._own, each, own, edit)
                    _drained(self._own, self._overridden(changed, edit), edit)
                    self._note(edit, own)
                elif "override" in edit and place in owned():
                    self._note(edit, _own_pairs(self._overridden(each, edit), edit))
                elif edit["enabled"] is False and own_override(each) is None:
                    # Only the owner writes, and only if no override was on its way.
                    self._cleared.add(place)
                    if version == edit["version"] and place in cleared and place in owned():
                        self._keys.put({**edit, "enabled": None})
            return bool(found)

        return visit

    def _find(self, service: str, ids: Sequence[str]) -> list[Instance]:
        found = []
        for each in ids:
            with suppress(NotFound):
                found.append(self._own.find(service, each))
        return found

    def _apply(self, catalog: Catalog, found: Instance, own: Pairs, edit: Document) -> Instance:
        same = replace(found.change(), foreign=found.foreign)
        wanted = _edited(same, own, edit)
        return found if wanted == same else catalog.register_or_replace(wanted)[0]

    def _overridden(self, found: Instance, edit: Document) -> Instance:
        """Return an instance with the override that it had before its connection ended."""
        was, now = edit.get("override"), self._own.condition().time
        with suppress(GossamerError, LookupError, TypeError):  # the key may be damaged
            if was and own_override(found) is None and (was["until"] or inf) > now:
                left = was["until"] and was["until"] - now
                said = {"reason": was["reason"], "by": was["by"], "expires": left}
                return self._own.set_status(found.service, found.id, was["status"], **said)
        return found

    def _note(self, edit: Document, own: Pairs) -> None:
        """Note that an instance with these pairs has got an edit."""
        noted = {**edit, "hidden": _hidden(edit, own)}
        noted.pop("override", None)
        if noted != edit:
            with suppress(GossamerError):  # the registration is made, and counts more
                self._keys.put(noted)


def _edited(wanted: Registration, own: Pairs, edit: Document) -> Registration:
    if edit["enabled"] and wanted.status == "OUT_OF_SERVICE":
        wanted = replace(wanted, status="UP")
    return with_edit(wanted, edit["version"], edit["weight"], {**own, **edit["metadata"]})


def _drained(catalog: Catalog, found: Instance, edit: Document) -> Instance:
    """Return an instance with an override, if its edit disables it."""
    override = own_override(found)
    if edit["enabled"] is not False or (override and override.reason == _REASON):
        return found
    return catalog.set_status(found.service, found.id, "OUT_OF_SERVICE", reason=_REASON)


def _hidden(edit: Document, own: Pairs) -> dict[str, str]:
    return {name: own[name] for name in edit["metadata"] if name in own}


def _own_pairs(found: Instance, edit: Document) -> Pairs:
    """Return the metadata of an instance without those of its edit."""
    if edit_version(found) == 0:
        return found.metadata
    kept = {name: text for name, text in found.metadata.items() if name not in edit["metadata"]}
    return {**kept, **edit["hidden"]}
