"""A plugin of pytest that divides the tests into the tiers `quick`, `long` and `real`.

1. A test is `quick` if it has none of the marks in `_SLOW`, or is a `smoke` test.
   So is the first case of each parametrized test of the registry that is only `long`.
   `make test` runs the quick tests; of the others, `make real` runs those with real processes or
   sockets, and `make long` the rest.
2. The marks are enforced: a test fails if it starts a process without `processes`,
   or binds a real socket without `processes` or `sockets`.
   Without these two, it reaches no other host by TCP: the addresses of its instances are made up.
3. Peers in real time do not report that the machine is busy, unless the test is marked `lags`.
4. In CI, a test in real time that fails is repeated once, and is named as flaky if it then passes.
   A test on a virtual clock is never repeated: if its result varies, that is a fault.
   Neither is one that looks for lost writes or swapped responses; see `guarantees.py`.
5. CI skips the tests that are marked `outside_ci`. The release check runs them.
6. `--real-files` imports only the files that can have tests in real time, to start sooner.
   Every other run fails if that would miss a test.
"""

import errno
import multiprocessing.process
import os
import re
import socket
import subprocess
from collections.abc import Callable, Iterator
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest
import trio
from guarantees import is_never_retried
from virtual.whole_peers import schedule_by_seed

from gossamer.peers.runtime.peer._loop_lag import TOLERANCE_VARIABLE

_SLOW = {"extras", "long", "processes", "sockets"}
_REAL_TIME = {"processes", "sockets"}
_NEVER_QUICK = {"extras", "outside_ci", *_REAL_TIME}
_REGISTRY = "tests/peers/state/registry/"
_REAL_FOLDERS = {"lab", "real"}
_REAL_SOURCE = re.compile(r"mark\.(processes|sockets)|from real\.namespaces")
_VIRTUAL_CLOCKS = {"autojump_clock", "mock_clock"}
# In seconds; no test waits as long.
_LAG_TOLERANCE = "600"
# Only the extra `test-all` installs this package. `make lowest` installs the extras that it tests.
_HAS_EXTRAS = find_spec("kubernetes_validate") is not None or "GOSSAMER_EXTRAS" in os.environ

# The marks of the test that runs now.
_current: set[str] = set()


def _marks(item: pytest.Item) -> set[str]:
    return {mark.name for mark in item.iter_markers()}


def tier_of(item: pytest.Item) -> str:
    """Return the tier of a collected test."""
    marks = _marks(item)
    if "quick" in marks:
        return "quick"
    return "real" if marks & _REAL_TIME else "long"


def _first_registry_cases(items: list[pytest.Item]) -> set[pytest.Item]:
    first: dict[str, pytest.Item] = {}
    for item in items:
        function, bracket, _ = item.nodeid.partition("[")
        if bracket and function.startswith(_REGISTRY) and _marks(item).isdisjoint(_NEVER_QUICK):
            first.setdefault(function, item)
    return set(first.values())


def _may_have_real_tests(file: Path) -> bool:
    return file.parent.name in _REAL_FOLDERS or bool(_REAL_SOURCE.search(file.read_text("utf-8")))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--real-files", action="store_true", help="Skip files without real time.")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if config.getoption("--real-files") and collection_path.match("test_*.py"):
        return not _may_have_real_tests(collection_path) or None
    return None


@pytest.hookimpl(tryfirst=True)  # before `-m` selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for file in {item.path for item in items if _marks(item) & _REAL_TIME}:
        if "interop" not in file.parts and not _may_have_real_tests(file):
            raise pytest.UsageError(f"{file} must itself name `mark.processes` or `mark.sockets`.")
    first_cases = _first_registry_cases(items)
    for item in items:
        marks = _marks(item)
        if "smoke" in marks or not marks & _SLOW or item in first_cases:
            item.add_marker("quick")
        if "extras" in marks and not _HAS_EXTRAS:
            item.add_marker(pytest.mark.skip("needs extras; `make test-all` installs them"))
        is_virtual = not _VIRTUAL_CLOCKS.isdisjoint(getattr(item, "fixturenames", ()))
        if not os.environ.get("CI"):
            continue
        if "outside_ci" in marks:
            item.add_marker(pytest.mark.skip("for `make outside-ci`"))
        if marks & _REAL_TIME and not (is_virtual or is_never_retried(item.nodeid)):
            item.add_marker(pytest.mark.flaky(reruns=1))


