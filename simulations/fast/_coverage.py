"""What the fast model reads of a scenario, and in which range it was compared with the real code.

Both are lists of what is covered, so a new field or setting is reported until it is added here.
"""

from dataclasses import fields
from typing import Any, Final

import numpy as np

from gossamer.gossip import GossipConfig
from gossamer.simulations.mesh import Costs
from gossamer.simulations.report import listed
from gossamer.simulations.scenario import Scenario

from ._generated_partitions import CUT_SECONDS, LATENCIES_MS, LOSSES, PEERS, SIDES, UNEVENNESS
from ._supported_faults import Cut

# These only label the report.
LABELS: Final = frozenset({"name", "summary", "parameters", "left_out"})
# The model reads these, and the comparisons vary them; `extrapolated` checks their ranges.
COMPARED: Final = frozenset({
    "peers", "duration", "seed", "profile", "zones", "members", "events", "costs",
    "network.latency", "network.loss",
    "workload.registrations", "workload.changes", "workload.deregistrations",
})  # fmt: skip
# The model reads these too, but was compared only with their defaults.
UNCOMPARED: Final = frozenset({
    "network.paths", "network.duplication", "network.reordering", "network.reordering_ms",
    "settings.probe_interval", "settings.probe_schedule", "settings.indirect_probes",
    "settings.witnesses", "settings.suspicion_multiplier", "settings.suspicion_max_multiplier",
    "settings.awareness_limit", "settings.isolation_limit", "settings.gossip_interval",
    "settings.gossip_nodes", "settings.gather", "settings.retransmit_multiplier",
    "settings.registry_multiplier", "settings.tree_arity", "settings.settle",
    "settings.packet_limit", "settings.evidence", "settings.stream_probes", "settings.lifelines",
})  # fmt: skip

# The ranges of compare.py: the sizes of meshes, and changes per second.
_FEWEST_CHANGES_PEERS = 256
_CHANGES_PEERS = 2048
_LOSSY_CHANGES_PEERS = 1024
_CRASH_PEERS = 32
_CHANGE_RATE = 1.0
# If rare misses make up more than this share of the last death, runs differ too much to predict it.
_STRAGGLING = 0.2
_DEFAULT = Scenario(name="", summary="", peers=1, duration=1)


def given_values(scenario: Scenario, config: GossipConfig) -> list[str]:
    """Return the names of all values of a scenario that are not the default."""
    defaults = GossipConfig.profile(scenario.profile, name=config.name)
    tables = {
        "network": _differences(scenario.network, _DEFAULT.network),
        "workload": _differences(scenario.workload, _DEFAULT.workload),
        "settings": _differences(config, defaults),
        "registry": list(scenario.registry),
    }
    names = [name for name in _differences(scenario, _DEFAULT) if name not in tables]
    return names + [f"{table}.{name}" for table, changed in tables.items() for name in changed]


def _differences(values: Any, defaults: Any) -> list[str]:
    names = (field.name for field in fields(values))
    return [name for name in names if getattr(values, name) != getattr(defaults, name)]


def ignored(scenario: Scenario, config: GossipConfig) -> list[str]:
    """Return the values that a scenario sets, and that change no figure of this model."""
    read = LABELS | COMPARED | UNCOMPARED
    of_members = [
        f"the {key}s of members"
        for key in ("seed", "host")
        if any(getattr(member, key) for member in scenario.members)
    ]
    unread = [name for name in given_values(scenario, config) if name not in read]
    in_tables = [name for name in unread if "." in name]
    return in_tables + of_members + [name for name in unread if name not in in_tables]


def extrapolated(
    scenario: Scenario, config: GossipConfig, cut: Cut | None, crashes: int
) -> list[str]:
    """Return the figures of a run that lie beyond the comparisons, each with the reasons."""
    reasons = {"all figures": _beyond_all(scenario, config)}
    if _change_rate(scenario):
        reasons["convergence"] = _beyond_changes(scenario)
    if crashes:
        reasons["the detection of crashes"] = _beyond_crashes(scenario, crashes, cut)
    if cut is not None:
        lasts = min(cut.until, scenario.duration) - cut.at
        figures = "the partition's first death, last death and recovery"
        reasons[figures] = _beyond_partitions(scenario, cut, lasts, crashes)
        if not reasons[figures]:
            reasons |= _known_misses(scenario, cut, lasts)
    return [f"{figure} ({'; '.join(why)})" for figure, why in reasons.items() if why]


