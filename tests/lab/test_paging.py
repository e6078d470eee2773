"""A real Prometheus with the shipped rules and their delays pages for a partition alone."""

import itertools
import signal
import time

import pytest
from real.namespaces import needs_namespaces
from real.needed import needs, outside_ci
from real.processes import eventually, everywhere
from samples.deployed import DEPLOY
from vendors.prometheus_program import PrometheusServer

pytestmark = [*needs_namespaces(), needs("prometheus"), outside_ci, pytest.mark.long]

LIMIT = 120.0
PAGE_TIME = 300.0
PAGES = 'ALERTS{alertstate="firing", severity="critical"}'


def start(host, hosts):
    """Start a peer as the systemd unit does."""
    flags = ("--http", f"{host.address}:8761", "--restart-grace", "30")
    seeds = ",".join(each.seed for each in hosts)
    return host.peer(f"peer{hosts.index(host)}", *flags, "--join", seeds, data=host.directory / "d")


@pytest.fixture
def hosts(lab):
    return lab.hosts(4)


@pytest.fixture
def mesh(hosts):
    peers = [start(host, hosts) for host in hosts]
    everywhere(peers, lambda peer: peer.is_calm(len(hosts)), LIMIT)
    for peer in peers:
        peer.register("web", peer.name)
    return peers


@pytest.fixture
def prometheus(lab, mesh, tmp_path):
    targets = [{"targets": [peer.http for peer in mesh]}]
    config = {
        "global": {"scrape_interval": "15s", "evaluation_interval": "15s"},
        "rule_files": [str(DEPLOY / "prometheus/gossamer.rules.yml")],
        "scrape_configs": [{"job_name": "gossamer-eu", "static_configs": targets}],
    }
    server = PrometheusServer(tmp_path, config, lab.host())
    lab.stack.callback(server.kill)
    eventually(lambda: len(server.healthy("gossamer-eu")) == len(mesh), LIMIT, pause=1)
    return server


@pytest.mark.parametrize("refuse", [False, True])
def test_a_partition_pages_until_it_heals(lab, hosts, prometheus, refuse, record_property):
    lab.cut(hosts[:2], hosts[2:], refuse=refuse)
    paged = eventually(lambda: prometheus.has(PAGES), PAGE_TIME, pause=1)
    record_property("alerts", sorted(prometheus.firing()))
    lab.heal()
    ended = eventually(lambda: prometheus.value(f"absent({PAGES})"), LIMIT, pause=1)
    record_property("seconds until the page, and until its end", (round(paged), round(ended)))


def test_a_rolling_restart_pages_nobody(hosts, mesh, prometheus):
    ends_at = time.monotonic() + PAGE_TIME
    for index in itertools.cycle(range(len(mesh))):
        mesh[index].signal(signal.SIGTERM)
        mesh[index].wait()
        mesh[index] = start(hosts[index], hosts)
        everywhere(mesh, lambda peer: len(peer.members("alive")) == len(mesh), LIMIT)
        if time.monotonic() > ends_at:
            break
    assert prometheus.value(f"absent_over_time({PAGES}[1h])") == 1
