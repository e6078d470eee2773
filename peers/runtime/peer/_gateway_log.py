"""Follows the access log of a gateway, and tells the owners of the instances that fail there."""

import os
import stat
from collections import defaultdict
from pathlib import Path

import trio

from gossamer.peers.model import ALL_NAMESPACES, Instance
from gossamer.peers.model.failing import COUNT_INTERVAL, MAX_AGE, Mark, Outcome
from gossamer.peers.model.response_log import FIELDS, MAX_BYTES, LoggedResponses, read_responses
from gossamer.peers.state.records import InstanceKey
from gossamer.peers.system.log import logger
from gossamer.peers.system.process import FileThreads

from ._logged_responses import Verdict
from ._peer import Peer
from ._testimony import tell_owner

# A gateway makes these itself if its own path is broken; Traefik logs them as the instance's.
_OF_THE_GATEWAY = frozenset({502, 504})
# The queries to owners at a time; the peer's users need room for theirs.
_MAX_QUERIES = 16
# Before a warning. A gateway may also log its start, and a rotation removes the file for a moment.
_MAX_UNFIT_LINES = 20
_MISSING_FOR = 2.0  # seconds


class LogFile:
    """The new lines of a file, also after a rotation. Unlike a pipe, it never stalls its writer."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        self.path = Path(path)
        self._inode: int | None = None
        self._offset = 0

    def take(self) -> bytes:
        """Return the whole lines since the last call, up to `MAX_BYTES`; raises `OSError`."""
        if not stat.S_ISREG(self.path.stat().st_mode):  # opening a pipe would wait for its writer
            raise OSError("it is no regular file")
        with self.path.open("rb", buffering=0) as file:
            found = os.fstat(file.fileno())
            # What a file has at first sight may be old, and says nothing about the present.
            if found.st_ino != self._inode or found.st_size < self._offset:
                self._inode, self._offset = found.st_ino, found.st_size
            start = file.seek(max(self._offset, found.st_size - MAX_BYTES))
            data = file.read(found.st_size - start)
        end = data.rfind(b"\n") + 1
        self._offset = start + (end if len(data) < MAX_BYTES else len(data))
        return data[:end]


class _Places:
    """The instances at each address that a log may name; it follows the registry when asked."""

    def __init__(self, peer: Peer) -> None:
        self._peer = peer
        self.changed = {service.name for service in peer.each_service(ALL_NAMESPACES)}
        """The services that `update` has to read."""
        self.instances: dict[InstanceKey, Instance] = {}
        self.at: dict[str, set[InstanceKey]] = {}
        self._of_service: dict[str, list[Instance]] = {}

    async def update(self) -> None:
        for service in sorted(self.changed):
            self.changed.discard(service)
            for instance in self._of_service.pop(service, ()):
                self._remove(instance)
            for instance in self._peer._registry.lookup(service, all=True):
                if instance.status == "UP" and instance.verified:
                    self._add(service, instance)
            await trio.lowlevel.checkpoint()

    def _add(self, service: str, instance: Instance) -> None:
        subject = instance.service, instance.id
        self.instances[subject] = instance
        self._of_service.setdefault(service, []).append(instance)
        for address in _spellings(instance):
            self.at.setdefault(address, set()).add(subject)

    def _remove(self, instance: Instance) -> None:
        subject = instance.service, instance.id
        del self.instances[subject]
        for address in _spellings(instance):
            self.at[address].remove(subject)
            if not self.at[address]:
                del self.at[address]


def _spellings(instance: Instance) -> set[str]:
    without_brackets = f"{instance.ip or instance.address}:{instance.port}"  # HAProxy's, for IPv6
    return {instance.netloc, instance.ip_netloc, without_brackets}


class GatewayLog:
    """The setting `gateway_log` of one peer."""

    def __init__(self, peer: Peer, path: str | os.PathLike[str]) -> None:
        self._peer = peer
        self._file, self._threads = LogFile(path), FileThreads()
        self._verdicts: dict[InstanceKey, Verdict] = {}
        self._telling = set[InstanceKey]()
        self._read_at = trio.current_time()
        self._has_fitted, self._unfit_lines = False, 0
        self._problem = ""

    async def serve(self) -> None:
        """Run until cancelled."""
        places = _Places(self._peer)
        self._telling.clear()
        with self._peer._subscribe(f"{ALL_NAMESPACES}/", None, places.changed.add):
            async with trio.open_nursery() as nursery:
                while True:
                    logged = await self._read()
                    await places.update()
                    now = trio.current_time()
                    await self._judge(places, logged, now)
                    self._tell_owners(places, nursery, now)
                    await trio.sleep(COUNT_INTERVAL)

    async def _read(self) -> LoggedResponses:
        def read() -> LoggedResponses:
            return read_responses(self._file.take(), _OF_THE_GATEWAY)

        try:
            logged = await self._threads.run(str(self._file.path), read)
        except OSError as error:
            if trio.current_time() - self._read_at >= _MISSING_FOR:
                self._warn(f"cannot be read: {error.strerror or error}")
            return LoggedResponses({})
        self._read_at = trio.current_time()
        self._unfit_lines += logged.other
        self._has_fitted |= logged.fitting > 0
        if self._has_fitted:
            self._problem = ""
        elif self._unfit_lines >= _MAX_UNFIT_LINES:
            self._warn(f"has no JSON lines with the fields {', '.join(FIELDS)}")
        return logged

    def _warn(self, problem: str) -> None:
        if problem != self._problem:
            self._problem, extra = problem, {"peer": self._peer.name}
            text = "the gateway's log %s marks no instance, because it %s"
            logger.warning(text, self._file.path, problem, extra=extra)

    async def _judge(self, places: _Places, logged: LoggedResponses, now: float) -> None:
        outcomes = defaultdict[InstanceKey, tuple[Outcome, ...]](tuple)
        for address, seen in logged.outcomes.items():
            for subject in places.at.get(address, ()):
                outcomes[subject] += seen
        for subject in outcomes.keys() - self._verdicts.keys():
            self._verdicts[subject] = Verdict("a gateway's log")
        for subject, verdict in list(self._verdicts.items()):
            instance = places.instances.get(subject)
            if instance is not None and (subject in outcomes or verdict.mark):
                verdict.update(self._peer, instance, outcomes[subject], now)
                if verdict.mark:  # only failures take time to judge
                    await trio.lowlevel.checkpoint()
            elif instance is None or now - verdict.heard_at > MAX_AGE:
                del self._verdicts[subject]

    def _tell_owners(self, places: _Places, nursery: trio.Nursery, now: float) -> None:
        for subject, verdict in list(self._verdicts.items()):
            if len(self._telling) >= _MAX_QUERIES:
                return
            # One query at a time, so that an earlier mark cannot overtake a later one.
            if subject not in self._telling and verdict.take_news(now):
                self._telling.add(subject)
                nursery.start_soon(self._tell, places.instances[subject], verdict.mark)
                self._verdicts[subject] = self._verdicts.pop(subject)  # the others come first

    async def _tell(self, instance: Instance, mark: Mark | None) -> None:
        await tell_owner(self._peer, instance, mark)
        self._telling.remove((instance.service, instance.id))
