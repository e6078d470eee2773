"""Runs pytest on changed source, in Linux namespaces of its own.

1. The changed files are mounted over the originals. So every process of the run sees them, whatever
   its environment, and no other process does.
2. A run has its own process IDs, network and temporary folder. A mutant can neither signal nor call
   anything outside, and the kernel ends all processes of the run with it.
3. A probe sets one byte of a file that all these processes map. Unlike coverage.py, it also reports
   from a process that is killed, or that serves several tests.

Inside a run, this module is a plugin of pytest.
"""

import json
import os
import resource
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import hypothesis
import pytest

_MAX_PROBES = 2**16
# A mutant may loop, wait or allocate forever.
_DEFAULT_TIMEOUT = 300.0
_MAX_BYTES = 6 * 2**30

_UNSHARE = ("unshare", "--mount-proc", "--net", "--pid", "--kill-child")
# Peers look for an interface with a default route; this one leads nowhere.
_SETUP = """
ip link set lo up
ip link add eth0 up type veth peer name nowhere
ip link set nowhere up
ip address add 198.18.0.2/24 dev eth0
ip route add default dev eth0
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /dev/shm
"""
# Garbage collection at the start and the exit would take a quarter of a short run.
_PYTEST = "import gc, os; gc.set_threshold(50_000); import pytest; os._exit(pytest.main())"
_MAP_PROBES = """
import builtins as _builtins, mmap as _mmap
with open({path!r}, "r+b") as _file:
    _builtins._probes = _mmap.mmap(_file.fileno(), 0)
del _builtins, _mmap, _file
"""


class RunFailed(Exception):
    """The namespaces could not be set up, or pytest did not reach a test."""


class Result(NamedTuple):
    test: str
    outcome: str
    """One of `passed`, `failed` and `unfinished`, which is a timeout or a crash."""
    seconds: float = 0.0
    cpu_seconds: float = 0.0
    probes: Sequence[int] = ()


def probe(number: int) -> str:
    """Return a statement that adds this number to the `probes` of the current test."""
    return f"_probes[{number}] = 1"


def run_tests(
    arguments: Sequence[str],
    changes: Mapping[Path, bytes],
    *,
    timeouts: Mapping[str, float] | None = None,
    probed_package: Path | None = None,
) -> list[Result]:
    """Run pytest with these contents in place of the files.

    With `timeouts`, only the tests in it run, in its order.
    Probes work in the modules of `probed_package`.
    """
    with TemporaryDirectory(prefix="", ignore_cleanup_errors=True) as name:
        folder = Path(name)
        (folder / "probes").write_bytes(bytes(_MAX_PROBES))
        (folder / "order").write_text(json.dumps(list(timeouts or ())))
        (folder / "results").touch()
        if probed_package:
            init = probed_package / "__init__.py"
            mapping = _MAP_PROBES.format(path=str(folder / "probes")).encode()
            changes = {**changes, init: init.read_bytes() + mapping}
        command = [sys.executable, "-uc", _PYTEST, "--assert=plain", "--tb=line"]
        command += ["-p", "no:cacheprovider", "-p", __name__, f"--mutant-run={folder}", *arguments]
        # With a last command, the shell stays as process 1, and reaps orphans.
        script = "\n".join([_SETUP, *_mounts(changes, folder), shlex.join(command), "exit"])
        with _start(script, folder) as process:
            try:
                _wait(process, folder / "results", timeouts or {})
            finally:
                process.kill()
        results = _read(folder / "results")
        if not results and process.returncode != pytest.ExitCode.NO_TESTS_COLLECTED:
            raise RunFailed((folder / "log").read_text(errors="replace"))
        return results


def _mounts(changes: Mapping[Path, bytes], folder: Path) -> Iterator[str]:
    """Yield commands that mount copies of whole folders, so that bytecode stays private too."""
    parents = {path.parent for path in changes}
    outermost = [parent for parent in parents if parents.isdisjoint(parent.parents)]
    for number, original in enumerate(outermost):
        copy = folder / f"source-{number}"
        # Other processes write bytecode under such temporary names.
        shutil.copytree(original, copy, symlinks=True, ignore=shutil.ignore_patterns("*.pyc.*"))
        for path, content in changes.items():
            if path.is_relative_to(original):
                (copy / path.relative_to(original)).write_bytes(content)
        yield shlex.join(["mount", "--bind", str(copy), str(original)])


def _start(script: str, folder: Path) -> subprocess.Popen:
    as_root = ["--map-root-user"] if os.geteuid() else []
    # With CI, Hypothesis tries the same examples in each run, and a real-time test must fail twice.
    variables = {"CI": "true", "TMPDIR": str(folder), "PYTEST_DEBUG_TEMPROOT": str(folder)}
    if "tests/interop/" in script:
        variables["GOSSAMER_INTEROP"] = "1"  # or most of those tests are skipped
    with (folder / "log").open("w") as log:
        return subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", *_UNSHARE, *as_root, "sh", "-ec", script],
            env={**os.environ, **variables},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            process_group=0,
        )


def _wait(process: subprocess.Popen, results: Path, timeouts: Mapping[str, float]) -> None:
    """Return when the run has ended, or its current test has timed out."""
    deadline = time.monotonic() + _DEFAULT_TIMEOUT
    with results.open() as progress:
        while process.poll() is None and time.monotonic() < deadline:
            for line in progress.readlines():
                test = line.partition("\t")[0]
                deadline = time.monotonic() + timeouts.get(test, _DEFAULT_TIMEOUT)
            time.sleep(0.1)


def _read(results: Path) -> list[Result]:
    latest = dict(line.split("\t") for line in results.read_text().splitlines())
    return [Result(test, *json.loads(fields)) for test, fields in latest.items()]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--mutant-run", type=Path, help="The folder of this run.")
    resource.setrlimit(resource.RLIMIT_DATA, (_MAX_BYTES, _MAX_BYTES))
    # The profiles of conftest.py inherit this: nobody reads the smallest failing example.
    hypothesis.settings.register_profile("unshrunk", phases=["explicit", "generate"])
    hypothesis.settings.load_profile("unshrunk")


def pytest_collection_finish(session: pytest.Session) -> None:
    folder = session.config.getoption("--mutant-run")
    if order := json.loads((folder / "order").read_text()):
        items = {item.nodeid: item for item in session.items}
        session.items[:] = [items[test] for test in order if test in items]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    folder = item.config.getoption("--mutant-run")
    failures = item.session.testsfailed
    _report(folder, Result(item.nodeid, "unfinished"))
    start = os.times()
    is_handled = yield
    end = os.times()
    outcome = "passed" if item.session.testsfailed == failures else "failed"
    seconds = end.elapsed - start.elapsed
    cpu_seconds = sum(end[:4]) - sum(start[:4])
    _report(folder, Result(item.nodeid, outcome, seconds, cpu_seconds, _take_probes(folder)))
    return is_handled


def _report(folder: Path, result: Result) -> None:
    with (folder / "results").open("a") as file:
        file.write(f"{result.test}\t{json.dumps(result[1:])}\n")


def _take_probes(folder: Path) -> list[int]:
    with (folder / "probes").open("r+b") as file:
        flags = file.read().rstrip(b"\0")
        file.seek(0)
        file.write(bytes(len(flags)))
    return [number for number, is_set in enumerate(flags) if is_set]
