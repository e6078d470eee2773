"""Who gets calls while a peer is down, by the signal that has stopped it."""

import pytest
import trio
from virtual.offers import open_interfaces
from virtual.whole_peers import open_town

from gossamer import ConfigError, PeerConfig
from gossamer.peers.model import Registration
from gossamer.peers.runtime.peer import restart_grace

OWN_HOST, OTHER_HOST = "10.0.0.1", "10.0.0.2"


def register(peer, *ids):
    for instance_id in ids:
        port = 8000 + ord(instance_id)
        peer.register_or_replace(
            Registration(service="orders", id=instance_id, port=port, source="http")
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
