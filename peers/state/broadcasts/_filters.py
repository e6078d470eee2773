"""The filters of Consul's events: each peer decides on arrival whether a broadcast is for it.

As at an agent, the pattern for services is searched in the ids that Consul's clients gave them, and
one for tags in the tags of the same service. A service of another interface has its name instead.
Only those count that `/v1/agent/services` lists, in any status.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from gossamer.peers.model import IMPORT, BadInput, Instance, NotFound
from gossamer.peers.model.patterns import Patterns, Search
from gossamer.peers.state.registry import Registry

from ._format import FILTER_BYTES

# For one broadcast; they take up to 50 ms.
_STEPS_MOST = 10_000_000
_MARK = "consul"


class Filters:
    """The patterns for nodes, services and tags; an empty one allows all."""

    def __init__(self, texts: Sequence[str]) -> None:
        """Raises `BadInput`, or `Unavailable` if this peer lacks a package for them."""
        whole = "".join(texts)
        if len(texts) != 3 or len(whole.encode()) > FILTER_BYTES or "\n" in whole:
            raise BadInput("filter", f"the filters may have {FILTER_BYTES} bytes, in one line")
        if texts[2] and not texts[1]:
            raise BadInput("tag", "Cannot provide tag filter without service filter")
        patterns = Patterns("the filters", _STEPS_MOST)
        self._node, self._service, self._tag = (patterns.compile(x) if x else None for x in texts)

    def allow(self, peer: str, registry: Registry | None) -> bool:
        """Whether they mean this peer; raises as the constructor."""
        if self._node is not None and not self._node(peer):
            return False
        return self._service is None or any(
            self._service(x) and _has(tags, self._tag) for x, tags in _services(peer, registry)
        )


def _has(tags: Iterable[object], wanted: Search | None) -> bool:
    return wanted is None or any(wanted(str(each)) for each in tags)


def _services(peer: str, registry: Registry | None) -> Iterator[tuple[str, Sequence[object]]]:
    if registry is None:
        return
    for service, key in registry.finding.names(peer):
        # What lookups show comes first: a client may have changed its tags at another peer.
        for owner in () if "/" in service else (None, peer):
            with suppress(NotFound):
                kept = _kept(found := registry.get(service, key, owner))
                is_hosted = found.source == IMPORT or found.permanent or "node" in kept
                if kept.get("peer", found.owner) == peer and not is_hosted:
                    long_tags = kept["tags"] if isinstance(kept.get("tags"), list) else ()
                    yield str(kept.get("id", found.service)), (*found.tags, *long_tags)
                    break


def _kept(instance: Instance) -> dict[str, Any]:
    """Return what Consul's clients have said besides; any client can write it, in any form."""
    if instance.foreign.startswith(_MARK):
        with suppress(ValueError, RecursionError):
            if isinstance(kept := json.loads(instance.foreign.removeprefix(_MARK)), dict):
                return kept
    return {}
