"""One namespace for each request, rights that end with their token, and the names of others."""

import json
import socket
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlencode

import pytest
import trio
from trio.testing import MockClock
from vendors.nacos import Client, open_client
from vendors.nacos_grpc import serving
from virtual.whole_peers import until

from gossamer.peers import Peer, PeerConfig
from gossamer.peers.model import Registration

TOKEN = "t" * 24
ALL = ("read:red/", "register:red/*", "kv:read:nacos/red/")
WEB = {"serviceName": "web", "ip": "10.0.0.1", "port": 80}
# In seconds: until a peer has read the token file again, and checked its clients.
NOTICED = 8


class TokenFile:
    def __init__(self, path: Path) -> None:
        self._path = path
        self.write(*ALL)
        self.config = PeerConfig(name="p1", http_token_file=path)

    def write(self, *scopes: str, token: str = TOKEN) -> None:
        self._path.write_text(f'[red]\ntoken = "{token}"\nscopes = {json.dumps(scopes)}\n')
        self._path.chmod(0o600)

    def take(self, what: str) -> None:
        """Take away a scope, or the token."""
        if what == "token":
            self.write(*ALL, token="another" * 4)
        else:
            self.write(*(each for each in ALL if each != what))


@pytest.fixture
def tokens(tmp_path: Path) -> TokenFile:
    return TokenFile(tmp_path / "tokens")


# Namespaces


@pytest.mark.parametrize(
    ("query", "form"),
    [
        ("namespaceId=&namespaceId=red", ""),
        ("namespaceId=public&tenant=red", ""),
        ("namespace%49d=blue&namespaceId=red", ""),
        ("namespaceId=red", "namespaceId=public"),
        ("tenant=red", "namespaceId=blue"),
    ],
)
async def test_two_namespaces_in_a_request_are_refused(
    peer: Peer, client: Client, autojump_clock: MockClock, query: str, form: str
) -> None:
    given = f"{urlencode(WEB)}&dataId=a&group=g&content=x&{query}"
    for method, path in (
        ("GET", "ns/instance/list"), ("POST", "ns/instance"), ("GET", "cs/configs"),
        ("POST", "cs/configs"),
    ):  # fmt: skip
        reply = await client.ask(method, f"v1/{path}?{given}", form or None)
        assert reply.status == 400, (method, path)
    assert not peer.services("*")
    assert not peer.kv.keys()


