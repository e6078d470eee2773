"""Clients that send requests, and `etcd`, for comparison."""

import base64
import json
import os
import re
import selectors
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from itertools import cycle
from pathlib import Path
from typing import NamedTuple, cast
from urllib.error import HTTPError, URLError
from urllib.request import Request, urlopen

from benchmarks.support.report import quantile


@contextmanager
def divided_cores() -> Iterator[tuple[int, set[int]]]:
    """Yield a core for the measured server, and the others; this process uses only the others."""
    own, *others = sorted(os.sched_getaffinity(0))
    if not others:
        sys.exit("This needs two cores: one for the server, and one for its clients.")
    os.sched_setaffinity(0, others)
    try:
        yield own, set(others)
    finally:
        os.sched_setaffinity(0, {own, *others})


def keep_to(pid: int, cores: set[int]) -> None:
    """Restrict a process and all its threads to these cores."""
    for thread in Path(f"/proc/{pid}/task").iterdir():
        os.sched_setaffinity(int(thread.name), cores)


def ask(url: str, document: Mapping[str, object] | None = None) -> bytes:
    """Send a GET request, or a POST request with a document; return the body of the answer."""
    data = None if document is None else json.dumps(document).encode()
    headers = {"Accept": "application/json"}
    with urlopen(Request(url, data, headers), timeout=10) as answer:
        body: bytes = answer.read()
    return body


def is_served(url: str) -> bool:
    """Return whether a server has a path."""
    try:
        return bool(ask(url))
    except HTTPError:
        return False


# etcd


class Etcd(NamedTuple):
    """A running etcd."""

    url: str
    pid: int


@contextmanager
def running_etcd(program: str, core: int, disk: Path | None = None) -> Iterator[Etcd]:
    """Run etcd on one core, with its data below `disk`."""
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as b:
        url, peers = (f"http://127.0.0.1:{each.getsockname()[1]}" for each in (one, b))
    with tempfile.TemporaryDirectory(dir=disk) as directory:
        command = [program, "--data-dir", directory, "--logger=zap", "--log-level=error"]
        command += ["--listen-client-urls", url, "--advertise-client-urls", url]
        command += ["--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers]
        command += ["--initial-cluster", f"default={peers}"]
        etcd = subprocess.Popen(command, env={**os.environ, "GOMAXPROCS": "1"})
        try:
            while True:
                try:
                    ask(f"{url}/health")
                    break
                except URLError:
                    if etcd.poll() is not None:
                        sys.exit("etcd ended early: see its error above.")
                    time.sleep(0.1)
            keep_to(etcd.pid, {core})
            yield Etcd(url, etcd.pid)
        finally:
            etcd.kill()
            etcd.wait()


def in_base64(text: str) -> str:
    """Return a string as etcd's JSON gateway needs it."""
    return base64.b64encode(text.encode()).decode()


# Clients


class Asked(NamedTuple):
    """One request with an ASCII body."""

    method: str
    path: str
    body: str = ""

    @classmethod
    def of_etcd(cls, path: str, document: Mapping[str, object]) -> "Asked":
        """Return a request to etcd's JSON gateway."""
        return cls("POST", path, json.dumps(document))

    def encoded(self) -> bytes:
        """Return the bytes of the request."""
        head = f"{self.method} {self.path} HTTP/1.1\r\nHost: server\r\nAccept: application/json\r\n"
        if self.body:
            head += f"Content-Type: application/json\r\nContent-Length: {len(self.body)}\r\n"
        return f"{head}\r\n{self.body}".encode()


class Load(NamedTuple):
    """The measurements of a load."""

    answers: int
    rate: float
    """Answers per second."""
    p50: float
    """The response time in milliseconds."""
    p99: float


def send(
    server: str,
    asked: Sequence[Asked],
    seconds: float,
    *,
    clients: int = 32,
    count: int = sys.maxsize,
) -> Load:
    """Send these requests in turn; each client waits for its answer before the next one.

    It ends after `seconds`, or after `count` responses.
    """
    requests = cycle([each.encoded() for each in asked])
    host, _, port = server.removeprefix("http://").rpartition(":")
    took: list[float] = []
    began = time.monotonic()
    with selectors.DefaultSelector() as waiting, ExitStack() as stack:
        for _ in range(clients):
            client = stack.enter_context(socket.create_connection((host, int(port))))
            waiting.register(client, selectors.EVENT_READ, [time.monotonic(), b""])
            client.sendall(next(requests))
        while time.monotonic() < began + seconds and len(took) < count:
            for key, _ in waiting.select(1.0):
                client, exchange = cast(socket.socket, key.fileobj), key.data
                exchange[1] += client.recv(1 << 20)
                if _is_whole(exchange[1]):
                    now = time.monotonic()
                    took.append(1000 * (now - exchange[0]))
                    exchange[:] = now, b""
                    client.sendall(next(requests))
    lasted = time.monotonic() - began
    return Load(len(took), len(took) / lasted, quantile(took, 0.5), quantile(took, 0.99))


def _is_whole(answer: bytes) -> bool:
    """Return whether this is a whole answer; exit if it is an error."""
    if not answer.startswith(b"HTTP/1.1 2"):
        sys.exit(f"The server did not answer as expected: {answer.decode(errors='replace')!r}")
    head, _, body = answer.partition(b"\r\n\r\n")
    size = re.search(rb"(?i)\r\ncontent-length: *(\d+)", head)
    return body.endswith(b"0\r\n\r\n") if size is None else len(body) == int(size[1])
