"""Peers get what clients sent to real Nacos servers; the tests compare the answers by field.

differences.toml lists the known differences.
`nacos/README.md` says where the transcripts come from, and what their lines mean.
"""

import json
import re
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from queue import Empty, SimpleQueue
from threading import Thread
from typing import Any, Final

import grpc
from manual import known_differences
from real.processes import Peers
from vendors.nacos_programs import nacos_port
from vendors.nacos_wire import REQUEST, STREAM, decode, encode, raw_channel

TRANSCRIPTS: Final = sorted(Path(__file__).with_name("nacos").glob("*.jsonl"))
# In place of the password in the transcripts, since a token is longer.
SECRET: Final = "secret-of-sixteen"
SCOPES: Final = ["operate", "register:*", "kv:read:*", "kv:write:*"]
# In seconds.
LIMIT: Final = 60.0
# Until a server has noticed the end of a connection, and until it sends a push.
SOON: Final = 1.0
PUSHED: Final = 3.0

# A value that differs between any two servers, such as <ms> or <id 3>.
_VALUE: Final = re.compile(r"<[a-z]+(?: \d+)?>")


class Connection:
    """A client's connection over gRPC."""

    def __init__(self, netloc: str) -> None:
        self._channel = raw_channel(netloc)
        self._request = self._channel.unary_unary(REQUEST)
        self._sent: SimpleQueue[bytes | None] = SimpleQueue()
        self.pushes: SimpleQueue[tuple[str, Any]] = SimpleQueue()

    def call(self, message: bytes) -> tuple[str, Any]:
        """Return the answer to a request."""
        return decode(self._request(message, timeout=LIMIT))

    def open(self, setup: bytes) -> None:
        """Open the stream in which the server sends its pushes."""
        self.send(setup)
        stream = self._channel.stream_stream(STREAM)(iter(self._sent.get, None))
        Thread(target=self._read, args=[stream], daemon=True).start()

    def send(self, message: bytes) -> None:
        """Send a message in the stream."""
        self._sent.put(message)

    def close(self) -> None:
        """End the connection, as a client that ends does."""
        self._sent.put(None)
        self._channel.close()

    def _read(self, stream: Iterator[bytes]) -> None:
        try:
            for message in stream:
                self.pushes.put(decode(message))
        except grpc.RpcError:
            pass  # It has ended.


