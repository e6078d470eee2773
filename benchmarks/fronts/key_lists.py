"""Measure a long list of keys after a change, at a peer and at an agent of Consul.

    python -m benchmarks key_lists

A peer and a real agent get the same keys, with values of 100 bytes.
Before each request one value changes; the figures are the server's median CPU time for the request.
"""

import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from real.processes import Peers
from vendors.consul_programs import address, agent_in, ask

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import cpu
from benchmarks.support.report import say


def write(netloc: str, number: int, value: int) -> None:
    """Write one key through Consul's API."""
    answer = ask(netloc, "PUT", f"/v1/kv/app/{number % 50}/key-{number}", f"{value:0100}")
    assert answer.status == 200, answer


def measure(written_at: str, read_at: str, pid: int, query: str, requests: int) -> float:
    """Return the median CPU time of a list, in milliseconds."""
    times = []
    for number in range(requests):
        write(written_at, number, number)
        before = cpu(pid)
        answer = ask(read_at, "GET", f"/v1/kv/app/?{query}")
        times.append(cpu(pid) - before)
        assert answer.status == 200, answer
    return 1000 * median(times)


def main() -> None:
    """Measure, and print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--keys", type=int, default=5000)
    parser.add_argument("--requests", type=int, default=21)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        agent = stack.enter_context(agent_in(Path(name)))
        peer = Peers(Path(name), stack).start("peer", "--consul", "127.0.0.1:0")
        consul = address(peer, "consul")
        for number in range(given.keys):
            write(consul, number, 0)
            write(agent.http, number, 0)
        sides = {
            "peer, Consul's API": (consul, consul, peer.process.pid),
            "peer, native API": (consul, address(peer, "http"), peer.process.pid),
            "agent": (agent.http, agent.http, agent.process.pid),
        }
        say(f"{'CPU time, ms':24}{'values':>10}{'names':>10}")
        for label, side in sides.items():
            figures = (
                measure(*side, query, given.requests) for query in ("recurse", "keys&recurse")
            )
            say(f"{label:24}" + "".join(f"{each:10.1f}" for each in figures))


if __name__ == "__main__":
    main()
