"""Routes: their contracts, and the search for the route of a request."""

from collections.abc import Callable, Mapping, Sequence
from copy import copy
from types import MappingProxyType
from typing import NamedTuple, Self, get_type_hints

from gossamer.peers.model import ALL_NAMESPACES

from ._messages import Answer, Handler, HttpError, Request, Response, shorten
from ._namespaces import NamespaceNames
from ._parsing import parse_query, read_object


class Parameter(NamedTuple):
    """A parameter of a query, or a header."""

    name: str
    """A name with a dot at its end covers all that begin with it, such as `meta.team`."""
    says: str
    """A sentence for users of the API."""
    kind: object = str
    """The type of its values, as `schema_of` reads it."""
    repeated: bool = False


class Contract:
    """The parameters, the body and the answer of a route.

    The server checks each request against it before it calls the handler, and generates the API's
    description from it.
    The handler finds the query in `Request.arguments`, and the body in `Request.fields`.
    """

    def __init__(
        self,
        *,
        query: tuple[Parameter, ...] = (),
        headers: tuple[Parameter, ...] = (),
        body: type | None = None,
        answer: object = None,
        content_type: str = "application/json",
        statuses: tuple[int, ...] = (200,),
        refusals: Mapping[int, str] = MappingProxyType({}),
        is_strict: bool = True,
    ) -> None:
        """`body` is a `TypedDict`, or `bytes` for any content.

        `answer` is any type that `schema_of` reads, or None for none.

        `refusals` explain the statuses of this route, beside the ones that all routes have.
        A route that is not strict ignores unknown parameters, as the probes of other systems
        expect.
        """
        self.query = query
        self.headers = headers
        self.body = body
        self.answer = answer
        self.content_type = content_type
        self.statuses = statuses
        self.refusals = refusals
        self._is_strict = is_strict
        self._known = tuple(each.name for each in query if not each.repeated)
        self._repeated = tuple(each.name for each in query if each.repeated)
        self._fields = () if body in {None, bytes} else tuple(get_type_hints(body))

    def read(self, request: Request) -> None:
        """Set the arguments and fields of a request; raise 400 that names an unknown one."""
        if self._is_strict:
            request.arguments = parse_query(request.query, self._known, repeated=self._repeated)
            if self.body is not bytes:
                request.fields = read_object(request, self._fields)
        elif self._known:
            pairs = request.query.split("&")
            known = [pair for pair in pairs if pair.partition("=")[0] in self._known]
            request.arguments = parse_query("&".join(known), self._known)

    def also(self, parameter: Parameter) -> Self:
        """Return this contract with one more parameter, which is not repeated."""
        wider = copy(self)
        wider.query, wider._known = (*self.query, parameter), (*self._known, parameter.name)
        return wider

    def guard(self, handler: Handler) -> Handler:
        """Wrap a handler, to refuse requests that the contract does not allow."""

        def handle(request: Request) -> Answer:
            self.read(request)
            return handler(request)

        return handle


# The search for the handler of a path, in a tree with one level for each segment
#
# In a pattern, `{name}` matches any one segment that is not empty, and `{name...}` at the end
# matches all remaining segments, even empty ones. If several patterns match, a fixed segment wins
# over a `{name}`, and a `{name}` over a tail, from left to right. If a choice leads to no route,
# the search goes back and tries the next one. It enters each node of the tree at most once, so
# the number of routes bounds it.
#
# Routes name their parameters, not the tree: two routes may have different names for one segment.

Scope = tuple[str, str]
"""The right that a request needs: a verb, and a name if the verb has patterns."""


def reading(request: Request) -> Scope:
    """Return the scope that reading the namespace of a request needs."""
    return "read", f"{request.namespace}/" if request.namespace else ""


def reading_any(_request: Request) -> Scope:
    """Return the scope for what the readers of every namespace may see, such as members."""
    return "read", f"{ALL_NAMESPACES}/"


def reading_named(request: Request) -> Scope:
    """As `reading` if the request names a namespace, and else as `reading_any`."""
    return reading(request) if request.namespace else reading_any(request)


class Route(NamedTuple):
    """The handler of the paths that match a pattern, for example `/v1/services/{service}`."""

    method: str
    pattern: str
    handler: Handler
    contract: Contract | None = None
    """Its parameters and answer; without a contract, the handler checks its whole input itself."""
    is_open: bool = False
    """Whether it needs no token."""
    scope: Callable[[Request], Scope] = reading
    """Returns the scope of a `GET`; it is checked again before each part of a streamed answer."""
    by_body: bool = False
    """Whether the token may be in the body. Then the handler calls `current_caller_anew` first;
    without that, it has no rights."""
    namespace: NamespaceNames | None = None
    """Where its requests name their namespace; the handler finds it in `Request.namespace`."""


RouteName = tuple[str, str]
"""Method and pattern."""
NO_ROUTE: RouteName = ("none", "none")
"""The name for requests without a route."""


