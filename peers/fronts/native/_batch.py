"""Several changes in one request, for programs that register many instances.

Each operation has its own result, and a refused one does not prevent the others.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Annotated, Any, Literal, NotRequired, Required, TypedDict

import trio

from gossamer.peers.model import (
    GossamerError,
    Instance,
    InstanceJson,
    KnownStatus,
    NotFound,
    full_name,
    one_namespace,
)
from gossamer.peers.model.api import Catalog
from gossamer.peers.system.http import (
    SECURING,
    Answer,
    Contract,
    HttpError,
    NamespaceNames,
    Pending,
    Request,
    Response,
    Route,
    json_response,
    read_securing,
    shorten,
)

from ._instance_routes import RegistrationJson, read_registration
from ._shared import NAMESPACE, as_http, error_document

# More would delay the peer's other work for too long.
_MOST = 64
# An instance with much metadata takes a millisecond, so a larger batch is carried out in slices.
_AT_ONCE_BYTES = 16 * 1024
_SLICE = 16


class RegisterJson(RegistrationJson, total=False):
    """Register an instance, or replace it."""

    op: Required[Literal["register"]]


class HeartbeatJson(TypedDict, total=False):
    """Renew the lease of an instance."""

    op: Required[Literal["heartbeat"]]
    service: Required[str]
    id: Required[str]
    namespace: str | None


class ReportOperationJson(TypedDict, total=False):
    """Set the service's own status."""

    op: Required[Literal["report"]]
    service: Required[str]
    id: Required[str]
    status: Required[KnownStatus]
    output: str | None
    namespace: str | None


class DeregisterJson(TypedDict, total=False):
    """Deregister an instance."""

    op: Required[Literal["deregister"]]
    service: Required[str]
    id: Required[str]
    owner: str | None
    stamp: str | None
    drain: float | None
    namespace: str | None


_Operation = RegisterJson | HeartbeatJson | ReportOperationJson | DeregisterJson


class BatchJson(TypedDict):
    """Operations, in the order in which the peer carries them out."""

    operations: Annotated[list[_Operation], ("maxItems", _MOST)]


class ResultJson(TypedDict, total=False):
    """The result of one operation, with the status that it would have as a single request."""

    status: Required[int]
    instance: InstanceJson
    error: str
    field: str | None


class ResultsJson(TypedDict):
    """One result for each operation, in their order."""

    results: list[ResultJson]
    holders: NotRequired[
        Annotated[list[str], "Without operations: the `replicas` that have all earlier changes."]
    ]


_KINDS: Mapping[str, type] = {
    "register": RegisterJson,
    "heartbeat": HeartbeatJson,
    "report": ReportOperationJson,
    "deregister": DeregisterJson,
}


class Batch:
    """Changes of many instances in one request."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog

    def routes(self) -> list[Route]:
        contract = Contract(
            query=(*SECURING, NAMESPACE),
            body=BatchJson,
            answer=ResultsJson,
            refusals={413: f"There are more than {_MOST}."},
        )
        names = NamespaceNames(query=(NAMESPACE.name,))
        return [Route("POST", "/v1/batch", self._do_all, contract, namespace=names)]

    def _do_all(self, request: Request) -> Answer:
        """Register, renew, report and deregister several instances; each has its own result."""
        found = request.fields.get("operations")
        if not isinstance(found, list) or not all(isinstance(each, dict) for each in found):
            raise HttpError(400, "The operations must be a list of objects.", "operations")
        if len(found) > _MOST:
            sentence = f"A batch has at most {_MOST} operations, and this one has {len(found)}."
            raise HttpError(413, sentence, "operations")
        if not found:
            return self._secure_earlier(request)
        if len(request.body) <= _AT_ONCE_BYTES:
            results = [self._result(each, request.namespace) for each in found]
            return json_response({"results": results})

        async def in_slices() -> Response:
            results = []
            for number, each in enumerate(found, 1):
                results.append(self._result(each, request.namespace))
                if number % _SLICE == 0:
                    await trio.lowlevel.checkpoint()
            return json_response({"results": results})

        return Pending(in_slices, abandoned=False)

    def _secure_earlier(self, request: Request) -> Answer:
        """Answer an empty batch, with which an attached program secures its earlier changes."""
        durable, replicas = read_securing(request)
        if (wait := self._catalog.securing(durable=durable, replicas=replicas)) is None:
            return json_response({"results": []})

        async def answer() -> Response:
            return json_response({"results": [], "holders": list(await wait())})

        return Pending(answer, abandoned=True, is_short=True)

    def _result(self, operation: Mapping[str, Any], namespace: str) -> dict[str, object]:
        try:
            status, instance = self._do(operation, namespace)
        except GossamerError as error:
            refusal = as_http(error)
        except HttpError as error:
            refusal = error
        else:
            return {"status": status} | ({"instance": instance.to_json()} if instance else {})
        return {"status": refusal.status, **error_document(refusal)}

    def _do(self, operation: Mapping[str, Any], namespace: str) -> tuple[int, Instance | None]:
        rest = dict(operation)
        kind = rest.pop("op", None)
        _check_fields(kind, operation)
        service = _text(rest, "service")
        service = full_name(service, one_namespace([namespace, rest.get("namespace")], [service]))
        if kind == "register":
            return self._register(service, rest | {"namespace": namespace} if namespace else rest)
        name = _text(rest, "id")
        for each in ("service", "id", "namespace"):
            rest.pop(each, None)
        if kind == "heartbeat":
            self._catalog.heartbeat(service, name)
            return 204, None
        if kind == "deregister":
            return 200, self._catalog.deregister(service, name, **rest)
        if "status" not in rest:
            raise HttpError(400, "The status is missing; give UP, DOWN or another.", "status")
        return 200, self._catalog.report(service, name, **rest)

    def _register(self, service: str, fields: Mapping[str, Any]) -> tuple[int, Instance]:
        parameters, present = {"service": service}, None
        if fields.get("id") is not None:
            parameters["id"] = _text(fields, "id")
            with suppress(NotFound):
                present = self._catalog.find(**parameters)
        alone = Request("PUT", (), "", (), parameters=parameters, fields=fields)
        wanted = read_registration(alone, present, self._catalog)
        instance, is_new = self._catalog.register_or_replace(wanted)
        return 201 if is_new else 200, instance


def _check_fields(kind: object, operation: Mapping[str, Any]) -> None:
    if not isinstance(kind, str) or kind not in _KINDS:
        raise HttpError(400, f"The op must be one of {', '.join(_KINDS)}.", "op")
    known = _KINDS[kind].__annotations__
    for name in operation:
        if name not in known:
            field = shorten(name)
            raise HttpError(
                400, f"There is no field {field!r} for {kind}; allowed: {', '.join(known)}.", field
            )


def _text(operation: Mapping[str, Any], name: str) -> str:
    found = operation.get(name)
    if not isinstance(found, str):
        raise HttpError(400, f"The {name} is missing, or not a string; give one.", name)
    return found
