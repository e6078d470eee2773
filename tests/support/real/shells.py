"""Shells in which a test types the commands of a page, in a network where all ports are free."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path

from real.lab import Host, NetworkLab
from real.namespaces import ip, namespace
from real.processes import START_LIMIT, eventually

_PROMPT = "\N{SECTION SIGN}"


def shows(sample: str, output: str) -> bool:
    """Whether output is like a page's sample, in which `…` is any text, and times may differ."""
    pattern = re.escape(re.sub(r"\b[\d.]+( ?s)\b", r"…\1", sample.strip())).replace("…", ".*")
    return re.fullmatch(pattern, output.strip(), re.DOTALL) is not None


class Shell:
    """A bash process that reads commands from a pipe, and writes to a file."""

    def __init__(self, process: subprocess.Popen[str], log: Path, network: str) -> None:
        self.process = process
        self.network = network
        self._log = log
        self._seen = 0

    def type(self, commands: str) -> None:
        """Enter commands without waiting for them."""
        self._seen = len(self._log.read_text())
        print(commands, file=self.process.stdin, flush=True)

    def output(self) -> str:
        """Return what was printed since the last `type`."""
        return self._log.read_text()[self._seen :]

    def run(self, command: str) -> str:
        """Return the output of a command that exits."""
        self.type(f"{command}\necho {_PROMPT}")
        eventually(lambda: _PROMPT in self.output(), 4 * START_LIMIT, what=command)
        return self.output().partition(_PROMPT)[0]

    def follow(self, transcript: str) -> None:
        """Repeat each `$ command` of a block until it prints what follows it."""
        for step in re.split(r"^\$ ", transcript, flags=re.MULTILINE)[1:]:
            self._expect(*step.split("\n", 1))

    def _expect(self, command: str, sample: str) -> None:
        try:
            eventually(lambda: shows(sample, self.run(command)), START_LIMIT, pause=0.5)
        except AssertionError as error:
            error.add_note(f"$ {command}\n{self.output()}")
            raise

    def kill(self) -> None:
        """Send SIGKILL to the shell and all that it has started."""
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)


def _start_shell(
    stack: ExitStack, prefix: Sequence[str], network: str, log: Path, variables: Mapping[str, str]
) -> Shell:
    """Start a shell in the folder of its log, with this Python on its PATH."""
    environment = {
        "PATH": os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]]),
        "PYTHONUNBUFFERED": "1",
        # Other plugins take seconds to load, and no page needs them.
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTEST_ADDOPTS": "-p gossamer -p trio",
        **variables,
    }
    process = subprocess.Popen(
        [*prefix, "bash"],
        cwd=log.parent,
        env=environment,
        stdin=subprocess.PIPE,
        stdout=stack.enter_context(log.open("wb")),
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
    shell = Shell(stack.enter_context(process), log, network)
    stack.callback(shell.kill)
    return shell


@contextmanager
def shells_in(directory: Path, **variables: str) -> Iterator[Callable[[], Shell]]:
    """Yield a function that opens a shell with this Python on its PATH; all end with the block."""
    numbers = count()
    with namespace(f"gossamer-shells-{os.getpid()}") as network, ExitStack() as stack:
        ip("-n", network, "link", "set", "lo", "up")

        def open_shell() -> Shell:
            log = directory / f"shell-{next(numbers)}.log"
            return _start_shell(stack, ["ip", "netns", "exec", network], network, log, variables)

        yield open_shell


def shell_on(lab: NetworkLab, host: Host, name: str) -> Shell:
    """Open a shell in the directory of a laboratory's host; it ends with the laboratory."""
    return _start_shell(lab.stack, host.prefix, host.namespace, host.directory / f"{name}.log", {})