async def test_an_empty_namespace_beside_a_named_one_is_not_the_default_one(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    await client.ask("POST", "v1/ns/instance", "namespaceId=red", **WEB, namespaceId="")
    assert [each.name for each in peer.services("*")] == ["red/web"]
    assert await client.hosts("web", namespaceId="", tenant="red")


async def test_a_listener_is_in_the_namespace_of_its_request(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    peer.kv.put("nacos/red/g/a", "x")
    form = urlencode({"Listening-Configs": "a\2g\2\1", "tenant": "red"})
    assert (await client.listen(form)).body == b"a%02g%01\n"
    form = urlencode({"Listening-Configs": "a\2g\2\2blue\1", "tenant": "red"})
    assert (await client.listen(form)).status == 400


async def test_two_namespaces_in_a_message_are_refused(
    peer: Peer, autojump_clock: MockClock
) -> None:
    async with serving(peer) as connect:
        client = connect()
        await client.connect()
        two = {"namespace": "red", "tenant": "public"}
        one = {"dataId": "a", "group": "g", "tenant": "blue"}
        for kind, fields in (
            ("ServiceQueryRequest", {**two, "serviceName": "web"}),
            ("ConfigPublishRequest", {**one, **two, "content": "x"}),
            ("ConfigBatchListenRequest", {"tenant": "red", "configListenContexts": [one]}),
        ):
            assert "are both named" in (await client.ask(kind, **fields)).body["message"]


async def test_a_refusal_does_not_tell_what_exists(
    peer: Peer, tokens: TokenFile, autojump_clock: MockClock
) -> None:
    async with open_client(peer, tokens.config) as client:
        for method, path in (("DELETE", ""), ("PUT", ""), ("PUT", "/beat")):
            reply = await client.ask(method, f"v1/ns/instance{path}", **WEB, accessToken=TOKEN)
            assert reply.status == 403


async def test_a_connection_ends_its_instance_without_the_right_to_read(
    peer: Peer, tokens: TokenFile, autojump_clock: MockClock
) -> None:
    tokens.write("register:red/*")
    async with serving(peer, tokens.config) as connect:
        client = connect()
        client.headers = {"accessToken": TOKEN}
        await client.connect()
        fields = {"namespace": "red", "serviceName": "web", "instance": WEB}
        for kind in ("registerInstance", "deregisterInstance"):
            assert (await client.ask("InstanceRequest", **fields, type=kind)).body["success"]
        assert not peer.lookup("red/web")


# Tokens


@pytest.mark.long
@pytest.mark.parametrize("lost", ["token", *ALL])
async def test_a_connection_ends_with_a_right_that_it_uses(
    peer: Peer, tokens: TokenFile, autojump_clock: MockClock, lost: str
) -> None:
    async with serving(peer, tokens.config) as connect:
        client = connect()
        client.headers = {"accessToken": TOKEN}
        await client.connect()
        web = {"namespace": "red", "serviceName": "web"}
        await client.ask("InstanceRequest", **web, type="registerInstance", instance=WEB)
        await client.ask("SubscribeServiceRequest", **web, subscribe=True)
        one = {"dataId": "a", "group": "g", "tenant": "red", "md5": ""}
        await client.ask("ConfigBatchListenRequest", listen=True, configListenContexts=[one])
        tokens.write(*ALL, "kv:write:other/")
        await trio.sleep(NOTICED)
        assert peer.lookup("red/web")
        assert not client.refusal
        await client.ask("HealthCheckRequest")
        tokens.take(lost)
        await until(lambda: bool(client.refusal), NOTICED)
        assert lost.removesuffix("*") in client.refusal
        assert not peer.lookup("red/web")


async def test_a_connection_outlasts_a_right_that_it_uses_no_more(
    peer: Peer, tokens: TokenFile, autojump_clock: MockClock
) -> None:
    async with serving(peer, tokens.config) as connect:
        client = connect()
        client.headers = {"accessToken": TOKEN}
        await client.connect()
        web = {"namespace": "red", "serviceName": "web", "instance": WEB}
        for kind, subscribe in (("registerInstance", True), ("deregisterInstance", False)):
            await client.ask("InstanceRequest", **web, type=kind)
            await client.ask("SubscribeServiceRequest", **web, subscribe=subscribe)
        tokens.write("kv:read:nacos/red/")
        await trio.sleep(NOTICED)
        assert not client.refusal


@pytest.mark.parametrize("lost", ["token", "kv:read:nacos/red/"])
async def test_a_listener_ends_with_its_right(
    peer: Peer, tokens: TokenFile, autojump_clock: MockClock, lost: str
) -> None:
    async def take() -> None:
        await trio.sleep(1)
        tokens.take(lost)

    form = urlencode({"Listening-Configs": "a\2g\2\2red\1", "accessToken": TOKEN})
    async with open_client(peer, tokens.config) as client, trio.open_nursery() as nursery:
        nursery.start_soon(take)
        began = trio.current_time()
        assert (await client.listen(form)).status == 403
        assert 1 < trio.current_time() - began < NOTICED


@pytest.mark.sockets
async def test_datagrams_end_with_the_token(
    peer: Peer, tokens: TokenFile, autojump_clock: MockClock
) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as receiver:
        receiver.bind(("127.0.0.1", 0))
        receiver.setblocking(False)
        asked = {"udpPort": receiver.getsockname()[1], "namespaceId": "red", "accessToken": TOKEN}
        async with open_client(peer, tokens.config, address="127.0.0.1") as client:
            await client.hosts("web", **asked)
            peer.register("web", port=80, namespace="red")
            await trio.sleep(1)
            assert receiver.recv(65_536)
            tokens.take("token")
            await trio.sleep(NOTICED)
            peer.register("web", port=81, namespace="red")
            await trio.sleep(1)
        with pytest.raises(BlockingIOError):
            receiver.recv(65_536)


# Other clients


@pytest.mark.parametrize(
    "foreign", ["nacos{", 'nacos{"cluster":[1]}', 'nacos{"weight":"x"}', 'nacos{"weight":NaN}']
)
async def test_an_instance_with_a_broken_foreign_field_is_left_out_and_named(
    peer: Peer,
    client: Client,
    autojump_clock: MockClock,
    caplog: pytest.LogCaptureFixture,
    foreign: str,
) -> None:
    good = Registration(service="web", port=80, address="10.0.0.9", ttl=30, source="nacos")
    peer.register_or_replace(good)
    peer.register_or_replace(replace(good, id="broken-1", port=81, foreign=foreign))
    await client.register("web", "10.0.0.1")
    assert set(await client.hosts("web", clusters="DEFAULT")) == {"10.0.0.9", "10.0.0.1"}
    assert "broken-1" in caplog.text
