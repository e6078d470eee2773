"""Clients of `paced_server.py`, with one interface for HTTP/1.1, gRPC and TCP."""

import json
import socket
import ssl
import time
from zlib import crc32

import grpc
import httpx

HOME = "127.0.0.1"
LIMIT = 60.0
MIB = 16
"""Blocks in a mebibyte."""
# Without a context, each httpx client loads the system's certificates.
_UNUSED_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def blocks(count):
    """Yield numbered blocks of 64 KiB, as the server does."""
    return (number.to_bytes(4) * 16_384 for number in range(count))


def paced(chunks, *, every, pause):
    """Yield the chunks, with a pause after `every` blocks."""
    size = 0
    for chunk in chunks:
        yield chunk
        pauses, size = divmod(size + len(chunk), every * 65_536)
        time.sleep(pauses * pause)


def checksum(chunks):
    """Return the CRC of a body."""
    crc = 0
    for chunk in chunks:
        crc = crc32(chunk, crc)
    return crc


def outcome(response, expected):
    """Read a response; return `whole` if it has the expected chunks, or else what went wrong."""
    try:
        return "whole" if checksum(response) == checksum(expected) else "silently damaged"
    except httpx.HTTPStatusError as error:
        return str(error.response.status_code)
    except grpc.RpcError as error:
        return error.code().name
    except httpx.TimeoutException, TimeoutError:
        return "timeout"
    except httpx.TransportError, OSError:
        return "broken"


class Client:
    """Calls a service at a port of this host."""

    def __init__(self, service, port):
        self.service, self.port = service, port

    def call(self, body=(), timeout=LIMIT, **order):
        """Yield the chunks of the response; closing the generator cancels the call."""
        raise NotImplementedError

    def close(self):
        """Close what the calls share."""


class Http(Client):
    """Makes each call on a new connection, which it offers to keep alive."""

    headers = ()

    def call(self, body=(), timeout=LIMIT, **order):
        headers = [("host", self.service), ("order", json.dumps(order)), *self.headers]
        url = f"http://{HOME}:{self.port}/"
        with (
            httpx.Client(verify=_UNUSED_TLS, trust_env=False, timeout=timeout) as client,
            client.stream("POST", url, headers=headers, content=body or None) as response,
        ):
            yield from response.raise_for_status().iter_raw()


class HttpClose(Http):
    """Asks to close the connection after the response, as urllib does."""

    headers = (("connection", "close"),)


class Grpc(Client):
    """Makes all calls on one channel."""

    def __init__(self, service, port):
        super().__init__(service, port)
        options = {"default_authority": service, "use_local_subchannel_pool": 1}
        # With probes, gRPC grows its window until it buffers much of an unread stream itself.
        options |= {"http2.bdp_probe": 0, "enable_http_proxy": 0}
        named = [(f"grpc.{name}", value) for name, value in options.items()]
        self._channel = grpc.insecure_channel(f"{HOME}:{port}", named)

    def call(self, body=(), timeout=LIMIT, **order):
        method = self._channel.stream_stream("/paced/call")
        response = method(iter(body), timeout, [("order", json.dumps(order))])
        try:
            yield from response
        finally:
            response.cancel()

    def close(self):
        self._channel.close()


class Tcp(Client):
    """Ends each request with a half-close."""

    def call(self, body=(), timeout=LIMIT, **order):
        with socket.create_connection((HOME, self.port), timeout) as connection:
            # In one segment with what follows: after a SYN cookie, Linux resets the connection
            # if a full accept queue drops the first segment, and the second one finds room.
            connection.sendall(json.dumps(order).encode() + b"\n", socket.MSG_MORE)
            for chunk in body:
                connection.sendall(chunk)
            connection.shutdown(socket.SHUT_WR)
            yield from iter(lambda: connection.recv(65_536), b"")
