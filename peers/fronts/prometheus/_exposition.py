"""Writes the metrics of a peer in the formats of Prometheus and of OpenMetrics.

It imports prometheus-client, and is therefore imported only at the first scrape.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from math import inf
from operator import attrgetter

import trio
from prometheus_client.exposition import choose_encoder
from prometheus_client.metrics_core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric as Family,
)
from prometheus_client.process_collector import ProcessCollector

from gossamer.peers.model.api import Distribution, Kind, Metric
from gossamer.peers.system.http import Response

# Samples that are written in one slice, which takes under 2 ms.
SLICE = 50
# The units of OpenMetrics; all others are names of things that are counted.
_UNITS = {"bytes", "seconds"}
_END = b"# EOF\n"

# Metrics of every process, with the names that common dashboards expect.
_process = ProcessCollector(registry=None)


class _FamilySlice:
    """Some families of metrics, in the form that encoders need."""

    def __init__(self, families: Sequence[Family]) -> None:
        self._families = families

    def collect(self) -> Sequence[Family]:
        return self._families


async def expose(metrics: Iterable[Metric], accepted: str) -> Response:
    """Return all metrics in the format that an `Accept` header asks for.

    All values are of one moment; other tasks run between slices.
    """
    encode, content_type = choose_encoder(accepted)
    pieces = []
    for families in _slices(list(metrics)):
        pieces.append(encode(_FamilySlice(families)).removesuffix(_END))
        await trio.lowlevel.checkpoint()
    if content_type.startswith("application/openmetrics-text"):
        pieces.append(_END)
    return Response(200, b"".join(pieces), content_type.encode())


def _slices(metrics: list[Metric]) -> Iterator[list[Family]]:
    found: list[Family] = []
    size = 0
    for _, same in groupby(sorted(metrics, key=attrgetter("name")), key=attrgetter("name")):
        found.append(_family(list(same)))
        size += len(found[-1].samples)
        if size >= SLICE:
            yield found
            found, size = [], 0
    yield [*found, *_process.collect()]


def _family(metrics: list[Metric]) -> Family:
    """Return the metrics of one name as a family of prometheus-client."""
    first = metrics[0]
    unit = first.unit if first.unit in _UNITS else ""
    names = list(first.labels)
    histogram = HistogramMetricFamily(first.name, first.sentence, labels=names, unit=unit)
    kind = CounterMetricFamily if first.kind is Kind.COUNTER else GaugeMetricFamily
    family = kind(first.name, first.sentence, labels=names, unit=unit)
    for each in metrics:
        labels = list(each.labels.values())
        if isinstance(each.value, Distribution):
            buckets = [(_bound(most), count) for most, count in each.value.buckets]
            histogram.add_metric(labels, buckets, each.value.sum)
        else:
            family.add_metric(labels, each.value)
    return histogram if histogram.samples else family


def _bound(most: float) -> str:
    return "+Inf" if most == inf else str(float(most))
