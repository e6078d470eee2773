"""Keeps four completions of the service `llm` in flight, and prints how each one ends."""

import asyncio
from contextlib import suppress

import httpx2
from openai import APIError, AsyncOpenAI, AsyncStream, DefaultAsyncHttpxClient

from gossamer import PeerConfig
from gossamer.asyncio import open_peer
from gossamer.contrib.httpx2 import async_transport


async def complete(client: AsyncOpenAI, *, stream: bool) -> str:
    """Request one completion; return whether it arrived whole, and from which server."""
    response = await client.chat.completions.with_raw_response.create(
        model="demo",
        messages=[{"role": "user", "content": "Count."}],
        max_tokens=250,
        stream=stream,
    )
    result = response.parse()
    parts = [chunk async for chunk in result] if isinstance(result, AsyncStream) else [result]
    # A stream that is cut may end without an error.
    is_whole = any(choice.finish_reason for part in parts for choice in part.choices)
    server = response.http_response.extensions["instance"].netloc
    return f"ok {server}" if is_whole else f"FAILED: {server} did not finish"


async def keep_calling(client: AsyncOpenAI, *, stream: bool) -> None:
    """Request one completion after the other."""
    kind = "streamed" if stream else "plain"
    while True:
        try:
            print(kind, await complete(client, stream=stream), flush=True)
        except (APIError, httpx2.TransportError) as error:
            print(kind, "FAILED:", error.__cause__ or error, flush=True)
            await asyncio.sleep(1)


async def main() -> None:
    """Call until Ctrl-C."""
    async with open_peer(PeerConfig.local()) as peer:
        await peer.wait_for("llm")
        http = DefaultAsyncHttpxClient(transport=async_transport(peer, retry_statuses=(429,)))
        # The SDK's own retries would hide a lost completion.
        client = AsyncOpenAI(
            base_url="http://llm/v1", api_key="unused", http_client=http, max_retries=0
        )
        async with client, asyncio.TaskGroup() as callers:
            for stream in (False, False, True, True):
                callers.create_task(keep_calling(client, stream=stream))


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        asyncio.run(main())
