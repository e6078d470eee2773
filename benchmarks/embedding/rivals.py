"""Eight embedded members beside those of kinship and memberlist, by default and tuned.

    python -m benchmarks rivals [--against DIR] [--only gossamer kinship] [--stalls-only]

It takes about 45 minutes, and prints a table in Markdown. The first run installs kinship and
builds memberlist under build/; benchmarks/support/others.py says from where.
The members log to build/bench/rivals.log.

Each member is a process on loopback, without encryption, and one mesh runs at a time. The Python
libraries are used through their blocking APIs. A member publishes a version: in the metadata of an
instance for Gossamer, and in its own metadata for the others.

- change: from the call that publishes until the application of another member has the version.
  Occasional changes are about a second apart; frequent ones come four times a second.
- killed, silent: from SIGKILL or SIGSTOP until the last member has reacted. A cell has the median
  and the range of 20 faults, since single ones differ by over a second.
  A new member replaces each victim, and a new mesh starts after two silent ones.
  Callers can avoid a member once it is suspect. memberlist tells applications only of removals.
- stalls: the same for a silent process, while SIGSTOP and SIGCONT stall every member for one second
  in two, as a thread does that holds the GIL. Each of 5 faults gets a new mesh.
- start: the CPU time of a process until it has joined, with the interpreter and the imports.
- idle: the CPU time and the private memory of one member, after the mesh has formed.

A change that some member lacks after 3 s, or a fault after 15 s (60 s with stalls), counts as
incomplete. It stays in the figures as "over" that timeout.
"""

import math
import os
import signal
import sys
import time
from argparse import Namespace
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median

from benchmarks.embedding._rival_mesh import LOG, Contender, Delays, Mesh
from benchmarks.support import others
from benchmarks.support.checkouts import ROOT, Side
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm, cpu, memory
from benchmarks.support.report import log, say

LIBRARIES = ("gossamer", "kinship", "memberlist")
# In seconds.
CHANGE_TIMEOUT, FAULT_TIMEOUT = 3.0, 15.0
STALL, STALLED_TIMEOUT = 1.0, 60.0
# The members stall for this long before the fault, so that their local health has adapted.
STALLED_BEFORE = 10.0
SETTLE, IDLE = 1.5, 2.0
# Gossamer takes a third silent member within a minute for a partition, and keeps its instances.
SILENT_PER_MESH = 2

TUNED_GOSSAMER = {"probe_interval": 0.2, "probe_timeout": 0.1}
# Twice the default retransmissions, so that gossip hardly ever misses a member.
TUNED_RIVAL = {
    "probe_interval": 0.1,
    "probe_timeout": 0.05,
    "gossip_interval": 0.01,
    "retransmit_mult": 8,
}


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
    if library == "kinship" and (directory := others.kinship()):
        label = f"kinship {others.KINSHIP_VERSION}"
        return python_member(label, sys.executable, "_kinship_member.py", directory)
    if library == "memberlist" and (program := others.memberlist()):
        return Contender("memberlist", [program, "member"], os.environ, {})
    sys.exit(f"{library} is missing: see benchmarks/support/others.py, or omit it with --only.")


def find_contenders(options: Namespace) -> Iterator[Contender]:
    """Yield the columns of the table."""
    if options.against:
        yield gossamer(Side("Gossamer before", options.against.resolve()))
    for library in options.only:
        default = find_library(library)
        yield default
        settings = TUNED_GOSSAMER if library == "gossamer" else TUNED_RIVAL
        yield default._replace(label=f"{default.label}, tuned", settings=settings)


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
    return f"{middle} ({least} to {most}){format_incomplete(trials)}"


def measure_idle(mesh: Mesh) -> dict[str, str]:
    """Return the rows of a mesh that has just formed."""
    pids = [member.process.pid for member in mesh.members]
    before, began = sum(map(cpu, pids)), time.monotonic()
    time.sleep(IDLE)
    cpu_per_second = (sum(map(cpu, pids)) - before) / (time.monotonic() - began) / len(pids)
    return {
        "start: CPU time": format_seconds(median(mesh.start_costs)),
        "idle: private memory": f"{median(memory(pid).private for pid in pids):.0f} MiB",
        "idle: CPU time per second": format_seconds(cpu_per_second),
    }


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
def open_mesh(contender: Contender, members: int) -> Iterator[Mesh]:
    """Run a mesh that has formed."""
    with ExitStack() as stack:
        mesh = Mesh(stack, contender)
        for _ in range(members):
            mesh.add_member()
        mesh.converge()
        time.sleep(SETTLE)
        yield mesh


