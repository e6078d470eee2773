"""Checks each request before a handler answers it: its framing, origin, caller and body."""

import re
import zlib
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import lru_cache
from ipaddress import ip_address
from weakref import WeakValueDictionary

import h11
import trio

from gossamer.peers.model import GossamerError

from ._access_control import EVERYTHING, AccessControl, Caller, RemoteEnd, Scopes, begin_request
from ._fast_path import PlainRequest
from ._limits import HttpLimits
from ._messages import Handler, HttpError, Request, Response, find_header
from ._namespaces import READS
from ._parsing import parse_target
from ._prepared import Prepared, PreparedRequests
from ._response_writer import RefusalWords, ResponseWriter
from ._router import Scope, reading

_ANONYMOUS = Caller(None, Scopes())
# Seconds between two checks of a caller whose answer lasts.
_CHECK_AGAIN = 1.0
# Of all lasting answers to one secret, only the one that holds its lock wakes up for the checks.
# A token file that is read again has new objects for all scopes.
_CHECKING = WeakValueDictionary[Scopes, trio.Lock]()


class RequestAdmission:
    """Finds the handlers for the requests of one connection, or raises `HttpError`."""

    def __init__(
        self,
        refusals: RefusalWords,
        answering: ResponseWriter,
        limits: HttpLimits,
        client: RemoteEnd,
        access: AccessControl | None,
        prepared: PreparedRequests,
    ) -> None:
        self._prepared = prepared
        self._refusals = refusals
        self._answering = answering
        self._limits = limits
        self._client = client
        self._access = access
        self._guarded: Request | None = None
        self._scope: Callable[[Request], Scope] = reading
        self._scopes = EVERYTHING  # of the caller, at its last check
        self._used: set[Scope] = set()
        # Whether the last request was a prepared one that needed no token or certificate.
        self._has_all_rights = False
        # A mount may ask for the caller even if the request is refused before it is identified.
        begin_request(_ANONYMOUS)

    def note_skipped_tls(self) -> None:
        """Note that the client has begun without TLS, although the port offers it."""
        self._client = replace(self._client, encrypted=False, skips_tls=True)

    def check_framing(self, head: h11.Request) -> None:
        """Raise for a request whose end is ambiguous, or whose body is too large to read."""
        if head.http_version[:1] != b"1":
            raise HttpError(505, "This peer speaks only HTTP/1.1 and HTTP/1.0; use one of them.")
        length = find_header(head.headers, b"content-length")
        if length is None:
            return
        if find_header(head.headers, b"transfer-encoding") is not None:
            # RFC 9112, section 6.1: an attempt at request smuggling, or a broken client.
            raise HttpError(
                400, "Both Content-Length and Transfer-Encoding are given; send only one."
            )
        if not self._refusals.takes(int(length)):
            raise self._refusals.large_body()

    def admit(self, head: h11.Request | PlainRequest) -> tuple[Handler, Request]:
        """Return the handler for a request, and the request without its body."""
        self._has_all_rights = False
        method = head.method.decode("ascii")
        headers = head.headers
        for_all = method == "OPTIONS" and head.target == b"*"
        segments, query = ((), "") if for_all else parse_target(head.target)
        mounted = self._refusals.choose(segments)
        self._refusals.for_page = find_header(headers, b"x-requested-with") is not None
        self._answering.mount = mounted.mount.name
        check_origin(
            method,
            headers,
            self._client,
            remedy=mounted.remedies.foreign_host,
            takes_multipart=mounted.remedies.takes_multipart,
            takes_any_type=segments[:2] in mounted.remedies.any_type_below,
            own_hosts=mounted.remedies.own_hosts,
        )
        if for_all:
            return _answer_for_all, Request(method, (), "", headers)
        found = mounted.resolve(method, segments)
        self._answering.route = found.route
        request = Request(
            method, segments, query, headers, found.parameters, from_here=self._client.is_here
        )
        # A route that is open to all must not act with the rights of the previous request.
        anyone = Caller(None, Scopes(), self._client.address) if found.is_open else _ANONYMOUS
        begin_request(anyone, self.check_caller)
        self._guarded = None if found.is_open else request
        self._scope, self._scopes, self._used = found.scope, EVERYTHING, set()
        if found.namespace is not None and method in READS:
            request.namespace = found.namespace.read(request)
        if not found.by_body:
            self.check_caller()
        return found.handler, request

    def prepare(self, head: PlainRequest, response: Response) -> None:
        """Remember the request that was just admitted, if its response can be repeated."""
        if response.again is not None and self._guarded is not None and head.method == b"GET":
            mount, route = self._answering.mount, self._answering.route
            prepared = Prepared(head, mount, route, self._guarded, self._scope, response.again)
            self._prepared.add(prepared, self._client)

    def find_prepared(self, received: bytes) -> Prepared | None:
        """Return the prepared request with exactly these bytes, if there is one."""
        return self._prepared.find(received, self._client)

    def repeat(self, prepared: Prepared) -> Response | None:
        """Return the response to a prepared request; None if the request must be admitted."""
        self._answering.mount, self._answering.route = prepared.mount, prepared.route
        try:
            if not self._has_all_rights:
                self._guarded, self._scope = prepared.request, prepared.scope
                self._scopes, self._used = EVERYTHING, set()
                self.check_caller()
                self._has_all_rights = not (self.can_lose_rights or self._client.encrypted)
            response = prepared.respond()
        except HttpError, GossamerError:
            response = None  # the mount words the refusal
        if response is None:
            self._prepared.discard(prepared, self._client)
        return response

    def check_caller(self) -> None:
        """Raise 401 or 403 if the caller has no right to the request, or has lost it."""
        request = self._guarded
        if self._access is None or request is None:
            return
        caller = self._access.identify(request, self._client)
        has_changed, is_change = caller.scopes is not self._scopes, request.method not in READS
        begin_request(caller, self.check_caller, used=self._used, is_change=is_change)
        # The guarded catalog does not see requests that a mount answers from its cache.
        if not is_change:
            caller.require(*self._scope(request))
        elif not caller.scopes:
            # Refusals by the mount would reveal what the registry contains.
            if caller.name is not None:
                raise caller.refuse(f"{caller.name} has no scope; this needs a token with one.")
            raise caller.refuse("This needs a token; send one.")
        if has_changed:
            for each in tuple(self._used):
                caller.require(*each)
        self._scopes = caller.scopes

    @property
    def can_lose_rights(self) -> bool:
        """Whether the present request depends on a token file."""
        return self._scopes is not EVERYTHING

    async def follow_caller(self) -> None:
        """Raise 401 or 403 as soon as the caller has lost a right that the request has needed."""
        while self.can_lose_rights:
            scopes = self._scopes
            async with _CHECKING.setdefault(scopes, trio.Lock()):
                self.check_caller()
                while self._scopes is scopes:
                    await trio.sleep(_CHECK_AGAIN)
                    self.check_caller()


