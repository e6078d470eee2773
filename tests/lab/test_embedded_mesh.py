"""`gossamer run` on a host whose embedded peers hold the default port."""

import socket
import sys
from functools import partial

import pytest
from real.command_line import gossamer
from real.lab_peers import LabPeer
from real.namespaces import needs_namespaces
from real.processes import eventually

from gossamer import PeerConfig
from gossamer.cli.common.local_mesh import command_to_join, spare_loopback_bind

pytestmark = [*needs_namespaces(), pytest.mark.long]

COMMAND = "'gossamer run --join 127.0.0.1:7940'"
PROGRAM = """
import sys
from gossamer import PeerConfig, run_in_thread

with run_in_thread(PeerConfig(bind="127.0.0.1:7940-7949", join=["127.0.0.1:7940"])) as peer:
    peer.register("orders", port=8001)
    print("ready", flush=True)
    sys.stdin.read()
"""


def test_errors_name_the_command_that_shows_an_embedded_mesh(lab):
    host = lab.host()

    def bind_for(**settings):
        return host.call(partial(spare_loopback_bind, PeerConfig(**settings).at_usual_port()))

    assert bind_for(join=["127.0.0.1:7940"]) is None, "the default port is free"
    with host.start(sys.executable, "-c", PROGRAM) as program:
        assert program.stdout.readline() == "ready\n"
        assert COMMAND in host.call(partial(gossamer, "members")).err
        code, log = host.peer(serves=False).ended()
        assert (code, "port 7940 is taken" in log, COMMAND in log) == (2, True, True)

        assert bind_for(join=["localhost"]) == "127.0.0.1:7941-7960"
        for fixed in (
            {"join": ["127.0.0.1:7940", host.seed]},
            {"join": ["srv:localhost"]},
            {"bind": "0.0.0.0:7940"},
            {"data_dir": lab.directory / "data"},
            {"advertise": host.address},
        ):
            assert bind_for(**{"join": ["127.0.0.1:7940"], **fixed}) is None, fixed

        viewer = LabPeer(host, "", "--join", "127.0.0.1:7940", clock=None, data=None, serves=True)
        lab.stack.callback(viewer.kill)
        assert viewer.gossip == "127.0.0.1:7941"
        eventually(lambda: ":8001" in host.call(partial(gossamer, "lookup", "orders")).out, 30)
        reloaded = viewer.gossamer("reload")
        assert (reloaded.code, "restart" in reloaded.out) == (0, False)


def test_the_error_names_the_seed_of_a_mesh_on_ipv6(lab):
    host = lab.host()

    def advice():
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as holder:
            holder.bind(("::1", 7940))
            return command_to_join(PeerConfig().at_usual_port())

    assert host.call(advice) == 'gossamer run --join "[::1]:7940"'
