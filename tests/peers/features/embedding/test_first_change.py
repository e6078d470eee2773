"""The first change after a start costs no more than later ones.

Work that waits for its first use is done at each peer on the way of a change, one after another.
This file is also the program that the test runs, because only a new process has imported nothing.
"""

import json
import re
import subprocess
import sys
from contextlib import AsyncExitStack

import pytest
import trio

from gossamer import PeerConfig, open_peer

INSTANCE = "/v1/services/orders/instances/"
FIELDS = {"port": 80, "tags": ["a"], "metadata": {"b": "c"}, "ttl": 60}


@pytest.mark.processes
def test_the_first_change_imports_and_compiles_nothing() -> None:
    """Neither at the peer that takes it, nor at one that hears it and has a watcher."""
    done = subprocess.run(
        [sys.executable, "-P", __file__], stdout=subprocess.PIPE, check=True, timeout=60
    )
    work = json.loads(done.stdout)
    # HTTP is imported for its first client, which shows that such work is noticed.
    assert {each.split()[0] for each in work.pop("watch")} == {"import", "compile", "pattern"}
    assert work == {}


class Work:
    """Notes imports and compilations, by the step in which they happen."""

    def __init__(self) -> None:
        self.step = ""
        self.found: dict[str, list[str]] = {}
        compile_pattern = re._compiler.compile

        def note_pattern(pattern, flags):
            self.note("pattern", (pattern,))
            return compile_pattern(pattern, flags)

        re._compiler.compile = note_pattern
        sys.addaudithook(self.note)

    def note(self, event, arguments) -> None:
        if event in ("import", "compile", "pattern"):
            self.found.setdefault(self.step, []).append(f"{event} {arguments[0]!r:.80}")


async def send(stream, method, path, body=None) -> None:
    data = "" if body is None else json.dumps(body)
    head = f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
    await stream.send_all(f"{head}Content-Length: {len(data)}\r\n\r\n{data}".encode())


async def receive(stream, wanted: bytes) -> None:
    data = b""
    while wanted not in data:
        more = await stream.receive_some()
        assert more, data
        data += more


async def until(condition) -> None:
    while not condition():  # noqa: ASYNC110 - one way to wait for all kinds of changes
        await trio.sleep(0.005)


async def change_embedded(work, a, b) -> None:
    work.step = "register"
    a.register("orders", id="one", **FIELDS)
    await until(lambda: b.lookup("orders"))
    work.step = "status"
    a.set_status("orders", "one", "OUT_OF_SERVICE")
    await until(lambda: not b.lookup("orders"))
    work.step = "deregister"
    a.deregister("orders", "one")
    await until(lambda: not b.lookup("orders", all=True))
    work.step = "key"
    a.kv.put("one", "1")
    await until(lambda: b.kv.get("one"))
    a.kv.delete("one")
    await until(lambda: not b.kv.get("one"))
    work.step = "compare-and-set"
    await a.kv.put("decided", "1", cas=0)
    work.step = "broadcast"
    a.broadcast("news")
    await until(b.kept_broadcasts)
    work.step = "check"
    a.register("checked", id="one", port=80, checks=[{"name": "alive", "ttl": 60}])
    a.report_check("checked", "one", "alive", "passing")
    await until(lambda: b.lookup("checked"))


async def change_over_http(work, b, client, watcher) -> None:
    work.step = "watch"
    await send(client, "GET", "/health/live")
    await receive(client, b"HTTP/1.1 200")
    await send(watcher, "GET", "/v1/watch?service=orders&all")
    await receive(watcher, b'"instances":[]')
    for method, path, body, event in (
        ("PUT", f"{INSTANCE}two", FIELDS, b'"two"'),
        ("PUT", f"{INSTANCE}two/status", {"status": "OUT_OF_SERVICE"}, b"OUT_OF_SERVICE"),
        ("DELETE", f"{INSTANCE}two", None, b'"instances":[]'),
    ):
        work.step = f"{method} {path}"
        await send(client, method, path, body)
        await receive(client, b"HTTP/1.1 20")
        await receive(watcher, event)
    work.step = "PUT of a key"
    await send(client, "PUT", "/v1/kv/two", 2)
    await receive(client, b"HTTP/1.1 20")
    await until(lambda: b.kv.get("two"))


async def main() -> None:
    here = {"bind": "127.0.0.1:0", "http": "127.0.0.1:0"}
    async with AsyncExitStack() as stack:
        a = await stack.enter_async_context(open_peer(PeerConfig(name="a", **here)))
        seeds = [f"127.0.0.1:{a.address[1]}"]
        b = await stack.enter_async_context(open_peer(PeerConfig(name="b", join=seeds, **here)))
        await b.joined()
        work = Work()
        await change_embedded(work, a, b)
        work.step = "watch"
        client, watcher = [await trio.open_tcp_stream(*peer.http_address) for peer in (a, b)]
        async with client, watcher:
            await change_over_http(work, b, client, watcher)
        sys.stdout.write(json.dumps(work.found))
        a.abort()
        b.abort()


if __name__ == "__main__":
    trio.run(main)
