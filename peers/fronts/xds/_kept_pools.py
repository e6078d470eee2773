"""The endpoints that a returning client keeps, without those that this peer saw end.

xDS cannot remove one endpoint: a response replaces the pool, whose other endpoints this peer may
never have heard of. All that a client returns is a version. So a version of endpoints carries them,
compressed, after a `~`. What a client returns is sent to no other client.
"""

import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Iterable, Mapping
from contextlib import closing
from functools import lru_cache
from typing import Any, Final

import trio
from google.protobuf.message import DecodeError

from gossamer.peers.model import FAILOVER, Instance, format_address, split_name
from gossamer.peers.model.api import Catalog
from gossamer.peers.model.removals import Removals, is_drained
from gossamer.peers.system.http import Pacer

from ._encoding import Resource, pack
from ._messages import ClusterLoadAssignment

# A client returns all its versions in one request. Larger pools are not carried, and stay whole.
_MAX_CHARACTERS: Final = 1024
_MAX_BYTES: Final = 8192
_MAX_POOLS: Final = 32
_LENGTH_BYTES: Final = 2


def with_pools(version: str, pools: Mapping[str, Resource]) -> str:
    """Return a version that carries the endpoints of some clusters, if they fit."""
    if not 0 < len(pools) <= _MAX_POOLS:
        return version
    if sum(_LENGTH_BYTES + pool.size for pool in pools.values()) > _MAX_BYTES:
        return version
    return version + _suffix(tuple(pools[name].packed.value for name in sorted(pools)))


@lru_cache(maxsize=256)  # a change goes to many clients
def _suffix(messages: tuple[bytes, ...]) -> str:
    framed = b"".join(len(message).to_bytes(_LENGTH_BYTES) + message for message in messages)
    text = urlsafe_b64encode(zlib.compress(framed)).decode()
    return f"~{text}" if len(text) <= _MAX_CHARACTERS else ""


def without_pools(version: str) -> str:
    """Return the part of a version that identifies the content."""
    return version.partition("~")[0]


def pools_in(version: str) -> dict[str, Resource]:
    """Return the endpoints that a version carries, by cluster; none if it has another format."""
    text = version.partition("~")[2][:_MAX_CHARACTERS]
    pools: dict[str, Resource] = {}
    decompressor = zlib.decompressobj()
    try:
        framed = decompressor.decompress(urlsafe_b64decode(text), _MAX_BYTES)
        for _ in range(_MAX_POOLS):
            if not framed:
                break
            end = _LENGTH_BYTES + int.from_bytes(framed[:_LENGTH_BYTES])
            assignment = ClusterLoadAssignment.FromString(framed[_LENGTH_BYTES:end])
            pools[assignment.cluster_name] = pack(assignment)
            framed = framed[end:]
    except ValueError, zlib.error, DecodeError:
        return {}
    return pools if decompressor.eof else {}


class KeptPools:
    """Reads this peer's history for the ends of instances."""

    def __init__(self, catalog: Catalog, since: str | None) -> None:
        """Only events after the one with the id `since` count."""
        self._catalog = catalog
        self._cursor = since
        self._removals = Removals()
        self._reading = trio.Lock()
        self._recently_ended: dict[str, dict[str, list[Instance]]] = {}

    async def prune(self, service: str, pool: Resource, pace: Pacer, *, is_early: bool) -> Resource:
        """Return a pool without the endpoints that have certainly ended."""
        await self._read_history(pace)
        # Events lack named ports and resolved addresses, so whole instances decide where possible.
        verdicts: dict[str, bool] = {}
        for instance in self._ended_instances(service):
            is_over = self._removals.has_ended(instance, is_early=is_early)
            verdicts |= dict.fromkeys(_addresses(instance), is_over)
        if self._catalog.knows(service, region=FAILOVER):
            for instance in self._catalog.lookup(service, all=True, region=FAILOVER):
                verdicts |= dict.fromkeys(_addresses(instance), is_drained(instance))

        def has_ended(address: str) -> bool:
            if address in verdicts:
                return verdicts[address]
            return self._removals.has_ended_at(service, address, is_early=is_early)

        return _without(pool, has_ended)

    async def _read_history(self, pace: Pacer) -> None:
        async with self._reading:
            with closing(self._catalog.watch_events(since=self._cursor)) as history:
                for event in iter(history.take, None):
                    if event.kind == "missed":  # what has ended may have returned
                        self._removals = Removals()
                    if event.change == "ended":
                        self._recently_ended.clear()
                    self._removals.note(event)
                    self._cursor = event.id
                    await pace.step()

    def _ended_instances(self, service: str) -> Iterable[Instance]:
        namespace, _ = split_name(service)
        if namespace not in self._recently_ended:
            for _ended_at, instance in self._catalog.ended(namespace):
                by_service = self._recently_ended.setdefault(namespace, {})
                by_service.setdefault(instance.service, []).append(instance)
        return self._recently_ended.get(namespace, {}).get(service, ())


def _addresses(instance: Instance) -> list[str]:
    host = instance.ip or instance.address
    return [format_address((host, port)) for port in (instance.port, *instance.ports.values())]


def _without(pool: Resource, has_ended: Callable[[str], bool]) -> Resource:
    before: Any = ClusterLoadAssignment.FromString(pool.packed.value)
    after: Any = ClusterLoadAssignment(cluster_name=before.cluster_name)
    # Clients refuse priorities with a gap.
    priorities: dict[int, int] = {}
    for group in before.endpoints:
        remaining = [entry for entry in group.lb_endpoints if not has_ended(_address_of(entry))]
        if not remaining:
            continue
        weight = sum(entry.load_balancing_weight.value for entry in remaining)
        after.endpoints.add(
            locality=group.locality,
            lb_endpoints=remaining,
            priority=priorities.setdefault(group.priority, len(priorities)),
            load_balancing_weight={"value": min(weight, group.load_balancing_weight.value)},
        )
    return pool if after == before else pack(after)


def _address_of(entry: Any) -> str:
    address = entry.endpoint.address.socket_address
    return format_address((address.address, address.port_value))
