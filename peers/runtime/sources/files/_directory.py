"""Follows the files that define services.

A file counts when it was the same twice, a second apart. So half-written files are not read, and a
file that is removed and written again does not end its services.
If a file is damaged, empty or cannot be read, its services stay as they were.
_file_set.py joins the files; a change waits one more look for those that were written with it.
"""

import re
from codecs import BOM_UTF8
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, cast

import trio

from gossamer.gossip import compose, the_setting
from gossamer.peers.model import ConfigError, FailingComponent, Registration
from gossamer.peers.model.api import Catalog, Metric
from gossamer.peers.runtime.sources import Reconciler, SourceInstance
from gossamer.peers.system.files import read_file
from gossamer.peers.system.log import logger
from gossamer.peers.system.process import FileThreads, describe_fault, ends_peer, name_some

from ._consul import definitions_of, with_unique_ids
from ._file_set import FileDefinitions, FileSet
from ._host_ids import HostCatalog, HostIds
from ._reading import SIZE_MOST, FileContent, is_hcl, parse_file, read_services

FILES_MOST = 1024
"""The largest number of files of one directory."""

# In seconds.
_LOOK_EVERY = 1.0
_APPLY_TIMEOUT = 30.0
_JOIN_TIMEOUT = 3.0
# In bytes. Larger files are parsed in a thread, since they would block the peer for too long.
_SMALL = 16_384
_SUFFIXES = (".toml", ".json")
# Hidden files, and files that editors and package managers leave.
_TEMPORARY = re.compile(
    r"\..*|.*~|#.*#|.*\.(sw.|te?mp|bak|old|orig|rej|save|part|partial|dpkg-.*|rpm.*|ucf-.*)",
    re.DOTALL | re.IGNORECASE,
)

_Stamp = tuple[int, ...] | None
# Of a file that must be read again, although it may be the same.
_UNREAD: _Stamp = ()


@dataclass(slots=True)
class _File:
    """The state of one file."""

    seen: _Stamp = None
    read: _Stamp = None
    """The stamp at the last reading; it differs from `seen` until the file has settled."""
    defined: FileDefinitions = field(default_factory=FileDefinitions)
    trouble: str | None = None
    """Why it cannot be read now."""
    is_empty: bool = False

    @property
    def was_valid(self) -> bool:
        return self.defined.valid is not None

    @property
    def is_settling(self) -> bool:
        return self.read not in (self.seen, _UNREAD)


