"""The numbers for a service's page."""

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock
from virtual.guarded_peer import OWNER, GuardedPeer, open_guarded_peer

pytestmark = [pytest.mark.long, pytest.mark.extras]
ALL = ["operate", "read:*/", "register:*", "register:*/*", "traffic:*", "traffic:*/*"]


@pytest.fixture
async def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[GuardedPeer]:
    scopes = {OWNER: [*ALL, "kv:read:", "kv:write:"], "red": ["read:red/"]}
    async with open_guarded_peer(scopes, tmp_path, monkeypatch) as guarded:
        yield guarded


async def get(site: GuardedPeer, target: str) -> Any:
    answer = await site.send("http", "GET", target)
    return json.loads(answer.data.partition(b"\r\n\r\n")[2])


async def test_the_numbers_follow_a_service(site: GuardedPeer, autojump_clock: MockClock) -> None:
    """By zone and over time; instances without a port count, and a kept answer is renewed."""
    site.peer.register("shop", id="a", port=1, zone="z1")
    site.peer.register("shop", id="b", port="none", zone="z2")
    assert (await get(site, "/v1/summary/shop"))["zones"][1]["statuses"] == {"UP": 1}
    await trio.sleep(20)
    site.peer.report("shop", "b", "DOWN")
    assert (await get(site, "/v1/summary/shop"))["zones"] == [
        {"zone": "z1", "statuses": {"UP": 1}, "unverified": 0},
        {"zone": "z2", "statuses": {"DOWN": 1}, "unverified": 0},
    ]
    points = (await get(site, "/v1/counts/shop"))["points"]
    assert [(each["up"], each["instances"]) for each in points[-2:]] == [(2, 2), (1, 2)]
    unknown = await get(site, "/v1/summary/SHOP")
    assert (unknown["zones"], unknown["meant"]) == ([], "shop")


async def test_a_token_reads_only_its_namespace(
    site: GuardedPeer, autojump_clock: MockClock
) -> None:
    """Also after another caller has filled the cache."""
    wanted = {"red%2Forders": 200, "orders?namespace=red": 200, "orders": 403}
    wanted |= {"blue%2Forders": 403, "blue%2Forders?namespace=red": 400}
    for route in ("summary", "counts"):
        for name, status in wanted.items():
            await site.send("http", "GET", f"/v1/{route}/{name}")
            answer = await site.send("http", "GET", f"/v1/{route}/{name}", "red")
            assert answer.status == status, (route, name)
    assert (await site.send("http", "GET", "/v1/interfaces", "red")).status == 200
    assert (await site.send("http", "GET", "/v1/interfaces", None)).status == 401
