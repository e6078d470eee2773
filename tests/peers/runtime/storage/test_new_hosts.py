"""A peer with a known name and an empty data directory is a new host."""

from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import Town, open_town, status, until

from gossamer.peers import Peer
from gossamer.peers.model import Registration
from gossamer.peers.runtime.storage._database import NAME, companions

PLAIN = Registration(service="orders", id="plain", port=1, source="http")
LEASED = Registration(service="orders", id="leased", port=2, source="http", ttl=60)
CHECKED = Registration(
    service="orders", id="checked", port=3, source="http", checks=({"ttl": 600},)
)


async def lose_host(town: Town, directory: Path, *wanted: Registration) -> Peer:
    """Register at a second peer, and kill it; return the first one."""
    first, old = await town.start(1), await town.start(2, data_dir=directory)
    await old.joined()
    for each in wanted:
        old.register_or_replace(each)
    old.set_status("orders", "plain", "OUT_OF_SERVICE")
    old.kv.put("key", "value")
    await old.secure(durable=True, replicas=1)
    old.abort()
    await until(lambda: status(first, "p2") == "dead", 30)
    return first


@pytest.mark.long
@pytest.mark.parametrize("starts_alone_first", [False, True])
async def test_only_leases_keys_and_overrides_continue(
    autojump_clock: MockClock,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    starts_alone_first: bool,
) -> None:
    async with open_town() as town:
        first = await lose_host(town, tmp_path / "old", PLAIN, LEASED)
        if starts_alone_first:
            town.network.cut(["10.0.0.1"], ["10.0.0.9"])
            alone = await town.start(2, ip="10.0.0.9", data_dir=tmp_path / "new")
            await trio.sleep(1)
            await alone.leave()
            town.network.heal()
        new = await town.start(2, ip="10.0.0.9", data_dir=tmp_path / "new")
        await trio.sleep(5)
        for peer in (first, new):
            found = [(each.id, each.verified) for each in peer.lookup("orders", all=True)]
            assert found == [("leased", True)]
            assert peer.kv.keys() == ["key"]
        assert caplog.text.count("instance plain of orders was lost with the previous peer") == 1
        new.register_or_replace(PLAIN)
        assert new.find("orders", "plain").status == "OUT_OF_SERVICE"


async def test_a_lost_database_restores_no_instance_whose_checks_it_had(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The directory shows that this is the same host, so the other instances return."""
    async with open_town() as town:
        first = await lose_host(town, tmp_path, PLAIN, CHECKED)
        for path in companions(tmp_path / NAME):
            path.unlink(missing_ok=True)
        await town.start(2, data_dir=tmp_path)
        await trio.sleep(5)
        assert [each.id for each in first.lookup("orders", all=True)] == ["plain"]
