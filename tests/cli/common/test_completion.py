"""Shell completion: it suggests files, directories and fixed values."""

from collections.abc import Iterator

import click
import pytest
from click.shell_completion import CompletionItem

from gossamer.cli import main

# For each `metavar` of a path, the type that the shell completes.
_FILES = {"FILE": "file", "DIR": "dir"}


def _parameters() -> Iterator[tuple[click.Context, click.Parameter]]:
    waiting: list[tuple[click.Command, str]] = [(main, "gossamer")]
    while waiting:
        command, path = waiting.pop()
        context = click.Context(command, info_name=path)
        yield from ((context, each) for each in command.params)
        if isinstance(command, click.Group):
            names = command.list_commands(context)
            found = ((name, command.get_command(context, name)) for name in names)
            waiting += [(each, f"{path} {name}") for name, each in found if each is not None]


def _suggested(context: click.Context, parameter: click.Parameter) -> list[CompletionItem]:
    return parameter.shell_complete(context, "")


def test_every_file_and_directory_is_completed_by_the_shell() -> None:
    """The shell completes every parameter that the help marks as FILE or DIR."""
    checked = 0
    for context, parameter in _parameters():
        named = (parameter.metavar or "").strip("[]").partition("|")[0]
        if kind := _FILES.get(named):
            suggested = [each.type for each in _suggested(context, parameter)]
            assert suggested == [kind], (context.info_name, parameter.name)
            checked += 1
    assert checked > 30


def test_every_choice_is_completed(monkeypatch: pytest.MonkeyPatch) -> None:
    """The shell suggests the values of every parameter that accepts only certain ones."""
    monkeypatch.setenv("GOSSAMER_HTTP", "127.0.0.1:1")  # no peer listens there
    checked = 0
    for context, parameter in _parameters():
        if "|" in (parameter.metavar or "") or isinstance(parameter.type, click.Choice):
            assert _suggested(context, parameter), (context.info_name, parameter.name)
            checked += 1
    assert checked > 10
