"""Scrapes whole peers on a virtual clock as Prometheus does, and writes the series for promtool.

Each target has its own moment in the scrape interval, so one evaluation sees the peers at
different times. A series goes stale when its scrape fails or lacks it, or its target is removed.
"""

import random
import re
from collections import defaultdict
from dataclasses import dataclass

import trio

from gossamer.peers import Peer
from gossamer.peers.fronts.prometheus import MetricsMount
from gossamer.peers.system.http import HttpFront
from virtual.http_wire import serve_lab

INTERVAL = 15
_SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.MULTILINE)


@dataclass
class Target:
    """An address that Prometheus scrapes; replace `peer` after a restart."""

    peer: Peer
    job: str
    shows_services: bool
    is_reachable: bool = True
    is_listed: bool = True


class Scraper:
    """Records the metrics with the given names, and `up`."""

    def __init__(self, nursery, names):
        self._nursery, self._names = nursery, names
        self._began = trio.current_time()
        self._rng = random.Random(1)
        self._samples = defaultdict(dict)
        self._repeats = None
        self.targets = {}

    @property
    def elapsed(self):
        """The time of the last complete evaluation, in seconds."""
        return int((trio.current_time() - self._began) // INTERVAL) * INTERVAL

    def add(self, peer, job="gossamer", *, shows_services=True):
        """Scrape a peer from now on; its name is its `instance`."""
        target = self.targets[peer.name] = Target(peer, job, shows_services)
        self._nursery.start_soon(self._follow, target, self._rng.uniform(0.5, INTERVAL - 0.5))

    async def _follow(self, target, offset):
        labels = f'job="{target.job}",instance="{target.peer.name}"'
        step, served, server = self.elapsed // INTERVAL + 1, None, None
        while True:
            await trio.sleep_until(self._began + step * INTERVAL - offset)
            if not target.is_listed:
                return
            is_up = target.is_reachable and target.peer.is_running
            self._samples[f"up{{{labels}}}"][step] = float(is_up)
            if is_up:
                if served is not target.peer:
                    served = target.peer
                    mount = MetricsMount(served, shows_services=target.shows_services)
                    server = HttpFront([mount]).server(served)
                async with serve_lab(server) as lab:
                    reply = await lab.connect().get("/metrics")
                assert reply.status == 200, reply.body
                for name, own, value in _SAMPLE.findall(reply.body.decode()):
                    if name in self._names:
                        self._samples[f"{name}{{{labels},{own}}}"][step] = float(value)
            step += 1

    def repeat(self, last, *, until):
        """Continue a steady situation without its CPU time: loop its `last` seconds."""
        self._repeats = last // INTERVAL, until // INTERVAL

    def series(self):
        """Return the `input_series` of a test for promtool, and the time of their last samples."""
        recorded = self.elapsed // INTERVAL
        period, end = self._repeats or (0, recorded)
        found = []
        for name, samples in self._samples.items():
            values = [samples.get(step) for step in range(recorded + 1)]
            grows = re.match(r"\w+_(total|bucket|uptime_seconds)\{", name)
            growth = values[-1] - values[-1 - period] if grows and period else 0
            while len(values) <= end:
                values.append(None if values[-period] is None else values[-period] + growth)
            words = [
                repr(value) if value is not None else "_" if before is None else "stale"
                for before, value in zip([None, *values], values, strict=False)
            ]
            found.append({"series": name, "values": " ".join(words)})
        return found, end * INTERVAL
