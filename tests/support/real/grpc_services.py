"""gRPC servers on loopback with the four kinds of methods, and their stub; messages are text.

A response is `SERVER:REQUEST`. These requests do more:

    hold…          waits until `release`, or until the call ends
    fail STATUS    ends with that status
    metadata       returns the call's metadata `who`
    deadline       returns the seconds that are left
    peer           returns the caller's address, which identifies its connection
"""

import asyncio
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import grpc

from gossamer.contrib.grpc import async_channel, channel
from real.processes import eventually

KINDS = "unary_unary", "unary_stream", "stream_unary", "stream_stream"
LIMIT = 30
"""Seconds that no healthy call takes."""

_POLICY = {
    "maxAttempts": 5,
    "initialBackoff": "0.01s",
    "maxBackoff": "0.01s",
    "backoffMultiplier": 1,
    "retryableStatusCodes": ["UNAVAILABLE"],
}


def method_config(**fields):
    """Return channel options with these fields for all methods."""
    return [("grpc.service_config", json.dumps({"methodConfig": [{"name": [{}], **fields}]}))]


RETRYING = method_config(retryPolicy=_POLICY)


class Stub:
    """Uses its channel as a generated stub does."""

    def __init__(self, channel):
        for kind in KINDS:
            method = getattr(channel, kind)(
                f"/test.Echo/{kind}",
                request_serializer=str.encode,
                response_deserializer=bytes.decode,
                _registered_method=True,
            )
            setattr(self, kind, method)

    def start(self, kind, request, timeout=LIMIT, **arguments):
        """Start a call of any kind with one request, without waiting for its response."""
        method = getattr(self, kind)
        sent = iter([request]) if kind.startswith("stream") else request
        start = getattr(method, "future", method) if kind.endswith("unary") else method
        return start(sent, timeout=timeout, **arguments)


async def response_of(call, kind):
    """Return the responses to a call of either API, as one text."""
    if not isinstance(call, grpc.aio.Call):
        return call.result() if kind.endswith("unary") else "".join(call)
    return await call if kind.endswith("unary") else "".join([text async for text in call])


class GrpcService:
    """A running server; `requests` lists what it has received."""

    def __init__(self, name, port=0, host="127.0.0.1", credentials=None, options=()):
        self.name, self.host = name, host
        self.requests = []
        self.cancelled = []
        self.is_broken = False
        self._released = set()
        self._changed = threading.Condition()
        self._threads = ThreadPoolExecutor(32, "grpc-service")
        self._server = grpc.server(self._threads, options=[("grpc.so_reuseport", 0), *options])
        functions = (
            self._respond,
            lambda request, context: self._stream([request], context),
            lambda requests, context: "".join(self._stream(requests, context)),
            self._stream,
        )
        handlers = {
            kind: getattr(grpc, f"{kind}_rpc_method_handler")(function, bytes.decode, str.encode)
            for kind, function in zip(KINDS, functions, strict=True)
        }
        self._server.add_generic_rpc_handlers(
            [grpc.method_handlers_generic_handler("test.Echo", handlers)]
        )
        address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        if credentials is None:
            self.port = self._server.add_insecure_port(address)
        else:
            self.port = self._server.add_secure_port(address, credentials)
        self._server.start()

    def release(self, request):
        with self._changed:
            self._released.add(request)
            self._changed.notify_all()

    def stop(self):
        """Stop at once, and break the running calls."""
        self._server.stop(None).wait()
        self._threads.shutdown()

    def _stream(self, requests, context):
        return (self._respond(request, context) for request in requests)

    def _respond(self, request, context):
        self.requests.append(request)
        context.set_trailing_metadata([("server", self.name)])
        if self.is_broken:
            context.abort(grpc.StatusCode.UNAVAILABLE, "broken")
        if request.startswith("fail "):
            context.abort(grpc.StatusCode[request.split()[1]], "as requested")
        if request.startswith("hold"):
            self._hold(request, context)
        special = {
            "metadata": lambda: dict(context.invocation_metadata())["who"],
            "deadline": context.time_remaining,
            "peer": context.peer,
        }
        return str(special[request]()) if request in special else f"{self.name}:{request}"

    def _hold(self, request, context):
        if context.add_callback(lambda: self.release(request)):
            with self._changed:
                self._changed.wait_for(lambda: request in self._released, 2 * LIMIT)
        if not context.is_active():
            self.cancelled.append(request)


@contextmanager
def grpc_services():
    """Yield a function that starts a `GrpcService`; all stop at the end."""
    with ExitStack() as stack:

        def start(*args, **kwargs):
            service = GrpcService(*args, **kwargs)
            stack.callback(service.stop)
            return service

        yield start


class Caller:
    """A channel by name of either API, for a blocking test; `api` is `sync` or `aio`."""

    def __init__(self, api, peer, service="stock", **arguments):
        self._is_async = api == "aio"
        self.channel = (async_channel if self._is_async else channel)(peer, service, **arguments)
        self.stub = Stub(self.channel)
        self._runner = asyncio.Runner()

    def call(self, request="", kind="unary_unary", **arguments):
        async def call():
            return await response_of(self.stub.start(kind, request, **arguments), kind)

        return self._runner.run(call())

    def error(self, *args, **kwargs):
        """Return the status and the details of a call that must fail."""
        try:
            response = self.call(*args, **kwargs)
        except grpc.RpcError as error:
            return f"{error.code().name} {error.details()}"
        raise AssertionError(f"the call has returned {response!r}")

    def reaches(self, names):
        """Assert that calls go to all servers with these one-letter names, and to no other."""
        reached = set()

        def has_reached_all():
            reached.update(self.call()[0] for _ in range(12))
            return reached >= set(names)

        eventually(has_reached_all, LIMIT)
        assert reached == set(names)

    def wait_until_ready(self):
        if self._is_async:
            self._runner.run(asyncio.wait_for(self.channel.channel_ready(), LIMIT))
        else:
            grpc.channel_ready_future(self.channel).result(LIMIT)

    def close(self):
        if self._is_async:
            self._runner.run(self.channel.close())
        else:
            self.channel.close()
        self._runner.close()
