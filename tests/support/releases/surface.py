"""Lists what the manual offers to programs and shells, one name per line: `make public`.

gossamer.Peer.find(service, id, *, owner=...)    a call with its arguments
gossamer.Peer.name                               an attribute, or a name that is not callable
gossamer.WaitTimeout is TimeoutError             a built-in class that it inherits from
$ status 3 --clear --reason=                     a command: its largest number of arguments, and
                                                 its options; `=` marks options with a value
= RegistryConfig.replicas                        a setting in a table of the settings file
POST /v1/join <addresses 200 >addresses          a request: its ?parameters, <fields, statuses,
                                                 and the >fields of its responses
"""

import ast
import dataclasses
import inspect
import json
import pkgutil
import re
import sys
import textwrap
from collections.abc import Iterator
from contextlib import suppress
from functools import reduce
from http.client import HTTPConnection
from inspect import Parameter, Signature
from operator import getitem
from pathlib import Path
from typing import Any, Unpack, get_args, get_origin

import click


class _Default:
    """Represents any default value: programs rely on its existence, not on its text."""

    def __repr__(self) -> str:
        return "..."


_DOCS = Path(__file__).parents[3] / "docs"


def _text(*patterns: str) -> str:
    return "\n".join(page.read_text("utf-8") for each in patterns for page in _DOCS.glob(each))


def names() -> Iterator[str]:
    """Yield each name with a heading in the Python reference, and its members in the manual."""
    reference = _text("reference/python-*.md", "reference/settings.md")
    code = " ".join(re.findall(r"(?s)```.*?```|`.*?`", reference))
    mentioned = {
        *re.findall(r"\w+", code),
        *re.findall(r"\b[A-Z]\w+\.(\w+)", _text("start/*.md", "guides/*/*.md")),
    }
    headings = set(re.findall(r"(?m)^### `(gossamer\.[\w.]+)`$", reference))
    for path in sorted(headings):
        if path.rpartition(".")[0] in headings:  # a method, which is listed with its class
            continue
        value = pkgutil.resolve_name(path)
        if inspect.isclass(value):
            yield from _of_class(path, value, mentioned)
        elif inspect.isfunction(value):
            yield f"{path}{signature(value)}"
        else:
            yield path


def _is_ours(kind: type) -> bool:
    return kind.__module__.startswith("gossamer")


def _of_class(path: str, kind: type, mentioned: set[str]) -> Iterator[str]:
    yield path
    others = [each for each in kind.__mro__[1:-1] if not _is_ours(each)]
    yield from (
        f"{path} is {each.__name__}"
        for each in others
        if each.__module__ not in {"abc", "typing"} and each is not BaseException
    )
    with suppress(ValueError):  # a built-in constructor has no signature
        maker = "__init__" if _is_ours(_home(kind, "__init__")) else "__new__"
        made = getattr(kind, maker)
        yield f"{path}{signature(made, bound=False)}"
    attributes = set(_set_by_constructors(kind))
    for name in dir(kind):
        if name[0] == "_" or name not in mentioned or not _is_ours(_home(kind, name)):
            continue
        member, plain = getattr(kind, name), inspect.getattr_static(kind, name)
        if not callable(member) and hasattr(member, "__wrapped__"):
            # The methods of a client, which send requests to a peer.
            yield f"{path}.{name}{signature(member.__wrapped__)}"
        elif inspect.isroutine(member):
            bound = isinstance(plain, classmethod | staticmethod)
            yield f"{path}.{name}{signature(member, bound=bound)}"
        else:
            attributes.add(name)
    yield from (f"{path}.{name}" for name in sorted(attributes & mentioned))


def _home(kind: type, name: str) -> type:
    return next(each for each in kind.__mro__ if name in each.__dict__)


def _set_by_constructors(kind: type) -> Iterator[str]:
    """Yield the public names of `self.NAME = ...` in `__init__`, and of annotations."""
    for each in filter(_is_ours, kind.__mro__):
        yield from (name for name in inspect.get_annotations(each) if name[0] != "_")
        made = each.__dict__.get("__init__")
        if not inspect.isfunction(made) or made.__code__.co_filename == "<string>":
            continue
        for node in ast.walk(ast.parse(textwrap.dedent(inspect.getsource(made)))):
            match node:
                case ast.Attribute(ast.Name("self"), name, ast.Store()) if name[0] != "_":
                    yield name


