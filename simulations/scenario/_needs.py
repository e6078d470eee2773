"""Which services need which: a directed graph, which may have cycles."""

from collections.abc import Iterable, Mapping

from ._model import NamedService


def needs_of(services: Iterable[NamedService]) -> dict[str, tuple[str, ...]]:
    """Return what each service needs in any of its items; one that needs nothing is left out."""
    needs: dict[str, dict[str, None]] = {}
    for item in services:
        if item.needs:
            needs.setdefault(item.name, {}).update(dict.fromkeys(item.needs))
    return {name: tuple(needed) for name, needed in needs.items()}


def needed_by(needs: Mapping[str, Iterable[str]]) -> dict[str, list[str]]:
    """Return the services that need each service: the same graph in the other direction."""
    dependents: dict[str, list[str]] = {}
    for name, needed in needs.items():
        for need in needed:
            dependents.setdefault(need, []).append(name)
    return dependents


def closure(graph: Mapping[str, Iterable[str]], starts: Iterable[str]) -> list[str]:
    """Return `starts` and every service to which `graph` leads from them, the nearest first."""
    found = list(dict.fromkeys(starts))
    seen = set(found)
    for name in found:
        for other in graph.get(name, ()):
            if other not in seen:
                seen.add(other)
                found.append(other)
    return found
