"""A program for the tests of sidecars: `any_http.py PORT http|https|grpc|h2c [CERTIFICATE]`.

With `http` and `https` it speaks only HTTP/1.1, and closes idle connections after a second.
"""

import json
import sys
from collections import Counter
from concurrent import futures
from typing import Any

port, scheme, *certificate = sys.argv[1:]
calls: Counter[str] = Counter()


async def app(scope: Any, receive: Any, send: Any) -> None:
    """Echo on a WebSocket; else tell of the request, and answer with its headers `give-NAME`."""
    if scope["type"] == "websocket":
        await receive()
        await send({"type": "websocket.accept"})
        while text := (await receive()).get("text"):
            await send({"type": "websocket.send", "text": text})
    elif scope["type"] == "lifespan":
        await receive()
        await send({"type": "lifespan.startup.complete"})
        await receive()
        await send({"type": "lifespan.shutdown.complete"})
    else:
        calls[scope["path"]] += 1
        headers = {name.decode(): value.decode() for name, value in scope["headers"]}
        given = [(name[5:], value) for name, value in scope["headers"] if name[:5] == b"give-"]
        status = int(headers.get("status", 200))
        await send({"type": "http.response.start", "status": status, "headers": given})
        if scope["path"] == "/silent":
            await send({"type": "http.response.body", "body": b"begun", "more_body": True})
            while (await receive())["type"] != "http.disconnect":
                pass
        told = {"calls": calls[scope["path"]], "headers": headers, "http": scope["http_version"]}
        await send({"type": "http.response.body", "body": json.dumps(told).encode()})


if scheme == "grpc":
    import grpc

    server = grpc.server(futures.ThreadPoolExecutor(4))
    echo = {"Echo": grpc.stream_stream_rpc_method_handler(lambda requests, _: requests)}
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("test", echo),))
    server.add_insecure_port(f"127.0.0.1:{port}")
    server.start()
    server.wait_for_termination()
elif scheme == "h2c":
    import trio
    from hypercorn import Config
    from hypercorn.trio import serve

    trio.run(serve, app, Config.from_mapping(bind=f"127.0.0.1:{port}"))
else:
    import uvicorn

    uvicorn.run(
        app,
        port=int(port),
        ssl_certfile=certificate[0] if scheme == "https" else None,
        timeout_keep_alive=1,
        timeout_graceful_shutdown=1,
        h11_max_incomplete_event_size=1 << 20,
        http="h11",
        ws="wsproto",
        log_level="error",
    )
