"""Other regions over HTTP."""

import json
from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import pytest
import trio
from virtual.http_wire import serve_lab
from virtual.whole_peers import until
from virtual.whole_regions import open_regions

from gossamer.peers.model.regions import RegionInfo
from gossamer.peers.runtime.peer._fronts_and_sources import http_front

pytestmark = pytest.mark.long


@asynccontextmanager
async def two_regions(**settings):
    """Both have an instance `1` of `orders` and a key; the requests go to a peer of `eu`."""
    exports = {"us": {"export_keys": ["app/"]}}
    async with open_regions(eu=1, us=1, bridge_settings=exports) as world:
        eu, us = await world.start("eu", **settings), world["us"][0]
        for peer, port in (eu, 1), (us, 2):
            peer.register("orders", id="1", port=port)
            peer.kv.put("app/mode", str(port))
        us.register("secret", namespace="staging", port=3)
        await until(lambda: eu.kv.get("app/mode", region="us"), 10)
        await until(lambda: len(eu.services("*", region="us")) == 2, 10)
        async with serve_lab(http_front(eu).server(eu)) as lab:
            wire = lab.connect()
            yield SimpleNamespace(world=world, eu=eu, us=us, lab=lab, ask=wire.ask, get=wire.get)


def ports(found):
    return [each["port"] for each in found["instances"]]


async def test_each_region_has_an_answer_of_its_own_in_the_caches(autojump_clock):
    async with two_regions() as at:
        for _ in range(2):
            for region, wanted in ("", [1]), ("eu", [1]), ("US", [2]), ("*", [1, 2]):
                assert ports((await at.get(f"/v1/services/orders?region={region}")).json) == wanted
            for region, wanted in ("", [1]), ("us", [1, 1]), ("*", [2, 1]):
                found = (await at.get(f"/v1/services?namespace=*&region={region}")).json
                assert [each["instances"] for each in found["services"]] == wanted
            for region, wanted in ("", b"1"), ("eu", b"1"), ("us", b"2"), ("*", b"1"):
                assert (await at.get(f"/v1/kv/app/mode?region={region}")).body == wanted


async def test_a_key_that_is_too_large_to_cross_is_missing_for_this_reason(autojump_clock):
    async with two_regions() as at:
        at.us.kv.put("app/mode", bytes(70_000))
        await until(lambda: not at.eu.kv.get("app/mode", region="us"), 5)
        found = await at.get("/v1/kv/app/mode?region=us")
        assert (found.status, b"did not fit" in found.body) == (404, True)
        assert [each.code for each in at.us.regions()[0].reasons] == ["region-partial"]


async def test_a_list_of_keys_follows_the_other_region(autojump_clock):
    async with two_regions() as at:
        assert (await at.get("/v1/kv/app/?keys=1&region=us")).json == {"keys": ["app/mode"]}
        at.us.kv.put("app/new", "")
        await until(lambda: at.eu.kv.get("app/new", region="us"), 5)
        assert len((await at.get("/v1/kv/app/?keys=1&region=us")).json["keys"]) == 2
        assert (await at.get("/v1/kv/app/?keys=1")).json == {"keys": ["app/mode"]}


@pytest.mark.parametrize("path", ["/v1/services/orders", "/v1/services"])
async def test_a_long_poll_waits_for_its_region(autojump_clock, path):
    async with two_regions() as at:
        index = (await at.get(f"{path}?region=us")).headers["x-gossamer-index"]
        wire, began = at.lab.connect(), trio.current_time()
        await wire.send("GET", f"{path}?region=us&wait=30&index={index}")
        at.eu.register("orders", id="2", port=4)
        await trio.sleep(1)
        at.us.register("orders", id="2", port=5)
        assert int((await wire.reply()).headers["x-gossamer-index"]) > int(index)
        assert trio.current_time() < began + 2


async def test_a_stream_follows_the_failover_there_and_back(autojump_clock):
    async with two_regions() as at:
        at.eu.kv.put("gossamer/failover/orders", 'failover = "nearest"')
        wire = at.lab.connect()
        await wire.send("GET", "/v1/watch?service=orders&region=@failover")
        await wire.head()
        stop = partial(at.eu.deregister, "orders", "1")
        start = partial(at.eu.register, "orders", id="1", port=1)
        for change, wanted in (stop, [2]), (start, [1]):
            change()
            with trio.fail_after(120):
                while ports(await next_event(wire)) != wanted:
                    pass
            assert ports((await at.get("/v1/services/orders?region=@failover")).json) == wanted


async def next_event(wire):
    while b"data: " not in (piece := await wire.piece()):
        pass
    return json.loads(piece.partition(b"data: ")[2])


async def test_an_unknown_region_is_never_the_own_one(autojump_clock):
    async with two_regions() as at:
        for path in "/v1/services/orders", "/v1/kv/app/mode":
            found = await at.get(f"{path}?region=usa")
            assert (found.status, found.json["field"]) == (404, "region")
            assert "eu, us" in found.error
        listed = (await at.get("/v1/services?region=usa")).json
        assert (listed["services"], listed["reasons"][0]["code"]) == ([], "region-unknown")
        for query in "region=a.b", "region=us&history=1", "region=us&wait=1":
            assert (await at.get(f"/v1/kv/app/mode?{query}")).status == 400


async def test_a_change_for_another_region_is_refused(autojump_clock):
    async with two_regions() as at:
        for method, path, body in (
            ("PUT", "/v1/services/orders/instances/1", {"port": 9}),
            ("DELETE", "/v1/services/orders/instances/1", None),
            ("POST", "/v1/batch", {"operations": []}),
            ("PUT", "/v1/kv/app/mode", 9),
            ("DELETE", "/v1/kv/app/mode", None),
        ):
            for region in "us", "*":
                found = await at.ask(method, f"{path}?region={region}", body)
                assert (found.status, found.json["field"]) == (400, "region")
        assert (at.eu.lookup("orders")[0].port, at.eu.kv.get("app/mode").value) == (1, b"1")
        assert (await at.ask("PUT", "/v1/kv/app/mode?region=eu", 9)).status == 200


