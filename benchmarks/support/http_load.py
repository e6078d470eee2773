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
    with etcd_cluster(program, 1, disk, GOMAXPROCS="1") as [etcd]:
        keep_to(etcd.pid, {core})
        yield etcd


@contextmanager
def etcd_cluster(
    program: str, size: int, disk: Path | None, **variables: str
) -> Iterator[list[Etcd]]:
    """Run the nodes of one cluster, with their data below `disk`."""
    urls = _free_urls(2 * size)
    client_urls, peer_urls = urls[:size], urls[size:]
    members = ",".join(f"n{number}={url}" for number, url in enumerate(peer_urls))
    with tempfile.TemporaryDirectory(dir=disk) as directory, ExitStack() as stack:
        nodes = {}
        for number, (url, peer_url) in enumerate(zip(client_urls, peer_urls, strict=True)):
            command = [program, "--name", f"n{number}", "--data-dir", f"{directory}/{number}"]
            command += ["--listen-client-urls", url, "--advertise-client-urls", url]
            command += ["--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url]
            command += ["--initial-cluster", members, "--logger=zap", "--log-level=error"]
            nodes[url] = stack.enter_context(subprocess.Popen(command, env=os.environ | variables))
            stack.callback(nodes[url].kill)
        while not all(map(_is_healthy, nodes)):
            if any(node.poll() is not None for node in nodes.values()):
                sys.exit("etcd ended early: see its error above.")
            time.sleep(0.1)
        yield [Etcd(url, node.pid) for url, node in nodes.items()]


def _free_urls(count: int) -> list[str]:
    with ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"http://127.0.0.1:{each.getsockname()[1]}" for each in held]


def _is_healthy(url: str) -> bool:
    try:
        return bool(ask(f"{url}/health"))
    except URLError:
        return False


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
    def of_etcd(cls, path: str, document: Mapping[str, object]) -> Asked:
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
