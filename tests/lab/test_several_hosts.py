"""The manual's "Several hosts" on untidy networks, judged by calls from another host."""

import json
import re
import socket
import subprocess
import sys
from functools import partial

import pytest
from manual import code_blocks, manual_page
from real.command_line import gossamer
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import GOSSAMER, eventually, throughout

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
    print(json.dumps({one.id: one.address for one in peer.lookup("orders")}))
"""
PLAIN_APP = "import os\nfrom fastapi import FastAPI\napp = FastAPI()\n"


@pytest.fixture
def lab(untrusted_lab, monkeypatch):
    """All peers have the key in the variable, as the page says."""
    monkeypatch.setenv("GOSSAMER_MESH_KEY", gossamer("keygen", "-").out)
    return untrusted_lab


def manual_app(seeds):
    """Return the manual's application, with the settings of "Several hosts" for these seeds."""
    blocks = code_blocks(manual_page("python.md"), "python")
    config = next(block for block in blocks if "10.0.0.7:7940" in block)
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


def serve_as(form, lab, host, seeds, listen="0.0.0.0"):
    """Run the application with a helper or under `exec`, as the words of `form` say."""
    joins = [f"--join={seed}" for seed in seeds]
    if "attached" in form:
        host.peer(host.name, "--bind", "[::]:7941", *joins)
    if "exec" in form:
        options = ["--http=127.0.0.1:8761"] if "attached" in form else ["--bind=[::]:7941", *joins]
        if "check" in form:
            options.append("--check-tcp")
        wrapper = [*GOSSAMER, "exec", "orders", "--port=8000", *options, "--"]
        return serve(lab, host, PLAIN_APP, listen=listen, wrapper=wrapper)
    source = manual_app(seeds)
    if "attached" in form:
        source = source.replace("lifespan(config", "lifespan(gossamer.client.attach()")
    if "check" in form:
        source = source.replace("port=port", "port=port, check=gossamer.HttpCheck('/')")
    return serve(lab, host, "import gossamer.client\n" + source, listen=listen)


def assert_calls_succeed(host, seeds, servers):
    """Wait until no call from a host fails, and each server gets some; return addresses by id."""
    expected = {server.hostname for server in servers}
    with host.start(sys.executable, "-c", CALLER, *seeds) as caller:

        def results():
            print(file=caller.stdin, flush=True)
            return set(json.loads(caller.stdout.readline()))

        try:
            eventually(lambda: results() == expected, 60, pause=1)
        except AssertionError:
            pytest.fail(f"calls gave {results()}")
        return json.loads(caller.communicate(timeout=30)[0])


def warnings_in(log):
    return [line for line in log.read_text().splitlines() if "INFO" not in line]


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
@pytest.mark.parametrize("form", ["helper", "exec"])
def test_applications_that_join_the_peer_of_their_host_correct_their_addresses(lab, form):
    *servers, client = vagrant_hosts(lab)
    seeds = [host.seed for host in servers]
    peers = [host.peer(host.name, "--join", seeds[0], "--join", seeds[1]) for host in servers]
    logs = [serve_as(form, lab, host, ["127.0.0.1:7940"]) for host in servers]
    assert_calls_succeed(client, seeds, servers)
    assert [line for log in logs for line in warnings_in(log)] == []
    assert [line for peer in peers for line in peer.logged("(?i)warn")] == []


@outside_ci
@pytest.mark.parametrize(
    "form", ["attached helper", "attached helper check", "attached exec check"]
)
def test_hosts_that_start_apart_do_not_share_a_default_id(lab, form):
    first, second, client = vagrant_hosts(lab)
    second.interfaces[0].set_carrier(False)
    logs = []
    for host in (first, second):
        logs.append(serve_as(form, lab, host, ["mdns:shop"]))
        lookup = partial(host.run, *GOSSAMER, "lookup", "orders")
        eventually(lambda lookup=lookup: "orders-10.0.2.15-8000" in lookup().stdout, 30)
    second.interfaces[0].set_carrier(True)
    assert assert_calls_succeed(client, [f"{first.address}:7941"], [first, second]) == {
        "orders-10.0.2.15-8000": first.address,
        f"orders-{second.address}-8000": second.address,
    }
    assert [line for log in logs for line in warnings_in(log)] == []


@outside_ci
def test_an_attached_program_ends_its_renamed_instance_by_the_former_id(lab):
    first, second, _ = vagrant_hosts(lab)
    peer = first.peer("a")
    peer.gossamer("register", "orders", "--port=8000")
    joiner = second.peer("b")
    program = (
        "import gossamer.client\n"
        "peer = gossamer.client.attach(first_wait=20)\n"
        "instance = peer.register('orders', port=8000)\n"
        "print(instance.id, flush=True)\n"
        "peer.wait_for('orders', count=2, timeout=30)\n"
        "print(peer.deregister('orders', instance.id).id, flush=True)\n"
        "input()\n"
    )

    def lists_only_the_first():
        output = peer.gossamer("lookup", "orders").out
        return f"{first.address}:8000" in output and second.address not in output

    with second.start(sys.executable, "-c", program) as process:
        assert process.stdout.readline() == "orders-10.0.2.15-8000\n"
        joiner.gossamer("join", first.seed)
        assert process.stdout.readline() == f"orders-{second.address}-8000\n"
        eventually(lists_only_the_first, 10)
        throughout(lists_only_the_first, 5)  # longer than a renewal takes
        process.communicate("\n", timeout=30)
    assert lists_only_the_first()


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


