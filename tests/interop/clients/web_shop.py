"""An ordinary application for gateways: FastAPI, and a form of Django.

    python web_shop.py HOST:PORT...

One process serves all addresses, so it counts a request's attempts at all instances.
"""

import asyncio
import ctypes
import socket
import struct
import sys
from collections import Counter, defaultdict

import uvicorn
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.http import HttpResponse
from django.middleware.csrf import get_token
from django.urls import path
from fastapi import FastAPI, Request, Response, WebSocket
from fastapi.middleware.gzip import GZipMiddleware
from fastapi.responses import JSONResponse, StreamingResponse

api = FastAPI()
api.add_middleware(GZipMiddleware, minimum_size=100)
attempts = Counter()
acknowledged = defaultdict(asyncio.Event)


def form(request):
    return HttpResponse(request.POST.get("item") or get_token(request))


urlpatterns = [path("form", form)]
settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["127.0.0.1"],
    MIDDLEWARE=["django.middleware.csrf.CsrfViewMiddleware"],
)
api.mount("/django", get_asgi_application())


@api.get("/items/")
async def items():
    return ["book"]


@api.get("/{service}/invoice/{number}")
async def invoice(request: Request):
    """The query has the response's headers."""
    return Response(request.headers["X-User"], headers=request.query_params)


@api.post("/upload")
async def upload(request: Request):
    return len(await request.body())


@api.api_route("/{service}/fault/{fault}/{key}", methods=["GET", "POST", "PUT"])
async def fail(request: Request, fault: str, key: str):
    await request.body()
    attempts[key] += 1
    if fault == "hang":
        await request.receive()  # until the gateway disconnects
    elif fault == "crash-once":
        if attempts[key] > 1:
            return Response()
        request.scope["transport"].abort()
    elif fault == "vanish-once":
        if attempts[key] > 1:
            return Response()
        await asyncio.sleep(0.5)  # the kernel acknowledges the request
        drop_packets(request.scope["transport"].get_extra_info("socket"))
        await request.receive()
    elif fault == "slow":
        await asyncio.sleep(float(request.query_params["seconds"]))
        return Response()
    elif fault == "chunked-502":
        return StreamingResponse(error_page(), status_code=502)
    return Response(status_code=500)


async def error_page():
    yield "Bad "
    await asyncio.sleep(0.1)  # a gateway flushes the first part
    yield "Gateway"


def drop_packets(connection):
    """Attach the socket filter "return 0", so that the host seems to have lost its power."""
    program = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))
    attach_filter = 26
    connection.setsockopt(
        socket.SOL_SOCKET, attach_filter, struct.pack("HP", 1, ctypes.addressof(program))
    )


@api.get("/attempts/{key}")
async def count_attempts(key: str):
    return attempts[key]


@api.websocket("/chat")
async def chat(websocket: WebSocket):
    await websocket.accept()
    async for message in websocket.iter_text():
        await websocket.send_text(message.upper())


@api.get("/events/{key}")
async def events(key: str):
    async def stream():
        yield "data: first\n\n"
        await acknowledged[key].wait()
        yield "data: second\n\n"

    return StreamingResponse(stream(), media_type="text/event-stream")


@api.post("/events/{key}")
async def acknowledge(key: str):
    acknowledged[key].set()


@api.api_route("/echo", methods=["GET", "POST"])
@api.get("/{service}/{page}")
async def echo(request: Request):
    """Return what arrived. Only the open payments of `mall` fail."""
    if (request.url.path, request.headers.get("X-User")) == ("/payments/open", "mall"):
        return Response(status_code=500)
    seen = {name: ", ".join(request.headers.getlist(name)) for name in request.headers}
    seen |= {"path": request.url.path, "client": request.client.host, "scheme": request.url.scheme}
    seen["instance"] = "{}:{}".format(*request.scope["server"])
    return JSONResponse(seen, headers={"X-Powered-By": "FastAPI"})


async def app(scope, receive, send):
    # ASGI has no way to drop a connection, as a worker does that crashes.
    await api({**scope, "transport": send.__self__.transport}, receive, send)


if __name__ == "__main__":
    addresses = [address.split(":") for address in sys.argv[1:]]
    # A POST that meets the close of an idle connection would fail by chance.
    # Pings would hide that a gateway cuts an idle WebSocket.
    config = uvicorn.Config(
        app, lifespan="off", log_level="warning", timeout_keep_alive=3600, ws_ping_interval=None
    )
    uvicorn.Server(config).run(
        [socket.create_server((host, int(port))) for host, port in addresses]
    )
