"""The address at which other regions call an instance, on each of its ways through a mesh."""

import pytest
import trio
from virtual.whole_peers import open_town, until
from virtual.whole_regions import open_regions

from gossamer.peers import BadInput, Instance
from gossamer.peers.fronts.consul.server._mapping import read_service
from gossamer.peers.runtime.sources.files import read_services
from gossamer.peers.runtime.sources.files._consul import ConsulFile
from gossamer.peers.runtime.sources.kubernetes._services import read_slice

OUTSIDE = "gateway.example:8443"


@pytest.mark.parametrize(
    ("given", "shown"),
    [(OUTSIDE, OUTSIDE), ("gateway.example.:80", "gateway.example:80"), ("[fd00::7]:80",) * 2],
)
async def test_other_peers_show_it_beside_the_own_address(autojump_clock, given, shown):
    async with open_town() as town:
        a, b = await town.start_many(2)
        a.register("orders", port=80, region_address=given)
        await until(lambda: b.lookup("orders"), 5)
        (found,) = b.lookup("orders")
    assert (found.netloc, found.region_address) == ("10.0.0.1:80", shown)
    assert Instance.from_json(found.to_json()).region_address == shown


@pytest.mark.parametrize("wrong", ["host", "host:0", "0.0.0.0:80", "http://host:80", "", 80])
async def test_a_wrong_one_is_refused(autojump_clock, wrong):
    async with open_town() as town:
        peer = await town.start(1)
        with pytest.raises(BadInput) as refused:
            peer.register("orders", port=80, region_address=wrong)
    assert refused.value.field == "region_address"


async def test_an_edit_keeps_it_unless_it_names_it(autojump_clock):
    async with open_town() as town:
        peer = await town.start(1)
        first = peer.register("orders", port=80, region_address=OUTSIDE)
        second, _ = peer.register_or_replace(first.change(weight=5))
        third, _ = peer.register_or_replace(second.change(region_address=None))
    assert (second.region_address, third.region_address) == (OUTSIDE, None)
    assert "region_address" not in third.to_json()


async def test_a_registration_that_differs_only_in_it_is_a_change(autojump_clock):
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", port=80, ttl=30)
        again = peer.register("orders", port=80, ttl=30, region_address=OUTSIDE)
    assert again.region_address == OUTSIDE


async def test_it_survives_a_restart(autojump_clock, tmp_path):
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        peer.register("db", port=5432, permanent=True, region_address=OUTSIDE)
        await peer.leave()
        peer = await town.start(1, data_dir=tmp_path)
        await until(lambda: peer.lookup("db"), 30)
        assert peer.lookup("db")[0].region_address == OUTSIDE


def test_a_service_file_has_it(tmp_path):
    file = tmp_path / "orders.toml"
    file.write_text(f'[[service]]\nname = "orders"\nport = 80\nregion_address = "{OUTSIDE}"\n')
    assert read_services(file)[0].region_address == OUTSIDE


@pytest.mark.long
async def test_other_regions_have_the_ip_address_of_its_host_name(autojump_clock):
    """The bridge follows the name as long as an instance has it."""
    async with open_regions(eu=1, us=2) as world:
        (eu,), (bridge, owner) = world["eu"], world["us"]

        def shows(*ips):
            return lambda: tuple(each.ip for each in eu.lookup("orders", region="us")) == ips

        world.network.name("gateway.example", "192.0.2.1")
        owner.register("orders", id="a", port=80, region_address=OUTSIDE)
        await until(shows("192.0.2.1"), 2)
        assert eu.lookup("orders", region="us")[0].netloc == OUTSIDE
        world.network.name("gateway.example", "192.0.2.2")
        await until(shows("192.0.2.2"), 35)
        owner.deregister("orders", "a")
        await until(shows(), 2)
        assert not list(bridge._registry.host_names)


@pytest.mark.parametrize(
    ("wan", "expected"),
    [
        ({"Address": "gateway.example", "Port": 8443}, OUTSIDE),
        ({"address": "fd00::7"}, "[fd00::7]:80"),
        ({"Address": "no address"}, None),
    ],
)
def test_consuls_wan_address_is_the_region_address(wan, expected):
    service = {"Name": "orders", "Port": 80, "TaggedAddresses": {"wan": wan}}
    assert read_service(service, "", "10.0.0.1").registration.region_address == expected
    ((table, _),) = ConsulFile({"service": service}).definitions("peer", {})
    assert table.get("region_address") == expected


def test_kubernetes_gives_it_in_labels():
    labels = {"service": "", "region-host": "gateway.example", "region-port": "8443"}
    labels = {f"gossamer/{name}": value for name, value in labels.items()}
    document = {
        "metadata": {"name": "orders", "namespace": "shop", "labels": labels},
        "ports": [{"port": 80}],
        "endpoints": [{"addresses": ["10.0.0.1"]}],
    }
    ((registration, *_),) = read_slice(document).offers("")
    assert registration.region_address == OUTSIDE


async def test_what_other_regions_can_call(autojump_clock):
    async with open_regions(eu=1, us=1, bridge_settings={"us": {"export": ["*-api"]}}) as world:
        (eu,), (us,) = world["eu"], world["us"]
        us.register("pay-api", namespace="staging", port=80)
        us.register("pay-api", id="a", port=80, metadata={"region_address": "192.0.2.1:443"})
        us.register("pay-api", id="b", port=81, metadata={"region_address": "Main Street"})
        us.register("pay-api", id="c", port=82, address="127.0.0.1")
        await until(lambda: len(eu.lookup("pay-api", region="us")) == 3, 5)
        routed = [instance for instance in eu.lookup("pay-api", region="us") if instance.routed]
        assert [instance.netloc for instance in routed] == ["192.0.2.1:443", "10.2.0.1:81"]
        assert not eu.lookup("staging/pay-api", region="us")


async def test_a_bridge_logs_a_service_whose_metadata_has_its_address(autojump_clock, caplog):
    caplog.set_level("INFO", "gossamer")
    async with open_regions() as world:
        bridge = await world.start("eu", is_bridge=True, export=["shop-*"])
        for port in (80, 81):
            bridge.register("shop-a", port=port, region_address=OUTSIDE)
            bridge.register("shop-b", port=port, metadata={"region_address": OUTSIDE})
            await trio.sleep(2)
    [moved] = [message for message in caplog.messages if "metadata region_address" in message]
    assert f"of shop-b at {OUTSIDE}" in moved
