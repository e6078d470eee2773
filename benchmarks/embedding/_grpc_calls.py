"""The gRPC rows of `calls_by_name`; as a program, their server."""

import inspect
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import Any

import grpc

from gossamer import PeerConfig, run_in_thread
from gossamer.contrib.grpc import async_channel, channel

CALLS_PER_ROUND = 100


def serve(count: str, certificate: str = "") -> None:
    """Print the ports, and respond with the caller's address until stdin closes."""
    method = grpc.unary_unary_rpc_method_handler(lambda _, context: context.peer().encode())
    handler = grpc.method_handlers_generic_handler("Orders", {"Get": method})
    server = grpc.server(ThreadPoolExecutor(1), [handler], options=[("grpc.so_reuseport", 0)])
    if certificate:
        pem = Path(certificate).read_bytes()
        credentials = grpc.ssl_server_credentials([(pem, pem)])
        ports = [server.add_secure_port("127.0.0.1:0", credentials) for _ in range(int(count))]
    else:
        ports = [server.add_insecure_port("127.0.0.1:0") for _ in range(int(count))]
    server.start()
    print(*ports, flush=True)  # noqa: T201 - for the parent
    sys.stdin.read()
    server.stop(10).wait()


@contextmanager
def instances(count: int, certificate: Path | None) -> Iterator[list[int]]:
    """Yield the ports of a server in another process."""
    command = [sys.executable, "-P", __file__, str(count), str(certificate or "")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        assert server.stdout is not None
        yield [int(port) for port in server.stdout.readline().split()]


async def time_calls(opened: Any, calls: int, connections: set[bytes]) -> float:
    """Return the CPU time of one call, and note the connections that were used."""
    get = opened.unary_unary("/Orders/Get", _registered_method=True)
    began = time.process_time()
    for _ in range(calls):
        response = get(b"", timeout=30)
        connections.add(await response if inspect.isawaitable(response) else response)
    return (time.process_time() - began) / calls


async def measure_grpc(folder: Path, row: tuple[str, int, str], rounds: int) -> list[float]:
    """Return a direct call's milliseconds, the ratio by name, and the share of reconnects."""
    library, count, scheme = row
    module, open_by_name = (grpc, channel) if library == "grpc" else (grpc.aio, async_channel)
    certificate = folder / "orders.pem" if scheme == "https" else None
    credentials = certificate and grpc.ssl_channel_credentials(certificate.read_bytes())
    options = [("grpc.default_authority", "orders"), ("grpc.enable_http_proxy", 0)]
    async with AsyncExitStack() as stack:
        fixed, *ports = stack.enter_context(instances(1 + count, certificate))
        peer = stack.enter_context(run_in_thread(PeerConfig(bind="127.0.0.1:0")))
        for port in ports:
            peer.register("orders", address="127.0.0.1", port=port)
        by_name = open_by_name(peer, "orders", credentials=credentials)
        if credentials:
            direct = module.secure_channel(f"127.0.0.1:{fixed}", credentials, options)
        else:
            direct = module.insecure_channel(f"127.0.0.1:{fixed}", options)
        connections: set[bytes] = set()
        for opened in by_name, direct:
            (stack.push if module is grpc else stack.push_async_exit)(opened)
            await time_calls(opened, CALLS_PER_ROUND + 2 * count, connections)
        warm, samples = len(connections), []
        for _ in range(rounds):
            base = await time_calls(direct, CALLS_PER_ROUND, connections)
            named = await time_calls(by_name, CALLS_PER_ROUND, connections)
            samples.append((base * 1000, named / base))
    reconnects = (len(connections) - warm) / (rounds * CALLS_PER_ROUND)
    return [*map(median, zip(*samples, strict=True)), reconnects]


if __name__ == "__main__":
    serve(*sys.argv[1:])
