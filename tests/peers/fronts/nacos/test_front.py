"""The whole front with its two ports, on real sockets."""

import json
from contextlib import asynccontextmanager
from http.client import HTTPConnection

import pytest

pytest.importorskip("grpc")

import trio
from real.grpc_clients import ask, connected, in_thread
from real.ports import free_port
from vendors.nacos_grpc import decode, encode

from gossamer.peers import ConfigError, PeerConfig, open_peer

pytestmark = [pytest.mark.sockets, pytest.mark.extras]


@asynccontextmanager
async def serving(at: str):
    config = PeerConfig(name="p1", bind="127.0.0.1:0", nacos=at)
    async with open_peer(config) as peer:
        yield peer, peer.addresses["nacos"][0][1]
        peer.abort()


def read(port: int, path: str) -> object:
    client = HTTPConnection("127.0.0.1", port, timeout=10)
    client.request("GET", path)
    answer = client.getresponse()
    found = answer.read()
    client.close()
    return json.loads(found)


async def test_grpc_is_1000_ports_above_http() -> None:
    """Clients are told the port of HTTP alone."""
    async with serving("127.0.0.1:0") as (peer, port):
        path = "/nacos/v1/ns/instance/list?serviceName=web"
        assert (await in_thread(read, port, path))["hosts"] == []
        with connected(port + 1000) as channel:
            message = encode("ServerCheckRequest", b"{}", {})
            found = decode(await in_thread(ask, channel, "/Request/request", message))
            assert found.body["success"]
        counted = {each.statistic.key: each.value for each in peer.metrics()}
        assert counted["nacos_requests"] == counted["nacos_grpc_calls"] == 1


async def test_a_taken_port_for_grpc_is_named() -> None:
    port = free_port(also_above=1000) + 1000
    (taken,) = await trio.open_tcp_listeners(port, host="127.0.0.1")
    async with taken:
        with pytest.raises(ConfigError, match=f"also need 127.0.0.1:{port}, which .* in use"):
            async with serving(f"127.0.0.1:{port - 1000}"):
                pass
