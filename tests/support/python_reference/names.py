"""The entries of functions, classes and type aliases."""

import ast
import inspect
import re
import sys
import tomllib
from dataclasses import is_dataclass
from functools import cache, cached_property
from itertools import pairwise
from pathlib import Path
from pkgutil import resolve_name
from typing import Literal, get_args, get_origin, is_typeddict

from .markdown import (
    argument_list,
    code_list,
    parameters_of,
    signature_block,
    split_docstring,
    table,
    type_text,
)

_KEYWORDS_OF = {
    "ServiceFields": "[`register`](python-peer.md#register)",
    "ChangedFields": "[`register`](python-peer.md#register)",
    "InstanceFields": "[`Instance`](python-results.md#gossamerinstance)",
    "Balancing": "[`Balancer`](#gossamerbalancebalancer)",
}
# Programs create these classes; they get the others as results.
_CONSTRUCTED = re.compile(r".+Check|.*Client|Balancer|ValueKeys|WeightedRandom|EventLog|Costs|Loss")
_ATTRIBUTES = tomllib.loads(Path(__file__).with_name("attributes.toml").read_text("utf-8"))
# Only Gossamer calls these methods.
_INTERNAL = re.compile(
    r"Lookup\.(only|doubt)|Balancer\.(begin|end)|AttachedWatch\.put|Drain\.(en|de)code|.+Check\..+"
)


@cache
def _class_nodes(module):
    tree = ast.parse(Path(module.__file__).read_bytes())
    return {node.name: node for node in tree.body if isinstance(node, ast.ClassDef)}


@cache
def _home(cls):
    """Return the module that defines a class; `__module__` names the public one."""
    return next(
        module
        for name, module in sys.modules.copy().items()
        if name.startswith("gossamer.")
        and vars(module).get(cls.__name__) is cls
        and cls.__name__ in _class_nodes(module)
    )


def _own_classes(cls):
    return [base for base in reversed(cls.__mro__) if base.__module__.startswith("gossamer")]


def _field_type(annotation, module):
    """Return the type of a field, with the values of each `Literal` in place of its alias."""

    def expand(name):
        alias = vars(module).get(name[0])
        return type_text(alias) if get_origin(alias) is Literal else name[0]

    text = re.sub(r"^InitVar\[(.*)\]$", r"\1", ast.unparse(annotation).strip("'"))
    return re.sub(r"\b[A-Z]\w+", expand, text)


def declared_fields(cls):
    """Return the type and the docstring of each public field of a class."""
    fields = {}
    meanings = _ATTRIBUTES["common"] | _ATTRIBUTES["classes"].get(cls.__name__, {})
    for base in _own_classes(cls):
        body = _class_nodes(_home(base))[base.__name__].body
        for node, below in pairwise([*body, None]):
            if isinstance(node, ast.AnnAssign) and not node.target.id.startswith("_"):
                name = node.target.id
                text = below.value.value if isinstance(below, ast.Expr) else meanings.get(name, "")
                fields.pop(name, None)  # the subclass decides its position
                fields[name] = _field_type(node.annotation, _home(base)), text
    return fields


def _function(name, function, *, result=None):
    parameters = parameters_of(function)
    result = result or inspect.signature(function).return_annotation
    original = inspect.unwrap(function)
    if inspect.iscoroutinefunction(function):
        name = f"await {name}"
    elif original is not function and inspect.isasyncgenfunction(original):
        name, result = f"async with {name}", get_args(result)[0]
    elif original is not function and inspect.isgeneratorfunction(original):
        name, result = f"with {name}", get_args(result)[0]
    yield signature_block(name, parameters.values(), result)
    text, arguments = split_docstring(function)
    for parameter in parameters.values():
        for fields in filter(is_typeddict, get_args(parameter.annotation)):
            if parameter.kind is parameter.VAR_KEYWORD:
                arguments.pop(parameter.name, None)
                keywords = code_list(key for key in fields.__annotations__ if key not in arguments)
                if keywords:
                    link = _KEYWORDS_OF[fields.__name__]
                    arguments[f"**{parameter.name}"] = f"As for {link}: {keywords}."
    yield text
    yield argument_list(arguments)


def _class_text(cls):
    text, arguments = split_docstring(cls)
    yield text
    if issubclass(cls, Exception):
        yield f"Subclass of {code_list(base.__name__ for base in cls.__bases__)}."
    elif _CONSTRUCTED.fullmatch(cls.__name__) and is_dataclass(cls):
        yield signature_block(cls.__name__, parameters_of(cls).values())
    elif _CONSTRUCTED.fullmatch(cls.__name__):
        signature, *details = _function(cls.__name__, cls.__init__, result=inspect.Parameter.empty)
        yield signature
        yield from details if cls.__init__.__doc__ else ()
    yield argument_list(arguments)


def _members(cls):
    fields, methods = declared_fields(cls), {}
    for name in (name for base in _own_classes(cls) for name in vars(base) if name[0] != "_"):
        if _INTERNAL.fullmatch(f"{cls.__name__}.{name}"):
            continue
        member = getattr(cls, name)
        if isinstance(member, property | cached_property):
            getter = member.fget if isinstance(member, property) else member.func
            hint = getter.__annotations__.get("return", "object")
            fields[name] = type_text(hint), inspect.getdoc(member) or ""
        elif inspect.isroutine(member) and name not in fields:
            methods[name] = member
    if fields:
        rows = ((f"`{name}`", f"`{hint}`", text) for name, (hint, text) in fields.items())
        yield table(("attribute", "type", "meaning"), rows)
    if converters := [f"{name}()" for name in ("to_json", "from_json") if methods.pop(name, None)]:
        yield f"JSON: {code_list(converters)}."
    for name, method in methods.items():
        yield f"#### `{cls.__name__}.{name}`"
        yield from _function(name, method)


def _heading(path):
    return f"### `{path.rpartition(':')[2]}`"


def describe_brief(path):
    yield _heading(path)
    yield from _class_text(resolve_name(path))


def describe_name(path):
    subject, name = resolve_name(path), path.rpartition(".")[2]
    yield _heading(path)
    if get_origin(subject) is not None:
        yield f"```py\n{name} = {type_text(subject)}\n```"
    elif inspect.isclass(subject):
        yield from _class_text(subject)
        yield from _members(subject)
    else:
        yield from _function(name, subject)


def describe_tree(path):
    yield from describe_name(path)
    classes = [resolve_name(path)]
    for cls in classes:
        hints = " ".join(hint for hint, _ in declared_fields(cls).values())
        for name in re.findall(r"\w+", hints):
            part = vars(_home(cls)).get(name)
            if inspect.isclass(part) and declared_fields(part) and part not in classes:
                classes.append(part)
                yield f"### `{name}`"
                yield split_docstring(part)[0]
                yield from _members(part)