def measure_faults(contender: Contender, options: Namespace) -> tuple[dict[str, str], int]:
    """Return the rows of killed and silent processes, and the removals of healthy members."""

    def trial(mesh: Mesh, fault: signal.Signals, phase: float) -> tuple[Delays, Delays]:
        if len(mesh.members) < options.members:
            mesh.add_member()
        mesh.converge()
        time.sleep(1 + phase)  # the join settles
        return mesh.fail(fault, FAULT_TIMEOUT)

    # Spread evenly over the default probe period of a second.
    phases = [number / options.faults for number in range(options.faults)]
    rows, false_removals = {}, 0
    for kind, fault, per_mesh in (
        ("killed", signal.SIGKILL, options.faults),
        ("silent", signal.SIGSTOP, SILENT_PER_MESH),
    ):
        trials = []
        for first in range(0, options.faults, per_mesh):
            with open_mesh(contender, options.members) as mesh:
                trials += [trial(mesh, fault, phase) for phase in phases[first : first + per_mesh]]
                false_removals += mesh.false_removals()
        avoided, removed = zip(*trials, strict=True)
        rows[f"{kind} process: all avoid it"] = format_faults(avoided)
        rows[f"{kind} process: all remove it"] = format_faults(removed)
    return rows, false_removals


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
    """Return one column of the table."""
    log(contender.label)
    stalls = measure_stalls(contender, options)
    if options.stalls_only:
        return stalls
    with open_mesh(contender, options.members) as mesh:
        costs = measure_idle(mesh)
        occasional = measure_changes(mesh, "occasional", options.changes, 1.1)
        frequent = measure_changes(mesh, "frequent", 2 * options.changes, 0.25)
        removed_before_faults = mesh.false_removals()
    faults, false_removals = measure_faults(contender, options)
    removals = {"removals of healthy members": str(removed_before_faults + false_removals)}
    return occasional | frequent | faults | removals | stalls | costs


def main() -> None:
    """Measure one mesh after the other, and print the table and the settings."""
    parser = argument_parser(__doc__)
    parser.add_argument("--members", type=int, default=8)
    parser.add_argument(
        "--changes", type=int, default=12, help="occasional; twice as many frequent"
    )
    parser.add_argument("--faults", type=int, default=20, help="of each kind")
    parser.add_argument("--stalled-faults", type=int, default=5, help="with stalls")
    parser.add_argument("--stalls-only", action="store_true", help="omit the other rows")
    parser.add_argument("--only", nargs="+", choices=LIBRARIES, default=LIBRARIES)
    parser.add_argument("--against", type=Path, help="another checkout, as one more column")
    options = parser.parse_args()
    if options.members < 3 or min(options.changes, options.faults, options.stalled_faults) < 1:
        parser.error("it needs at least three members, one change and one fault")
    clean_up_at_sigterm()
    contenders = list(find_contenders(options))
    LOG.parent.mkdir(parents=True, exist_ok=True)
    LOG.write_bytes(b"")
    columns = [measure(contender, options) for contender in contenders]

    say(f"| | {' | '.join(contender.label for contender in contenders)} |")
    say("|---" * (len(columns) + 1) + "|")
    for row in columns[0]:
        say(f"| {row} | {' | '.join(column[row] for column in columns)} |")
    calm = (
        f"{options.changes} occasional and {2 * options.changes} frequent changes;"
        f" {options.faults} faults of each kind, and "
    )
    say(
        f"\n{options.members} members; {'' if options.stalls_only else calm}"
        f"{options.stalled_faults} faults with stalls, as median and range."
        " LAN defaults, unencrypted, and:\n"
    )
    for contender in contenders:
        if settings := ", ".join(f"`{name}={value}`" for name, value in contender.settings.items()):
            say(f"- {contender.label}: {settings}")


if __name__ == "__main__":
    main()
