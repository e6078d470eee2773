"""Eight embedded members beside those of kinship, memberlist and Zenoh.

    python -m benchmarks rivals [--against DIR] [--only gossamer zenoh] [--rows killed] [--tuned]

It takes about an hour, and prints a table in Markdown. The first run installs kinship and Zenoh
and builds memberlist under build/; benchmarks/support/others.py says from where.
The members log to build/bench/rivals.log.

Each member is a process on loopback, without encryption, and one mesh runs at a time. The Python
libraries are used through their blocking APIs. A member publishes a version: in the metadata of an
instance for Gossamer, in the name of a liveliness token for Zenoh, and in its own metadata for the
others. The members themselves note when they see something, so no figure depends on polling.

- changes: from the call that publishes until the application of another member has the version.
  Occasional changes are about a second apart; frequent ones come four times a second.
- killed, silent: from SIGKILL or SIGSTOP for a ninth member until the last of the eight has
  reacted. A cell has the median and the range of 20 faults, since single ones differ by over a
  second. A new member replaces each victim, and a new mesh starts after two silent ones. Callers
  can avoid a member once it is suspect. memberlist and Zenoh tell applications only of removals.
- dropped: the same for a host whose packets nftables drops in both directions. Each member has its
  own network namespace, so this needs root. The time includes the run of `nft`.
  With `--members 2`, the mesh has three hosts.
- server: the same for a host with four members, as a web server with four workers has. Each fault
  gets a new mesh.
- stalls: the same for a silent one of eight, while SIGSTOP and SIGCONT stall every member for one
  second in two, as a thread does that holds the GIL. Each of 5 faults gets a new mesh.
- costs: the CPU time of a process until it has joined, with the interpreter and the imports; then
  the CPU time and the private memory of an idle member. Here all meshes run at once, since the
  speed of a machine drifts by more than two releases differ. As root, each member has its own
  network namespace, since Gossamer sends no pulses on loopback.

A change that some member lacks after 3 s, or a fault after 15 s (60 s with stalls), counts as
incomplete. It stays in the figures as "over" that timeout.
"""

import math
import os
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

from real.lab import open_network_lab
from real.namespaces import unavailable

from benchmarks.embedding._rival_mesh import LOG, Contender, Delays, Member, Mesh
from benchmarks.support import others
from benchmarks.support.checkouts import ROOT, Side
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm, cpu, memory
from benchmarks.support.report import log, say

LIBRARIES = ("gossamer", "kinship", "memberlist", "zenoh")
ON_PYPI = {"kinship": ("kinship", "0.4.0"), "zenoh": ("eclipse-zenoh", "1.10.2")}
# In seconds.
CHANGE_TIMEOUT, FAULT_TIMEOUT = 3.0, 15.0
STALL, STALLED_TIMEOUT = 1.0, 60.0
# The members stall for this long before the fault, so that their local health has adapted.
STALLED_BEFORE = 10.0
SETTLE = 1.5
# The rumors of the joins end before the idle time begins.
IDLE_AFTER = 5.0
# Gossamer takes a third silent member within a minute for a partition, and keeps its instances.
SILENT_PER_MESH = 2
WORKERS = 4

# Twice the default retransmissions, so that gossip hardly ever misses a member.
TUNED_SWIM = {
    "probe_interval": 0.1,
    "probe_timeout": 0.05,
    "gossip_interval": 0.01,
    "retransmit_mult": 8,
}
TUNED = {
    "gossamer": {"probe_interval": 0.2, "probe_timeout": 0.1},
    "kinship": TUNED_SWIM,
    "memberlist": TUNED_SWIM,
    # In milliseconds: as long as the tuned kinship and memberlist need to remove a member.
    "zenoh": {"transport/link/tx/lease": 600},
}


class Fault(NamedTuple):
    """A way in which a member fails."""

    label: str
    apply: Callable[[Mesh, Member], None]
    per_mesh: int = sys.maxsize
    needs_hosts: bool = False


