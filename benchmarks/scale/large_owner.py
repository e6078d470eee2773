"""The CPU time of filling a peer with instances, and of handling that peer's death.

    python -m benchmarks large_owner --against ../before

Two `gossamer run` peers each get half of every service's 100 instances, in batches over HTTP: the
observer while it is alone, and the owner after it has joined and has the first half packed. The
observer looks up three services, and then the owner is killed. The checkouts alternate, and a ratio
is the median of the pairs.
"""

import time
from pathlib import Path

from real.processes import RunningPeer, eventually

from benchmarks.scale.large_registry import ASKED, OF_SERVICE, instance
from benchmarks.support.checkouts import Side, alternate, compared
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import cpu, memory, running

BATCH = 50
TIMEOUT = 60.0
# A process that uses less CPU time in this period has finished its work; both in seconds.
QUIET_CPU, QUIET_PERIOD = 0.01, 0.5


def cpu_when_quiet(pid: int) -> float:
    """Wait until a process is idle, and return its CPU time."""
    while True:
        before = cpu(pid)
        time.sleep(QUIET_PERIOD)
        if cpu(pid) - before < QUIET_CPU:
            return before


def fill(peer: RunningPeer, instances: int, *, second_half: bool) -> float:
    """Register one half of each service, and return the peer's CPU time for that."""
    operations = [
        {"op": "register", **instance(number, instances)}
        for number in range(instances)
        if (number % OF_SERVICE >= OF_SERVICE // 2) == second_half
    ]
    before = cpu_when_quiet(peer.process.pid)
    for first in range(0, len(operations), BATCH):
        peer.ask("POST", "/v1/batch", {"operations": operations[first : first + BATCH]})
    return cpu_when_quiet(peer.process.pid) - before


def await_instances(peer: RunningPeer, count: int) -> None:
    """Wait until a peer has this many instances."""
    eventually(lambda: peer.info()["counters"]["instances"] == count, TIMEOUT, pause=0.25)


def measure(side: Side, instances: int) -> dict[str, float]:
    """Return the figures of one owner and its observer."""
    with running(side) as observer:
        pid, half = observer.process.pid, OF_SERVICE // 2
        alone = fill(observer, instances, second_half=False)
        with running(side, "--join", observer.gossip) as owner:
            await_instances(owner, instances // 2)
            in_mesh = fill(owner, instances, second_half=True)
            await_instances(observer, instances)
            assert all(len(observer.lookup(service)) == OF_SERVICE for service in ASKED)
            before, resident = cpu_when_quiet(pid), memory(pid).resident
        eventually(lambda: len(observer.lookup(ASKED[0])) == half, TIMEOUT, pause=0.5)
        killed = cpu_when_quiet(pid) - before
        grown = memory(pid).resident - resident
        await_instances(observer, instances // 2)
    return {
        "filling a lone peer, CPU ms": 1000 * alone,
        "filling a peer of a mesh, CPU ms": 1000 * in_mesh,
        "a killed owner at the observer, CPU ms": 1000 * killed,
        "the observer's growth from that, MiB": grown,
    }


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="another checkout")
    parser.add_argument("--instances", type=int, default=10_000, help="a multiple of 100")
    parser.add_argument("--pairs", type=int, default=3)
    args = parser.parse_args()
    if args.instances % OF_SERVICE or not 400 <= args.instances <= 20_000:
        parser.error("--instances must be a multiple of 100, from 400 to 20000")
    alternate(compared(args.against), lambda side: measure(side, args.instances), args.pairs)


if __name__ == "__main__":
    main()
