"""Generates the OpenAPI 3.1 description of an API from its routes; there is no other list."""

import inspect
import re
from collections.abc import Iterable, Mapping
from functools import partial
from http import HTTPStatus
from typing import (
    Annotated,
    Any,
    Literal,
    NotRequired,
    Required,
    TypedDict,
    Union,
    get_args,
    get_origin,
    get_type_hints,
    is_typeddict,
)

from ._router import Contract, Parameter, Route

# Python's types as JSON Schema
#
# A TypedDict becomes a schema of its own, to which others refer. `Annotated` adds to a schema: a
# text is the description, and a pair is a rule, such as ("minimum", 1).

Schema = dict[str, Any]

_PLAIN: Mapping[object, str] = {
    str: "string",
    bool: "boolean",
    int: "integer",
    float: "number",
    type(None): "null",
}


def schema_of(kind: Any, shared: dict[str, Schema]) -> Schema:
    """Return the schema of a type, and add the schemas of its TypedDicts to `shared`, by name."""
    if is_typeddict(kind):
        name = kind.__name__.removesuffix("Json")
        if name not in shared:
            shared[name] = {}  # it may contain itself
            shared[name] = object_of(kind, shared)
        return {"$ref": f"#/components/schemas/{name}"}
    if kind in (Any, bytes):
        return {}
    if kind in _PLAIN:
        return {"type": _PLAIN[kind]}
    origin, arguments = get_origin(kind), get_args(kind)
    if origin in (Required, NotRequired):
        return schema_of(arguments[0], shared)
    if origin is Annotated:
        return _annotated(schema_of(arguments[0], shared), arguments[1:])
    if origin is Literal:
        return {"enum": list(arguments)}
    if origin is Union:
        return _union([schema_of(each, shared) for each in arguments])
    if isinstance(origin, type) and issubclass(origin, Mapping):
        return {"type": "object", "additionalProperties": schema_of(arguments[1], shared)}
    if isinstance(origin, type) and issubclass(origin, Iterable):
        return {"type": "array", "items": schema_of(arguments[0], shared)}
    raise TypeError(f"{kind} has no schema: add it to peers/system/http/_openapi.py")


def object_of(kind: type, shared: dict[str, Schema]) -> Schema:
    """Return the schema of a TypedDict, written out."""
    fields = get_type_hints(kind, include_extras=True)
    required = sorted(kind.__required_keys__)  # type: ignore[attr-defined]
    schema: Schema = {
        "type": "object",
        "properties": {name: schema_of(each, shared) for name, each in fields.items()},
    }
    if kind.__doc__:
        schema["description"] = " ".join(kind.__doc__.split())
    return {**schema, "required": required} if required else schema


def _annotated(schema: Schema, notes: tuple[object, ...]) -> Schema:
    for note in notes:
        name, value = note if isinstance(note, tuple) else ("description", note)
        schema[name] = value
    return schema


def _union(choices: list[Schema]) -> Schema:
    plain = [each["type"] for each in choices if each.keys() == {"type"}]
    return {"type": plain} if len(plain) == len(choices) else {"anyOf": choices}


# Refusals that are possible for any route.
_EVERYWHERE = {
    400: "The request is invalid.",
    401: "The request has no valid token.",
    403: "The token, or the origin of the request, does not allow it.",
    413: "The request is too large.",
    415: "The body has an encoding other than gzip, or a type that only web pages send.",
    503: (
        "The peer is temporarily unavailable. If `field` is `durable` or `replicas`, the change"
        " was applied, but is not confirmed."
    ),
}
# The cause of a 409 that is possible for any change.
_CONFLICT = "the state of the peer or the mesh does not allow it, as for `durable` without a disk."
# No API here has a name with other characters.
_SEGMENT = {"type": "string", "pattern": r"^[^/\x00-\x1f\x7f]+$"}


class RefusalJson(TypedDict):
    """Why a request was refused."""

    error: str
    field: str | None


def describe(routes: Iterable[Route], *, title: str, version: str) -> Schema:
    """Return the description of all routes that have a contract."""
    schemas: dict[str, Schema] = {}
    paths: dict[str, Schema] = {}
    refusal = {"application/json": {"schema": schema_of(RefusalJson, schemas)}}
    everywhere = {str(status): _answer(says, refusal) for status, says in _EVERYWHERE.items()}
    for route in routes:
        if route.contract is not None:
            path = route.pattern.replace("...}", "}")
            operation = _operation(route, route.contract, refusal, schemas)
            paths.setdefault(path, {})[route.method.lower()] = operation
    return {
        "openapi": "3.1.0",
        "info": {"title": title, "version": version},
        "paths": paths,
        "components": {"schemas": schemas, "responses": everywhere},
    }


def _operation(
    route: Route, contract: Contract, refusal: Schema, schemas: dict[str, Schema]
) -> Schema:
    handler = route.handler.func if isinstance(route.handler, partial) else route.handler
    summary, _, more = (inspect.getdoc(handler) or "").partition("\n\n")
    words = re.findall(r"\w+", route.pattern)
    path = [
        {"name": name, "in": "path", "required": True, "schema": _SEGMENT}
        for name in re.findall(r"{(\w+)", route.pattern)
    ]
    described: Schema = {
        "operationId": "_".join([route.method.lower(), *words]),
        "summary": summary.replace("\n", " ").removesuffix("."),
        "parameters": [
            *path,
            *(_parameter(each, "query", schemas) for each in contract.query),
            *(_parameter(each, "header", schemas) for each in contract.headers),
        ],
        "responses": _responses(route.method, contract, refusal, schemas),
    }
    if more:
        described["description"] = " ".join(more.split())
    if contract.body is bytes:
        described["requestBody"] = {"content": {"*/*": {"schema": {}}}}
    elif contract.body is not None:
        schema = object_of(contract.body, schemas) | {"additionalProperties": False}
        described["requestBody"] = {
            "required": "required" in schema,
            "content": {"application/json": {"schema": schema}},
        }
    return described


def _parameter(parameter: Parameter, location: str, schemas: dict[str, Schema]) -> Schema:
    name, schema = parameter.name, schema_of(parameter.kind, schemas)
    if parameter.repeated:
        schema = {"type": "array", "items": schema}
    if name.endswith("."):
        # Each property of such an object is a parameter of its own.
        schema = {
            "type": "object",
            "patternProperties": {f"^{re.escape(name)}.": schema},
            "additionalProperties": False,
        }
    shown = {"name": name.removesuffix("."), "in": location, "description": parameter.says}
    # `read_flag` takes a flag without a value as true.
    is_flag = location == "query" and schema.get("type") == "boolean"
    return {**shown, "schema": schema, **({"allowEmptyValue": True} if is_flag else {})}


def _responses(
    method: str, contract: Contract, refusal: Schema, schemas: dict[str, Schema]
) -> Schema:
    content = None
    if contract.answer is not None:
        content = {contract.content_type: {"schema": schema_of(contract.answer, schemas)}}
    refusals = dict(contract.refusals)
    if method != "GET":
        own = refusals.get(409)
        refusals[409] = f"{own} Or {_CONFLICT}" if own else _CONFLICT.capitalize()
    return {
        **{str(each): _answer(HTTPStatus(each).phrase, content) for each in contract.statuses},
        **{str(status): _answer(says, refusal) for status, says in refusals.items()},
        **{str(status): {"$ref": f"#/components/responses/{status}"} for status in _EVERYWHERE},
    }


def _answer(says: str, content: Schema | None) -> Schema:
    return {"description": says} if content is None else {"description": says, "content": content}
