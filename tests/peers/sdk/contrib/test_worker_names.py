"""The worker that takes over its predecessor's ports also gets the configured name."""

import os
import sys
from contextlib import ExitStack

import pytest
from real.ports import free_address

from gossamer import PeerConfig
from gossamer.peers.sdk import embedding
from gossamer.peers.sdk.contrib.handles import name_for_process, start_own_peer
from gossamer.peers.sdk.contrib.masters import Master, Process, Role

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux has a master's locks"),
]


@pytest.fixture
def start_worker():
    role = Role(Master(Process.find(os.getpid())))
    with ExitStack() as peers:

        def start(bind="127.0.0.1:0", **settings):
            peer = start_own_peer(PeerConfig(name="web", bind=bind, **settings), role)
            peers.callback(peer.close)
            return peer

        yield start


def test_a_worker_has_the_name_until_its_peer_has_left(start_worker):
    first, second = start_worker(), start_worker()
    assert (first.name, second.name) == ("web", name_for_process("web"))
    first.close()  # its process may need long to exit
    assert start_worker().name == "web"


@pytest.mark.parametrize("setting", ["bind", "probes"])
def test_a_port_that_becomes_free_just_after_the_wait_comes_with_the_name(
    setting, start_worker, monkeypatch
):
    settings = {setting: free_address()}
    old, start_peer_in = start_worker(**settings), embedding.start_peer_in

    def start_as_the_old_one_leaves(*args):
        old.close()
        return start_peer_in(*args)

    monkeypatch.setattr(embedding, "start_peer_in", start_as_the_old_one_leaves)
    assert start_worker(**settings).name == "web"
