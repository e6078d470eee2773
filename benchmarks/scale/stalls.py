"""For how long the costliest single requests stop the event loop of a full peer.

    python -m benchmarks stalls [PATTERN]

A real peer has 3,000 services, one of them with 2,000 instances, as many in a namespace, and 6,000
keys. Each request follows a change, so that no cache has its answer. The figure is the CPU
time of the longest pass of the loop, which a busy machine hardly changes. `kept` is the memory
that 100 requests with different long names leave behind. PATTERN selects requests by title.
It exits with 1 if a pass takes over 0.1 s.
"""

import gc
import gzip
import json
import logging
import multiprocessing
import re
import socket
import struct
import sys
import tempfile
import time
import tracemalloc
from collections.abc import Callable, Iterator
from http.client import HTTPResponse
from itertools import count
from pathlib import Path
from typing import Any

import trio

from benchmarks.support.options import argument_parser
from gossamer import PeerConfig, open_peer
from gossamer.peers.system.process import collect_rarely

LIMIT = 0.1
SERVICES, CROWD, KEYS = 3000, 2000, 6000
SMALL, LARGE, HEAD = 64 * 1024, 512 * 1024, 15_000
TOKENS = {
    "all": [
        "operate",
        "register:*",
        "register:*/*",
        "read:*/",
        "kv:read:",
        "kv:write:",
        "traffic:*",
    ],
    "other": ["register:other"],
}


class Passes(trio.abc.Instrument):
    """Notes the CPU time of the longest pass of the loop."""

    def __init__(self, longest: Any) -> None:
        self._longest, self._began = longest, time.thread_time()

    def after_io_wait(self, timeout: float) -> None:
        self._began = time.thread_time()

    def before_io_wait(self, timeout: float) -> None:
        self._longest.value = max(self._longest.value, time.thread_time() - self._began)


async def serve(folder: Path, longest: Any, pipe: Any) -> None:
    """Run the full peer, and send its addresses."""
    tokens = folder / "tokens.toml"
    tokens.touch(0o600)
    tokens.write_text(
        "".join(f'[{k}]\ntoken = "{k * 12}"\nscopes = {json.dumps(v)}\n' for k, v in TOKENS.items())
    )
    here = "127.0.0.1:0"
    config = PeerConfig(bind=here, http=here, dns=here, http_token_file=tokens, bootstrap_wait=0)
    logging.disable()
    async with open_peer(config) as peer:
        collect_rarely()
        metadata = {f"key{n}": f"value {n}" for n in range(8)}
        names = [f"s{n}" for n in range(SERVICES)] + ["crowd"] * CROWD
        for n, name in enumerate(names + names[-2 * CROWD :]):
            within = {"namespace": "staging"} if n >= len(names) else {}
            address = f"10.0.{n // 250}.{n % 250 + 1}"
            peer.register(
                name, id=f"i{n}", address=address, port=80, tags=["v2"], metadata=metadata, **within
            )
            await trio.lowlevel.checkpoint()
        for n in range(KEYS):
            peer.kv.put(f"app/{n % 50}/key-{n}", b"v" * (LARGE if n < 40 else 200))
            await trio.lowlevel.checkpoint()
        trio.lowlevel.add_instrument(Passes(longest))
        pipe.send((peer.http_address, peer.addresses["dns"][0], peer.address))
        while await trio.to_thread.run_sync(pipe.recv):
            gc.collect()
            tracemalloc.start()
            pipe.send(tracemalloc.get_traced_memory()[0])


def http(method: str, target: str, body: Any = b"", *lines: str, token: str = "all") -> bytes:
    """Return the bytes of a request."""
    data = body if isinstance(body, bytes) else json.dumps(body, separators=(",", ":")).encode()
    head = [f"{method} {target} HTTP/1.1", "Host: localhost", *lines]
    if token:
        head.append(f"Authorization: Bearer {token * 12}")
    if "Transfer-Encoding: chunked" not in lines:
        head.append(f"Content-Length: {len(data)}")
    return "\r\n".join([*head, "", ""]).encode() + data


