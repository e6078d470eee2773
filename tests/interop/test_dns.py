"""Third-party resolvers and programs find services by name, each on its own host.

Programs use their host's resolver, so each test has a host with its own `/etc/resolv.conf`.
"""

import json
import re
import signal
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest
from manual import manual_page
from real.lab import Host, NetworkLab, open_network_lab
from real.lab_peers import LabPeer
from real.namespaces import needs_namespaces
from real.needed import only_all
from real.processes import eventually
from vendors.eureka_programs import BUILD

pytestmark = needs_namespaces()

ORDERS = "orders.service.gossamer"
PAGE = manual_page("dns.md").read_text()
LIMIT = 60.0
PORT = "8600"
COREDNS = BUILD / "coredns"
RESOLVED = BUILD / "systemd-resolved/lib/systemd/systemd-resolved"


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[NetworkLab]:
    """Yield a laboratory whose hosts end with the test."""
    with open_network_lab(tmp_path) as lab:
        yield lab


@pytest.fixture
def host(lab: NetworkLab) -> Host:
    """Return a host that resolves all names at 127.0.0.1."""
    return lab.host()


def shop(peer: LabPeer, *numbers: int) -> None:
    """Register instances of a service."""
    for number in numbers:
        peer.register("orders", f"orders-{number}", address=f"10.1.0.{number}", port=80 + number)


def found(host: Host, *command: str) -> list[str]:
    """Return the words in a program's output, sorted."""
    return sorted(host.run(*command).stdout.split())


def test_dig(host: Host) -> None:
    """dig sends a cookie, and repeats by TCP a query whose response is too large for UDP."""
    peer = host.peer("a", "--dns", f"127.0.0.1:{PORT}")
    dig = partial(found, host, "dig", "@127.0.0.1", "-p", PORT, "+short")
    shop(peer, 1, 2)
    assert dig(ORDERS) == ["10.1.0.1", "10.1.0.2"]
    assert len(dig(ORDERS, "SRV")) == 2 * 4
    shop(peer, *range(1, 61))
    assert len(dig(ORDERS, "+noedns")) == 60
    whole = host.run("dig", "@127.0.0.1", "-p", PORT, ORDERS, "SRV").stdout
    assert "ANSWER: 60, AUTHORITY: 0, ADDITIONAL: 61" in whole
    assert "Warning" not in whole
    assert "status: NXDOMAIN" in host.run("dig", "@127.0.0.1", "-p", PORT, "no.gossamer").stdout


def test_the_c_library(lab: NetworkLab, host: Host) -> None:
    """The C library requests IPv4 and IPv6 together, and uses the second server if one is down."""
    first = host.peer("a", "--dns", "127.0.0.1:53")
    second = lab.host()
    other = second.peer("b", "--dns", "0.0.0.0:53", "--join", host.seed)
    shop(first, 1)
    other.register("orders", "orders-2", address="fd00::7", port=80)
    eventually(lambda: other.lookup("orders") == first.lookup("orders"), LIMIT)

    def look_up(name: str) -> list[str]:
        return found(host, "getent", "ahosts", name)

    resolved = host.run("getent", "ahosts", ORDERS)
    assert resolved.returncode == 0
    assert {line.split()[0] for line in resolved.stdout.splitlines()} == {"10.1.0.1", "fd00::7"}
    assert host.run("getent", "ahosts", "nothing.service.gossamer").returncode == 2
    began = time.monotonic()
    assert host.run("getent", "ahosts", "www.example.com").returncode == 2
    assert time.monotonic() - began < 4, "a server that is silent costs 5 s"
    assert found(host, "getent", "hosts", "10.1.0.1")[-1] == ORDERS

    host.set_servers("127.0.0.1", second.address)
    first.kill()
    eventually(lambda: other.members()["a"] != "alive", LIMIT)
    other.register("orders", "orders-3", address="10.1.0.3", port=80)
    assert "10.1.0.3" in look_up(ORDERS)


