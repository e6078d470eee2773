"""Workers keep sharing the memory of the master that has loaded their application."""

import json
import socket
import sys
from urllib.request import urlopen

import pytest

pytest.importorskip("flask")

from real.ports import free_port
from real.processes import eventually
from real.web_servers import servers_in

pytestmark = [pytest.mark.extras, pytest.mark.processes]

_APPLICATION = """
import gc, psutil
from flask import Flask
from gossamer import PeerConfig
from gossamer.contrib.flask import register

app = Flask(__name__)
peer = register(app, PeerConfig(bind="127.0.0.1:0"), "shop", port=PORT)

@app.get("/")
def collect():
    peer.lookup("shop")
    before = psutil.Process().memory_full_info().uss
    gc.collect()
    return {"copied": psutil.Process().memory_full_info().uss - before}
"""
_SERVERS = {
    "gunicorn": "gunicorn --preload --workers 2 --bind 127.0.0.1:PORT shop:app",
    "uwsgi": "uwsgi_main --master --processes 2 --http-socket 127.0.0.1:PORT -w shop:app",
}


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
@pytest.mark.parametrize("server", _SERVERS)
def test_a_full_collection_in_a_worker_copies_no_pages_of_the_master(tmp_path, server):
    pytest.importorskip("pyuwsgi" if server == "uwsgi" else server)
    port = str(free_port())
    (tmp_path / "shop.py").write_text(_APPLICATION.replace("PORT", port))
    (tmp_path / "uwsgi_main.py").write_text("import sys, pyuwsgi; pyuwsgi.run(sys.argv[1:])")

    def is_listening():
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", int(port))) == 0

    with servers_in(tmp_path) as start:
        start(*_SERVERS[server].replace("PORT", port).split())
        eventually(is_listening, 60)
        with urlopen(f"http://127.0.0.1:{port}/", timeout=60) as response:
            copied = json.load(response)["copied"]
    assert copied < 2 * 2**20  # the master's objects take about ten times as much
