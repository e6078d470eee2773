"""Times `gossamer simulate find-outages` on 30 hosts in three zones with 100 services.

Each service has an instance in every zone, except one on a single host and one in a single zone.
"""

import os
import subprocess
import sys
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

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


def main() -> None:
    """Print the findings and the time; arguments are passed on to the command."""
    command = [Path(sys.executable).with_name("gossamer"), "simulate", "find-outages", "mesh.toml"]
    with TemporaryDirectory() as directory:
        Path(directory, "mesh.toml").write_text(mesh())
        before = os.times()
        subprocess.run([*command, *sys.argv[1:]], cwd=directory, check=False)
        after = os.times()
        # The exit code is 1 both for a finding and for a crash.
        if not any(Path(directory).rglob("outages.json")):
            sys.exit("The search wrote no report, so nothing was timed.")
    cpu = after.children_user + after.children_system
    sys.stdout.write(f"{after.elapsed - before.elapsed:.0f} s, with {cpu:.0f} s of CPU time\n")


if __name__ == "__main__":
    main()
