"""The load of a scenario: registrations, changes and lookups."""

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from hashlib import blake2b
from itertools import accumulate
from random import Random
from typing import Literal, assert_never

from gossamer.peers.model import BadInput, KnownStatus, NotFound, Registration
from gossamer.peers.state.registry import Registry
from gossamer.simulations._shared import quiet_seconds
from gossamer.simulations.scenario import (
    NamedService,
    Scenario,
    ScenarioError,
    ServiceCaller,
)

from ._callers import Caller, Callers
from ._calls import Calls
from ._heartbeats import Heartbeats
from ._key_writers import KeyWriters
from ._truth import Provider, Subject
from ._world import World

Stream = Literal["registrations", "changes", "deregistrations", "lookups"]
_STREAMS: tuple[Stream, ...] = ("registrations", "changes", "deregistrations", "lookups")
# Ports of instances; there are no connections to them.
_FIRST_PORT = 10_000
_PORTS = 50_000
# The seconds after which a service tries again to register at a peer that does not answer.
_RETRY = 1.0
# The workload's callers are clients with `zone=`.
_ANY = ServiceCaller(service="", prefer_zone=True)


@dataclass(frozen=True, slots=True)
class _CallerGroup:
    """The programs of one `[[caller]]`."""

    callers: list[Caller]
    rate: float
    rng: Random


