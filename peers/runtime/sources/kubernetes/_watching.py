"""Follows the EndpointSlices of the services that have the label.

The source lists all slices, and watches for changes from the version of that list.
A watch ends after half a minute, and the next one continues from the last reported version;
bookmarks report versions without a change. So a dead connection is noticed, although no change may
come for hours.
After a watch has failed, the source lists all slices again.
"""

from collections.abc import Sequence
from contextlib import suppress
from hashlib import sha256
from typing import Any
from urllib.parse import urlencode

import trio

from gossamer.peers.model import Instance
from gossamer.peers.runtime.sources import (
    Api,
    ApiRefusal,
    ApiStream,
    ApiUnavailable,
    Leftovers,
    RemoteReconciler,
    RemoteSource,
)
from gossamer.peers.system.log import logger

from ._cluster import Cluster
from ._pod_ends import PodEnds
from ._services import (
    DEFAULT_NAMING,
    LABEL,
    Naming,
    Slice,
    assemble_all,
    find_obsolete,
    find_unlabelled,
    merge,
    name_clashes,
    read_slice,
)

_SLICES = "/apis/discovery.k8s.io/v1{scope}/endpointslices"
_SERVICES = "/api/v1{scope}/services"
# The number of slices in one answer; each has up to a thousand pods, and usually a hundred.
_PAGE = 50
# In seconds. The cluster ends a watch after the first time; if it is late by the second one, the
# connection counts as dead.
_WATCH_FOR = 30
_LATE = 10
# A pause between two watches, for clusters that end each one immediately.
_BREATH = 1.0
# A rollout changes a slice many times.
_GATHER = 0.1
_GATHER_MOST = 1.0
# For Services without labelled slices, which no watch reports.
_LOOK_EVERY = 25.0
_LOOK_WITHIN = 3.0
_MAX_DIGITS = 18
_FORBIDDEN = 403
_GONE = 410
_BUSY = 429


