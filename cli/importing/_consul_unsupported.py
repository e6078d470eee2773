"""Warns of what a Consul cluster uses and peers lack, before its clients move.

Many programs do not fail when they lose one of these: RabbitMQ starts a cluster of its own.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

import trio

from gossamer.cli.common.suggestions import suggest

from ._consul import ConsulAgents
from ._eureka import RegistryUnavailable
from ._polling import ask_all

# In seconds; a session may exist only while its program starts.
_POLL_INTERVAL = 60.0
_MAX_NAMES = 5
_CONFIG_KINDS = (
    "api-gateway", "exported-services", "http-route", "ingress-gateway", "mesh", "proxy-defaults",
    "service-defaults", "service-intentions", "service-resolver", "service-router",
    "service-splitter", "tcp-route", "terminating-gateway",
)  # fmt: skip


class _Feature(NamedTuple):
    name: str
    paths: Sequence[str]
    describe: Callable[[Any], str]
    advice: Callable[[], str]


_REPLACE = "They are not copied: replace them with"
_FEATURES = (
    _Feature(
        "live sessions",
        ["session/list"],
        lambda session: f"{session.get('Name') or session.get('ID')} on {session.get('Node')}",
        lambda: "Peers have no sessions or locks: keep the programs that hold them on Consul.",
    ),
    _Feature(
        "prepared queries",
        ["query"],
        lambda query: str(query.get("Name") or query.get("ID")),
        lambda: f"{_REPLACE} '{suggest('traffic', 'SERVICE', failover='REGIONS')}'.",
    ),
    _Feature(
        "config entries",
        [f"config/{kind}" for kind in _CONFIG_KINDS],
        lambda entry: f"{entry.get('Kind')} {entry.get('Name')}",
        lambda: f"{_REPLACE} '{suggest('traffic')}' and '{suggest('sidecar')}'.",
    ),
)


class UnsupportedFeatures:
    """Warns once of each feature that is in use, or that cannot be checked."""

    def __init__(self, agents: ConsulAgents, warn: Callable[[str], None]) -> None:
        self._agents = agents
        self._warn = warn
        self._in_use: set[str] = set()
        self._unreadable: set[str] = set()

    async def check(self) -> None:
        """Look for the features that were not found yet."""
        for feature in _FEATURES:
            if feature.name not in self._in_use:
                await self._check(feature)

    async def follow(self) -> None:
        """Check again and again, until cancelled."""
        # From now on the import itself reports a Consul that does not respond.
        self._unreadable.update(feature.name for feature in _FEATURES)
        while True:
            await trio.sleep(_POLL_INTERVAL)
            await self.check()

    async def _check(self, feature: _Feature) -> None:
        try:
            lists = await ask_all([partial(self._agents.list_of, path) for path in feature.paths])
        except RegistryUnavailable as error:
            if feature.name not in self._unreadable:
                self._unreadable.add(feature.name)
                self._warn(f"Consul may have {feature.name}, which peers lack ({error}).")
            return
        names = sorted(feature.describe(item) for items in lists for item in items)
        if names:
            self._in_use.add(feature.name)
            more = f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else ""
            listed = ", ".join(names[:_MAX_NAMES])
            self._warn(f"Consul has {feature.name}: {listed}{more}. {feature.advice()}")
