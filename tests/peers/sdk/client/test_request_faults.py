"""What an attached program does with a request, for each pair of faults at its two peers."""

from contextlib import suppress
from itertools import product
from unittest.mock import Mock

import pytest

from gossamer import GossamerError, NotFound, Unavailable
from gossamer.peers.api_client import ApiRequest
from gossamer.peers.inputs.routes import RequestLine
from gossamer.peers.sdk.client import _peer_connection
from gossamer.peers.sdk.client._failover import PeerFailover
from gossamer.peers.sdk.client._peer_connection import PeerConnection
from gossamer.peers.sdk.client._replica import Replica

REPLIES = ["done", "not found", "declined", "garbled", "reset"]


def read_reply(_request, reply):
    errors = {
        "not found": NotFound(reply),
        "declined": Unavailable(reply, field="durable"),
        "garbled": ValueError(reply),
    }
    if reply in errors:
        raise errors[reply]
    return reply


def expected_result(replies, method):
    """Return the result or the error's text, and the number of peers that get the request."""
    lost = str(_peer_connection._lost())
    for count, reply in enumerate(replies, 1):
        if reply in ("done", "not found"):
            return reply, count
        if reply == "garbled" or (reply, method) == ("reset", "POST"):
            return lost, count
    if "reset" not in replies:
        return "declined", 2
    return "no peer" if method == "GET" else lost, 2


@pytest.mark.long
@pytest.mark.parametrize("ends_by_timeout", [False, True])
@pytest.mark.parametrize("method", ["GET", "PUT", "POST"])
def test_a_write_is_repeated_only_if_safe_and_never_lost_silently(
    method, ends_by_timeout, monkeypatch
):
    monkeypatch.setattr(_peer_connection, "read_reply", read_reply)
    monkeypatch.setattr(_peer_connection, "may_fail_over", lambda reply: reply == "declined")
    request = ApiRequest(RequestLine(method, "/"), read=None, is_repeatable=method != "POST")
    for replies in product(REPLIES, repeat=2):
        peers = PeerFailover(["127.0.0.1:1", "127.0.0.1:2"])
        link = PeerConnection(peers, None, Replica(), bool)
        job = link.submit(request, 0)
        link._close_sockets()
        connection = Mock()
        for server, reply in zip(peers.configured, replies, strict=True):
            connection.server = server
            connection.read_reply.side_effect = [OSError if reply == "reset" else reply]
            if link._jobs:
                with suppress(OSError, ValueError, Unavailable):
                    link._ask(connection, link._jobs.popleft())
        # A write waits until the replica shows it.
        if job.is_answered and not job.error:
            assert job.done.is_set() == (method == "GET")
        link.failure = Unavailable("no peer")
        if not ends_by_timeout:
            link._fail_all(link.failure)
            assert job.done.is_set()
        try:
            result = link.finish(job)
        except GossamerError as error:
            result = str(error)
        link._ask(connection, job)  # too late: its caller has the result
        assert (result, connection.send.call_count) == expected_result(replies, method), replies
        assert (link._return_delay > 0) == (replies[0] == "declined")
