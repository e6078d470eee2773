"""The same programs run on a plain channel of grpcio, and on a channel by name."""

import asyncio
import gc
import inspect
import queue
from contextlib import contextmanager
from itertools import count, product

import pytest

pytest.importorskip("grpc")

import grpc
from grpc import ChannelConnectivity as State, StatusCode, aio
from real.grpc_services import KINDS, LIMIT, Stub, grpc_services, response_of
from real.ports import free_port
from samples.certificates import identity

from gossamer.contrib.grpc import async_channel, channel

pytestmark = [pytest.mark.extras, pytest.mark.sockets]

PROGRAMS = []
UPLOADS = "stream_unary", "stream_stream"
DOWNLOADS = "unary_stream", "stream_stream"


def program(apis=("sync", "aio"), kinds=KINDS):
    def add(function):
        for api, kind in product(apis, kinds):
            name = f"{function.__name__}-{api}-{kind}"
            PROGRAMS.append(pytest.param(function, api, kind, id=name))

    return add


class World:
    """One kind of channel and of call, and a port at which a server can start."""

    def __init__(self, peer, start, is_plain, api, kind):
        self._peer, self._start, self._is_plain = peer, start, is_plain
        self.is_async, self.kind = api == "aio", kind
        self.module = aio if self.is_async else grpc
        self._port = free_port()

    def serve(self, **arguments):
        self.server = self._start("a", self._port, **arguments)
        self._peer.register("stock", address="127.0.0.1", port=self._port)

    def open(self, interceptors=(), **arguments):
        if self.is_async:
            arguments["interceptors"] = interceptors
        if self._is_plain:
            name = "secure_channel" if "credentials" in arguments else "insecure_channel"
            options = {
                "grpc.default_authority": "stock",
                "grpc.initial_reconnect_backoff_ms": 100,
                "grpc.enable_http_proxy": 0,
            }
            self.channel = getattr(self.module, name)(
                f"ipv4:127.0.0.1:{self._port}", options=[*options.items()], **arguments
            )
        else:
            make = async_channel if self.is_async else channel
            self.channel = make(self._peer, "stock", **arguments)
        if not self.is_async:
            self.channel = grpc.intercept_channel(self.channel, *interceptors)
        self.stub = Stub(self.channel)

    def connect(self, **arguments):
        self.serve()
        self.open(**arguments)

    def start(self, request="tea", **arguments):
        return self.stub.start(self.kind, request, **arguments)

    def start_expiring(self, timeout, **arguments):
        """Start a call that gets no response."""
        if self.is_async and self.kind.startswith("stream"):
            # grpcio cancels a call whose deadline passes while it closes the stream of requests.
            return getattr(self.stub, self.kind)(timeout=timeout, **arguments)
        return self.start(f"hold {timeout}", timeout=timeout, **arguments)

    def start_writing(self, **arguments):
        return getattr(self.stub, self.kind)(timeout=LIMIT, **arguments)

    def use_mutable_messages(self):
        method = getattr(self.channel, self.kind)(f"/test.Echo/{self.kind}", bytes, bytes.decode)
        setattr(self.stub, self.kind, method)

    async def response(self, call):
        return await response_of(call, self.kind)

    async def call(self, request="tea", **arguments):
        return await self.response(self.start(request, **arguments))

    async def error(self, call):
        with pytest.raises(aio.AioRpcError if self.is_async else grpc.RpcError) as raised:
            await self.response(call)
        return raised.value

    async def held_call(self):
        call = self.start("hold")
        await until(lambda: "hold" in self.server.requests)
        return call

    def grpc_class(self, suffix):
        return getattr(self.module, self.kind.title().replace("_", "") + suffix)

    def interceptor(self, intercept):
        """`intercept` gets the continuation, the details and the request."""
        methods = {f"intercept_{self.kind}": staticmethod(intercept)}
        return type("Interceptor", (self.grpc_class("ClientInterceptor"),), methods)()


async def value(result):
    return await result if inspect.isawaitable(result) else result


async def until(condition):
    async with asyncio.timeout(LIMIT):
        while not condition():  # noqa: ASYNC110 - other threads fulfill it
            await asyncio.sleep(0.002)


