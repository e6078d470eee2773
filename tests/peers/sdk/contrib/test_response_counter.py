"""Which requests count as successful, failed or stuck."""

import asyncio
import io
from collections import Counter
from contextlib import suppress
from wsgiref.util import FileWrapper

import pytest

from gossamer import BadInput
from gossamer.peers.model.failing import Counts, Outcome
from gossamer.peers.sdk.contrib.options import read_options
from gossamer.peers.sdk.contrib.response_counter import ResponseCounter


def make_counter(**given):
    usual = {"linger": None, "mark_failing": True, "is_failure": None, "ignore_paths": ()}
    return ResponseCounter(read_options(10, **usual | given))


def results(counter, now=0):
    return [outcome.result for outcome in counter.take(now).outcomes]


class Pause:
    def __await__(self):
        yield


class Call:
    """An ASGI request, whose handler waits before and after the start of its response."""

    disconnected = False

    def __init__(self, counter, target, kind="http", **headers):
        async def application(scope, receive, send):
            await Pause()
            await send({"type": "http.response.start", "status": self.status})
            await Pause()

        path, _, query = target.partition("?")
        pairs = [(name.replace("_", "-").encode(), text.encode()) for name, text in headers.items()]
        scope = {"type": kind, "method": "GET", "path": path, "query_string": query.encode()}
        scope |= {"headers": pairs, "client": ("10.0.0.1", 5000)}
        self._steps = counter.wrap_asgi(application)(scope, self.receive, self.send)
        self._steps.send(None)

    async def receive(self):
        """The counter finds `disconnected` through this method, as with uvicorn."""

    async def send(self, message):
        """Discard the message."""

    def respond(self, status):
        self.status = status
        self._steps.send(None)
        return self


@pytest.mark.parametrize(
    ("status", "target", "headers", "options", "expected"),
    [
        (200, "/", {}, {}, ["succeeded"]),
        (302, "/", {}, {}, ["succeeded"]),
        (404, "/", {}, {}, []),
        (500, "/", {}, {}, ["failed"]),
        (200, "/", {"user_agent": "gossamer"}, {}, []),
        (200, "/", {"user_agent": "kube-probe/1.30"}, {}, []),
        (200, "/healthz", {}, {}, []),
        (200, "/health/db", {}, {}, []),
        (200, "/api/v1/health/", {}, {}, []),
        (200, "/-/ready", {}, {}, []),
        (200, "/shop/health/42", {}, {}, ["succeeded"]),
        (200, "/healthy-food", {}, {}, ["succeeded"]),
        (500, "/admin/x", {}, {"ignore_paths": "/admin"}, []),
        (429, "/", {}, {"is_failure": lambda status: status == 429}, ["failed"]),
        (500, "/", {}, {"mark_failing": False}, []),
    ],
)
def test_responses_of_asgi_and_wsgi_count_alike(status, target, headers, options, expected):
    counter = make_counter(**options)
    Call(counter, target, **headers).respond(status)
    assert results(counter) == expected
    environ = {f"HTTP_{name.upper()}": text for name, text in headers.items()}
    application = counter.wrap_wsgi(lambda _, start: start(f"{status} X", []))
    application({"PATH_INFO": target, **environ}, lambda *_: None)
    assert results(counter) == expected


def test_a_preflight_is_no_success():
    counter = make_counter()
    application = counter.wrap_wsgi(lambda _, start: start("200 OK", []))
    application({"PATH_INFO": "/orders", "REQUEST_METHOD": "OPTIONS"}, lambda *_: None)
    assert counter.take(0) == Counts()


def test_an_exception_is_a_failure_of_the_caller_behind_the_gateway():
    counter = make_counter()
    environ = {"REMOTE_ADDR": "10.0.0.9", "HTTP_X_FORWARDED_FOR": "10.1.0.1, 10.0.0.8"}
    with pytest.raises(ZeroDivisionError):
        counter.wrap_wsgi(lambda *_: 1 / 0)(environ, None)
    assert counter.take(0) == Counts((Outcome("10.1.0.1", "failed"),))


