"""What a request may cost: limits with their refusals, and long work in slices."""

import json
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import quote_plus, urlencode

import pytest
import trio
from trio.testing import MockClock
from vendors.nacos import Client
from vendors.nacos_grpc import GrpcClient, encode, hosts, serving
from virtual.whole_peers import until

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.fronts.nacos.server import _long_json
from gossamer.peers.fronts.nacos.server._grpc_payload import Oversized, read_payload
from gossamer.peers.model import KV_VALUE_BYTES
from gossamer.peers.system.http import _pacing


@pytest.fixture
async def connected(peer: Peer) -> AsyncIterator[GrpcClient]:
    async with serving(peer) as connect:
        client = connect()
        await client.connect()
        yield client


@pytest.mark.parametrize(
    "message",
    [
        b"\x08\x01" * 129,
        encode("Any", b"{}", dict.fromkeys(map(str, range(128)), "")),
        encode("Any", b"{}", {"a": "x" * 65_536}),
        encode("Any", b'{"a":[%b0]}' % (b"0," * 100_000), {}),
        encode("Any", b'{"\\\\":[%b0],"\\"":0}' % (b"[]," * 50_000), {}),
        encode("Any", b'{"a":[%b0]}' % (b"1" * 4000 + b",") + b" " * 2**20, {}),
    ],
    ids=["fields", "headers", "long header", "values", "behind escapes", "outside texts"],
)
def test_a_message_beyond_a_limit_is_not_read(message: bytes) -> None:
    with pytest.raises(Oversized, match="may have"):
        read_payload(message)


def test_what_is_in_a_text_counts_as_no_value() -> None:
    fields = {"content": '\\",[{' * (KV_VALUE_BYTES // 5)}
    assert read_payload(encode("Any", json.dumps(fields).encode(), {})).fields == fields


async def test_the_sender_of_a_large_message_is_known_before_it_is_read(
    peer: Peer, autojump_clock: MockClock, tmp_path: Path
) -> None:
    tokens = tmp_path / "tokens"
    tokens.write_text('[a]\ntoken = "0123456789abcdef"\nscopes = ["kv:write:nacos/"]\n')
    tokens.chmod(0o600)
    async with serving(peer, PeerConfig(name="p1", http_token_file=tokens)) as connect:
        client = connect()
        await client.connect()
        unreadable = b"?" * 100_000
        assert (await client.ask("ConfigPublishRequest", unreadable)).body["errorCode"] == 403
        text = '"headers": {"accessToken": "in the text"}' * 3000
        fields = {"content": text, "headers": {"accessToken": "0123456789abcdef"}}
        await client.ask("ConfigPublishRequest", dataId="a", group="g", **fields)
        assert peer.kv.get("nacos/public/g/a").text == text


@pytest.mark.parametrize(
    ("name", "most"),
    [("clusters", 1024), ("serviceName", 512), ("groupName", 512), ("namespace", 512)],
)
async def test_long_names_are_refused(
    connected: GrpcClient, client: Client, autojump_clock: MockClock, name: str, most: int
) -> None:
    fields = {"serviceName": "web", name: "x" * (most + 1)}
    said = await connected.ask("SubscribeServiceRequest", **fields, subscribe=True)
    assert f"should not exceed {most}" in said.body["message"]
    fields = {key.replace("namespace", "namespaceId"): value for key, value in fields.items()}
    reply = await client.ask("GET", "v1/ns/instance/list", **fields)
    assert (reply.status, f"should not exceed {most}" in reply.body.decode()) == (400, True)


@pytest.mark.long
async def test_a_listener_is_heard_whole_or_refused(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    peer.kv.put("nacos/public/g/9999", "x")
    lines = [f"{number}\2g\2\1" for number in range(10_001)]
    reply = await client.listen(urlencode({"Listening-Configs": "".join(lines[:-1])}))
    assert reply.body == b"9999%02g%01\n"
    reply = await client.listen(urlencode({"Listening-Configs": "".join(lines)}))
    assert (reply.status, b"10000 configurations" in reply.body) == (400, True)


@pytest.mark.long
async def test_too_many_configurations_in_a_message_are_refused_together(
    connected: GrpcClient, autojump_clock: MockClock
) -> None:
    async def listen(first: int, count: int) -> bool:
        wanted = [{"dataId": str(first + each), "group": "g"} for each in range(count)]
        kind = "ConfigBatchListenRequest"
        return (await connected.ask(kind, listen=True, configListenContexts=wanted)).body["success"]

    assert not await listen(0, 4097)
    assert await listen(5000, 4096)


async def test_a_form_with_many_escapes_is_read_exactly(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    text = "订单 \\x41+%41\n" * 3000
    form = f"dataId=a&group=g&content={quote_plus(text, safe=chr(92))}"
    assert (await client.ask("POST", "v1/cs/configs", f"{form}ü")).status == 200
    assert peer.kv.get("nacos/public/g/a").text == f"{text}ü"
    assert (await client.ask("POST", "v1/cs/configs", f"{form}%zz")).status == 400


async def test_a_batch_lets_others_run_and_ends_with_its_connection(
    peer: Peer, connected: GrpcClient, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def close_midway() -> None:
        while not peer.lookup("web"):
            await trio.lowlevel.checkpoint()
        connected.close()

    monkeypatch.setattr(_pacing, "_HEAD_START", -1)
    monkeypatch.setattr(_pacing, "_BUDGET", -1)
    instances = [{"ip": "10.0.0.1", "port": port} for port in range(1, 50)]
    async with trio.open_nursery() as nursery:
        nursery.start_soon(close_midway)
        said = await connected.ask("BatchInstanceRequest", serviceName="web", instances=instances)
    assert said.body["errorCode"] == 301
    await until(lambda: not peer.lookup("web"), 1)


async def test_a_list_that_is_encoded_in_slices_is_whole(
    connected: GrpcClient,
    client: Client,
    autojump_clock: MockClock,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(_long_json, "_ITEMS", 2)
    addresses = [f"10.0.0.{number}" for number in range(1, 6)]
    for each in addresses:
        await client.register("web", each)
    assert sorted(await client.hosts("web")) == addresses
    assert sorted(hosts(await connected.subscribe("web"))) == addresses
    assert sorted(hosts(await connected.hear())) == addresses
