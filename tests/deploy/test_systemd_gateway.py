"""What the callers of a real nginx get while systemd restarts, stops and boots the unit."""

import json
import re
from contextlib import contextmanager

import pytest
from real.namespaces import needs_namespaces
from real.needed import needs, outside_ci
from real.processes import eventually
from real.systemd import LIMIT, SystemdHost
from samples.deployed import DEPLOY

pytestmark = [
    *needs_namespaces(),
    needs("systemd-analyze", "setpriv", "unshare", "nginx"),
    outside_ci,
]

# Each peer with its address, and the ports of its instances. Their ids interleave.
_PEERS = {"a": ("127.0.0.1", (8082,)), "b": ("127.0.0.2", (8081, 8083, 8084))}
_PYTHON = "#!/opt/gossamer/python/bin/python3"
_ORDERS = f"""{_PYTHON}
import sys, threading
from http.server import BaseHTTPRequestHandler, HTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\n\\r\\n%d" % self.server.server_port)

for port in sys.argv[2:]:
    threading.Thread(target=HTTPServer((sys.argv[1], int(port)), Handler).serve_forever).start()
"""
_CALLER = f"""{_PYTHON}
import time, urllib.request

for _ in range(20_000):
    try:
        response = urllib.request.urlopen("http://127.0.0.1:8000", timeout=5)
        print(response.read().decode(), flush=True)
    except OSError:
        print("failed", flush=True)
    time.sleep(0.01)
"""
_NGINX = "events {}\npid /run/nginx.pid;\nhttp { access_log off; include /run/orders-a.conf; }\n"
_UNBOUND = """
server:
    interface: 127.0.0.1
    username: ""
    chroot: ""
    do-not-query-localhost: no
    infra-host-ttl: 1
    domain-insecure: "gossamer"
stub-zone:
    name: "gossamer"
    stub-addr: 127.0.0.1@8600
"""


def _add_unit(host, name, command, *, kind="simple", after="", more=""):
    unit = f"[Unit]\nAfter={after}\n[Service]\nType={kind}\nExecStart={command}\n{more}\n"
    host.write(f"/etc/units/{name}.service", unit)


def _install_peer(host, name):
    ip, ports = _PEERS[name]
    settings = {
        "name": name,
        "bind": f"{ip}:7940",
        "http": f"{ip}:7941",
        "dns": f"{ip}:8600",
        "join": [f"{other}:7940" for other, _ in _PEERS.values()],
        "services-file": f"/etc/gossamer/orders-{name}.json",
    }
    host.install(
        f"gossamer-{name}", "".join(f"{k} = {json.dumps(v)}\n" for k, v in settings.items())
    )
    services = [
        {"name": "orders", "id": f"o{port}", "address": ip, "port": port, "checks": [{"tcp": True}]}
        for port in ports
    ]
    host.write(settings["services-file"], json.dumps({"service": services}))
    host.write("/opt/orders", _ORDERS)
    _add_unit(host, f"orders-{name}", f"/opt/orders {ip} {' '.join(map(str, ports))}")
    return f"gossamer-{name}.service", f"orders-{name}.service"


def _verified(host):
    found = host.run("gossamer lookup orders --json --http 127.0.0.1:7941", check=False)
    return sum(each["verified"] for each in json.loads(found or "{}").get("instances", ()))


def _pool(host, name):
    text = host.run(f"cat /run/orders-{name}.conf", check=False)
    return re.findall(r"server [\d.]+:(808\d)", text)


