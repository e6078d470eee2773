"""A worker reads its own writes, although they go through the keeper and reach its peer later."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from gossamer.peers.sdk.contrib.desired_state import Spec
from gossamer.peers.sdk.contrib.owner_calls import ServerDelegate
from gossamer.testing import make_instance

LISTED = make_instance("shop", id="one")
DOWN = replace(LISTED, status="DOWN", stamp="later")


@pytest.mark.parametrize(
    ("operation", "arguments", "written"), [("report", ["DOWN"], DOWN), ("deregister", [], None)]
)
def test_a_write_returns_when_the_workers_peer_shows_it(operation, arguments, written):
    versions = [LISTED, LISTED, written]
    server = Mock(instance=LISTED, is_forked=False, is_closed=False)
    server.spec = Spec("shop", {})
    server.call.return_value = written or LISTED
    server.peer.find.side_effect = lambda *_: versions.pop(0)
    ServerDelegate(server).call(operation, None, "shop", "one", *arguments)
    assert not versions
