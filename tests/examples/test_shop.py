"""The programs in examples/, started as their README says, while instances crash and leave."""

import os
import re
import shlex
import signal
import subprocess
import sys
import threading
from collections.abc import Collection, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from real.ports import free_port
from real.processes import RunningPeer, eventually, peers_in

_EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
_COMMANDS = re.findall(r"^PORT=.+$", (_EXAMPLES / "README.md").read_text(), re.MULTILINE)
# Waiting ends once the condition is true.
_LIMIT = 60.0

pytestmark = pytest.mark.processes


class Program:
    """A process of examples/, in its own process group with its children."""

    def __init__(self, command: str, log: Path, **environment: str) -> None:
        name, *words = shlex.split(command)
        self.log = log
        self.lines: list[str] = []
        with log.open("wb") as errors:
            self.process = subprocess.Popen(
                [str(Path(sys.executable).with_name(name)), *words],
                cwd=_EXAMPLES,
                # Gunicorn puts a socket into the user's home directory.
                env={**os.environ, "HOME": str(log.parent), **environment},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
                start_new_session=True,
            )
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def _read(self) -> None:
        assert self.process.stdout is not None
        with self.process.stdout as lines:
            self.lines.extend(iter(lines.readline, ""))

    def kill(self) -> None:
        """Kill the process and its children."""
        try:
            os.killpg(self.process.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass  # it has ended
        self.process.wait()
        self._reader.join()


class Client(Program):
    """`client.py`; each line of its output has the service, the instance and the response."""

    def answered(self) -> set[str]:
        """Return the instances that sent the last 40 responses; a failed call ends the client."""
        assert self.process.poll() is None, self.log.read_text()
        return {line.split()[1] for line in self.lines[-40:]}


@pytest.fixture(scope="module")
def seed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningPeer]:
    """Yield the peer that all programs join."""
    with peers_in(tmp_path_factory.mktemp("seed")) as peers:
        yield peers.start("seed")


def _found(seed: RunningPeer, programs: Collection[Program]) -> str:
    """Wait until a service has this many healthy instances, and return its name."""

    def services() -> list[str]:
        for each in programs:
            assert each.process.poll() is None, each.log.read_text()
        found = seed.ask("GET", "/v1/services")[1]["services"]
        return [each["name"] for each in found if each["up"] == len(programs)]

    eventually(services, _LIMIT, what=f"{len(programs)} instances", pause=0.1)
    return services()[0]


@pytest.mark.parametrize(
    "line",
    [_COMMANDS[0], *(pytest.param(line, marks=pytest.mark.long) for line in _COMMANDS[1:])],
)
def test_no_request_fails_while_instances_die_and_leave(
    line: str, seed: RunningPeer, tmp_path: Path
) -> None:
    """Of three instances, one is killed and one is stopped; all calls of the client succeed."""
    setting, command = line.split(maxsplit=1)
    example = setting.removeprefix("PORT=")
    had_left = seed.members("left").keys()
    with ExitStack() as stack:
        instances: dict[str, Program] = {}
        for port in (str(free_port()) for _ in range(3)):
            here = command.replace(example, port)
            program = Program(here, tmp_path / port, PORT=port, SEED=seed.gossip)
            stack.callback(program.kill)
            instances[f"127.0.0.1:{port}"] = program
        service = _found(seed, instances.values())
        client = Client(f"python client.py {service}", tmp_path / "client", SEED=seed.gossip)
        stack.callback(client.kill)
        eventually(lambda: client.answered() == set(instances), _LIMIT, what="all are called")

        killed, stopped, last = instances
        instances[killed].kill()
        eventually(lambda: client.answered() == {stopped, last}, _LIMIT, what="one is dead")

        instances[stopped].process.terminate()
        assert instances[stopped].process.wait(_LIMIT) in {0, -signal.SIGTERM}
        eventually(lambda: client.answered() == {last}, _LIMIT, what="another one has left")
        eventually(lambda: seed.members("left").keys() - had_left, _LIMIT, what="it said so")
