"""Measure the time from the death of an instance until DNS and gateways stop using it.

    python -m benchmarks gateways

A peer checks the instance each second (`TcpCheck`, other settings at their defaults), and omits it
from answers after two failures. The figures are the times from `kill -9` of the instance until

- lookup: a lookup at another peer does not return it;
- dig: DNS at that peer does not return it;
- gateway: HAProxy has no active server for it, or nginx sends no further requests to it.

Each gateway has the configuration in `deploy/`, and a mesh of its own. Its checks and retries
prevent failed requests much earlier; the figures are about the update of its configuration.
"""

import logging
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from real.processes import Peers, eventually
from vendors.gateway_programs import PROGRAMS, Kind, Load, Site, find_program

from benchmarks.support.options import argument_parser
from benchmarks.support.report import quantile
from gossamer import PeerConfig, run_in_thread
from gossamer.peers import TcpCheck

KINDS: tuple[Kind, ...] = ("haproxy-dns", "haproxy-runtime", "nginx-resolve", "nginx-file")
LIMIT = 60.0
# An instance that is never killed, so that no pool is empty.
OTHER = "127.0.0.11"
# The bits in HAProxy's administrative state for all kinds of maintenance.
_MAINTENANCE = 0x27
# After this many seconds without a request to an instance, nginx has removed it.
QUIET = 3.0


def names_it(site: Site, address: str) -> bool:
    """Return whether DNS returns an instance."""
    server = site.dns(site.peers[0])
    host, port = server.rsplit(":", 1)
    command = ["dig", f"@{host}", "-p", port, "orders.service.gossamer", "+short", "+tries=1"]
    asked = subprocess.run(command, capture_output=True, text=True, check=True)
    return address in asked.stdout.split()


def has_server(site: Site, address: str) -> bool:
    """Return whether HAProxy has an active server at an address."""
    for row in site.servers().splitlines()[2:]:
        fields = row.split()
        if len(fields) > 6 and fields[4] == address and not int(fields[6]) & _MAINTENANCE:
            return True
    return False


def last_tried(load: Load, address: str) -> float:
    """Return the time of nginx's last request to an address."""
    tried = time.monotonic()
    while time.monotonic() < tried + QUIET:
        began = time.monotonic()
        if address in load.ask("X-Tried"):
            tried = began
        time.sleep(0.01)
    return tried


def gone(condition: Callable[[], bool]) -> float:
    """Wait until a condition is false, and return the time."""
    eventually(lambda: not condition(), LIMIT, pause=0.01)
    return time.monotonic()


def measure(kind: Kind, trials: int, directory: Path) -> Mapping[str, list[float]]:
    """Kill instances behind one gateway; return the seconds for each of the three figures."""
    found = defaultdict[str, list[float]](list)
    with ExitStack() as stack:
        peers = Peers(directory, stack).mesh(2, "--dns", "127.0.0.1:0")
        site = Site(directory, peers, stack)
        site.add(OTHER)
        site.open_gateway(kind)
        load = Load(site.port)
        eventually(load.works, LIMIT)
        config = PeerConfig(name="owner", bind="127.0.0.1:0", join=[peers[0].gossip])
        owner = stack.enter_context(run_in_thread(config))
        for number in range(trials):
            address = f"127.0.0.{12 + number}"
            site.start(address)
            port = site.instance_port
            check = TcpCheck()
            owner.register("orders", id=address, address=address, port=port, check=check, every=1)
            eventually(partial(serves, load, address), LIMIT)
            # Deaths are spread over the time between two checks.
            time.sleep(1 + number / trials)
            for name, seconds in kill(kind, site, load, address).items():
                found[name].append(seconds)
            owner.deregister("orders", address)
    return found


def serves(load: Load, address: str) -> bool:
    """Return whether an instance answers the next request."""
    return load.ask() == address


def kill(kind: Kind, site: Site, load: Load, address: str) -> Mapping[str, float]:
    """Kill an instance; return the seconds until each of the three places has removed it."""
    killed = time.monotonic()
    site.kill(address)
    with ThreadPoolExecutor() as looking:
        ends = {
            "lookup": looking.submit(gone, lambda: address in site.peers[0].lookup("orders")),
            "dig": looking.submit(gone, lambda: names_it(site, address)),
        }
        if kind.startswith("nginx"):
            ends["gateway"] = looking.submit(last_tried, load, address)
        else:
            ends["gateway"] = looking.submit(gone, lambda: has_server(site, address))
    return {name: end.result() - killed for name, end in ends.items()}


def main() -> None:
    """Measure all gateways, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--trials", type=int, default=10, help="deaths for each gateway")
    trials = parser.parse_args().trials
    for kind in KINDS:
        if find_program(kind) is None:
            sys.exit(f"{kind} needs the program {PROGRAMS[kind]}, which is missing")
    logging.disable()  # the owner's peer runs in this process
    found: dict[str, list[float]] = {}
    seen = defaultdict[str, list[float]](list)
    for kind in KINDS:
        with tempfile.TemporaryDirectory() as directory:
            for name, times in measure(kind, trials, Path(directory)).items():
                if name == "gateway":
                    found[kind] = times
                else:
                    seen[name] += times
    sys.stdout.write("| gone from | median | longest |\n|---|---|---|\n")
    for name, times in [*seen.items(), *found.items()]:
        sys.stdout.write(f"| {name} | {quantile(times, 0.5):.1f} s | {max(times):.1f} s |\n")


if __name__ == "__main__":
    main()
