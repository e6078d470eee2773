"""Compare the CPU time of a call by name with that of the same call to a fixed address.

    python -m benchmarks calls_by_name                  # a few minutes
    python -m benchmarks calls_by_name --against DIR    # beside another checkout
    python -m benchmarks calls_by_name --policies       # failed calls and p99 of each policy

Each library makes one GET at a time, with its default pool and timeout. The instances are ports of
one other process on loopback. Each checkout has a process of its own, and they take turns in short
rounds, so that a change of the machine's speed affects all alike. Times are medians of the rounds;
`reconnects` is a share of all their calls. gRPC makes unary calls, and has no figure for
`--against`.

`--policies` runs on a virtual clock instead; benchmarks/results/balancing.md explains its table.
"""

import asyncio
import json
import os
import ssl
import subprocess
import sys
import time
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from real.http_clients import LIBRARIES, open_client
from samples.certificates import certificate_for

from benchmarks.support.checkouts import Side, compared
from benchmarks.support.options import argument_parser
from benchmarks.support.report import say
from gossamer import PeerConfig, run_in_thread

CALLS_PER_ROUND = 30
HTTPX_TIMEOUT = 5.0
GRPC_LIBRARIES = "grpc", "grpc-aio"


class Responder(asyncio.Protocol):
    """Responds to each request, and counts the connections of all instances."""

    connections = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Count the connection."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        Responder.connections += 1

    def data_received(self, data: bytes) -> None:
        """Respond; a request arrives in one piece."""
        self._transport.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")


def make_calls() -> None:
    """Read orders from stdin: open the clients of a row, or time a round of calls."""
    with ExitStack() as stack:
        for line in sys.stdin:
            order = json.loads(line)
            if "ports" in order:
                stack.close()
                peer = stack.enter_context(run_in_thread(PeerConfig(bind="127.0.0.1:0")))
                for port in order["ports"]:
                    peer.register("orders", address="127.0.0.1", port=port, scheme=order["scheme"])
                trusted = os.environ["SSL_CERT_FILE"]
                by_name = stack.enter_context(open_client(order["library"], peer, trusted))
                direct = stack.enter_context(open_client(order["library"], None, trusted))
                # It changes which socket options a call sets. The others have no read timeout.
                timeout = HTTPX_TIMEOUT if order["library"].startswith("httpx") else None
            client = by_name if "orders" in order["url"] else direct
            began = time.process_time()
            client.repeat(order["url"], order["calls"], timeout)
            say(str((time.process_time() - began) / order["calls"]))


async def ask(caller: subprocess.Popen[str], **order: object) -> float:
    """Return the CPU time of one call of an order."""
    assert caller.stdin is not None
    assert caller.stdout is not None
    caller.stdin.write(json.dumps({"calls": CALLS_PER_ROUND, **order}) + "\n")
    caller.stdin.flush()
    line = await asyncio.to_thread(caller.stdout.readline)
    if not line:
        sys.exit("a caller ended early; its error is above")
    return float(line)


async def listen(stack: ExitStack, count: int, certificate: Path | None) -> list[int]:
    """Start instances, and return their ports."""
    context = None
    if certificate is not None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate)
    loop = asyncio.get_running_loop()
    servers = [
        await loop.create_server(Responder, "127.0.0.1", 0, ssl=context) for _ in range(count)
    ]
    for server in servers:
        stack.callback(server.close)
    return [server.sockets[0].getsockname()[1] for server in servers]


async def measure_row(
    callers: list[subprocess.Popen[str]],
    folder: Path,
    row: tuple[str, int, str],
    rounds: int,
) -> str:
    """Return the figures for a library, a number of instances and a scheme."""
    library, count, scheme = row
    has_tls = scheme == "https"
    url = f"{scheme}://orders/"
    # Enough to reach nearly all instances, or else to fill the pool.
    warm_up = min(7 * count, 700)
    with ExitStack() as stack:
        ports = await listen(stack, count, folder / "orders.pem" if has_tls else None)
        [fixed] = await listen(stack, 1, folder / "127.0.0.1.pem" if has_tls else None)
        for caller in callers:
            await ask(caller, library=library, ports=ports, scheme=scheme, url=url, calls=warm_up)
        samples = []
        reconnects = 0
        for _ in range(rounds):
            direct = await ask(callers[-1], url=f"{scheme}://127.0.0.1:{fixed}/")
            before = [await ask(caller, url=url) for caller in callers[:-1]]
            Responder.connections = 0
            now = await ask(callers[-1], url=url)
            reconnects += Responder.connections
            samples.append([direct * 1000, now / direct, *(now / old for old in before)])
    figures = [median(column) for column in zip(*samples, strict=True)]
    figures.append(reconnects / (rounds * CALLS_PER_ROUND))
    return " | ".join(f"{figure:.2f}" for figure in figures)


def start_caller(side: Side, trusted: Path) -> subprocess.Popen[str]:
    """Start a process with the libraries of this interpreter, and a checkout's Gossamer."""
    return subprocess.Popen(
        [sys.executable, "-P", __file__, "--caller"],
        env={**side.environment, "SSL_CERT_FILE": str(trusted)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


def main() -> None:
    """Print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--against", type=Path, metavar="DIR")
    libraries = [*LIBRARIES, *GRPC_LIBRARIES]
    parser.add_argument("--libraries", nargs="+", choices=libraries, default=libraries)
    parser.add_argument("--instances", nargs="+", type=int, default=[3, 30, 300])
    parser.add_argument("--rounds", type=int, default=15)
    parser.add_argument("--policies", action="store_true")
    parser.add_argument("--seed", type=int, default=1, help="for --policies")
    options = parser.parse_args()
    if options.policies:
        # Not at the top: the callers of --against import this file with another Gossamer.
        from benchmarks.embedding._policy_table import print_policies

        print_policies(options.seed)
        return
    heads = ["library", "instances", "scheme", "direct, ms", "by name / direct"]
    heads += ["now / before"] if options.against else []
    heads.append("reconnects")
    say(f"| {' | '.join(heads)} |\n{'|---' * len(heads)}|")
    with TemporaryDirectory() as directory, ExitStack() as stack, asyncio.Runner() as runner:
        folder = Path(directory)
        trusted = folder / "trusted.pem"
        certificates = [certificate_for(name, folder) for name in ("orders", "127.0.0.1")]
        trusted.write_bytes(b"".join(path.read_bytes() for path in certificates))
        sides = compared(options.against)
        callers = [stack.enter_context(start_caller(side, trusted)) for side in sides]
        for row in product(options.libraries, options.instances, ("http", "https")):
            if row[0] in GRPC_LIBRARIES:
                from benchmarks.embedding._grpc_calls import measure_grpc

                direct, ratio, reconnects = runner.run(measure_grpc(folder, row, options.rounds))
                before = "| " if options.against else ""
                figures = f"{direct:.2f} | {ratio:.2f} | {before}{reconnects:.2f}"
            else:
                figures = runner.run(measure_row(callers, folder, row, options.rounds))
            say(f"| {' | '.join(map(str, row))} | {figures} |")


if __name__ == "__main__":
    if "--caller" in sys.argv:
        make_calls()
    else:
        main()
