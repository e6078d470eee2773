"""A canary gets no call at 0 %, and all at 100 %, from clients that see a status or an order."""

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from urllib.request import urlopen

import pytest
from manual import code_blocks
from real.ports import free_port
from real.processes import eventually
from vendors import nacos_programs
from vendors.eureka_programs import Program, ends

LIMIT = 60.0
CALLS = 30
TUTORIAL = Path(__file__).parents[2] / "docs/start/three-hosts.md"
ORDERS = """
require("node:http").createServer((_, response) => response.end(`"${process.argv[1]}"`))
  .listen(process.argv[2], "127.0.0.1");
"""
# Prints the versions that respond to each batch of calls.
EUREKA_CALLER = f"""
import asyncio, sys
from py_eureka_client.eureka_client import EurekaClient
async def main():
    client = EurekaClient(sys.argv[1], should_register=False, renewal_interval_in_secs=1)
    await client.start()
    while True:
        versions = {{await client.do_service("orders", "/", "json") for _ in range({CALLS})}}
        print(*sorted(versions), flush=True)
asyncio.run(main())
"""


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def start_node(stack, *words):
    stack.callback(stack.enter_context(subprocess.Popen(["node", *words])).kill)


def get(port):
    try:
        with urlopen(f"http://127.0.0.1:{port}/", timeout=LIMIT) as response:
            return response.read().decode()
    except OSError:
        return ""


def set_canary(peer, rule):
    values = {"gossamer/traffic/orders": f'canary = "{rule}"'}
    assert peer.ask("POST", "/v1/kv", {"values": values})[0] == 200


@pytest.fixture
def peer(peers, stack):
    """Return a peer with two instances of `v1` and one of `v2`, which leads the lookups."""
    peer = peers.start("a")
    for name, version in (("a", "v2"), ("b", "v1"), ("c", "v1")):
        port = free_port()
        start_node(stack, "-e", ORDERS, version, str(port))
        eventually(lambda port=port: get(port), LIMIT)
        peer.register("orders", name, address="127.0.0.1", port=port, tags=[version])
    return peer


def test_the_shop_of_the_tutorial(peer, stack, tmp_path):
    port, program = free_port(), tmp_path / "shop.mjs"
    text = code_blocks(TUTORIAL, "js")[0].replace("127.0.0.1:8761", peer.http)
    program.write_text(text.replace("listen(3000)", f'listen({port}, "127.0.0.1")'))
    start_node(stack, program)
    eventually(lambda: get(port), LIMIT)
    for percent, version in ((0, "v1"), (100, "v2"), (0, "v1")):
        set_canary(peer, f"v2 {percent}%")
        assert {get(port).split()[-1] for _ in range(CALLS)} == {version}


def test_a_client_of_eureka(peer, stack, tmp_path):
    command = sys.executable, "-c", EUREKA_CALLER, f"http://{peer.http}/eureka"
    caller = ends(stack, Program(tmp_path, "caller", command))

    def await_batch(versions):
        eventually(lambda: caller.output.read_text().splitlines()[-1:] == [versions], LIMIT)

    await_batch("v1 v2")
    for percent, version in ((0, "v1"), (100, "v2"), (0, "v1")):
        set_canary(peer, f"v2 {percent}%")
        await_batch(version)


@pytest.mark.parametrize("kind", nacos_programs.USUAL)
def test_a_client_of_nacos(kind, peers, stack, tmp_path):
    server = f"127.0.0.1:{nacos_programs.nacos_port()}"
    peer = peers.start("a", "--nacos", server)
    peer.register("orders", "new", address="127.0.0.1", metadata={"version": "2"})
    client = ends(stack, nacos_programs.Client(tmp_path, kind, "orders", "setting", [server]))

    def await_versions(*versions):
        eventually(lambda: set(client.known()["instances"].values()) == {*versions}, LIMIT)

    await_versions("1", "2")
    # No state comes twice: a client that polls may miss a change and its reversal.
    for percent, version in ((0, "1"), (100, "2")):
        set_canary(peer, f"2 {percent}%")
        await_versions(version)