@pytest.hookimpl(tryfirst=True)  # before fixtures of any scope start peers
def pytest_runtest_setup(item: pytest.Item) -> None:
    _current.clear()
    _current.update(_marks(item))
    if "lags" in _current:
        os.environ.pop(TOLERANCE_VARIABLE, None)
    else:
        os.environ[TOLERANCE_VARIABLE] = _LAG_TOLERANCE


def _only_if_marked(call: Callable[..., Any], what: str, *marks: str) -> Callable[..., Any]:
    def guarded(*arguments: Any, **options: Any) -> Any:
        if _current.isdisjoint(marks):
            pytest.fail(f"This test {what}: use a virtual network, or mark it `{marks[0]}`.")
        return call(*arguments, **options)

    return guarded


def _only_to_loopback(connect: Callable[..., Any]) -> Callable[..., Any]:
    def guarded(sock: socket.socket, address: Any) -> Any:
        is_tcp = sock.type == socket.SOCK_STREAM and isinstance(address, tuple)
        is_abroad = is_tcp and not address[0].startswith(("127.", "::1", "localhost"))
        if is_abroad and _current.isdisjoint(_REAL_TIME):
            raise OSError(errno.ENETUNREACH, os.strerror(errno.ENETUNREACH))
        return connect(sock, address)

    return guarded


@pytest.fixture(scope="session", autouse=True)
def _enforced_marks(request: pytest.FixtureRequest) -> Iterator[None]:
    """Keep real processes and sockets out of the tests that are not marked for them."""
    if find_spec("matplotlib") and any("extras" in _marks(item) for item in request.session.items):
        # On a new machine, this import runs `fc-list` to fill the font cache.
        import_module("matplotlib.font_manager")
    starters = (
        (subprocess.Popen, "__init__"),
        (multiprocessing.process.BaseProcess, "start"),
        (os, "fork"),
    )
    with pytest.MonkeyPatch.context() as patch:
        for owner, name in starters:
            start = _only_if_marked(getattr(owner, name), "starts a process", "processes")
            patch.setattr(owner, name, start)
        bind = _only_if_marked(socket.socket.bind, "binds a real socket", "sockets", "processes")
        patch.setattr(socket.socket, "bind", bind)
        patch.setattr(socket.socket, "connect", _only_to_loopback(socket.socket.connect))
        yield


@pytest.fixture(autouse=True)
def _repeatable_virtual_time(request: pytest.FixtureRequest) -> None:
    """Fix the order of trio's tasks, and keep the clock from jumping during a lazy import."""
    if _VIRTUAL_CLOCKS.isdisjoint(request.fixturenames):
        return
    run_in_thread = trio.to_thread.run_sync

    async def run_sync(work: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        # The fronts import their optional packages in a function of this name.
        if getattr(work, "__name__", "") == "_load":
            return work(*arguments)
        return await run_in_thread(work, *arguments, **options)

    monkeypatch = request.getfixturevalue("monkeypatch")
    monkeypatch.setattr(trio.to_thread, "run_sync", run_sync)
    schedule_by_seed(monkeypatch, 0)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Name each test that passed only when it was repeated, and show how it failed first."""
    stats = terminalreporter.stats
    failed = {report.nodeid for kind in ("failed", "error") for report in stats.get(kind, ())}
    for report in stats.get("rerun", ()):
        if report.nodeid not in failed:
            terminalreporter.write_sep("_", f"flaky: {report.nodeid}", yellow=True)
            terminalreporter.write_line(report.longreprtext)
