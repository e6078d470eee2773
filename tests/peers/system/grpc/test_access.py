"""The gRPC server with the certificates and tokens of HTTP."""

import queue
from contextlib import ExitStack
from pathlib import Path

import pytest
import trio

pytest.importorskip("grpc")

import grpc
from real.grpc_clients import ask, connected, converse, in_thread, serving
from samples.certificates import Identity, identity

from gossamer.peers import PeerConfig
from gossamer.peers.runtime.access import Authenticator
from gossamer.peers.system.grpc import GrpcCall, GrpcHost, GrpcLimits, GrpcStream

pytestmark = [pytest.mark.sockets, pytest.mark.extras]

TOKENS = """
[reader]
token = "0123456789abcdef"
scopes = ["read"]
"""


async def name(call: GrpcCall, message: bytes) -> bytes:
    """Return the caller's name; a message is a token."""
    caller = call.identify(message.decode())
    caller.require("read")
    return str(caller.name).encode()


def host(**settings) -> GrpcHost:
    access = Authenticator(PeerConfig(name="p1", **settings))
    return GrpcHost({"/a/name": name}, {}, name="a", extra="nacos", access=access)


def trusting(server: Identity, client: Identity | None = None) -> grpc.ChannelCredentials:
    if client is None:
        return grpc.ssl_channel_credentials(server.public)
    return grpc.ssl_channel_credentials(server.public, client.pem, client.public)


async def test_a_token_is_that_of_the_call_or_of_its_message(tmp_path: Path) -> None:
    """Some protocols have it in the metadata, and others in their own messages."""
    tokens = tmp_path / "tokens"
    tokens.write_text(TOKENS)
    tokens.chmod(0o600)
    async with serving(host(http_token_file=tokens)) as port:
        with connected(port) as channel:
            assert await in_thread(ask, channel, "/a/name", b"0123456789abcdef") == b"reader"
            bearer = [("authorization", "Bearer 0123456789abcdef")]
            call = channel.unary_unary("/a/name")
            assert await in_thread(lambda: call(b"", metadata=bearer)) == b"reader"
            for wrong in (b"", b"another"):
                with pytest.raises(grpc.RpcError) as caught:
                    await in_thread(ask, channel, "/a/name", wrong)
                assert caught.value.code() is grpc.StatusCode.UNAUTHENTICATED


async def test_a_renewed_certificate_counts_for_new_connections(tmp_path: Path) -> None:
    file = tmp_path / "server.pem"
    first, second = identity("127.0.0.1"), identity("127.0.0.1")
    file.write_bytes(first.pem)
    served = host(http_cert=file, http_key=file)
    async with serving(served) as port:
        with connected(port, trusting(first)) as channel:
            assert await in_thread(ask, channel, "/a/name") == b"None"
            file.write_bytes(second.pem)
            served.reload()
            with connected(port, trusting(second)) as another:
                assert await in_thread(ask, another, "/a/name") == b"None"
            assert await in_thread(ask, channel, "/a/name") == b"None"


async def test_without_tokens_each_client_shows_a_certificate(tmp_path: Path) -> None:
    """The settings name the authority of these certificates."""
    authority = identity("authority.example")
    server, client = identity("127.0.0.1"), identity("client.example", authority)
    (tmp_path / "server.pem").write_bytes(server.pem)
    (tmp_path / "authority.pem").write_bytes(authority.public)
    file = tmp_path / "server.pem"
    served = host(http_cert=file, http_key=file, http_client_ca=tmp_path / "authority.pem")
    async with serving(served) as port:
        with connected(port, trusting(server, client)) as channel:
            assert await in_thread(ask, channel, "/a/name") == b"certificate client.example"
        refused = pytest.raises(grpc.RpcError, match="needs a client certificate")
        with connected(port, trusting(server)) as channel, refused:
            await in_thread(ask, channel, "/a/name")


async def test_a_client_chooses_between_a_certificate_and_a_token(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    authority, server = identity("authority.example"), identity("127.0.0.1")
    file, tokens = tmp_path / "server.pem", tmp_path / "tokens"
    file.write_bytes(server.pem)
    (tmp_path / "ca.pem").write_bytes(authority.public)
    tokens.write_text(f'{TOKENS}[web]\ncertificate = "web.example"\nscopes = ["read"]\n')
    tokens.chmod(0o600)
    served = host(
        http_cert=file, http_key=file, http_client_ca=tmp_path / "ca.pem", http_token_file=tokens
    )
    async with serving(served) as port:
        with connected(port, trusting(server, identity("web.example", authority))) as channel:
            assert await in_thread(ask, channel, "/a/name") == b"web"
        with connected(port, trusting(server)) as channel:
            assert await in_thread(ask, channel, "/a/name", b"0123456789abcdef") == b"reader"
            with pytest.raises(grpc.RpcError, match="needs a token"):
                await in_thread(ask, channel, "/a/name")
        forged = identity("web.example", identity("authority.example"))
        with connected(port, trusting(server, forged)) as channel, pytest.raises(grpc.RpcError):
            await in_thread(ask, channel, "/a/name")
    assert "TLS with 127.0.0.1 failed: its certificate is not accepted" in caplog.text


async def test_the_last_message_of_a_stream_arrives_through_tls(tmp_path: Path) -> None:
    async def wait(stream: GrpcStream) -> None:
        stream.send(stream.call.client.address.encode())
        try:
            await trio.sleep_forever()
        finally:
            stream.send(b"the peer stops")

    file, server, sent = tmp_path / "server.pem", identity("127.0.0.1"), queue.Queue()
    file.write_bytes(server.pem)
    access = Authenticator(PeerConfig(name="p1", http_cert=file, http_key=file))
    served = GrpcHost({}, {"/a/wait": wait}, name="a", extra="nacos", access=access)
    with ExitStack() as stack:
        stack.callback(sent.put, None)
        async with serving(served) as port:
            heard = converse(
                stack.enter_context(connected(port, trusting(server))), "/a/wait", sent
            )
            assert await in_thread(next, heard) == b"127.0.0.1"
        assert await in_thread(next, heard) == b"the peer stops"


async def test_encrypted_connections_have_a_limit_and_plain_ones_a_line_in_the_log(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    file, server = tmp_path / "server.pem", identity("127.0.0.1")
    file.write_bytes(server.pem)
    served = host(http_cert=file, http_key=file)
    async with serving(served) as port:
        with connected(port) as channel, pytest.raises(grpc.RpcError):
            await in_thread(ask, channel, "/a/name")
    assert "TLS with 127.0.0.1 failed: it sends gRPC as plain text" in caplog.text
    served.limits = GrpcLimits(encrypted_connections=1)
    async with serving(served) as port:
        with connected(port, trusting(server)) as first, connected(port, trusting(server)) as other:
            assert await in_thread(ask, first, "/a/name")
            with pytest.raises(grpc.RpcError):
                await in_thread(ask, other, "/a/name")
    assert served.counts["connections_refused"]