@pytest.fixture
def host(tmp_path):
    """Boot both peers, each with a `render`; that of `a` feeds nginx, which a caller uses."""
    host = SystemdHost(tmp_path)
    units = [unit for name in _PEERS for unit in _install_peer(host, name)]
    host.write("/etc/orders.conf.j2", (DEPLOY / "nginx/orders.conf.j2").read_text())
    host.write("/etc/nginx/nginx.conf", _NGINX)
    host.write("/opt/caller", _CALLER)
    for name, (ip, _) in _PEERS.items():
        reload = f"echo {name} >> /run/reloads; nginx -s reload || true"
        host.write(f"/opt/reload-{name}", f"#!/bin/sh\n{reload}\n")
        files = f"/etc/orders.conf.j2 /run/orders-{name}.conf"
        render = f"render {files} --http {ip}:7941 --reload /opt/reload-{name}"
        _add_unit(host, f"render-{name}", f"/opt/gossamer/bin/gossamer {render}")
    _add_unit(host, "nginx", "/usr/sbin/nginx", kind="forking")
    _add_unit(host, "caller", "/opt/caller", more="StandardOutput=file:/run/calls")
    with host.booted(*units):
        eventually(lambda: _verified(host) == 4, LIMIT, pause=1)
        host.run("systemctl start render-a render-b")
        eventually(lambda: {*host.run("cat /run/reloads", check=False).split()} == {*_PEERS}, LIMIT)
        assert _pool(host, "a") == _pool(host, "b") == ["8081", "8082", "8083", "8084"]
        host.run("systemctl start nginx && systemctl start caller && : > /run/reloads")
        yield host


@contextmanager
def _calls(host):
    """Yield a list that gets the results of the calls in the block, and of 300 later ones."""

    def results():
        return host.run("cat /run/calls").split()

    eventually(results, LIMIT, pause=0.2)
    first, made = len(results()), []
    yield made
    last = len(results()) + 300
    eventually(lambda: len(results()) > last, LIMIT, pause=0.5)
    made += results()[first:last]


def test_a_restart_reloads_nothing_and_moves_no_call(host):
    with _calls(host) as calls:
        for name in "bab":
            host.run(f"systemctl restart gossamer-{name}")
            eventually(lambda: _verified(host) == 4, LIMIT, pause=0.5)
    assert host.run("cat /run/reloads") == ""
    assert {port: calls.count(port) for port in {*calls}} == pytest.approx(
        dict.fromkeys(_pool(host, "a"), len(calls) / 4), abs=1
    )


def test_a_stop_takes_the_calls_off_its_services(host):
    host.run("systemctl stop gossamer-b orders-b")
    eventually(lambda: "a" in host.run("cat /run/reloads"), 20, pause=0.1)  # within the grace
    assert _pool(host, "a") == ["8082"]
    with _calls(host) as calls:
        assert "o8081" in host.run("gossamer lookup orders --http 127.0.0.1:7941")
    assert set(calls[-300:]) == {"8082"}


@needs("unbound")
def test_a_boot_after_an_outage_starts_nginx_through_unbound(tmp_path_factory):
    before, after = (SystemdHost(tmp_path_factory.mktemp("host")) for _ in range(2))
    with before.booted(*_install_peer(before, "a"), *_install_peer(before, "b")):
        eventually(lambda: _verified(before) == 4, LIMIT, pause=1)
        before.run("systemctl stop gossamer-a")
        before.copy_to(after, "/var/lib/gossamer-a")
    after.write("/etc/resolv.conf", "nameserver 127.0.0.1\n")
    after.write("/etc/unbound/unbound.conf", _UNBOUND)
    after.write("/etc/nginx/nginx.conf", _NGINX.replace("/run", "/etc"))
    after.write("/etc/orders-a.conf", "upstream orders { server orders.service.gossamer:8082; }")
    _add_unit(after, "unbound", "/usr/sbin/unbound -p", kind="forking")
    needed = "gossamer-a.service unbound.service"
    _add_unit(after, "nginx", "/usr/sbin/nginx", kind="forking", after=needed)
    with after.booted(*_install_peer(after, "a"), "unbound.service", "nginx.service"):
        assert after.run("systemctl is-active nginx") == "active\n"
        assert "from-disk" in after.run("gossamer lookup orders --json --http 127.0.0.1:7941")
