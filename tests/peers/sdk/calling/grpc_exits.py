"""A script that ends while its channel waits for a server; `test_grpc_used.py` runs it.

Its arguments are the API, how the wait ends, who closes the channel, and a port without a server.
"""

import asyncio
import os
import signal
import sys
import threading
from types import SimpleNamespace

import grpc

from gossamer import Lookup
from gossamer.contrib.grpc import async_channel, channel
from gossamer.testing import make_instance

api, end, closer, port = sys.argv[1:]
found = Lookup("stock", [make_instance(address="127.0.0.1", port=int(port))])
registry = SimpleNamespace(lookup={"stock": found}.get)
stock = (async_channel if api == "aio" else channel)(registry, "stock")


class Client:
    def __del__(self, close=stock.close):
        close()


def call():
    timeout = 30 if end == "interrupt" else 0.05
    return stock.unary_unary("/test.Echo/unary_unary")(b"", timeout=timeout, wait_for_ready=True)


async def call_async():
    try:
        await call()
    finally:
        if closer == "caller":
            await stock.close()


if closer == "finalizer":
    client = Client()
if end == "interrupt":
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell may have ignored it
    threading.Timer(0.05, os.kill, [os.getpid(), signal.SIGINT]).start()
try:
    if end == "readiness":
        ready = grpc.channel_ready_future(stock)
        ready.result(0.05)
    asyncio.run(call_async()) if api == "aio" else call()
except grpc.RpcError, grpc.FutureTimeoutError, KeyboardInterrupt:
    sys.stdout.write("the wait has ended")
    if end == "error":
        raise
finally:
    if closer == "caller" and api == "sync":
        stock.close()