async def test_a_lost_region_shows_everywhere_until_it_is_given_up(autojump_clock):
    async with two_regions() as at:
        assert (await at.ask("POST", "/v1/regions/us/accept-loss")).status == 409
        assert not (await at.get("/v1/services?region=us")).json["degraded"]
        at.world.cut("us")
        await until(lambda: at.eu.regions()[1].status == "lost", 120)
        await trio.sleep(10)
        info = (await at.get("/v1/info")).json
        assert (info["region"], info["degraded"]) == ("eu", False)
        for found in info, (await at.get("/v1/regions")).json:
            assert [each["status"] for each in found["regions"]] == ["up", "lost"]
            assert found["regions"][1]["age"] >= 10
        assert (await at.get("/v1/services?region=us")).json["degraded"]
        assert (await at.get("/v1/kv/app/mode?region=us")).headers[
            "x-gossamer-reasons"
        ] == "region-lost"
        assert b'gossamer_region_up{region="us"} 0.0' in (await at.get("/metrics")).body
        assert (await at.ask("POST", "/v1/regions/us/accept-loss")).json == {"dropped": 2}
        assert (await at.get("/v1/services/orders?region=us")).status == 404


async def test_a_token_reads_of_other_regions_what_it_reads_here(
    autojump_clock, tmp_path, monkeypatch
):
    file, token = tmp_path / "tokens.toml", "t" * 32
    file.write_text(f'[one]\ntoken = "{token}"\nscopes = ["read", "read:test/", "kv:read:app/m"]')
    file.chmod(0o600)
    async with two_regions(http_token_file=file) as at:
        ask = partial(at.ask, Authorization=f"Bearer {token}")
        for path, status in (
            ("/v1/services/orders?", 200),
            ("/v1/services/secret?namespace=staging&", 403),
            ("/v1/watch?namespace=staging&", 403),
            ("/v1/kv/app/mode?", 200),
            ("/v1/kv/app/?recurse=1&", 403),
        ):
            assert (await ask("GET", f"{path}region=us")).status == status, path
        assert (await at.get("/v1/regions")).status == 401
        assert b"secret" not in (await ask("GET", "/v1/services?namespace=*&region=*")).body
        assert (await ask("POST", "/v1/regions/us/accept-loss")).status == 403
        names = "orders", "staging/secret", "key:app/mode", "key:db"
        monkeypatch.setattr(type(at.eu), "regions", lambda _: [RegionInfo("us", left_out=names)])
        for path in "/v1/regions", "/v1/info":
            (region,) = (await ask("GET", path)).json["regions"]
            assert region["left_out"] == ["orders", "key:app/mode"]


ONE = "/v1/services/orders/instances/1"


@pytest.mark.parametrize("query", ["", "?region=*", "?nearest=true"])
async def test_a_document_from_a_lookup_can_be_sent_back(autojump_clock, query):
    async with two_regions() as at:
        shown = (await at.get(f"/v1/services/orders{query}")).json["instances"][0]
        put = await at.ask("PUT", ONE, shown | {"weight": 5})
        assert (put.status, put.json.get("weight")) == (200, 5)
        operation = put.json | {"op": "register", "weight": 6}
        await at.ask("POST", "/v1/batch", {"operations": [operation]})
        assert at.eu.lookup("orders")[0].weight == 6


async def test_the_document_of_an_instance_in_another_region_is_refused(autojump_clock):
    async with two_regions() as at:
        shown = (await at.get("/v1/services/orders?region=us")).json["instances"][0]
        put = await at.ask("PUT", "/v1/services/orders/instances/2", shown | {"id": "2"})
        assert (put.status, put.json["field"]) == (400, "region")
        assert [each.id for each in at.eu.lookup("orders")] == ["1"]


async def test_a_document_from_an_unrelated_mesh_registers_its_instance(autojump_clock):
    async with two_regions() as at:
        shown = (await at.get(ONE)).json | {"id": "2", "region": "elsewhere"}
        put = await at.ask("PUT", "/v1/services/orders/instances/2", shown)
        assert (put.status, put.json.get("region")) == (201, "eu")


async def test_a_token_sees_only_the_failovers_of_its_namespaces(autojump_clock, tmp_path):
    file, token = tmp_path / "tokens.toml", "t" * 32
    file.write_text(f'[one]\ntoken = "{token}"\nscopes = ["read"]')
    file.chmod(0o600)
    async with two_regions(http_token_file=file) as at:
        at.eu.register("secret", namespace="staging", id="1", port=4)
        for service in ("orders", "staging/secret"):
            at.eu.kv.put(f"gossamer/failover/{service}", 'failover = "us"')
            at.eu.mark_failing(service, "1", expires=3600)
        await until(lambda: at.eu.regions()[1].failed_over == ("orders", "staging/secret"), 5)
        for path, shown in {
            "/v1/regions": b'"failed_over":["orders"]',
            "/v1/info": b'"failed_over":["orders"]',
            "/v1/overview": b"orders has failed over to region us",
            "/v1/services?namespace=*": b'"failing":{"orders":1}',
            "/metrics": b'gossamer_service_failed_over{namespace="",service="orders",to="us"} 1',
        }.items():
            body = (await at.ask("GET", path, Authorization=f"Bearer {token}")).body
            assert shown in body
            assert b"secret" not in body