@pytest.mark.parametrize(
    ("forwarded", "caller"),
    [
        ("127.0.0.1", "10.0.0.9"),
        ("::1", "10.0.0.9"),
        ("::ffff:127.0.0.1", "10.0.0.9"),
        ("127.0.0.1,10.0.0.8", "10.0.0.8"),
    ],
)
def test_a_caller_with_a_gateway_on_its_own_host_has_the_address_of_that_host(forwarded, caller):
    counter = make_counter()
    environ = {"REMOTE_ADDR": "10.0.0.9", "HTTP_X_FORWARDED_FOR": forwarded}
    with pytest.raises(ZeroDivisionError):
        counter.wrap_wsgi(lambda *_: 1 / 0)(environ, None)
    assert counter.take(0) == Counts((Outcome(caller, "failed"),))


START, CHUNK, END = (
    {"type": "http.response.start", "status": 200},
    {"type": "http.response.body", "more_body": True},
    {"type": "http.response.body"},
)


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ([START], ["succeeded", "broke"]),
        ([START, CHUNK], ["succeeded", "broke"]),
        ([START | {"status": 404}, CHUNK], ["failed"]),
        ([START | {"status": 500}, CHUNK], ["failed"]),
        pytest.param([START, CHUNK, END], ["succeeded"], id="a background task"),
        pytest.param([START, CHUNK, "refused"], ["succeeded"], id="send raises"),
        pytest.param([START, CHUNK, "receive"], ["succeeded"], id="a hang-up in the body"),
        pytest.param(["receive", START | {"status": 500}, END], [], id="a cancelled upload"),
    ],
)
async def test_an_exception_fails_an_asgi_response_that_a_caller_still_awaits(steps, expected):
    async def application(_, receive, send):
        for step in steps:
            await (receive() if step == "receive" else send(step if step != "refused" else gone))
        raise ZeroDivisionError

    async def receive():
        return {"type": "http.disconnect"}

    async def send(message):
        if message is gone:
            raise BrokenPipeError

    counter, gone = make_counter(), dict(CHUNK)
    with pytest.raises((ZeroDivisionError, BrokenPipeError)):
        await counter.wrap_asgi(application)({"type": "http"}, receive, send)
    assert results(counter) == expected


@pytest.mark.parametrize(
    ("chunks", "chunks_read", "expected"),
    [(0, 9, ["failed"]), (2, 9, ["succeeded", "broke"]), (2, 1, ["succeeded"])],
)
def test_an_exception_fails_a_wsgi_body_but_a_hang_up_does_not(chunks, chunks_read, expected):
    def application(_, start_response):
        try:
            if chunks:
                start_response("200 OK", [])
            yield from [b"x"] * chunks
            raise ZeroDivisionError
        finally:
            ended.append(True)

    counter, ended = make_counter(), []
    body = counter.wrap_wsgi(application)({}, lambda *_: None)
    with suppress(ZeroDivisionError):
        list(zip(range(chunks_read), body, strict=False))
    body.close()
    assert (results(counter), ended) == (expected, [True])


@pytest.mark.parametrize("body", [[b"x"], FileWrapper(io.BytesIO()), io.BytesIO()])
def test_servers_still_recognise_lists_and_files(body):
    application = make_counter().wrap_wsgi(lambda *_: body)
    assert application({"wsgi.file_wrapper": FileWrapper}, None) is body


def make_usual(counter, target):
    """Let a route succeed at once, and often enough for that time to count as usual."""
    for _ in range(5):
        Call(counter, target).respond(200)


def test_shares_stay_true_at_high_rates():
    counter = make_counter()
    make_usual(counter, "/")
    waiting = [Call(counter, "/") for _ in range(200)]
    counter.take(0)
    for number in range(600):
        Call(counter, "/").respond(200 if number % 3 else 500)
    assert Counter(results(counter, 1)) == {"succeeded": 32, "failed": 16, "stuck": 16}
    # A request fails once.
    waiting[0].respond(500)
    assert results(counter, 2) == []


def stuck_until(counter, start, end):
    return sum(results(counter, second).count("stuck") for second in range(start, end))


