"""Reads the parameters of Nacos' clients, which are in the query, in a form, or in both."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import NamedTuple
from urllib.parse import unquote_to_bytes

from gossamer.peers.fronts.nacos.codec import (
    DEFAULT_GROUP,
    PUBLIC,
    BadParam,
    check_length,
    check_word,
    refused,
    split_name,
)
from gossamer.peers.model import (
    BadInput,
    Conflict,
    GossamerError,
    NotFound,
    TooLarge,
    Unavailable,
    one_namespace,
)
from gossamer.peers.system.http import (
    Answer,
    Handler,
    HttpError,
    NamespaceNames,
    Pacer,
    Pending,
    Request,
    Response,
    current_caller,
    json_response,
    shorten,
    translating,
)

from ._long_json import encode_in_steps, is_long
from ._multipart import boundary_of, read_parts
from ._naming import Service

_PARAMETERS_MOST = 64
_NAME_BYTES = 1024
# Escapes in a form from which on the library's way takes too long; it forgives a lone `%`.
_MANY_ESCAPES = 10_000
# Nacos allows 64 characters for the name of a cluster.
_CLUSTERS_LENGTH = 1024
# Nacos' own range; gRPC has none.
_WEIGHT_MOST = 10_000
_NAMESPACE_FIELDS = ("namespaceId", "tenant", "namespace")
# The statuses of errors, with the codes of version 2 and 3 of the interface.
_STATUSES: tuple[tuple[type[GossamerError], int, int, str], ...] = (
    (NotFound, 404, 20004, "resource not found"),
    (Conflict, 409, 20005, "resource conflict"),
    (TooLarge, 413, 20002, "parameter validate error"),
    (Unavailable, 503, 30000, "server error"),
    (BadInput, 400, 20002, "parameter validate error"),
    (GossamerError, 500, 30000, "server error"),
)

Fields = Mapping[str, str]
"""The parameters of a request."""
Operation = Callable[[Request, Fields], object]
"""Carries out a request; a text is answered as such by version 1, and anything else as JSON."""


class Steps(NamedTuple):
    """The answer of an operation that may take long; other tasks run between its steps."""

    steps: Iterable[object]
    document: object
    """The answer, which the steps may fill."""


def read_fields(request: Request, only: Collection[str] | None = None) -> Fields:
    """Return the parameters of a request, or `only` some; the query wins over the body.

    `namespaceId` is the request's one namespace, however the client has named it.
    """
    found: dict[str, str] = {}
    for pairs in (_read_form(request.query.encode(), only), _read_body(request, only)):
        for name, value in pairs:
            found.setdefault(name, value)
    named = [found.pop(name, "") for name in _NAMESPACE_FIELDS]
    found["namespaceId"] = request.namespace or (PUBLIC if PUBLIC in named else "")
    return found


def _read_body(request: Request, only: Collection[str] | None) -> Iterator[tuple[str, str]]:
    boundary = boundary_of(request.header(b"content-type")) if request.body else None
    if boundary is None:
        return _read_form(request.body, only)
    parts = read_parts(request.body, boundary, _PARAMETERS_MOST)
    return (each for each in parts if only is None or each[0] in only)


def _read_form(text: bytes, only: Collection[str] | None) -> Iterator[tuple[str, str]]:
    if text.count(b"&") >= _PARAMETERS_MOST:
        raise HttpError(
            400, f"A request may have at most {_PARAMETERS_MOST} parameters; send fewer"
        )
    is_strict = text.count(b"%") >= _MANY_ESCAPES
    for pair in filter(None, text.split(b"&")):
        written, _, value = pair.partition(b"=")
        if len(written) > _NAME_BYTES:
            raise HttpError(400, f"The name of a parameter may have at most {_NAME_BYTES} bytes")
        name = _decode(written, is_strict)
        if only is None or name in only:
            yield name, _decode(value, is_strict)


def _decode(text: bytes, is_strict: bool) -> str:
    text = text.replace(b"+", b" ")
    try:
        if not is_strict:
            return unquote_to_bytes(text).decode()
        escaped = text.replace(b"\\", b"\\\\").replace(b"%", b"\\x")
        return escaped.decode("unicode_escape").encode("latin-1").decode()
    except UnicodeError:
        raise HttpError(400, "The parameters are not percent-encoded UTF-8") from None


def _check_namespace(value: object) -> str:
    # Configurations may be in a namespace whose name is too long for services.
    return check_word("namespaceId/tenant", str(value))


NAMESPACE = NamespaceNames(
    query=_NAMESPACE_FIELDS,
    header=b"tenant",
    body=lambda request: [value for _, value in _read_body(request, _NAMESPACE_FIELDS)],
    default=PUBLIC,
    check=_check_namespace,
)
"""Where requests over HTTP name their namespace."""


def agreed_namespace(named: Sequence[str], outer: str = "") -> str:
    """Return the namespace that these values and `outer` mean; raises `BadInput` for two.

    The default one is spelled as in `named`, since clients look for their own spelling in answers.
    """
    found = one_namespace((*named, outer), default=PUBLIC, check=_check_namespace)
    return found or (PUBLIC if PUBLIC in named else "")


def need(fields: Fields, name: str) -> str:
    """Return a parameter; raise `BadInput` if it is missing or empty."""
    value = fields.get(name, "").strip()
    if not value:
        raise BadParam(name, f"Param '{name}' is required.")
    return value


def read_number(fields: Fields, name: str, otherwise: int | None = None) -> int:
    """Return a parameter that is a whole number."""
    text = fields.get(name) or (need(fields, name) if otherwise is None else str(otherwise))
    if not text.isascii() or not text.isdigit():
        raise BadInput(name, f'For input string: "{shorten(text)}"')
    return int(text[:9])


def read_weight(fields: Fields) -> float | None:
    """Return the weight in a request; None if it has none."""
    if not (text := fields.get("weight")):
        return None
    try:
        weight = float(text)
    except ValueError:
        raise BadInput("weight", f'For input string: "{shorten(text)}"') from None
    if not 0 <= weight <= _WEIGHT_MOST:
        raise BadInput("weight", "instance format invalid: The weights range from 0.0 to 10000.0")
    return weight


def page_of[T](fields: Fields, items: Sequence[T]) -> tuple[dict[str, int], Sequence[T]]:
    """Return the numbers of the page that the client asks for, and its items."""
    page, size = read_number(fields, "pageNo", 1), read_number(fields, "pageSize", 100)
    frame = {
        "totalCount": len(items),
        "pageNumber": page,
        "pagesAvailable": -(-len(items) // max(size, 1)),
    }
    return frame, items[max(page - 1, 0) * size :][:size]


def read_service(fields: Fields) -> Service:
    """Return the service in a request; a group in its name wins over `groupName`."""
    name, group = need(fields, "serviceName"), fields.get("groupName") or DEFAULT_GROUP
    if "@@" in name:
        group, name = split_name(name)
    check_length("serviceName", name)
    if not group or not name:
        raise BadParam("serviceName", "Param 'serviceName' is illegal, groupName can't be empty")
    if any(each.isspace() for each in name):
        raise refused("serviceName")
    return Service(read_namespace(fields), check_word("groupName", group), name)


def read_changed_service(fields: Fields) -> Service:
    """As `read_service`, for a change: without the scope, no answer may tell what exists."""
    service = read_service(fields)
    current_caller().require("register", service.in_registry())
    return service


def read_namespace(fields: Fields) -> str:
    """Return the namespace in a request; empty or `public` for the default one."""
    return fields["namespaceId"]


def reading(namespace: str) -> tuple[str, str]:
    """Return the scope that reading the services of a namespace needs."""
    return "read", "" if namespace in {"", PUBLIC} else f"{namespace}/"


def read_clusters(text: str) -> str:
    """Return the names of the clusters that a client wants, with commas between them."""
    return check_length("clusters", text, _CLUSTERS_LENGTH)


def plain(operation: Operation) -> Handler:
    """Return the handler of version 1, whose errors are one line of text."""
    return translating(partial(_answer_plain, operation), GossamerError, _refuse_plain)


def _answer_plain(operation: Operation, request: Request) -> Answer:
    return _answer(operation(request, read_fields(request)), _as_plain)


def _answer(found: object, form: Callable[[object], Answer]) -> Answer:
    if not isinstance(found, Steps):
        return form(found)

    async def work() -> Response:
        await Pacer().run(found.steps)
        answer = form(found.document)
        done = await answer.wait() if isinstance(answer, Pending) else answer
        assert isinstance(done, Response), "a document is not streamed"
        return done

    return Pending(work, abandoned=False)


def _as_plain(found: object) -> Answer:
    if isinstance(found, str):
        return Response(200, found.encode(), b"text/plain;charset=UTF-8")
    return found if isinstance(found, Answer) else _respond(found)


def _respond(document: object) -> Answer:
    if not is_long(document):
        return json_response(document)

    async def encode() -> Response:
        return Response(200, await encode_in_steps(document, Pacer()))

    return Pending(encode, abandoned=False)


def _refuse_plain(error: GossamerError) -> HttpError:
    status = next(status for kind, status, *_ in _STATUSES if isinstance(error, kind))
    return HttpError(status, str(error), error.field)


def wrapped(operation: Operation) -> Handler:
    """Return the handler of version 2 or 3, whose answers have a code, a message and the data."""
    return translating(partial(_answer_wrapped, operation), GossamerError, _refuse_wrapped)


def _answer_wrapped(operation: Operation, request: Request) -> Answer:
    return _answer(operation(request, read_fields(request)), _as_wrapped)


def _as_wrapped(found: object) -> Answer:
    if isinstance(found, Answer):
        return found
    return _respond({"code": 0, "message": "success", "data": found})


def _refuse_wrapped(error: GossamerError) -> HttpError:
    found = next(each for each in _STATUSES if isinstance(error, each[0]))
    _, status, code, message = found
    document = {"code": code, "message": message, "data": str(error)}
    return HttpError(status, str(error), error.field, document=document)
