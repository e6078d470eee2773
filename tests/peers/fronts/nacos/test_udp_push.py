"""Datagrams with changed lists for clients of version 1."""

import json
import socket

import pytest
import trio
from trio.testing import MockClock
from vendors.nacos import open_client

from gossamer.peers import Peer


@pytest.mark.sockets
async def test_a_changed_list_comes_to_the_port_that_the_client_names(
    peer: Peer, autojump_clock: MockClock
) -> None:
    """The address that it names does not count: it could be anybody's."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as receiver:
        receiver.bind(("127.0.0.1", 0))
        receiver.settimeout(10)
        asked = {"udpPort": receiver.getsockname()[1], "clientIP": "192.0.2.1"}
        async with open_client(peer, address="127.0.0.1") as client:
            await client.hosts("web", namespaceId="staging", **asked)
            await trio.sleep(1)
            await client.register("web", "10.0.0.1", namespaceId="staging")
            await trio.sleep(1)
        found = json.loads(receiver.recv(65_536))
        shown = json.loads(found["data"])
        assert (found["type"], shown["name"]) == ("dom", "DEFAULT_GROUP@@web")
        assert [each["ip"] for each in shown["hosts"]] == ["10.0.0.1"]
