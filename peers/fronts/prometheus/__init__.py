"""Metrics of a peer for Prometheus, and the instances to scrape."""

from ._mount import (
    MetricsMount as MetricsMount,
    PrometheusMount as PrometheusMount,
    expose_metrics as expose_metrics,
)
