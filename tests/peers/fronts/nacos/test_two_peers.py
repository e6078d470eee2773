"""Clients that move between peers; those of version 1 may do so with each request."""

from hashlib import md5

import pytest
import trio
from trio.testing import MockClock
from vendors.nacos import open_client
from vendors.nacos_grpc import serving
from virtual.whole_peers import Town, alive, until

from gossamer.peers.model import awaits_keys


@pytest.mark.long
async def test_beats_may_reach_another_peer_than_the_registration(
    town: Town, autojump_clock: MockClock
) -> None:
    first, second = await town.start_many(2)
    async with open_client(first) as one, open_client(second) as other:
        await one.register("web", "10.0.0.1")
        await trio.sleep(1)
        for _ in range(10):
            assert (await other.beat("web", "10.0.0.1"))["code"] == 10200
            await trio.sleep(5)
            for each in (one, other):
                assert (await each.hosts("web"))["10.0.0.1"]["healthy"]
        await trio.sleep(16)
        for each in (one, other):
            assert not (await each.hosts("web"))["10.0.0.1"]["healthy"]
        await other.beat("web", "10.0.0.1")
        await trio.sleep(1)
        for each in (one, other):
            assert (await each.hosts("web"))["10.0.0.1"]["healthy"]


@pytest.mark.long
async def test_beats_keep_an_instance_alive_whose_peer_has_died(
    town: Town, autojump_clock: MockClock
) -> None:
    dying, other = await town.start_many(2)
    async with open_client(other) as client:
        async with open_client(dying) as first:
            await first.register("web", "10.0.0.1")
            await trio.sleep(1)
        dying.crash()
        for _ in range(20):
            assert (await client.beat("web", "10.0.0.1"))["code"] == 10200
            assert (await client.hosts("web"))["10.0.0.1"]["healthy"]
            await trio.sleep(5)


async def test_times_grow_from_one_peer_to_the_next(town: Town, autojump_clock: MockClock) -> None:
    """Clients in Python ignore lists until the time is later than that of their last server."""
    first, second = await town.start_many(2)
    async with open_client(first) as one, open_client(second) as other:
        times = list[int]()
        for number in range(1, 7):
            client, next_one = (one, other) if number % 2 else (other, one)
            await client.register("web", f"10.0.0.{number}")
            await trio.sleep(0.5)
            found = await next_one.read("v1/ns/instance/list", serviceName="web")
            assert len(found["hosts"]) == number
            times.append(found["lastRefTime"])
        assert times == sorted(set(times))


async def test_a_list_is_later_than_all_earlier_ones_of_any_peer(town, autojump_clock):
    """A peer that is cut off builds its stale list after the other has built the right one."""
    first, second = await town.start_many(2)
    async with open_client(first) as healthy, open_client(second) as cut_off:
        await healthy.register("web", "10.0.0.1")
        await trio.sleep(1)
        town.network.cut(("10.0.0.1",), ("10.0.0.2",))
        await healthy.register("web", "10.0.0.2")
        times = []
        for client in (healthy, cut_off, healthy, healthy, cut_off):
            await trio.sleep(1)
            times.append(
                (await client.read("v1/ns/instance/list", serviceName="web"))["lastRefTime"]
            )
        assert times == sorted(set(times))


@pytest.mark.long
@pytest.mark.parametrize("has_old_disk", [False, True])
async def test_a_cold_start_deletes_no_configuration(town, tmp_path, has_old_disk, autojump_clock):
    """Only the first peer's disk has it. Clients would replace their copy by an empty text."""
    place, digest = {"dataId": "a", "group": "g"}, md5(b"text", usedforsecurity=False).hexdigest()
    one = {"data_dir": tmp_path / "1", "join": ["10.0.0.2"]}
    two = {"data_dir": tmp_path / "2"} if has_old_disk else {}
    first, second = await town.start(1, **one), await town.start(2, **two)
    writer = await town.start(3)
    await until(lambda: alive(first) == alive(second) == 3, 60)
    writer.kv.put("other", "1")
    await trio.sleep(5)
    await second.leave()
    writer.kv.put("nacos/public/g/a", "text")
    await trio.sleep(5)
    await first.leave()
    await writer.leave()
    await trio.sleep(60)
    first, second = await town.start(1, **one), await town.start(2, **two)
    await second.joined()

    async with open_client(second) as http, serving(second) as connect:
        grpc = connect()
        await grpc.connect()

        async def listen(data_id, known):
            contexts = [{**place, "dataId": data_id, "md5": known}]
            fields = {"listen": True, "configListenContexts": contexts}
            return (await grpc.ask("ConfigBatchListenRequest", **fields)).body

        assert second.kv.get("nacos/public/g/a") is None
        for path in ("v1/cs/configs", "v2/cs/config", "v3/client/cs/config"):
            assert (await http.ask("GET", path, **place)).status == 503
        assert (await http.listen(f"Listening-Configs=a%02g%02{digest}%01")).status == 503
        assert (await grpc.ask("ConfigQueryRequest", **place)).body["errorCode"] == 500
        assert (await listen("a", digest))["errorCode"] == 500
        assert (await listen("optional", ""))["changedConfigs"] == []

        await until(lambda: not awaits_keys(second.kv.reasons), 90, 0.5)
        grpc = connect()
        await grpc.connect()
        assert (await listen("a", digest))["changedConfigs"] == []
        assert (await grpc.ask("ConfigQueryRequest", **place)).body["content"] == "text"
        absent = await grpc.ask("ConfigQueryRequest", dataId="optional", group="g")
        assert absent.body["errorCode"] == 300
