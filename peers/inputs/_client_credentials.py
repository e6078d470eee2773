"""The token and the TLS files with which a client connects to a peer."""

import os
import re
from typing import NamedTuple
lazy import ssl

from ._text_files import at_home

# The tokens of RFC 6750, section 2.1, and all other visible ASCII characters.
_TOKEN = re.compile(r"[!-~]{1,4096}")


class Credentials(NamedTuple):
    """The credentials of a client, and the authority that it trusts; files are in PEM."""

    token: str | None = None
    ca: str | os.PathLike[str] | None = None
    """The authority that signed the peers' certificates; None means the system's authorities."""
    certificate: str | os.PathLike[str] | None = None
    """The client's certificate; it includes the private key unless `key` names it."""
    key: str | os.PathLike[str] | None = None
    token_file: str | None = None
    """The absolute path of the file that `token` came from."""

    def headers(self) -> dict[str, str]:
        """Return the headers for each request."""
        return {} if self.token is None else {"Authorization": f"Bearer {self.token}"}

    def tls(self) -> ssl.SSLContext:
        """Return the TLS context for connections; raises `ValueError` that names the wrong file."""
        ca, certificate, key = map(at_home, (self.ca, self.certificate, self.key))
        try:
            context = client_context(ca)
        except OSError as error:
            raise ValueError(f"{self.ca} {_why(error)}") from None
        if certificate is not None:
            try:
                context.load_cert_chain(certificate, key, password=_refuse)
            except (OSError, ValueError) as error:
                files = self.certificate if self.key is None else f"{self.certificate}, {self.key}"
                raise ValueError(f"{files}: {_why(error)}") from None
        return context


def client_context(ca: str | os.PathLike[str] | None = None) -> ssl.SSLContext:
    """Return a context that verifies servers, by this authority or else by the system's."""
    context = ssl.create_default_context(cafile=ca)
    # It refuses an authority from plain `openssl req -x509`, and those of many Kubernetes clusters.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def clean_token(text: str) -> str:
    """Return a token without surrounding spaces; raises `ValueError` with the end of a sentence."""
    token = text.strip()
    if not _TOKEN.fullmatch(token):
        raise ValueError("has no token; a token is one word of letters, digits and punctuation")
    return token


# Without this callback, OpenSSL would ask for the password at the terminal.
def _refuse() -> str:
    raise ValueError("the key has a password; give one without")


def _why(error: Exception) -> str:
    if isinstance(error, FileNotFoundError):
        return "does not exist"
    if isinstance(error, OSError) and error.strerror and type(error).__name__ != "SSLError":
        return f"cannot be read ({error.strerror})"
    return str(error) if isinstance(error, ValueError) else "is not a PEM certificate"
