"""Real nginx under `exec`, at a reload and at the stop signal of its image."""

import http.client
import os
import signal
import subprocess
import time
from contextlib import ExitStack, closing, suppress

import pytest
from real.ports import free_port
from real.processes import GOSSAMER, eventually, meanwhile, peers_in
from vendors.gateway_programs import find_program

NGINX = find_program("nginx-file")
pytestmark = [pytest.mark.processes, pytest.mark.skipif(NGINX is None, reason="needs nginx")]

LIMIT = 30
# It takes six seconds, and so outlasts the drain.
DOWNLOAD = bytes(600_000)
CONFIG = """
daemon off; user root; pid nginx.pid; error_log stderr;
events {{}}
http {{
    access_log off;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .;
    scgi_temp_path .;
    server {{
        listen 127.0.0.1:{port};
        location / {{ return 200; }}
        location /download {{ root .; limit_rate 100k; }}
    }}
}}
"""


def start_nginx(stack, folder, *options):
    def kill_group():
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)

    port = free_port()
    folder.mkdir()
    (folder / "download").write_bytes(DOWNLOAD)
    (folder / "nginx.conf").write_text(CONFIG.format(port=port))
    command = [*GOSSAMER, "exec", "web", f"--port={port}", f"--id={port}", *options]
    command += ["--", NGINX, "-p", folder, "-c", "nginx.conf", "-e", "stderr"]
    process = stack.enter_context(subprocess.Popen(command, process_group=0))
    stack.callback(kill_group)
    return process, str(port)


def get(stack, port, path):
    connection = http.client.HTTPConnection("127.0.0.1", int(port), timeout=LIMIT)
    stack.enter_context(closing(connection)).request("GET", path)
    return connection.getresponse()


class Caller:
    """Calls all instances of a list that it reads once a second."""

    def __init__(self, peer):
        self.peer = peer
        self.ports = set()
        self.read_at = 0

    def __call__(self):
        if time.monotonic() > self.read_at + 1:
            self.ports, self.read_at = self.peer.lookup("web"), time.monotonic()
        with suppress(OSError), ExitStack() as stack:
            return {get(stack, port, "/").status for port in self.ports} == {200}
        return False


@pytest.mark.parametrize("has_own_peer", [False, True])
def test_a_reload_and_a_stop_fail_no_call_and_cut_no_download(has_own_peer, tmp_path):
    with peers_in(tmp_path) as peers, ExitStack() as stack:
        seed = peers.start("seed")
        running = f"--http={seed.http}"
        home = [f"--join={seed.gossip}", "--bind=127.0.0.1:0"] if has_own_peer else [running]
        _, other = start_nginx(stack, tmp_path / "other", running)
        process, port = start_nginx(stack, tmp_path / "first", *home, "--stop-signal=quit")
        eventually(lambda: seed.lookup("web") == {port, other}, LIMIT)

        with meanwhile({"all calls succeed": Caller(seed)}):
            with meanwhile({"both are listed": lambda: seed.lookup("web") == {port, other}}):
                config = tmp_path / "first/nginx.conf"
                config.write_text(config.read_text().replace("/download {", "/down {"))
                process.send_signal(signal.SIGHUP)
                eventually(lambda: get(stack, port, "/down").status == 404, LIMIT)
            download = get(stack, port, "/download")
            process.send_signal(signal.SIGQUIT)
            assert download.read() == DOWNLOAD
            assert process.wait(LIMIT) == 0
        assert seed.lookup("web") == {other}
