"""Converts the network of a scenario into rules of a fabric."""

from collections.abc import Mapping
from math import inf

from gossamer.simulations import (
    Bandwidth,
    ConstantLatency,
    Duplication,
    LogNormalLatency,
    Reordering,
    Rule,
    UniformLatency,
    ZoneLatency,
)
from gossamer.simulations.network import PacketLoss
from gossamer.simulations.scenario import Latency, NetworkSettings, Scenario, ScenarioError


def latency_rule(spec: Latency) -> Rule:
    """Return the rule for a latency; raises `ScenarioError` if it is impossible."""
    low, high = spec.low_ms / 1000, spec.high_ms / 1000
    try:
        match spec.kind:
            case "constant":
                return ConstantLatency(low)
            case "uniform":
                return UniformLatency(low, high)
            case "lognormal":
                return LogNormalLatency(low, high)
    except ValueError as error:
        raise ScenarioError(f"network.latency: {error}") from error


def network_rules(network: NetworkSettings, zones: Mapping[str, str]) -> tuple[Rule, list[Rule]]:
    """Return the latency rule for the end of a fabric's chain, and the others to add in order.

    `zones` has the zone of each host by its IP; other hosts are in no zone.
    Raises `ScenarioError` if the network is impossible.
    """
    try:
        return _latency(network, zones), _disturbances(network)
    except ScenarioError:
        raise
    except ValueError as error:
        raise ScenarioError(f"network: {error}") from error


def worst_latency(scenario: Scenario) -> float:
    """Return the most seconds that a packet takes without events; infinite if it can be lost."""
    network, links = scenario.network, scenario.links
    if network.loss or network.bandwidth_mbit or any(link.loss for link in links):
        return inf
    latencies = [network.latency, *(path.latency for path in network.paths)]
    latencies += [link.latency for link in links]
    return max(map(_worst_ms, latencies)) / 1000


def latency_between(network: NetworkSettings, one: str, other: str) -> Latency:
    """Return the latency between two zones."""
    paths = (path.latency for path in network.paths if {*path.zones} == {one, other})
    return next(paths, network.latency)


def usual_rtt(network: NetworkSettings, one: str, other: str) -> float:
    """Return the median seconds of a round trip between two zones, without events."""
    latency = latency_between(network, one, other)
    return (
        latency.low_ms + (latency.high_ms if latency.kind == "uniform" else latency.low_ms)
    ) / 1000


def _worst_ms(latency: Latency) -> float:
    if latency.kind == "lognormal":
        # Twice the deviation of the 99th percentile: two packets in a million take longer.
        return latency.high_ms**2 / latency.low_ms
    return max(latency.low_ms, latency.high_ms)


def _latency(network: NetworkSettings, zones: Mapping[str, str]) -> Rule:
    default = latency_rule(network.latency)
    if not network.paths:
        return default
    paths: dict[tuple[str, str], Rule] = {}
    for path in network.paths:
        if path.zones in paths:
            raise ValueError(f"the path between {' and '.join(path.zones)} is given twice")
        paths[path.zones] = latency_rule(path.latency)
    return ZoneLatency({host: zone for host, zone in zones.items() if zone}, paths, default)


# The last rule decides first: a packet leaves its host through the link, and only then can it be
# duplicated, lost or reordered.
def _disturbances(network: NetworkSettings) -> list[Rule]:
    rules: list[Rule] = []
    if network.reordering:
        rules.append(Reordering(network.reordering, network.reordering_ms / 1000))
    if network.loss:
        rules.append(PacketLoss(network.loss))
    if network.duplication:
        rules.append(Duplication(network.duplication))
    if network.bandwidth_mbit is not None:
        queue = round(network.queue_kib * 1024)
        rules.append(Bandwidth(network.bandwidth_mbit * 1_000_000, queue))
    return rules
