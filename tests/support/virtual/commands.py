"""Runs a command against a whole peer on a virtual clock."""

import socket
from unittest.mock import patch

from real.command_line import Outcome, gossamer

from gossamer.cli.common.client import PeerClient
from gossamer.peers import Peer
from gossamer.peers.inputs import routes
from virtual.http_wire import HttpLab, open_peer_lab

_REQUESTS = routes.INFO, routes.MEMBERS, routes.REGIONS, routes.OVERVIEW, routes.services("*")


async def run_at(peer: Peer, command: str) -> Outcome:
    """Run `info` or `regions`; a command blocks the loop, so its responses are fetched first."""
    async with open_peer_lab(peer) as lab:
        wire = lab.connect()
        documents = {line.target: (await wire.get(line.target)).json for line in _REQUESTS}
    with patch.object(PeerClient, "ask", lambda _, line: documents[line.target]):
        return gossamer(command)


class _Replay:
    """The socket of a command, which has the next of the known responses."""

    def __init__(self, responses):
        self._responses = responses
        self._unread = b""
        self.unanswered = None

    def sendall(self, request):
        self._unread = next(self._responses, None)
        if self._unread is None:
            self.unanswered = self.unanswered or request
            raise ConnectionError

    def recv(self, size):
        data, self._unread = self._unread[:size], self._unread[size:]
        return data

    def getsockname(self):
        return "127.0.0.1", 50_000

    def pending(self):
        return True  # as if the peer had closed it, so that it is not reused

    def close(self, *_):
        pass

    setsockopt = settimeout = close


async def run_over(lab: HttpLab, *arguments: str) -> Outcome:
    """Run any command; since it blocks the loop, it starts again after each new response."""
    responses: list[bytes] = []
    while True:
        replay = _Replay(iter(responses))
        with patch.object(socket, "create_connection", return_value=replay):
            outcome = gossamer(*arguments)
        if replay.unanswered is None:
            return outcome
        wire = lab.connect()
        await wire.stream.send_all(replay.unanswered)
        await wire.stream.send_eof()
        responses.append(b"".join([piece async for piece in wire.stream]))
