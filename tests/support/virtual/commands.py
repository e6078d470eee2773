"""Runs a reading command against a whole peer on a virtual clock."""

from unittest.mock import patch

from real.command_line import Outcome, gossamer

from gossamer.cli.common.client import PeerClient
from gossamer.peers import Peer
from gossamer.peers.inputs import routes
from virtual.http_wire import open_peer_lab

_REQUESTS = routes.INFO, routes.MEMBERS, routes.REGIONS, routes.services("*")


async def run_at(peer: Peer, command: str) -> Outcome:
    """Run `info` or `regions`; a command blocks the loop, so its responses are fetched first."""
    async with open_peer_lab(peer) as lab:
        wire = lab.connect()
        documents = {line.target: (await wire.get(line.target)).json for line in _REQUESTS}
    with patch.object(PeerClient, "ask", lambda _, line: documents[line.target]):
        return gossamer(command)
