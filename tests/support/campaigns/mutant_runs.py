"""Runs collected tests against one mutant, in a fork, so that pytest starts only once."""

import gc
import importlib
import os
import resource
import signal
import time
from collections.abc import Iterable, Iterator, Sequence
from itertools import zip_longest
from pathlib import Path
from tempfile import TemporaryDirectory
from types import CodeType, FunctionType
from typing import NamedTuple, TextIO

import pytest

from campaigns.source_mutations import Mutation

# A mutant may loop, wait or allocate forever. The limits of time are for each test.
_MAX_CPU_SECONDS = 40
_MAX_SECONDS = 200
_MAX_BYTES = 6 * 2**30


class Outcome(NamedTuple):
    passed: int
    """The number of tests that passed, from the first."""
    has_failed: bool
    """Whether the test after those failed, hung or crashed."""


class Patch(NamedTuple):
    """New code for a function that is already imported."""

    function: FunctionType
    code: CodeType


def loaded_functions(modules: Iterable[str]) -> dict[tuple[Path, int], FunctionType]:
    """Import modules, and return their functions by file and first line, whatever wraps them."""
    files = {importlib.import_module(module).__file__ for module in modules}
    gc.unfreeze()  # frozen objects are not listed
    functions = (item for item in gc.get_objects() if type(item) is FunctionType)
    return {
        (Path(function.__code__.co_filename).resolve(), function.__code__.co_firstlineno): function
        for function in functions
        if function.__code__.co_filename in files
        and "<" not in function.__code__.co_qualname
        and function.__name__ != "__annotate__"  # from Python 3.14, it has the same first line
    }


def patch_for(path: Path, change: Mutation, loaded: dict[tuple[Path, int], FunctionType]) -> Patch:
    module = compile(change.apply(path.read_bytes()), path, "exec", dont_inherit=True)
    # A property's getter and setter have the same name.
    code = max(
        (
            code
            for code in _nested(module)
            if code.co_qualname == change.function and code.co_firstlineno <= change.line
        ),
        key=lambda code: code.co_firstlineno,
    )
    return Patch(loaded[path, code.co_firstlineno], code)


def _nested(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested(constant)


def run_tests(tests: Sequence[pytest.Item], patch: Patch | None, seconds: float) -> Outcome:
    """Run tests in a fork until one fails, or until they have used that much CPU time."""
    reader, writer = os.pipe()
    with TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        if (child := os.fork()) == 0:
            status = 1
            try:
                _isolate(folder)
                if patch is not None:
                    patch.function.__code__ = patch.code
                status = _run_in_order(tests, seconds, os.fdopen(writer, "w", buffering=1))
            finally:
                os._exit(status)
        os.close(writer)
        with os.fdopen(reader) as progress:
            passed = len(progress.readlines())
        return Outcome(passed, has_failed=os.waitpid(child, 0)[1] != 0)


def _isolate(folder: str) -> None:
    os.environ["PYTEST_DEBUG_TEMPROOT"] = folder
    resource.setrlimit(resource.RLIMIT_AS, (_MAX_BYTES, _MAX_BYTES))
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, 1)
    os.dup2(nowhere, 2)


def _run_in_order(tests: Sequence[pytest.Item], seconds: float, progress: TextIO) -> int:
    for test, following in zip_longest(tests, tests[1:]):
        if time.process_time() > seconds:
            break
        signal.setitimer(signal.ITIMER_PROF, _MAX_CPU_SECONDS)
        signal.alarm(_MAX_SECONDS)
        test.ihook.pytest_runtest_protocol(item=test, nextitem=following)
        if test.session.testsfailed:
            return 1
        progress.write("passed\n")
    return 0
