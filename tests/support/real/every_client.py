"""Calls a service in every way that chooses by name; tests and their programs import it."""

import asyncio
import ssl
from contextlib import closing
from importlib import import_module

import aiohttp

from gossamer.balance import Balancer
from gossamer.contrib.aiohttp import connector
from gossamer.contrib.requests import session
from real.grpc_services import Caller

# Loading the usual certificates would take longer than the calls.
_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def _httpx(name, peer, **options):
    library, ours = import_module(name), import_module(f"gossamer.contrib.{name}")
    inner = library.HTTPTransport(verify=_TLS)
    with library.Client(transport=ours.transport(peer, inner=inner, **options)) as client:
        return client.get("http://pay/", timeout=60).text


async def _async_httpx(name, peer, **options):
    library, ours = import_module(name), import_module(f"gossamer.contrib.{name}")
    transport = ours.async_transport(peer, inner=library.AsyncHTTPTransport(verify=_TLS), **options)
    async with library.AsyncClient(transport=transport) as client:
        return (await client.get("http://pay/", timeout=60)).text


async def _aiohttp(peer, **options):
    async with aiohttp.ClientSession(connector=connector(peer, **options)) as client:
        return await (await client.get("http://pay/")).text()


def _requests(peer, **options):
    with session(peer, **options) as client:
        return client.get("http://pay/", timeout=60).text


def _grpc(api, peer, **options):
    with closing(Caller(api, peer, "pay", port="grpc", **options)) as caller:
        return caller.call()[0]


def _balancer(peer, **options):
    with Balancer(peer, "pay", **options).call() as instance:
        return instance.id


CLIENTS = {
    "httpx": lambda peer, **options: _httpx("httpx", peer, **options),
    "httpx2": lambda peer, **options: _httpx("httpx2", peer, **options),
    "async httpx": lambda peer, **options: asyncio.run(_async_httpx("httpx", peer, **options)),
    "async httpx2": lambda peer, **options: asyncio.run(_async_httpx("httpx2", peer, **options)),
    "aiohttp": lambda peer, **options: asyncio.run(_aiohttp(peer, **options)),
    "requests": _requests,
    "grpc": lambda peer, **options: _grpc("sync", peer, **options),
    "grpc.aio": lambda peer, **options: _grpc("aio", peer, **options),
    "Balancer": _balancer,
}


def reached(peer, **options):
    """Call `pay` with each client; return the one-letter names of the instances that responded."""
    return "".join(sorted({call(peer, **options) for call in CLIENTS.values()}))
