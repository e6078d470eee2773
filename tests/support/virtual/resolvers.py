"""A peer's DNS front in memory, and a client for it that uses dnspython."""

from typing import Any

import dns.flags
import dns.message
import dns.rcode

from gossamer.peers import Peer
from gossamer.peers.fronts.dns import DnsFront, DnsResponder
from gossamer.peers.model import DnsConfig

HOST = "10.0.0.99"


class Resolver:
    """A client of a front, without a socket in between."""

    def __init__(self, responder: DnsResponder) -> None:
        self.responder = responder

    async def send(self, data: bytes, host: str | None = HOST) -> bytes | None:
        """Return the response to any bytes; without a host, they arrive by TCP."""
        answer = self.responder.respond(data, host or HOST, by_tcp=host is None)
        return answer if answer is None or isinstance(answer, bytes) else await answer()

    async def ask(
        self, name: str, kind: str = "A", host: str | None = HOST, **options: Any
    ) -> dns.message.Message:
        """Return the response to a query, parsed by dnspython."""
        query = dns.message.make_query(name, kind, **options)
        answer = await self.send(query.to_wire(), host)
        assert answer is not None
        message = dns.message.from_wire(answer)
        assert query.is_response(message)
        return message

    async def records(self, name: str, kind: str = "A", **options: Any) -> list[str]:
        """Return the records in the response, sorted; any error code is a failure."""
        message = await self.ask(name, kind, **options)
        assert message.rcode() == dns.rcode.NOERROR, message
        return sorted(str(record) for rrset in message.answer for record in rrset)

    async def code(self, name: str, kind: str = "A") -> str:
        """Return the code of a response without records: `NODATA` if the name exists."""
        message = await self.ask(name, kind)
        assert not message.answer
        if message.rcode() == dns.rcode.NOERROR:
            return "NODATA"
        return dns.rcode.to_text(message.rcode())


def open_resolver(peer: Peer, **settings: Any) -> Resolver:
    """Return a client of a front with these settings."""
    front = DnsFront(
        DnsConfig(**settings), zone=peer.config.zone, own=lambda: peer.address, rules=peer._rules
    )
    return Resolver(front.responder(peer))