def _change_rate(scenario: Scenario) -> float:
    workload = scenario.workload
    return workload.registrations + workload.changes + workload.deregistrations


def _outside(ranges: dict[str, bool]) -> list[str]:
    """Return a reason that names the ranges in which a run is not."""
    left = [words for words, is_inside in ranges.items() if not is_inside]
    return [f"compared {listed(left, whole=True)}"] if left else []


def _beyond_all(scenario: Scenario, config: GossipConfig) -> list[str]:
    network = scenario.network
    latency_ms = (network.latency.low_ms + network.latency.high_ms) / 2
    uncompared = [name for name in given_values(scenario, config) if name in UNCOMPARED]
    return _outside(
        {
            f"up to {100 * max(LOSSES):g} % loss": network.loss <= max(LOSSES),
            f"up to {max(LATENCIES_MS):g} ms of latency": latency_ms <= max(LATENCIES_MS),
            "without lognormal latency": network.latency.kind != "lognormal",
            f"with the default {', '.join(uncompared)}": not uncompared,
        }
    )


def _beyond_changes(scenario: Scenario) -> list[str]:
    largest = _LOSSY_CHANGES_PEERS if scenario.network.loss else _CHANGES_PEERS
    return _outside(
        {
            f"from {_FEWEST_CHANGES_PEERS} peers": scenario.peers >= _FEWEST_CHANGES_PEERS,
            f"up to {largest:,} peers": scenario.peers <= largest,
            f"up to {_CHANGE_RATE:g} change a second": _change_rate(scenario) <= _CHANGE_RATE,
            "with the built-in CPU costs or none": scenario.costs in (None, Costs.builtin()),
            "without zones": len(scenario.zones) < 2,
            "with the profile lan": scenario.profile == "lan",
        }
    )


def _beyond_crashes(scenario: Scenario, crashes: int, cut: Cut | None) -> list[str]:
    return _outside(
        {
            f"at {_CRASH_PEERS} peers": scenario.peers == _CRASH_PEERS,
            "for a single crash": crashes == 1 and cut is None,
            "on the default network": scenario.network == _DEFAULT.network,
            "with the profile lan": scenario.profile == "lan",
        }
    )


def _beyond_partitions(scenario: Scenario, cut: Cut, lasts: float, crashes: int) -> list[str]:
    sizes = np.bincount(cut.side)[1:].tolist()
    shortest, longest = CUT_SECONDS.get(scenario.profile, CUT_SECONDS["lan"])
    zones = len(scenario.zones)
    return _outside(
        {
            f"from {min(PEERS)} peers": scenario.peers >= min(PEERS),
            f"up to {max(PEERS)} peers": scenario.peers <= max(PEERS),
            f"up to {max(SIDES)} sides": len(sizes) <= max(SIDES),
            f"for sides up to 1:{UNEVENNESS}": max(sizes) <= UNEVENNESS * min(sizes),
            "for sides of one zone each": zones < 2 or (cut.by_zones and zones == len(sizes)),
            f"for cuts of {shortest} to {longest} s": shortest <= round(lasts, 6) <= longest,
            f"with the profiles {' and '.join(CUT_SECONDS)}": scenario.profile in CUT_SECONDS,
            "without crashes": not crashes,
            f"up to {_CHANGE_RATE:g} change a second": _change_rate(scenario) <= _CHANGE_RATE,
            "with the built-in CPU costs": scenario.costs == Costs.builtin(),
        }
    )


def _known_misses(scenario: Scenario, cut: Cut, lasts: float) -> dict[str, list[str]]:
    accusations = cut.accusations
    misses = {}
    has_deaths = accusations.first_death <= lasts
    if has_deaths and accusations.straggling > _STRAGGLING * accusations.last_death:
        misses["the last death"] = ["single peers that miss a rumor decide it"]
    if cut.until < scenario.duration and not has_deaths:
        misses["the recovery"] = ["it varies widely after a cut without deaths"]
    elif cut.until < scenario.duration and scenario.profile == "wan":
        misses["the recovery"] = ["it varies widely with the profile wan"]
    return misses
