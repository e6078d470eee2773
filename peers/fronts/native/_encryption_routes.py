"""The encryption keys of the mesh: any client may list them; only local programs change them.

Keys themselves are never sent. A client names a new key by the path of a file; the peer reads
the file with its own rights, and accepts it only if no other user could have written it.
Every user of the machine may send requests, also about a file that only the peer can read. So
all files without usable keys get the same answer, and only the log has the reason.
"""

import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Required, TypedDict

from gossamer.peers.model import BadInput, KeyName, KeysJson
from gossamer.peers.model.api import Operator
from gossamer.peers.system.http import (
    Contract,
    HttpError,
    Request,
    Response,
    Route,
    current_caller,
    is_local,
    json_response,
)

_log = logging.getLogger("gossamer.http")


class AddJson(TypedDict, total=False):
    """Either a key file on the peer's machine, or plain text."""

    file: str
    plain: bool


class ChangeJson(TypedDict, total=False):
    """A key by its id; `force` also if members would be left behind."""

    id: Required[KeyName]
    force: bool


def _contract(body: type | None = None) -> Contract:
    return Contract(
        body=body,
        answer=KeysJson,
        refusals={409: "The peer has no keys, or members would be left behind."},
    )


class KeyRoutes:
    """Listing, adding, using and removing keys."""

    def __init__(self, operator: Operator) -> None:
        self._operator = operator

    def routes(self) -> list[Route]:
        """Return the routes."""
        return [
            Route("GET", "/v1/keys", self._list, _contract()),
            Route("POST", "/v1/keys/add", self._add, _contract(AddJson)),
            Route("POST", "/v1/keys/use", self._use, _contract(ChangeJson)),
            Route("POST", "/v1/keys/remove", self._remove, _contract(ChangeJson)),
        ]

    def _list(self, _: Request) -> Response:
        """Return the mesh's keys by id and fingerprint, and which members accept and use them."""
        return json_response(self._operator.keys.list())

    def _add(self, request: Request) -> Response:
        """Accept all keys of another key file as well, or plain text."""
        body = _read(request)
        file, plain = body.get("file"), body.get("plain", False)
        if type(plain) is not bool:
            raise HttpError(400, "plain must be true or false.", "plain")
        if plain is (file is not None):
            raise HttpError(400, 'Give either the "file" of keys to add, or "plain": true.', "file")
        if plain:
            self._operator.keys.add_plain()
        elif isinstance(file, str) and Path(file).is_absolute() and "\0" not in file:
            self._add_file(file)
        else:
            raise HttpError(400, "file must be the absolute path of a key file.", "file")
        return json_response(self._operator.keys.list())

    def _add_file(self, path: str) -> None:
        try:
            self._operator.keys.add(path)
        except BadInput as error:
            _log.warning(
                "no keys were added: %s", error, extra={"peer": current_caller().peer or None}
            )
            raise HttpError(
                400,
                "The peer cannot use this file: it must be a key file on the peer's machine, with"
                " mode 0600, and belong to the peer's user; the peer's log has the reason.",
                "file",
            ) from None

    def _use(self, request: Request) -> Response:
        """Make the whole mesh encrypt with a key."""
        key, force = _key(request)
        self._operator.keys.use(key, force=force)
        return json_response(self._operator.keys.list())

    def _remove(self, request: Request) -> Response:
        """Remove a key from the whole mesh, which then rejects it."""
        key, force = _key(request)
        self._operator.keys.remove(key, force=force)
        return json_response(self._operator.keys.list())


# Browsers and proxies send these headers, and programs on this machine do not.
_FOREIGN_HEADERS = (
    b"origin",
    b"sec-fetch-site",
    b"forwarded",
    b"via",
    b"x-forwarded-for",
    b"x-forwarded-host",
    b"x-real-ip",
)


def _read(request: Request) -> Mapping[str, Any]:
    host = request.header(b"host")
    if (
        not request.from_here
        or any(request.header(name) is not None for name in _FOREIGN_HEADERS)
        # A page whose public name resolves to loopback (DNS rebinding).
        or (host is not None and not is_local(host))
    ):
        raise HttpError(
            403,
            "You can change keys only from the peer's own machine; send the request to loopback."
            " If its certificate lacks 127.0.0.1, add --tls-server-name with a name that it has.",
        )
    return request.fields


def _key(request: Request) -> tuple[KeyName, bool]:
    body = _read(request)
    force = body.get("force", False)
    if type(force) is not bool:
        raise HttpError(400, "force must be true or false.", "force")
    # The catalog checks the id.
    return body.get("id"), force  # type: ignore[return-value]
