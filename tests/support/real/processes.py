"""Real peers for tests: `gossamer run` as a process, with requests to its HTTP port."""

import http.client
import json
import os
import re
import selectors
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any

from real.ports import free_address

# Waiting ends as soon as the condition is true; these limits only apply to broken peers.
START_LIMIT = 60.0
_ASK_LIMIT = 20.0

GOSSAMER = [sys.executable, "-c", "from gossamer.cli import main; main()"]
_LOAD_MACOS = f"exec(open({str(Path(__file__).with_name('macos.py'))!r}).read(), {{}})"
GOSSAMER_ON_MACOS = [sys.executable, "-c", f"{_LOAD_MACOS}; {GOSSAMER[2]}"]


def eventually(
    condition: Callable[[], Any], limit: float, *, pause: float | None = None, what: str = ""
) -> float:
    """Wait until `condition` is true; return the seconds that it took, or fail after `limit`.

    Most conditions cost a request, so polling backs off. To measure time, pass a fixed `pause`.
    """
    began = time.monotonic()
    while True:
        found = condition()
        took = time.monotonic() - began
        if found:
            return took
        assert took < limit, f"not within {limit} s: {what or condition}"
        backoff = min(0.01 + took / 5, 0.2, limit - took)
        time.sleep(backoff if pause is None else pause)


def throughout(condition: Callable[[], Any], seconds: float, *, pause: float = 0.1) -> None:
    """Check that `condition` stays true for this many seconds."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        assert condition(), f"not all the time: {condition}"
        time.sleep(pause)


@contextmanager
def meanwhile(conditions: Mapping[str, Callable[[], object]]) -> Iterator[None]:
    """Check the conditions repeatedly while the block runs; fail if one was ever false."""
    ends = threading.Event()
    failed: list[str] = []

    def look() -> None:
        while not ends.wait(0.05):
            failed.extend(name for name, holds in conditions.items() if not holds())

    looking = threading.Thread(target=look)
    looking.start()
    try:
        yield
    finally:
        ends.set()
        looking.join()
    assert not failed, f"{len(failed)} times: {sorted(set(failed))}"


def everywhere[P: RunningPeer](
    peers: Sequence[P], check: Callable[[P], bool], limit: float
) -> None:
    """Wait until `check` is true for each of the peers."""
    for peer in peers:
        eventually(partial(check, peer), limit, what=f"at {peer.name}")


def _in_memory(flags: Sequence[str]) -> dict[str, str]:
    """Return the variable that lets a peer without a disk accept keys."""
    files = [Path(value) for flag, value in pairwise(flags) if flag == "--config"]
    has_disk = any(file.is_file() and re.search(b"data.dir", file.read_bytes()) for file in files)
    return {} if has_disk else {"GOSSAMER_DATA_DIR": "off"}


class RunningPeer:
    """A `gossamer run` process; it serves when the constructor returns, unless `serves` is false.

    Without a name, the peer chooses its default name. Without a disk, it keeps keys in memory.
    """

    def __init__(
        self,
        directory: Path,
        name: str,
        *flags: str,
        prefix: Sequence[str] = (),
        program: Sequence[str] = GOSSAMER,
        serves: bool = True,
    ) -> None:
        self.name = name
        self.gossip = self.http = ""
        self.log = directory / f"{name}-{time.monotonic_ns()}.log"
        named = ["--name", name] if name else []
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                [*prefix, *program, "run", *named, *flags],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                env={**_in_memory(flags), **os.environ, "PYTHONUNBUFFERED": "1"},
            )
        if serves:
            self.await_ready()

    def await_ready(self) -> None:
        """Wait until the peer serves, and read its name and addresses from the `ready` line."""
        try:
            ready = self._read_ready()
        except BaseException:
            self.kill()
            raise
        fields = dict(item.split("=", 1) for item in ready.split()[1:])
        self.name, self.gossip, self.http = fields["name"], fields["gossip"], fields["http"]

    def _read_ready(self) -> str:
        assert self.process.stdout is not None
        with selectors.DefaultSelector() as selector:
            selector.register(self.process.stdout, selectors.EVENT_READ)
            line = self.process.stdout.readline() if selector.select(START_LIMIT) else b""
        text = line.decode()
        assert text.startswith("ready "), f"{self.name}: {text!r}; {self.log.read_text()}"
        return text

    def ask(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> tuple[int, Any]:
        """Send one request; return the status and the JSON of the response."""
        host, port = self.http.rsplit(":", 1)
        connection = http.client.HTTPConnection(host, int(port), timeout=_ASK_LIMIT)
        try:
            data = None if body is None else json.dumps(body)
            headers = {} if body is None else {"Content-Type": "application/json"}
            connection.request(method, path, data, headers)
            answer = connection.getresponse()
            raw = answer.read()
            return answer.status, json.loads(raw) if raw else None
        finally:
            connection.close()

    def info(self) -> Any:
        """Return the peer's report about itself."""
        return self.ask("GET", "/v1/info")[1]

    def members(self, *statuses: str) -> dict[str, str]:
        """Return the status of each member by name; `statuses` limits the result to these."""
        found = self.ask("GET", "/v1/members")[1]["members"]
        return {
            member["name"]: member["status"]
            for member in found
            if not statuses or member["status"] in statuses
        }

    def lookup(self, service: str) -> set[str]:
        """Return the ids of the instances that a lookup finds."""
        status, found = self.ask("GET", f"/v1/services/{service}")
        if status == 404:
            return set()
        assert status == 200
        return {instance["id"] for instance in found["instances"]}

    def register(self, service: str, id: str, **fields: Any) -> None:
        """Register an instance."""
        path = f"/v1/services/{service}/instances/{id}"
        status, answer = self.ask("PUT", path, {"port": 8080, **fields})
        assert status in (200, 201), answer

    def signal(self, number: signal.Signals) -> None:
        """Send the process a signal."""
        self.process.send_signal(number)

    def wait(self, limit: float = 30.0) -> int:
        """Wait for the process to end; return its exit code."""
        return self.process.wait(limit)

    def kill(self) -> None:
        """End the process with SIGKILL, even if it is stopped."""
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGCONT)
            self.process.kill()
        self.process.wait()
        if self.process.stdout is not None:
            self.process.stdout.close()


class Peers:
    """Starts peers on loopback, and ends them with its stack."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        self._stack = stack

    def start(
        self, name: str, *flags: str, bind: str = "", http: str = "", **options: Any
    ) -> RunningPeer:
        """Start one peer and wait until it serves; its addresses stay free for a restart."""
        bind, http = bind or free_address(), http or free_address()
        peer = RunningPeer(self._directory, name, "--bind", bind, "--http", http, *flags, **options)
        self._stack.callback(peer.kill)
        return peer

    def mesh(self, count: int, *flags: str) -> list[RunningPeer]:
        """Start `count` peers that join through the first, and wait until each lists all."""
        seed = self.start("peer-0", *flags)
        others = [
            self.start(f"peer-{number}", "--join", seed.gossip, *flags)
            for number in range(1, count)
        ]
        peers = [seed, *others]
        everywhere(peers, lambda peer: len(peer.members("alive")) == count, 30)
        return peers


@contextmanager
def peers_in(directory: Path) -> Iterator[Peers]:
    """Yield a starter of peers whose processes end with the block."""
    with ExitStack() as stack:
        yield Peers(directory, stack)
