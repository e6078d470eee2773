"""Checks the files that a peer's settings name, without binding a port or changing a file.

Each check calls the code that reads the file at a start, so both give the same error.
"""

import os
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import trio

from gossamer.gossip import KeyRing
from gossamer.peers.inputs.watched_files import name_files
from gossamer.peers.model import BadInput, BadText, ConfigError
from gossamer.peers.runtime.network import read_seed_file
from gossamer.peers.runtime.settings import (
    PeerConfig,
    SeedKind,
    check_gossip_exposure,
    parse_seed,
    stays_on_host,
)
from gossamer.peers.system.process import FileThreads, FileTimeout

from ._build import check_durable
from ._fronts_and_sources import SOURCES, check_fronts
from ._security import NotChecked, describe_security, ring_in_variable

_DISK_TIMEOUT = 5.0


class _Checks:
    """Runs checks of one configuration, and collects their errors."""

    def __init__(self, config: PeerConfig, threads: FileThreads | None) -> None:
        self._config = config
        self.threads = threads or FileThreads(in_place=True)
        self.errors: list[ConfigError] = []

    async def run[T](
        self, check: Callable[[PeerConfig], T], *files: str | os.PathLike[str] | None
    ) -> T | None:
        """Return the result of a check that reads these files; None after an error."""
        call = partial(check, self._config)
        name = name_files([Path(file).absolute() for file in files if file is not None])  # noqa: ASYNC240 - it opens no file
        try:
            return await self.threads.run(name, call) if name else call()
        except FileTimeout as error:
            self.errors.append(NotChecked("config", str(error)))
        except ConfigError as error:
            self.errors.append(error)
        return None


async def file_errors(
    config: PeerConfig, threads: FileThreads | None = None, *, in_memory: bool = False
) -> list[ConfigError]:
    """Return what is wrong with the settings and their files, apart from service files.

    A running peer passes its `threads`, and whether its network is `in_memory`, and needs no key.
    """
    checks = _Checks(config, threads)
    await checks.run(check_fronts)
    if not in_memory:
        await checks.run(check_gossip_exposure)
    ring = await checks.run(_read_mesh_keys, config.key_file)
    if config.bridge is not None:
        from ._bridge_port import read_bridge_keys

        await checks.run(partial(read_bridge_keys, mesh_ring=ring), config.bridge_key_file)
    if _has_access_files(config):
        from gossamer.peers.runtime.access import watch_tls, watch_tokens

        await checks.run(watch_tokens, config.http_token_file)
        await checks.run(watch_tls, config.http_cert, config.http_key, config.http_client_ca)
    if config.check_cert is not None or config.check_ca is not None:
        from gossamer.peers.runtime.access import watch_check_tls

        await checks.run(watch_check_tls, config.check_cert, config.check_key, config.check_ca)
    for field, file in _seed_files(config):
        await checks.run(partial(_check_seed_file, field, file), file)
    await checks.run(_check_data_dir, config.data_dir)
    await checks.run(SOURCES["container"])
    await checks.run(SOURCES["kubernetes"])
    errors = checks.errors
    if config.audit_log is not None:
        errors += await _audit_log_errors(Path(config.audit_log))
    if config.on:
        from ._handlers import check_handlers

        try:
            await check_handlers(config, accepts_plain=ring is not None and ring.plain)
        except ConfigError as error:
            errors.append(error)
    return errors


async def service_errors(
    config: PeerConfig, threads: FileThreads | None = None
) -> list[ConfigError]:
    """Return what is wrong with the service files."""
    from gossamer.peers.runtime.sources.files import FileSource

    checks = _Checks(config, threads)
    source = await checks.run(SOURCES["file"], config.services_file, config.services_dir)
    if not isinstance(source, FileSource):
        return checks.errors
    problems = await source.validate(allow_scripts=config.allow_scripts, threads=checks.threads)
    return [ConfigError("services", problem) for problem in problems]


async def security_report(config: PeerConfig) -> tuple[str, list[str]]:
    """Return the line `security`, and the warnings about certificates; raises `ConfigError`."""
    access = None
    if _has_access_files(config):
        from gossamer.peers.runtime.access import Authenticator

        access = Authenticator(config)
    warnings = [] if access is None or access.expiry is None else access.expiry.warnings()
    ring = _read_mesh_keys(config)
    return describe_security(config, ring, access, stays_on_host=stays_on_host(config)), warnings


def _read_mesh_keys(config: PeerConfig) -> KeyRing | None:
    """Return the ring of the key file, or else of the variable; raises `ConfigError`."""
    if config.key_file is None:
        return ring_in_variable()
    from gossamer.peers.runtime.encryption import read_key_file

    return read_key_file(config.key_file)


def _has_access_files(config: PeerConfig) -> bool:
    return config.http_token_file is not None or config.http_cert is not None


def _seed_files(config: PeerConfig) -> Iterator[tuple[str, str]]:
    """Yield the setting and the path of each seed file."""
    for field in ("join", "bridge_join"):
        for seed in map(parse_seed, getattr(config, field)):
            if seed.kind is SeedKind.FILE:
                yield field, seed.target


def _check_seed_file(field: str, file: str, _: PeerConfig) -> None:
    try:
        read_seed_file(Path(file))
    except (OSError, BadInput, BadText) as error:
        cause = error.strerror if isinstance(error, OSError) else error
        raise ConfigError(field, f"seed file {file}: {cause}") from None


def _check_data_dir(config: PeerConfig) -> None:
    if config.data_dir is None:
        check_durable(config, config.registry_config())
        return
    from gossamer.peers.runtime.storage import kept_name

    path = Path(config.data_dir)
    # A peer creates missing directories.
    nearest = next(parent for parent in (path, *path.parents) if _may(parent, os.F_OK))
    if not (nearest.is_dir() and _may(nearest, os.W_OK)):
        raise ConfigError("data_dir", f"data_dir {path}: {nearest} is not a writable directory")
    if (owner := kept_name(path)) not in (None, config.name):
        raise ConfigError("data_dir", f"data_dir {path} belongs to peer {owner!r}")


async def _audit_log_errors(path: Path) -> list[ConfigError]:
    # In a thread, since a reload must not block the event loop on a hanging disk.
    is_writable = False
    with trio.move_on_after(_DISK_TIMEOUT):
        is_writable = await trio.to_thread.run_sync(_is_writable, path, abandon_on_cancel=True)
    return [] if is_writable else [ConfigError("audit_log", f"audit_log {path} cannot be written")]


def _is_writable(path: Path) -> bool:
    if _may(path, os.F_OK):
        return _may(path, os.W_OK) and not path.is_dir()
    return _may(path.parent, os.W_OK) and path.parent.is_dir()


def _may(path: Path, mode: int) -> bool:
    return os.access(path, mode, effective_ids=os.access in os.supports_effective_ids)
