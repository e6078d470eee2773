"""The token file of the HTTP interface: each token with its scopes.

[orders]                                        # a name, which the log shows
token = "9b1f..."                               # or a list: the new one and the old one
scopes = ["read", "register:orders"]

[deploy]
certificate = "deploy.example.com"              # a name in a client's certificate
scopes = ["operate", "register:*"]

[anonymous]                                     # for callers without a token
scopes = ["read"]
"""

import json
import os
import re
import secrets
import ssl
import stat
from collections.abc import Collection, Iterable, Iterator, Sequence
from copy import copy
from functools import partial
from glob import escape
from hashlib import blake2b
from pathlib import Path
from typing import Any

from gossamer.gossip import compose, frozen, the_setting
from gossamer.peers.inputs import at_home, decode_text, suggest
from gossamer.peers.inputs.windows import WINDOWS
from gossamer.peers.model import (
    BadInput,
    BadText,
    ConfigError,
    check_text,
    check_visible,
    parse_toml,
)
from gossamer.peers.runtime.health import CheckContexts, create_contexts
from gossamer.peers.runtime.settings import place_of
from gossamer.peers.system.files import SecretFiles, locked_directory, read_file, write_whole
from gossamer.peers.system.http import Scopes
from gossamer.peers.system.standard_tls import StandardContext

ANONYMOUS = "anonymous"
# An override of a status names its author with as many characters.
NAME_LENGTH = 128
# A shorter token can be guessed, or is a word.
SHORTEST = 16
LONGEST = 1024
_ENTRIES = ("token", "certificate", "scopes")
# Each with whether a name follows it after a colon. The table of operations
# (`peers/model/api/_operation_rules.py`) uses them; docs/guides/run/security.md has a row for each.
_SCOPES = {
    "read": False,
    "register": True,
    "operate": False,
    "kv": True,
    "traffic": True,
    # Only `all` includes it, since a broadcast or a query may run commands on every member.
    "broadcast": True,
    "all": False,
}
_INCLUDES = {
    "operate": ("read",),
    "all": (
        *("operate", "read", "read:*/", "kv:read:*", "kv:write:*", "broadcast:*"),
        *("register:*", "register:*/*", "traffic:*", "traffic:*/*"),
    ),
}
_HASH_KEY = secrets.token_bytes(32)
_FILES = SecretFiles(
    "http_token_file",
    "token file",
    "'gossamer tokengen' writes one, as docs/guides/run/security.md shows",
    size=1 << 20,
)


@frozen
class Token:
    """An entry of the token file: a caller with its secrets and scopes."""

    name: str
    scopes: Scopes
    secrets: tuple[bytes, ...] = ()
    certificate: str | None = None


@frozen
class Credential:
    """One way to act as an entry: a secret, its certificate, or nothing for `[anonymous]`."""

    name: str
    scopes: Scopes
    label: str
    """The name; if the entry has several, also `:1` for its first secret, or `:certificate`."""
    digest: bytes
    """The same after any edit of the file that keeps this credential."""


class Tokens:
    """The tokens of one file.

    Secrets are compared by a keyed hash, so that the time of an answer reveals nothing about them.
    It is the same for one token and for thousands.
    """

    def __init__(self, tokens: Collection[Token]) -> None:
        self.credentials: list[Credential] = []
        self._by_hash: dict[bytes, Credential] = {}
        self._by_certificate: dict[str, Credential] = {}
        self.anonymous: Credential | None = None
        """That of callers without a token."""
        for token in tokens:
            for place, secret in enumerate(token.secrets, 1):
                credential = self._add(token, str(place), secret)
                self._by_hash.setdefault(credential.digest, credential)
            # No secret has a space.
            if name := token.certificate:
                self._by_certificate[name] = self._add(token, "certificate", f" {name}".encode())
            if token.name == ANONYMOUS:
                self.anonymous = self._add(token, "", b" ")

    def _add(self, token: Token, which: str, identity: bytes) -> Credential:
        has_several = len(token.secrets) + bool(token.certificate) > 1
        label = f"{token.name}:{which}" if has_several else token.name
        # Open streams are checked once for each object of scopes, and each check counts as a use.
        self.credentials.append(Credential(token.name, copy(token.scopes), label, _hash(identity)))
        return self.credentials[-1]

    def anonymous_scopes(self) -> list[str]:
        """Return the scopes of callers without a token, except those that others include."""
        scopes = () if self.anonymous is None else self.anonymous.scopes.texts
        included = {part for scope in scopes for part in _INCLUDES.get(scope, ())}
        return [scope for scope in scopes if scope not in included]

    def find(self, secret: bytes) -> Credential | None:
        """Return the credential with this secret."""
        return self._by_hash.get(_hash(secret))

    def certified(self, names: Iterable[str]) -> Credential | None:
        """Return the credential of a certificate that has these names."""
        known = self._by_certificate
        return next((known[name] for name in names if name in known), None)


