"""Times `gossamer simulate find-outages` on 30 hosts in three zones with 100 services.

Each service has an instance in every zone, except one on a single host and one in a single zone.
"""

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from benchmarks.support.checkouts import Side, compared
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import PROGRAM
from gossamer.simulations.scenario import toml_lines


def mesh() -> str:
    """Return the scenario."""
    rng = Random(1)
    zones = {zone: [f"{zone}-{number}" for number in range(10)] for zone in "abc"}
    owners = {f"app-{n}": [rng.choice(hosts) for hosts in zones.values()] for n in range(98)}
    owners |= {"payments": zones["a"][:1], "search": zones["b"][:3]}
    document = {
        "disks": [hosts[0] for hosts in zones.values()],
        "workload": {"instances": 0, "stored_keys": 20},
        "zone": [{"name": zone} for zone in zones],
        "member": [{"name": host, "zone": zone} for zone in zones for host in zones[zone]],
        "service": [{"name": name, "peers": hosts} for name, hosts in owners.items()],
        "caller": [{"service": name} for name in owners],
    }
    return "\n".join(toml_lines(document))


def search(side: Side, arguments: Sequence[str]) -> float:
    """Print the findings and the time of one search; return its CPU time."""
    command = [side.python, "-c", PROGRAM, "simulate", "find-outages", "mesh.toml", *arguments]
    with TemporaryDirectory() as directory:
        Path(directory, "mesh.toml").write_text(mesh())
        before = os.times()
        subprocess.run(command, cwd=directory, env=side.environment, check=False)
        after = os.times()
        # The exit code is 1 both for a finding and for a crash.
        if not any(Path(directory).rglob("outages.json")):
            sys.exit("The search wrote no report, so nothing was timed.")
    cpu = after.children_user + after.children_system
    cpu -= before.children_user + before.children_system
    seconds = after.elapsed - before.elapsed
    sys.stdout.write(f"{side.label}: {seconds:.0f} s, with {cpu:.0f} s of CPU time\n")
    sys.stdout.flush()
    return cpu


def main() -> None:
    """Search with each checkout; unknown arguments are passed on to the command."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="another checkout to compare with")
    args, passed_on = parser.parse_known_args()
    *before, now = [search(side, passed_on) for side in compared(args.against)]
    if before:
        sys.stdout.write(f"ratio of the CPU times: {now / before[0]:.2f}\n")


if __name__ == "__main__":
    main()
