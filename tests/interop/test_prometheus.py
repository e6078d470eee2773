"""A real Prometheus server with the settings of `deploy/`, and a running mesh."""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest
from real.processes import Peers, RunningPeer, eventually
from vendors.eureka_programs import ROOT
from vendors.prometheus_program import Prometheus

# Prometheus looks for new targets at most every 5 s.
LIMIT = 60.0


def _shown() -> Iterator[str]:
    """Yield the dashboard's queries that have results in a healthy mesh."""
    dashboard = json.loads((ROOT / "deploy" / "grafana" / "gossamer.json").read_text())
    for panel in dashboard["panels"]:
        for target in panel.get("targets", ()):
            query = target["expr"].replace("$job", "gossamer").replace("$peer", ".*")
            if not query.endswith("> 0") and "[45].." not in query:
                yield query.replace("$__rate_interval", "30s")


@pytest.fixture
def mesh(peers: Peers) -> list[RunningPeer]:
    """Return three peers, each registered as an instance of `mesh`, a service with metrics."""
    found = peers.mesh(3)
    for each in found:
        host, port = each.http.rsplit(":", 1)
        each.register("mesh", each.name, address=host, port=int(port), tags=["metrics"])
    found[0].register("plain", "plain-1")
    return found


@pytest.fixture
def prometheus(mesh: list[RunningPeer], tmp_path: Path) -> Iterator[Prometheus]:
    """Yield a Prometheus server that scrapes the peers."""
    with ExitStack() as stack:
        server = Prometheus(tmp_path, mesh)
        stack.callback(server.kill)
        yield server


def test_prometheus_scrapes_a_mesh_and_what_it_lists(
    mesh: list[RunningPeer], prometheus: Prometheus
) -> None:
    """Prometheus finds peers and services, reads their metrics, and reports a dead peer."""
    addresses = {each.http for each in mesh}
    eventually(lambda: prometheus.healthy("gossamer").keys() == addresses, LIMIT, pause=0.2)
    eventually(lambda: prometheus.healthy("services").keys() == addresses, LIMIT, pause=0.2)
    services = prometheus.healthy("services")
    assert {each["service"] for each in services.values()} == {"mesh"}
    assert {each["instance"] for each in services.values()} == {each.name for each in mesh}
    # Prometheus's discovery for Eureka ignores tags, and so finds all services.
    eventually(lambda: addresses <= prometheus.healthy("eureka").keys(), LIMIT, pause=0.2)

    eventually(lambda: prometheus.value("min(gossamer_instances)") == 4, LIMIT, pause=0.2)
    assert prometheus.value('min(gossamer_members{status="alive", job="gossamer"})') == 3

    for query in _shown():
        eventually(partial(prometheus.has, query), LIMIT, pause=0.2, what=query)

    alerts = {("GossamerPeerDown", mesh[2].http), ("GossamerMemberDead", "")}
    eventually(lambda: alerts.isdisjoint(prometheus.firing()), LIMIT, pause=0.2)
    mesh[2].kill()
    eventually(lambda: alerts <= prometheus.firing(), LIMIT, pause=0.2)
    # The dead peer's instance stays a target, which is down.
    left = addresses - {mesh[2].http}
    eventually(lambda: prometheus.healthy("services").keys() == left, LIMIT, pause=0.2)
    assert prometheus.targets("services") == addresses
