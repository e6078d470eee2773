"""The CPU time of a program that imports Gossamer, starts a peer and registers an instance.

    python -m benchmarks starts --against ../before

The peer has the default settings. The time includes the interpreter's own start and the import of
trio. The checkouts alternate, and a ratio is the median of the pairs.
"""

import os
import subprocess
from pathlib import Path

from benchmarks.support.checkouts import Side, alternate, compared
from benchmarks.support.options import argument_parser

PRELUDE = """
import os, time

def use(peer):
    peer.register("measured", port=8080)
    peer.lookup("measured")
    print(time.process_time(), flush=True)
    os._exit(0)
"""
PROGRAMS = {
    "threads": """
import gossamer
use(gossamer.start_peer(gossamer.PeerConfig(bind="127.0.0.1:0")))
""",
    "asyncio": """
import asyncio, gossamer.asyncio
async def main():
    async with gossamer.asyncio.open_peer(gossamer.PeerConfig(bind="127.0.0.1:0")) as peer:
        use(peer)
asyncio.run(main())
""",
    "trio": """
import trio, gossamer
async def main():
    async with gossamer.open_peer(gossamer.PeerConfig(bind="127.0.0.1:0")) as peer:
        use(peer)
trio.run(main)
""",
}


def measure(side: Side) -> dict[str, float]:
    """Run each program once, and return its CPU time."""
    figures = {}
    for name, program in PROGRAMS.items():
        command = [side.python, "-P", "-c", PRELUDE + program]
        seconds = float(subprocess.check_output(command, env=side.environment))
        figures[f"a peer for {name}, CPU ms"] = 1000 * seconds
    return figures


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="another checkout")
    parser.add_argument("--pairs", type=int, default=15)
    args = parser.parse_args()
    # With this, Python would compile all modules anew at each start.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    alternate(compared(args.against), measure, args.pairs)


if __name__ == "__main__":
    main()
