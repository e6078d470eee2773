"""How a client connects, and the environment variables that say so."""

import os
from pathlib import Path
from typing import NamedTuple

from gossamer.peers.inputs import Credentials, at_home, clean_token

from ._credential_files import CredentialFiles, read_token_file

DEFAULT_HTTP = "127.0.0.1:8761"


class ConnectionSettings(NamedTuple):
    """How a program connects to its peers."""

    headers: dict[str, str]
    credentials: CredentialFiles | None
    timeout: float
    server_name: str | None = None
    """The name that the peer's certificate must have, if not the host of its address."""


def address_from_env() -> str:
    """Return the address of the peer, or the addresses, that the environment names."""
    return os.environ.get("GOSSAMER_HTTP") or DEFAULT_HTTP


def server_name_from_env() -> str | None:
    """Return the name that the environment expects in the peer's certificate."""
    return os.environ.get("GOSSAMER_TLS_SERVER_NAME") or None


def credentials_from_env(
    token_file: str | None = None,
    cacert: str | None = None,
    cert: str | None = None,
    key: str | None = None,
) -> Credentials:
    """Return the credentials in these files, or else in the environment; raises `ValueError`."""
    token_file = token_file or os.environ.get("GOSSAMER_TOKEN_FILE") or None
    return Credentials(
        _read_token(token_file),
        cacert or os.environ.get("GOSSAMER_CACERT") or None,
        cert or os.environ.get("GOSSAMER_CERT") or None,
        key or os.environ.get("GOSSAMER_KEY") or None,
        None if token_file is None else _path_to_follow(token_file),
    )


def _path_to_follow(file: str) -> str | None:
    path = at_home(Path(file)).absolute()
    return str(path) if path.is_file() else None  # a pipe can be read only once


def _read_token(file: str | None) -> str | None:
    text = os.environ.get("GOSSAMER_TOKEN") or None
    try:
        if file is not None:
            return read_token_file(file)
        return None if text is None else clean_token(text)
    except ValueError as error:
        raise ValueError(f"GOSSAMER_TOKEN {error}." if file is None else f"{error}.") from None
