"""All metrics that a peer can have, for tests of pages, alerts and dashboards that use them."""

from pathlib import Path

from virtual.http_wire import serve_lab

from gossamer.gossip import Metric
from gossamer.peers.fronts.prometheus import PrometheusMount
from gossamer.peers.model.regions import RegionInfo
from gossamer.peers.runtime.encryption import write_key_file
from gossamer.peers.runtime.peer._info import region_metrics
from gossamer.peers.system.http import HttpFront
from gossamer.testing import memory_mesh
from samples.keys import key, ring


async def all_metrics(folder: Path) -> list[Metric]:
    """Return the metrics of a peer with all features, of a degraded one, and of used HTTP."""
    write_key_file(folder / "keys", ring(key(1)))
    front = HttpFront([PrometheusMount()])
    # Not `open_town`, which needs pytest: the website is built without it.
    async with memory_mesh(0, seed=1) as mesh:
        whole = await mesh.start(
            http="127.0.0.1:0",
            dns="127.0.0.1:0",
            key_file=folder / "keys",
            services_dir=folder,
        )
        lost = await mesh.start(join=["10.0.0.9:7940"])
        async with serve_lab(front.server(lost)) as lab:
            await lab.connect().get("/v1/sd/prometheus")
        of_regions = region_metrics([RegionInfo("us", rtt=0.1, age=0.0)])
        return [*whole.metrics(), *lost.metrics(), *front.metrics(), *of_regions]
