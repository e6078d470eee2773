"""Compare calls during a partition between two zones with the prediction of the simulator.

    python -m benchmarks reality_calls      # under four minutes, as root

Each peer of `two_zones.toml` is a real process, with its instances and its callers; these choose
with `gossamer.balance`. Each zone is a host (a network namespace of Linux), and nftables cuts the
hosts off from each other. Then the simulator runs the same scenario with several seeds.

The figures are those of `reach` in the simulator's report, but from the records of the callers.
Each is the mean over all trials, or over all seeds.
Run no other programs on the machine at the same time.
"""

import json
import os
import sys
import time
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from statistics import mean
from subprocess import Popen
from tempfile import TemporaryDirectory
from typing import Any

from real import calling_peer
from real.calling_peer import Plan, Records
from real.lab import Host, open_network_lab
from real.namespaces import unavailable

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm
from benchmarks.support.report import log
from gossamer.simulations import Scenario, load_scenario, simulate
from gossamer.simulations.report import Reach
from gossamer.simulations.scenario import peer_zones

SCENARIO = str(Path(__file__).with_name("two_zones.toml"))
CORES = len(os.sched_getaffinity(0))
TRIALS, SEEDS = 2, 6
# Seconds after the start in which the mesh becomes calm.
CALM = 3.0
# Smaller figures are left out, since they are chance: the calls of one outcome, and seconds.
FEW = 20
SHORT = 1.0
MEASURES = {
    "first": ("reached at the first attempt", 100, "%"),
    "retried": ("reached on a retry", 100, "%"),
    "unreached": ("not reached", 100, "%"),
    "outage": ("longest outage", 1, "s"),
    "told_after": ("answers said so after", 1, "s"),
}


# Real processes


def measure(scenario: Scenario) -> list[Reach]:
    """Run the scenario once with real processes, and return the outcome of their calls."""
    [event] = scenario.events
    assert event.lasts is not None
    with TemporaryDirectory() as directory, ExitStack() as stack:
        lab = stack.enter_context(open_network_lab(Path(directory)))
        hosts = {zone.name: lab.host(zone.name) for zone in scenario.zones}
        processes: list[Popen[str]] = []
        seeds: list[str] = []
        for plan in plans(scenario, hosts):
            command = [sys.executable, "-P", calling_peer.__file__]
            plan["join"] = seeds
            process = stack.enter_context(hosts[plan["zone"]].start(*command, json.dumps(plan)))
            processes.append(process)
            seeds = seeds or [read(process)["address"]]
        for process in processes[1:]:
            read(process)
        ask(processes, {"members": len(processes)})
        begin = time.monotonic() + CALM
        end = begin + scenario.duration
        order(processes, {"begin": begin, "end": end})
        sleep_until(begin + event.at)
        lab.cut(*([host] for host in hosts.values()))
        sleep_until(begin + event.at + event.lasts)
        lab.heal()
        records = [read(process)["calls"] for process in processes]
    return reaches(scenario, records, end)