class RouteMatch(NamedTuple):
    """The route of a request."""

    handler: Handler
    parameters: Mapping[str, str]
    """The values in the path for the names in its pattern."""
    route: RouteName = NO_ROUTE
    is_open: bool = True
    """Whether it needs no token."""
    scope: Callable[[Request], Scope] = reading
    """Returns the scope of a `GET`."""
    by_body: bool = False
    """Whether the token may be in the body."""
    namespace: NamespaceNames | None = None


class _RouteEnd(NamedTuple):
    route: Route
    names: tuple[str, ...]


class _Node:
    __slots__ = ("endpoints", "fixed", "parameter", "tail")

    def __init__(self) -> None:
        self.fixed: dict[str, _Node] = {}
        self.parameter: _Node | None = None
        self.tail: _Node | None = None
        self.endpoints: dict[str, _RouteEnd] = {}


class Router:
    """Routes by method and pattern; HEAD is answered by GET's handler, OPTIONS by `Allow`."""

    def __init__(self, unknown_path: str = "use a path that is served") -> None:
        self._root = _Node()
        self._unknown_path = unknown_path

    def add(self, route: Route) -> None:
        """Serve a route.

        Raises `ValueError` that names both patterns if another one matches the same paths.
        """
        node = self._root
        names = []
        method, pattern = route.method, route.pattern
        segments = split_pattern(pattern)
        for position, segment in enumerate(segments):
            if segment[:1] != "{":
                node = node.fixed.setdefault(segment, _Node())
            elif segment.endswith("...}"):
                if position + 1 < len(segments):
                    raise ValueError(
                        f"{pattern} goes on after {segment}, which matches all the rest"
                    )
                names.append(segment[1:-4])
                node.tail = node = node.tail or _Node()
            else:
                names.append(segment[1:-1])
                node.parameter = node = node.parameter or _Node()
        taken = node.endpoints.get(method)
        if taken is not None:
            raise ValueError(f"{method} {pattern} is claimed twice, also as {taken.route.pattern}")
        node.endpoints[method] = _RouteEnd(route, tuple(names))

    def resolve(self, method: str, segments: Sequence[str]) -> RouteMatch:
        """Return the route of a request; raise 404 or 405 for none.

        The value of a tail is its segments, joined with slashes.
        """
        asked = "GET" if method == "HEAD" else method
        elsewhere: dict[str, None] = {}
        found = _search(self._root, segments, 0, asked, (), elsewhere)
        if found is not None:
            endpoint, values = found
            parameters = dict(zip(endpoint.names, values, strict=True))
            route = endpoint.route
            name = asked, route.pattern
            rules = route.is_open, route.scope, route.by_body, route.namespace
            return RouteMatch(route.handler, parameters, name, *rules)
        if not elsewhere:
            path = shorten("/" + "/".join(segments))
            raise HttpError(404, f"There is nothing at {path}; {self._unknown_path}.")
        allow = _allowed(elsewhere)
        headers = ((b"Allow", allow.encode()),)
        if method == "OPTIONS":
            return RouteMatch(lambda _: Response(204, headers=headers), {})
        raise HttpError(
            405, f"This path does not accept {method}; it accepts {allow}.", None, headers
        )


def split_pattern(pattern: str) -> list[str]:
    """Return the segments of a pattern; raise `ValueError` if it does not begin with a slash."""
    if not pattern.startswith("/"):
        raise ValueError(f"{pattern} does not begin with a slash")
    return pattern[1:].split("/")


_Match = tuple[_RouteEnd, tuple[str, ...]]


def _search(
    node: _Node,
    segments: Sequence[str],
    position: int,
    method: str,
    values: tuple[str, ...],
    elsewhere: dict[str, None],
) -> _Match | None:
    """Return the best match; collect in `elsewhere` the methods that the path accepts."""
    if position == len(segments):
        return _find_endpoint(node, method, values, elsewhere)
    segment = segments[position]
    fixed = node.fixed.get(segment)
    if fixed is not None:
        found = _search(fixed, segments, position + 1, method, values, elsewhere)
        if found is not None:
            return found
    if node.parameter is not None and segment:
        found = _search(
            node.parameter, segments, position + 1, method, (*values, segment), elsewhere
        )
        if found is not None:
            return found
    if node.tail is not None:
        rest = "/".join(segments[position:])
        return _find_endpoint(node.tail, method, (*values, rest), elsewhere)
    return None


def _find_endpoint(
    node: _Node, method: str, values: tuple[str, ...], elsewhere: dict[str, None]
) -> _Match | None:
    endpoint = node.endpoints.get(method)
    if endpoint is not None:
        return endpoint, values
    elsewhere.update(dict.fromkeys(node.endpoints))
    return None


def _allowed(methods: Mapping[str, None]) -> str:
    return ", ".join(
        [
            *(["GET", "HEAD"] if "GET" in methods else []),
            *sorted(methods.keys() - {"GET"}),
            "OPTIONS",
        ]
    )
