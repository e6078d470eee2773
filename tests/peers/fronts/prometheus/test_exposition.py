"""The metrics of a peer as Prometheus reads them."""

import subprocess
from pathlib import Path

import pytest
import trio
from prometheus_client import REGISTRY
from prometheus_client.openmetrics.parser import text_string_to_metric_families as read_openmetrics
from prometheus_client.parser import text_string_to_metric_families as read_text
from real.needed import needs
from trio.testing import MockClock
from virtual.http_wire import Wire, serve_lab
from virtual.whole_peers import Town, until

from gossamer.gossip import Distribution
from gossamer.peers import Peer
from gossamer.peers.fronts.prometheus import PrometheusMount, _mount
from gossamer.peers.system.http import HttpFront, Response

# prometheus_client reads the metrics of the process there.
_HAS_PROC = Path("/proc").exists()
# As Prometheus sends it.
ACCEPT = (
    "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;q=0.75,"
    "text/plain;version=0.0.4;q=0.5,*/*;q=0.1"
)


async def _prepare(town: Town, peer: Peer) -> None:
    """Give the peer another member and an instance to measure."""
    two = await town.start(2)
    two.register("orders", port=80)
    await until(lambda: peer.lookup("orders"), 30)


@pytest.mark.parametrize("accept", ["", ACCEPT])
async def test_a_scrape_has_all_metrics_with_their_values(
    wire: Wire, town: Town, peer: Peer, accept: str, autojump_clock: MockClock
) -> None:
    """Prometheus gets the format that it asks for, and prometheus-client can parse both."""
    await _prepare(town, peer)
    reply = await wire.get("/metrics", accept=accept)
    assert reply.status == 200
    kind = "application/openmetrics-text; version=1.0.0" if accept else "text/plain; version=0.0.4"
    assert reply.headers["content-type"].startswith(kind)
    read = read_openmetrics if accept else read_text
    found = {
        (sample.name, *sorted(sample.labels.items())): sample.value
        for family in read(reply.body.decode())
        for sample in family.samples
    }
    for metric in peer.metrics():
        labels = sorted(metric.labels.items())
        if isinstance(metric.value, Distribution):
            assert found[f"{metric.name}_count", *labels] <= metric.value.count
            assert (f"{metric.name}_bucket", *sorted([*labels, ("le", "+Inf")])) in found
        else:
            assert (metric.name, *labels) in found
    assert found["gossamer_members", ("status", "alive")] == 2
    assert found["gossamer_instances",] == 1
    assert found["gossamer_registration_delay_seconds_count",] == 1
    assert found["gossamer_lookups_total", ("service", "known")] >= 1
    if _HAS_PROC:
        assert found["process_open_fds",] > 3
    else:
        assert ("process_open_fds",) not in found
    assert not any(each.name.startswith("gossamer") for each in REGISTRY.collect())


@pytest.mark.processes
@needs("promtool")
async def test_promtool_accepts_all_metrics(
    wire: Wire, town: Town, peer: Peer, autojump_clock: MockClock
) -> None:
    """Names, units and sentences follow Prometheus's conventions."""
    await _prepare(town, peer)
    assert _complaints((await wire.get("/metrics")).body) == (0, b"")


def _complaints(exposed: bytes) -> tuple[int, bytes]:
    done = subprocess.run(
        ["promtool", "check", "metrics"], input=exposed, capture_output=True, check=False
    )
    return done.returncode, done.stderr + done.stdout


async def test_answers_are_written_one_after_another(
    peer: Peer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An answer takes 25 ms in slices, and many at the same time would delay each other."""
    writing, most = 0, 0

    async def write(metrics: object, accepted: str) -> Response:
        nonlocal writing, most
        writing += 1
        most = max(most, writing)
        await trio.lowlevel.checkpoint()
        writing -= 1
        return Response(200, b"written")

    monkeypatch.setattr(_mount, "_load", lambda: write)
    async with (
        serve_lab(HttpFront([PrometheusMount()]).server(peer)) as lab,
        trio.open_nursery() as nursery,
    ):
        for _ in range(10):
            nursery.start_soon(lab.connect().get, "/metrics")
    assert (writing, most) == (0, 1)
