"""The discovery of targets in other regions."""

from trio.testing import MockClock
from virtual.http_wire import serve_lab
from virtual.whole_peers import until
from virtual.whole_regions import open_regions

from gossamer.peers.fronts.prometheus import PrometheusMount
from gossamer.peers.system.http import HttpFront


async def test_targets_have_their_region_and_are_routed(autojump_clock: MockClock) -> None:
    async with open_regions(eu=1, us=1, bridge_settings={"us": {"routed": False}}) as world:
        (eu,), (us,) = world["eu"], world["us"]
        eu.register("orders", id="a", port=80)
        us.register("orders", id="a", port=80)
        us.register("mail", port=25, region_address="192.0.2.3:2525")
        await until(lambda: len(eu.services(region="us")) == 2, 5)
        async with serve_lab(HttpFront([PrometheusMount()]).server(eu)) as lab:
            wire = lab.connect()

            async def targets(query: str) -> list[tuple[str, str]]:
                found = (await wire.ask("GET", f"/v1/sd/prometheus?{query}")).json
                return sorted((e["labels"]["__meta_gossamer_region"], *e["targets"]) for e in found)

            own, other = ("eu", "10.1.0.1:80"), ("us", "192.0.2.3:2525")
            assert await targets("") == await targets("region=eu") == [own]
            assert await targets("region=us") == [other]
            assert await targets("region=*&all=true") == [own, other]
            assert await targets("region=*&service=orders") == [own]
            assert await targets("region=mars") == []
            assert (await wire.ask("GET", "/v1/sd/prometheus?region=a.b")).status == 400
