"""The registry as the clients of one namespace see it.

The registry itself has full names, such as `staging/orders`. Interfaces of other systems have
plain names beside a namespace, so this translates both ways.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from operator import attrgetter
from typing import Any, Self, Unpack, cast

from gossamer.peers.model import (
    SERVICE_LENGTH,
    ByNamespace,
    EventFields,
    Instance,
    Lookup,
    MemberInfo,
    Registration,
    ServiceSummary,
    check_namespace,
    one_namespace,
    split_name,
)

from ._operation_rules import PEER, Scope
from ._protocols import Catalog, HistoryWatch, LookupWatch

# Answers that are translated once; balancers and caches recognise an answer by its identity.
_KEPT = 1024
# `replace` takes three times as long, for each of thousands of instances.
_after_service = attrgetter(*Instance.__match_args__[1:])


def within(catalog: Catalog, namespace: str | None) -> Catalog:
    """Return the registry of a namespace, where services have their plain names.

    The default namespace, None or an empty text, is the catalog itself.
    Raises `BadInput` for a namespace that cannot exist.
    """
    if not namespace:
        return catalog
    return cast(Catalog, _NamespacedCatalog(catalog, check_namespace(namespace)))


def unguarded(catalog: Catalog) -> Catalog:
    """Return the catalog without checks of the caller, for a cache that all callers share.

    Such a cache must not depend on the rights of the caller that happens to fill it. Answer from it
    only in routes whose scope covers it.
    """
    return cast(Catalog, getattr(catalog, "unguarded", catalog))


class _NamespacedCatalog:
    """Has the methods of `Catalog`; those that name no service are the catalog's own."""

    def __init__(self, catalog: Catalog, namespace: str) -> None:
        self._catalog = catalog
        self._namespace = namespace
        self._kept: dict[tuple[str, bool, str | None], tuple[Lookup, Lookup]] = {}

    def __getattr__(self, name: str) -> Any:
        subject = PEER[name].subject if name in PEER else None
        if subject is Scope.SERVICE:
            return partial(self._call, getattr(self._catalog, name))
        if subject is Scope.NONE:
            return getattr(self._catalog, name)
        raise AttributeError(
            f"{name} is not for one namespace: see peers/model/api/_operation_rules.py"
        )

    @property
    def unguarded(self) -> Catalog:
        return within(unguarded(self._catalog), self._namespace)

    def _full(self, service: str | None) -> str:
        """Return a full name, or that of all services; raises `BadInput` for another namespace."""
        if service and "/" in service:
            one_namespace([self._namespace], [service])
            return service
        return f"{self._namespace}/{service or ''}"

    def _call(
        self, method: Callable[..., Any], service: str | None, *args: Any, **fields: Any
    ) -> Any:
        found = method(self._full(service), *args, **fields)
        return _show(found) if isinstance(found, Instance) else found

    def lookup(self, service: str, *, all: bool = False, **filters: Any) -> Lookup:
        found = self._catalog.lookup(self._full(service), all=all, **filters)
        return self._show_all(found, all=all, region=filters.get("region"))

    def services(self, *, region: str | None = None) -> Sequence[ServiceSummary]:
        return list(self.each_service(region=region))

    def each_service(self, *, region: str | None = None) -> Iterator[ServiceSummary]:
        found = self._catalog.each_service(self._namespace, region=region)
        return (summary._replace(name=split_name(summary.name)[1]) for summary in found)

    def emptied(self) -> Sequence[str]:
        return [split_name(each)[1] for each in self._catalog.emptied(self._namespace)]

    def ended(self) -> Sequence[tuple[float, Instance]]:
        return [(at, _show(each)) for at, each in self._catalog.ended(self._namespace)]

    def watch(self, service: str | None = None, *, region: str | None = None) -> LookupWatch:
        watch = self._catalog.watch(self._full(service), region=region)
        return _NamespacedWatch(watch, partial(self._show_all, region=region))

    def watch_events(
        self, *, since: str | None = None, last: int | None = None, **filters: Unpack[EventFields]
    ) -> HistoryWatch:
        shown = {None, self._namespace}
        filters["where"] = ByNamespace(lambda event: event.namespace in shown, filters.get("where"))
        if service := filters.get("service"):
            filters["service"] = self._full(service)
        return self._catalog.watch_events(since=since, last=last, **filters)

    def register_or_replace(self, wanted: Registration) -> tuple[Instance, bool]:
        one_namespace([self._namespace, wanted.namespace])
        instance, is_new = self._catalog.register_or_replace(
            replace(wanted, namespace=self._namespace)
        )
        return _show(instance), is_new

    def set_aside(self, what: Instance | MemberInfo, error: Exception, *, by: str) -> None:
        if isinstance(what, Instance):
            what = replace(what, service=self._full(what.service))
        self._catalog.set_aside(what, error, by=by)

    def _show_all(self, found: Lookup, *, all: bool = False, region: str | None = None) -> Lookup:
        kept = self._kept.get((found.service, all, region))
        if kept is None or kept[0] is not found:
            # Most instances of a large service are as in its last answer.
            before = kept or self._kept.get((found.service, not all, region)) or ((), ())
            known = dict(zip(map(id, before[0]), before[1], strict=True))
            if len(self._kept) >= _KEPT:
                self._kept.clear()
            shown = Lookup(
                split_name(found.service)[1],
                [known.get(id(each)) or _show(each) for each in found],
                reasons=found.reasons,
                index=found.index,
                filter=found.filter,
            )
            if len(shown.service) > SERVICE_LENGTH:  # a client's text that is no name
                return shown
            kept = self._kept[found.service, all, region] = found, shown
        return kept[1]


def _show(instance: Instance) -> Instance:
    return Instance(split_name(instance.service)[1], *_after_service(instance))


class _NamespacedWatch(LookupWatch):
    """Translates the lookups of a watch."""

    def __init__(self, watch: LookupWatch, show: Callable[[Lookup], Lookup]) -> None:
        self._watch = watch
        self._show = show

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Lookup:
        return self._show(await anext(self._watch))

    def take(self) -> Lookup | None:
        found = self._watch.take()
        return None if found is None else self._show(found)

    def close(self) -> None:
        self._watch.close()
