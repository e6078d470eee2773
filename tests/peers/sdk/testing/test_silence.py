"""Calls in a test mesh have the limits of silence that real sockets have."""

import ssl
from contextlib import asynccontextmanager

import httpx
import pytest
import trio

from gossamer.contrib.httpx import async_transport
from gossamer.testing import memory_mesh

pytestmark = pytest.mark.long


async def app(scope, receive, send):
    """Wait for the seconds in the query: at `/stream` after the head, and else before it."""
    assert scope["type"] == "http"
    delay = float(scope["query_string"] or 0)
    is_stream = scope["path"] == "/stream"
    await trio.sleep(0 if is_stream else delay)
    await send({"type": "http.response.start", "status": 200})
    await trio.sleep(delay if is_stream else 0)
    await send({"type": "http.response.body"})


@asynccontextmanager
async def mesh_and_client():
    """The client prefers the instance at peer 1, to which it has an idle connection."""
    async with memory_mesh(3, seed=1) as mesh:
        await mesh.serve(1, app, "orders", zone="near")
        await mesh.serve(2, app, "orders", zone="far")
        await mesh.agreed()
        inner = httpx.AsyncHTTPTransport(verify=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        by_name = async_transport(mesh.peers[0], inner=inner, zone="near")
        async with httpx.AsyncClient(transport=by_name, base_url="http://orders") as client:
            await client.get("/")
            yield mesh, client


@pytest.mark.parametrize(
    ("method", "path", "read_timeout", "outage", "outcome", "seconds"),
    [
        ("GET", "/?1", None, 99, "far", 6),
        ("GET", "/?1", 5, 99, "far", 5),
        ("POST", "/?1", None, 99, httpx.ReadError, 30),
        ("GET", "/stream?1", None, 99, httpx.ReadError, 30),
        ("POST", "/?1", 35, 99, httpx.ReadTimeout, 35),
        ("POST", "/?12", None, 10, "near", 12),
        ("GET", "/?35", None, 0, "near", 35),
    ],
)
async def test_a_cut_during_a_call(
    autojump_clock, method, path, read_timeout, outage, outcome, seconds
):
    async def cut():
        await trio.sleep(0.5)
        mesh.cut([1])
        await trio.sleep(outage)
        mesh.heal()

    async with mesh_and_client() as (mesh, client), trio.open_nursery() as nursery:
        nursery.start_soon(cut)
        began = trio.current_time()
        try:
            response = await client.request(method, path, timeout=read_timeout)
            result = response.extensions["instance"].zone
        except httpx.TransportError as error:
            result = type(error)
        elapsed = trio.current_time() - began
        nursery.cancel_scope.cancel()

    assert (result, elapsed) == (outcome, pytest.approx(seconds, abs=0.3))


async def test_a_paused_instance_is_not_silent(autojump_clock):
    async with mesh_and_client() as (mesh, client):
        with mesh.pause(1), pytest.raises(httpx.ReadTimeout):
            await client.get("/", timeout=12)
