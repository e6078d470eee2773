"""Tells a pod that has failed from one that was deleted or has completed.

A pod that is deleted first shows as terminating in its slice. One that fails or completes just
disappears from it, so only the pod itself has the cause. Without that, it counts as failed if it
was not ready.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import NamedTuple
from urllib.parse import quote

import trio

from gossamer.peers.model import Instance
from gossamer.peers.runtime.sources import Api, ApiUnavailable, Subject

from ._services import NOT_READY, Slice, SliceEndpoint, pod_of

# The removal of the instances waits for the pods: at most this many, for this many seconds.
_MAX_REQUESTS = 20
_TIMEOUT = 1.0


class _VanishedPod(NamedTuple):
    namespace: str
    endpoint: SliceEndpoint
    subjects: list[Subject]


class _Phase(NamedTuple):
    uid: str
    has_failed: bool


class PodEnds:
    """Follows which pods leave their Services, and why."""

    def __init__(self, api: Api) -> None:
        self._api = api
        self._previous: frozenset[Slice] = frozenset()
        self._has_failed: dict[str | None, bool] = {}  # by UID
        self._terminating: set[tuple[str, str]] = set()

    def note(self, piece: Slice) -> None:
        """Note each version of a slice: a pod may terminate and vanish between two lists."""
        self._terminating.update(
            (piece.namespace, endpoint.name)
            for endpoint in piece.endpoints
            if endpoint.is_terminating
        )

    async def inspect(self, slices: Collection[Slice]) -> None:
        """Read the pods that have vanished from the slices since `take_failed`."""
        pods = [pod for pod in self._vanished(slices) if pod.endpoint.uid]
        phases = await self._read_phases((pod.namespace, pod.endpoint.name) for pod in pods)
        for pod in pods:
            phase = phases.get((pod.namespace, pod.endpoint.name))
            if phase is not None and phase.uid == pod.endpoint.uid:
                self._has_failed[phase.uid] = phase.has_failed

    async def find_failed(self, instances: Sequence[Instance]) -> list[Instance]:
        """Return the instances whose pods have failed."""
        phases = await self._read_phases(map(pod_of, instances))
        failed = {pod for pod, phase in phases.items() if phase.has_failed}
        return [instance for instance in instances if pod_of(instance) in failed]

    def take_failed(self, slices: Collection[Slice]) -> list[Subject]:
        """Return the instances of the pods that have failed since the last call."""
        failed = [
            subject
            for pod in self._vanished(slices)
            if self._has_failed.get(pod.endpoint.uid, pod.endpoint.why == NOT_READY)
            for subject in pod.subjects
        ]
        self._previous, self._has_failed = frozenset(slices), {}
        self._terminating.clear()
        return failed

    async def _read_phases(self, pods: Iterable[tuple[str, str]]) -> dict[tuple[str, str], _Phase]:
        """Return the phases by namespace and name, as far as they can be read quickly."""
        phases = {}

        async def read(namespace: str, name: str) -> None:
            path = f"/api/v1/namespaces/{quote(namespace)}/pods/{quote(name)}"
            with suppress(ApiUnavailable):  # it is gone, or the account may not read pods
                match await self._api.get(path):
                    case {"metadata": {"deletionTimestamp": str()}}:
                        pass  # any phase may be the result of the deletion
                    case {"metadata": {"uid": str(uid)}, "status": {"phase": phase}}:
                        phases[namespace, name] = _Phase(uid, phase == "Failed")

        with trio.move_on_after(_TIMEOUT):
            async with trio.open_nursery() as nursery:
                for pod in islice(dict.fromkeys(pods), _MAX_REQUESTS):
                    nursery.start_soon(read, *pod)
        return phases

    def _vanished(self, slices: Collection[Slice]) -> Iterator[_VanishedPod]:
        """Yield the pods that have left a Service that still exists, without terminating first."""
        replaced = [piece for piece in self._previous.difference(slices) if piece.is_allowed]
        changed = {(piece.namespace, piece.service) for piece in replaced}
        pods: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
        for piece in slices:
            if (key := (piece.namespace, piece.service)) in changed:
                pods[key].update(endpoint.name for endpoint in piece.endpoints)
        for piece in replaced:
            if (present := pods.get((piece.namespace, piece.service))) is None:
                continue
            for index, endpoint in enumerate(piece.endpoints):
                was_deleted = (
                    endpoint.is_terminating or (piece.namespace, endpoint.name) in self._terminating
                )
                if endpoint.name not in present and not was_deleted:
                    subjects = [piece.offers(port)[index].subject for port in piece.ports]
                    yield _VanishedPod(piece.namespace, endpoint, subjects)
