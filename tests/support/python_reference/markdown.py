"""Signatures and docstrings as Markdown."""

import inspect
import re
import textwrap
from collections.abc import Callable
from inspect import Parameter
from types import NoneType
from typing import Annotated, ForwardRef, Literal, TypeAliasType, Union, get_args, get_origin

_WIDTH = 88
# An example loses its indentation if it is all that follows a docstring's first line.
_STARTS_AS_CODE = re.compile(r"(async )?with \w|[\w.]+ = |[\w.]+\(")


def table(heads, rows):
    cells = ([" ".join(cell.split()).replace("|", r"\|") for cell in row] for row in [heads, *rows])
    head, *body = (f"| {' | '.join(row)} |" for row in cells)
    return "\n".join([head, "|---" * len(heads) + "|", *body])


def code_list(names):
    return ", ".join(f"`{name}`" for name in names)


def type_text(hint):
    """Return a type as a program would write it, without module names."""
    origin, arguments = get_origin(hint), get_args(hint)
    if isinstance(hint, str | ForwardRef):
        return getattr(hint, "__forward_arg__", hint)
    if isinstance(hint, list):
        return f"[{', '.join(map(type_text, hint))}]"
    if isinstance(hint, TypeAliasType):  # users cannot import its name
        return type_text(hint.__value__)
    if origin is Annotated:
        return type_text(arguments[0])
    if origin is Union:
        return " | ".join(map(type_text, arguments))
    if origin is Literal:
        return f"Literal[{', '.join(map(repr, arguments))}]"
    if origin is not None:
        return type_text(origin) + type_text(list(arguments))
    special = {None: "None", NoneType: "None", ...: "..."}
    return special.get(hint) or hint.__name__


def _default_text(value):
    if isinstance(value, NoneType | str | bytes | int | float | tuple):
        return repr(value)
    return value.__name__ if isinstance(value, Callable) else "..."


def _parameter_text(parameter):
    stars = {Parameter.VAR_POSITIONAL: "*", Parameter.VAR_KEYWORD: "**"}
    if parameter.kind in stars:
        return stars[parameter.kind] + parameter.name
    text = parameter.name
    if parameter.annotation is not Parameter.empty:
        text += f": {type_text(parameter.annotation)}"
    if parameter.default is not Parameter.empty:
        text += f" = {_default_text(parameter.default)}"
    return text


def parameters_of(function):
    parameters = inspect.signature(function).parameters
    return {name: parameters[name] for name in parameters if name != "self" and name[0] != "_"}


def signature_block(name, parameters, result=Parameter.empty):
    texts = []
    for parameter in parameters:
        if parameter.kind is Parameter.KEYWORD_ONLY and not any(text[0] == "*" for text in texts):
            texts.append("*")
        texts.append(_parameter_text(parameter))
    is_private = result is Parameter.empty or type_text(result).startswith("_")
    returns = "" if is_private else f" -> {type_text(result)}"
    line = f"{name}({', '.join(texts)}){returns}"
    if len(line) > _WIDTH:
        line = "\n".join([f"{name}(", *(f"    {text}," for text in texts), f"){returns}"])
    # Tests take `python` blocks for programs.
    return f"```py\n{line}\n```"


def split_docstring(subject):
    """Return the text of a docstring, and the descriptions of its arguments by name."""
    paragraphs, arguments = [], {}
    for paragraph in re.split(r"(?:^|\n)\n(?=\S)", inspect.getdoc(subject) or ""):
        if paragraph.startswith("Arguments:\n"):
            entries = re.findall(r"(?m)^  ([\w*, ]+?): (.+(?:\n {3,}.+)*)", paragraph)
            arguments |= {name: " ".join(text.split()) for name, text in entries}
            continue
        prose, _, example = paragraph.partition("\n\n")
        if _STARTS_AS_CODE.match(prose):
            prose, example = "", paragraph
        # Markdown needs a blank line before a list.
        paragraphs.append(re.sub(r":\n- ", ":\n\n- ", prose))
        if example:
            paragraphs.append(f"```py\n{textwrap.dedent(example)}\n```")
    return "\n\n".join(filter(None, paragraphs)), arguments


def argument_list(descriptions):
    return "\n".join(f"- `{name}`: {text}" for name, text in descriptions.items())
