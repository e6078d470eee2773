"""The stream from whose end a running peer learns that `exec` was killed with its command.

It is the stream of an attached program, with only the topic of the instance.
"""

from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from functools import partial

import click
import trio

from gossamer.cli.common.client import PeerClient
from gossamer.peers.api_client import ATTACH_SILENCE, ApiRequest
from gossamer.peers.api_client.blocking import Connection
from gossamer.peers.inputs import routes

# In seconds: before the next stream, after one that has ended, and after a failure to open one.
_PAUSE, _RETRY = 0.5, 4.0


async def keep_stream_open(client: PeerClient, topic: Callable[[], Awaitable[str]]) -> None:
    """Keep the stream open until cancelled. The heartbeats report the failures of the peer."""
    while True:
        read = partial(_read, client, await topic())
        was_open = await trio.to_thread.run_sync(read, abandon_on_cancel=True)
        await trio.sleep(_PAUSE if was_open else _RETRY)


def _read(client: PeerClient, topic: str) -> bool:
    """Discard one stream until it ends; return whether the peer has accepted it."""
    was_open = False
    with (
        suppress(OSError, ValueError, click.ClickException),
        closing(Connection(client.server, client.settings(), ATTACH_SILENCE)) as connection,
    ):
        connection.send(ApiRequest(routes.FOLLOW, bool, body={"add": [topic]}))
        if was_open := connection.read_head() == 200:
            for _ in connection.pieces():
                trio.from_thread.check_cancelled()
                if connection.has_old_token():
                    break  # so that the peer sees the old token fall out of use
    return was_open
