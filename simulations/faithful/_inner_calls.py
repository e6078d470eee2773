"""The calls that an instance makes to the services that it needs, while it handles a request.

They are ordinary simulated calls, with the client settings of the `[[caller]]` that began the
request. An instance makes them in turn, and responds with an error when one fails.

A call is made only if loss or delay can reach it, or one behind it; `_needs.py` decides the rest.
One request makes each call from one service to another at most once, so a cycle ends, and a request
costs no more calls than the graph has edges.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from math import inf
from typing import override

from gossamer.peers.model import Lookup
from gossamer.simulations.report import SHORTEST_OUTAGE
from gossamer.simulations.scenario import ServiceCaller, closure, needed_by

from ._callers import Caller
from ._truth import Provider
from ._world import World


@dataclass(slots=True, eq=False)
class Request:
    """One attempt of a `[[caller]]`, with all the calls that it causes."""

    plan: ServiceCaller
    is_all_at_risk: bool
    """Whether the network can fail or delay it even without an event."""
    made: set[tuple[str, str]] = field(default_factory=set)
    """The calling and the called service of each call so far."""


class Dependent(Caller):
    """An instance as the caller of a service that it needs."""

    __slots__ = ("_last", "_subject")

    def __init__(self, world: World, plan: ServiceCaller, provider: Provider) -> None:
        super().__init__(world, plan, plan.service, provider.renewed_at)
        self.place = provider.place
        self.downtime = world.power.downtime[self.place]
        self._subject = provider.subject
        self._last: Lookup | None = None

    @property
    @override
    def life(self) -> int:
        world = self._world
        provider = world.truth.latest(*self._subject)
        return world.power.boots[self.place] if provider.is_standalone else world.starts[self.peer]

    @override
    def lookup(self) -> Lookup:
        # Without a peer it goes on with its last result. If it has made no call yet, the list of
        # another peer stands for that.
        world = self._world
        if world.is_ready(self.peer):
            self._last = self._lookup_at(self.peer)
        elif self._last is None:
            ready = filter(world.is_ready, world.mesh_of(self.peer))
            self._last = next(map(self._lookup_at, ready), None)
        return Lookup(self.service, degraded=True) if self._last is None else self._last

    @override
    def elsewhere(self) -> Sequence[Lookup]:
        return super().elsewhere() if self._world.is_ready(self.peer) else ()


class InnerCalls:
    """Chooses the calls that instances make; `slowest_call` is the worst time without an event."""

    def __init__(
        self, world: World, needs: Mapping[str, Sequence[str]], slowest_call: float
    ) -> None:
        self._world = world
        self._needs = needs
        self._needed_by = needed_by(needs)
        self._slowest_call = slowest_call
        self._most_calls = cache(self._count_calls)
        self._dependents: dict[tuple[str, int, ServiceCaller], Dependent] = {}
        self._disturbed = frozenset[str]()
        # The services with an instance on a disturbed host, and those that lead to one.
        self._exposed = set[str]()

    def is_at_risk(self, caller: Caller) -> bool:
        """Return whether the network can fail or delay a whole request, even without an event."""
        limit = min(caller.plan.timeout, caller.plan.deadline or inf, SHORTEST_OUTAGE)
        return self._slowest_call * self._most_calls(caller.service) >= limit

    def of(self, provider: Provider, request: Request) -> Iterator[Dependent]:
        """Yield an instance as the caller of each service that it must call for a request."""
        world = self._world
        for service in self._needs[provider.service]:
            edge = provider.service, service
            if edge not in request.made and (
                request.is_all_at_risk
                or world.address(provider.place)[0] in world.disturbed
                or service in self._exposed_services()
            ):
                request.made.add(edge)
                yield self._dependent(provider, service, request.plan)

    def _count_calls(self, service: str) -> int:
        return 1 + sum(len(self._needs.get(name, ())) for name in closure(self._needs, [service]))

    def _exposed_services(self) -> set[str]:
        world = self._world
        if world.disturbed.keys() != self._disturbed:
            self._disturbed = frozenset(world.disturbed)
            hit = (
                service
                for service in {*self._needs, *self._needed_by}
                for provider in world.truth.known(service)
                if world.address(provider.place)[0] in self._disturbed
            )
            self._exposed = set(closure(self._needed_by, hit))
        return self._exposed

    def _dependent(self, provider: Provider, service: str, outer: ServiceCaller) -> Dependent:
        plan = ServiceCaller(service=service)
        if outer.refresh is None:  # a gateway says nothing about the clients behind it
            plan = replace(
                plan,
                policy=outer.policy,
                retries=outer.retries,
                timeout=outer.timeout,
                prefer_zone=outer.prefer_zone,
                keep_alive=outer.keep_alive,
            )
        key = provider.id, provider.renewed_at, plan
        if key not in self._dependents:
            self._dependents[key] = Dependent(self._world, plan, provider)
        return self._dependents[key]
