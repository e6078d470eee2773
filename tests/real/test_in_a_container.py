"""What a peer needs in a container: a port for probes, a life as process 1, and any UID."""

import json
import os
import signal
import socket
import urllib.error
import urllib.request
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from real.command_line import gossamer
from real.needed import needs, outside_ci
from real.ports import free_port
from real.processes import eventually, peers_in

pytestmark = pytest.mark.processes
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


def request(address, path, method="GET"):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        response = opener.open(urllib.request.Request(f"http://{address}{path}", method=method))
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.read().decode()


@pytest.mark.parametrize("shows_services", [pytest.param(False, marks=outside_ci), True])
def test_the_port_for_probes_needs_no_token_and_has_no_registry(tmp_path, shows_services):
    tokens, services = tmp_path / "tokens.toml", tmp_path / "services"
    tokens.write_text(f'[a]\ntoken = "{"0123456789abcdef" * 2}"\nscopes = ["read"]\n')
    tokens.chmod(0o600)
    services.mkdir()
    (services / "a.toml").write_text('[[service]]\nname = "payroll"\nport = 1\n')
    port = free_port()
    probes = f"127.0.0.1:{port}"
    flags = [
        *("--probes", probes, "--http-token-file", str(tokens), "--services-dir", str(services)),
        *("--containers", f"unix://{tmp_path}/no-engine.sock"),
        *["--probes-show-services"] * shows_services,
    ]
    with peers_in(tmp_path) as peers:
        peer = peers.start("one", *flags)
        assert request(peer.http, "/metrics")[0] == 401
        status, metrics = request(probes, "/metrics?peer_only=false")
        assert (status, "payroll" in metrics) == (200, shows_services)
        assert 'gossamer_source_failing{source="container"} 1' in metrics
        assert request(probes, "/health/live")[0] == request(probes, "/health/ready")[0] == 200
        status, text = request(probes, "/health/ready?sources=true")
        assert (status, "container has not registered its first list" in text) == (503, True)
        assert gossamer("ready", http=peer.http).code == 0
        assert gossamer("ready", "--sources", http=peer.http).code == 1
        for path in ("/", "/v1/services", "/v1/info", "/v1/sd/prometheus", "/v1/kv/a", "/eureka"):
            assert request(probes, path)[0] == 404
        assert request(probes, "/v1/leave", "POST")[0] == 404


def test_a_probe_can_require_more_than_data_from_disk(tmp_path):
    probes, data = f"127.0.0.1:{free_port()}", ("--data-dir", str(tmp_path / "data"))
    with peers_in(tmp_path) as peers:
        seed = peers.start("seed")
        assert gossamer("register", "orders", "--port", "80", http=seed.http).code == 0
        flags = (*data, "--join", seed.gossip, "--probes", probes)
        peer = peers.start("one", *flags)
        eventually(lambda: request(probes, "/health/ready?joined=true")[0] == 200, 30)
        peer.signal(signal.SIGTERM)
        peer.wait()
        seed.kill()
        peers.start("one", *flags)
        eventually(lambda: request(probes, "/health/ready")[0] == 200, 30)
        assert request(probes, "/health/ready?joined=true")[0] == 503


@pytest.mark.extras
def test_grpc_interfaces_take_the_wildcards_of_both_ip_versions(tmp_path):
    """The library's socket for `0.0.0.0` is also that of `[::]`."""
    ports = {"--xds": free_port(), "--nacos": free_port(also_above=1000)}
    flags = [
        f"{flag}={host}:{port}" for flag, port in ports.items() for host in ("0.0.0.0", "[::]")
    ]
    with peers_in(tmp_path) as peers:
        peer = peers.start("one", *flags, "--trust-network", "api")
        assert not peer.info().get("failing")
        for port in (*ports.values(), ports["--nacos"] + 1000):
            socket.create_connection(("127.0.0.1", port), timeout=10).close()


def children(pid):
    return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


@as_root
@needs("unshare")
def test_as_process_1_it_reaps_orphans_and_leaves_on_a_signal(tmp_path):
    marker = tmp_path / "runs"
    with peers_in(tmp_path) as peers:
        prefix = ("unshare", "--pid", "--mount-proc", "--kill-child")
        check = {"script": f"(sleep 0.05 &); echo >> {marker}; exit 2", "interval": 1}
        service = {"name": "web", "id": "w1", "port": 8080, "checks": [check]}
        (services := tmp_path / "services").mkdir()
        (services / "web.json").write_text(json.dumps({"service": [service]}))
        peer = peers.start("one", "--allow-scripts", f"--services-dir={services}", prefix=prefix)
        eventually(lambda: marker.exists() and len(marker.read_text()) >= 3, 30)
        [init] = children(peer.process.pid)
        eventually(lambda: len(children(init)) == 1, 10)
        [instance] = peer.ask("GET", "/v1/services/web?all=true")[1]["instances"]
        assert instance["checks"][0]["status"] != "passing"
        os.kill(init, signal.SIGTERM)
        assert peer.wait() == 0
        assert "leaving" in peer.log.read_text()


@as_root
@needs("setpriv")
def test_an_arbitrary_uid_uses_a_data_directory_through_its_group(tmp_path):
    # The capability only lets it read the code, wherever the checkout is.
    reading = ("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search")
    prefix = ("setpriv", "--reuid=1000680000", "--regid=0", "--clear-groups", *reading)
    with TemporaryDirectory() as data, peers_in(tmp_path) as peers:
        os.chown(data, 7940, 0)
        Path(data).chmod(0o770)
        peer = peers.start("one", "--data-dir", data, prefix=prefix)
        assert gossamer("kv", "put", "a", "1", http=peer.http).code == 0
        peer.signal(signal.SIGTERM)
        assert peer.wait() == 0
        peer = peers.start("one", "--data-dir", data, prefix=prefix)
        assert gossamer("kv", "get", "a", http=peer.http).out.strip() == "1"