class FileSource:
    """The services in the peer's configuration file, and in all files of a directory."""

    name = "file"
    is_ready = False

    def __init__(self, file: Path | None, directory: Path | None, *, peer: str) -> None:
        """Raises `ConfigError` if the directory cannot be read, or the file has a mistake."""
        self._file = file
        self._directory = directory
        self._peer = peer
        self._threads = FileThreads()
        self._files: dict[Path, _File] = {}
        # Files of the directory that define no services, and those that the log has named.
        self._others: set[str] = set()
        self._named: set[str] = set()
        self._left_out: str | None = None
        """Why a part of the directory is not read."""
        self._reconciler: Reconciler | None = None
        self._hurry = trio.Event()
        self._next_look = trio.Event()
        self._conflicts: list[str] = []
        self._complaints: dict[str, None] = {}
        if file is not None:
            read_services(file, alone=False)
        if directory is not None:
            try:
                list(directory.iterdir())
            except OSError as error:
                raise ConfigError(
                    "services_dir", f"services_dir {directory} cannot be read: {error.strerror}"
                ) from None

    async def serve(
        self, catalog: Catalog, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Register the services, and follow the files; it has started when they are registered."""
        ids = HostIds(cast(HostCatalog, catalog), self._peer)
        self._reconciler = reconciler = Reconciler(
            catalog, self.name, peer=self._peer, on_registered=ids.hand_over
        )
        async with trio.open_nursery() as nursery:
            await self._look(settled=True)
            offers = await self._collect()
            reconciler.lack(self._troubles())
            await nursery.start(reconciler.serve)
            await _await_mesh(catalog, reconciler, ids, offers)
            await ids.define([offer.registration for offer in offers])
            self._offer(reconciler, _with_ids(offers, ids))
            await reconciler.settle()
            self.is_ready = True
            task_status.started()
            is_due = False
            while True:
                with trio.move_on_after(_LOOK_EVERY):
                    await self._hurry.wait()
                is_hurried, self._hurry = self._hurry.is_set(), trio.Event()
                this_look, self._next_look = self._next_look, trio.Event()
                has_changed = await self._look(settled=is_hurried)
                has_waited, is_due = is_due, is_due or has_changed
                is_settling = any(file.is_settling for file in self._files.values())
                if is_due and (has_waited or not is_settling):
                    offers, is_due = await self._collect(), False
                    await ids.define([offer.registration for offer in offers])
                    self._offer(reconciler, _with_ids(offers, ids))
                elif not is_due and await ids.review():
                    self._offer(reconciler, _with_ids(offers, ids))
                reconciler.lack(self._troubles())
                this_look.set()

    def reload(self) -> None:
        """Read the files as they are now."""
        self._hurry.set()

    async def apply(self) -> list[str]:
        """Reload, wait until the services are registered, and return the problems."""
        self.reload()
        with trio.move_on_after(_APPLY_TIMEOUT):
            await self._next_look.wait()
            assert self._reconciler is not None
            await self._reconciler.settle()
            return self._reconciler.problems()
        return [f"the service files were not applied within {_APPLY_TIMEOUT:g} s"]

    async def validate(self, *, allow_scripts: bool, threads: FileThreads) -> list[str]:
        """Read all files without registering anything, and return the problems."""
        self._threads = threads
        await self._look(settled=True)
        await self._collect()  # finds the conflicts
        for sentence in self.ignored():
            self._complain_once(sentence)
        problems = list(self._troubles())
        for path, file in self._files.items():
            checks: list[Any] = [
                check for service in file.defined.services for check in service.checks or ()
            ]
            checks += definitions_of(file.defined.checks)
            if not allow_scripts and any("script" in check for check in checks):
                problems.append(
                    compose(
                        f"{path} has a script check, which needs ", the_setting("allow_scripts")
                    )
                )
        return problems

    def ignored(self) -> list[str]:
        """Return a sentence that names the directory's entries that are not read, if it has any."""
        return [self._describe_others(self._others)] if self._others else []

    def metrics(self) -> Iterable[Metric]:
        """Return the metrics of the files."""
        return () if self._reconciler is None else self._reconciler.metrics()

    @property
    def trouble(self) -> FailingComponent | None:
        """The entries that cannot be read or registered now; None if there are none."""
        return None if self._reconciler is None else self._reconciler.trouble

    async def _look(self, *, settled: bool) -> bool:
        """Read changed files that have settled; return whether the services may have changed."""
        has_changed = False
        paths = await self._paths()
        stamps = await self._threads.run_all({str(path): partial(_stamp, path) for path in paths})
        for path, get_stamp in zip(paths, stamps, strict=True):
            file = self._files.setdefault(path, _File())
            try:
                stamp = get_stamp()
            except OSError as error:
                self._refuse(path, file, f"{path} cannot be read: {error.strerror}")
                file.read = _UNREAD
                continue
            is_settled = settled or stamp == file.seen
            file.seen = stamp
            if not is_settled or (stamp is not None and stamp == file.read):
                continue
            if stamp is None:
                has_changed = has_changed or file.read is not None
                del self._files[path]
            else:
                file.read = stamp
                has_changed = await self._read(path, file) or has_changed
        return has_changed

    async def _read(self, path: Path, file: _File) -> bool:
        """Read a file; return whether its definitions may have changed."""
        read = partial(self._threads.run, str(path), partial(read_file, path, SIZE_MOST))
        if is_hcl(path) and path != self._file:
            data = b""
            with suppress(OSError):  # as the agent's own settings, which only Consul may read
                data = await read()
            file.defined, file.trouble = FileDefinitions.of_hcl(data), None
            return True
        try:
            data = await read()
            try:
                content = await _run(
                    partial(parse_file, alone=path != self._file, peer=self._peer), path, data
                )
            except ConfigError as error:
                self._refuse(path, file, str(error))
                await _run(partial(file.defined.note_refused, peer=self._peer), path, data)
                return True
        except OSError as error:
            self._refuse(path, file, f"{path} cannot be read: {error.strerror}")
            file.read = _UNREAD  # try again with the next look
            return False
        except Exception as error:
            if ends_peer(error):
                raise
            why = f"a bug in gossamer: {path} cannot be read, {describe_fault(error)}"
            self._refuse(path, file, why)
            return False
        file.is_empty = not data.removeprefix(BOM_UTF8).strip()
        return self._accept(path, file, content)

    def _accept(self, path: Path, file: _File, content: FileContent) -> bool:
        """Take the content of a valid file, unless it is empty; return whether it counts."""
        is_alone = path != self._file
        # A full disk or a failed template leaves an empty file, so that is no decision.
        if file.is_empty and file.defined.services:
            self._refuse(path, file, _describe_empty(path))
            return False
        if file.is_empty and is_alone and not file.was_valid:
            file.trouble = None  # it may have had services in an earlier run; see `_troubles`
            self._complain_once(f"{path} defines no service")
            return False
        if file.was_valid or file.trouble:
            what = path if is_alone else f"the [[service]] tables of {path}"
            count = len(content.services)
            logger.info("reloaded %s: %d services", what, count, extra=self._extra(path))
        elif is_alone and not (content.services or content.checks):
            self._complain_once(f"{path} defines no service")
        file.defined, file.trouble = FileDefinitions(content), None
        return True

    def _refuse(self, path: Path, file: _File, why: str) -> None:
        if file.trouble != why:
            file.trouble = why
            logger.error("%s; its services are unchanged", why, extra=self._extra(path))

    def _extra(self, path: Path) -> dict[str, str]:
        return {"peer": self._peer, "about": str(path), "topic": "files"}

    async def _paths(self) -> list[Path]:
        found = [] if self._file is None else [self._file]
        if self._directory is not None:
            try:
                present = await self._threads.run(
                    str(self._directory), partial(_list, self._directory)
                )
            except OSError as error:
                self._left_out = (
                    f"{self._directory} cannot be read ({error.strerror}); its services are"
                    " unchanged"
                )
                self._complain_once(self._left_out)
                return found
            self._left_out = None
            names = [each for each in present if each.suffix.lower() in _SUFFIXES]
            self._name_others({each.name for each in present} - {each.name for each in names})
            if len(names) > FILES_MOST:
                self._left_out = (
                    f"{self._directory} has more than {FILES_MOST} files: the rest is left out"
                )
                self._complain_once(self._left_out)
            found += [*names, *filter(is_hcl, present)][:FILES_MOST]
        return list(dict.fromkeys([*found, *self._files]))

    def _name_others(self, present: set[str]) -> None:
        """Log each file without services once, unless it is gone before the next look."""
        new = present & self._others - self._named
        self._others, self._named = present, present & (self._named | new)
        if new:
            self._complain_once(self._describe_others(new))

    def _describe_others(self, names: Iterable[str]) -> str:
        return (
            f"{self._directory}: services are defined in files *.toml, or *.json as for"
            f" Consul, so these are left out: {name_some(sorted(names))}"
        )

    def _troubles(self) -> Iterator[str]:
        if self._left_out is not None:
            yield self._left_out
        yield from (each.trouble for each in self._files.values() if each.trouble is not None)
        if self._reconciler is not None and self._reconciler.has_unlisted:
            unknown = ((path, file) for path, file in self._files.items() if not file.was_valid)
            yield from (_describe_empty(path) for path, file in unknown if file.is_empty)
        yield from self._conflicts

    async def _collect(self) -> list[SourceInstance]:
        files = FileSet({path: file.defined for path, file in self._files.items()}, self._peer)
        offers = await files.offers()
        self._conflicts = files.problems
        for sentence in self._conflicts:
            self._complain_once(sentence)
        return _replaced(offers, with_unique_ids([offer.registration for offer in offers]))

    def _offer(self, reconciler: Reconciler, offers: Iterable[SourceInstance]) -> None:
        reconciler.want(offers, complete=all(file.was_valid for file in self._files.values()))

    def _complain_once(self, sentence: str) -> None:
        if sentence not in self._complaints:
            if len(self._complaints) >= FILES_MOST:
                self._complaints.clear()
            self._complaints[sentence] = None
            logger.warning("%s", sentence, extra={"peer": self._peer, "topic": "files"})


async def _await_mesh(
    catalog: Catalog, reconciler: Reconciler, ids: HostIds, offers: list[SourceInstance]
) -> None:
    """Give the peer a moment to join, if some ids depend on that; register the others meanwhile."""
    if catalog.condition().joined:
        return
    independent = [offer for offer in offers if not ids.needs_mesh(offer.registration)]
    if len(independent) == len(offers):
        return
    await ids.define([offer.registration for offer in independent])
    reconciler.want(_with_ids(independent, ids), complete=False)
    with trio.move_on_after(_JOIN_TIMEOUT):
        await ids.joined()


def _describe_empty(path: Path) -> str:
    return f"{path} is empty: restore it, or delete it to deregister its services"


def _with_ids(offers: Iterable[SourceInstance], ids: HostIds) -> list[SourceInstance]:
    return _replaced(offers, ids.registrations())


def _replaced(
    offers: Iterable[SourceInstance], services: Iterable[Registration]
) -> list[SourceInstance]:
    pairs = zip(offers, services, strict=True)
    return [offer._replace(registration=service) for offer, service in pairs]


async def _run[T](parse: Callable[[Path, bytes], T], path: Path, data: bytes) -> T:
    if len(data) > _SMALL:
        return await trio.to_thread.run_sync(parse, path, data)
    await trio.lowlevel.checkpoint()  # a thousand small files take 0.2 s
    return parse(path, data)


def _list(directory: Path) -> list[Path]:
    return sorted(path for path in directory.iterdir() if not _TEMPORARY.fullmatch(path.name))


def _stamp(path: Path) -> _Stamp:
    """Return the state of a file; None if it does not exist. Other errors are raised."""
    try:
        found = path.stat()
    except FileNotFoundError, NotADirectoryError:
        return None
    return found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns
