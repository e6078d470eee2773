"""A server whose callers set its pace: `paced_server.py PORT http|grpc|tcp`.

Each request has an order in JSON: the header `order`, or the first line over TCP.
The server follows its fields in this sequence:

- `block`: seconds in which it serves nobody, and accepts no connection.
- `wait`: seconds before it reads the body.
- `refuse`: it responds with an error, and does not read the body (not with TCP).
- `send`: blocks of 64 KiB that it responds with, `gap` seconds apart; else it sends the body's CRC.
- `abort`: it breaks the response off (not with TCP).
"""

import asyncio
import json
import sys
import time
from contextlib import closing, suppress
from zlib import crc32

port, protocol = int(sys.argv[1]), sys.argv[2]
BACKLOG = 128


async def hold(order):
    time.sleep(order.get("block", 0))  # noqa: ASYNC251 (the accept queue must fill)
    await asyncio.sleep(order.get("wait", 0))


async def checksum(body):
    crc = 0
    async for block in body:
        crc = crc32(block, crc)
    return crc


async def respond(order, crc, write):
    if "send" not in order:
        await write(b"%d" % crc)
    for number in range(order.get("send", 0)):
        await write(number.to_bytes(4) * 16_384)
        await asyncio.sleep(order.get("gap", 0))


async def serve_http():
    from aiohttp import web

    async def handle(request):
        order = json.loads(request.headers.get("order", "{}"))
        await hold(order)
        if "refuse" in order:
            return web.Response(status=413)
        crc, response = await checksum(request.content.iter_any()), web.StreamResponse()
        with suppress(ConnectionError):
            await response.prepare(request)
            await respond(order, crc, response.write)
        if "abort" in order:
            request.transport.close()
        return response

    loop = asyncio.get_running_loop()
    server = await loop.create_server(web.Server(handle), "127.0.0.1", port, backlog=BACKLOG)
    await server.serve_forever()


async def serve_grpc():
    import grpc

    async def handle(body, context):
        order = json.loads(dict(context.invocation_metadata())["order"])
        await hold(order)
        if "refuse" in order:
            await context.abort(grpc.StatusCode.OUT_OF_RANGE)
        await respond(order, await checksum(body), context.write)
        if "abort" in order:
            await context.abort(grpc.StatusCode.ABORTED)

    methods = {"call": grpc.stream_stream_rpc_method_handler(handle)}
    handlers = [grpc.method_handlers_generic_handler("paced", methods)]
    server = grpc.aio.server(handlers=handlers)
    server.add_insecure_port(f"127.0.0.1:{port}")
    await server.start()
    await server.wait_for_termination()


async def serve_tcp():
    async def handle(reader, writer):
        async def body():
            while block := await reader.read(65_536):
                yield block

        async def write(block):
            writer.write(block)
            await writer.drain()

        with closing(writer), suppress(ConnectionError):
            if line := await reader.readline():  # a health check sends nothing
                order = json.loads(line)
                await hold(order)
                await respond(order, await checksum(body()), write)

    server = await asyncio.start_server(handle, "127.0.0.1", port, backlog=BACKLOG)
    await server.serve_forever()


asyncio.run({"http": serve_http, "grpc": serve_grpc, "tcp": serve_tcp}[protocol]())
