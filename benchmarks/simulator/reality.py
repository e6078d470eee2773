"""Compare meshes of real processes with the predictions of the simulator.

    python -m benchmarks reality            # 32 and 64 peers: about twenty minutes, as root
    python -m benchmarks reality --peers 32 --trials 3 --without-calls

The peers share this machine. As root, half of them run on each of two hosts (network namespaces of
Linux), so that the hosts can be cut off from each other; otherwise there is one host, and no cut.
The simulated peers share the same number of cores, and need the CPU time that `gossamer bench
cost` measures at the beginning.

The figures are:

- CPU: the CPU time of an idle peer.
- propagation: the time from a registration until half of the other peers, and all, have it.
- crash: the time from `kill -9` of a process until no peer lists its instance.
- cut: the time from a cut until no peer lists one of the other half as alive.
- heal: the time from the end of a cut of 20 s until all peers list one another as alive.

Every figure is the median over all trials.
As root, the tables of `reality_calls.py`, `reality_faults.py` and `reality_loss.py` follow.
Run no other programs on the machine at the same time.
"""

import os
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from real.lab import Host, NetworkLab, open_network_lab
from real.namespaces import unavailable

from benchmarks.simulator.reality_calls import compare as compare_calls
from benchmarks.simulator.reality_faults import compare as compare_faults
from benchmarks.simulator.reality_loss import main as compare_loss
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm
from benchmarks.support.report import log
from gossamer.cli.bench.cost import NoisyMeasurement, measure_costs
from gossamer.cli.bench.peer_processes import PeerPlace, PeerProcess, real_mesh
from gossamer.simulations import simulate
from gossamer.simulations.mesh import Costs
from gossamer.simulations.report import SimulationReport
from gossamer.simulations.scenario import load_scenario

Figures = defaultdict[str, list[float]]
CORES = len(os.sched_getaffinity(0))
PATIENCE = 60.0
IDLE = 10.0
CUT_AT, CUT_FOR = 10.0, 20.0
# Simulated runs; there are several, since the time to detect a crash varies by a second.
CRASHES, CUTS = 12, 3
# Seconds to wait after a command, so that reading it does not affect the measurement.
UNDISTURBED = 0.2
# The latency between two hosts on one machine, in milliseconds.
LATENCY = "0.03"
ROWS = {
    "processor": ("CPU time of an idle peer, per second", 1e3, "ms"),
    "half": ("a registration is at half of the other peers after", 1e3, "ms"),
    "all": ("a registration is at all other peers after", 1e3, "ms"),
    "crash": ("no peer lists the instance of a killed process after", 1.0, "s"),
    "cut": ("no peer lists one behind a partition as alive after", 1.0, "s"),
    "heal": ("all peers list one another as alive again after", 1.0, "s"),
}


# Real processes


def measure(peers: int, registrations: int, kills: int, found: Figures) -> None:
    """Run one trial with real processes."""
    if unavailable() is not None:
        with real_mesh(peers) as processes:
            measure_whole(processes, registrations, found)
            measure_crashes(processes, kills, found)
        return
    with TemporaryDirectory() as directory, open_network_lab(Path(directory)) as lab:
        hosts = lab.hosts(2)
        places = [PeerPlace(f"{host.address}:0", tuple(host.prefix)) for host in hosts]
        with real_mesh(peers, places) as processes:
            measure_whole(processes, registrations, found)
            measure_cut(processes, lab, hosts, found)
            measure_crashes(processes, kills, found)


def measure_whole(processes: list[PeerProcess], registrations: int, found: Figures) -> None:
    """Measure an idle mesh, and then the spread of registrations."""
    peers = len(processes)
    time.sleep(5.0)
    before = [process.ask("count")["seconds"] for process in processes]
    time.sleep(IDLE)
    after = [process.ask("count")["seconds"] for process in processes]
    found["processor"].append((sum(after) - sum(before)) / peers / IDLE)
    for number in range(registrations):
        # Irregular pauses, so that registrations do not follow the phase of the gossip rounds.
        time.sleep(0.1 + 0.2 * (number * 0.618 % 1))
        began = processes[number % peers].ask("register", id=f"i{number}")["at"]
        times = when(processes, "seen", id=f"i{number}", patience=PATIENCE)
        del times[number % peers]
        found["half"].append(median(times) - began)
        found["all"].append(max(times) - began)