def _hash(secret: bytes) -> bytes:
    return blake2b(secret, key=_HASH_KEY).digest()


def read_tokens(path: str | os.PathLike[str], *, exposes_handlers: bool = False) -> Tokens:
    """Return the tokens in a file; `exposes_handlers` if other hosts could start commands.

    Raises `ConfigError` for `http_token_file`, which names the entry and quotes no token.
    """
    return _parse(_FILES.read_toml(path), path, exposes_handlers=exposes_handlers)


def _parse(
    table: dict[str, Any], path: str | os.PathLike[str], *, exposes_handlers: bool = False
) -> Tokens:
    try:
        tokens = [_read(name, entry) for name, entry in table.items()]
        _check_different(tokens)
        if exposes_handlers and "all" in table.get(ANONYMOUS, {}).get("scopes", ()):
            raise BadInput(
                ANONYMOUS,
                compose(
                    f"in [{ANONYMOUS}], the scope all lets any host start the commands of ",
                    the_setting("on"),
                    ": list the other scopes without broadcast, or serve HTTP on 127.0.0.1 only",
                ),
            )
    except BadInput as error:
        where = place_of(path, error.field)
        raise ConfigError(_FILES.field, compose(f"{_FILES.name} {path}: ", error, where)) from None
    return Tokens(tokens)


def add_token(path: str, name: str, scopes: Sequence[str]) -> str:
    """Append an entry with a new token to a file, which may be new, and return the token.

    The file keeps its comments, owner and mode. Raises `BadInput` or `ConfigError`, and then leaves
    it unchanged.
    """
    for scope in scopes:
        check_text("scope", scope, LONGEST)
        # A pattern may have commas, so a list would pass for one.
        if any(part.partition(":")[0].strip() in _SCOPES for part in scope.split(",")[1:]):
            raise BadInput("scopes", f"the scopes in {scope!r} need spaces in place of commas")
    token = secrets.token_hex(32)
    Scopes(_scopes(list(scopes)))  # its errors need not name the entry
    _read(name, {"token": token, "scopes": list(scopes)})
    quote = partial(json.dumps, ensure_ascii=False)
    heading = name if re.fullmatch(r"[\w-]+", name, re.ASCII) else quote(name)
    entry = f'[{heading}]\ntoken = "{token}"\nscopes = {quote(scopes)}\n'
    target = Path(os.path.realpath(at_home(path)))
    try:
        with locked_directory(target.parent):
            if not target.exists():
                write_whole(target, entry)
                return token
            # Not `read_tokens`: root may edit the file of a peer that runs as another user.
            text, status = decode_text(read_file(target, _FILES.size)), target.stat()
            if status.st_mode & stat.S_IRWXO and not WINDOWS:
                raise BadInput("file", f"other users have access to {path}: chmod 600 {path}")
            if name in (table := parse_toml(text)):
                raise BadInput("name", f"{path} already has [{name}]; choose another name")
            _parse(table, path)
            text = f"{text.rstrip()}\n\n{entry}".lstrip()
            if len(text.encode()) > _FILES.size:
                raise BadInput("file", f"{path} would have more than {_FILES.size} bytes")
            mode, owner = stat.S_IMODE(status.st_mode), (status.st_uid, status.st_gid)
            write_whole(target, text, mode=mode, owner=owner)
    except OSError as error:
        raise _FILES.unusable(path, "cannot be written", error) from None
    except BadText as error:  # its whole message may quote a token
        raise BadInput("file", f"{path} {error.fault} at line {error.line}") from None
    return token


def _read(name: str, entry: object) -> Token:
    if not isinstance(entry, dict):
        # A token may stand where a name belongs, so it is not quoted.
        raise BadInput(name, "each token needs its own table, which begins with [NAME]")
    try:
        check_visible("name", check_text("name", name, NAME_LENGTH))
        if ":" in name:
            raise BadInput("name", "the name must not contain a colon")
        for key in entry:
            if key not in _ENTRIES:
                raise BadInput(key, f"there is no {key!r}; expected one of {', '.join(_ENTRIES)}")
        given = tuple(_secrets(entry.get("token", [])))
        certificate = entry.get("certificate")
        if certificate is not None:
            certificate = check_text("certificate", certificate, LONGEST)
        if name == ANONYMOUS and (given or certificate):
            raise BadInput(
                "token", "this entry is for callers without a token, so it must not have one"
            )
        if name != ANONYMOUS and not given and not certificate:
            raise BadInput("token", "it has no token; make one with 'gossamer tokengen'")
        return Token(name, Scopes(_scopes(entry.get("scopes"))), given, certificate)
    except BadInput as error:
        raise BadInput(name, f"in [{name}], {error}") from None


def _secrets(given: object) -> Iterator[bytes]:
    for each in given if isinstance(given, list) else [given]:
        if not isinstance(each, str) or not each.isascii() or not each.isprintable() or " " in each:
            raise BadInput("token", "a token must consist of ASCII characters without spaces")
        if not SHORTEST <= len(each) <= LONGEST:
            raise BadInput(
                "token",
                f"a token must have {SHORTEST} to {LONGEST} characters;"
                " make one with 'gossamer tokengen'",
            )
        yield each.encode()


