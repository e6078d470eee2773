"""A keeper outlasts a reload, so it meets the workers of an upgrade, or those of a rollback."""

import io
import json
import os
import pickle
import signal
import socket
from contextlib import suppress
from pathlib import Path
from urllib.request import urlopen

import pytest
from real.ports import free_port
from real.processes import eventually
from real.web_servers import servers_in
from releases.versions import RELEASED, earlier_version, importable_version

import gossamer
from gossamer import PeerConfig, run_in_thread
from gossamer.peers.sdk.contrib.desired_state import Decisions
from gossamer.peers.sdk.contrib.keeper_protocol import send
from gossamer.testing import make_instance

pytestmark = [pytest.mark.long, pytest.mark.processes]

# Gunicorn's master does not load it, so each worker has the source that the file `source` names.
_SHOP = """
import os, sys
sys.path.insert(0, open("source").read())

import gossamer
from flask import Flask, request
from gossamer import PeerConfig
from gossamer.client import attach
from gossamer.contrib.flask import register

app = Flask(__name__)
source = os.path.dirname(os.path.dirname(gossamer.__file__))
is_well = lambda: not os.path.exists("sick")
peer = register(
    app, {peer}, "shop", port={port}, id="one", linger=0, metadata=dict(source=source),
    check=is_well, every=0.05, fall=1, rise=1,
)

@app.post("/")
def do():
    exec(request.get_data())
    return [os.getpid(), source]
"""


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


def keepers_in(directory):
    """Return the first path from which each keeper imports, by its process id."""
    found = {}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError, ValueError):
            words = (process / "cmdline").read_text().split("\0")
            if (process / "cwd").readlink() == directory:
                found[process.name] = words[words.index("gossamer keeper of shop") + 2]
    return found


@pytest.mark.extras
@pytest.mark.sockets
@pytest.mark.parametrize("kind", ["embedded", "attached"])
@pytest.mark.parametrize("change", ["upgrade", "rollback"])
def test_a_keeper_serves_the_workers_of_another_release(change, kind, tmp_path):
    earlier_version(tmp_path / "released")
    sources = [str(tmp_path / "released" / "src"), str(Path(gossamer.__file__).parents[1])]
    before, after = sources if change == "upgrade" else reversed(sources)
    port, config = free_port(), PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")

    def do(statement=""):
        with urlopen(f"http://127.0.0.1:{port}/", statement.encode(), timeout=60) as response:
            return json.load(response)

    with run_in_thread(config) as peer, servers_in(tmp_path) as start:
        given = {
            "embedded": 'PeerConfig(bind="127.0.0.1:0", join=["{}:{}"])'.format(*peer.address),
            "attached": 'attach("{}:{}")'.format(*peer.http_address),
        }
        (tmp_path / "shop.py").write_text(_SHOP.format(peer=given[kind], port=port))
        (tmp_path / "source").write_text(before)
        server = start("gunicorn", "shop:app", "--bind", f"127.0.0.1:{port}")
        (first,) = peer.wait_for("shop", timeout=60)
        (old_worker, source), keepers = do(), keepers_in(tmp_path)
        assert [source] == [*keepers.values()] == [before]

        def shown():
            instance = peer.find("shop", "one")  # raises if the reload leaves a gap
            return instance.status, instance.weight, instance.metadata["source"]

        (tmp_path / "source").write_text(after)
        server.send_signal(signal.SIGHUP)
        eventually(lambda: shown() == ("UP", 1, after), 60)
        eventually(lambda: not Path(f"/proc/{old_worker}").exists(), 60)
        do("peer.register_or_replace(peer.find('shop', 'one').change(weight=5))")
        eventually(lambda: shown() == ("UP", 5, after), 60)
        (tmp_path / "sick").touch()
        eventually(lambda: shown() == ("DOWN", 5, after), 60)
        (tmp_path / "sick").unlink()
        eventually(lambda: shown() == ("UP", 5, after), 60)
        assert (keepers_in(tmp_path), peer.find("shop", "one").owner) == (keepers, first.owner)

        os.kill(*map(int, keepers), signal.SIGKILL)
        eventually(lambda: [*keepers_in(tmp_path).values()] == [after], 60)
        if kind == "embedded":
            eventually(
                lambda: {instance.owner for instance in peer.lookup("shop")} - {first.owner}, 60
            )
        assert peer.wait_for("shop", timeout=60)[0].weight == 5

        server.terminate()
        assert server.wait(60) == 0
        eventually(lambda: not peer.lookup("shop", all=True) and not keepers_in(tmp_path), 60)
    log = (tmp_path / "servers.log").read_text()
    assert "has no keeper" not in log  # else the worker has done all this itself
    assert "Traceback" not in log