# The usual settings, except for the port, with the strictest checks of servers.
UNBOUND = """
include: "{directory}/gossamer.conf"
server:
    directory: "{directory}"
    chroot: ""
    username: ""
    pidfile: ""
    use-syslog: no
    do-daemonize: no
    interface: 127.0.0.1
    trust-anchor: ". DS 20326 8 2 E06D44B80B8F1D39A95C0B0D7C65D08458E880409BBC683457104237C7F8EC8D"
    qname-minimisation-strict: yes
    use-caps-for-id: yes
remote-control:
    control-enable: no
"""


def documented(name: str) -> str:
    """Return the settings for a program from the manual page."""
    block = re.search(rf"^\*\*{name}\*\*.*?\n```\w*\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE)
    assert block is not None, name
    return block[1]


@contextmanager
def resolver(host: Host, name: str) -> Iterator[None]:
    """Run a resolver at port 53 that forwards the mesh's domain to the peer."""
    directory = host.directory
    settings = directory / "gossamer.conf"
    settings.write_text(documented(name))
    match name:
        case "unbound":
            (directory / "unbound.conf").write_text(UNBOUND.format(directory=directory))
            command = ["unbound", "-d", "-c", str(directory / "unbound.conf")]
        case "dnsmasq":
            command = ["dnsmasq", "--keep-in-foreground", "--no-resolv", "--user=root"]
            command += [f"--conf-file={settings}", "--pid-file="]
        case _:
            command = [str(COREDNS), "-conf", str(settings)]
    with host.start(*command) as process:
        asks = ("dig", "+short", "+tries=1", "+time=1", "gossamer", "SOA")
        eventually(lambda: process.poll() is not None or "ns." in host.run(*asks).stdout, LIMIT)
        assert process.poll() is None, process.communicate()
        yield


@pytest.mark.parametrize("name", ["unbound", "dnsmasq", "CoreDNS"])
def test_a_resolver_of_the_host_passes_questions_on(host: Host, name: str) -> None:
    """Changes show immediately, also for a missing name, because resolvers must not cache."""
    if name == "CoreDNS" and not COREDNS.exists():
        pytest.skip("`make interop-all` builds CoreDNS if there is go")
    peer = host.peer("a", "--dns", f"127.0.0.1:{PORT}")
    with resolver(host, name):
        assert host.run("getent", "ahosts", ORDERS).returncode == 2
        shop(peer, 1, 2)
        assert {"10.1.0.1", "10.1.0.2"} < set(found(host, "getent", "ahosts", ORDERS))
        peer.ask("DELETE", "/v1/services/orders/instances/orders-1")
        assert found(host, "dig", "+short", ORDERS) == ["10.1.0.2"]
        assert "82" in found(host, "dig", "+short", "_orders._tcp.service.gossamer", "SRV")
        shop(peer, *range(1, 101))
        assert len(found(host, "dig", "+short", "+tcp", ORDERS)) == 100
        assert found(host, "dig", "+short", "v9.orders.service.gossamer") == []


@only_all
def test_unbound_recovers_with_the_peer(host):
    """unbound stops asking a server once its timeout for it has doubled to two minutes."""
    peer = host.peer("a", "--dns", f"127.0.0.1:{PORT}")
    ask = partial(found, host, "dig", "+short", "+tries=1", "+time=1")
    with resolver(host, "unbound"):
        peer.kill()
        deadline = time.monotonic() + 300
        while time.monotonic() < deadline:
            assert "10.1.0.1" not in ask(ORDERS)
            time.sleep(0.2)
        shop(host.peer("a", "--dns", f"127.0.0.1:{PORT}"), 1)
        eventually(lambda: ask(ORDERS) == ["10.1.0.1"], 30, pause=0.2)


# Private mounts keep both daemons away from the machine's own files. With a read-only /sys,
# networkd does not wait for udev.
SYSTEMD = """
mount -t tmpfs none /run
mount --bind "$0/systemd" /etc/systemd
mount --bind "$0/passwd" /etc/passwd
mount -o remount,bind,ro /sys
mkdir /run/systemd
/lib/systemd/systemd-networkd &
"$1"
"""


@contextmanager
def systemd_resolved(host, upstream):
    """Run networkd and resolved with the manual's files, and a global server for other names."""
    etc = host.directory / "systemd"
    (etc / "network").mkdir(parents=True)
    (etc / "resolved.conf").write_text(f"[Resolve]\nDNS={upstream}\nDomains=corp.example\n")
    _, *files = re.split(r"(?m)^# /etc/systemd/(.*)$", documented("systemd-resolved"))
    for name, text in zip(files[::2], files[1::2], strict=True):
        (etc / name).write_text(text)
    users = "root:x:0:0::/:", "systemd-network:x:901:901::/:", "systemd-resolve:x:902:902::/:"
    (host.directory / "passwd").write_text("\n".join([*users, ""]))
    host.set_servers("127.0.0.53")
    isolated = "unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"
    with host.start(*isolated, "sh", "-ec", SYSTEMD, str(host.directory), str(RESOLVED)) as process:
        asks = ("dig", "+short", "+tries=1", "+time=1", "gossamer", "SOA")
        eventually(lambda: process.poll() is not None or "ns." in host.run(*asks).stdout, LIMIT)
        assert process.poll() is None, process.communicate()
        yield


@pytest.mark.skipif(not RESOLVED.exists(), reason="`make interop` unpacks systemd-resolved")
def test_systemd_resolved_sends_the_peer_only_its_domains(lab, host):
    """The host has a name server of its own and a search domain."""
    peer = host.peer("a", "--dns", f"127.0.0.1:{PORT}")
    lab.dns.set("wiki.corp.example", "10.9.0.1")
    with systemd_resolved(host, host.interfaces[0].network.gateway):
        lab.dns.asked.clear()
        assert found(host, "dig", "+short", ORDERS) == []
        shop(peer, 1, 2)
        assert {"10.1.0.1", "10.1.0.2"} < set(found(host, "getent", "ahosts", ORDERS))
        peer.ask("DELETE", "/v1/services/orders/instances/orders-1")
        assert found(host, "dig", "+short", "orders.service.consul") == ["10.1.0.2"]
        assert found(host, "dig", "+short", ORDERS) == ["10.1.0.2"]
        assert not [name for name in lab.dns.asked if name.endswith(("gossamer", "consul"))]
        assert found(host, "dig", "+short", "wiki.corp.example") == ["10.9.0.1"]
        assert not peer.info().get("refused")
        peer.signal(signal.SIGSTOP)
        assert "status: NXDOMAIN" in host.run("dig", "+tries=1", "nothing.example").stdout


@only_all
def test_a_seed_resolves_although_the_first_name_server_is_silent(lab):
    """With the C library's own timeout of 5 s, for a host name and for an SRV record."""
    seed, silent, *hosts = lab.hosts(4)
    first = seed.peer("first")
    lab.dns.set("seed.example", seed.address)
    lab.dns.set("mesh.example", "7940 seed.example")
    lab.drop(target=silent)
    for host, name in zip(hosts, ("seed.example", "srv:mesh.example"), strict=True):
        host.set_servers(silent.address, host.interfaces[0].network.gateway, timeout=5)
        host.peer(host.name, "--join", name, serves=False)
    eventually(lambda: len(first.members("alive")) == 3, LIMIT)


@pytest.mark.parametrize("name", ["unbound", "dnsmasq"])
def test_a_host_name_that_only_one_host_knows(lab: NetworkLab, host: Host, name: str) -> None:
    """Other hosts get its address; for a loopback address, as on Debian, they get its peer's."""
    host.peer("a", "--dns", f"127.0.0.1:{PORT}")
    other = lab.host()
    other.set_names({"db.internal": "10.1.0.7", other.hostname: "127.0.1.1"})
    peer = other.peer("b", "--join", host.seed)
    peer.register("db", "one", address="db.internal", port=5432)
    peer.register("app", "one", address=other.hostname, port=8080)

    def addresses(service: str) -> set[str]:
        lines = host.run("getent", "ahosts", f"{service}.service.gossamer").stdout.splitlines()
        return {line.split()[0] for line in lines}

    with resolver(host, name):
        eventually(lambda: addresses("db") == {"10.1.0.7"}, LIMIT)
        eventually(lambda: addresses("app") == {other.address}, LIMIT)
        assert "5432" in found(host, "dig", "+short", "db.service.gossamer", "SRV")
        assert found(host, "dig", "+short", "db.service.gossamer", "CNAME") == []


PROMETHEUS = """
scrape_configs:
  - job_name: orders
    dns_sd_configs: [{names: [_orders._tcp.service.gossamer], refresh_interval: 1s}]
  - job_name: a
    dns_sd_configs: [{names: [orders.service.gossamer], type: A, port: 9100, refresh_interval: 1s}]
"""


def test_prometheus_finds_targets(host: Host) -> None:
    """Prometheus drops the targets of ended instances, even if none is left."""
    peer = host.peer("a", "--dns", "127.0.0.1:53")
    shop(peer, 1, 2)
    config = host.directory / "prometheus.yml"
    config.write_text(PROMETHEUS)
    data = f"--storage.tsdb.path={host.directory / 'data'}"

    def targets(job: str) -> set[str]:
        asked = host.run("curl", "-sf", "http://127.0.0.1:9090/api/v1/targets?state=active")
        if asked.returncode:
            return set()
        return {
            each["discoveredLabels"]["__address__"]
            for each in json.loads(asked.stdout)["data"]["activeTargets"]
            if each["labels"]["job"] == job
        }

    with host.start("prometheus", f"--config.file={config}", data, "--log.level=error"):
        by_name = {f"0a01000{number}.addr.gossamer:8{number}" for number in (1, 2)}
        eventually(lambda: targets("orders") == by_name, LIMIT, pause=0.2)
        eventually(lambda: targets("a") == {"10.1.0.1:9100", "10.1.0.2:9100"}, LIMIT, pause=0.2)
        for number in (1, 2):
            peer.ask("DELETE", f"/v1/services/orders/instances/orders-{number}")
        eventually(lambda: not targets("orders") and not targets("a"), LIMIT, pause=0.2)


NODE = """
const dns = require('dns').promises;
const resolver = new dns.Resolver();
resolver.setServers(['127.0.0.1:53']);
(async () => {
  const said = {
    addresses: (await resolver.resolve4('orders.service.gossamer')).sort(),
    services: (await resolver.resolveSrv('orders.service.gossamer')).map(each => each.port).sort(),
    looked: (await dns.lookup('orders.service.gossamer')).family,
    missing: await resolver.resolve4('nothing.service.gossamer').catch(error => error.code),
    other: await resolver.resolve6('orders.service.gossamer').catch(error => error.code),
  };
  console.log(JSON.stringify(said));
})();
"""


def test_node(host: Host) -> None:
    """Both c-ares and the C library find the service; Node uses the latter for connections."""
    shop(host.peer("a", "--dns", "127.0.0.1:53"), 1, 2)
    said = host.run("node", "-e", NODE)
    assert json.loads(said.stdout) == {
        "addresses": ["10.1.0.1", "10.1.0.2"],
        "services": [81, 82],
        "looked": 4,
        "missing": "ENOTFOUND",
        "other": "ENODATA",
    }


GRPC = f"""
import grpc
from concurrent.futures import ThreadPoolExecutor

def serve(address):
    def answer(request, context):
        return address.encode()
    method = grpc.unary_unary_rpc_method_handler(answer)
    server = grpc.server(ThreadPoolExecutor(1))
    handler = grpc.method_handlers_generic_handler("who", {{"is": method}})
    server.add_generic_rpc_handlers((handler,))
    server.add_insecure_port(f"{{address}}:8080")
    server.start()
    return server

servers = [serve(address) for address in ("127.0.0.2", "127.0.0.3")]
{documented("gRPC")}
with channel:
    ask = channel.unary_unary("/who/is")
    print(*sorted({{ask(b"", timeout=30, wait_for_ready=True).decode() for _ in range(100)}}))
for server in servers:
    server.stop(None)
"""


def test_grpc(host: Host) -> None:
    """gRPC calls each instance in turn, at the port in its own target."""
    peer = host.peer("a", "--dns", "127.0.0.1:53")
    for number in (2, 3):
        peer.register("orders", str(number), address=f"127.0.0.{number}", port=8080)
    assert host.run(sys.executable, "-c", GRPC).stdout.split() == ["127.0.0.2", "127.0.0.3"]
