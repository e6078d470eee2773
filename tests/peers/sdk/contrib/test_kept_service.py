"""The keeper's verdict on a service whose worker has died, in any order of events."""

import socket
from unittest.mock import Mock

import pytest

from gossamer.peers.model.failing import NO_WORKER
from gossamer.peers.sdk.contrib import kept_service
from gossamer.peers.sdk.contrib.keeper_protocol import send
from gossamer.peers.sdk.contrib.kept_service import KeptService, Worker


@pytest.mark.parametrize("loads", ["before its hello", "later", "never"])
@pytest.mark.parametrize("judgements_while_alive", [0, 1, 3])
def test_a_loaded_server_without_a_worker_is_marked(loads, judgements_while_alive, monkeypatch):
    """However briefly the worker lived. A server that is still loading is not `UP` anyway."""
    reconciler = Mock(instance=None, decisions=None, peer=None)
    monkeypatch.setattr(kept_service, "Reconciler", Mock(return_value=reconciler))
    hello = Mock(is_loaded=loads == "before its hello", has_check=False, mark_failing=True)
    link, workers_link = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with link, workers_link:
        worker = Worker(link, hello)
        service = KeptService(worker)
        for number in range(judgements_while_alive):
            service.judge(0.1 * number)
        if loads == "later":
            send(workers_link, "loaded")
        send(workers_link, "end")
        service.serve(worker)

    for now in (1.0, 2.0):
        service.judge(now)
    reconciler.set_mark.assert_called_with(None if loads == "never" else NO_WORKER)
