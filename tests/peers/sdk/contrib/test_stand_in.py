"""A new worker serves while the old one holds the directory, a port or the name."""

import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from urllib.request import ProxyHandler, build_opener

import pytest

pytest.importorskip("gunicorn")

from real.needed import outside_ci
from real.ports import free_address, free_port
from real.processes import eventually, meanwhile
from real.web_servers import servers_in

from gossamer import PeerConfig, run_in_thread
from gossamer.peers.sdk.contrib.masters import Process

pytestmark = [pytest.mark.extras, pytest.mark.processes, pytest.mark.sockets, pytest.mark.long]

LIMIT = 60
# `/NAME` calls the function of that name. The slow request lasts until the test ends it.
COMMON = """
import os, time
from pathlib import Path
from gossamer import Conflict, PeerConfig

config = PeerConfig(**{settings!r})
fields = dict(port={port}, linger=0, **{fields!r})

def slow(peer):
    Path("begun").touch()
    while not Path("ended").exists():
        time.sleep(0.05)
    return "whole"

def pid(peer):
    return os.getpid()

def name(peer):
    return peer.name

def has_settings(peer):
    return peer.config.probes == config.probes

def write(peer):
    return peer.kv.put(f"keys/{{count(peer)}}", "x").key

def count(peer):
    return len(peer.kv.items("keys/"))

def durable(peer):
    try:
        peer.kv.put("durable", "x", durable=True)
    except Conflict:
        return False
    return True
"""
HELPERS = {
    "flask": """
from flask import Flask, request
from gossamer.contrib.flask import register

app = Flask(__name__)
peer = register(app, config, "shop", **fields)
app.get("/<name>")(lambda name: str(globals()[name](request.environ["gossamer.peer"])))
""",
    "asgi": """
from fastapi import FastAPI, Response
from gossamer.contrib.asgi import lifespan
from gossamer.peers.sdk.embedding import blocking_view

app = FastAPI(lifespan=lifespan(config, "shop", **fields))
app.get("/{name}")(lambda name: Response(str(globals()[name](blocking_view(app.state.peer)))))
""",
}
_UVICORN = "--worker-class", "uvicorn.workers.UvicornWorker"


class Site:
    """Gunicorn with one worker."""

    def __init__(self, folder, start):
        self.folder, self._start, self.port = folder, start, free_port()

    def write_app(self, helper="flask", fields=None, **settings):
        settings = {"bind": "127.0.0.1:0", "profile": "local", **settings}
        common = COMMON.format(settings=settings, port=self.port, fields=fields or {})
        (self.folder / "shop.py").write_text(common + HELPERS[helper])
        self._options = _UVICORN if helper == "asgi" else ()

    def start(self):
        limits = "--timeout=120", "--graceful-timeout=120"
        words = f"--bind=127.0.0.1:{self.port}", *limits, *self._options, "shop:app"
        self.master = self._start("gunicorn", *words)
        eventually(self._responds, LIMIT)

    def _responds(self):
        try:
            return self.get("pid")
        except OSError:
            return False

    def stop(self):
        self.master.terminate()
        assert self.master.wait(LIMIT) == 0

    def get(self, name):
        url = f"http://127.0.0.1:{self.port}/{name}"
        with build_opener(ProxyHandler({})).open(url, timeout=LIMIT) as response:
            return response.read().decode()

    def begin_slow_request(self, threads):
        """Return a function that ends the request, and returns its response."""
        response = threads.submit(self.get, "slow")
        eventually((self.folder / "begun").exists, LIMIT)

        def end():
            (self.folder / "ended").touch()
            return response.result()

        return end

    def await_other_worker(self, former):
        # A worker of uvicorn that stops resets the connections whose request it has not read.
        pid = self._responds if self._options else partial(self.get, "pid")
        eventually(lambda: all(pid() not in (former, False) for _ in range(20)), LIMIT)


@pytest.fixture
def site(tmp_path, monkeypatch):
    # After SIGUSR2, `python -m gunicorn` would import from Gunicorn's own folder.
    monkeypatch.setenv("PYTHONSAFEPATH", "1")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))  # for its control socket
    with servers_in(tmp_path) as start:
        yield Site(tmp_path, start)
    sys.stdout.write((tmp_path / "servers.log").read_text())