FAULTS = {
    "killed": Fault("killed process", Mesh.kill),
    "silent": Fault("silent process", Mesh.stop, SILENT_PER_MESH),
    "dropped": Fault("dropped packets", Mesh.drop, SILENT_PER_MESH, needs_hosts=True),
}
ROWS = ("changes", *FAULTS, "server", "stalls", "costs")


def python_member(label: str, python: str, script: str, import_path: Path) -> Contender:
    """Return a Python library at its defaults."""
    environment = {**os.environ, "PYTHONPATH": str(import_path)}
    # Installed programs have their bytecode.
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    return Contender(label, [python, "-P", str(Path(__file__).with_name(script))], environment, {})


def gossamer(side: Side) -> Contender:
    """Return a checkout at its defaults."""
    return python_member(side.label, side.python, "_gossamer_member.py", side.root / "src")


def find_library(library: str) -> Contender:
    """Return a library at its defaults; install or build it if necessary."""
    if library == "gossamer":
        return gossamer(Side("Gossamer", ROOT))
    if library in ON_PYPI and (directory := others.from_pypi(*ON_PYPI[library])):
        label = " ".join(ON_PYPI[library])
        return python_member(label, sys.executable, f"_{library}_member.py", directory)
    if library == "memberlist" and (program := others.memberlist()):
        return Contender("memberlist", [program, "member"], os.environ, {})
    sys.exit(f"{library} is missing: see benchmarks/support/others.py, or omit it with --only.")


def find_contenders(options: Namespace) -> Iterator[Contender]:
    """Yield the columns of the table."""
    for library in options.only:
        contenders = [find_library(library)]
        if library == "gossamer" and options.against:
            contenders.insert(0, gossamer(Side("Gossamer before", options.against.resolve())))
        for contender in contenders:
            yield contender._replace(settings=TUNED[library] if options.tuned else {})


def format_seconds(seconds: float, timeout: float = math.inf) -> str:
    """Return a duration in a unit that suits it; infinity stands for the timeout."""
    if math.isinf(seconds):
        return f"over {timeout:g} s"
    if seconds >= 1:
        return f"{seconds:.1f} s"
    return f"{1000 * seconds:.{1 if seconds < 0.01 else 0}f} ms"


def with_timeouts(delays: Delays) -> list[float]:
    """Return the delays, with infinity for those that timed out."""
    return [math.inf if delay is None else delay for delay in delays]


def format_incomplete(trials: Sequence[Delays]) -> str:
    """Return a note on the trials that did not reach all members, if there are any."""
    incomplete = sum(None in delays for delays in trials)
    return f" ({incomplete} of {len(trials)} incomplete)" if incomplete else ""


def format_faults(trials: Sequence[Delays], timeout: float = FAULT_TIMEOUT) -> str:
    """Return the median and the range of the times until the last member reacted."""
    times = [max(with_timeouts(delays)) for delays in trials]
    middle, least, most = (format_seconds(of(times), timeout) for of in (median, min, max))
    return f"{middle} ({least} to {most}, n={len(trials)}){format_incomplete(trials)}"


def measure_changes(mesh: Mesh, kind: str, changes: int, interval: float) -> dict[str, str]:
    """Return the rows of changes that are `interval` seconds apart."""
    trials = mesh.change(changes, interval, CHANGE_TIMEOUT)
    times = [seconds for delays in trials for seconds in with_timeouts(delays)]
    worst = format_seconds(max(times), CHANGE_TIMEOUT) + format_incomplete(trials)
    return {
        f"{kind} change: median": format_seconds(median(times), CHANGE_TIMEOUT),
        f"{kind} change: worst": worst,
    }


