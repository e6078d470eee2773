"""Checks the files that a peer's settings name, without binding a port or changing a file.

Each check calls the code that reads the file at a start, so both give the same error.
"""

import os
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import trio

from gossamer.gossip import KeyRing
from gossamer.peers.model import BadInput, BadText, ConfigError
from gossamer.peers.runtime.network import read_seed_file
from gossamer.peers.runtime.settings import PeerConfig, SeedKind, parse_seed

from ._build import check_durable
from ._fronts_and_sources import SOURCES, check_fronts
from ._security import describe_security

if TYPE_CHECKING:
    from gossamer.peers.runtime.access import Authenticator

_DISK_TIMEOUT = 5.0


async def file_errors(config: PeerConfig) -> list[ConfigError]:
    """Return what is wrong with the settings and their files, apart from service files."""
    errors = []
    for check in _CHECKS:
        try:
            check(config)
        except ConfigError as error:
            errors.append(error)
    if config.audit_log is not None:
        errors += await _audit_log_errors(Path(config.audit_log))
    if config.on:
        from ._handlers import check_handlers

        try:
            await check_handlers(config)
        except ConfigError as error:
            errors.append(error)
    return errors


async def service_errors(config: PeerConfig) -> list[ConfigError]:
    """Return what is wrong with the service files."""
    from gossamer.peers.runtime.sources.files import FileSource

    try:
        source = SOURCES["file"](config)
    except ConfigError as error:
        return [error]
    if not isinstance(source, FileSource):
        return []
    problems = await source.validate(allow_scripts=config.allow_scripts)
    return [ConfigError("services", problem) for problem in problems]


async def security_report(config: PeerConfig) -> tuple[str, list[str]]:
    """Return the line `security`, and the warnings about certificates; raises `ConfigError`."""
    access = _check_access(config)
    warnings = [] if access is None or access.expiry is None else access.expiry.warnings()
    return describe_security(config, _check_keys(config), access), warnings


def _check_keys(config: PeerConfig) -> KeyRing | None:
    if config.key_file is None:
        return None
    from gossamer.peers.runtime.encryption import read_key_file

    return read_key_file(config.key_file)


def _check_bridge_keys(config: PeerConfig) -> None:
    if config.bridge is not None:
        from ._bridge_port import read_bridge_keys

        read_bridge_keys(config)


def _check_access(config: PeerConfig) -> "Authenticator | None":
    if config.http_token_file is None and config.http_cert is None:
        return None
    from gossamer.peers.runtime.access import Authenticator

    return Authenticator(config)


def _check_seed_files(config: PeerConfig) -> None:
    for field in ("join", "bridge_join"):
        for seed in map(parse_seed, getattr(config, field)):
            try:
                if seed.kind is SeedKind.FILE:
                    read_seed_file(Path(seed.target))
            except (OSError, BadInput, BadText) as error:
                cause = error.strerror if isinstance(error, OSError) else error
                raise ConfigError(field, f"seed file {seed.target}: {cause}") from None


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
    return os.access(path, mode, effective_ids=True)


_CHECKS: tuple[Callable[[PeerConfig], object], ...] = (
    check_fronts,
    _check_keys,
    _check_bridge_keys,
    _check_access,
    _check_seed_files,
    _check_data_dir,
    SOURCES["container"],
    SOURCES["kubernetes"],
)
