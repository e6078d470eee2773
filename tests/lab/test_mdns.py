"""Peers find each other by real multicast DNS, on networks without a route to the outside."""

import socket
import sys
from contextlib import ExitStack

import pytest
from real.command_line import gossamer
from real.lab import open_network_lab
from real.namespaces import ip, needs_namespaces
from real.needed import outside_ci
from real.processes import GOSSAMER_ON_MACOS, eventually, everywhere

pytestmark = [*needs_namespaces(), pytest.mark.extras]

SHOP = ("--join", "mdns:shop")

# Serves its hostname. For each line of input, it calls all instances, and prints the responses.
_SERVICE = """
import socket, sys, threading
from gossamer import PeerConfig, run_in_thread

family = socket.AF_INET6
server = socket.create_server(("::", 8000), family=family, dualstack_ipv6=True)

def serve():
    while True:
        with server.accept()[0] as connection:
            connection.sendall(socket.gethostname().encode())

def call(instance):
    try:
        with socket.create_connection((instance.address, instance.port), 1) as connection:
            return connection.recv(100).decode()
    except OSError:
        return "failed"

threading.Thread(target=serve, daemon=True).start()
print("starting", flush=True)
with run_in_thread(PeerConfig(join=[sys.argv[1]])) as peer:
    peer.register("orders", port=8000)
    for _ in sys.stdin:
        print(*sorted(map(call, peer.lookup("orders"))), flush=True)
"""


@pytest.fixture
def lab(tmp_path):
    with open_network_lab(tmp_path) as lab:
        yield lab


def make_host(lab, name, lan, layout):
    if layout in ("one interface", "IPv6"):
        return lab.host(name, lan, ipv4=layout != "IPv6", ipv6=layout == "IPv6", gateway=False)
    # The default route leads to a network at which the other hosts do not reach this one.
    host = lab.host(name, gateway=False)
    host.interfaces[0].set_addresses("10.0.2.15")
    ip("-n", host.namespace, "route", "add", "default", "via", "10.0.2.2")
    lab.plug(host, lan)
    return host


def start_service(stack, host, seed="mdns:shop"):
    service = stack.enter_context(host.start(sys.executable, "-c", _SERVICE, seed))
    assert service.stdout.readline() == "starting\n", service.stderr.read()
    return service


def responses(service):
    print(file=service.stdin, flush=True)
    return service.stdout.readline().split()


def await_calls(services):
    eventually(lambda: all(responses(service) == ["a", "b", "c"] for service in services), 10)


@pytest.mark.parametrize(
    "layout",
    [
        "two interfaces",
        pytest.param("one interface", marks=outside_ci),
        pytest.param("IPv6", marks=outside_ci),
    ],
)
def test_three_hosts_serve_calls_also_after_a_restart_with_new_addresses(lab, layout):
    lan = lab.network()
    *hosts, fourth = [make_host(lab, name, lan, layout) for name in "abcd"]
    blog = start_service(lab.stack, fourth, "mdns:blog")
    with ExitStack() as stack:
        first = start_service(stack, hosts[0])
        assert responses(first) == ["a"]  # it has chosen its address without any other peer
        await_calls([first, *(start_service(stack, host) for host in hosts[1:])])
    for host in hosts:
        host.interfaces[-1].set_addresses(lan.next_addresses()[layout == "IPv6"])
    await_calls([start_service(lab.stack, host) for host in hosts])
    assert responses(blog) == ["d"]


@outside_ci
def test_groups_with_two_peers_on_a_host_merge_when_a_cable_is_plugged_in(lab):
    lan = lab.network()
    hosts = [make_host(lab, name, lan, "two interfaces") for name in "ab"]
    cable = hosts[0].interfaces[-1]
    cable.set_carrier(False)
    peers = [
        host.peer(f"{host.name}{number}", *SHOP, "--bind", "0.0.0.0:0")
        for host in hosts
        for number in (1, 2)
    ]
    everywhere(peers, lambda peer: peer.is_calm(2), 10)
    assert not any(peer.logged("(?i)warn") for peer in peers)
    cable.set_carrier(True)
    everywhere(peers, lambda peer: peer.is_calm(4), 30)

    def has_moved_to_lan(peer):
        return peers[0].member(peer.name)["address"].startswith(peer.host.addresses[-1])

    everywhere(peers, has_moved_to_lan, 10)


@outside_ci
def test_hosts_that_start_apart_at_one_address_all_get_calls(lab):
    lan = lab.network()
    hosts = [make_host(lab, name, lan, "two interfaces") for name in "abc"]
    for host in hosts:
        host.interfaces[-1].set_carrier(False)
    services = [start_service(lab.stack, host) for host in hosts]
    assert [responses(service) for service in services] == [["a"], ["b"], ["c"]]
    for host in hosts:
        host.interfaces[-1].set_carrier(True)
    eventually(lambda: all(responses(service) == ["a", "b", "c"] for service in services), 30)


