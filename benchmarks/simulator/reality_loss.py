"""Compare simulated calls with real TCP calls on a lossy link.

    python -m benchmarks reality_loss      # about a minute, as root

Client and server are in network namespaces, and a relay between them drops packets in both
directions. Each call connects, sends a request, and reads the response, without a retry.
The exit code is 1 if a real and a simulated success rate differ by more than 15 points.
"""

import socket
import sys
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import trio
from real.lab import open_network_lab
from real.namespaces import unavailable
from real.relay import Shape

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm
from benchmarks.support.report import log
from gossamer.simulations import Scenario, simulate
from gossamer.simulations.scenario import (
    NamedService,
    NetworkSettings,
    ServiceCaller,
    WorkloadSettings,
)

LOSSES = (0.1, 0.5, 0.8)
TIMEOUTS = (1.0, 5.0)
CALLS, CALLS_PER_SECOND = 400, 100
TOLERANCE = 0.15


def real_rate(loss: float, timeout: float) -> float:
    """Return the share of real calls that got a response in time."""
    # New hosts each time: the kernel remembers round trips, and ARP entries must not expire.
    with TemporaryDirectory() as directory, open_network_lab(Path(directory)) as lab:
        client, server = lab.host(), lab.host(relay=True)
        assert server.relay is not None
        with server.call(lambda: socket.create_server((server.address, 0), backlog=CALLS)) as port:
            # Resolve the addresses while the link is still good.
            client.call(lambda: socket.create_connection(port.getsockname(), 10).close())
            server.relay.shape(outbound=Shape(loss=loss), inbound=Shape(loss=loss))
            return client.call(lambda: trio.run(make_calls, port, timeout)) / CALLS


async def make_calls(port: socket.socket, seconds: float) -> int:
    """Serve at `port`, call it, and return the number of responses within `seconds`."""
    succeeded = 0

    async def respond(stream: trio.SocketStream) -> None:
        with suppress(trio.BrokenResourceError):
            async for _ in stream:
                await stream.send_all(bytes(1400))

    async def call() -> None:
        nonlocal succeeded
        with trio.move_on_after(seconds), suppress(OSError, trio.BrokenResourceError):
            async with await trio.open_tcp_stream(*port.getsockname()) as stream:
                await stream.send_all(bytes(200))
                if await stream.receive_some():
                    succeeded += 1

    async with trio.open_nursery() as serving:
        listener = trio.SocketListener(trio.socket.from_stdlib_socket(port))
        await serving.start(trio.serve_listeners, respond, [listener])
        async with trio.open_nursery() as calling:
            for _ in range(CALLS):
                calling.start_soon(call)
                await trio.sleep(1 / CALLS_PER_SECOND)
        serving.cancel_scope.cancel()
    return succeeded


def simulated_rate(loss: float, timeout: float) -> float:
    """Return the share of simulated calls that got a response in time."""
    scenario = Scenario(
        name="loss",
        summary="",
        peers=2,
        duration=200,
        network=NetworkSettings(loss=loss),
        # Like the real client, the caller must never drop the server as dead.
        settings={"suspicion_multiplier": 1000},
        workload=WorkloadSettings(instances=0, lookups=0),
        services=(NamedService(name="db", peers=("p0",)),),
        callers=(
            ServiceCaller(
                service="db", peers=("p1",), lookups=10, retries=0, deadline=timeout, keep_alive=0
            ),
        ),
    )
    [calls] = simulate(scenario).reach
    return 1 - calls.unreached


def main() -> None:
    """Print a table, and fail if the simulator is too far off."""
    if why := unavailable():
        sys.exit(f"nothing was measured: {why}")
    clean_up_at_sigterm()
    lines, worst = ["| loss | timeout | real | simulated |", "|---|---|---|---|"], 0.0
    for loss in LOSSES:
        for timeout in TIMEOUTS:
            log(f"calls with {loss:.0%} loss and a timeout of {timeout:g} s")
            real, simulated = real_rate(loss, timeout), simulated_rate(loss, timeout)
            lines.append(f"| {loss:.0%} | {timeout:g} s | {real:.1%} | {simulated:.1%} |")
            worst = max(worst, abs(real - simulated))
    sys.stdout.write("\n".join([*lines, ""]))
    if worst > TOLERANCE:
        sys.exit(f"the success rates differ by up to {100 * worst:.0f} points")


if __name__ == "__main__":
    argument_parser(__doc__).parse_args()
    main()