@program()
async def success(world):
    world.connect()
    assert isinstance(world.channel, world.module.Channel)
    assert isinstance(getattr(world.stub, world.kind), world.grpc_class("MultiCallable"))
    call, ended = world.start("metadata", metadata=[("who", "ann")]), []
    call.add_done_callback(ended.append)
    assert await world.response(call) == "ann"
    assert await value(call.code()) is StatusCode.OK
    assert list(await value(call.trailing_metadata())) == [("server", "a")]
    await until(lambda: ended == [call])


@program(["sync"], ["unary_unary", "stream_unary"])
async def blocking_calls(world):
    def request():
        return "tea" if world.kind == "unary_unary" else iter(["tea"])

    world.connect()
    method = getattr(world.stub, world.kind)
    keyword = "request" if world.kind == "unary_unary" else "request_iterator"
    assert method(**{keyword: request()}) == "a:tea"
    response, call = method.with_call(request(), LIMIT, None, None, True, None)
    assert (response, call.code()) == ("a:tea", StatusCode.OK)


@program(["sync"], ["stream_stream"])
async def dialog(world):
    world.connect()
    requests = queue.SimpleQueue()
    call = world.stub.stream_stream(iter(requests.get, None), timeout=LIMIT)
    for text in "xy":
        requests.put(text)
        assert next(call) == f"a:{text}"
    requests.put(None)
    assert list(call) == []


@program(["aio"], ["stream_stream"])
async def reads_and_writes(world):
    world.connect()
    call = world.stub.stream_stream(timeout=LIMIT)
    await call.wait_for_connection()
    for text in "xy":
        await call.write(text)
        assert await call.read() == f"a:{text}"
    await call.done_writing()
    assert await call.read() is aio.EOF


def reusing(message, text):
    """Yield the same message for each letter."""
    for letter in text:
        message[:] = letter.encode()
        yield message


@program(["aio"], UPLOADS)
async def writes_of_a_reused_message(world):
    world.open()
    world.use_mutable_messages()
    asyncio.get_running_loop().call_later(0.02, world.serve)  # the first call waits for it
    for reused in bytearray(1), bytearray(1), memoryview(bytearray(1)):  # a view has no copy
        call = world.start_writing(wait_for_ready=True)
        for message in reusing(reused, "01234567"):
            await call.write(message)
        reused[:] = b"x"
        await call.done_writing()
        assert (await world.response(call)).replace("a:", "") == "01234567"


@program(["aio"], UPLOADS)
async def a_message_changes_during_its_write(world):
    world.connect()
    world.use_mutable_messages()
    call, message = world.start_writing(), bytearray(b"0")
    await call.write(message)
    asyncio.get_running_loop().call_soon(message.extend, b"x")
    await call.write(message)
    await call.done_writing()
    assert await world.response(call) == "a:0a:0"


@program(kinds=UPLOADS)
async def an_iterator_that_reuses_its_message(world):
    async def asynchronous(messages):
        for message in messages:
            yield message

    world.connect()
    world.use_mutable_messages()
    method = getattr(world.stub, world.kind)
    for wrap in [iter, asynchronous] if world.is_async else [iter]:
        messages = wrap(reusing(bytearray(1), "01234567"))
        call = getattr(method, "future", method)(messages, timeout=LIMIT)
        assert (await world.response(call)).replace("a:", "") == "01234567"


@program(kinds=["unary_unary", "unary_stream"])
async def a_request_changes_after_its_call_has_started(world):
    world.connect()
    world.use_mutable_messages()
    calls = []
    for message in reusing(bytearray(1), "012"):
        calls.append(world.start(message, wait_for_ready=True))
        await asyncio.sleep(0)
    assert [await world.response(call) for call in calls] == ["a:0", "a:1", "a:2"]


@program(["aio"], UPLOADS)
async def an_interceptor_sees_each_write(world):
    async def intercept(continuation, details, requests):
        return await continuation(details, (request.upper() async for request in requests))

    world.connect(interceptors=[world.interceptor(intercept)])
    call = world.start_writing()
    await call.write("tea")
    await call.done_writing()
    assert await world.response(call) == "a:TEA"


@program(["aio"], UPLOADS)
async def a_write_after_the_last(world):
    world.connect()
    call, ended = world.start_writing(), []
    call.add_done_callback(ended.append)
    assert isinstance(call, world.grpc_class("Call"))
    await call.write("x")
    closing = asyncio.create_task(call.done_writing())
    with pytest.raises(asyncio.InvalidStateError):
        await asyncio.create_task(call.write("y"))
    await closing
    await call.done_writing()
    assert await world.response(call) == "a:x"
    await until(lambda: ended == [call])


