"""What Traefik's `watch` costs a peer, by the number of services that Traefik routes.

It needs the Traefik of `make interop`, which runs with the files of deploy/traefik.

One peer has 1,000 services with three instances each. A service that Traefik does not route gets
new instances, now and then or 20 times a second. After each change, Traefik reads the list of each
routed service again. The figures are the peer's CPU time beyond that of the same changes without
Traefik, and the median time until a new instance of a routed service gets a call.
"""

import sys
import time
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from real.processes import Peers, RunningPeer, eventually
from vendors.gateway_programs import FRONTS, LIMIT, Site, find_program, responders

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import cpu
from benchmarks.support.report import say

_ADDRESS, _TAGS = "127.0.0.11", ["traefik.enable=true"]
_RARE_CHANGES, _FREQUENT_CHANGES = 5, 200
# In seconds.
_RARE_PAUSE, _FREQUENT_PAUSE = 3.0, 0.05
_ids = count(1)


def change(peer: RunningPeer, changes: int, pause: float) -> float:
    """Change an instance at a fixed rate; return the peer's CPU time in ms."""
    before, began = cpu(peer.process.pid), time.monotonic()
    for number in range(1, changes + 1):
        peer.register("changing", str(next(_ids)), address=_ADDRESS, port=1, ttl=3600)
        time.sleep(max(0.0, began + number * pause - time.monotonic()))
    return 1000 * (cpu(peer.process.pid) - before)


def costs(peer: RunningPeer) -> tuple[float, float]:
    """Return the CPU time of a rare change, and of a second of frequent ones."""
    rare = change(peer, _RARE_CHANGES, _RARE_PAUSE)
    frequent = change(peer, _FREQUENT_CHANGES, _FREQUENT_PAUSE)
    return rare / _RARE_CHANGES, frequent / (_FREQUENT_CHANGES * _FREQUENT_PAUSE)


def route_delay(site: Site, address: str) -> float:
    """Return the time in ms until Traefik calls a new instance."""
    site.start(address)
    site.register(address, ttl=3600)
    gateway = f"127.0.0.1:{site.port}"
    return 1000 * eventually(lambda: address in responders(gateway, 6), LIMIT, pause=0.01)


def measure(services: int, routed: int) -> list[float]:
    """Return the figures of one row."""
    with TemporaryDirectory() as directory, ExitStack() as stack:
        peer = Peers(Path(directory), stack).start("peer", *FRONTS)
        for number in range(services):
            for port in (1, 2, 3):
                fields = {"address": _ADDRESS, "port": port, "tags": _TAGS * (number < routed)}
                peer.register(f"service-{number}", f"{number}-{port}", **fields, ttl=3600)
        alone = costs(peer)
        site = Site(Path(directory), [peer, peer], stack)
        site.open_gateway("traefik")
        route_delay(site, _ADDRESS)
        time.sleep(_RARE_PAUSE)
        watched = costs(peer)
        time.sleep(_RARE_PAUSE)
        delay = median(route_delay(site, f"127.0.0.{number}") for number in range(12, 17))
        return [watched[0] - alone[0], watched[1] - alone[1], delay]


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--services", type=int, default=1000)
    parser.add_argument("--routed", type=int, nargs="+", default=[10, 100, 1000])
    options = parser.parse_args()
    if find_program("traefik") is None:
        sys.exit("This needs Traefik; `make interop` installs it if there is micromamba.")
    say("| routed services | CPU ms for a change | CPU ms in a busy second | new instance, ms |")
    say("|---|---|---|---|")
    for routed in options.routed:
        figures = " | ".join(f"{figure:.0f}" for figure in measure(options.services, routed))
        say(f"| {routed} | {figures} |")


if __name__ == "__main__":
    main()
