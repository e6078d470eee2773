"""Ballast: a registry of a real site's size around the subjects that the checker follows.

A peer reads large parts through its backlog, and packs the instances that are not looked up.
A dozen subjects reach neither path. Ballast draws from its own random streams, so a seed without
it has the same history as with `--ballast never`.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from random import Random
from typing import NamedTuple
from unittest.mock import patch

from tests.chaos.checker import Breach

from gossamer.peers.model import DRAIN_KEYS, Drain
from gossamer.peers.state.registry.lookups._lookup_index import LookupIndex
from gossamer.peers.state.registry.view._part_reader import PartReader

from .plan import Ballast
from .site import SimulatedHost, SimulatedSite

UNCHANGED = "Instances, keys and drains that no client touches stay unchanged."

_INSTANCES, _SERVICES, _KEYS = 450, 100, 225
_ADDRESSES = [f"198.51.100.{number}" for number in range(1, 21)]
_DRAINED_HOST = _ADDRESSES[0]
# In seconds. Leases get no heartbeats, and outlast a run unless its clocks jump.
_TTL = 3600.0
# In seconds: for the ballast to reach all peers and their disks.
_SPREAD = 10.0


def choose_ballast(seed: int) -> Ballast:
    """Return the ballast of a seed that has some."""
    rng = Random(f"{seed} ballast")
    return Ballast(
        permanent=rng.choice([1, 10, 100, 150]),
        forced_backlog=rng.choice([0.0, 0.0, 0.5, 1.0]),
        packs_all=rng.random() < 0.3,
    )


@contextmanager
def forcing_paths(seed: int, ballast: Ballast | None) -> Iterator[None]:
    """Make the peers of this version treat small changes and used services as large and unused."""
    rng, fits = Random(f"{seed} backlog"), PartReader._fits

    def fits_rarely(reader: PartReader, name: str, count: int) -> bool:
        is_forced = count > 0 and rng.random() < ballast.forced_backlog
        return not is_forced and fits(reader, name, count)

    with ExitStack() as patches:
        if ballast is not None and ballast.forced_backlog:
            patches.enter_context(patch.object(PartReader, "_fits", fits_rarely))
        if ballast is not None and ballast.packs_all:
            patches.enter_context(patch.object(LookupIndex, "is_used", lambda *_: False))
        yield


class _Bystander(NamedTuple):
    service: str
    lifetime: str
    address: str
    disk: str
    """The disk of the peer at which it was registered."""


class Bystanders:
    """Writes the ballast once, and checks it at the end of the run."""

    def __init__(self, site: SimulatedSite, seed: int, ballast: Ballast) -> None:
        self._site = site
        self._instances: dict[str, _Bystander] = {}
        self._keys = {f"ballast/{number}": f"value {number}" for number in range(_KEYS)}
        self._earliest = self._latest = site.hosts[0].process.wall()
        rng = Random(f"{seed} bystanders")
        # Some peers own a few instances, and others several slices.
        owners = [host for host in site.hosts for _ in range(rng.choice([1, 4, 16]))]
        for number in range(_INSTANCES):
            is_permanent = number < ballast.permanent
            lifetime = "permanent" if is_permanent else rng.choice(["plain", "leased"])
            self._register(rng.choice(owners), number, lifetime, rng.choice(_ADDRESSES))
        drain = {f"{DRAIN_KEYS}host/{_DRAINED_HOST}": Drain.encode("ballast")}
        for key, value in (self._keys | drain).items():
            host = rng.choice(owners)
            host.store.put(key, value, now=host.process.now)
        for host in site.hosts:
            host.process.drain()
        site.spawn(self._follow_clocks())
        site.sleep(_SPREAD)

    def _register(self, host: SimulatedHost, number: int, lifetime: str, address: str) -> None:
        name, service = f"bystander-{number}", f"ballast-{number % _SERVICES}"
        self._instances[name] = _Bystander(service, lifetime, address, host.disk)
        registration = host.version.model.Registration(
            service=service,
            id=name,
            address=address,
            port=80,
            metadata={"name": name},
            ttl=_TTL if lifetime == "leased" else None,
            permanent=lifetime == "permanent" or None,
            source="http",
        )
        host.registry.register(registration, host.process.now)

    def _follow_clocks(self) -> Iterator[float]:
        while True:
            yield 0.5
            times = [host.process.wall() for host in self._site.hosts if host.is_up]
            self._earliest = min([self._earliest, *times])
            self._latest = max([self._latest, *times])

    def check(self) -> list[Breach]:
        """Return a breach if the peers do not soon show all the ballast that must be left."""
        with suppress(TimeoutError):
            self._site.mesh.run_until(lambda: not self._differences(), 30, step=2)
        differences = self._differences()
        summary = f"{len(differences)} differences, such as: {'; '.join(differences[:3])}"
        return [Breach(UNCHANGED, "", [summary])] if differences else []

    def _may_have_ended(self, bystander: _Bystander) -> bool:
        if bystander.lifetime == "permanent":
            return False
        has_expired = bystander.lifetime == "leased" and self._latest - self._earliest >= _TTL
        return has_expired or bystander.disk in self._site.history.lost_disks

    def _differences(self) -> list[str]:
        shown = {host.name: _show(host) for host in self._site.hosts}
        listed = {name for items in shown.values() for name in items}
        expected: dict[str, object] = {**self._keys, "drain": _DRAINED_HOST}
        for name, bystander in self._instances.items():
            if name in listed or not self._may_have_ended(bystander):
                status = "OUT_OF_SERVICE" if bystander.address == _DRAINED_HOST else "UP"
                expected[name] = bystander.service, bystander.address, {"name": name}, status
        return [
            f"{peer} shows {name} as {items.get(name)}, not {value}"
            for name, value in expected.items()
            for peer, items in shown.items()
            if items.get(name) != value
        ]


def _show(host: SimulatedHost) -> dict[str, object]:
    shown: dict[str, object] = {
        instance.id: (instance.service, instance.address, dict(instance.metadata), instance.status)
        for number in range(_SERVICES)
        for instance in host.registry.lookup(f"ballast-{number}", all=True)
    }
    shown |= {item.key: item.value.decode() for item in host.store.items("ballast/")}
    if any(drain.name == _DRAINED_HOST for drain in host.registry.drains.current()):
        shown["drain"] = _DRAINED_HOST
    return shown