@program(["aio"], UPLOADS)
async def a_write_to_a_server_that_has_stopped(world):
    world.serve()
    await asyncio.to_thread(world.server.stop)
    world.open()
    call = world.start_writing()
    with pytest.raises(aio.AioRpcError) as raised:
        await call.write("x")
    assert raised.value.code() is await call.code() is StatusCode.UNAVAILABLE


@program(["aio"], UPLOADS)
async def a_write_after_a_cancelled_one(world):
    world.connect()
    call = world.start_writing()
    await call.write("hold")
    with pytest.raises(TimeoutError):  # noqa: PT012 - flow control decides which write blocks
        for _ in range(100):
            await asyncio.wait_for(call.write("x" * 1_000_000), 0.05)
    assert call.cancelled()
    with pytest.raises(asyncio.InvalidStateError) as raised:
        await call.write("y")
    assert not isinstance(raised.value, grpc.RpcError)


@program(["aio"], DOWNLOADS)
async def a_read_after_a_failure(world):
    world.connect()
    for first_read in lambda call: call.read(), world.response:
        call = world.start("fail NOT_FOUND")
        for read in first_read, type(call).read, type(call).read:
            with pytest.raises(aio.AioRpcError, match="NOT_FOUND"):
                await read(call)


@program(["aio"], DOWNLOADS)
async def a_read_after_a_cancelled_one(world):
    world.connect()
    call = await world.held_call()
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(call.read(), 0.01)
    with pytest.raises(asyncio.CancelledError):
        await call.read()


@program()
async def error_statuses(world):
    world.connect()
    for status in "NOT_FOUND", "UNAVAILABLE":
        error = await world.error(world.start(f"fail {status}"))
        assert (error.code().name, error.details()) == (status, "as requested")
        assert list(error.trailing_metadata()) == [("server", "a")]
    assert len(world.server.requests) == 2


@program()
async def no_server(world):
    world.open()
    call, ended = world.start(), []
    error = await world.error(call)
    assert error.code() is await value(call.code()) is StatusCode.UNAVAILABLE
    assert "UNAVAILABLE" in str(error)
    assert error.debug_error_string()
    assert [*error.initial_metadata(), *error.trailing_metadata()] == []
    assert (call.done(), call.cancel(), call.cancelled()) == (True, False, False)
    call.add_done_callback(ended.append)
    assert ended == [call]
    if not world.is_async:
        assert call.exception() is error
        assert call.traceback() is not None
        assert not any([call.is_active(), call.running()])


@program(["sync"], ["stream_unary", "stream_stream"])
async def no_server_for_endless_or_silent_requests(world):
    world.open()
    method, endless, silent = getattr(world.stub, world.kind), count(), queue.SimpleQueue()
    for requests in map(str, endless), iter(silent.get, None):
        with pytest.raises(grpc.RpcError, match="UNAVAILABLE"):
            next(method(requests))
    silent.put(None)
    assert next(endless) < 100


@program()
async def deadlines(world):
    world.connect()
    assert 100 - LIMIT < float(await world.call("deadline", timeout=100)) <= 101
    assert float(await world.call("deadline", timeout=None)) > 1e6
    for timeout in 0.02, 0, -1:
        error = await world.error(world.start_expiring(timeout))
        assert error.code() is StatusCode.DEADLINE_EXCEEDED


@program()
async def waiting_in_vain(world):
    world.open()
    error = await world.error(world.start_expiring(0.02, wait_for_ready=True))
    assert error.code() is StatusCode.DEADLINE_EXCEEDED


@program()
async def cancellation(world):
    world.connect()
    call = await world.held_call()
    assert call.cancel()
    assert call.cancelled()
    assert await value(call.code()) is StatusCode.CANCELLED
    await until(lambda: world.server.cancelled)
    assert await world.call() == "a:tea"


@program(["aio"])
async def cancellation_of_a_waiting_task(world):
    world.open()
    call = world.start(wait_for_ready=True)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(world.response(call), 0.02)
    assert call.cancelled()


@program(["sync"], ["unary_unary", "unary_stream"])
async def a_dropped_call_is_cancelled(world):
    world.connect()
    await world.held_call()
    await until(lambda: world.server.cancelled)