@contextmanager
def open_mesh(contender: Contender, members: int, *, on_hosts: bool = False) -> Iterator[Mesh]:
    """Run a mesh that has formed."""
    with ExitStack() as stack:
        lab = None
        if on_hosts:
            directory = Path(stack.enter_context(TemporaryDirectory()))
            lab = stack.enter_context(open_network_lab(directory, trusted=False))
        mesh = Mesh(stack, contender, lab)
        for _ in range(members):
            mesh.add_member()
        mesh.converge()
        time.sleep(SETTLE)
        yield mesh


def measure_costs(contenders: Sequence[Contender], options: Namespace) -> list[dict[str, str]]:
    """Return the rows of starts and idle members for each contender."""

    def pids(mesh: Mesh) -> list[int]:
        return [member.process.pid for member in mesh.members]

    def cpu_per_member() -> list[float]:
        return [sum(map(cpu, pids(mesh))) / options.members for mesh in meshes]

    log("costs")
    on_hosts = not unavailable()
    where = "across hosts" if on_hosts else "on loopback"
    with ExitStack() as stack:
        meshes = [
            stack.enter_context(open_mesh(each, options.members, on_hosts=on_hosts))
            for each in contenders
        ]
        time.sleep(IDLE_AFTER)
        at_start = cpu_per_member()
        time.sleep(options.idle)
        return [
            {
                "start: CPU time": format_seconds(median(mesh.start_costs)),
                "idle: private memory": (
                    f"{median(memory(pid).private for pid in pids(mesh)):.0f} MiB"
                ),
                f"idle: CPU time per second, {where}": (
                    f"{1000 * (after - before) / options.idle:.2f} ms"
                ),
            }
            for mesh, before, after in zip(meshes, at_start, cpu_per_member(), strict=True)
        ]


def measure_faults(
    contender: Contender, fault: Fault, options: Namespace
) -> tuple[dict[str, str], int]:
    """Return the rows of one kind of fault, and the removals of healthy members."""
    trials: list[tuple[Delays, Delays]] = []
    false_removals = 0

    def is_enough() -> bool:
        waited = sum(min(FAULT_TIMEOUT, max(with_timeouts(removed))) for _, removed in trials)
        return len(trials) >= options.faults or waited >= options.max_wait

    while not is_enough():
        with open_mesh(contender, options.members, on_hosts=fault.needs_hosts) as mesh:
            for _ in range(fault.per_mesh):
                mesh.add_member()
                mesh.converge()
                # The join settles. The golden ratio spreads any number of faults evenly over the
                # default probe period of a second.
                time.sleep(1 + len(trials) * 0.618 % 1)
                trials.append(mesh.fail(fault.apply, FAULT_TIMEOUT))
                if is_enough():
                    break
            false_removals += mesh.false_removals()
    avoided, removed = zip(*trials, strict=True)
    rows = {
        f"{fault.label}: all avoid it": format_faults(avoided),
        f"{fault.label}: all remove it": format_faults(removed),
    }
    return rows, false_removals


def measure_server(contender: Contender, options: Namespace) -> dict[str, str]:
    """Return the row of a host with several members, whose packets are dropped."""
    label = f"dropped packets, {WORKERS} workers"
    if reason := unavailable():
        return {label: f"not measured: {reason}"}
    trials = []
    for number in range(options.faults):
        with open_mesh(contender, options.members, on_hosts=True) as mesh:
            mesh.add_member()
            for _ in range(WORKERS - 1):
                mesh.add_member(mesh.members[-1].host)
            mesh.converge()
            time.sleep(SETTLE + number * 0.618 % 1)
            trials.append(mesh.drop_last_host(FAULT_TIMEOUT))
    return {f"{label}: all avoid them": format_faults(trials)}