def plans(scenario: Scenario, hosts: dict[str, Host]) -> list[Plan]:
    """Return the plan of each peer; instances are at the same peers as in the simulator."""
    zones = peer_zones(scenario.peers, scenario.zones)
    instances: dict[int, list[str]] = defaultdict(list)
    for service in scenario.services:
        peers = [number for number, zone in enumerate(zones) if zone in service.peers]
        count = service.instances or len(peers)
        for place in range(count):
            instances[peers[place * len(peers) // count]].append(service.name)
    return [
        {
            "name": f"p{number}",
            "zone": zone,
            "host": hosts[zone].address,
            "join": [],
            "instances": instances[number],
            "callers": [asdict(caller) for caller in scenario.callers],
        }
        for number, zone in enumerate(zones)
    ]


def order(processes: Iterable[Popen[str]], document: dict[str, float]) -> None:
    """Send all processes the same order."""
    for process in processes:
        assert process.stdin is not None
        process.stdin.write(json.dumps(document) + "\n")
        process.stdin.flush()


def read(process: Popen[str]) -> Any:
    """Return the next answer of a process."""
    assert process.stdout is not None
    assert process.stderr is not None
    line = process.stdout.readline()
    if not line:
        sys.exit(f"a peer ended early:\n{process.stderr.read()}")
    return json.loads(line)


def ask(processes: Sequence[Popen[str]], document: dict[str, float]) -> None:
    """Send all processes the same order, and wait until they have carried it out."""
    order(processes, document)
    for process in processes:
        read(process)


def sleep_until(moment: float) -> None:
    """Sleep until this time of the monotonic clock."""
    time.sleep(max(0.0, moment - time.monotonic()))


# This does not use the code of the simulator that computes the same, so that it checks it too.
def reaches(scenario: Scenario, records: list[list[Records]], end: float) -> list[Reach]:
    """Return the outcome of the calls of each service from each zone."""
    zones = peer_zones(scenario.peers, scenario.zones)
    rows: dict[tuple[str, str], list[Records]] = defaultdict(list)
    for zone, callers in zip(zones, records, strict=True):
        for caller in callers:
            rows[caller["service"], zone].append(caller)
    return [reach(service, zone, callers, end) for (service, zone), callers in rows.items()]


def reach(service: str, zone: str, callers: list[Records], end: float) -> Reach:
    """Return the outcome of the calls of one service from one zone."""
    # A busy machine may let a call begin too late.
    made = [call for caller in callers for call in caller["made"] if call[0] < end]
    reached = sorted(ended for _, outcome, ended in made if ended and outcome != "unreached")
    reached.append(end)
    # From the beginning of a call until any call reached an instance.
    outages = [(reached[bisect_left(reached, began)] - began, began) for began, _, _ in made]
    outage, since = max(outages)
    # The caller that was warned last decides.
    warned = [
        min((at - since for at in caller["doubted"] if at >= since), default=outage)
        for caller in callers
    ]
    told = max(warned) if max(warned) < outage else None
    outcomes = [outcome for _, outcome, _ in made]
    return Reach(
        service=service,
        zone=zone,
        calls=len(made),
        first=outcomes.count("first") / len(made),
        retried=outcomes.count("retried") / len(made),
        unreached=outcomes.count("unreached") / len(made),
        outage=outage,
        told_after=told,
    )


# The comparison


def table(real: Sequence[list[Reach]], simulated: Sequence[list[Reach]]) -> str:
    """Return the figures as a table in Markdown."""
    lines = ["| calls | measurement | real | simulated | ratio |", "|---|---|---|---|---|"]
    for row in real[0]:
        for measure, (label, factor, unit) in MEASURES.items():
            one, other = (average(runs, row, measure) for runs in (real, simulated))
            least = FEW / row.calls if unit == "%" else SHORT
            if max(one, other) >= least:
                ratio = f"{other / one:.2f}" if one else "-"
                values = " | ".join(f"{each * factor:.3g} {unit}" for each in (one, other))
                lines.append(f"| {row.service}, from {row.zone} | {label} | {values} | {ratio} |")
    return "\n".join([*lines, ""])


def average(runs: Sequence[list[Reach]], row: Reach, measure: str) -> float:
    """Return the mean of a measure over the runs that have it, or 0."""
    same = [each for run in runs for each in run if names(each) == names(row)]
    known = [found for each in same if (found := getattr(each, measure)) is not None]
    return mean(known) if known else 0.0


def names(row: Reach) -> tuple[str, str]:
    """Return the service and the zone of its callers."""
    return row.service, row.zone


def compare(trials: int = TRIALS) -> str:
    """Measure, simulate, and return a table."""
    scenario = load_scenario(SCENARIO, {})
    real = []
    for trial in range(trials):
        log(f"trial {trial + 1} of {trials}: calls during a partition between two zones")
        real.append(measure(scenario))
    log(f"the same, simulated with {SEEDS} seeds")
    cores = str(max(1, CORES // len(scenario.zones)))
    seeds = [{"seed": str(seed + 1), "cores": cores} for seed in range(SEEDS)]
    simulated = [simulate(load_scenario(SCENARIO, each)).reach for each in seeds]
    return table(real, simulated)


def main() -> None:
    """Print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--trials", type=int, default=TRIALS)
    given = parser.parse_args()
    if why := unavailable():
        sys.exit(f"nothing was measured: {why}")
    clean_up_at_sigterm()
    sys.stdout.write(compare(given.trials))


if __name__ == "__main__":
    main()
