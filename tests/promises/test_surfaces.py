"""Everything that earlier versions offered to programs and shells still works in the same way.

`surfaces/` has a list for each version, which `tests/support/releases/surface.py` has made.
"""

import inspect
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from inspect import Parameter, Signature
from pathlib import Path

import pytest
from releases import surface

from gossamer.cli import main

# Its import binds a socket to look for IPv6, which a test may not do.
with suppress(ModuleNotFoundError):
    import urllib3  # noqa: F401

_LISTS = sorted((Path(__file__).parent / "surfaces").glob("*.txt"))
_EXCEPTIONS = {
    # `open_peer`, `run_in_thread` and `watch` make these objects; programs never do.
    *(f"gossamer.{name}()" for name in ("Peer", "ThreadedPeer", "Watch")),
    # Only `open_peer` used these.
    *("gossamer.Peer.serve()", "gossamer.Peer.discard()"),
    # Only the command line used it.
    "gossamer.peers.configure_logging",
    # The first argument has had two names; `test_first_version.py` tests that both work.
    *(f"gossamer.{name}.register_or_replace()" for name in ("Peer", "ThreadedPeer")),
    "gossamer.asyncio.AsyncioPeer.register_or_replace()",
}


def _split(line: str) -> tuple[str, str | None]:
    """Return the name, and the arguments if it is callable."""
    path, bracket, arguments = line.partition("(")
    return (f"{path}()", arguments[:-1]) if bracket else (path, None)


def _listed(path: Path) -> Iterator[tuple[str, str | None]]:
    for line in path.read_text().splitlines():
        if line.startswith("gossamer") and (split := _split(line))[0] not in _EXCEPTIONS:
            yield split


@cache
def _today() -> dict[str, str | None]:
    return dict(map(_split, surface.names()))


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


_UNNAMED = {Parameter.POSITIONAL_ONLY, Parameter.VAR_POSITIONAL}


def _accepts(today: Signature, places: list[str], names: dict[str, str]) -> bool:
    """Whether a call still reaches the arguments with the same names."""
    try:
        bound = today.bind(*places, **names).arguments
    except TypeError:
        return False
    rest = [each.name for each in today.parameters.values() if each.kind is each.VAR_KEYWORD]
    given = {**bound, **(bound.get(rest[0], {}) if rest else {})}
    return all(given.get(each) in {each, (each,)} for each in [*places, *names])


@pytest.mark.extras
@pytest.mark.parametrize("path", _LISTS, ids=lambda path: path.stem)
def test_every_name_is_there(path: Path) -> None:
    """Modules, classes, functions, methods, attributes and base classes are still there."""
    missing = [name for name, _ in _listed(path) if name not in _today()]
    assert not missing


@pytest.mark.extras
@pytest.mark.parametrize("path", _LISTS, ids=lambda path: path.stem)
def test_every_call_is_accepted(path: Path) -> None:
    """Calls work by position and by name, with all arguments or only the required ones."""
    refused = [
        f"{name} with {places} {names}"
        for name, arguments in _listed(path)
        if arguments is not None and (now := _today().get(name)) is not None
        for places, names in _calls(_read(arguments))
        if not _accepts(_read(now), places, names)
    ]
    assert not refused


@pytest.mark.parametrize("path", _LISTS, ids=lambda path: path.stem)
def test_every_command_is_accepted(path: Path) -> None:
    """Each command accepts as many arguments, the same options, and the same values for them."""
    today = {name: (most, rest) for name, most, rest in map(_split_command, surface.commands(main))}
    lines = [line for line in path.read_text().splitlines() if line[0] == "$"]
    assert len(lines) > 20
    for name, most, options in map(_split_command, lines):
        assert name in today, name
        most_now, options_now = today[name]
        assert most_now == "any" or (most != "any" and int(most) <= int(most_now)), name
        for option, values in options.items():
            assert option in options_now, f"{name} {option}"
            now = options_now[option]
            assert bool(values) == bool(now), f"{name} {option}"
            assert values <= now or now == _ANY, f"{name} {option}"


_ANY = {""}


def _split_command(line: str) -> tuple[str, str, dict[str, set[str]]]:
    """Return a command's name, its number of arguments, and its options with their values.

    A flag has no values; an option that accepts any value has `_ANY`.
    """
    words = line.split()
    place = next(at for at, word in enumerate(words) if word == "any" or word.isdigit())
    options = {}
    for word in words[place + 1 :]:
        option, equals, values = word.partition("=")
        options[option] = set(values.split("|")) if equals else set()
    return " ".join(words[:place]), words[place], options


@cache
def _requests() -> dict[str, set[str]]:
    lines = (line.split() for line in surface.requests(surface.description()))
    return {f"{method} {path}": set(rest) for method, path, *rest in lines}


@pytest.mark.sockets
@pytest.mark.parametrize("path", _LISTS, ids=lambda path: path.stem)
def test_every_request_is_answered(path: Path) -> None:
    """Requests accept the same parameters and fields, and responses have all earlier fields."""
    lines = [line for line in path.read_text().splitlines() if " /" in line]
    assert len(lines) > 20
    for method, route, *rest in map(str.split, lines):
        name = f"{method} {route}"
        assert name in _requests()
        assert not set(rest) - _requests()[name], name


def test_every_setting_is_there() -> None:
    listed = {line for path in _LISTS for line in path.read_text().splitlines() if line[0] == "="}
    assert len(listed) > 20
    assert listed <= set(surface.settings())


@pytest.mark.extras
@pytest.mark.sockets
def test_each_public_name_command_and_setting_is_recorded() -> None:
    """Each is promised for good. If you mean to add one, run `make public`, and commit the file."""
    recorded = (Path(__file__).parent / "public.txt").read_text()
    assert surface.everything().splitlines() == recorded.splitlines()
