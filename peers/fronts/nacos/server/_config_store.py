"""Nacos' configurations, for HTTP and gRPC, in the key-value store of the mesh."""

from collections.abc import Callable, Iterable, Iterator
from hashlib import md5
from typing import NamedTuple

from gossamer.peers.fronts.nacos.codec import (
    PUBLIC,
    SETTINGS,
    content_type_of,
    setting_key,
    split_key,
    type_of,
)
from gossamer.peers.model import BadInput, Changed, KeyValue, Reason, Unavailable, awaits_keys
from gossamer.peers.model.api import BoundedMap, Expected, KeyListing

from ._change_callbacks import Subscribers

CAS_FAILED = "Cas publish fail, server md5 may have changed."
"""Clients know a lost compare-and-set by this text alone."""
# In seconds; clients wait for three.
_CAS_WITHIN = 2.7
# Texts whose digests are kept: clients ask for thousands at a time.
_DIGESTS = 10_000
_MD5_DIGITS = 32


class NacosConfig(NamedTuple):
    """A configuration."""

    content: str
    md5: str
    type: str
    """Nacos' word, such as `yaml`."""
    modified_ms: int


def read_setting(found: KeyValue) -> NacosConfig:
    """Return the configuration in a key."""
    content = found.value.decode("utf-8", "replace")
    # Clients compare it with that of the text which they received.
    digest = md5(content.encode(), usedforsecurity=False).hexdigest()
    return NacosConfig(content, digest, type_of(found.content_type), round(found.written_at * 1000))


def _check_content(content: str) -> None:
    if not content.strip():
        raise BadInput("content", "content is blank : ")


class ConfigRevision(NamedTuple):
    """An earlier text of a configuration, or one that lost to another writer."""

    setting: NacosConfig
    by: str
    is_deleted: bool
    is_conflict: bool


class ConfigStore:
    """The configurations of the mesh as clients of Nacos see them."""

    def __init__(
        self,
        kv: KeyListing,
        *,
        own: KeyListing | None = None,
        reasons: Callable[[], Iterable[Reason]] = tuple,
    ) -> None:
        """`kv` checks the rights of the present caller; `own` is for work between requests.

        `reasons` returns why the peer's responses are degraded.
        """
        self._reasons = reasons
        self._kv = kv
        self._own = own or kv
        self._digests = BoundedMap[str, str](_DIGESTS)
        self._subscribers = Subscribers[str]()

    def get(self, tenant: str, group: str, data_id: str) -> NacosConfig | None:
        """Return a configuration; None if there is none, or `Unavailable` if it may still come."""
        found = self._kv.get(setting_key(tenant, group, data_id))
        if found is None:
            self._check_complete()
            return None
        return read_setting(found)

    def differs(self, tenant: str, group: str, data_id: str, known: object) -> bool:
        """Whether a client with this md5 must fetch a configuration; raises as `get`."""
        digest = self.digest(tenant, group, data_id)
        if known and not digest:
            self._check_complete()
        return digest != known

    def _check_complete(self) -> None:
        if awaits_keys(self._reasons()):
            raise Unavailable("this peer has not received all configurations yet; try again")

    def digest(self, tenant: str, group: str, data_id: str) -> str:
        """Return the md5 of a configuration; empty if there is none."""
        found = self._kv.get(setting_key(tenant, group, data_id))
        if found is None:
            return ""
        if found.stamp not in self._digests:
            self._digests.keep(found.stamp, read_setting(found).md5)
        return self._digests[found.stamp]

    def names(self, tenant: str) -> Iterator[tuple[str, str]]:
        """Yield the group and the name of each configuration of a namespace; raises as `get`."""
        keys = self._kv.keys(f"{SETTINGS}{tenant or PUBLIC}/")
        if not keys or self._kv._lacks_stored_keys():
            self._check_complete()
        for key in keys:
            place = split_key(key)
            if place is not None:
                yield place[1:]

    def past(self, tenant: str, group: str, data_id: str) -> list[ConfigRevision]:
        """Return the last writes of a configuration, the latest first, and then its conflicts."""
        key = setting_key(tenant, group, data_id)
        writes = [(each, False) for each in self._kv.history(key)]
        lost = [(each, True) for each in self._kv.conflicts(key) if each.key == key]
        return [
            ConfigRevision(read_setting(each), each.by, each.is_deleted, is_conflict)
            for each, is_conflict in writes + lost
        ]

    def publish(
        self,
        tenant: str,
        group: str,
        data_id: str,
        content: str,
        *,
        type: str = "",
    ) -> None:
        """Write a configuration; raises `BadInput`, and the errors of the key-value store."""
        _check_content(content)
        key = setting_key(tenant, group, data_id)
        self._kv.put(key, content, content_type=content_type_of(type))

    async def publish_if(
        self, tenant: str, group: str, data_id: str, content: str, *, type: str, cas_md5: str
    ) -> bool:
        """As `publish`, unless there is a text with another md5; return whether it was written.

        As in Nacos, any `cas_md5` creates a configuration; Dubbo sends "0" for that.
        """
        _check_content(content)

        def matches(found: KeyValue) -> bool:
            return read_setting(found).md5 == cas_md5

        expected = Expected(matches if len(cas_md5) == _MD5_DIGITS else None, or_missing=True)
        key, kind = setting_key(tenant, group, data_id), content_type_of(type)
        try:
            await self._kv.change_if(key, content, expected, within=_CAS_WITHIN, content_type=kind)
        except Changed:
            return False
        return True

    def remove(self, tenant: str, group: str, data_id: str) -> None:
        """Remove a configuration, if there is one."""
        self._kv.delete(setting_key(tenant, group, data_id))

    def subscribe(
        self, tenant: str, group: str, data_id: str, changed: Callable[[], None]
    ) -> Callable[[], None]:
        """Call `changed` after each change of a configuration; the result ends that."""
        return self._subscribers.add(setting_key(tenant, group, data_id), changed)

    async def follow(self) -> None:
        """Tell subscribers of changes, until cancelled."""
        async for found in self._own.watch(SETTINGS):
            self._subscribers.tell(found.key)
