"""Pickles, type hints and tracebacks name the modules that programs import."""

import inspect
import pickle
import pydoc
import traceback
from importlib import import_module
from typing import get_type_hints

import pytest

import gossamer

_PUBLIC = ["gossamer", "gossamer.asyncio", "gossamer.balance", "gossamer.client"]
_PUBLIC += ["gossamer.testing"]


@pytest.mark.parametrize("name", _PUBLIC)
def test_public_classes_name_their_public_module(name: str) -> None:
    """Add a new class to `set_module` in its package; pydantic needs its hints."""
    module = import_module(name)
    for kind in (getattr(module, each) for each in dir(module) if each[0] != "_"):
        if inspect.isclass(kind) and kind.__module__.startswith("gossamer"):
            assert kind.__module__ in _PUBLIC, kind
            assert pickle.loads(pickle.dumps(kind)) is kind
            get_type_hints(kind)


def test_hints_need_no_name_that_a_program_has_not_imported(monkeypatch) -> None:
    """`gossamer` loads its names on first use, and msgspec looks only at those that it has."""
    values = [getattr(gossamer, name) for name in gossamer.__all__]
    for name in gossamer.__all__:
        monkeypatch.delitem(vars(gossamer), name)
    for kind in filter(inspect.isclass, values):
        get_type_hints(kind)


def test_a_traceback_names_the_error_as_you_import_it() -> None:
    error = gossamer.BadInput("port", "no such port")
    assert traceback.format_exception_only(error) == ["gossamer.BadInput: no such port\n"]


def test_the_help_of_the_client_module_shows_attach() -> None:
    assert "\n    attach(" in pydoc.plain(pydoc.render_doc(import_module("gossamer.client")))
