"""The manual's "Several hosts" on untidy networks, judged by calls from another host."""

import json
import re
import subprocess
import sys

import pytest
from manual import code_blocks, manual_page
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import eventually

pytestmark = [*needs_namespaces(), pytest.mark.long, pytest.mark.extras]

HOST_ROUTE = """

@app.get("/host")
async def host() -> str:
    return os.uname().nodename
"""
CALLER = """
import json, sys
import httpx
from gossamer import PeerConfig, run_in_thread
from gossamer.contrib.httpx import transport

def call():
    try:
        return client.get("http://orders/host", timeout=2).json()
    except Exception as error:
        return repr(error)

with run_in_thread(PeerConfig(join=sys.argv[1:])) as peer:
    for _ in sys.stdin:
        with httpx.Client(transport=transport(peer)) as client:
            print(json.dumps([call() for _ in range(6)]), flush=True)
"""
PLAIN_APP = "import os\nfrom fastapi import FastAPI\napp = FastAPI()\n"


def manual_app(seeds):
    """Return the manual's application, with the settings of "Several hosts" for these seeds."""
    blocks = code_blocks(manual_page("python.md"), "python")
    config = next(block for block in blocks if "10.0.0.7:7941" in block)
    config = re.sub(r"\[.*\]", json.dumps(seeds), config)
    return config + blocks[0].replace("PeerConfig.local()", "config")


def serve(lab, host, source, *, listen="0.0.0.0", wrapper=()):
    """Run an application under uvicorn, and return the path of its log once it listens."""
    (host.directory / "orders.py").write_text(source + HOST_ROUTE)
    log = host.directory / "orders.log"
    uvicorn = [sys.executable, "-m", "uvicorn", "--no-access-log", "--host", listen, "orders:app"]
    with log.open("w") as output:
        process = subprocess.Popen(
            [*host.prefix, *wrapper, *uvicorn], cwd=host.directory, stdout=output, stderr=output
        )
    lab.stack.enter_context(process)
    lab.stack.callback(process.terminate)
    lab.stack.callback(lambda: sys.stdout.write(f"--- {host.name}\n{log.read_text()}"))
    eventually(lambda: "Uvicorn running" in log.read_text(), 60)
    return log


def assert_calls_succeed(host, seeds, servers):
    """Wait until no call from a host fails, and each of the servers gets some."""
    expected = {server.hostname for server in servers}
    with host.start(sys.executable, "-c", CALLER, *seeds) as caller:

        def results():
            print(file=caller.stdin, flush=True)
            return set(json.loads(caller.stdout.readline()))

        try:
            eventually(lambda: results() == expected, 60, pause=1)
        except AssertionError:
            pytest.fail(f"calls gave {results()}")
        caller.communicate(timeout=30)


def vagrant_hosts(lab):
    """Return three hosts that all have the same address on the interface of their default route."""
    hosts = [lab.host(network=network, gateway=False) for network in [lab.network()] * 3]
    for host in hosts:
        add_dead_end(host)
    return hosts


def add_dead_end(host):
    """Give a host a default route that leads to no other host."""
    for command in (
        "link add nat0 type veth peer name nat1",
        "address add 10.0.2.15/24 dev nat0",
        "link set nat0 up",
        "link set nat1 up",
        "route add default via 10.0.2.2",
    ):
        host.run("ip", *command.split()).check_returncode()


# Two interfaces


@outside_ci
def test_helpers_alone_on_hosts_with_two_interfaces(lab):
    *servers, client = vagrant_hosts(lab)
    seeds = [f"{host.address}:7941" for host in servers]
    for host in servers:
        serve(lab, host, manual_app(seeds))
    assert_calls_succeed(client, seeds, servers)


def test_a_peer_without_seeds_corrects_its_address_beside_another_peer(lab):
    server, client, _ = vagrant_hosts(lab)
    peer = server.peer("first")
    peer.register("orders", "orders-1", port=8000)
    serve(lab, server, manual_app([server.seed]).replace('"orders"', '"other"'))
    assert_calls_succeed(client, [server.seed], [server])
    assert not peer.logged("WARNING")


@outside_ci
def test_applications_that_join_the_peer_of_their_host_correct_their_addresses(lab):
    *servers, client = vagrant_hosts(lab)
    seeds = [host.seed for host in servers]
    for host in servers:
        host.peer(host.name, "--join", seeds[0], "--join", seeds[1])
    for host in servers:
        serve(lab, host, manual_app(["127.0.0.1:7940"]))
    assert_calls_succeed(client, seeds, servers)


@outside_ci
@pytest.mark.parametrize("app_joins", ["the seed", "loopback"])
def test_peers_may_start_before_the_tunnel_to_their_seed(lab, app_joins):
    tunnel = lab.network()
    client = lab.host(network=tunnel, gateway=False)
    server = lab.host(network=tunnel, gateway=False)
    address = server.address
    server.interfaces[0].set_addresses()
    add_dead_end(server)
    client.peer("seed")
    peer = server.peer("early", "--join", client.seed)
    serve(lab, server, manual_app([client.seed if app_joins == "the seed" else "127.0.0.1:7940"]))
    server.interfaces[0].set_addresses(address)
    assert_calls_succeed(client, [client.seed], [server])
    assert peer.member("early")["address"] == server.seed
    assert not peer.logged("reach this peer at 10.0.2.15")
