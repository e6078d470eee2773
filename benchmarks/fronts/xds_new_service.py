"""Measure what one new service costs a peer and the real Envoys that follow it.

    python -m benchmarks xds_new_service

Five Envoys with the printed bootstrap follow 300 services, and then 3,000. Each time is the median
of several new services, from the registration until all Envoys route to it. `make interop` installs
Envoy.
"""

import tempfile
import time
from contextlib import ExitStack, closing, suppress
from functools import partial
from http.client import HTTPConnection
from operator import sub
from pathlib import Path
from statistics import median

from real.ports import free_address, free_port
from real.processes import Peers, eventually
from vendors.eureka_programs import Program, ends
from vendors.xds_programs import ENVOY, bootstrap

from benchmarks.fronts.xds_clients import Rows, print_rows
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import cpu

# In seconds.
LIMIT = 240.0
# For the acknowledgements, which the peer reads after a route is in use.
_SETTLE = 0.3


class Envoy:
    """An Envoy that follows a peer."""

    def __init__(self, directory: Path, stack: ExitStack, xds: str) -> None:
        self._port, self.admin = free_port(), free_port()
        file = directory / f"{self._port}.json"
        places = "--listen", f"127.0.0.1:{self._port}", "--admin", f"127.0.0.1:{self.admin}"
        file.write_text(bootstrap("envoy", "--peer", xds, *places))
        command = [str(ENVOY), "-c", str(file), "--disable-hot-restart", "--concurrency", "1"]
        self.pid = ends(stack, Program(directory, "envoy", [*command, "-l", "error"])).process.pid

    def routes(self, service: str) -> bool:
        """Whether a call reaches a service."""
        # With the second header, no release looks for an unknown name in DNS.
        headers = {"Host": service, "x-gossamer-passed": "1"}
        with suppress(ConnectionError):
            return _get(self._port, "/ready", headers)[0] == 200
        return False

    def count_bytes(self, way: str) -> int:
        """Return the bytes that it has got from the peer (`rx`), or has sent to it (`tx`)."""
        name = f"cluster.gossamer/peers.upstream_cx_{way}_bytes_total"
        return int(_get(self.admin, f"/stats?type=Counters&filter=^{name}", {})[1].split()[-1])


def _get(port: int, path: str, headers: dict[str, str]) -> tuple[int, bytes]:
    with closing(HTTPConnection("127.0.0.1", port, timeout=LIMIT)) as connection:
        connection.request("GET", path, headers=headers)
        answer = connection.getresponse()
        return answer.status, answer.read()


def measure(directory: Path, services: int, clients: int, rounds: int) -> Rows:
    """Register new services, one after the other."""
    with ExitStack() as stack:
        xds = free_address()
        peer = Peers(directory, stack).start("peer", "--xds", xds)
        register = partial(peer.register, id="one", address="127.0.0.1", ttl=3600)
        for number in range(services):
            register(f"service-{number}", port=1)
        envoys = [Envoy(directory, stack, xds) for _ in range(clients)]

        def add(service: str) -> tuple[float, float]:
            before = cpu(peer.process.pid), sum(cpu(each.pid) for each in envoys)
            register(service, port=envoys[0].admin)  # any server will do
            for each in envoys:
                eventually(partial(each.routes, service), LIMIT, pause=0.1)
            time.sleep(_SETTLE)
            after = cpu(peer.process.pid), sum(cpu(each.pid) for each in envoys)
            return after[0] - before[0], (after[1] - before[1]) / clients

        def count_bytes() -> list[int]:
            return [sum(each.count_bytes(way) for each in envoys) for way in ("rx", "tx")]

        add("first")
        before = count_bytes()
        of_peer, of_envoy = zip(*(add(f"new-{number}") for number in range(rounds)), strict=True)
        got, sent = (each / clients / rounds for each in map(sub, count_bytes(), before))
    return [
        (f"one new service among {services}, with {clients} Envoys", ""),
        ("  CPU time of the peer", f"{1000 * median(of_peer):.0f} ms"),
        ("  CPU time of each Envoy", f"{1000 * median(of_envoy):.0f} ms"),
        ("  bytes to each Envoy", f"{got:,.0f}"),
        ("  bytes from each Envoy", f"{sent:,.0f}"),
    ]


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--services", type=int, nargs="+", default=[300, 3000])
    parser.add_argument("--envoys", type=int, default=5)
    parser.add_argument("--rounds", type=int, default=7, help="new services")
    given = parser.parse_args()
    for services in given.services:
        with tempfile.TemporaryDirectory() as name:
            print_rows(measure(Path(name), services, given.envoys, given.rounds))


if __name__ == "__main__":
    main()