def _scopes(given: object) -> Iterator[str]:
    # An empty list takes all rights away; if it were refused, the old ones would stay.
    if not isinstance(given, list):
        raise BadInput("scopes", 'scopes must be a list, as in ["read", "register:orders"]')
    for each in given:
        verb, colon, name = each.partition(":") if isinstance(each, str) else (str(each), "", "")
        if verb not in _SCOPES:
            raise BadInput("scopes", f"there is no scope {each!r}; {suggest(verb, _SCOPES)}")
        if verb == "kv":
            yield _key_scope(name)
            continue
        if _SCOPES[verb] and not name:
            what = "a name" if verb == "broadcast" else "a service"
            raise BadInput(
                "scopes", f"the scope {verb} needs {what}, or a pattern: {verb}:orders-*"
            )
        if verb == "read" and name.endswith("/"):  # a namespace
            yield each
            continue
        if colon and not _SCOPES[verb]:
            raise BadInput("scopes", f"the scope {verb} takes no name; write {verb!r} alone")
        yield each
        yield from _INCLUDES.get(verb, ())


def _key_scope(name: str) -> str:
    """Return the scope for all keys that begin with a prefix, as `Scopes` matches it."""
    action, colon, prefix = name.partition(":")
    if action not in {"read", "write"} or not colon:
        raise BadInput(
            "scopes", "the scope kv needs an action and a prefix: kv:read:app/ or kv:write:app/"
        )
    return f"kv:{action}:{escape(prefix.removesuffix('*'))}*"


def _check_different(tokens: Iterable[Token]) -> None:
    owners: dict[bytes | str, str] = {}
    for token in tokens:
        claims: list[bytes | str] = [*token.secrets]
        if token.certificate is not None:
            claims.append(token.certificate)
        for each in claims:
            other = owners.setdefault(each, token.name)
            if other != token.name:
                raise BadInput(token.name, f"[{other}] and [{token.name}] have the same token")


# The certificates and authorities of the HTTP interface, and those of health checks.


def read_certificates(certificate: Path, key: Path, client_ca: Path | None) -> ssl.SSLContext:
    """Return the settings of TLS 1.2 and later with a certificate and its key.

    With `client_ca`, clients may show certificates of that authority.
    Raises `ConfigError` that names the setting, the file, and the fault.
    """
    context = StandardContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    _load_identity(context, "http", certificate, key)
    if client_ca is not None:
        _load_authority(context, "http_client_ca", client_ca)
        # A missing certificate is refused in HTTP: clients show that better than an error of TLS.
        context.verify_mode = ssl.CERT_OPTIONAL
    return context


def read_check_certificates(
    certificate: Path | None, key: Path | None, ca: Path | None
) -> CheckContexts:
    """Return the TLS contexts of health checks; raises `ConfigError` as `read_certificates`."""
    contexts = create_contexts()
    for context in contexts.values():
        if certificate is not None and key is not None:
            _load_identity(context, "check", certificate, key)
        if ca is not None:
            _load_authority(context, "check_ca", ca)
    return contexts


def _load_identity(context: ssl.SSLContext, prefix: str, certificate: Path, key: Path) -> None:
    """Load the files of the settings `PREFIX_cert` and `PREFIX_key`."""
    cert_field, key_field = f"{prefix}_cert", f"{prefix}_key"
    _check_readable(cert_field, certificate)
    _check_readable(key_field, key)
    try:
        # Without a password, OpenSSL would ask for one at the terminal.
        context.load_cert_chain(certificate, key, password="")
    except (OSError, ValueError) as error:
        if isinstance(error, ssl.SSLError) and error.reason == "KEY_VALUES_MISMATCH":
            problem = (
                f"does not belong to {cert_field} {certificate}: give the key with which the"
                " certificate was made; the peer's own certificate must come first in its file"
            )
        else:
            _load_authority(StandardContext(ssl.PROTOCOL_TLS_SERVER), cert_field, certificate)
            problem = "has no usable private key: it must be in PEM, without a passphrase"
        raise ConfigError(key_field, f"{key_field} {key} {problem}") from None


def _load_authority(context: ssl.SSLContext, field: str, path: Path) -> None:
    _check_readable(field, path)
    try:
        context.load_verify_locations(path)
    except OSError:
        raise ConfigError(
            field, f"{field} {path} has no usable certificate: it must be in PEM"
        ) from None


def _check_readable(field: str, path: Path) -> None:
    try:
        if not path.is_file():
            raise ConfigError(field, f"{field} {path} is not a file: check the path")
        os.close(os.open(path, os.O_RDONLY))
    except OSError as error:
        raise ConfigError(
            field, f"{field} {path} cannot be read ({error.strerror}): check its permissions"
        ) from None