def _answer_for_all(request: Request) -> Response:
    return Response(204, headers=((b"Allow", b"GET, HEAD, POST, PUT, DELETE, OPTIONS"),))


# Protection from web pages
#
# A page in a browser can send requests to any server that the browser reaches: also to a peer on
# loopback or in the same network, with the certificate or the password that the browser has for it.
# Programs must pass: curl sends no Origin, and its -d declares a form.
# The rules, in their order:
#
# 1. A page can be loaded from evil.example while that name resolves to the peer's address (DNS
#    rebinding), and the browser then takes the peer for the page's own server. TLS prevents that,
#    since the peer has no certificate for evil.example. Without TLS, `Host` must be an IP address,
#    `localhost`, `*.localhost`, or a name without a dot, which is a local one (/etc/hosts). This
#    holds for all requests to a loopback listener or to a port with TLS, and for changes with an
#    `Origin`. An API may add names that no public DNS has. Else 403.
# 2. A request other than GET, HEAD or OPTIONS that has an `Origin` must come from the same host and
#    port to which it is sent, and from a page with TLS if it has TLS itself. Browsers send
#    `Origin` with every such request, programs never do. Proxies name the original host in
#    `X-Forwarded-Host`; pages cannot add that header to requests to another site. A request whose
#    `Sec-Fetch-Site` is `cross-site` or `same-site` is refused as well. Else 403.
# 3. Such a request must not have the type `text/plain` or `multipart/form-data`. Only pages send
#    these types, and browsers let them do so without asking the server first. The third type of
#    forms is the one that curl declares, and is accepted; so is the second one, by an API whose
#    clients send it. Else 415. A route that takes any bytes as a payload gains nothing from this
#    rule, since a page could send them as the third type; rule 2 protects it.
#
# Browsers prevent pages from reading answers of another origin, since no answer has CORS headers.

_HOST = re.compile(r"(?:\[(?P<ipv6>[^]]*)\]|(?P<name>[^:]*?)\.?)(?::[0-9]*)?")
_SAFE = frozenset({"GET", "HEAD", "OPTIONS"})
_FOREIGN_SITES = frozenset({b"cross-site", b"same-site"})