class Player:
    """Sends the requests of a transcript to a server at a port."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._connections: dict[int, Connection] = {}
        # What this server gave for the values of the transcript that differ between servers.
        self._given: dict[str, str] = {}
        self._changed = self._last = 0.0

    def play(self, transcript: Path) -> Iterator[str]:
        """Yield each difference between the answers, with the request."""
        # A peer checks this persistent instance, so it must be one that the test has started.
        text = re.sub(
            r"10\.5\.0\.1(\W+(?:port\W+)?)1\b", r"127.0.0.1\g<1>8848", transcript.read_text()
        )
        # The real servers listened at 8848, where clients registered them as instances.
        text = re.sub(r"\b8848\b", str(self._port), text)
        text = text.replace("secret12", SECRET)
        _, *lines = map(json.loads, text.splitlines())
        paced, behind = False, None
        for line in lines:
            if "step" in line:
                paced, behind = line.get("paced", False), None
                continue
            if paced:
                behind = behind or time.monotonic() - line["t"]
                time.sleep(max(0.0, behind + line["t"] - time.monotonic()))
            title, found = self._repeat(line)
            self._last = line.get("t", 0.0)
            yield from (f"{title}: {each}" for each in found)
        for number in list(self._connections):
            yield from (f"push {each}" for each in self._end(number))

    def _repeat(self, line: dict[str, Any]) -> tuple[str, list[str]]:
        """Do what a line says; what only reads has a moment to show the last change."""
        reads = line.get("http", "").startswith("GET") or "Query" in line.get("call", "")
        if not reads:
            self._changed = time.monotonic()
        while True:
            title, found = self._do(line)
            late = time.monotonic() > self._changed + SOON
            if late or not reads or not any(".hosts." in each for each in found):
                return title, found
            time.sleep(0.1)

    def _do(self, line: dict[str, Any]) -> tuple[str, list[str]]:
        match line:
            case {"http": request}:
                body = f" {line['form']}" if "form" in line else ""
                return request + body, list(self._ask(line))
            case {"call": name, "conn": number, "body": body}:
                message = encode(name, self._filled(body), self._filled(line.get("headers", {})))
                answer, document = self._connection(number).call(message)
                same = [] if answer == line["answer"] else [f"{answer}, not {line['answer']}"]
                title = f"{name} {json.dumps(body)}"
                return title, same + list(self._compare(line["json"], document, ""))
            case {"client": name, "conn": number, "body": body}:
                connection = self._connection(number)
                message = encode(name, self._filled(body), client_ip=line.get("clientIp", ""))
                if name == "ConnectionSetupRequest":
                    connection.open(message)
                else:
                    connection.send(message)
            case {"server": name, "conn": number, "body": body}:
                subject = body.get("serviceInfo", body)
                title = f"push {name} {subject.get('name', subject.get('dataId', ''))}".strip()
                ends = time.monotonic() + PUSHED + line["t"] - self._last
                # Real servers send this member; the recorder has left it out.
                return title, list(self._await(number, name, {"headers": {}, **body}, ends))
            case {"event": "closed by client", "conn": number}:
                return "push", list(self._end(number))
        return "", []

    def _connection(self, number: int) -> Connection:
        if number not in self._connections:
            self._connections[number] = Connection(f"127.0.0.1:{self._port + 1000}")
        return self._connections[number]

    def _end(self, number: int) -> Iterator[str]:
        """End a connection, and yield the pushes that the transcript does not have."""
        connection = self._connections.pop(number)
        while not connection.pushes.empty():
            yield f"{connection.pushes.get()[0]} comes, too"
        connection.close()

    def _ask(self, line: dict[str, Any]) -> Iterator[str]:
        """Send a request over HTTP, and compare the response."""
        method, path = self._filled(line["http"]).split(" ", 1)
        headers, form = self._filled(line.get("headers", {})), line.get("form")
        if form is not None:
            headers["Content-Type"] = "application/x-www-form-urlencoded"
        with closing(HTTPConnection("127.0.0.1", self._port, timeout=LIMIT)) as connection:
            connection.request(method, path, form and self._filled(form), headers)
            answer = connection.getresponse()
            text = answer.read().decode()
        if answer.status != line["status"]:
            yield f"status is {answer.status}, not {line['status']}"
        elif answer.status >= 400:
            # Refusals have their own words.
            if not text:
                yield "the refusal says nothing"
        elif "json" in line:
            with suppress(ValueError):
                text = json.loads(text)
            yield from self._compare(line["json"], text, "")
        else:
            yield from self._compare(line["text"], text, "the body")
        if answer.status == line["status"]:
            named = {name: answer.headers[name] for name in line.get("answer_headers", {})}
            yield from self._compare(line.get("answer_headers", {}), named, "")

    def _await(self, number: int, name: str, body: Any, ends: float) -> Iterator[str]:
        """Wait for a push; if the first one differs, a better one may follow soon."""
        pushes = self._connection(number).pushes
        best: list[str] | None = None
        while best != []:
            try:
                found, document = pushes.get(timeout=max(0.0, ends - time.monotonic()))
            except Empty:
                yield from ["it does not come"] if best is None else best
                return
            if best is None:
                ends = time.monotonic() + SOON
            else:
                yield "another one comes before it"
            best = [] if found == name else [f"it is {found}"]
            best += self._compare(body, document, "")

    def _compare(self, theirs: Any, ours: Any, path: str) -> Iterator[str]:
        match theirs, ours:
            case dict(), dict():
                for name in theirs.keys() | ours.keys():
                    if name in theirs and name in ours:
                        yield from self._compare(theirs[name], ours[name], f"{path}.{name}")
                    else:
                        yield f"{path}.{name} is {'absent' if name in theirs else 'new'}"
            case list(), list():
                yield from self._compare(_by_name(theirs), _by_name(ours), path)
            case str(), _ if _VALUE.fullmatch(theirs):
                self._given[theirs] = str(ours)
            case str(), str() if _VALUE.search(theirs):
                pass
            case _ if path.endswith(".message") and theirs and ours:
                pass  # Errors have their own words.
            case _ if theirs != ours:
                yield f"{path} is {json.dumps(ours)}, not {json.dumps(theirs)}"

    def _filled(self, value: Any) -> Any:
        """Put in what this server gave."""
        text = json.dumps(value)
        return json.loads(_VALUE.sub(lambda found: self._given.get(found[0], "1"), text))


def _by_name(items: list[Any]) -> dict[str, Any]:
    """Name the items of a list, since their order means nothing."""
    seen: Counter[str] = Counter()
    named = {}
    for item in items:
        name = str(item)
        if isinstance(item, dict):
            parts = (item.get(each) for each in ("ip", "port", "dataId", "tenant", "name"))
            name = ":".join(str(each) for each in parts if each is not None)
        seen[name] += 1
        named[name if seen[name] == 1 else f"{name} ({seen[name]})"] = item
    return named


def test_peers_answer_as_real_servers(peers: Peers, tmp_path: Path) -> None:
    """differences.toml lists exactly the differences that exist."""
    tokens = tmp_path / "tokens.toml"
    tokens.touch(0o600)
    tokens.write_text(f'[nacos]\ntoken = "{SECRET}"\nscopes = {SCOPES}\n')

    def differences(transcript: Path) -> list[str]:
        port = nacos_port()
        flags = ["--http-token-file", str(tokens)] if "login" in transcript.stem else []
        peers.start(transcript.stem, "--nacos", f"127.0.0.1:{port}", *flags)
        return [f"{transcript.stem}: {each}" for each in Player(port).play(transcript)]

    # Some transcripts contain pauses in which an instance becomes unhealthy.
    with ThreadPoolExecutor(len(TRANSCRIPTS)) as threads:
        seen = [each for found in threads.map(differences, TRANSCRIPTS) for each in found]
    listed = known_differences("nacos.md")
    unlisted = [each for each in seen if not any(name in each for name in listed)]
    assert not unlisted, "\n".join(unlisted)
    stale = {name for name in listed if not any(name in each for each in seen)}
    assert not stale, "these answers do not differ"
