"""The pytest plugin for the tests of an earlier release that run against today's source.

Those tests also use private names, which may change. A test that needs one that is gone says
nothing about behavior: it is skipped, and the summary names what it lacks. Only a name that
begins with an underscore counts as private, and an error inside the source is never excused.
"""

import importlib
import importlib.util
import re
import sys
import tomllib
from collections import Counter
from fnmatch import fnmatchcase
from pathlib import Path
from traceback import extract_tb

import pytest

_TREE = Path.cwd()
_SOURCE = _TREE / "src"
_PRIVATE = "needs private code that has changed: "
# What the message of each error says about a private name; `__enter__` and its like are public.
_PRIVATE_NAMES = {
    ModuleNotFoundError: r"'gossamer[\w.]*\._(?!_)",
    ImportError: r"name '_(?!_)\w+' from 'gossamer|from 'gossamer[\w.]*\._(?!_)",
    AttributeError: r"^(?!'NoneType').* has no attribute '_(?!_)",
    TypeError: r"\b_(?!_)\w+\(\) (got an unexpected keyword|missing \d+ required|takes )",
}


class MovedModules:
    """Finds a private module that has moved further down in its package."""

    def find_spec(self, name, path, target=None):
        package, _, module = name.rpartition(".")
        if not package.startswith("gossamer.") or not path:
            return None
        directory = Path(next(iter(path)))
        match [*directory.rglob(f"{module}.py")]:
            case [file]:
                parts = file.relative_to(directory).with_suffix("").parts
                moved = ".".join([package, *parts])
                return importlib.util.spec_from_loader(name, self, origin=moved)
        return None

    def create_module(self, spec):
        return None

    def exec_module(self, module):
        sys.modules[module.__name__] = importlib.import_module(module.__spec__.origin)


sys.meta_path.append(MovedModules())


def pytest_collection_modifyitems(items):
    releases = tomllib.loads(Path(__file__).with_name("releases.toml").read_text())
    [release] = releases.values()
    for item in items:
        for pattern, reason in release.get("private", {}).items():
            if fnmatchcase(item.nodeid, pattern):
                item.add_marker(pytest.mark.skip(_PRIVATE + reason))
        for pattern, reason in release.get("expected_failures", {}).items():
            if fnmatchcase(item.nodeid, pattern):
                item.add_marker(pytest.mark.xfail(reason=reason, strict=True))


def _missing_private_name(error):
    """Return the message of an error that a test got for a private name; else None."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    if isinstance(error, pytest.Collector.CollectError):
        error = error.__cause__
    frames = extract_tb(error.__traceback__) if error is not None else []
    if not frames or Path(frames[-1].filename).is_relative_to(_SOURCE):
        return None
    message = str(error).partition(" (/")[0]
    pattern = _PRIVATE_NAMES.get(type(error))
    return message if pattern and re.search(pattern, message) else None


def _skip_if_private(report, call, path):
    if report.failed and call.excinfo and (name := _missing_private_name(call.excinfo.value)):
        report.outcome, report.longrepr = "skipped", (str(path), 0, _PRIVATE + name)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    report = yield
    call = getattr(report, "call", None)
    return report if call is None else _skip_if_private(report, call, collector.path)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    return _skip_if_private((yield), call, item.path)


def pytest_terminal_summary(terminalreporter):
    reasons = (report.longrepr[2] for report in terminalreporter.stats.get("skipped", ()))
    counts = Counter(reason.partition(_PRIVATE)[2] for reason in reasons if _PRIVATE in reason)
    if counts:
        terminalreporter.section("tests or files that need private code")
    for name, count in counts.most_common():
        terminalreporter.line(f"{count:4}  {name}")