def signature(call: Any, *, bound: bool = True) -> Signature:
    """Return a signature without types, in which `**fields` is replaced by its keywords."""
    found = []
    for each in list(inspect.signature(call).parameters.values())[not bound :]:
        if each.kind is each.VAR_KEYWORD and get_origin(each.annotation) is Unpack:
            (fields,) = get_args(each.annotation)
            found += [
                Parameter(name, Parameter.KEYWORD_ONLY)
                if name in fields.__required_keys__
                else Parameter(name, Parameter.KEYWORD_ONLY, default=_Default())
                for name in sorted(fields.__required_keys__ | fields.__optional_keys__)
            ]
        else:
            default = each.empty if each.default is each.empty else _Default()
            found.append(each.replace(annotation=each.empty, default=default))
    return Signature(found)


def commands(command: click.Command, name: str = "") -> Iterator[str]:
    """Yield one line for a command, and one for each command below it."""
    context = click.Context(command, info_name=name)
    if isinstance(command, click.Group):
        for each in command.list_commands(context):
            below = command.get_command(context, each)
            assert below is not None
            yield from commands(below, f"{name} {each}")
    options = [each for each in command.params if isinstance(each, click.Option)]
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    most = "any" if any(each.nargs < 0 for each in arguments) else str(len(arguments))
    shown = sorted(
        f"{written}{_value(each)}"
        for each in options
        for written in (*each.opts, *each.secondary_opts)
    )
    yield " ".join([f"${name}", most, *shown])


def _value(option: click.Option) -> str:
    if option.is_flag or option.count:
        return ""
    if isinstance(option.type, click.Choice):
        return "=" + "|".join(map(str, option.type.choices))
    return "="


def requests(document: dict[str, Any]) -> Iterator[str]:
    """Yield one line per HTTP request in the document at /v1/openapi.json."""

    def fields(
        schema: dict[str, Any], path: str = "", above: tuple[str, ...] = ()
    ) -> Iterator[str]:
        reference = schema.get("$ref")
        if reference is not None and reference not in above:
            _, *place = reference.split("/")
            yield from fields(reduce(getitem, place, document), path, (*above, reference))
        for each in (*schema.get("anyOf", ()), *schema.get("oneOf", ()), *schema.get("allOf", ())):
            yield from fields(each, path, above)
        yield from fields(schema["items"], path, above) if "items" in schema else ()
        for name, each in schema.get("properties", {}).items():
            yield f"{path}{name}"
            yield from fields(each, f"{path}{name}.", above)

    def body(part: dict[str, Any]) -> set[str]:
        content = part.get("content", {}).get("application/json", {})
        return set(fields(content.get("schema", {})))

    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            asked = [each for each in operation.get("parameters", ()) if each["in"] == "query"]
            answers = {at: each for at, each in operation["responses"].items() if at[0] == "2"}
            words = [
                *(f"?{each['name']}" for each in asked),
                *(f"<{each}" for each in sorted(body(operation.get("requestBody", {})))),
                *answers,
                *(f">{each}" for each in sorted(set().union(*map(body, answers.values())))),
            ]
            yield " ".join([method.upper(), path, *words])


def description() -> dict[str, Any]:
    """Return the OpenAPI document of a peer of this version."""
    from gossamer import PeerConfig, run_in_thread

    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        assert peer.http_address is not None
        connection = HTTPConnection(*peer.http_address)
        connection.request("GET", "/v1/openapi.json")
        found: dict[str, Any] = json.loads(connection.getresponse().read())
        connection.close()
        return found


def settings() -> Iterator[str]:
    """Yield one line per setting in a table; the others are the arguments of `PeerConfig`."""
    from gossamer.gossip import GossipConfig
    from gossamer.peers.model import DnsConfig, RegistryConfig

    for config in (RegistryConfig, DnsConfig, GossipConfig):
        yield from (f"= {config.__name__}.{field.name}" for field in dataclasses.fields(config))


def everything() -> str:
    """Return the whole list."""
    from gossamer.cli import main

    return "\n".join([*names(), *commands(main), *settings(), *requests(description())]) + "\n"


if __name__ == "__main__":
    sys.stdout.write(everything())
