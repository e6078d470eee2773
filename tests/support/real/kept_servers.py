"""A real web server with embedded workers and their keeper, beside a peer that calls it."""

import json
import os
import signal
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.request import urlopen

from real.ports import free_port
from real.processes import eventually
from real.web_servers import servers_in

LIMIT = 90

# The route evaluates an expression. Each worker reads the settings of its peer when it starts.
_APPLICATION = """
import json, os
from gossamer import PeerConfig

config = PeerConfig(**json.load(open("settings.json")))
fields = dict(port={port}, id="one", linger=0)

def wsgi():
    from flask import Flask, request
    from gossamer.contrib.flask import register

    app = Flask(__name__)
    peer = register(app, config, "shop", **fields)
    app.post("/")(lambda: [eval(request.get_data(), dict(os=os, peer=peer))])
    return app

def asgi():
    from fastapi import FastAPI, Request
    from gossamer.contrib.asgi import lifespan

    app = FastAPI(lifespan=lifespan(config, "shop", **fields))

    @app.post("/")
    async def evaluate(request: Request):
        return [eval(await request.body(), dict(os=os, peer=request.app.state.peer))]

    return app
"""
_COMMANDS = {
    # Not `-m gunicorn`, which SIGUSR2 would start again as a script.
    "gunicorn": "run_gunicorn shop:wsgi() --bind 127.0.0.1:{port} --workers {workers} -t 120"
    " --pid pid",
    "uvicorn": "uvicorn --factory shop:asgi --port {port} --workers {workers}"
    " --timeout-worker-healthcheck 90",
    "granian": "granian --factory shop:asgi --interface asgi --port {port} --workers {workers}",
    "uwsgi": "run_uwsgi --module shop:wsgi() --http-socket 127.0.0.1:{port} --processes {workers}"
    " --master --lazy-apps --enable-threads --die-on-term",
}


class KeptServer:
    """The service `shop`, with the instance `one`."""

    def __init__(self, directory, start):
        self.directory, self._start, self._port = directory, start, free_port()
        (directory / "shop.py").write_text(_APPLICATION.format(port=self._port))
        (directory / "run_gunicorn.py").write_text("from gunicorn.app.wsgiapp import run\nrun()")
        (directory / "run_uwsgi.py").write_text("from pyuwsgi import run\nrun()")

    def configure(self, **settings):
        """Set the `PeerConfig` of the workers that start from now on."""
        settings = {"bind": "127.0.0.1:0", **settings}
        (self.directory / "settings.json").write_text(json.dumps(settings))

    def start(self, server="gunicorn", workers=2):
        self.master = self._start(
            *_COMMANDS[server].format(port=self._port, workers=workers).split()
        )

    def evaluate(self, expression):
        with urlopen(f"http://127.0.0.1:{self._port}/", expression.encode(), LIMIT) as response:
            return json.load(response)[0]

    def responds(self):
        with suppress(OSError):
            return self.evaluate("True")

    def processes(self):
        """Return the command line of each running process of the server, by its id."""
        found = {}
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                pid = int(process.name)
                if os.getsid(pid) == self.master.pid and (
                    line := (process / "cmdline").read_text()
                ):
                    found[pid] = line
        return found

    def keepers(self):
        return {pid for pid, line in self.processes().items() if "gossamer keeper" in line}

    def kill_keeper(self):
        (keeper,) = self.keepers()
        os.kill(keeper, signal.SIGKILL)

    def kill(self):
        os.killpg(self.master.pid, signal.SIGKILL)

    def reload(self):
        """Send SIGHUP to Gunicorn, and wait until its old workers have exited."""
        old = self.processes().keys() - self.keepers() - {self.master.pid}
        self.master.send_signal(signal.SIGHUP)
        eventually(lambda: not old & self.processes().keys(), LIMIT)


@contextmanager
def kept_server_in(directory):
    """Yield a server that has not started yet; all its processes end with the block."""
    with servers_in(directory) as start:
        yield KeptServer(directory, start)
    assert "Traceback" not in (directory / "servers.log").read_text()
