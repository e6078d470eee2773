import gc
import logging
import os
import signal
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import fields

import pytest
import trio
from hypothesis import HealthCheck, settings

from gossamer.peers.runtime.settings import PeerConfig, variable_for
from gossamer.simulations.network import MemoryHost

# Images with Python often set this variable. Each of the hundreds of processes that tests start
# would then compile all modules again, which doubles its start time.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

# A developer's own `GOSSAMER_JOIN` would lead the peers of tests into a real mesh.
for _setting in (*(each.name for each in fields(PeerConfig)), "config", "mesh_key"):
    os.environ.pop(variable_for(_setting), None)
# Clients and calls by name follow the variables of the commands.
for _option in ("namespace", "token", "token_file", "cacert", "cert", "key", "tls_server_name"):
    os.environ.pop(variable_for(_option), None)

# Collecting the tests makes millions of objects, and little garbage.
gc.set_threshold(20_000)

pytest_plugins = ["campaigns.containment", "guarantees", "tiers", "durations"]

# These tests need programs in other languages, which `make interop` builds before it runs them;
# `make windows` installs Wine.
collect_ignore = ["interop", "windows"]

# Background processes and those under nohup ignore these signals, and the processes that the tests
# start would inherit that.
for _number, _usual in (
    (signal.SIGINT, signal.default_int_handler),
    (signal.SIGHUP, signal.SIG_DFL),
):
    if signal.getsignal(_number) is signal.SIG_IGN:
        signal.signal(_number, _usual)

# No deadline: a slow machine is not a bug. In CI, every run tries the same 40 examples per test,
# so that a failure is reproducible. On a developer's machine, each run tries 20 new ones.
_common = settings(
    deadline=None,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.register_profile("dev", _common, max_examples=20)
settings.register_profile("ci", _common, derandomize=True, max_examples=40)
settings.load_profile("ci" if os.environ.get("CI") else "dev")


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    """Let every second worker collect backwards, so that it compiles other files than the first."""
    report = yield
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    if worker % 2 and isinstance(collector, pytest.Directory):
        report.result.reverse()
    return report


def pytest_runtest_setup() -> None:
    """Keep the garbage collector away from the many objects that pytest keeps until its end."""
    gc.collect(1)
    gc.freeze()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """List each reason for skipped tests once; pytest itself prints a line per file or test."""
    reasons = [
        report.longrepr[2].removeprefix("Skipped: ")
        for report in terminalreporter.stats.get("skipped", ())
    ]
    # The reasons of `pytest.importorskip`, for whole files.
    imports = [each for each in reasons if each.startswith("could not import '")]
    for reason, count in Counter(each for each in reasons if each not in imports).most_common():
        terminalreporter.write_line(f"{count} skipped: {reason}")
    if imports:
        packages = ", ".join(sorted({each.split("'")[1] for each in imports}))
        terminalreporter.write_line(
            f"{len(imports)} files left to `make test-all`: need {packages}"
        )


@pytest.fixture(autouse=True, scope="session")
def _resolver_takes_time() -> Iterator[None]:
    """Let names in memory resolve in 30 ms: a fake that responds at once hides lost wake-ups."""
    resolve = MemoryHost.resolve

    async def slowly(host, name, port):
        await trio.sleep(0.03)
        return await resolve(host, name, port)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(MemoryHost, "resolve", slowly)
        yield


@pytest.fixture(autouse=True)
def _logging_as_it_was() -> Iterator[None]:
    """Undo changes that a command inside a test made to the process's logging."""
    loggers = [logging.getLogger(name) for name in ("gossamer", "trio")]
    before = [(each.level, each.propagate, list(each.handlers)) for each in loggers]
    yield
    for logger, (level, propagate, handlers) in zip(loggers, before, strict=True):
        logger.setLevel(level)
        logger.propagate = propagate
        logger.handlers[:] = handlers
