"""Forks that `test_used_clients.py` cannot make: of uWSGI, under gevent, and in a running loop."""

import pytest
from real.forking import run_program
from real.ports import free_address

from gossamer import PeerConfig, run_in_thread
from gossamer.peers import format_address

pytestmark = [pytest.mark.processes, pytest.mark.extras]


@pytest.fixture(scope="module")
def seed():
    with run_in_thread(PeerConfig(bind="127.0.0.1:0", http="127.0.0.1:0")) as peer:
        yield peer


@pytest.fixture
def http(seed):
    return format_address(seed.http_address)


FIRST_USES = """
import os, sys
from real.forking import fork, make_hooks_skippable
make_hooks_skippable()
from gossamer.client import Client, attach

peer, client = attach(sys.argv[1], first_wait=30), Client(sys.argv[1])
peer.register("parent", port=1)
client.kv.put("port", "0", durable=False)
watch = client.kv.watch("port")
uses = [
    lambda: peer.lookup("moves")[0].port == port,
    lambda: peer.kv.get("port").text == str(port),
    lambda: next(watch).text == str(port),
    lambda: peer.close() is None,
]
for port, use in enumerate(uses, 1):
    peer.lookup("moves"), peer.kv.get("port")
    assert next(watch).text == str(port - 1)
    reader, writer = os.pipe()
    if (child := fork(has_hooks=False)) == 0:
        os.read(reader, 1)
        os._exit(not use())
    peer.register("moves", id="1", port=port)
    peer.kv.put("port", str(port), durable=False)
    os.write(writer, b".")
    assert os.waitpid(child, 0)[1] == 0, port
assert client.lookup("parent")
"""


def test_any_first_use_notices_a_fork_without_hooks(http):
    assert run_program("-c", FIRST_USES, http) == ""


DAEMON = """
import gc, os, sys, httpx
from gossamer.client import attach
from gossamer.contrib.httpx import transport

client = httpx.Client(transport=transport(attach(sys.argv[1]), trust_env=False))
response = client.send(client.build_request("GET", f"http://{sys.argv[1]}/"), stream=True)
if child := os.fork():
    os._exit(bool(os.waitpid(child, 0)[1]))
os.closerange(3, 100)
files = [open(os.devnull) for _ in range(3, 100)]
del response
gc.collect()
client.close()
os._exit(any(file.read() for file in files))
"""


def test_a_daemon_keeps_the_files_that_reuse_the_descriptors_of_its_parent(http):
    assert run_program("-W", "ignore", "-c", DAEMON, http) == ""


UWSGI = """
import os, signal, trio, uwsgi

def in_worker():
    is_marked = embedded.lookup("any").degraded
    embedded.close()
    trio.run(trio.to_thread.run_sync, int)
    print("worker:", is_marked, attached.kv.put("k", "v").text, flush=True)
    os.kill(uwsgi.masterpid(), signal.SIGINT)
    os._exit(0)

signal.signal(signal.SIGINT, signal.SIG_IGN)  # the master passes it on, which would end the hook
uwsgi.post_fork_hook = in_worker
from gossamer import PeerConfig, start_peer
from gossamer.client import attach

embedded, attached = start_peer(PeerConfig(bind="127.0.0.1:0")), attach({http!r})
embedded.joined(30), attached.joined(30)
trio.run(trio.to_thread.run_sync, int)
application = print
"""


def test_a_worker_of_uwsgi_waits_for_no_thread_of_its_master(http):
    options = "--master", "--enable-threads", "--need-app", "--http-socket", free_address()
    start = "import pyuwsgi; pyuwsgi.run()"
    assert "worker: True v" in run_program("-c", start, *options, "--eval", UWSGI.format(http=http))


UVLOOP = """
import asyncio, gc, os, httpx, uvloop
from gossamer import PeerConfig, start_peer
from gossamer.contrib.httpx import async_transport

children, (from_parent, to_child) = [], os.pipe()

async def respond(reader, writer):
    while line := await reader.readline():
        if line == b"\\r\\n":
            await asyncio.sleep(0.01)
            if children:  # it collects while the parent awaits this response
                os.write(to_child, b".")
                os.waitpid(children.pop(), 0)
            writer.write(b"HTTP/1.1 204 OK\\r\\n\\r\\n")

async def main(peer):
    server = await asyncio.start_server(respond, "127.0.0.1")
    peer.register("orders", address="127.0.0.1", port=server.sockets[0].getsockname()[1])
    for inner in (None, httpx.AsyncHTTPTransport()):
        client = httpx.AsyncClient(transport=async_transport(peer, inner=inner), timeout=20)
        await client.post("http://orders/")
        await asyncio.sleep(0.01)
        if (child := os.fork()) == 0:
            os.read(from_parent, 1)
            gc.collect()
            os._exit(0)
        children.append(child)
        await client.post("http://orders/")
        await client.aclose()

gc.disable()
uvloop.run(main(start_peer(PeerConfig(bind="127.0.0.1:0"))))
"""


def test_a_child_that_collects_garbage_leaves_uvloop_its_connections():
    run_program("-c", UVLOOP)  # the parent would get a `ReadTimeout`


GEVENT = """
from gevent import monkey
monkey.patch_all()
import os, sys
from gossamer.client import attach

peer = attach(sys.argv[1])
peer.register("green", port=1, check=lambda: True)
watch = peer.broadcasts()
child = os.fork()
for number in range(10):
    if not child:
        peer.broadcast(f"n{number}", "text")
    watch.wait(30)
    assert watch.take().name == f"n{number}"
os._exit(child and bool(os.waitpid(child, 0)[1]))
"""


def test_under_gevent_both_processes_get_all_broadcasts_and_print_nothing(http):
    assert run_program("-W", "ignore", "-c", GEVENT, http) == ""


KEPT_KEYS = """
import os, sys
from flask import Flask
from gossamer import PeerConfig
from gossamer.client import Client, attach
from gossamer.contrib.flask import register
from real.processes import eventually

http, kind, seed = sys.argv[1:]
config = attach(http) if kind == "attached" else PeerConfig(bind="127.0.0.1:0", join=[seed])
flags = register(Flask("shop"), config, "shop", port=1).kv
assert flags.get(kind) is None
if (child := os.fork()) == 0:
    Client(http).kv.put(kind, "on", durable=False)
    eventually(lambda: flags.get(kind) is not None, 20)
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
"""


@pytest.mark.parametrize("kind", ["embedded", "attached"])
def test_a_store_that_was_kept_before_a_fork_shows_later_writes(seed, http, kind):
    run_program("-c", KEPT_KEYS, http, kind, format_address(seed.address))
