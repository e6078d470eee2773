"""Tokens of Nacos' clients: the password is a token of the peer, and so is what a login returns.

Every peer with the same token file accepts it, so a client can change its server without a login.
"""

from collections.abc import Callable, Iterable
from contextvars import ContextVar
from dataclasses import replace
from functools import partial

from gossamer.peers.model import BadInput, Registration
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.http import (
    AccessControl,
    Caller,
    HttpError,
    RemoteEnd,
    Request,
    Response,
    current_caller,
    json_response,
)

from ._requests import Fields, read_fields

# In seconds: clients log in again before.
_LASTS = 18_000
_CREDENTIALS = (b"authorization", b"x-consul-token")
# In bytes: more than any valid credentials have.
_CREDENTIALS_MOST = 4096

_identified = ContextVar[tuple[Request, RemoteEnd]]("gossamer_nacos_identified")


class NacosAccess:
    """Identifies callers by the places where Nacos' clients put their token."""

    def __init__(self, access: AccessControl) -> None:
        self._access = access
        self.encryption = access.encryption
        self.while_trusted = access.while_trusted
        self.reload = access.reload

    def identify(self, request: Request, client: RemoteEnd) -> Caller:
        """Return the caller of a request; raise 403 for a wrong token."""
        secret = request.header(b"accesstoken")
        sent = request.query.encode(), request.body
        if not secret and any(b"accessToken" in each or b"password" in each for each in sent):
            fields = read_fields(request, ("accessToken", "password"))
            secret = (fields.get("accessToken") or fields.get("password") or "").encode()
        # Without the body, which must not stay in memory for as long as the connection.
        head = Request(request.method, (), "", request.headers)
        head = _with_token(head, secret) if secret else head
        _identified.set((head, client))
        return self._access.identify(head, client)

    def remember(self) -> Callable[[], Caller]:
        """Return a function that identifies the present caller again, after its request."""
        head, client = _identified.get()
        kept = [(name, (head.header(name) or b"")[:_CREDENTIALS_MOST]) for name in _CREDENTIALS]
        names = client.certificate()
        client = replace(client, certificate=lambda: names)
        return partial(self._access.identify, Request("GET", (), "", kept), client)

    def guard(
        self, catalog: Catalog, other_names: Callable[[Registration], Iterable[str]]
    ) -> Catalog:
        """Return a catalog that checks the rights of the present caller."""
        return self._access.guard(catalog, other_names)

    def log_in(self, request: Request, fields: Fields) -> Response:
        """Return the token to use, which is the password; without a token file any will do."""
        for name in ("username", "password"):
            if not fields.get(name):
                raise BadInput(name, f"Required parameter '{name}' is not present.")
        secret = fields["password"]
        client = RemoteEnd(address=current_caller().address, certificate=lambda: ("login",))
        try:
            self._access.identify(_with_token(request, secret.encode()), client)
        except HttpError:
            raise HttpError(403, "user not found!", "password") from None
        shown = {
            "accessToken": secret,
            "tokenTtl": _LASTS,
            "globalAdmin": True,
            "username": fields["username"],
        }
        return json_response(shown)


def _with_token(request: Request, secret: bytes) -> Request:
    others = [each for each in request.headers if each[0] != b"authorization"]
    return replace(request, headers=[(b"authorization", b"Bearer " + secret), *others])
