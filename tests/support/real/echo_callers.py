"""Servers that echo a request's id, and one interface to each client that can call them."""

import asyncio
import json
import os
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import parse_headers
from importlib import import_module
from itertools import count

import anyio
import trio

from gossamer.client import AsyncClient, Client, Unreachable
from real.silent_hosts import Server

SLOTS = 6
KEYS = 50
TIMEOUT = 30
_numbers = count()
_finishing = {}  # an event for each process that reads a slow body


class EchoServer(Server):
    """Responds to `/ACTION/PROCESS/NUMBER` with that path, and the connection's first process.

    It also acts as a proxy. The body of `slow` ends when its process sends `finish` to any server.
    """

    def __init__(self, name, certificate):
        self.paths = []
        self._idle = set()
        super().__init__(name, certificate)

    def _serve(self, connection):
        owner = None
        with suppress(OSError, ValueError), connection, connection.makefile("rb") as reader:
            while line := reader.readline():
                self._idle.discard(connection)
                parse_headers(reader)
                self.paths.append(path := line.split()[1].decode())
                *_, action, process, _ = path.split("/")
                owner = owner or int(process)
                if action == "break":
                    return
                if action == "slow":
                    finishing = _finishing[process] = threading.Event()
                self._respond(connection, action, json.dumps([path, owner, self.port]).encode())
                if action == "finish":
                    _finishing.pop(process).set()
                elif action == "slow":
                    finishing.wait()
                    connection.sendall(b" ")

    def close(self):
        while _finishing:
            _finishing.popitem()[1].set()
        super().close()

    def _respond(self, connection, action, body):
        if action in ("close", "408"):
            self._close_idle(action)
        if action == "echo":
            self._idle.add(connection)
        length = len(body) + (action in ("endless", "slow", "cut"))
        connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (length, body))
        if action == "cut":
            raise ConnectionAbortedError

    def _close_idle(self, action):
        idle, self._idle = list(self._idle), set()
        for connection in idle:
            with suppress(OSError):
                if action == "408" and not self._tls:  # only its own thread may use TLS
                    connection.sendall(b"HTTP/1.1 408 Timeout\r\nConnection: close\r\n\r\n")
                socket.socket.shutdown(connection, socket.SHUT_RDWR)


class Caller:
    """Its requests are coroutines for `run`; those of a blocking client never suspend."""

    def __init__(self, setup, handle):
        self.setup = setup
        self.library = import_module(setup.library.replace("Client", "httpx"))
        self.runner = None
        self.start_loop()
        self.run(self.open, handle)

    def start_loop(self):
        if self.setup.loop in ("asyncio", "uvloop"):
            self.runner = asyncio.Runner(loop_factory=import_module(self.setup.loop).new_event_loop)

    def run(self, function, *args):
        if self.runner:
            return self.runner.run(function(*args))
        if self.setup.loop == "trio":
            return trio.run(function, *args)
        try:
            return function(*args).send(None)
        except StopIteration as end:
            return end.value

    def run_at_once(self, function, times):
        async def run_tasks():
            async with anyio.create_task_group() as tasks:
                for _ in range(times):
                    tasks.start_soon(function)

        if self.setup.loop:
            self.run(run_tasks)
        else:
            with ThreadPoolExecutor(times) as threads:
                list(threads.map(self.run, [function] * times))

    async def call(self, action="echo", port=None):
        """Check that a response belongs to its request and process; return the server's port."""
        url = self.url(action, port)
        path, owner, responder = json.loads(await self.post(url))
        assert url.endswith(path), f"{url} got the response to {path}"
        assert owner == os.getpid(), "it used the connection of another process"
        return responder

    def url(self, action, port=None):
        scheme = "https" if self.setup.tls else "http"
        host = f"127.0.0.1:{port}" if port else "orders"
        return f"{scheme}://{host}/{action}/{os.getpid()}/{next(_numbers)}"

    def outstanding(self):
        return sum(counters["outstanding"] for counters in self.adapter.statistics().values())

    async def close(self, resource):
        closing = getattr(resource, "aclose", None) if self.setup.loop else None
        await _result((closing or resource.close)())

    def _make_adapter(self, function, handle, **options):
        make = getattr(import_module(f"gossamer.contrib.{self.setup.library}"), function)
        # Ejections are a memory that a used client is meant to have.
        self.adapter = make(handle, eject_after=0, slow_start=0, **options)
        return self.adapter


async def _result(value):
    return await value if hasattr(value, "__await__") else value


class _Httpx(Caller):
    async def open(self, handle):
        library, prefix = self.library, "Async" if self.setup.loop else ""
        plain = getattr(library, f"{prefix}HTTPTransport")
        inner = plain(limits=library.Limits(max_connections=SLOTS)) if self.setup.inner else None
        function = "async_transport" if prefix else "transport"
        self.session = getattr(library, f"{prefix}Client")(
            transport=self._make_adapter(function, handle, inner=inner), timeout=TIMEOUT
        )
        self.error = library.TransportError

    async def post(self, url):
        return (await _result(self.session.post(url))).content

    async def hold(self, action="endless", port=None):
        # A read may stay pending through all other steps.
        timeout = self.library.Timeout(TIMEOUT, read=4 * TIMEOUT)
        request = self.session.build_request("POST", self.url(action, port), timeout=timeout)
        return await _result(self.session.send(request, stream=True))


class _Requests(Caller):
    async def open(self, handle):
        self.session = self._make_adapter("session", handle)
        self.error = self.library.RequestException

    async def post(self, url):
        return self.session.post(url, timeout=TIMEOUT).content

    async def hold(self):
        return self.session.post(self.url("endless"), timeout=TIMEOUT, stream=True)


class _Aiohttp(Caller):
    async def open(self, handle):
        self.session = self.library.ClientSession(
            connector=self._make_adapter("connector", handle, options={"limit": SLOTS}),
            timeout=self.library.ClientTimeout(connect=TIMEOUT),
        )
        self.error = self.library.ClientError

    async def post(self, url):
        async with self.session.post(url) as response:
            return await response.read()

    async def hold(self):
        return await self.session.post(self.url("endless"))


class _PeerClient(Caller):
    """Reads keys that have their own name as their value."""

    async def open(self, _):
        self.session = (AsyncClient if self.setup.loop else Client)(
            self.setup.http, timeout=TIMEOUT
        )
        self.error = Unreachable

    async def call(self, action="echo", port=None):
        key = f"echo/{(os.getpid() + next(_numbers)) % KEYS}"
        assert (await _result(self.session.kv.get(key))).text == key
        return (await _result(self.session.choose("orders"))).port

    async def hold(self):
        watch = self.session.watch("orders")
        assert await _result((anext if self.setup.loop else next)(watch))
        return watch

    def outstanding(self):
        return 0  # it has no balancer


def open_caller(setup, handle):
    classes = {"requests": _Requests, "aiohttp": _Aiohttp, "Client": _PeerClient}
    return classes.get(setup.library, _Httpx)(setup, handle)