class KubernetesSource(RemoteSource):
    """The labelled services of one cluster."""

    name = "kubernetes"

    def __init__(self, cluster: Cluster, *, peer: str, naming: Naming = DEFAULT_NAMING) -> None:
        super().__init__("the Kubernetes API", peer=peer)
        self._cluster = cluster
        self._naming = naming
        self._identity = ""
        self._watching = trio.CancelScope()
        self._api = Api(cluster.address, tls=cluster.tls, headers=cluster.headers)
        self._scope = ""
        self._sees_all = False
        self._version = ""
        self._is_stale = True
        """Whether to list everything, because no watch can start at the present version."""
        self._slices: dict[str, Slice] = {}
        self._has_changed = False
        self._lacking: dict[str, str] = {}
        self._unlabelled: dict[str, str] = {}
        self._guesses: set[str] = set()
        self._pod_ends = PodEnds(self._api)
        self._looks_at = 0.0
        self._may_list_services = True

    def reload(self) -> None:
        """List everything again, with the rights that the account has now."""
        self._sees_all, self._looks_at = False, 0.0
        self._relist()
        super().reload()

    def _relist(self) -> None:
        self._is_stale = True
        self._watching.cancel()

    async def _find_failed(self, ended: Sequence[Instance], /) -> Sequence[Instance]:
        return await self._pod_ends.find_failed(ended)

    def _find_obsolete(self, leftovers: Leftovers, /) -> Leftovers:
        namespace = self._scope.rpartition("/")[2]
        return find_obsolete(leftovers, self._slices.values(), namespace)

    def _group_and_origin(self) -> tuple[str, str]:
        with suppress(ApiUnavailable):  # the next request reports it
            self._identity = self._identity or self._cluster.identity()
        # The origin is the group of the default settings, so it covers peers that publish none.
        return self._group(self._scope, self._naming), self._group("", DEFAULT_NAMING)

    def _group(self, scope: str, naming: Naming) -> str:
        parts = self._identity, scope, naming.cluster, *sorted(naming.namespaces)
        return sha256("\0".join(parts).encode()).hexdigest()[:16]

    async def _follow(self, reconciler: RemoteReconciler) -> None:
        try:
            if self._is_stale:
                with reconciler.listing():
                    await self._list()
                    await self._pod_ends.inspect(self._slices.values())
                    reconciler.group, reconciler.origin = self._group_and_origin()
                    self._offer_all(reconciler)
            else:
                await self._watch(reconciler)
        except Exception as error:
            status = error.status if isinstance(error, ApiRefusal) else None
            was_watching = not self._is_stale
            self._is_stale |= status != _BUSY  # a list would add to the load
            if status == _FORBIDDEN and was_watching:
                self._note(str(error), workaround="changes are noticed up to 30 s late")
            elif status != _GONE:
                raise
            await self._rest(getattr(error, "after", 0.0))
        else:
            await self._look_for_unlabelled(reconciler)

    async def _list(self) -> None:
        """Read the slices of all namespaces, or of the pod's own if the account may read no others.

        An API server that has just started refuses everything for a moment, before it has read the
        roles. This must not end the services of all other namespaces.
        """
        self._scope = ""
        try:
            await self._read_pages()
            self._sees_all = True
        except ApiRefusal as error:
            if error.status != _FORBIDDEN or self._sees_all:
                raise
            self._scope = f"/namespaces/{self._cluster.namespace}"
            await self._read_pages()

    async def _read_pages(self) -> None:
        found: dict[str, Slice] = {}
        rest: dict[str, str] = {}
        while True:
            page = await self._api.get(self._target(_SLICES, limit=_PAGE, **rest))
            try:
                for piece in page.get("items") or ():
                    self._read(piece, found)
                self._version = str(page["metadata"]["resourceVersion"])
                more = page["metadata"].get("continue")
            except (AttributeError, KeyError, TypeError) as error:
                raise ApiUnavailable(f"its list has an unexpected format ({error!r})") from None
            if not more:
                break
            rest = {"continue": more}
        self._slices, self._is_stale, self._has_changed = found, False, True

    async def _watch(self, reconciler: RemoteReconciler) -> None:
        """Follow the changes until the cluster ends the watch."""
        target = self._target(
            _SLICES,
            watch=1,
            resourceVersion=self._version,
            allowWatchBookmarks="true",
            timeoutSeconds=_WATCH_FOR,
        )
        with trio.CancelScope() as self._watching:
            with trio.move_on_after(_WATCH_FOR + _LATE) as silence:
                try:
                    async with self._api.stream(target) as changes:
                        await changes.accepted()
                        self._answered()
                        while await self._await_change(changes):
                            await self._pod_ends.inspect(self._slices.values())
                            self._offer_all(reconciler)
                finally:
                    self._offer_all(reconciler)  # the changes just before an error
            if silence.cancelled_caught:
                raise ApiUnavailable("its connection is dead")
            await trio.sleep(_BREATH)

    async def _await_change(self, changes: ApiStream) -> bool:
        """Apply the next change, and those that follow closely; return whether there was one."""
        change = await changes.next()
        if change is None:
            return False
        self._take_in(change)
        with trio.move_on_after(_GATHER_MOST):
            is_quiet = False
            while not is_quiet:
                with trio.move_on_after(_GATHER) as pause:
                    change = await changes.next()
                    if change is None:
                        return True
                    self._take_in(change)
                is_quiet = pause.cancelled_caught
        return True

    def _take_in(self, change: Any) -> None:
        try:
            kind, piece = change["type"], change["object"]
            if kind == "ERROR":
                raise ApiRefusal(piece.get("code", 0), str(piece.get("message")))
            version = str(piece["metadata"]["resourceVersion"])
            if kind != "BOOKMARK":
                self._has_changed = True
                self._slices.pop(_name(piece), None)
                if kind != "DELETED":
                    self._read(piece, self._slices)
        except (AttributeError, KeyError, TypeError) as error:
            raise ApiUnavailable(f"a change has an unexpected format ({error!r})") from None
        self._version = version

    def _read(self, piece: Any, slices: dict[str, Slice]) -> None:
        name = _name(piece)
        try:
            slices[name] = read_slice(piece, self._naming)
            self._pod_ends.note(slices[name])
        except (AttributeError, IndexError, KeyError, TypeError) as error:
            extra = {"peer": self._peer, "about": name, "topic": self.name}
            logger.error("cannot read the slice %s: %r", name, error, extra=extra)

    def _offer_all(self, reconciler: RemoteReconciler) -> None:
        """Give the reconciler the list of instances, if the slices have changed."""
        if not self._has_changed:
            return
        self._has_changed = False
        # In a fixed order, so that all peers choose the same of two slices with one pod.
        services = assemble_all(self._slices[name] for name in sorted(self._slices))
        offers = merge(offer for service in services for offer in service.offers)
        reconciler.note_failed(self._pod_ends.take_failed(self._slices.values()))
        # Versions are revisions of the cluster's database, so they compare as numbers.
        is_number = self._version.isdecimal() and len(self._version) <= _MAX_DIGITS
        reconciler.want(offers, version=int(self._version) if is_number else 0)
        self._lacking = {
            name: why for service in services for name, why in service.left_out.items()
        }
        reconciler.leave_out(self._unlabelled | self._lacking)
        guesses = {service.guess for service in services if service.guess}
        guesses |= name_clashes(self._slices.values())
        for guess in sorted(guesses - self._guesses):
            logger.warning("%s", guess, extra={"peer": self._peer, "topic": self.name})
        self._guesses = guesses

    async def _look_for_unlabelled(self, reconciler: RemoteReconciler) -> None:
        """Find labelled Services whose slices lack the label, so that no watch reports them."""
        if trio.current_time() < self._looks_at or self._is_stale:
            return
        self._looks_at = trio.current_time() + _LOOK_EVERY
        try:
            with trio.fail_after(_LOOK_WITHIN):  # no watch runs meanwhile
                listed = await self._api.get(self._target(_SERVICES, resourceVersion=0))
            known = {(each.namespace, each.service) for each in self._slices.values()}
            self._unlabelled = find_unlabelled(listed, known)
        except ApiRefusal as error:
            if error.status == _FORBIDDEN and self._may_list_services:
                self._may_list_services = False
                extra = {"peer": self._peer, "about": self._where, "topic": self.name}
                logger.info(
                    "the account may not list Services, so this log cannot name labelled Services"
                    " without a selector",
                    extra=extra,
                )
            return
        except AttributeError, KeyError, TypeError, ApiUnavailable, trio.TooSlowError:
            return  # the next watch reports the same error
        reconciler.leave_out(self._unlabelled | self._lacking)

    def _target(self, path: str, **query: object) -> str:
        return f"{path.format(scope=self._scope)}?{urlencode({'labelSelector': LABEL, **query})}"


def _name(piece: Any) -> str:
    return f"{piece['metadata']['namespace']}/{piece['metadata']['name']}"
