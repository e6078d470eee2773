"""What clients get from a peer that has not joined its mesh."""

from collections.abc import AsyncIterator

import pytest

pytest.importorskip("google.protobuf")

from trio.testing import MockClock
from vendors.xds_streams import CLUSTER, ROUTE, discovering, read
from virtual.whole_peers import Town, open_town

from gossamer.peers.fronts.xds._virtual_hosts import is_whole

pytestmark = pytest.mark.extras

SIDECAR = {"id": "shop", "metadata": {"sidecar": True}}


@pytest.fixture
async def town(autojump_clock: MockClock) -> AsyncIterator[Town]:
    async with open_town() as town:
        yield town


async def test_a_sidecar_has_routes_until_the_join(autojump_clock: MockClock, town: Town) -> None:
    async with discovering(await town.start(2)) as connect:
        stream = connect(delta=True)
        await stream.say(CLUSTER, node=SIDECAR)
        assert not (await stream.hear()).resources
        await stream.say(ROUTE, resource_names_subscribe=["gossamer"])
        (route,) = (await stream.hear()).resources
        assert not is_whole(route.version)
        (host,) = read(route.resource)["virtualHosts"]
        assert host["routes"][0]["directResponse"]["status"] == 503
        await stream.say(ROUTE, response_nonce=stream.nonces[ROUTE])
        assert await stream.is_quiet()
        await town.start(1)
        assert "has joined" in await stream.refusal(30)


@pytest.mark.parametrize(
    "fields",
    [{"node": {"id": "shop"}}, {"node": SIDECAR, "initial_resource_versions": {"a": "1"}}, None],
    ids=["another Envoy", "a sidecar that has clusters", "a silent client"],
)
async def test_others_are_refused(autojump_clock: MockClock, town: Town, fields) -> None:
    async with discovering(await town.start(2)) as connect:
        stream = connect(delta=True)
        if fields is not None:
            await stream.say(CLUSTER, **fields)
        assert (await stream.refusal(6)).startswith("503 This peer has not joined")
