"""The spans of OpenTelemetry's own instrumentations name the instance, and show retries."""

import asyncio
import subprocess
import sys
from contextlib import contextmanager

import pytest

pytest.importorskip("opentelemetry.sdk")

import aiohttp
import httpx
from opentelemetry.instrumentation.aiohttp_client import AioHttpClientInstrumentor
from opentelemetry.instrumentation.httpx import HTTPXClientInstrumentor
from opentelemetry.instrumentation.requests import RequestsInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from real.http_services import http_services
from real.needed import outside_ci
from real.ports import free_port

from gossamer.contrib.aiohttp import connector
from gossamer.contrib.httpx import async_transport, transport
from gossamer.contrib.requests import session

pytestmark = [pytest.mark.extras, pytest.mark.sockets, pytest.mark.long]

URL = "http://orders/path?q=1"
# The first attempt goes to the caller's zone, where the port is closed.
OPTIONS = {"zone": "near", "eject_after": 0, "slow_start": 0}


@contextmanager
def instrumented(instrumentor, provider):
    instrumentor.instrument(tracer_provider=provider)
    try:
        yield
    finally:
        instrumentor.uninstrument()


def with_httpx(peer, provider):
    with (
        instrumented(HTTPXClientInstrumentor(), provider),
        httpx.Client(transport=transport(peer, **OPTIONS)) as client,
    ):
        client.get(URL)


def with_async_httpx(peer, provider):
    async def call():
        async with httpx.AsyncClient(transport=async_transport(peer, **OPTIONS)) as client:
            await client.get(URL)

    with instrumented(HTTPXClientInstrumentor(), provider):
        asyncio.run(call())


def with_one_httpx_client(peer, provider):
    with httpx.Client(transport=transport(peer, **OPTIONS)) as client:
        HTTPXClientInstrumentor.instrument_client(client, tracer_provider=provider)
        client.get(URL)


def with_requests(peer, provider):
    with instrumented(RequestsInstrumentor(), provider), session(peer, **OPTIONS) as client:
        client.get(URL)


def with_aiohttp(peer, provider):
    async def call():
        async with (
            aiohttp.ClientSession(connector=connector(peer, **OPTIONS)) as client,
            client.get(URL) as response,
        ):
            await response.read()

    with instrumented(AioHttpClientInstrumentor(), provider):
        asyncio.run(call())


def named(attributes):
    names = ("gossamer.instance.id", "network.peer.address", "network.peer.port")
    return tuple(map(attributes.get, names))


@pytest.fixture
def tracing():
    exporter, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    return provider, exporter.get_finished_spans


@pytest.mark.usefixtures("register")
@pytest.mark.parametrize(
    "call", [with_httpx, with_async_httpx, with_one_httpx_client, with_requests, with_aiohttp]
)
def test_a_trace_names_the_instance_of_each_attempt(peer, tracing, call):
    (provider, finished_spans), closed_port = tracing, free_port()
    with http_services("good") as (service,):
        peer.register("orders", id="closed", port=closed_port, zone="near", weight=1000)
        peer.register("orders", id="good", port=service.port, zone="far")
        with provider.get_tracer("test").start_as_current_span("handler"):
            call(peer, provider)
    *earlier, last, handler = finished_spans()

    assert named(last.attributes) == ("good", "127.0.0.1", service.port)
    assert last.attributes["http.request.resend_count"] == 1
    assert (last.attributes.get("url.full") or last.attributes["http.url"]) == URL
    # A failed attempt has a span of its own, or an event in the shared one.
    (failure,) = earlier or last.events
    assert named(failure.attributes) == ("closed", "127.0.0.1", closed_port)
    assert (dict(handler.attributes), handler.events) == ({}, ())


@pytest.mark.usefixtures("register")
def test_a_client_that_is_not_instrumented_changes_no_span(peer, tracing):
    provider, finished_spans = tracing
    with http_services("good") as (service,), session(peer) as client:
        peer.register("orders", port=service.port)
        with provider.get_tracer("test").start_as_current_span("handler"):
            client.get(URL)
    assert [dict(span.attributes) for span in finished_spans()] == [{}]


@outside_ci
@pytest.mark.processes
def test_a_call_imports_nothing_of_opentelemetry():
    program = """
import sys, httpx
from gossamer.contrib.httpx import transport
from gossamer.testing import memory_mesh

with memory_mesh(1) as mesh:
    mesh.serve(0, lambda _, start: start("200 OK", []) and [], "orders")
    httpx.Client(transport=transport(mesh.peers[0])).get("http://orders/").raise_for_status()
assert "opentelemetry" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=120)
