"""Turns faults into short scenarios.

A run with all callers of a mesh would spend its time on calls that no fault touches. So a trial
calls the services that the fault can touch, from one peer of each zone, and ends as soon as an
outage would have passed the limit.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import ceil, log10
from random import Random
from typing import Any, Final

from gossamer.gossip import GossipConfig
from gossamer.simulations import FAITHFUL_LIMIT, Costs, ScenarioError
from gossamer.simulations.scenario import Layout, Scenario, from_document, load_document

from ._faults import Fault

# In seconds: when the fault begins, and the time for an outage to begin and be seen.
_FAULT_AT: Final = 2
_MARGIN: Final = 5
# An undecided trial is repeated with this many times its duration.
_EXTENSION: Final = 3
# Other services fill a trial up to this number, since a fault can also harm the registry itself.
_MIN_SERVICES: Final = 10
# The calls of one caller within the outage limit, so that a pause between two is never an outage.
_CALLS_PER_LIMIT: Final = 25

Faults = tuple[Fault, ...]


@dataclass(frozen=True, slots=True)
class Trial:
    """A run with faults that begin together; with none, it tests the healthy mesh."""

    faults: Faults
    document: Mapping[str, Any]
    callers: Mapping[str, Mapping[str, int]]
    """By service and zone: the calling peers outside the faulty hosts that the run stands for."""
    extended: bool = False

    @property
    def text(self) -> str:
        """Completes "if …"."""
        return " and ".join(fault.text for fault in self.faults) or "nothing fails"

    def scenario(self) -> Scenario:
        """Return what `gossamer simulate` makes of the document."""
        return replace(from_document(self.document, "trial"), costs=Costs.builtin())


@dataclass(slots=True)
class _Service:
    owners: set[int] = field(default_factory=set)
    sites: set[str] = field(default_factory=set)
    fails_over: bool = False
    callers: list[tuple[Mapping[str, Any], list[int]]] = field(default_factory=list)
    """Each `[[caller]]` with its peers."""


class TrialPlanner:
    """Makes the trials for the mesh of one file."""

    def __init__(self, file: str, max_outage: float) -> None:
        """Raises `ScenarioError`."""
        document = load_document(file)
        self.ignored = [f"[[{key}]]" for key in ("event", "expect") if document.pop(key, None)]
        for key in ("name", "summary", "start", "duration"):
            document.pop(key, None)
        document.setdefault("workload", {})["lookups"] = 0
        self.mesh = mesh = from_document(document, "mesh")
        if mesh.peers > FAITHFUL_LIMIT:
            raise ScenarioError(
                f"{file} has {mesh.peers:,} peers, and a search takes at most {FAITHFUL_LIMIT:,}"
            )
        self.layout = layout = Layout(mesh)
        self._document = document
        self._max_outage = max_outage
        services: dict[str, _Service] = {}
        for item in mesh.services:
            service = services.setdefault(item.name, _Service())
            service.owners.update(layout.owners(item))
            service.sites.update(item.sites)
            service.fails_over |= bool(item.failover)
        tables = document.pop("caller", ())
        for number, caller in enumerate(mesh.callers):
            if caller.lookups:
                peers = layout.select(caller.peers, Random(f"{mesh.seed} caller {number}"))
                services[caller.service].callers.append((tables[number], peers))
        self._services = {name: service for name, service in services.items() if service.callers}
        self.called = list(self._services)
        self.uncalled = [name for name in services if name not in self._services]
        has_keys = mesh.workload.stored_keys or mesh.workload.writes
        self.has_writes = bool(has_keys) or any(item.permanent for item in mesh.services)

    def plan(self, faults: Faults) -> Trial:
        """Return the shortest trial that can show an outage."""
        touched = {peer for fault in faults for peer in fault.peers}
        sites = {site for fault in faults for site in fault.sites}
        exposed = {
            name
            for name, service in self._services.items()
            if not faults or service.fails_over or service.owners & touched or service.sites & sites
        }
        ranked = sorted(self._services, key=lambda name: name not in exposed)
        return self._trial(faults, ranked[: max(len(exposed), _MIN_SERVICES)], self._seconds())

    def extend(self, trial: Trial, services: Collection[str]) -> Trial:
        """Return a longer trial, in which only `services` are called."""
        called = [name for name in trial.callers if name in services]
        longer = self._trial(trial.faults, called, _EXTENSION * self._seconds())
        return replace(longer, extended=True)

    def redundant_placements(self, faults: Sequence[Fault]) -> set[frozenset[int]]:
        """Return the owners of each service that none of these faults covers alone."""
        placements = {frozenset(service.owners) for service in self._services.values()}
        local = [fault.victims for fault in faults if fault.scope != "restart"]
        return {owners for owners in placements if not any(owners <= peers for peers in local)}

    def _seconds(self) -> float:
        # Some outages begin only when the faulty members are declared dead.
        config = GossipConfig.profile(self.mesh.profile, name="p0", **self.mesh.settings)
        periods = 3 + config.suspicion_multiplier * max(1.0, log10(self.mesh.peers))
        return max(self._max_outage, periods * config.probe_interval) + _MARGIN

    def _trial(self, faults: Faults, services: Sequence[str], seconds: float) -> Trial:
        victims = {peer for fault in faults for peer in fault.victims}
        rate = round(max(1.0, _CALLS_PER_LIMIT / self._max_outage), 1)
        tables, callers = [], {}
        for name in services:
            service = self._services[name]
            outside: set[int] = set()
            for table, peers in service.callers:
                if healthy := [peer for peer in peers if peer not in victims]:
                    probes = self._probes(healthy, service)
                    tables.append({**table, "peers": probes, "lookups": rate})
                    outside.update(healthy)
            if outside:
                callers[name] = Counter(self.layout.zones[peer] for peer in sorted(outside))
        document = {
            "duration": ceil(_FAULT_AT + seconds),
            "event": [{"at": _FAULT_AT, **fault.event} for fault in faults],
            "caller": tables,
            **self._document,
        }
        return Trial(faults, document, callers)

    def _probes(self, peers: Sequence[int], service: _Service) -> list[str]:
        """Return one of the peers in each zone; if possible, one whose calls need the network."""
        layout = self.layout
        serving = {layout.hosts[owner] for owner in service.owners}
        by_zone: dict[str, str] = {}
        for peer in sorted(peers, key=lambda peer: layout.hosts[peer] in serving):
            by_zone.setdefault(layout.zones[peer], layout.names[peer])
        return list(by_zone.values())
