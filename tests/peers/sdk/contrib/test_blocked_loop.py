"""Under real uvicorn, a handler that blocks the event loop is noticed each time."""

import socket
import ssl
import threading
from contextlib import contextmanager

import pytest

pytest.importorskip("uvicorn")

import uvicorn
from real.processes import eventually
from samples.certificates import certificate_for

from gossamer.peers.sdk.contrib.options import HelperOptions
from gossamer.peers.sdk.contrib.response_counter import ResponseCounter

pytestmark = [pytest.mark.extras, pytest.mark.sockets, pytest.mark.long]

LIMIT = 30


@contextmanager
def serving(application, **settings):
    config = uvicorn.Config(application, lifespan="off", log_config=None, ws="none", **settings)
    server = uvicorn.Server(config)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=server.run, args=[[listener]])
        thread.start()
        try:
            yield listener.getsockname()
        finally:
            server.should_exit = True
            thread.join()


@pytest.mark.parametrize("has_tls", [False, True])
@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_a_hang_whose_caller_has_left_is_no_usual_time(loop, has_tls, tmp_path):
    counter = ResponseCounter(HelperOptions(grace=1))
    began, released, ended = (threading.Semaphore(0) for _ in range(3))

    async def application(_scope, _receive, send):
        began.release()
        released.acquire(timeout=LIMIT)
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body"})
        ended.release()

    def call(address):
        caller = socket.create_connection(address, LIMIT)
        if has_tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(certificate)
            caller = context.wrap_socket(caller, server_hostname="127.0.0.1")
        caller.sendall(b"GET / HTTP/1.1\r\nHost: shop\r\n\r\n")
        assert began.acquire(timeout=LIMIT)
        return caller

    def is_stuck_at(now):
        return any(outcome.result == "stuck" for outcome in counter.take(now).outcomes)

    certificate = certificate_for("127.0.0.1", tmp_path) if has_tls else None
    with serving(counter.wrap_asgi(application), loop=loop, ssl_certfile=certificate) as address:
        for start in (0, 100, 200):
            with call(address):
                assert not is_stuck_at(start)
                assert not is_stuck_at(start + 2), "its caller still waits at a new route"
            try:
                eventually(lambda start=start: is_stuck_at(start + 3), 5)
            finally:
                released.release()
            assert ended.acquire(timeout=LIMIT)
            counter.take(start + 20)
