"""The latency and the CPU time of an occasional change among eight idle peers.

    python -m benchmarks changes --against ../before

Each peer is embedded in a process of its own, and has a watcher. The peers take turns to change
their instance, about 0.6 s apart. The meshes of both checkouts run at the same time, and their
changes alternate. The latency runs from the call of `register` until a watcher in another process
has the change. The CPU time is that of all eight processes, including their probes.
`changes_simulated` measures changes under packet loss.
"""

import json
import logging
import os
import random
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import trio

from benchmarks.support.checkouts import Side, alternate, compared
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import cpu

SERVICE = "measured"
# In seconds.
START_ENDS, REPEATS_END, MAX_PAUSE = 5.0, 0.25, 0.1


async def be_member(name: str, seeds: list[str]) -> None:
    """Change its instance for each weight on stdin; print when the watcher has each change."""
    from gossamer import PeerConfig, open_peer

    async def watch() -> None:
        latest = 1
        async for lookup in peer.watch(SERVICE):
            now = time.monotonic()
            if (weight := max((instance.weight for instance in lookup), default=1)) > latest:
                latest = weight
                os.write(1, b"%f %f\n" % (now, began))

    began = 0.0
    config = PeerConfig(name=name, bind="127.0.0.1:0", join=seeds)
    async with open_peer(config) as peer, trio.open_nursery() as nursery:
        peer.register(SERVICE, id=name, port=8080, weight=1)
        nursery.start_soon(watch)
        os.write(1, "{}:{}\n".format(*peer.address).encode())
        async for line in trio.lowlevel.FdStream(0):
            began = time.monotonic()
            peer.register(SERVICE, id=name, port=8080, weight=int(line))
        nursery.cancel_scope.cancel()


class Mesh:
    """The processes of one checkout."""

    def __init__(self, side: Side, size: int, stack: ExitStack) -> None:
        self._members: list[subprocess.Popen[bytes]] = []
        self._weight = 1
        seeds: list[str] = []
        for number in range(size):
            member = subprocess.Popen(
                [side.python, "-P", __file__, "member", f"p{number}", json.dumps(seeds)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                env=side.environment,
            )
            stack.enter_context(member)
            stack.callback(member.kill)
            self._members.append(member)
            address = read_line(member).decode().strip()
            seeds = seeds or [address]

    def _cpu(self) -> float:
        return sum(cpu(member.pid) for member in self._members)

    def change(self) -> dict[str, float]:
        """Let the next member change its instance, and return the figures."""
        self._weight += 1
        owner = self._members[self._weight % len(self._members)]
        assert owner.stdin is not None
        before, repeats_end = self._cpu(), time.monotonic() + REPEATS_END
        os.write(owner.stdin.fileno(), b"%d\n" % self._weight)
        times = {member: [*map(float, read_line(member).split())] for member in self._members}
        until_seen = self._cpu() - before
        time.sleep(max(0.0, repeats_end - time.monotonic()))
        with_repeats = self._cpu() - before
        _, began = times.pop(owner)
        latencies = [seen - began for seen, _ in times.values()]
        return {
            "at another peer, ms": 1000 * median(latencies),
            "at all peers, ms": 1000 * max(latencies),
            "CPU time until then, ms": 1000 * until_seen,
            f"CPU time within {REPEATS_END} s, ms": 1000 * with_repeats,
        }


def read_line(member: subprocess.Popen[bytes]) -> bytes:
    """Return the next line that a member prints."""
    assert member.stdout is not None
    return member.stdout.readline() or sys.exit("A peer has ended.")


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="another checkout")
    parser.add_argument("--peers", type=int, default=8)
    parser.add_argument("--changes", type=int, default=120)
    args = parser.parse_args()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sides = compared(args.against)
    with ExitStack() as stack:
        meshes = {side.label: Mesh(side, args.peers, stack) for side in sides}
        time.sleep(START_ENDS)

        def change(side: Side) -> dict[str, float]:
            # At random, or one mesh's changes would always coincide with its probes.
            time.sleep(random.uniform(0, MAX_PAUSE) + REPEATS_END * (2 - len(sides)))
            return meshes[side.label].change()

        alternate(sides, change, args.changes)


if __name__ == "__main__":
    if sys.argv[1:2] == ["member"]:
        logging.getLogger("gossamer").setLevel(logging.ERROR)
        trio.run(be_member, sys.argv[2], json.loads(sys.argv[3]))
    else:
        main()
