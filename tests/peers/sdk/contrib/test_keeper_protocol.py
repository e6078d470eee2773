"""After a rollback and a reload, workers of the last release read what this keeper sends."""

import io
import pickle
import socket

import pytest
from releases.versions import RELEASED, importable_version

from gossamer.peers.sdk.contrib.desired_state import Decisions
from gossamer.peers.sdk.contrib.keeper_protocol import send
from gossamer.testing import make_instance

pytestmark = [pytest.mark.long, pytest.mark.processes]


class ReleasedUnpickler(pickle.Unpickler):
    def find_class(self, module, name):
        return super().find_class(module.replace("gossamer", importable_version(RELEASED), 1), name)


@pytest.mark.parametrize("registered_with", [None, "b"])
def test_a_worker_of_the_last_release_reads_the_state(registered_with):
    instance = make_instance("orders", metadata={"v": "2"}, registered_with=registered_with)
    keeper, worker = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with keeper, worker:
        send(keeper, "state", (instance, Decisions()))
        kind, (found, _) = ReleasedUnpickler(io.BytesIO(worker.recv(1 << 16))).load()
    assert (kind, found.id, found.metadata) == ("state", instance.id, {"v": "2"})
