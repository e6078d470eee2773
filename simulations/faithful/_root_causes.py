"""Records the needed services that were out of reach when calls failed, and who fell with them."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from gossamer.simulations.report import FailureReason, RootCause
from gossamer.simulations.scenario import closure

from ._causes import diagnose
from ._needs import Link, Needs
from ._world import World


class _Dependent(NamedTuple):
    """An instance as the caller of a service that it needs."""

    service: str
    peer: int
    place: int
    is_detached: bool = False


class _State(NamedTuple):
    reason: FailureReason
    cause: str
    hit: tuple[str, ...]


@dataclass(slots=True)
class _Root:
    first_seen: float
    last_seen: float
    states: Counter[_State] = field(default_factory=Counter)
    falls: dict[str, None] = field(default_factory=dict)


class RootCauses:
    """Looks at all services, so it also finds those that fall without a caller of their own."""

    def __init__(self, world: World, needs: Needs) -> None:
        self._world = world
        self._needs = needs
        self._roots: dict[str, _Root] = {}
        # By service: those that were without it at the last observation.
        self._lacking: dict[str, dict[str, None]] = {}

    def observe(self) -> None:
        """Call this when a call fails because its service lacks another."""
        if (links := self._needs.survey()) is None:
            return
        by_need = defaultdict[str, list[Link]](list)
        lacking = defaultdict[str, dict[str, None]](dict)
        for link in links:
            by_need[link.service].append(link)
            if link.is_broken:
                lacking[link.service][link.provider.service] = None
        has_changed, self._lacking, now = lacking != self._lacking, lacking, self._world.now
        for service in lacking:
            if cut := [link for link in by_need[service] if link.is_broken and not link.behind]:
                root = self._roots.setdefault(service, _Root(now, now))
                root.last_seen = now
                root.states[self._state(cut, by_need[service])] += 1
                if has_changed or not root.falls:
                    root.falls |= dict.fromkeys(closure(lacking, [service]))

    def result(self) -> list[RootCause]:
        """Return the root causes, the worst first."""
        found = []
        for service, root in self._roots.items():
            [(state, _)] = root.states.most_common(1)
            found.append(
                RootCause(
                    service=service,
                    reason=state.reason,
                    cause=state.cause,
                    hit=list(state.hit),
                    falls=[name for name in root.falls if name != service],
                    seconds=round(root.last_seen - root.first_seen, 9),
                )
            )
        return sorted(found, key=lambda root: (-root.seconds, -len(root.falls)))

    def _state(self, cut: Sequence[Link], links: Sequence[Link]) -> _State:
        """Return why the links in `cut`, which are some of those to one service, found nothing."""
        provider, service, layout = cut[0].provider, cut[0].service, self._world.layout
        known = {other.id for other in self._needs.known_to(provider, service)}
        dependent = _Dependent(service, provider.renewed_at, provider.place)
        cause = diagnose(self._world, dependent, known, None, lambda _: ())
        spared = {layout.zone(link.provider.place) for link in links if not link.is_broken}
        hit = {
            layout.name(place) if layout.zone(place) in spared else layout.zone(place)
            for place in {link.provider.place for link in cut}
        }
        names = tuple(sorted(filter(None, hit))) if spared else ()
        return _State(cause.reason, cause.fault or cause.text, names)
