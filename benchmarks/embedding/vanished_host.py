"""Measure the time until a call moves or ends, after the host of its instance has vanished.

    python -m benchmarks vanished_host      # under a minute, on Linux

A service has two instances on loopback, and a socket filter drops all packets for the one that
gets the call: before the connect, on an idle connection, while the response is awaited, or in
the response's body. The instance stays registered. All calls run at once, each once.
"""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory

from real.http_clients import LIBRARIES
from real.silent_hosts import PHASES, Site, can_vanish, open_site
from samples.certificates import certificate_for

from benchmarks.support.options import argument_parser
from benchmarks.support.report import say
from gossamer import PeerConfig, run_in_thread

MAX_WAIT = 60


def measure(site: Site, phase: str, method: str, timeout: float | None) -> str:
    """Return how and when one call ends."""
    call = site.vanish_in(phase, method, timeout=timeout)
    began = time.monotonic()
    if not wait([call], MAX_WAIT).done:
        return f"waits after {MAX_WAIT} s"
    seconds = time.monotonic() - began
    if error := call.exception():
        outcome = type(error).__name__
    else:
        outcome = "moves" if call.result() == b"second" else f"returns {call.result()!r}"
    return f"{outcome}, {seconds:.1f} s"


def main() -> None:
    """Print a table."""
    parser = argument_parser(__doc__)
    parser.add_argument("--timeout", type=float, help="the client's; without it, none is set")
    parser.add_argument("--tls", action="store_true")
    options = parser.parse_args()
    if not can_vanish():
        sys.exit("nothing was measured: this needs Linux, and the right to filter TCP sockets")
    rows = list(product(LIBRARIES, ("GET", "POST")))
    with TemporaryDirectory() as directory, ExitStack() as stack:
        certificate = certificate_for("orders", Path(directory))
        os.environ["SSL_CERT_FILE"] = str(certificate)
        peer = stack.enter_context(run_in_thread(PeerConfig(bind="127.0.0.1:0")))
        sites = {
            (row, phase): stack.enter_context(open_site(row[0], peer, certificate, tls=options.tls))
            for row, phase in product(rows, PHASES)
        }
        threads = stack.enter_context(ThreadPoolExecutor(len(sites)))
        results = {
            (row, phase): threads.submit(measure, site, phase, row[1], options.timeout)
            for (row, phase), site in sites.items()
        }
        say(f"| library | method | {' | '.join(PHASES)} |\n{'|---' * (2 + len(PHASES))}|")
        for row in rows:
            cells = [results[row, phase].result() for phase in PHASES]
            say(f"| {' | '.join([*row, *cells])} |")


if __name__ == "__main__":
    main()
