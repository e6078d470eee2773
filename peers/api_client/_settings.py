"""How a client connects, and the environment variables that say so."""

import os
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from gossamer.peers.inputs import BadText, Credentials, at_home, clean_token, decode_text

if TYPE_CHECKING:
    import ssl

DEFAULT_HTTP = "127.0.0.1:8761"


class ConnectionSettings(NamedTuple):
    """How a program connects to its peers."""

    headers: dict[str, str]
    tls: "ssl.SSLContext | None"
    timeout: float
    server_name: str | None = None
    """The name that the peer's certificate must have, if not the host of its address."""


def address_from_env() -> str:
    """Return the address of the peer, or the addresses, that the environment names."""
    return os.environ.get("GOSSAMER_HTTP") or DEFAULT_HTTP


def credentials_from_env(
    token_file: str | None = None,
    cacert: str | None = None,
    cert: str | None = None,
    key: str | None = None,
) -> Credentials:
    """Return the credentials in these files, or else in the environment; raises `ValueError`."""
    return Credentials(
        _read_token(token_file or os.environ.get("GOSSAMER_TOKEN_FILE")),
        cacert or os.environ.get("GOSSAMER_CACERT"),
        cert or os.environ.get("GOSSAMER_CERT"),
        key or os.environ.get("GOSSAMER_KEY"),
    )


def _read_token(file: str | None) -> str | None:
    source, text = "GOSSAMER_TOKEN", os.environ.get("GOSSAMER_TOKEN")
    if file is not None:
        source = file
        try:
            text = decode_text(at_home(Path(file)).read_bytes())
        except OSError as error:
            raise ValueError(
                f"The token file {file} cannot be read ({error.strerror}); give another file, or"
                " put the token itself into GOSSAMER_TOKEN."
            ) from None
        except BadText as error:
            raise ValueError(f"The token file {file} {error}.") from None
    try:
        return None if text is None else clean_token(text)
    except ValueError as error:
        raise ValueError(f"{source} {error}.") from None