@program(["aio"], ["unary_unary"])
async def a_dropped_call_goes_on(world):
    world.connect()
    world.start()
    await until(lambda: world.server.requests)


@program()
async def a_call_outlives_its_dropped_channel(world):
    world.connect()
    call = await world.held_call()
    kept = world.stub if world.is_async else None  # grpc.aio asks for that
    world.open()
    gc.collect()
    world.server.release("hold")
    assert await world.response(call) == "a:hold"
    del kept


@program()
async def interceptors(world):
    def intercept(continuation, details, request):
        path = f"/test.Echo/{world.kind}"
        changes = {"method": path, "metadata": [("who", "bob")]}
        if world.is_async:
            changes = {"method": path.encode(), "metadata": aio.Metadata(("who", "bob"))}
        return continuation(details._replace(**changes), request)

    world.connect(interceptors=[world.interceptor(intercept)])
    misnamed = getattr(world.channel, world.kind)("/old.Name/Old", str.encode, bytes.decode)
    setattr(world.stub, world.kind, misnamed)
    assert await world.call("metadata") == "bob"


@program()
async def interceptors_without_a_server(world):
    codes = []

    def intercept(continuation, details, request):
        codes.append((call := continuation(details, request)).code())
        return call

    async def intercept_async(continuation, details, request):
        codes.append(await (call := await continuation(details, request)).code())
        return call

    world.open(interceptors=[world.interceptor(intercept_async if world.is_async else intercept)])
    assert [(await world.error(world.start())).code()] == codes == [StatusCode.UNAVAILABLE]


@program(["aio"], ["unary_unary"])
async def an_interceptor_that_retries(world):
    async def intercept(continuation, details, request):
        assert await (await continuation(details, request)).code() is StatusCode.UNAVAILABLE
        world.serve()
        return await continuation(details._replace(wait_for_ready=True), request)

    world.open(interceptors=[world.interceptor(intercept)])
    assert await world.call() == "a:tea"


@program(["sync"], ["unary_unary"])
async def readiness(world):
    world.open()
    states = []
    world.channel.subscribe(lambda _: 1 / 0)
    world.channel.subscribe(states.append)
    await until(lambda: states == [State.IDLE])
    ready = grpc.channel_ready_future(world.channel)
    await until(lambda: states[-1] is State.TRANSIENT_FAILURE)
    assert not ready.done()
    world.serve()
    ready.result(LIMIT)
    await until(lambda: states[-1] is State.READY)


@program(["aio"], ["unary_unary"])
async def async_readiness(world):
    world.open()
    assert world.channel.get_state() is State.IDLE
    ready = asyncio.create_task(world.channel.channel_ready())
    await until(lambda: world.channel.get_state() is State.TRANSIENT_FAILURE)
    assert not ready.done()
    world.serve()
    await ready
    assert world.channel.get_state() is State.READY
    await asyncio.to_thread(world.server.stop)
    await world.channel.wait_for_state_change(State.READY)
    await world.channel.close()
    assert world.channel.get_state() is State.SHUTDOWN
    with pytest.raises(aio.UsageError):
        await world.channel.channel_ready()


@program()
async def tls_and_call_credentials(world):
    pem = identity("stock").pem
    world.serve(credentials=grpc.ssl_server_credentials([(pem, pem)]))
    world.open(credentials=grpc.ssl_channel_credentials(pem))
    signed = grpc.metadata_call_credentials(lambda _, reply: reply([("who", "cyd")], None))
    assert await world.call("metadata", credentials=signed) == "cyd"


@program(kinds=["unary_unary"])
async def compression(world):
    world.serve(options=[("grpc.compression_enabled_algorithms_bitset", 1)])
    world.open(compression=grpc.Compression.Gzip)
    assert "gzip" in (await world.error(world.start("x" * 999))).details()
    deflated = world.start("x" * 999, compression=grpc.Compression.Deflate)
    assert "deflate" in (await world.error(deflated)).details()


@program()
async def closing(world):
    world.connect()
    if world.is_async:
        async with world.channel:
            call = await world.held_call()
    else:
        with world.channel:
            call = await world.held_call()
    with pytest.raises(aio.UsageError if world.is_async else ValueError, match="closed"):
        world.start()
    # Older versions of grpc.aio leave streams running.
    if not world.is_async or world.kind.endswith("unary"):
        assert await value(call.code()) is StatusCode.CANCELLED
        await until(lambda: world.server.cancelled)