def bodies(size: int, field: str) -> dict[str, bytes]:
    """Return JSON objects of about this size that are costly to parse."""
    size -= 100
    values = {
        "objects": b"[%b]" % b",".join([b"{}"] * (size // 3)),
        "lists": b"[%b]" % b",".join([b"[]"] * (size // 3)),
        "fractions": b"[%b]" % b",".join([b"1.1"] * (size // 4)),
        "numbers": b"[%b]" % b",".join([b"9" * 4000] * (size // 4001)),
        "texts": b"[%b]" % b",".join(b'"%x"' % n for n in range(size // 8)),
        "names": b"{%b}" % b",".join(b'"%x":""' % n for n in range(size // 10)),
        "deep": b"[" * (size // 2) + b"]" * (size // 2),
        "accents": b'"a%b"' % ("\u0301\u0316" * (size // 4)).encode(),
        "accented name": b'{"a%b":""}' % ("\u0301\u0316" * (size // 4)).encode(),
        "accented item": b'["a%b"]' % ("\u0301\u0316" * (size // 4)).encode(),
    }
    return {name: b"%b:%b" % (field.encode(), each) for name, each in values.items()}


def reads() -> Iterator[tuple[str, bytes]]:
    """Yield full lists, and lookups with many filters."""
    tags = "&".join(f"tag=!t{n}" for n in range(31))
    pairs = "&".join(f"meta.k{n}=!v" for n in range(31))
    accents = "a" + "%CC%81%CC%96" * (HEAD // 12)
    for target in (
        *("/", "/v1/openapi.json", "/v1/info", "/v1/members", "/v1/convergence", "/metrics"),
        *("/v1/services", "/v1/services?namespace=staging", "/v1/services?namespace=*"),
        *(f"/v1/services/crowd?{each}" for each in ("all", tags, pairs, "namespace=staging")),
        *("/v1/events?last=999999", "/v1/events?last=999999&service=none", "/v1/watch"),
        *(f"/v1/sd/prometheus?{each}" for each in ("", tags, pairs, "zone=none")),
        *(f"/v1/sd/prometheus?namespace=staging&{each}" for each in ("", "zone=none")),
        *(f"/v1/kv?{each}" for each in ("recurse", "keys", "keys&recurse", "conflicts", "")),
        *("/v1/kv/app/0/key-0?history", "/v1/kv/app/0/key-0?details"),
        *(f"/v1/{each}/{accents}" for each in ("services", "kv")),
        *("/v1/kv" + "/" * HEAD, "/v1/info?" + "&" * HEAD, "/v1/kv/" + "%41/" * (HEAD // 4)),
    ):
        yield target, http("GET", target)
    for target in ("/v1/kv?recurse", "/v1/events?last=999999"):
        yield f"stream of {target}", http("GET", target, b"", "Accept: text/event-stream")
    for prefix in ("/eureka/ns/staging", "/eureka"):
        for path in ("status", "apps", "apps/delta", "apps/CROWD", "vips/crowd", "lastn"):
            for line in ("Accept-Encoding: gzip", "Accept: application/json"):
                yield f"{prefix}/{path} {line}", http("GET", f"{prefix}/{path}", b"", line)
    yield "/eureka/instances", http("GET", "/eureka/instances/none")


def changes(own: str) -> Iterator[tuple[str, bytes]]:
    """Yield large heads and bodies; `own` is the peer's address for gossip."""
    one = "/v1/services/crowd/instances/new"
    yield "many headers", http("GET", "/v1/info", b"", *["a:"] * (HEAD // 4), token="")
    yield "many tokens", http("GET", "/v1/info", b"", *["Authorization: Bearer x"] * 600)
    yield "many tags", http("GET", "/", b"", "If-None-Match: " + '"",' * (HEAD // 3))
    yield "spaces", http("GET", "/", b"", "a: " + "a " * (HEAD // 2) + "\0", token="")
    yield "colons", http("GET", "/", b"", "Host: " + ":" * HEAD, token="")
    yield "many types", http("GET", "/metrics", b"", "Accept: " + "a;b," * (HEAD // 4))
    chunks = b"1\r\nv\r\n" * 30_000 + b"0\r\n\r\n"
    yield "many chunks", http("PUT", "/v1/kv/k", chunks, "Transfer-Encoding: chunked")
    bomb = gzip.compress(bytes(50 << 20))
    yield "gzip", http("PUT", "/v1/kv/k", bomb, "Content-Encoding: gzip")
    yield "large value", http("PUT", "/v1/kv/k", bytes(LARGE))
    yield "64 keys", http("POST", "/v1/kv", {"values": {f"k{n}": "v" * 8000 for n in range(64)}})
    for name, body in bodies(LARGE, '"values"').items():
        for token in ("all", "other", ""):
            yield (
                f"keys, {name}, token {token}",
                http("POST", "/v1/kv", b"{%b}" % body, token=token),
            )
    yield "traffic rules", http("PUT", "/v1/kv/gossamer/traffic/s1", b"a" + b".a" * 2040 + b"=1")
    for field in ("tags", "metadata", "ports", "checks", "address", "zone", "foreign", "ttl"):
        for name, body in bodies(SMALL, f'"{field}"').items():
            yield f"register, {field}, {name}", http("PUT", one, b'{"port":1,%b}' % body)
    for field in ("service", "id", "namespace"):
        for name, body in bodies(SMALL, f'"{field}"').items():
            others = b"".join(b'"%b":"a",' % e for e in (b"service", b"id") if e != field.encode())
            whole = b'{"operations":[{"op":"heartbeat",%b%b}]}' % (others, body)
            yield f"batch, {field}, {name}", http("POST", "/v1/batch", whole)
    metadata = {f"k{n}": "v" for n in range(64)}
    each = {"op": "register", "service": "crowd", "port": 1, "metadata": metadata}
    batch = [{**each, "id": f"b{n}", "tags": [*metadata][:32]} for n in range(64)]
    yield "batch of 64", http("POST", "/v1/batch", {"operations": batch})
    yield "join", http("POST", "/v1/join", {"addresses": [own] * (SMALL // 20)})
    yield "part", http("POST", "/v1/part", {"members": [f"{n:x}" for n in range(SMALL // 8)]})
    fields = b'"instanceId":"e","hostName":"10.0.0.1","ipAddr":"10.0.0.1","app":"E",'
    fields += b'"dataCenterInfo":{"name":"MyOwn"},'
    for field in ("metadata", "vipAddress", "instanceId", "app", "dataCenterInfo"):
        for name, body in bodies(SMALL - 200, f'"{field}"').items():
            whole = b'{"instance":{%b%b}}' % (fields, body)
            yield f"Eureka, {field}, {name}", http("POST", "/eureka/apps/E", whole)
    for name, inner in {
        "wide": b"<a/>" * 16_000,
        "deep": b"<a>" * 16_000,
        "attributes": b"<a %b/>" % b" ".join(b'a%x=""' % n for n in range(7000)),
        "references": b"&#65;" * 13_000,
    }.items():
        whole = b"<instance>%b</instance>" % inner
        yield f"Eureka, XML, {name}", http("POST", "/eureka/apps/E", whole)
    yield "maintenance", http("PUT", "/v1/maintenance", {})
    yield "services in maintenance", http("GET", "/v1/services?namespace=*")
    yield "end of maintenance", http("DELETE", "/v1/maintenance")


def questions() -> Iterator[tuple[str, bytes]]:
    """Yield questions for DNS by TCP."""
    for name in (
        *("crowd.service.gossamer", "crowd.service.staging.ns.gossamer", "none.node.gossamer"),
        *("v2.crowd.service.gossamer", "a." * 110 + "service.gossamer", "1.0.0.10.in-addr.arpa"),
    ):
        labels = b"".join(bytes([len(each)]) + each.encode() for each in [*name.split("."), ""])
        query = struct.pack("!6H", 1, 0, 1, 0, 0, 0) + labels + struct.pack("!2H", 255, 1)
        yield f"DNS {name}", struct.pack("!H", len(query)) + query


CHECKED = {"port": 1, "address": "localhost", "checks": [{"ttl": 60}]}
NAMED: dict[str, Callable[[str], bytes]] = {
    "service": lambda name: http("GET", f"/v1/services/{name}?wait=0.001"),
    "prefix": lambda name: http("GET", f"/v1/kv/{name}?prefix"),
    "application": lambda name: http("GET", f"/eureka/apps/{name}"),
    "virtual address": lambda name: http("GET", f"/eureka/vips/{name}"),
    "namespace": lambda name: http("GET", f"/eureka/ns/{name[:20]}/apps/{name}"),
    "address": lambda name: http("POST", "/v1/services/a/instances", {"port": 1, "ip": name * 4}),
    "metadata": lambda name: http("GET", f"/v1/services/s1?meta.a={name[:1000]}"),
    "check": lambda name: http("PUT", "/v1/services/a/instances/a", {**CHECKED, "ip": name * 4}),
    "host": lambda name: http("GET", "/").replace(b"localhost", name.encode()),
}
"""Requests with a name that the client chooses."""


def ask(address: tuple[str, int], request: bytes) -> str:
    """Send a request, read its answer, and return the status."""
    with socket.create_connection(address, timeout=60) as connection:
        connection.sendall(request)
        if not request[:1].isupper():
            return f"{len(connection.recv(65_536))} B"
        answer = HTTPResponse(connection)
        answer.begin()
        connection.settimeout(1)  # a stream has no end
        try:
            while answer.read1(1 << 20):
                pass
        except TimeoutError:
            pass
        return str(answer.status)


def memory(pipe: Any) -> int:
    """Return the bytes that the peer has taken and kept since the first call."""
    pipe.send(True)
    return int(pipe.recv())


def main(pattern: str = "") -> int:
    """Print the slow requests, and return the exit code."""
    context = multiprocessing.get_context("fork")
    longest, (ours, theirs) = context.RawValue("d"), context.Pipe()
    with tempfile.TemporaryDirectory() as folder:
        peer = context.Process(target=trio.run, args=(serve, Path(folder), longest, theirs))
        peer.start()
        theirs.close()
        try:
            web, dns, own = ours.recv()
            found, numbers = [], count(1)
            for title, request in (*reads(), *questions(), *changes(f"{own[0]}:{own[1]}")):
                if not re.search(pattern, title):
                    continue
                port = {"port": next(numbers), "address": "10.0.0.1"}
                for query in ("", "?namespace=staging"):
                    ask(web, http("PUT", f"/v1/services/crowd/instances/changing{query}", port))
                ask(web, http("PUT", "/v1/kv/changing", port))
                longest.value = 0.0
                status = ask(dns if title.startswith("DNS") else web, request)
                ask(web, http("GET", "/health/live"))  # the last pass has ended by then
                found.append((longest.value, status, title))
            for seconds, status, title in sorted(found, reverse=True)[:40]:
                sys.stdout.write(f"{seconds * 1000:7.0f} ms  {status:>7}  {title[:70]}\n")
            for title, make in NAMED.items():
                if re.search(pattern, f"kept {title}"):
                    ask(web, make("first"))
                    before = memory(ours)
                    said = {ask(web, make(f"n{n}".ljust(HEAD, "x"))) for n in range(100)}
                    grown = (memory(ours) - before) / 1e6
                    sys.stdout.write(f"{grown:7.1f} MB  {min(said):>7}  kept {title}\n")
        finally:
            peer.kill()
    if not found and not any(re.search(pattern, f"kept {title}") for title in NAMED):
        sys.exit(f"No request matches {pattern!r}; nothing was measured.")
    return any(seconds > LIMIT for seconds, _, _ in found)


if __name__ == "__main__":
    parser = argument_parser(__doc__)
    parser.add_argument("pattern", nargs="?", default="")
    sys.exit(main(parser.parse_args().pattern))
