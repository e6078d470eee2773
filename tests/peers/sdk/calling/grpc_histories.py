"""The callers of `test_grpc_used.py`, in a process whose resources are theirs alone.

Its arguments are the ports of the servers `a` to `d`, a function's name, and that one's argument.
"""

import asyncio
import gc
import itertools
import os
import queue
import sys
import threading
from pathlib import Path
from random import Random

import grpc
from flask import Flask
from real.grpc_services import KINDS, LIMIT, Stub, response_of
from real.processes import eventually

from gossamer import Lookup, PeerConfig
from gossamer.contrib.flask import register
from gossamer.contrib.grpc import async_channel, channel
from gossamer.testing import make_instance

PORTS = dict(zip("abcd", map(int, sys.argv[1].split(",")), strict=True))
REQUESTS = map(str, itertools.count())


class Registry:
    """Stands in for a peer, whose own history would grow."""

    def __init__(self):
        self.groups = []
        self.show("a")

    def show(self, names):
        self.groups.append(set(names))
        instances = [make_instance(address="127.0.0.1", port=PORTS[name]) for name in names]
        self._lookup = Lookup("stock", instances)

    def lookup(self, service):
        return self._lookup


class History:
    def __init__(self, seed):
        self.rng, self.registry = Random(seed), Registry()
        self.blocking = Stub(channel(self.registry, "stock"))
        self.asynchronous = Stub(async_channel(self.registry, "stock"))

    async def round(self):
        """Overlap calls, streams and changes; then use the channels as if they were new."""
        rng, registry, dialogs = self.rng, self.registry, []
        async with asyncio.TaskGroup() as tasks:
            for _ in range(12):
                for _ in range(rng.randrange(5)):
                    use = rng.choice([self.call, self.call, self.cancel])
                    arguments = rng.choice(KINDS), rng.random() < 0.5
                    if rng.random() < 0.5:
                        tasks.create_task(use(self.asynchronous, *arguments))
                    else:
                        in_thread = use(self.blocking, *arguments)
                        tasks.create_task(asyncio.to_thread(asyncio.run, in_thread))
                if registry.groups[-1]:
                    dialogs.append(rng.choice([self.dialog, self.async_dialog])())
                    await anext(dialogs[-1])
                registry.show(rng.sample("abcd", rng.randrange(5)))
                if dialogs and rng.random() < 0.5:
                    await anext(dialogs.pop(rng.randrange(len(dialogs))), None)
            registry.show(last := rng.choice("abcd"))
        for dialog in dialogs:
            await anext(dialog, None)
        registry.groups = [{last}]
        for stub, kind in itertools.product([self.blocking, self.asynchronous], KINDS):
            await self.call(stub, kind, False)
        for make in channel, async_channel:  # dropped without `close`
            await self.call(Stub(make(registry, "stock")), rng.choice(KINDS), False)

    async def call(self, stub, kind, waits):
        groups, request = self.registry.groups, next(REQUESTS)
        first = max(0, len(groups) - 2)  # `show` may be under way
        try:
            response = await response_of(stub.start(kind, request, wait_for_ready=waits), kind)
        except grpc.RpcError as error:
            if waits or all(groups[first:]) or "no instance" not in error.details():
                raise
        else:
            assert response in {f"{name}:{request}" for group in groups[first:] for name in group}

    async def cancel(self, stub, kind, is_late):
        call = stub.start(kind, f"hold {next(REQUESTS)}", wait_for_ready=True)
        if is_late:
            await self.call(stub, kind, True)
        assert call.cancel()

    async def dialog(self):
        """Begin a stream, and finish it when resumed."""
        requests = queue.SimpleQueue()
        call = self.blocking.stream_stream(iter(requests.get, None), timeout=LIMIT)
        requests.put(next(REQUESTS))
        server = next(call)[0]
        yield
        requests.put(last := next(REQUESTS))
        requests.put(None)
        assert list(call) == [f"{server}:{last}"]

    async def async_dialog(self):
        call = self.asynchronous.stream_stream(timeout=LIMIT)
        await call.write(next(REQUESTS))
        server = (await call.read())[0]
        yield
        await call.write(last := next(REQUESTS))
        await call.done_writing()
        assert [await call.read(), await call.read()] == [f"{server}:{last}", grpc.aio.EOF]


def resources():
    gc.collect()
    descriptors = len(list(Path("/proc/self/fd").iterdir()))
    return descriptors, threading.active_count(), len(gc.get_objects())


def history(seed):
    generated = History(int(seed))
    gc.freeze()
    for _ in range(2):
        asyncio.run(generated.round())
    descriptors, threads, objects = resources()
    for _ in range(8):
        asyncio.run(generated.round())
    # Less than one descriptor for each loop, and one object for each call.
    limits = descriptors + 4, threads, objects + 250
    goal = f"{resources()} fall to {limits}"
    eventually(lambda: all(map(int.__le__, resources(), limits)), LIMIT, what=goal)


def forks(before):
    peer = register(Flask("shop"), PeerConfig(bind="127.0.0.1:0"), "shop", port=80)
    blocking, asynchronous = Stub(channel(peer, "stock")), Stub(async_channel(peer, "stock"))

    def use(name, request):
        async def call(stub):
            return await response_of(stub.start("unary_unary", request), "unary_unary")

        peer.register("stock", id="1", address="127.0.0.1", port=PORTS[name])
        assert {asyncio.run(call(stub)) for stub in (blocking, asynchronous)} == {
            f"{name}:{request}"
        }

    if before == "used":
        peer.register("stock", id="1", address="127.0.0.1", port=PORTS["a"])
        blocking.unary_unary("parent", timeout=LIMIT, wait_for_ready=True)
    for _ in range(2):
        if (child := os.fork()) == 0:
            use("b", "child")
            os._exit(0)
        assert os.waitpid(child, 0)[1] == 0
    use("a", "parent")


if __name__ == "__main__":
    globals()[sys.argv[2]](sys.argv[3])
