"""Checks keyword arguments that are the fields of a `TypedDict`, as in `peer.register`.

Without this, `help()` would not list them, and Python's errors would name the wrong function.
"""

import inspect
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import MISSING, fields, is_dataclass
from functools import cache
from inspect import Parameter
from textwrap import wrap
from typing import Any, Required, get_args, get_origin, get_type_hints

from gossamer.gossip import compose, join_clauses, show_value
from gossamer.peers.inputs import suggest

from ._errors import BadInput, ConfigError, with_subject


class WrongArguments(BadInput, TypeError):
    """A call has an argument that does not exist, or lacks one; nothing was changed."""


def check_arguments(
    given: Iterable[str], known: Collection[str], *, needed: Collection[str] = ()
) -> None:
    """Raise `WrongArguments` for a name that is not `known`, or if a `needed` one is missing."""
    given = tuple(given)
    for name in given:
        if name not in known:
            raise unknown_argument(name, known)
    for name in needed:
        if name not in given:
            raise WrongArguments(name, f"the argument {name!r} is missing: give {name}=…")


def unknown_argument(name: str, known: Collection[str]) -> WrongArguments:
    """Return the error for an argument that does not exist; it suggests a similar one."""
    return WrongArguments(name, f"there is no argument {show_value(name)}: {suggest(name, known)}")


def hide_self(method: Callable[..., object]) -> inspect.Signature:
    """Return the signature of a method without `self`."""
    signature = inspect.signature(method)
    return signature.replace(parameters=[*signature.parameters.values()][1:])


def spelled_out[Call: Callable[..., object]](
    *makers: Callable[..., object],
) -> Callable[[Call], Call]:
    """Make `help` and `inspect` list the arguments behind `**fields: Unpack[Fields]`.

    Each argument is explained by the text in the `Annotated` type of its field. The defaults come
    from the signatures of `makers`, which receive the fields.
    """

    def spell_out(call: Call) -> Call:
        signature = inspect.signature(call)
        *given, rest = signature.parameters.values()
        (fields,) = get_args(rest.annotation)
        named, described = _spell(fields, makers)
        call.__signature__ = signature.replace(parameters=[*given, *named])  # type: ignore[attr-defined]
        call.__dict__["arguments"] = described
        if call.__doc__:  # others inherit their docstring
            call.__doc__ = f"{inspect.cleandoc(call.__doc__)}\n\n{described}"
        return call

    return spell_out


# Several calls have the same arguments, and reading the types takes a millisecond.
@cache
def _spell(
    fields: type[Any], makers: tuple[Callable[..., object], ...]
) -> tuple[Sequence[Parameter], str]:
    """Return the arguments for the fields of a `TypedDict`, and their description."""
    defaults: dict[str, Any] = {}
    for make in makers:
        for name, default in _defaults(make):
            defaults.setdefault(name, default)
    hints = get_type_hints(fields)
    flags = {name: False for name, hint in hints.items() if hint is bool}
    needed = fields.__required_keys__
    named = [
        Parameter(
            name,
            Parameter.KEYWORD_ONLY,
            default=Parameter.empty if name in needed else defaults.get(name, flags.get(name)),
            annotation=hint,
        )
        for name, hint in hints.items()
    ]
    order = [*defaults]
    named.sort(
        key=lambda each: (
            each.name not in needed,
            order.index(each.name) if each.name in defaults else len(order),
        )
    )
    return named, f"Arguments:\n{_describe(fields, named)}"


def _defaults(make: Callable[..., object]) -> Iterator[tuple[str, Any]]:
    """Yield the arguments of a function or dataclass, and their defaults."""
    if is_dataclass(make):
        # Its constructor may not be written yet.
        for field in fields(make):
            yield field.name, None if field.default is MISSING else field.default
    else:
        for name, each in inspect.signature(make).parameters.items():
            yield name, None if each.default is each.empty else each.default


def check_each(*checks: Callable[[], object], kind: type[BadInput] = BadInput) -> None:
    """Call all checks, and raise one error of a `kind` that lists all mistakes.

    Users can then correct them together, and need not run into one after the other.
    """
    first: BadInput | None = None
    mistakes: dict[str, str] = {}
    for check in checks:
        try:
            if first is None:
                check()
            else:
                # A mistake that is already reported may make this check fail.
                with suppress(TypeError, ValueError, AttributeError):
                    check()
        except BadInput as error:
            first = first or error
            # The new error has only the first `field`, so other settings become parts.
            is_further_setting = bool(mistakes) and kind is ConfigError
            message = with_subject(error) if is_further_setting else compose(error)
            mistakes.setdefault(error.field or "", message)
    if isinstance(first, kind) and len(mistakes) == 1:
        raise first
    if first is not None:
        raise kind(first.field or "", join_clauses(mistakes.values(), "; also, ")) from None


def _describe(fields: type, arguments: Iterable[Parameter]) -> str:
    """Return a line for each argument, with the text of its type."""
    hints = get_type_hints(fields, include_extras=True)
    lines: list[str] = []
    for each in arguments:
        hint = hints[each.name]
        if get_origin(hint) is Required:
            (hint,) = get_args(hint)
        texts = getattr(hint, "__metadata__", ())
        text = next((text for text in texts if isinstance(text, str)), "")
        lines += wrap(
            f"{each.name}: {text}" if text else each.name,
            width=100,
            initial_indent="  ",
            subsequent_indent="      ",
        )
    return "\n".join(lines)


def join_texts(*calls: object) -> str:
    """Return the docstrings of several calls as one, with the arguments of the last."""
    own = [getattr(each, "arguments", "") for each in calls]
    texts = [
        (inspect.getdoc(call) or "").removesuffix(arguments).rstrip()
        for call, arguments in zip(calls, own, strict=True)
    ]
    return "\n\n".join(filter(None, [*texts, own[-1]]))