class Workload:
    """Poisson arrivals of each kind of action.

    Each kind has its own random generator, so a change of one rate does not affect the others.
    When a process restarts, its services register their instances again. Services with a lease run
    on, and send heartbeats. Permanent instances are registered only once.
    Named services of the scenario change otherwise only by `stop`.
    """

    def __init__(self, world: World, scenario: Scenario) -> None:
        self._world = world
        self._plan = plan = scenario.workload
        seed = scenario.seed
        self._rng = {stream: Random(f"{seed} {stream}") for stream in _STREAMS}
        self._names = [f"service-{rank}" for rank in range(1, plan.services + 1)]
        self._ranks = list(accumulate(1 / rank**plan.zipf for rank in range(1, plan.services + 1)))
        self._heartbeats = Heartbeats(world, seed, partial(self._publish, action="register"))
        self._owned: dict[int, dict[Subject, Provider]] = {}
        self._made = 0
        # By `_offer`: the instances that their owners want to be called, also if their peers ended.
        self._offered = Counter[tuple[str, int]]()
        self._ends_at = 0.0
        self.quiet_from = 0.0
        """The time at which changes stop; set by `begin`."""
        self._hash = blake2b(digest_size=16)
        # A service may have several items, one for each zone.
        self._named = dict.fromkeys(service.name for service in scenario.services)
        self._programs = Callers(world, seed)
        self._callers: list[_CallerGroup] = []
        self.callers: dict[str, set[int]] = {}
        """The peers that look up each named service."""
        self.calls = Calls(world, scenario, [*self._named, *self._names], self._is_offered)
        self.writers = KeyWriters(world, scenario)
        self._actions: dict[str, Callable[[Random], None]] = {
            "registrations": self._on_registration,
            "changes": self._on_change,
            "deregistrations": self._on_deregistration,
            "lookups": self._on_lookup,
            "writes": self.writers.write,
        }
        world.restarted = self._register_again

    @property
    def digest(self) -> bytes:
        """A fingerprint of every action, and of every lookup's result."""
        return self._hash.digest()

    def prepare(self) -> None:
        """Register the initial instances and keys, spread over the peers."""
        rng = Random(f"{self._world.scenario.seed} instances")
        peers, count = len(self._world.peers), self._plan.instances
        for place in range(count):
            self._register(place * peers // count, NamedService(name=self._service(rng)))
        for service in self._world.scenario.services:
            known = service.fallback
            fallback = None if known is None else self._world.layout.in_order(known)
            for owner in self._world.layout.owners(service):
                self._register(owner, service, fallback)
        self.writers.prepare()

    def add_callers(self) -> None:
        """Create the callers of the world's scenario; the warm-up does not depend on them."""
        layout = self._world.layout
        for number, caller in enumerate(self._world.scenario.callers):
            peers = layout.calling_peers(number)
            programs = [self._programs.attached(caller, peer) for peer in peers]
            rng = Random(f"{self._world.scenario.seed} caller {number}")
            self._callers.append(_CallerGroup(programs, caller.lookups * len(peers), rng))
            asked = self.callers.setdefault(caller.service, set())
            asked.update(peers, layout.in_order(caller.fallback))

    def schedule_until(self, ends_at: float) -> None:
        """Start the arrivals, which continue until `ends_at`; changes stop shortly before."""
        self._ends_at = ends_at
        interval = self._world.peers[0].config.probe_interval
        self.quiet_from = ends_at - quiet_seconds(ends_at - self._world.now, interval)
        self._programs.connect()
        self._world.writes.acknowledgements.limit_waits()
        for stream in _STREAMS:
            self._plan_next(stream)
        for group in self._callers:
            self._plan_call(group)
            for caller in group.callers:
                self.calls.add_caller(caller)

    def has_programs(self, peer: int) -> bool:
        """Return whether the host of a peer that has ended still runs instances or callers."""
        world = self._world
        if peer >= len(world.peers) or peer in world.truth.dark:
            return False
        has_callers = any(peer in peers for peers in self.callers.values())
        return bool(has_callers or peer in world.layout.guest_hosts or world.truth.of(peer))

    def stop(self, stopped: Sequence[Provider]) -> Callable[[], None]:
        """End instances at running peers, and return a function that starts them again."""
        for provider in stopped:
            # Another peer may have taken over its lease, which then runs out.
            with suppress(NotFound):
                self._deregister(provider)

        def undo() -> None:
            for provider in stopped:
                self._start_when_possible(replace(provider))

        return undo

    def _start_when_possible(self, provider: Provider) -> None:
        world = self._world
        if world.active[provider.owner]:
            self._start(provider)
        else:
            world.mesh.clock.call_at(world.now + _RETRY, self._start_when_possible, provider)

    def _plan_next(self, stream: Stream) -> None:
        rate = self._rate(stream)
        if rate > 0:
            when = self._world.now + self._rng[stream].expovariate(rate)
            if when < (self._ends_at if stream == "lookups" else self.quiet_from):
                self._world.mesh.clock.call_at(when, self._arrive, stream)

    def _rate(self, stream: Stream) -> float:
        match stream:
            case "registrations":
                return self._plan.registrations
            case "changes":
                return self._plan.changes
            case "deregistrations":
                return self._plan.deregistrations
            case "lookups":
                return self._plan.lookups * len(self._world.peers)
            case _:
                assert_never(stream)

    def _arrive(self, stream: Stream) -> None:
        self._actions[stream](self._rng[stream])
        self._plan_next(stream)

    def burst(self, rates: Mapping[str, float], rng: Random) -> Callable[[], None]:
        """Add arrivals at these rates, and return a function that ends them."""
        world, active = self._world, {name: rate for name, rate in rates.items() if rate}
        needs_instances = active and active.keys() <= {"changes", "deregistrations"}
        if needs_instances and self._some_provider(rng) is None:
            raise ScenarioError("[workload] has no instance to change")
        if "lookups" in active:
            active["lookups"] *= len(world.peers)

        def plan(name: str) -> None:
            world.mesh.clock.call_at(world.now + rng.expovariate(active[name]), arrive, name)

        def arrive(name: str) -> None:
            if active and world.now < self.quiet_from:
                self._actions[name](rng)
                plan(name)

        for name in active:
            plan(name)
        return active.clear

    # The actions

    def _on_registration(self, rng: Random) -> None:
        active = [peer for peer, active in enumerate(self._world.active) if active]
        service = self._service(rng)
        if active:
            self._register(rng.choice(active), NamedService(name=service))

    def _on_change(self, rng: Random) -> None:
        provider = self._some_provider(rng)
        choice = rng.randrange(3)
        if provider is None:
            return
        match choice:
            case 0:
                provider.up = not provider.up
                self._offered[self._offer(provider.service, provider.owner)] += (
                    1 if provider.up else -1
                )
            case 1:
                provider.weight = 1 + provider.weight % 10
            case _:
                revision = int(provider.metadata.get("revision", "0"))
                provider.metadata = {"revision": str(revision + 1)}
        self._publish(provider, action="change")

    def _on_deregistration(self, rng: Random) -> None:
        provider = self._some_provider(rng)
        if provider is None:
            return
        self._offered[self._offer(provider.service, provider.owner)] -= provider.up
        provider.is_retired = True
        self._deregister(provider)

    def _deregister(self, provider: Provider) -> None:
        subject = provider.service, provider.id
        del self._owned[provider.owner][subject]
        self._world.truth.remove(provider)
        self._note("deregister", provider.owner, *subject)
        self._world.instance_changed(provider)
        self._world.act(
            provider.owner, lambda registry, now: registry.deregister(*subject, now=now)
        )
        if provider.permanent:
            self._world.writes.add_instance(provider.owner, subject, self._world.now, exists=False)

    def _on_lookup(self, rng: Random) -> None:
        peer = rng.randrange(len(self._world.peers))
        service = self._service(rng)
        if self._world.active[peer]:
            self._look_up(self._programs.embedded(_ANY, service, peer))

    # Callers of named services

    def _plan_call(self, caller: _CallerGroup) -> None:
        if caller.rate > 0:
            when = self._world.now + caller.rng.expovariate(caller.rate)
            if when < self._ends_at:
                self._world.mesh.clock.call_at(when, self._call, caller)

    def _call(self, group: _CallerGroup) -> None:
        caller = group.rng.choice(group.callers)
        if caller.can_call:
            self._look_up(caller)
        self._plan_call(group)

    def _look_up(self, caller: Caller) -> None:
        peer, service, answer = caller.serving_peer(), caller.service, None
        if peer is not None and self._world.measures is not None:
            answer = self._world.measures.answers.look_up(peer, service)
            self._note("lookup", peer, service, f"{len(answer.found)} {answer.wrong}")
        if self._is_offered(caller):
            self.calls.call(caller, answer)

    def _is_offered(self, caller: Caller) -> bool:
        return self._offered[self._offer(caller.service, caller.peer)] > 0

    # Instances

    def _register(
        self, peer: int, service: NamedService, fallback: Sequence[int] | None = None
    ) -> None:
        self._made += 1
        port = _FIRST_PORT + self._made % _PORTS
        provider = Provider(service.name, f"{service.name}-{self._made}", peer, port, service.lease)
        provider.permanent, provider.helper = service.permanent, service.helper
        provider.fallback = fallback
        if (place := self._world.layout.place(service, peer)) != peer:
            provider.remote_place = place
        if service.version:
            provider.metadata = {"version": service.version}
        if service.status == "DOWN":
            self._world.truth.unhealthy[provider.subject] += 1
        self._offered[self._offer(service.name, peer)] += 1
        self._start(provider)

    def _register_again(self, peer: int) -> None:
        for provider in list(self._owned.get(peer, {}).values()):
            if provider in self._world.truth:
                continue
            if provider.permanent:
                self._world.truth.put(provider)
                self._world.instance_changed(provider)
            else:
                self._start(replace(provider))

    def _start(self, provider: Provider) -> None:
        self._owned.setdefault(provider.owner, {})[provider.service, provider.id] = provider
        self._publish(provider, action="register")
        if provider.lease is not None:
            self._heartbeats.start(provider, provider.lease)

    def _publish(self, provider: Provider, peer: int | None = None, *, action: str) -> None:
        """Register an instance, or its new values, at its own peer or at another one."""
        at = provider.owner if peer is None else peer
        status: KnownStatus = "UP" if provider.up else "OUT_OF_SERVICE"

        def register(registry: Registry, now: float) -> None:
            registry.register(
                Registration(
                    service=provider.service,
                    id=provider.id,
                    port=provider.port,
                    weight=provider.weight,
                    metadata=provider.metadata,
                    status="DOWN" if self._world.truth.unhealthy[provider.subject] else status,
                    ttl=provider.lease,
                    permanent=provider.permanent or None,
                    address=self._world.address(provider.place)[0],
                    zone=self._world.registered_zone(provider.place),
                ),
                now,
            )

        self._world.truth.put(provider)
        self._note(action, at, provider.service, provider.id)
        self._world.instance_changed(provider)
        try:
            self._world.act(at, register)
        except BadInput as error:
            raise ScenarioError(f"peers refuse the service {provider.service!r}: {error}") from None
        if provider.permanent:
            self._world.writes.add_instance(at, provider.subject, self._world.now, exists=True)

    # A service of the workload is called only in the regions that have it.
    def _offer(self, service: str, peer: int) -> tuple[str, int]:
        return service, 0 if service in self._named else self._world.reach.meshes[peer]

    def _some_provider(self, rng: Random) -> Provider | None:
        providers = [
            provider
            for owner, owned in self._owned.items()
            if self._world.active[owner]
            for provider in owned.values()
            if provider.service not in self._named
        ]
        return rng.choice(providers) if providers else None

    def _service(self, rng: Random) -> str:
        place = bisect_right(self._ranks, rng.random() * self._ranks[-1])
        return self._names[min(place, len(self._names) - 1)]

    def _note(self, action: str, peer: int, service: str, detail: str) -> None:
        line = f"{self._world.now!r} {action} {peer} {service} {detail}\n"
        self._hash.update(line.encode())