def measure_stalls(contender: Contender, options: Namespace) -> dict[str, str]:
    """Return the rows of a silent process among members that stall."""
    trials, false_removals = [], 0
    for number in range(options.stalled_faults):
        # Spread evenly over the victim's cycle of stalls.
        after = STALLED_BEFORE + 2 * STALL * number / options.stalled_faults
        with open_mesh(contender, options.members) as mesh:
            trials.append(mesh.fail_while_stalling(STALL, after, STALLED_TIMEOUT))
            false_removals += mesh.false_removals()
    avoided, removed = zip(*trials, strict=True)
    return {
        "stalls, silent process: all avoid it": format_faults(avoided, STALLED_TIMEOUT),
        "stalls, silent process: all remove it": format_faults(removed, STALLED_TIMEOUT),
        "stalls: removals of healthy members": str(false_removals),
    }


def measure(contender: Contender, options: Namespace) -> dict[str, str]:
    """Return one column of the table, without the costs."""
    log(contender.label)
    rows: dict[str, str] = {}
    false_removals = []
    if "changes" in options.rows:
        with open_mesh(contender, options.members) as mesh:
            rows |= measure_changes(mesh, "occasional", options.changes, 1.1)
            rows |= measure_changes(mesh, "frequent", 2 * options.changes, 0.25)
            false_removals.append(mesh.false_removals())
    for name, fault in FAULTS.items():
        if name not in options.rows:
            continue
        if fault.needs_hosts and (reason := unavailable()):
            rows[fault.label] = f"not measured: {reason}"
            continue
        fault_rows, removals = measure_faults(contender, fault, options)
        rows |= fault_rows
        false_removals.append(removals)
    if false_removals:
        rows["removals of healthy members"] = str(sum(false_removals))
    if "server" in options.rows:
        rows |= measure_server(contender, options)
    if "stalls" in options.rows:
        rows |= measure_stalls(contender, options)
    return rows


def parse_options() -> Namespace:
    """Return the options of the command line."""
    parser = argument_parser(__doc__)
    parser.add_argument("--only", nargs="+", choices=LIBRARIES, default=LIBRARIES)
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS)
    parser.add_argument("--against", type=Path, help="another checkout, as one more column")
    parser.add_argument("--tuned", action="store_true", help="settings for a quick reaction")
    parser.add_argument("--members", type=int, default=8)
    parser.add_argument(
        "--changes", type=int, default=12, help="occasional; twice as many frequent"
    )
    parser.add_argument("--faults", type=int, default=20, help="of each kind")
    parser.add_argument(
        "--max-wait",
        type=float,
        default=math.inf,
        metavar="SECONDS",
        help="no further fault of a kind, once its removals have taken this long in sum",
    )
    parser.add_argument("--stalled-faults", type=int, default=5, help="with stalls")
    parser.add_argument("--idle", type=float, default=30, metavar="SECONDS")
    options = parser.parse_args()
    counts = options.changes, options.faults, options.stalled_faults, options.max_wait, options.idle
    if options.members < 2 or min(counts) <= 0:
        parser.error("it needs at least two members, and other numbers above 0")
    return options


def main() -> None:
    """Measure one mesh after the other, and print the table and the settings."""
    options = parse_options()
    clean_up_at_sigterm()
    contenders = list(find_contenders(options))
    LOG.parent.mkdir(parents=True, exist_ok=True)
    LOG.write_bytes(b"")
    columns = [measure(contender, options) for contender in contenders]
    if "costs" in options.rows:
        for column, costs in zip(columns, measure_costs(contenders, options), strict=True):
            column.update(costs)

    say(f"| | {' | '.join(contender.label for contender in contenders)} |")
    say("|---" * (len(columns) + 1) + "|")
    for row in columns[0]:
        say(f"| {row} | {' | '.join(column[row] for column in columns)} |")
    say(f"\n{options.members} members, unencrypted, with LAN defaults. Faults: median and range.")
    for contender in contenders:
        if settings := ", ".join(f"`{name}={value}`" for name, value in contender.settings.items()):
            say(f"- {contender.label}: {settings}")


if __name__ == "__main__":
    main()
