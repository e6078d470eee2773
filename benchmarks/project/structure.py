"""Count what a reader has to remember: files, names, and the calls that one change causes.

    python -m benchmarks structure                        # this checkout alone
    python -m benchmarks structure --against ../before    # another checkout beside it

The last lines follow registrations through real peers on loopback: the function calls that a
datagram causes at its receiver, and those of a PUT over HTTP until its answer.
Each is the median of several registrations, since some datagrams contain more updates.
"""

import ast
import json
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import mean, median
from types import FrameType
from typing import Any

import trio

import gossamer
from benchmarks.support.checkouts import compared
from benchmarks.support.options import argument_parser
from gossamer import Peer, PeerConfig, open_peer

FOLDERS = ("gossip", "peers", "cli", "simulations")
TRIES = 15
# The functions of a peer that receive datagrams, and handle one HTTP request.
RECEIVES = "_read_datagrams"
ANSWERS = "_exchange"


class Calls:
    """Counts calls of functions in the package, and their files."""

    def __init__(self, root: Path) -> None:
        self._root = f"{root}/"
        self._depth = 0
        self.count = 0
        self.files = set[str]()

    @contextmanager
    def counted(self, *, within: str) -> Iterator[None]:
        """Count the calls that functions named `within` cause."""

        def profile(frame: FrameType, event: str, _argument: object) -> None:
            is_edge = frame.f_code.co_name == within
            if event == "call":
                self._depth += is_edge
                if self._depth and (path := frame.f_code.co_filename).startswith(self._root):
                    self.count += 1
                    self.files.add(path)
            elif event == "return":
                self._depth -= is_edge

        sys.setprofile(profile)
        try:
            yield
        finally:
            sys.setprofile(None)


async def follow_datagram(root: Path, one: Peer, other: Peer) -> tuple[int, int]:
    """Return the calls and files of a datagram with a registration, at its receiver."""
    found = []
    for number in range(TRIES):
        calls = Calls(root)
        one.register(f"sent-{number}", port=80)
        with calls.counted(within=RECEIVES):
            async for seen in other.watch(f"sent-{number}"):
                if seen:
                    break
        found.append((calls.count, len(calls.files)))
    return sorted(found)[TRIES // 2]


async def follow_put(root: Path, peer: Peer) -> tuple[int, int]:
    """Return the calls and files of a PUT over HTTP, until its answer."""
    found = []
    assert peer.http_address is not None
    host, port = peer.http_address
    body = b'{"port": 80}'
    async with await trio.open_tcp_stream(host, port) as stream:
        for number in range(TRIES + 1):
            head = f"PUT /v1/services/put-{number}/instances/a HTTP/1.1\r\nHost: {host}:{port}\r\n"
            head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
            calls = Calls(root)
            with calls.counted(within=ANSWERS):
                await stream.send_all(head.encode() + body)
                answer = await stream.receive_some()
            if not answer.startswith(b"HTTP/1.1 201"):
                raise SystemExit(f"the peer answered {answer!r}")
            found.append((calls.count, len(calls.files)))
    return sorted(found[1:])[TRIES // 2]  # the first one also opens the connection


async def follow(root: Path) -> dict[str, tuple[int, int]]:
    """Follow registrations through two peers."""
    first = PeerConfig(name="one", bind="127.0.0.1:0", http="127.0.0.1:0")
    async with open_peer(first) as one:
        second = PeerConfig(name="two", bind="127.0.0.1:0", join=["{}:{}".format(*one.address)])
        async with open_peer(second) as other:
            await other.joined()
            return {
                "a datagram with a registration": await follow_datagram(root, one, other),
                "PUT of an instance over HTTP": await follow_put(root, one),
            }


def read(root: Path) -> Iterator[tuple[str, Any]]:
    """Yield the counts that need no running peer."""
    names = defaultdict[str, set[Path]](set)
    for folder in FOLDERS:
        sizes = []
        for path in (root / folder).rglob("*.py"):
            text = path.read_text()
            sizes.append(text.count("\n"))
            for node in ast.walk(ast.parse(text)):
                if isinstance(node, ast.ClassDef):
                    names[node.name].add(path)
        packages = len(list((root / folder).rglob("__init__.py")))
        yield f"{folder}: files", len(sizes)
        yield f"{folder}: median lines of a file", median(sizes)
        yield f"{folder}: mean lines of a file", round(mean(sizes))
        yield f"{folder}: packages", packages
    yield "class names with several meanings", sum(len(where) > 1 for where in names.values())
    pages = [*root.glob("*.md"), *(root / "docs").rglob("*.md"), *(root / "examples").rglob("*.md")]
    yield "kB of documentation", round(sum(page.stat().st_size for page in pages) / 1000)


def count() -> dict[str, Any]:
    """Return all counts for the checkout of the current interpreter."""
    root = Path(str(gossamer.__file__)).resolve().parents[2]
    counts = dict(read(root))
    for label, (calls, files) in trio.run(follow, root).items():
        counts[f"{label}: calls"] = calls
        counts[f"{label}: files"] = files
    return counts


def main() -> None:
    """Print a table, with a column for each checkout."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, help="another checkout with its own .venv")
    parser.add_argument(
        "--json", action="store_true", help="print the counts of this checkout as JSON"
    )
    options = parser.parse_args()
    if options.json:
        sys.stdout.write(json.dumps(count()))
        return
    sides = compared(options.against)
    tables = [
        json.loads(subprocess.check_output([side.python, __file__, "--json"], env=side.environment))
        for side in sides
    ]
    sys.stdout.write(f"{'':48}" + "".join(f"{side.label:>9}" for side in sides) + "\n")
    for label in tables[-1]:
        values = "".join(f"{table[label]:>9}" for table in tables)
        sys.stdout.write(f"{label:48}{values}\n")


if __name__ == "__main__":
    main()