@outside_ci
def test_announcements_follow_a_new_address_and_end_with_the_peer(lab):
    one, two = lab.hosts(2, lab.network())
    first = one.peer("a", *SHOP, program=GOSSAMER_ON_MACOS)
    eventually(lambda: first.is_calm(1), 3)
    one.change_address()
    second = two.peer("b", *SHOP)
    everywhere([first, second], lambda peer: peer.is_calm(2), 30)
    assert second.info()["seeds"] == [one.seed]
    first.stop()
    eventually(lambda: not second.info()["seeds"], 5)


@outside_ci
def test_peers_of_a_host_without_a_network_meet(lab):
    host = lab.host()
    ip("-n", host.namespace, "link", "del", "eth0")
    peers = [host.peer(name, *SHOP) for name in "ab"]
    everywhere(peers, lambda peer: peer.is_calm(2), 10)


@outside_ci
def test_the_key_decides_also_during_a_rotation(lab, tmp_path):
    old, new, wrong = (str(tmp_path / name) for name in ("old", "new", "wrong"))
    for path, number in ((old, "1"), (new, "2"), (wrong, "1")):
        assert gossamer("keygen", "--id", number, path).code == 0
    one, two, three = lab.hosts(3, lab.network())
    first = one.peer("a", *SHOP, "--key-file", old)
    eventually(lambda: first.is_calm(1), 3)
    assert first.gossamer("keys", "add", new).code == 0
    assert first.gossamer("keys", "use", "2").code == 0
    second = two.peer("b", *SHOP, "--key-file", new)
    stranger = three.peer("c", *SHOP, "--key-file", wrong)
    eventually(lambda: "key" in stranger.reasons().get("not-joined", ""), 10)
    everywhere([first, second], lambda peer: peer.is_calm(2), 10)


@outside_ci
def test_a_taken_mdns_port_is_reported_and_retried(lab):
    host = lab.host()
    with host.call(lambda: socket.socket(type=socket.SOCK_DGRAM)) as rival:
        rival.bind(("", 5353))
        peer = host.peer("a", *SHOP)
        eventually(lambda: "UDP port 5353" in peer.reasons().get("not-joined", ""), 10)
    eventually(lambda: peer.is_calm(1), 10)


ISOLATED = "seed mdns:shop reaches no other host"


def test_hosts_without_a_usable_address_say_so_and_meet_once_they_have_one(lab):
    lan = lab.network()
    hosts = [lab.host(name, lan, gateway=False) for name in "ab"]
    for number, host in enumerate(hosts, 1):
        host.interfaces[0].set_addresses(f"169.254.7.{number}")
    peers = [host.peer(host.name, *SHOP) for host in hosts]
    everywhere(peers, lambda peer: peer.logged(f"{ISOLATED}.*link-local"), 20)
    for number, host in enumerate(hosts, 1):
        # The address stays tentative for 3 s, which is longer than a peer needs to notice it.
        settings = [f"net.ipv6.conf.eth0.{name}" for name in ("accept_dad=1", "dad_transmits=3")]
        host.run("sysctl", *settings).check_returncode()
        ip("-n", host.namespace, "address", "add", f"fd00:7::{number}/64", "dev", "eth0")
    everywhere(peers, lambda peer: peer.is_calm(2), 40)


@outside_ci
def test_a_peer_that_is_bound_to_a_link_local_address_needs_a_seed_address(lab):
    lan, peers = lab.network(), []
    for number, name in enumerate("ab", 1):
        host = lab.host(name, lan, gateway=False)
        host.interfaces[0].set_addresses(f"169.254.7.{number}")
        peers.append(host.peer(host.name, *SHOP, "--bind", f"169.254.7.{number}:7946"))
    everywhere(peers, lambda peer: peer.logged(f"{ISOLATED}.*link-local"), 20)
    assert peers[1].gossamer("join", "169.254.7.1:7946").code == 0
    everywhere(peers, lambda peer: peer.is_calm(2), 20)


@pytest.mark.parametrize("moment", ["start", pytest.param("later", marks=outside_ci)])
def test_an_interface_that_is_down_gets_one_warning_and_no_traceback(lab, tmp_path, moment):
    host, log = lab.host("a", lab.network()), tmp_path / "program.log"
    program = f"import logging; logging.basicConfig(filename={str(log)!r})\n{_SERVICE}"
    if moment == "start":
        ip("-n", host.namespace, "link", "set", "eth0", "down")
    with host.start(sys.executable, "-c", program, "mdns:shop") as service:
        assert service.stdout.readline() == "starting\n"
        responses(service)
        ip("-n", host.namespace, "link", "set", "eth0", "down")
        eventually(lambda: ISOLATED in log.read_text(), 20)
        service.communicate(timeout=20)
    assert log.read_text().count(ISOLATED) == 1
    assert "Traceback" not in log.read_text()
