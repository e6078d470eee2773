"""A small DNS server for tests, whose table can change while peers use it."""

import socketserver
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Thread

import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

from real.namespaces import inside

_PORT = 53


class NameServer:
    """Answers A, AAAA and SRV queries from a table; `silent` makes it ignore all queries."""

    def __init__(self) -> None:
        self.silent = False
        self.asked: list[str] = []
        self._table: dict[str, list[str]] = {}

    def set(self, name: str, *records: str) -> None:
        """Replace the records of a name: addresses, or `PORT TARGET` for SRV.

        A name without records does not exist.
        """
        key = name.rstrip(".").lower()
        if records:
            self._table[key] = list(records)
        else:
            self._table.pop(key, None)

    def answer(self, question: bytes) -> bytes | None:
        """Return the response to a query, or None if the server is silent."""
        query = dns.message.from_wire(question)
        (asked,) = query.question
        name = asked.name.to_text(omit_final_dot=True).lower()
        self.asked.append(name)
        if self.silent:
            return None
        response = dns.message.make_response(query)
        response.flags |= dns.flags.RA | dns.flags.AA
        records = self._table.get(name)
        if records is None:
            response.set_rcode(dns.rcode.NXDOMAIN)
            return response.to_wire()
        found = [text for kind, text in map(_parse, records) if kind == asked.rdtype]
        if found:
            response.answer.append(dns.rrset.from_text(asked.name, 1, "IN", asked.rdtype, *found))
        return response.to_wire()


def _parse(record: str) -> tuple[dns.rdatatype.RdataType, str]:
    if " " in record:
        port, target = record.split()
        return dns.rdatatype.SRV, f"0 1 {port} {target.rstrip('.')}."
    return (dns.rdatatype.AAAA if ":" in record else dns.rdatatype.A), record


@contextmanager
def serve_names(namespace: str) -> Iterator[NameServer]:
    """Serve DNS in a namespace, at each of its addresses."""
    names = NameServer()

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            question, socket = self.request
            answer = names.answer(question)
            if answer is not None:
                socket.sendto(answer, self.client_address)

    with inside(namespace, lambda: socketserver.UDPServer(("0.0.0.0", _PORT), Handler)) as server:
        thread = Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05})
        thread.start()
        try:
            yield names
        finally:
            server.shutdown()
            thread.join()
