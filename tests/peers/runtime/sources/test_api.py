"""Requests of sources to other APIs; a server in this process answers."""

import socket
import ssl
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime

import pytest
import trio
from real.json_api import JsonApi, Said
from trio.testing import MockClock

from gossamer.peers.runtime.sources import Api, ApiRefusal, ApiUnavailable

pytestmark = pytest.mark.sockets


@pytest.mark.parametrize(
    ("said", "after"),
    [("7", 7), (timedelta(seconds=100), 100), (timedelta(-1), 0), ("soon", 0), ("9" * 12, 300)],
    ids=["seconds", "date", "past", "nonsense", "years"],
)
async def test_a_refusal_has_the_reason_and_the_time_to_wait(
    nursery: trio.Nursery, said: str | timedelta, after: float
) -> None:
    """A refused request raises an error with the server's reason, which may have several lines."""
    if isinstance(said, timedelta):
        said = format_datetime(datetime.now(UTC) + said, usegmt=True)
    server = JsonApi(lambda _: Said({"message": "too many requests"}, 429, {"Retry-After": said}))
    listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    await nursery.start(server.serve, listeners)
    async with Api(listeners[0].socket.getsockname()).stream("/") as stream:
        with pytest.raises(ApiRefusal, match=r"it returned 429 \(too many requests\)") as refused:
            await stream.next()
    assert refused.value.after == pytest.approx(after, abs=5)


async def test_a_proxy_that_hangs_is_given_up(autojump_clock: MockClock) -> None:
    """The system accepts the connection for the proxy. TLS then waits for the first response."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        api = Api(listener.getsockname(), tls=ssl.create_default_context)
        with trio.fail_after(15), pytest.raises(ApiUnavailable, match="no request within 10 s"):
            async with api.stream("/"):
                pass