@program(["aio"], ["unary_unary"])
async def closing_with_grace(world):
    world.connect()
    call = world.start()
    await world.channel.close(LIMIT)
    assert await call == "a:tea"


@contextmanager
def traced(world):
    """Yield a function that returns the finished spans."""
    instrumentation = pytest.importorskip("opentelemetry.instrumentation.grpc")
    from opentelemetry import trace
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    name = "GrpcAioInstrumentorClient" if world.is_async else "GrpcInstrumentorClient"
    instrumentor = getattr(instrumentation, name)()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(trace, "get_tracer_provider", lambda: provider)  # one ignores the argument
        instrumentor.instrument()
        try:
            yield exporter.get_finished_spans
        finally:
            instrumentor.uninstrument()


@program()
async def one_span_for_each_call(world):
    with traced(world) as spans:
        world.open()
        await world.error(world.start())
        world.serve()
        assert await world.call(wait_for_ready=True) == "a:tea"
        await until(lambda: len(spans()) >= 2)
        await value(world.channel.close())
        assert [span.name for span in spans()] == [f"/test.Echo/{world.kind}"] * 2


@pytest.fixture
def run(peer, register):
    def run(program, api, kind, is_plain=False):
        async def main():
            world = World(peer, start, is_plain, api, kind)
            try:
                await asyncio.wait_for(program(world), 2 * LIMIT)
            finally:
                if hasattr(world, "channel"):
                    await value(world.channel.close())

        with grpc_services() as start:
            asyncio.run(main())

    return run


@pytest.mark.parametrize("is_plain", [True, False], ids=["plain", "by-name"])
@pytest.mark.parametrize(("program", "api", "kind"), PROGRAMS)
def test_a_program_works_on_both_channels(run, program, api, kind, is_plain):
    run(program, api, kind, is_plain)


@pytest.mark.parametrize("api", ["sync", "aio"])
def test_tracing_may_begin_later_and_a_change_spares_a_traced_stream(run, api, peer):
    async def program(world):
        world.connect()
        with traced(world) as spans:
            stream = world.start()  # the blocking one starts when it is read
            assert await world.call() == "a:tea"
            peer.register("stock", address="127.0.0.1", port=free_port())
            assert await world.call() == await world.response(stream) == "a:tea"
            assert len(spans()) == 3

    run(program, api, "unary_stream")


def test_async_calls_differ_as_intercepted_ones_do(run):
    async def program(world):
        world.open()
        call = world.stub.stream_stream()
        with pytest.raises(NotImplementedError):
            call.time_remaining()
        with pytest.raises(asyncio.InvalidStateError):
            await call.write("tea")
        assert await call.code() is StatusCode.UNAVAILABLE

    run(program, "aio", "stream_stream")


@pytest.mark.parametrize("kind", UPLOADS)
@pytest.mark.parametrize("code", ["UNAVAILABLE", "DEADLINE_EXCEEDED", "NOT_FOUND", "CANCELLED"])
def test_a_failed_write_has_the_status_and_both_classes_of_a_plain_one(run, kind, code):
    async def program(world):
        if code == "UNAVAILABLE":
            world.open()
            call = world.start_writing()
        elif code == "DEADLINE_EXCEEDED":
            world.open()
            call = world.start_expiring(0.01, wait_for_ready=True)
        else:
            world.connect()
            call = world.start_writing()
            await call.write(f"fail {code}")
            await call.code()
        for _ in range(2):
            with pytest.raises(aio.AioRpcError) as raised:
                await call.write("x")
            error = raised.value
            assert isinstance(error, asyncio.InvalidStateError)
            assert (error.code().name, error.details()) == (code, await call.details())
            assert error.trailing_metadata() == await call.trailing_metadata()

    run(program, "aio", kind)


@pytest.mark.parametrize("kind", UPLOADS)
def test_tasks_may_write_at_once_unlike_on_a_plain_channel(run, kind):
    async def program(world):
        world.connect()
        call = world.start_writing()
        await asyncio.gather(*map(call.write, "012"), call.done_writing())
        assert await world.response(call) == "a:0a:1a:2"

    run(program, "aio", kind)
