"""Applications that were not written for Gossamer; with `MESH_SEED`, each gets two helpers.

They append what happens to them to `events.txt`, which `test_with_and_without.py` compares.
"""

import asyncio
import atexit
import os
import signal
import threading
from contextlib import asynccontextmanager
from pathlib import Path

HAS_HELPER = "MESH_SEED" in os.environ
FIELDS = {"port": int(os.environ["PORT"]), "linger": 1}
urlpatterns = []


def config():
    if "ATTACH" in os.environ:
        from gossamer.client import attach

        return attach(os.environ["ATTACH"])
    from gossamer import PeerConfig

    return PeerConfig(bind="127.0.0.1:0", join=[os.environ["MESH_SEED"]])


def record(event):
    with Path("events.txt").open("a") as file:
        file.write(f"{os.getpid()} {event}\n")


def peer_threads():
    return [thread for thread in threading.enumerate() if "watch" in thread.name]


def record_threads():
    """Record the threads of running peers, and those that would keep the process alive."""
    for thread in threading.enumerate():
        is_pooled = thread.name.startswith(("asyncio_", "uvloop_", "AnyIO", "ThreadPool"))
        if thread in peer_threads() or not (thread.daemon or is_pooled):
            record(f"thread left: {thread.name}")


def add_signal_handler(name):
    def handle(number, frame):
        record(f"{name} signal handler")
        if callable(previous):
            previous(number, frame)
        else:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)

    if "NO_HANDLERS" not in os.environ:
        previous = signal.signal(signal.SIGTERM, handle)
        handle.__self__ = getattr(previous, "__self__", None)  # for sse-starlette


def create_fastapi():
    from fastapi import APIRouter, FastAPI, WebSocket
    from sse_starlette import EventSourceResponse

    live = None
    if HAS_HELPER:
        from gossamer.contrib.asgi import lifespan

        live = lifespan(config(), "orders", inner=lifespan(config(), "admin", **FIELDS), **FIELDS)
    app = FastAPI(lifespan=live, on_shutdown=[lambda: record("shutdown")])

    @app.on_event("startup")
    async def open_database():
        app.state.database = "open"
        record("startup")
        add_signal_handler("early")

    @asynccontextmanager
    async def router_lifespan(_):
        add_signal_handler("late")
        record("loaded")
        yield
        record("router shutdown")

    async def ticks():
        while True:
            yield "tick"
            await asyncio.sleep(0.1)

    @app.websocket("/echo")
    async def echo(socket: WebSocket):
        await socket.accept()
        await socket.send_text(await socket.receive_text())
        await socket.receive()

    app.get("/")(lambda: app.state.database)
    app.get("/error")(lambda: 1 / 0)
    app.get("/events")(lambda: EventSourceResponse(ticks()))
    app.include_router(APIRouter(lifespan=router_lifespan))

    # uvicorn exits without `atexit`.
    async def observed(scope, receive, send):
        async def send_observed(message):
            if message["type"] == "lifespan.shutdown.complete":
                record_threads()
            await send(message)

        await app(scope, receive, send_observed)

    return observed


def flask_factory():
    from flask import Flask, Response
    from flask_sock import Sock

    app = Flask(__name__)
    if HAS_HELPER:
        from gossamer.contrib.flask import register

        peer = register(app, config(), "orders", **FIELDS)
        register(app, peer, "admin", **FIELDS)

    @Sock(app).route("/echo")
    def echo(socket):
        socket.send(socket.receive())
        socket.receive()

    app.add_url_rule("/", "index", lambda: "open")
    app.add_url_rule("/error", "error", lambda: 1 / 0)
    app.add_url_rule("/events", "events", lambda: Response(iter(["data: tick\n\n"])))
    return app


def create_flask():
    atexit.register(record_threads)
    add_signal_handler("early")
    flask_factory()
    peers = len(peer_threads())
    app = flask_factory()
    record(f"peers of a second application: {len(peer_threads()) - peers}")
    add_signal_handler("late")
    record("loaded")
    return app


def create_django(interface="wsgi"):
    from django.conf import settings
    from django.core.asgi import get_asgi_application
    from django.core.wsgi import get_wsgi_application
    from django.http import HttpResponse, StreamingHttpResponse
    from django.urls import path

    atexit.register(record_threads)
    add_signal_handler("early")
    settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="x")
    urlpatterns[:] = [
        path("", lambda _: HttpResponse("open")),
        path("error", lambda _: 1 / 0),
        path("events", lambda _: StreamingHttpResponse(["data: tick\n\n"])),
    ]
    app = get_wsgi_application() if interface == "wsgi" else get_asgi_application()
    if HAS_HELPER:
        from gossamer.contrib.django import peer, register

        app = register(app, config(), "orders", **FIELDS)
        app = register(app, peer, "admin", **FIELDS)
    add_signal_handler("late")
    record("loaded")
    return app


def create_django_asgi():
    return create_django("asgi")
