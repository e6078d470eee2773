"""Uses a blocking test mesh under freezegun: `python frozen_mesh.py before|after DATE [tick]`."""

import sys
import time
from contextlib import ExitStack

import httpx
import pytest
from fastapi import FastAPI
from freezegun import freeze_time

from gossamer import PeerConfig, WaitTimeout, run_in_thread
from gossamer.contrib.asgi import lifespan
from gossamer.contrib.httpx import transport
from gossamer.testing import memory_mesh

LIMIT = 60
order, date, *tick = sys.argv[1:]
app = FastAPI(lifespan=lifespan(PeerConfig.local(), "calendar", port=8000))


@app.get("/")
async def today():
    return time.strftime("%Y-%m-%d")


with ExitStack() as stack:
    freeze = freeze_time(date, tick=bool(tick))
    if order == "before":
        stack.enter_context(freeze)
    mesh = stack.enter_context(memory_mesh(2))
    if order == "after":
        stack.enter_context(freeze)

    mesh.peers[0].register("orders", port=1)
    assert not mesh.peers[1].wait_for("orders", timeout=LIMIT).degraded
    with pytest.raises(WaitTimeout):
        mesh.peers[1].wait_for("missing", timeout=0.1)
    with run_in_thread(PeerConfig(join=mesh.seeds), network=mesh.host()) as peer:
        assert peer.wait_for("orders", timeout=LIMIT)

    mesh.serve(1, app)
    with httpx.Client(transport=transport(mesh.peers[0])) as client:
        assert client.get("http://calendar/").json() == date
