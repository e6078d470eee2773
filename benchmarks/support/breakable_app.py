"""The servers of `gray_failures` whose application breaks; they have helpers, and no checks.

`wsgi()` and `asgi()` are their factories. The variable `BREAKABLE` has the host's name, its
directory and a seed. The file `fault` in this directory says how the application behaves.
`/status` works whatever the fault, as a route that needs no database does.
"""

import json
import os
import time
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

from campaigns.gray_matrix import PORT, SERVICE

from gossamer import PeerConfig

NAME, _DIRECTORY, _SEED = json.loads(os.environ["BREAKABLE"])
_HANG = 600.0
_requests = count(1)


def _fault() -> str:
    with suppress(FileNotFoundError):
        return Path(_DIRECTORY, "fault").read_text()
    return ""


def _load() -> PeerConfig:
    """Do what a real application does at import; return the settings of its peer."""
    kind, _, seconds = _fault().partition(" ")
    if kind in {"slow-import", "failing-import"}:
        time.sleep(float(seconds))
    if kind == "failing-import":
        raise ImportError("this release is broken")
    Path(_DIRECTORY, f"{os.getpid()}.worker").touch()
    return PeerConfig(name=NAME, join=[_SEED])


def _respond() -> tuple[str | Iterator[str], int]:
    fault = _fault()
    if fault == "hang":
        time.sleep(_HANG)
    if fault == "broken-stream":
        return _broken_stream(), 200
    if fault == "mostly-500":
        return NAME, 500 if next(_requests) % 10 else 200
    return NAME, int(fault) if fault.isdigit() else 200


def _broken_stream() -> Iterator[str]:
    yield NAME
    raise RuntimeError("the database is gone")


def wsgi() -> Any:
    """Return a Flask application."""
    config = _load()
    from flask import Flask

    from gossamer.contrib.flask import register

    app = Flask(__name__)
    app.get("/")(_respond)
    app.get("/status")(lambda: NAME)
    register(app, config, SERVICE, port=PORT)
    return app


def asgi() -> Any:
    """Return a FastAPI application."""
    config = _load()
    from fastapi import FastAPI
    from fastapi.responses import PlainTextResponse, Response, StreamingResponse

    from gossamer.contrib.asgi import lifespan

    def respond() -> Response:
        body, status = _respond()
        return PlainTextResponse(body, status) if isinstance(body, str) else StreamingResponse(body)

    app = FastAPI(lifespan=lifespan(config, SERVICE, port=PORT))
    app.get("/")(respond)
    app.get("/status")(lambda: NAME)
    return app
