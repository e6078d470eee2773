"""Measure joins over slow links, with real peers in network namespaces; it needs root and nftables.

    python -m benchmarks transfers far --against DIR    # DIR is another checkout
    python -m benchmarks transfers slow cut near

Three peers have a registry of 4 MB, all in one part, and are the seeds of a newcomer. TCP is reno.

- far: 150 ms each way, and 1 % of the packets are lost.
- slow: 30 kB a second.
- cut: 100 kB a second; after half a copy, all streams are dropped for 12 s.
- near: as `far`, but the newcomer's zone has a member, which is no seed.

A copy is what a newcomer with one seed receives over a link without faults, in the same checkout.
The bytes are those that the three seeds have put into streams.
"""

import io
import json
import random
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

from real.lab import Host, NetworkLab, open_network_lab
from real.lab_peers import LabPeer
from real.processes import GOSSAMER, eventually
from real.relay import Shape

from benchmarks.support.checkouts import ROOT
from benchmarks.support.options import argument_parser

_FAR = Shape(delay=0.15, loss=0.01)
_LINKS = {"far": _FAR, "slow": Shape(rate=30_000), "cut": Shape(rate=100_000), "near": _FAR}
_SERVICES = 100
_CLIENTS = 16
_MEASURES_OF_A_COPY = ("stream_bytes_received", "record_bytes")
_CUT_FOR = 12.0


def fill(peer: LabPeer, numbers: range) -> None:
    """Register instances of 500 bytes, with the metadata of pods."""
    rng = random.Random(numbers.start)
    connection = HTTPConnection(peer.http)
    for number in numbers:
        service = f"service-{number % _SERVICES}"
        release = random.Random(service).randbytes(20).hex()
        metadata = {
            "image": f"registry.example.org/shop/{service}:{release}",
            "commit": release,
            "pod": f"{service}-{release[:9]}-{rng.randbytes(3).hex()}",
            "uid": rng.randbytes(16).hex(),
            "node": f"ip-10-1-{rng.randrange(8)}-{rng.randrange(250)}.eu-west-1.compute.internal",
            "health": f"https://{service}.shop.example.org/actuator/health/readiness",
            "manual": f"https://wiki.example.org/teams/shop/runbooks/{service}",
        }
        body = {"port": 8080, "tags": ["http", "production"], "metadata": metadata}
        path = f"/v1/services/{service}/instances/i{number}"
        connection.request("PUT", path, json.dumps(body), {"Content-Type": "application/json"})
        answer = connection.getresponse()
        said = answer.read()
        assert answer.status < 300, said
    connection.close()


def counter(peers: list[LabPeer], name: str) -> int:
    """Return the sum of a counter of the protocol."""
    return sum(each.info()["counters"][name] for each in peers)


def has_all(peer: LabPeer, count: int) -> bool:
    """Whether a peer has joined, and shows all instances of one service."""
    return (
        "not-joined" not in peer.reasons() and len(peer.lookup("service-0")) >= count // _SERVICES
    )


def reno_host(lab: NetworkLab, *, relay: bool = False) -> Host:
    """Make a host whose TCP slows down at each loss."""
    host = lab.host(relay=relay)
    host.call(partial(Path("/proc/sys/net/ipv4/tcp_congestion_control").write_text, "reno"))
    return host


def start(root: Path, host: Host, name: str, zone: str, seeds: list[LabPeer]) -> LabPeer:
    """Start a peer of the checkout in `root`."""
    joins = [word for seed in seeds for word in ("--join", seed.host.seed)]
    program = ["env", f"PYTHONPATH={root / 'src'}", *GOSSAMER]
    return host.peer(name, "--zone", zone, *joins, program=program)


def start_seeds(lab: NetworkLab, root: Path, count: int) -> list[LabPeer]:
    """Start the three seeds, and wait until all have the registry."""
    seeds = [start(root, reno_host(lab), "seed1", "home", [])]
    with ThreadPoolExecutor(_CLIENTS) as pool:
        fills = [
            partial(fill, seeds[0], range(first, count, _CLIENTS)) for first in range(_CLIENTS)
        ]
        list(pool.map(seeds[0].host.call, fills))
    for name in ("seed2", "seed3"):
        seeds.append(start(root, reno_host(lab), name, "home", seeds[:1]))
        eventually(partial(has_all, seeds[-1], count), 60)
    return seeds


def measure(
    lab: NetworkLab,
    root: Path,
    seeds: list[LabPeer],
    copy: int,
    case: str,
    count: int,
    limit: float,
) -> str:
    """Run one case, in which a copy has `copy` bytes, and return its lines."""
    host = reno_host(lab, relay=True)
    assert host.relay is not None
    started = [start(root, host, "neighbour", case, seeds[:1])] if case == "near" else []
    eventually(lambda: all(has_all(each, count) for each in started), 60)
    host.relay.shape(outbound=_LINKS[case], inbound=_LINKS[case])
    before = counter(seeds, "stream_bytes_sent")
    newcomer = start(root, host, f"newcomer-{case}", case, seeds)
    began = time.monotonic()
    if case == "cut":
        eventually(
            lambda: counter([newcomer], "stream_bytes_received") > copy / 2, limit, pause=0.01
        )
        with lab.drop(None, host, transport="tcp"), lab.drop(host, None, transport="tcp"):
            time.sleep(_CUT_FOR)
    while not (joined := has_all(newcomer, count)) and time.monotonic() < began + limit:
        time.sleep(0.2)
    took = time.monotonic() - began
    time.sleep(2)  # a newcomer syncs twice more
    sent = counter(seeds, "stream_bytes_sent") - before
    received = counter([newcomer], "stream_bytes_received")
    for each in (*started, newcomer):
        each.stop()
    return (
        f"{'joined' if joined else 'NOT joined'} after {took:.1f} s;"
        f" records {counter(seeds[:1], 'record_bytes') / 1e6:.2f} MB, a copy {copy / 1e6:.2f} MB;"
        f" copies sent {sent / copy:.2f}, received {received / copy:.2f}"
        + "".join(f"\n    {line}" for line in newcomer.logged("has not joined"))
    )


def main() -> None:
    """Measure the given cases."""
    parser = argument_parser(__doc__)
    parser.add_argument("cases", nargs="+", choices=_LINKS)
    parser.add_argument("--against", type=Path, help="another checkout")
    parser.add_argument("--instances", type=int, default=8000)
    parser.add_argument("--limit", type=float, default=45.0, help="seconds for a join")
    options = parser.parse_args()
    out = sys.stdout
    for root in filter(None, (ROOT, options.against)):
        # The laboratory prints the logs of its peers at the end.
        with (
            tempfile.TemporaryDirectory() as directory,
            redirect_stdout(io.StringIO()),
            open_network_lab(Path(directory)) as lab,
        ):
            seeds = start_seeds(lab, root, options.instances)
            copy = min(counter(seeds[2:], name) for name in _MEASURES_OF_A_COPY)
            for case in options.cases:
                lines = measure(lab, root, seeds, copy, case, options.instances, options.limit)
                out.write(f"{case}, {root}: {lines}\n")
                out.flush()


if __name__ == "__main__":
    main()