def test_a_request_is_stuck_once_if_its_route_is_usually_quick():
    counter = make_counter()
    make_usual(counter, "/orders/1")
    calls = [Call(counter, f"/orders/{number}") for number in range(3)]
    assert stuck_until(counter, 0, 2) == len(calls)
    assert stuck_until(counter, 2, 60) == 0


def test_streams_websockets_and_long_polls_are_not_stuck():
    counter = make_counter()
    for path in "/stream", "/socket", "/kv", "/poll":
        make_usual(counter, path)
    calls = [
        Call(counter, "/stream").respond(200),
        Call(counter, "/socket", "websocket"),
        Call(counter, "/kv?index=7&wait=30s"),
        Call(counter, "/kv", prefer="wait=30"),
        Call(counter, "/poll"),
        Call(counter, "/updates"),
    ]
    assert stuck_until(counter, 0, 30) == 0
    calls[-1].respond(200)
    make_usual(counter, "/updates")
    calls.append(Call(counter, "/updates"))
    assert stuck_until(counter, 30, 80) == 0
    assert stuck_until(counter, 80, 100) == 1


def test_a_request_of_a_new_route_is_stuck_when_its_caller_gives_up():
    counter = make_counter()
    call = Call(counter, "/")
    assert stuck_until(counter, 0, 5) == 0
    call.disconnected = True
    assert stuck_until(counter, 5, 7) == 1


@pytest.mark.parametrize("has_gone", [False, True])
@pytest.mark.parametrize("status", [200, 429])
@pytest.mark.parametrize("responses", range(1, 7))
def test_a_route_is_new_until_its_fifth_success(responses, status, has_gone):
    counter = make_counter()
    for number in range(responses):
        quick = Call(counter, "/")
        counter.take(number / 10)
        quick.respond(status)
    counter.take(responses / 10)
    slow = Call(counter, "/")
    slow.disconnected = has_gone
    assert stuck_until(counter, 1, 9) == (has_gone or (responses >= 5 and status == 200))


def test_an_impatient_caller_does_not_make_a_slow_new_route_stuck():
    counter = make_counter()
    first = Call(counter, "/")
    assert stuck_until(counter, 0, 8) == 0
    first.respond(200)
    second = Call(counter, "/")
    second.disconnected = True
    assert stuck_until(counter, 8, 24) == 0
    assert stuck_until(counter, 24, 30) == 1


@pytest.mark.parametrize("has_gone", [False, True])
def test_a_stuck_request_succeeds_only_if_its_caller_still_waits(has_gone):
    counter = make_counter()
    make_usual(counter, "/")
    call = Call(counter, "/")
    call.disconnected = has_gone
    assert stuck_until(counter, 0, 3) == 1
    call.respond(200)
    assert results(counter, 3) == ([] if has_gone else ["succeeded"])


def test_a_handler_that_blocks_the_loop_blocks_the_worker():
    async def main():
        counter.watch_loop()
        make_usual(counter, "/")
        call = Call(counter, "/")
        blocked = []
        for second in range(4):
            blocked.append(counter.take(second).is_blocked)
            await asyncio.sleep(0)
        assert not any(blocked)
        assert [counter.take(second).is_blocked for second in (4, 5)] == [False, True]
        call.respond(200)

    counter = make_counter()
    asyncio.run(main())


@pytest.mark.parametrize(
    "wrong", [{"linger": -1}, {"mark_failing": "no"}, {"is_failure": 500}, {"ignore_paths": ["x"]}]
)
def test_a_wrong_option_is_refused(wrong):
    with pytest.raises(BadInput) as refused:
        make_counter(**wrong)
    assert {refused.value.field} == wrong.keys()


def test_a_websocket_under_wsgi_does_not_count():
    def end_as_flask_sock(environ, start_response):
        raise StopIteration

    counter = make_counter()
    with pytest.raises(StopIteration):
        counter.wrap_wsgi(end_as_flask_sock)({"HTTP_UPGRADE": "WebSocket"}, None)
    assert results(counter) == []
