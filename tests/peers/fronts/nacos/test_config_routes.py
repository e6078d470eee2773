"""Configurations of Nacos' clients, which are keys of the mesh."""

from hashlib import md5
from urllib.parse import quote

import pytest
import trio
from trio.testing import MockClock
from vendors.nacos import Client
from virtual.whole_peers import Town, until

from gossamer.peers import Peer
from gossamer.peers.fronts.nacos.server import ConfigStore

ONE = {"dataId": "a.yaml", "group": "shop"}
KEY = "nacos/public/shop/a.yaml"


def listened(digest: str, *tenant: str) -> str:
    """Return the form in which clients say what they have."""
    words = "\x02".join(("a.yaml", "shop", digest, *tenant))
    return f"Listening-Configs={quote(words + chr(1))}"


async def test_a_configuration_is_a_key(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    assert (await client.ask("GET", "v1/cs/configs", **ONE)).status == 404
    await client.done("POST", "v1/cs/configs", **ONE, content="a: ä", type="yaml")
    found = peer.kv.get(KEY)
    assert found is not None
    assert (found.text, found.content_type) == ("a: ä", "application/yaml")
    reply = await client.ask("GET", "v1/cs/configs", **ONE, tenant="public")
    assert reply.body.decode() == "a: ä"
    assert reply.headers["content-md5"] == md5("a: ä".encode()).hexdigest()
    assert reply.headers["config-type"] == "yaml"
    await client.done("DELETE", "v1/cs/configs", **ONE)
    assert peer.kv.get(KEY) is None


async def test_the_clients_of_version_3_get_their_own_form(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    fields = {"dataId": "a.yaml", "groupName": "shop"}
    reply = await client.ask("GET", "v3/client/cs/config", **fields)
    assert (reply.status, reply.json["code"]) == (200, 20004)
    peer.kv.put(KEY, "a: 1")
    found = await client.read("v3/client/cs/config", **fields)
    assert (found["data"]["content"], found["data"]["contentType"]) == ("a: 1", "text")


async def test_a_listener_is_answered_when_the_text_changes(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    digest = md5(b"a: 1").hexdigest()
    peer.kv.put(KEY, "a: 1")
    async with trio.open_nursery() as nursery:

        async def change() -> None:
            await trio.sleep(20)
            peer.kv.put(KEY, "a: 1")  # the same text is no change
            await trio.sleep(5)
            peer.kv.put(KEY, "a: 2")

        began = trio.current_time()
        nursery.start_soon(change)
        reply = await client.listen(listened(digest, ""))
        assert reply.body == b"a.yaml%02shop%01\n"
        assert 25 <= trio.current_time() - began < 26
    reply = await client.listen(listened(digest, "public"))
    assert reply.body == b"a.yaml%02shop%02public%01\n"


async def test_a_listener_without_a_change_gets_an_empty_answer(
    client: Client, autojump_clock: MockClock
) -> None:
    began = trio.current_time()
    assert (await client.listen(listened(""))).body == b""
    assert trio.current_time() - began == pytest.approx(29.5, abs=0.1)


async def test_a_listener_learns_of_a_removal(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    assert (await client.listen(listened("0" * 32))).body == b"a.yaml%02shop%01\n"


async def test_texts_for_some_clients_alone_are_refused(
    peer: Peer, client: Client, autojump_clock: MockClock
) -> None:
    """All clients would get them, and the end of such a test would remove the text of all."""
    peer.kv.put(KEY, "a: 1")
    reply = await client.ask("POST", "v1/cs/configs", **ONE, content="x", betaIps="10.0.0.1")
    assert reply.status == 400
    assert (await client.ask("DELETE", "v1/cs/configs", **ONE, beta="true")).status == 400
    found = peer.kv.get(KEY)
    assert found is not None
    assert found.text == "a: 1"


async def test_cas_md5_creates_a_text_or_replaces_the_one_that_it_names(
    client: Client, autojump_clock: MockClock
) -> None:
    digest = md5(b"1", usedforsecurity=False).hexdigest()
    steps = ("1", "0", 200), ("2", "0", 500), ("3", digest, 200), ("4", digest, 500), ("5", "", 200)
    for content, cas, status in steps:
        reply = await client.ask("POST", "v1/cs/configs", **ONE, content=content, casMd5=cas)
        assert reply.status == status
        assert (b"true" if status == 200 else b"Cas publish fail, server md5") in reply.body
        kept = (await client.ask("GET", "v1/cs/configs", **ONE)).body
        assert (kept == content.encode()) == (status == 200)


async def test_configurations_are_found_by_a_pattern(
    client: Client, autojump_clock: MockClock
) -> None:
    for name in ("a.yaml", "b.yaml", "b.json"):
        await client.done("POST", "v1/cs/configs", dataId=name, group="shop", content=name)
    found = await client.read("v1/cs/configs", search="blur", dataId="b*", group="", pageSize=1)
    assert (found["totalCount"], found["pagesAvailable"]) == (2, 2)
    assert [each["dataId"] for each in found["pageItems"]] == ["b.json"]


@pytest.mark.parametrize(
    ("fields", "names"),
    [
        ({"config_detail": "*limit*"}, ["a", "b"]),
        ({"config_detail": "*[5]*"}, ["a"]),
        ({"config_detail": "limit"}, []),
        ({"config_detail": "limit=5", "search": "accurate"}, ["b"]),
        ({"types": "yaml,json", "appName": ""}, ["a"]),
    ],
)
async def test_configurations_are_found_by_text_and_type(
    client: Client, fields: dict[str, str], names: list[str], autojump_clock: MockClock
) -> None:
    for name, text, kind in (("a", "x: 1\nlimit: [5]\n", "yaml"), ("b", "limit=5", "text")):
        await client.done("POST", "v1/cs/configs", dataId=name, group="g", content=text, type=kind)
    found = await client.read("v1/cs/configs", **{"search": "blur", **fields})
    assert [each["dataId"] for each in found["pageItems"]] == names
    assert found["totalCount"] == len(names)


@pytest.mark.parametrize("name", ["appName", "config_tags"])
async def test_a_search_for_what_is_not_kept_is_refused(
    client: Client, name: str, autojump_clock: MockClock
) -> None:
    reply = await client.ask("GET", "v1/cs/configs", search="blur", **{name: "shop"})
    assert reply.status == 400
    assert name.encode() in reply.body


async def test_each_configuration_has_a_number(client: Client, autojump_clock: MockClock) -> None:
    """The search of the SDK for Go fails for any other id."""
    for name in ("a.yaml", "b.yaml"):
        await client.done("POST", "v1/cs/configs", dataId=name, group="shop", content="x")
    found = await client.read("v1/cs/configs", search="blur", dataId="", group="")
    assert len({int(each["id"]) for each in found["pageItems"]}) == 2


async def test_both_texts_of_a_partition_are_there_after_it(
    town: Town, autojump_clock: MockClock
) -> None:
    peers = [one, other] = await town.start_many(2)
    town.network.cut(("10.0.0.1",), ("10.0.0.2",))
    await trio.sleep(1)
    ConfigStore(one.kv).publish("", "shop", "a.yaml", "of one")
    await trio.sleep(1)
    ConfigStore(other.kv).publish("", "shop", "a.yaml", "of the other")
    town.network.heal()
    await until(lambda: all(each.kv.conflicts(KEY) for each in peers), 120)
    for each in map(ConfigStore, (one.kv, other.kv)):
        present = each.get("", "shop", "a.yaml")
        assert present is not None
        past = each.past("", "shop", "a.yaml")
        lost = [one.setting.content for one in past if one.is_conflict]
        assert sorted([present.content, *lost]) == ["of one", "of the other"]
