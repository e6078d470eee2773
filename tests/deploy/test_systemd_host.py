"""The unit of `deploy/` under a real systemd."""

import json
import shutil

import pytest
from real.namespaces import needs_namespaces
from real.needed import needs, outside_ci
from real.processes import eventually
from real.systemd import LIMIT, SystemdHost

pytestmark = [*needs_namespaces(), needs("systemd-analyze", "setpriv", "unshare"), outside_ci]

_SERVICES = 'allow-scripts = true\nservices-dir = "/etc/gossamer/services"\n'
_DHCP = """
[Unit]
Before=network-online.target
[Service]
Type=oneshot
ExecStart=sleep 10
ExecStart=hostname web-1
ExecStart=ip link add eth0 type veth peer name eth1
ExecStart=ip address add 10.0.0.7/24 dev eth0
ExecStart=ip link set eth0 up
ExecStart=ip link set eth1 up
ExecStart=ip route add default dev eth0
"""
# They need writable code, as Java and Node.js do, or system calls that a strict filter denies.
_SCRIPTS = {
    "jit": "/opt/gossamer/python/bin/python3 -c 'import mmap; mmap.mmap(-1, 4096, prot=7)'",
    "nice": "nice -n 5 true",
    "sed": "file=$(mktemp) && echo a > $file && sed -i s/a/b/ $file",
    "java": "java -version",
    "node": "node -e 0",
}


@pytest.fixture
def host(tmp_path):
    return SystemdHost(tmp_path)


def _statuses(host, service):
    lookup = json.loads(host.run(f"gossamer lookup {service} --all --json", check=False) or "{}")
    return {each["id"]: each["status"] for each in lookup.get("instances", ())}


def _define(host, id, script, interval="1s"):
    """Write a service file of Consul, where one failed run makes the instance DOWN."""
    check = {"args": ["/bin/sh", "-c", script], "interval": interval}
    service = {"name": "db", "id": id, "port": 5432, "check": check}
    host.write(f"/etc/gossamer/services/{id}.json", json.dumps({"service": service}))


def test_the_first_boot_waits_for_the_name_and_the_address(host):
    host.install(settings=_SERVICES)
    host.write("/etc/gossamer/services/orders.toml", '[[service]]\nname = "orders"\nport = 8080\n')
    host.write("/etc/units/dhcp.service", _DHCP)
    with host.booted("dhcp.service", "gossamer.service"):
        assert json.loads(host.run("gossamer info --json"))["name"] == "web-1"
        assert _statuses(host, "orders") == {"orders-10.0.0.7-8080": "UP"}


def test_ordinary_scripts_run_as_checks_and_handlers(host):
    absent = {name for name in ("java", "node") if not shutil.which(name, path="/usr/bin")}
    scripts = {name: script for name, script in _SCRIPTS.items() if name not in absent}
    for name, script in scripts.items():
        # The exit code 1 would be a warning, and so UP.
        _define(host, name, f"{script} || exit 2", interval="5s")
    handler = "\n".join(("#!/bin/sh -e", *scripts.values(), "touch /var/lib/gossamer/handled"))
    host.write("/etc/gossamer/handler", handler)
    handlers = 'bind = "127.0.0.1:7940"\non = ["broadcast:deploy=/etc/gossamer/handler"]\n'
    host.install(settings=_SERVICES + handlers)
    with host.booted("gossamer.service"):
        eventually(lambda: _statuses(host, "db") == dict.fromkeys(scripts, "UP"), LIMIT, pause=1)
        host.run("gossamer broadcast deploy")
        eventually(lambda: "handled" in host.run("ls /var/lib/gossamer"), LIMIT, pause=1)


def test_a_restart_does_not_fail_the_running_check(host):
    _define(host, "slow", "sleep 4", interval="1s")
    host.install(settings='bind = "127.0.0.1:7940"\n')
    second = 'name = "b"\nbind = "127.0.0.1:7941"\nhttp = "off"\njoin = ["127.0.0.1:7940"]\n'
    host.install("gossamer-b", second + _SERVICES)
    with host.booted("gossamer.service", "gossamer-b.service"):
        for _ in range(4):
            eventually(lambda: _statuses(host, "db") == {"slow": "UP"}, LIMIT, pause=1)
            before = host.run("gossamer events --service db")
            eventually(lambda: host.run("pgrep -x sleep", check=False), LIMIT, pause=0.1)
            host.run("systemctl restart gossamer-b")
            after = host.run("gossamer events --service db")
            assert after.count("DOWN") == before.count("DOWN"), after


def test_a_broken_file_shows_in_the_journal_and_stops_no_peer(host):
    host.install(settings='log-level = "info"\n')
    with host.booted("gossamer.service"):
        process = host.run("systemctl show --property=MainPID gossamer")
        host.write("/etc/gossamer/gossamer.toml", "log-level = ")
        host.run("systemctl reload gossamer || systemctl restart gossamer")
        warnings = "journalctl --unit=gossamer --priority=warning --output=cat"
        eventually(lambda: "gossamer.toml" in host.run(warnings), LIMIT, pause=1)
        assert " INFO " not in host.run(warnings)
        assert host.run("systemctl show --property=MainPID gossamer") == process


def test_dns_can_get_port_53(host):
    host.install(settings='dns = "127.0.0.1:53"\n')
    capability = "[Service]\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n"
    host.write("/etc/units/gossamer.service.d/dns.conf", capability)
    with host.booted("gossamer.service"):
        assert "127.0.0.1:53" in host.run("gossamer info")
