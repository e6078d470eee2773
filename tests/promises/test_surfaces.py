"""What the last release documented still works in the same way, unless `breaks.toml` names it.

`released.txt` is that release's `public.txt`.
"""

import inspect
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from inspect import Parameter, Signature
from pathlib import Path

import pytest
from releases import surface

# Its import binds a socket to look for IPv6, which a test may not do.
with suppress(ModuleNotFoundError):
    import urllib3  # noqa: F401

_HERE = Path(__file__).parent
_UNNAMED = {Parameter.POSITIONAL_ONLY, Parameter.VAR_POSITIONAL}
_ANY_VALUE = {""}


def _lines(name):
    return (_HERE / name).read_text().splitlines()


def _split_name(line):
    """Return the name, and the arguments if it is callable."""
    path, bracket, arguments = line.partition("(")
    return (f"{path}()", arguments[:-1]) if bracket else (path, None)


def _read(arguments: str) -> Signature:
    found: Signature = inspect.signature(eval(f"lambda {arguments}: None"))
    return found


def _calls(before: Signature) -> Iterator[tuple[list[str], dict[str, str]]]:
    """Yield calls that a signature allows; each argument has its own name as value."""
    given = [each for each in before.parameters.values() if each.kind is not each.VAR_KEYWORD]
    needed = [each for each in given if each.default is each.empty]
    for wanted in (given, needed):
        places = [each.name for each in wanted if each.kind is not each.KEYWORD_ONLY]
        names = {each.name: each.name for each in wanted if each.kind is each.KEYWORD_ONLY}
        yield places, names
        if not any(each.kind in _UNNAMED for each in wanted):
            yield [], {each.name: each.name for each in wanted}


def _accepts(today: Signature, places: list[str], names: dict[str, str]) -> bool:
    """Whether a call still reaches the arguments with the same names."""
    try:
        bound = today.bind(*places, **names).arguments
    except TypeError:
        return False
    rest = [each.name for each in today.parameters.values() if each.kind is each.VAR_KEYWORD]
    given = {**bound, **(bound.get(rest[0], {}) if rest else {})}
    return all(given.get(each) in {each, (each,)} for each in [*places, *names])


def _broken_names(released, today):
    """Yield the names and settings that are gone, and the calls that are refused."""
    today = dict(map(_split_name, today))
    for name, arguments in map(_split_name, released):
        calls = () if arguments is None else _calls(_read(arguments))
        if name not in today or not all(_accepts(_read(today[name]), *call) for call in calls):
            yield name


def _broken_commands(released, today):
    """Yield the commands that take fewer arguments, and the options that take other values."""
    today = {name: (most, options) for name, most, options in map(_split_command, today)}
    for name, most, options in map(_split_command, released):
        if name not in today:
            yield name
            continue
        most_now, options_now = today[name]
        if most_now != "any" and (most == "any" or int(most) > int(most_now)):
            yield name
        for option, values in options.items():
            now = options_now.get(option)
            if now is None or bool(values) != bool(now) or not (values <= now or now == _ANY_VALUE):
                yield f"{name} {option}"


def _broken_requests(released, today):
    """Yield the routes, parameters, statuses and fields that are gone."""
    today = {f"{method} {path}": rest for method, path, *rest in map(str.split, today)}
    for method, path, *rest in map(str.split, released):
        route = f"{method} {path}"
        if route in today:
            yield from (f"{route} {word}" for word in rest if word not in today[route])
        else:
            yield route


def _broken(released, today):
    checks = {
        ("gossamer", "="): _broken_names,
        "$": _broken_commands,
        ("GET", "POST", "PUT", "PATCH", "DELETE"): _broken_requests,
    }
    return {
        name
        for prefix, check in checks.items()
        for name in check(
            [line for line in released if line.startswith(prefix)],
            [line for line in today if line.startswith(prefix)],
        )
    }


def _split_command(line: str) -> tuple[str, str, dict[str, set[str]]]:
    """Return a command's name, its number of arguments, and its options with their values.

    A flag has no values; an option that accepts any value has `_ANY_VALUE`.
    """
    words = line.split()
    place = next(at for at, word in enumerate(words) if word == "any" or word.isdigit())
    options = {}
    for word in words[place + 1 :]:
        option, equals, values = word.partition("=")
        options[option] = set(values.split("|")) if equals else set()
    return " ".join(words[:place]), words[place], options


def test_only_the_named_breaks_differ_from_the_last_release():
    """If users gain by a break, write its upgrade step, and add it to `breaks.toml`."""
    intended = tomllib.loads((_HERE / "breaks.toml").read_text())["names"]
    assert _broken(_lines("released.txt"), _lines("public.txt")) == set(intended)


@pytest.mark.parametrize(
    ("released", "today", "broken"),
    [
        ("gossamer.f(a, b=...)", "gossamer.f(a, b=..., *, c=...)", None),
        ("gossamer.f(a, b=...)", "gossamer.f(b, a=...)", "gossamer.f()"),
        ("gossamer.f(a, b=...)", "gossamer.f(a, b)", "gossamer.f()"),
        ("gossamer.A.b", "gossamer.A.c", "gossamer.A.b"),
        ("= DnsConfig.a", "= DnsConfig.b", "= DnsConfig.a"),
        ("$ kv put 1 --a=x --b", "$ kv put any --a= --b --c", None),
        ("$ kv put 2", "$ kv put 1", "$ kv put"),
        ("$ run 0 --a=x|y", "$ run 0 --a=x", "$ run --a"),
        ("$ run 0 --a", "$ run 0 --a=", "$ run --a"),
        ("GET /a 200 >b", "GET /a ?c 200 >b >c", None),
        ("GET /a 200 >b", "GET /a 200", "GET /a >b"),
        ("GET /a 200", "PUT /a 200", "GET /a"),
    ],
)
def test_a_break_is_told_from_an_addition(released, today, broken):
    assert _broken([released], [today]) == ({broken} if broken else set())


@pytest.mark.extras
@pytest.mark.sockets
def test_each_public_name_command_and_setting_is_recorded():
    """If you mean to add or change one, run `make references public`, and commit the files."""
    assert surface.everything().splitlines() == _lines("public.txt")