def measure_cut(
    processes: list[PeerProcess], lab: NetworkLab, hosts: list[Host], found: Figures
) -> None:
    """Cut the hosts off from each other for a time."""
    began = time.monotonic()
    lab.cut(*([host] for host in hosts))
    found["cut"].append(max(when(processes, "wait", members=len(processes) // 2)) - began)
    time.sleep(max(0.0, began + CUT_FOR - time.monotonic()))
    began = time.monotonic()
    lab.heal()
    found["heal"].append(max(when(processes, "wait", members=len(processes))) - began)
    time.sleep(5.0)


def measure_crashes(processes: list[PeerProcess], kills: int, found: Figures) -> None:
    """Kill some processes, one after another."""
    for _ in range(kills):
        victim = processes.pop()
        victim.ask("register", id=victim.name)
        when(processes, "seen", id=victim.name, patience=PATIENCE)
        began = time.monotonic()
        victim.end()
        times = when(processes, "gone", id=victim.name, patience=PATIENCE)
        found["crash"].append(max(times) - began)


def when(processes: Sequence[PeerProcess], command: str, **values: object) -> list[float]:
    """Send all processes the same command, and return the time in each answer.

    The processes record the times themselves. This waits first, since reading a command would
    delay the work that is measured.
    """
    time.sleep(UNDISTURBED)
    for process in processes:
        process.order(command, **values)
    return [process.read()["at"] for process in processes]


# The simulator


def predict(peers: int, costs: Costs, pool: ProcessPoolExecutor, found: Figures) -> None:
    """Simulate the same events."""
    machine = {"peers": str(peers), "latency": LATENCY, "workload.watchers": "1"}
    if unavailable() is None:
        machine |= {"hosts": "2", "cores": str(max(1, CORES // 2))}
    else:
        machine |= {"hosts": "1", "cores": str(CORES)}
    calm = {"changes": "0", "deregistrations": "0", "workload.services": "1"}
    idle = pool.submit(run, "propagate", {**machine, **calm, "registrations": "0"}, costs)
    busy = pool.submit(run, "propagate", {**machine, **calm, "registrations": "2"}, costs)
    seeds = [{**machine, "seed": str(seed + 1)} for seed in range(max(CRASHES, CUTS))]
    crash = {"victims": "1", "duration": "20"}
    crashes = [pool.submit(run, "crash", {**each, **crash}, costs) for each in seeds[:CRASHES]]
    cut = {"cut_at": str(CUT_AT), "cut_for": str(CUT_FOR), "duration": "45"}
    cut |= {"workload.registrations": "0", "workload.instances": "0"}
    cuts = [pool.submit(run, "partition", {**each, **cut}, costs) for each in seeds[:CUTS]]

    processor = idle.result().processor
    assert processor is not None
    found["processor"].append(processor.ms_per_peer_per_second / 1e3)
    spread = busy.result().convergence
    note(found["half"], spread.half.p50)
    note(found["all"], spread.everybody.p50)
    for each in crashes:
        note(found["crash"], each.result().detection.everybody.p50)
    if unavailable() is None:
        for each in cuts:
            report = each.result()
            note(found["cut"], parted_after(report))
            note(found["heal"], whole_after(report))


def run(scenario: str, changes: dict[str, str], costs: Costs) -> SimulationReport:
    """Run one simulation."""
    return simulate(replace(load_scenario(scenario, changes), costs=costs))


def note(figures: list[float], value: float | None) -> None:
    """Add a figure, if there is one."""
    if value is not None:
        figures.append(value)


def parted_after(report: SimulationReport) -> float | None:
    """Return the time from the cut until no peer listed one of the other half as alive."""
    series, peers = report.series, report.peers
    # The pairs within both halves.
    within = peers * (peers // 2 - 1)
    times = zip(series.seconds, series.alive, strict=True)
    return next((at - CUT_AT for at, alive in times if at > CUT_AT and alive <= within), None)


def whole_after(report: SimulationReport) -> float | None:
    """Return the time from the end of the cut until all peers listed one another as alive."""
    series, peers, healed_at = report.series, report.peers, CUT_AT + CUT_FOR
    times = zip(series.seconds, series.alive, strict=True)
    all_pairs = peers * (peers - 1)
    return next(
        (at - healed_at for at, alive in times if at > healed_at and alive == all_pairs), None
    )


# The comparison


def table(found: dict[int, tuple[Figures, Figures]]) -> str:
    """Return the figures as a table in Markdown."""
    head = "".join(f" {peers} processes | simulated | ratio |" for peers in found)
    lines = [f"| figure |{head}", "|---|" + "---|" * 3 * len(found)]
    for row, (label, factor, unit) in ROWS.items():
        cells = ""
        for real, simulated in found.values():
            one, other = real[row], simulated[row]
            for values in (one, other):
                cells += f" {median(values) * factor:.3g} {unit} |" if values else " - |"
            cells += f" {median(other) / median(one):.2f} |" if one and other else " - |"
        lines.append(f"| {label} |{cells}")
    return "\n".join([*lines, ""])


def main() -> None:
    """Measure, simulate, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--peers", type=int, nargs="+", default=[32, 64])
    parser.add_argument("--trials", type=int, default=1)
    parser.add_argument("--registrations", type=int, default=30, help="in each trial")
    parser.add_argument("--kills", type=int, default=12, help="in each trial")
    parser.add_argument("--without-calls", action="store_true", help="only the first table")
    given = parser.parse_args()

    clean_up_at_sigterm()
    if why := unavailable():
        log(f"there will be no partition, and no calls: {why}")
    try:
        costs = measure_costs(lambda progress: log(f"costs: {progress.note}"))
    except NoisyMeasurement as error:
        sys.stdout.write(f"Simulated with the built-in costs, since {error}.\n\n")
        costs = Costs.builtin()
    found = {peers: (Figures(list), Figures(list)) for peers in given.peers}
    with ProcessPoolExecutor(CORES) as pool:
        for trial in range(given.trials):
            for peers, (real, simulated) in found.items():
                log(f"trial {trial + 1} of {given.trials}: {peers} processes")
                measure(peers, given.registrations, given.kills, real)
                log(f"trial {trial + 1} of {given.trials}: {peers} simulated peers")
                predict(peers, costs, pool, simulated)
    sys.stdout.write(table(found))
    if unavailable() is None and not given.without_calls:
        sys.stdout.write(f"\n{compare_calls()}\n{compare_faults()}\n")
        compare_loss()


if __name__ == "__main__":
    main()