@outside_ci
def test_the_check_of_an_attached_program_moves_with_its_host(lab):
    host = lab.host()
    peer = host.peer("a")
    program = (
        "import socket, gossamer.client\n"
        "peer = gossamer.client.attach(first_wait=20)\n"
        "peer.register('orders', port=8000, check=gossamer.TcpCheck(), every=0.2)\n"
        "print(flush=True)\n"
        "server = socket.create_server((input(), 8000))\n"
        "print(peer.wait_for('orders', timeout=15)[0].address)\n"
    )
    moved = host.address.rpartition(".")[0] + ".99"
    with host.start(sys.executable, "-c", program) as process:
        process.stdout.readline()
        host.interfaces[0].set_addresses(moved)
        assert process.communicate(moved, timeout=30)[0].strip() == moved
    assert peer.member("a")["address"] == f"{moved}:7940"


# Two IP versions


def dual_stack_hosts(lab, count):
    """Return hosts whose names `web0.lan`, `web1.lan` and so on resolve to IPv6 first."""
    network = lab.network()
    hosts = [lab.host(f"web{number}", network, gateway=False) for number in range(count)]
    for number, host in enumerate(hosts, 1):
        host.interfaces[0].set_addresses(host.address, f"2001:db8:1::{number}")
    names = {f"{host.name}.lan": host.addresses for host in hosts}
    for host in hosts:
        host.set_names(names)
    return hosts


@pytest.mark.parametrize(
    ("forms", "seeds_by", "listen"),
    [
        (["helper", "exec"], "name", "0.0.0.0"),
        pytest.param(["helper", "helper"], "name", "0.0.0.0", marks=outside_ci),
        pytest.param(["helper", "helper", "exec"], "name", "::", marks=outside_ci),
        pytest.param(["helper", "attached helper", "exec"], "address", "::", marks=outside_ci),
        pytest.param(["helper check", "exec check"], "name", "0.0.0.0", marks=outside_ci),
        pytest.param(
            ["attached helper check", "attached exec check"], "name", "0.0.0.0", marks=outside_ci
        ),
    ],
)
def test_an_instance_gets_the_ip_version_of_its_server(lab, forms, seeds_by, listen):
    *servers, client = dual_stack_hosts(lab, len(forms) + 1)
    seeds = [f"{host.name}.lan" if seeds_by == "name" else host.address for host in servers[:2]]
    seeds = [f"{seed}:7941" for seed in seeds]
    logs = [
        serve_as(form, lab, host, seeds, listen) for form, host in zip(forms, servers, strict=True)
    ]
    addresses = assert_calls_succeed(client, seeds, servers)
    expected = [host.addresses[listen == "::"] for host in servers]
    assert sorted(addresses.values()) == expected
    assert addresses[f"orders-{expected[0]}-8000"] == expected[0]
    # The first server has waited for its seed. Until the port is open, a check fails, and on a
    # busy machine `exec` says that it waits.
    usual = "INFO|check of .* is critical|gets no calls until"
    lines = logs[-1].read_text().splitlines()
    assert [line for line in lines if not re.search(usual, line)] == []


def test_register_warns_if_the_port_accepts_only_elsewhere(lab):
    [host] = dual_stack_hosts(lab, 1)
    second = lab.plug(host).addresses[0]
    peer = host.peer("a", "--advertise", host.address)
    assert peer.gossamer("register", "orders", "--port=8000").err == ""
    for listen, advised in {
        "0.0.0.0": None,
        host.address: None,
        "127.0.0.1": "127.0.0.1",
        "::1": "::1",
        "::": "2001:db8:1::1",
        second: second,
    }.items():
        family = socket.AF_INET6 if ":" in listen else socket.AF_INET
        with host.call(partial(socket.create_server, (listen, 8000), family=family)):
            result = peer.gossamer("register", "orders", "--port=8000")
            assert (result.code, result.out) == (0, f"orders-{host.address}-8000\n")
            if advised is not None:
                assert f"--address {advised}" in result.err
                result = peer.gossamer("register", "orders", "--port=8000", "--address", advised)
            assert result.err == ""


@outside_ci
def test_exec_warns_once_about_a_server_on_loopback(lab):
    host = lab.host()
    log = serve_as("exec", lab, host, [f"{host.address}:7941"], "127.0.0.1")
    eventually(lambda: "listen on 0.0.0.0, or use --address 127.0.0.1" in log.read_text(), 30)
    throughout(lambda: log.read_text().count("Warning") == 1, 3)
