"""Addresses from name servers that the operator has set, instead of those that the host uses."""

import socket

import dns.message
import dns.rcode
import pytest
import trio
from real.name_server import NameServer

from gossamer.gossip import Address
from gossamer.peers.runtime.network import find_addresses


class Servers:
    """Two name servers: the first refuses every query, and the second has the names."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self.names = NameServer()
        self._nursery = nursery

    async def open(self) -> list[Address]:
        """Start both servers and return their addresses."""
        return [await self._nursery.start(self._serve, each) for each in (self._refuse, self._tell)]

    async def _serve(self, answer: object, *, task_status: trio.TaskStatus[Address]) -> None:
        assert callable(answer)
        with trio.socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as own:
            await own.bind(("127.0.0.1", 0))
            task_status.started(own.getsockname())
            while True:
                query, client = await own.recvfrom(512)
                await own.sendto(answer(query), client)

    def _refuse(self, query: bytes) -> bytes:
        response = dns.message.make_response(dns.message.from_wire(query))
        response.set_rcode(dns.rcode.REFUSED)
        return response.to_wire()

    def _tell(self, query: bytes) -> bytes:
        answer = self.names.answer(query)
        assert answer is not None
        return answer


@pytest.mark.sockets
async def test_a_server_that_refuses_is_followed_by_the_next() -> None:
    """IPv4 and IPv6 addresses are found.

    A missing name and a failed lookup are different errors.
    """
    async with trio.open_nursery() as nursery:
        servers = Servers(nursery)
        both = await servers.open()
        servers.names.set("db.internal", "10.7.0.5", "fd00::5")
        assert await find_addresses("db.internal", both) == ["10.7.0.5", "fd00::5"]
        with pytest.raises(socket.gaierror) as missing:
            await find_addresses("cache.internal", both)
        with pytest.raises(socket.gaierror) as failure:
            await find_addresses("db.internal", both[:1])
        assert missing.value.errno == socket.EAI_NONAME
        assert failure.value.errno == socket.EAI_AGAIN
        nursery.cancel_scope.cancel()
