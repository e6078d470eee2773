"""Calls a function of the working tree's tests in two processes, each with one commit's source."""

import json
import logging
import os
import subprocess
import sys
import traceback
from contextlib import contextmanager
from pathlib import Path
from pkgutil import resolve_name
from tempfile import TemporaryDirectory

import click
from campaigns.containment import strictly
from releases.versions import earlier_version

from gossamer import __version__

ROOT = Path(__file__).resolve().parents[2]
_SOURCES = ROOT / "build" / "compare"


class PlayFailed(Exception):
    """A run has raised an error, swallowed an internal one, or taken too long."""


class Players:
    def __init__(self, **processes):
        self._processes = processes
        self.has_failed = False

    def call(self, function, *args):
        """Return the results before and after; arguments and results travel as JSON."""
        module = function.__module__.rpartition(".")[2]  # pytest names the package differently
        request = json.dumps([f"tests.compare.{module}:{function.__name__}", args])
        for process in self._processes.values():
            print(request, file=process.stdin, flush=True)
        responses = {label: self._receive(label) for label in self._processes}
        for label, response in responses.items():
            if "error" in response:
                self.has_failed = True
                raise PlayFailed(f"{function.__name__}{args}\n{label}: {response['error']}")
        return [response["result"] for response in responses.values()]

    def _receive(self, label):
        if line := self._processes[label].stdout.readline():
            return json.loads(line)
        raise click.ClickException(f"the process for '{label}' has ended with the error above")


@contextmanager
def open_players(before, after):
    """Start the processes; each argument is a commit, or the directory of a checkout."""
    old, new = _checkout(before), _checkout(after)
    with _start(old) as first, _start(new) as second:
        yield Players(before=first, after=second)


def played_version():
    """Return the version of the source that this process runs."""
    return __version__


def with_progress(seeds):
    """Yield the seeds, and say on stderr how far a long run is."""
    for done, seed in enumerate(seeds):
        if done and done % 10 == 0:
            click.echo(f"({done} of {len(seeds)} played)", err=True)
        yield seed


def _checkout(version):
    if (Path(version) / "src" / "gossamer" / "__init__.py").exists():
        return Path(version).resolve()
    command = ["git", "-C", ROOT, "rev-parse", "--verify", "--quiet", f"{version}^{{commit}}"]
    commit = subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()
    if not commit:
        raise click.UsageError(f"{version} is neither a commit of this clone nor a checkout")
    if not (_SOURCES / commit).exists():
        _SOURCES.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(dir=_SOURCES) as directory:
            earlier_version(Path(directory, commit), commit)
            Path(directory, commit).rename(_SOURCES / commit)
    return _SOURCES / commit


def _start(checkout):
    return subprocess.Popen(
        [sys.executable, "-m", "tests.compare.players"],
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": str(checkout / "src"), "PYTHONHASHSEED": "0"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


def _serve():
    logging.disable(logging.WARNING)  # `strictly` reads the errors
    for line in sys.stdin:
        name, args = json.loads(line)
        function = resolve_name(name)
        try:
            with strictly():
                response = {"result": function(*args)}
        except Exception:  # noqa: BLE001 - the report shows it, and goes on with the next seed
            response = {"error": traceback.format_exc()}
        click.echo(json.dumps(response))


if __name__ == "__main__":
    _serve()