@pytest.fixture
def threads(site):
    with ThreadPoolExecutor(1) as pool:
        yield pool
        (site.folder / "ended").touch()


@pytest.fixture
def seed():
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", profile="local")) as peer:
        yield peer


def seeds(peer):
    return ["{}:{}".format(*peer.address)]


@pytest.mark.parametrize(
    ("helper", "number"),
    [
        ("flask", signal.SIGHUP),
        pytest.param("asgi", signal.SIGHUP, marks=outside_ci),
        pytest.param("flask", signal.SIGTTIN, marks=outside_ci),
        pytest.param("flask", signal.SIGUSR2, marks=outside_ci),
    ],
)
def test_a_lone_server_keeps_its_keys_through_a_busy_reload(helper, number, site, threads):
    site.write_app(helper, data_dir="state")
    site.start()
    old_worker, name = site.get("pid"), site.get("name")
    site.get("write")
    end_request = site.begin_slow_request(threads)
    site.master.send_signal(number)
    site.await_other_worker(old_worker)
    with meanwhile({"calls succeed": lambda: int(site.get("count")) > 0}):
        assert (site.get("durable"), site.get("write")) == ("False", "keys/1")
        new_worker = int(site.get("pid"))
        if number != signal.SIGHUP:  # these leave the old worker running
            site.master.send_signal(signal.SIGTTOU if number == signal.SIGTTIN else signal.SIGTERM)
        assert end_request() == "whole"
        eventually(lambda: Process.find(int(old_worker)) is None, LIMIT)
        eventually(lambda: site.get("durable") == "True", LIMIT)
        assert (site.get("pid"), site.get("name")) == (str(new_worker), name)
        assert site.get("write") == "keys/2"
    os.killpg(site.master.pid, signal.SIGTERM)
    eventually(lambda: not any(site.master.pid == group for group in _live_groups()), LIMIT)
    site.start()
    assert site.get("count") == "3"


def _live_groups():
    rows = subprocess.check_output(["ps", "-A", "-o", "pgid=,stat="], text=True).splitlines()
    return [int(group) for group, state in map(str.split, rows) if state[0] != "Z"]


@pytest.mark.parametrize("has_keeper", [False, pytest.param(True, marks=outside_ci)])
def test_the_instance_stays_while_its_ports_are_handed_over(has_keeper, seed, site, threads):
    bind, probes = free_address(), free_address()
    advertise = None if has_keeper else bind
    site.write_app(join=seeds(seed), bind=bind, advertise=advertise, probes=probes, name="web")
    site.start()
    seed.wait_for("shop", timeout=LIMIT)
    old_worker = site.get("pid")
    end_request = site.begin_slow_request(threads)
    site.master.send_signal(signal.SIGTTIN)
    site.await_other_worker(old_worker)
    assert site.get("has_settings") == "False"
    site.master.send_signal(signal.SIGTTOU)
    assert end_request() == "whole"
    eventually(lambda: Process.find(int(old_worker)) is None, LIMIT)
    eventually(lambda: site.get("has_settings") == "True", LIMIT)
    owners = {"web"} if not has_keeper else {seed.lookup("shop")[0].owner}
    eventually(lambda: {instance.owner for instance in seed.lookup("shop")} == owners, LIMIT)
    assert site.get("name") == "web"
    site.stop()
    eventually(lambda: not seed.lookup("shop", all=True), LIMIT)
    eventually(lambda: {member.status for member in seed.members()} == {"alive", "left"}, LIMIT)


@outside_ci
def test_the_worker_of_a_new_master_leaves_the_name_to_the_old_one(seed, site):
    site.write_app(join=seeds(seed), name="web")
    site.start()
    site.master.send_signal(signal.SIGUSR2)
    eventually(lambda: site.get("name").startswith("web-0"), LIMIT)
    assert "is taken" not in (site.folder / "servers.log").read_text()


@outside_ci
def test_a_script_reads_the_keys_and_leaves_the_directory_to_the_next_server(site):
    site.write_app(data_dir="state", registry={"durable": True})
    site.start()
    site.get("write")
    program = "import shop; print(shop.count(shop.peer), flush=True); input()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([sys.executable, "-c", program], cwd=site.folder, **pipes) as script:
        assert script.stdout.readline() == "1\n"
        site.stop()
        site.start()
        assert site.get("durable") == "True"
        script.communicate("\n", LIMIT)
    assert script.returncode == 0
