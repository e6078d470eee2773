"""The programs of one host in `reality_needs.py`: its services, and a caller of every service.

The argument is a JSON object with the needs of each service by its port. For each fault, the input
has three lines: the services and the timeout, the times of the calls, and the end. The first two
get a line in response.
One event loop does all of it: on a busy machine, a thread for each connection starts too late.
"""

import asyncio
import json
import sys
import time
from contextlib import AsyncExitStack, closing, suppress
from functools import partial
from random import Random
from typing import Any

import httpx

from gossamer.client import attach
from gossamer.contrib.httpx import async_transport

# By the calling program and the called service.
clients: dict[tuple[str, str], httpx.AsyncClient] = {}


async def call(program: str, service: str) -> bool:
    """Return whether a call succeeds."""
    try:
        response = await clients[program, service].get(f"http://{service.rpartition('/')[2]}/")
    except httpx.HTTPError:
        return False
    return response.is_success


async def respond(
    port: str, needs: list[str], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Serve one connection; a request calls the needs in turn, and fails if one of them does."""
    with closing(writer), suppress(OSError, asyncio.IncompleteReadError):
        while await reader.readuntil(b"\r\n\r\n"):
            status = "200 OK"
            for need in needs:
                if not await call(port, need):
                    status = "500 Internal Server Error"
                    break
            writer.write(f"HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n".encode())


async def make_calls(order: dict[str, Any]) -> list[tuple[str, float, bool]]:
    """Call the services at random times; return the service, start and success of each call."""
    rng, services, calls = Random(), order["services"], []
    async with asyncio.TaskGroup() as group:
        at = order["begin"]
        while (at := at + rng.expovariate(order["rate"] * len(services))) < order["end"]:
            await asyncio.sleep(at - time.monotonic())
            service = rng.choice(services)
            calls.append((service, at - order["begin"], group.create_task(call("", service))))
    return [(service, began, outcome.result()) for service, began, outcome in calls]


def answer(document: object) -> None:
    """Write a line for the benchmark."""
    sys.stdout.write(json.dumps(document) + "\n")
    sys.stdout.flush()


async def main() -> None:
    """Serve, and follow orders until the input ends."""
    needs = json.loads(sys.argv[1])
    for port in needs:
        await asyncio.start_server(partial(respond, port, needs[port]), "0.0.0.0", int(port))
    answer({})
    while line := await asyncio.to_thread(sys.stdin.readline):
        # New clients for each fault, since a rehearsal begins without ejections too.
        async with AsyncExitStack() as stack:
            peer = stack.enter_context(attach("127.0.0.1:8761"))
            plan = json.loads(line)
            for program, called in {**needs, "": plan["services"]}.items():
                for service in called:
                    by_name = async_transport(peer, namespace=service.rpartition("/")[0])
                    client = httpx.AsyncClient(transport=by_name, timeout=plan["timeout"])
                    clients[program, service] = await stack.enter_async_context(client)
            answer({})
            order = json.loads(await asyncio.to_thread(sys.stdin.readline))
            answer(await make_calls(plan | order))
            # Other hosts may still wait for this one's services.
            await asyncio.to_thread(sys.stdin.readline)


if __name__ == "__main__":
    asyncio.run(main())