def check_origin(
    method: str,
    headers: Sequence[tuple[bytes, bytes]],
    client: RemoteEnd,
    *,
    remedy: str,
    takes_multipart: bool = False,
    takes_any_type: bool = False,
    own_hosts: bytes = b"",
) -> None:
    """Raise 403 or 415 for a request that a web page of another site made.

    `remedy` is the advice for a client that uses a public name of the peer.
    """
    host = origin = site = content_type = outside = b""
    for name, value in headers:
        if name == b"host":
            host = value
        elif name == b"origin":
            origin = value
        elif name == b"x-forwarded-host":
            outside = value
        elif name == b"sec-fetch-site":
            site = value
        elif name == b"content-type":
            content_type = value
    changes = method not in _SAFE
    can_be_rebound = client.loopback or client.skips_tls or (changes and origin)
    is_foreign = can_be_rebound and host and not client.encrypted and not is_local(host)
    if is_foreign and not re.fullmatch(own_hosts, host.lower()):
        why = "listens on loopback" if client.loopback else "has no TLS here"
        if client.skips_tls:
            why, remedy = "got plain HTTP", "use https://, or 127.0.0.1 or localhost"
        raise HttpError(
            403,
            f"This peer {why} and does not accept the host name {_show(host)}; {remedy}.",
            "host",
        )
    if not changes:
        return
    _check_page(origin, site, (host, outside), client)
    # With other methods, a browser first asks the server whether the page may send the request.
    if method == "POST" and not takes_any_type:
        _check_content_type(content_type, takes_multipart=takes_multipart)


def _check_page(origin: bytes, site: bytes, hosts: Sequence[bytes], client: RemoteEnd) -> None:
    is_own = not origin or any(_is_own(origin, host, client) for host in hosts)
    if not is_own or site.lower() in _FOREIGN_SITES:
        raise HttpError(
            403,
            f"A page from {_show(origin or site)} must not change anything here;"
            " send the request without a browser.",
            "origin",
        )


def _check_content_type(content_type: bytes, *, takes_multipart: bool) -> None:
    kind = content_type.split(b";")[0].strip().lower()
    if kind == b"text/plain" or (kind == b"multipart/form-data" and not takes_multipart):
        raise HttpError(
            415,
            f"A body of type {_show(content_type)} is not accepted; send application/json.",
            "content-type",
        )


@lru_cache(maxsize=128)
def is_local(host: bytes) -> bool:
    """Whether a `Host` is an address or a local name, and so cannot be a public name."""
    match = _HOST.fullmatch(host.decode("latin-1").lower())
    if match is None:
        return False
    name = match["name"]
    if name is None:
        return _is_address(match["ipv6"])
    return "." not in name or name.endswith(".localhost") or _is_address(name)


def _is_address(name: str) -> bool:
    try:
        ip_address(name)
    except ValueError:
        return False
    return True


def _is_own(origin: bytes, host: bytes, client: RemoteEnd) -> bool:
    # `null` (a sandboxed page, a local file) has no `://` and equals no host.
    scheme, separator, rest = origin.lower().partition(b"://")
    # A page with TLS may come through a proxy that terminates it.
    return bool(separator) and rest == host.lower() and (scheme == b"https" or not client.encrypted)


def _show(value: bytes) -> str:
    return value[:80].decode("latin-1")


# Bodies that are compressed or partial
#
# Without this, handlers would store a part as the whole, and compressed bytes under the type of
# their content.

_NONE = frozenset({b"", b"identity"})
_GZIP = frozenset({b"gzip", b"x-gzip"})
# Compressed data may have several members, one after the other; even empty ones cost time.
_MEMBERS = 64


def unpack(request: Request, refusals: RefusalWords) -> None:
    """Decompress the body of a request.

    Raises 400 for a partial body (RFC 9110, 14.5), 413 for one that is too large, and 415 for an
    unknown coding.
    """
    if not request.body and request.method != "PUT":
        return  # nearly always
    codings: list[bytes] = []
    for name, value in request.headers:
        if name == b"content-encoding":
            codings += [each.strip().lower() for each in value.split(b",")]
        elif name == b"content-range" and request.method == "PUT":
            raise HttpError(
                400, "The body is partial, as Content-Range says; send the whole body.", "body"
            )
    codings = [each for each in codings if each not in _NONE]
    if not codings or not request.body:
        return
    if len(codings) > 1 or codings[0] not in _GZIP:
        shown = b", ".join(codings)[:80].decode("latin-1")
        raise HttpError(
            415,
            f"The body has the encoding {shown}; send it with gzip, or uncompressed.",
            "content-encoding",
            ((b"Accept-Encoding", b"gzip"),),
        )
    try:
        request.body = _decompress(request.body, refusals)
    except zlib.error:
        raise HttpError(
            400, "The body is not complete gzip data, as Content-Encoding says.", "body"
        ) from None


def _decompress(packed: bytes, refusals: RefusalWords) -> bytes:
    plain, most = b"", refusals.body_most
    for _ in range(_MEMBERS):
        decompressor = zlib.decompressobj(wbits=31)
        plain += decompressor.decompress(packed, most + 1 - len(plain))
        if len(plain) > most:
            raise refusals.large_body()
        if not decompressor.eof:
            break
        packed = decompressor.unused_data
        if not packed:
            return plain
    raise zlib.error
