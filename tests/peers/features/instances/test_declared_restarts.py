"""Who gets calls while a peer is down, by the signal that has stopped it."""

from signal import SIGINT, SIGTERM

import pytest
import trio
from real.processes import eventually, peers_in
from virtual.offers import open_interfaces
from virtual.whole_peers import open_town, until
from virtual.whole_regions import open_regions

from gossamer import ConfigError, PeerConfig
from gossamer.cli.gateways._pools import Pools
from gossamer.peers.model import ALL_REGIONS, Lookup, Registration
from gossamer.peers.runtime.peer import restart_grace

OWN_HOST, OTHER_HOST = "10.0.0.1", "10.0.0.2"
DECLARING = {"restart_grace": 30, "restart_signal": "SIGINT"}
IN_US = {"service": "orders", "region": "us"}


def register(peer, *ids, **fields):
    for instance_id in ids:
        port = 8000 + ord(instance_id)
        peer.register_or_replace(
            Registration(service="orders", id=instance_id, port=port, source="http", **fields)
        )


async def stop(peer, signal):
    async with restart_grace(peer, [signal]):
        pass
    await peer.leave()
    await trio.sleep(1)


@pytest.mark.long
@pytest.mark.parametrize(
    ("setting", "signal", "called"),
    [
        ("SIGINT", "SIGINT", {OWN_HOST, OTHER_HOST}),
        ("SIGTERM", "SIGTERM", {OWN_HOST, OTHER_HOST}),
        ("SIGINT", "SIGTERM", {OWN_HOST}),
        (None, "SIGINT", {OWN_HOST}),
    ],
)
async def test_only_the_restart_signal_keeps_calls(
    autojump_clock, tmp_path, setting, signal, called
):
    async with open_town() as town:
        a = await town.start(1)
        b = await town.start(2, data_dir=tmp_path, restart_grace=30, restart_signal=setting)
        await b.joined()
        register(a, "a")
        register(b, "b")
        await stop(b, signal)
        assert [instance.verified for instance in a.lookup("orders")] == [True, False]
        async with open_interfaces(a) as interfaces:
            await interfaces.assert_offer("orders", called)


@pytest.mark.processes
@pytest.mark.parametrize(("number", "handover"), [(SIGINT, "expected"), (SIGTERM, None)])
def test_the_command_tells_the_signals_apart(tmp_path, number, handover):
    flags = (
        "--restart-grace",
        "300",
        "--restart-signal",
        "SIGINT",
        "--data-dir",
        str(tmp_path / "b"),
    )
    with peers_in(tmp_path) as peers:
        a = peers.start("a")
        b = peers.start("b", "--join", a.gossip, *flags)
        b.register("orders", "o1")
        eventually(lambda: a.lookup("orders"), 30)
        b.signal(number)
        assert b.wait() == 0
        eventually(lambda: "b" in a.members("left"), 30)
        (instance,) = a.ask("GET", "/v1/services/orders")[1]["instances"]
        assert (instance["verified"], instance.get("handover")) == (False, handover)


@pytest.mark.long
@pytest.mark.parametrize(("signal", "called"), [("SIGINT", "abc"), ("SIGTERM", "b")])
async def test_other_regions_learn_of_it(autojump_clock, tmp_path, signal, called):
    async with open_regions(eu=1, us=1) as world:
        (caller,), (bridge,) = world["eu"], world["us"]
        peer = await world.start("us", data_dir=tmp_path, **DECLARING)
        register(bridge, "b")
        register(peer, "a", "c")
        await until(lambda: len(caller.lookup("orders", region="us")) == 3, 10)
        await stop(peer, signal)
        chosen = {caller.choose("orders", region="us", policy="round-robin").id for _ in range(6)}
        assert chosen == set(called)
        world.cut("us")
        await until(lambda: not any(each.verified for each in caller.lookup(**IN_US)), 25)
        assert [each.handover for each in caller.lookup(**IN_US)] == [None] * 3


@pytest.mark.long
async def test_a_gateway_keeps_the_order_of_its_pools(autojump_clock, tmp_path):
    def pools_at(peer):
        pools = Pools()
        for region, each in (None, pools), (ALL_REGIONS, pools.of(ALL_REGIONS)):
            listed = peer.lookup("orders", all=True, region=region)
            each.store_lookup(Lookup.from_json(listed.to_json()))
        queries = {}, {"all": True}, {"near": "west"}, {"region": ALL_REGIONS}
        return ["".join(each.id for each in pools.lookup("orders", **query)) for query in queries]

    async with open_regions(eu=1, us=1) as world:
        (abroad,), (bridge,) = world["eu"], world["us"]
        peer = await world.start("us", data_dir=tmp_path, **DECLARING)
        register(abroad, "a")
        register(peer, "b")
        register(bridge, "c", "e")
        register(peer, "d", zone="west")
        await trio.sleep(3)
        before = pools_at(bridge)
        await stop(peer, "SIGINT")
        assert [each.id for each in bridge.lookup("orders") if not each.verified] == ["b", "d"]
        assert pools_at(bridge) == before == ["bcde", "bcde", "dbce", "bcdea"]


@pytest.mark.parametrize("given", ["SIGINT", "sigint", "INT", " int "])
def test_a_signal_may_be_written_as_for_kill(given):
    assert PeerConfig(restart_signal=given).restart_signal == "SIGINT"


@pytest.mark.parametrize("given", ["SIGHUP", "", 2, True])
def test_another_signal_is_refused(given):
    with pytest.raises(ConfigError, match="restart_signal must be SIGINT or SIGTERM"):
        PeerConfig(restart_signal=given)


async def test_a_signal_without_a_grace_gets_a_warning(autojump_clock, caplog):
    async with open_town() as town:
        await stop(await town.start(1, restart_signal="SIGINT"), "SIGINT")
    assert "restart_signal has no effect without the setting restart_grace" in caplog.text
