"""A real Prometheus with the shipped rules alerts if and only if a service ends unasked."""

import pytest
from real.command_line import GOSSAMER
from real.namespaces import needs_namespaces
from real.needed import needs, outside_ci
from real.processes import eventually, everywhere, throughout
from vendors.prometheus_program import Prometheus

pytestmark = [*needs_namespaces(), needs("promtool"), outside_ci, pytest.mark.long]

LIMIT = 60.0
ALERT = 'ALERTS{alertname="GossamerServiceUnavailable", service="db"}'
# Exits with the code that it reads.
COMMAND = ("sh", "-c", "read code; exit $code")


@pytest.fixture
def mesh(lab):
    hosts = lab.hosts(3)
    peers = [
        host.peer(f"peer{number}", "--http", f"{host.address}:8761", "--join", hosts[0].seed)
        for number, host in enumerate(hosts)
    ]
    everywhere(peers, lambda peer: peer.is_calm(3), LIMIT)
    return peers


@pytest.fixture
def prometheus(lab, mesh, tmp_path):
    server = Prometheus(tmp_path, mesh, lab.host())
    lab.stack.callback(server.kill)
    eventually(lambda: len(server.healthy("gossamer")) == len(mesh), LIMIT, pause=0.5)
    return server


def run_db(host, *flags):
    options = "--port", "5432", "--check-cmd", "true", *flags
    return host.start(*GOSSAMER, "exec", "db", *options, "--", *COMMAND)


def await_up(prometheus):
    up = 'count(gossamer_service_instances{job="gossamer", service="db", status="UP"} == 1)'
    eventually(lambda: prometheus.value(up) == 3 and not prometheus.has(ALERT), LIMIT, pause=0.5)


def test_a_crash_fires_the_alert_until_the_service_returns(lab, mesh, prometheus):
    host = lab.host()
    attached, joined = ("--http", mesh[0].http), ("--join", mesh[0].host.seed)
    for flags in (attached, joined):
        with run_db(host, *flags) as db:
            await_up(prometheus)
            db.communicate("1\n", timeout=LIMIT)
        eventually(lambda: prometheus.has(ALERT), LIMIT, pause=0.5)
        throughout(lambda: prometheus.has(ALERT), 5, pause=0.5)
    with run_db(host, *joined) as db:
        await_up(prometheus)
        db.communicate("0\n", timeout=LIMIT)
    throughout(lambda: not prometheus.has(ALERT), 5, pause=0.5)


def test_a_clean_stop_during_a_partition_fires_no_alert(lab, mesh, prometheus):
    host, (*connected, cut_off) = lab.host(), mesh
    with run_db(host, "--join", mesh[0].host.seed) as db:
        await_up(prometheus)
        lab.cut([cut_off.host], [host, *(peer.host for peer in connected)])
        db.terminate()
        db.communicate(timeout=LIMIT)
    # The peer that is cut off cannot know better; it waits a minute before it accuses others.
    is_missed = 'gossamer_service_instances{job="gossamer", service="db", status="UP"} == 0'
    eventually(lambda: prometheus.has(is_missed), 3 * LIMIT, pause=0.5)
    throughout(lambda: not prometheus.has(ALERT), 10, pause=0.5)
    lab.heal()
    everywhere(mesh, lambda peer: len(peer.members("alive")) == 3, LIMIT)
    eventually(lambda: not prometheus.has('gossamer_service_instances{service="db"}'), LIMIT)
    eventually(lambda: not prometheus.has(ALERT), 5)
    # The peers need a second or two to agree. Here rules have no delay, and are evaluated every
    # second; the shipped one waits for two minutes.
    assert (prometheus.value(f"count_over_time({ALERT}[10m])") or 0) <= 10
