"""Restarts of whole peers with a data directory, on a network in memory."""

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio
from trio.testing import MockClock
from virtual.http_wire import open_peer_lab
from virtual.whole_peers import alive, ids, open_town, schedule_by_seed, status, until

from gossamer.gossip import Status
from gossamer.peers import BadInput, ConfigError, Peer, Unavailable
from gossamer.peers.model import Registration
from gossamer.peers.runtime.storage import open_file
from gossamer.peers.state.disk._local_metadata import departed

_ORDERS = "/v1/services/orders/instances"


@pytest.fixture(autouse=True)
def _scheduling(monkeypatch: pytest.MonkeyPatch) -> None:
    schedule_by_seed(monkeypatch, 1)


def _register(peer: Peer, id: str, source: str, ttl: float | None = None) -> None:
    wanted = Registration(service="orders", id=id, port=1, source=source, ttl=ttl)
    peer.register_or_replace(wanted)


async def test_registrations_return_at_once(autojump_clock: MockClock, tmp_path: Path) -> None:
    """Instances that were registered over HTTP return at once.

    The program's own ones return when it registers them again, with their overrides.
    """
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        _register(peer, "plain", "http")
        _register(peer, "leased", "http", ttl=3600)
        _register(peer, "short", "http", ttl=5)
        _register(peer, "own", "process")
        peer.set_status("orders", "own", "OUT_OF_SERVICE")
        peer.set_status("orders", "plain", "DOWN", reason="repair")
        peer.abort()
        await peer.left()
        await trio.sleep(10)

        again = await town.start(1, data_dir=tmp_path)

        assert ids(again, "orders") == ["leased"]
        plain = again.find("orders", "plain")
        assert plain.override is not None
        assert plain.override.reason == "repair"
        assert not [each for each in again.lookup("orders", all=True) if each.id == "short"]
        _register(again, "own", "process")
        assert again.find("orders", "own").status == "OUT_OF_SERVICE"


@pytest.mark.long
async def test_many_registrations_return_at_another_address(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The setting limits their number. Instances without an explicit address move with the peer."""
    count = 1100  # published in three batches
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        for number in range(count):
            _register(peer, f"i{number}", "http")
        stamps = {each.id: each.stamp for each in peer.lookup("orders")}
        await peer.leave()

        again = await town.start(1, ip="10.0.0.9", data_dir=tmp_path)
        found = again.lookup("orders")
        assert {each.id: each.stamp for each in found} == stamps
        assert {each.address for each in found} == {"10.0.0.9"}
        await again.leave()

        fewer = await town.start(1, data_dir=tmp_path, registry={"instances": count - 50})
        assert len(fewer.lookup("orders")) == count - 50


@pytest.mark.long
async def test_a_lease_goes_on_with_what_is_left(autojump_clock: MockClock, tmp_path: Path) -> None:
    """The lease also runs while the peer is down."""
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        _register(peer, "a", "http", ttl=1000)
        await peer.leave()
        await trio.sleep(600)
        again = await town.start(1, data_dir=tmp_path)
        assert ids(again, "orders") == ["a"]
        took = await until(lambda: not ids(again, "orders"), 1000)
        assert 300 < took < 450


async def test_an_answer_can_wait_for_the_disk(autojump_clock: MockClock, tmp_path: Path) -> None:
    """A change that is confirmed with `durable` is in the file.

    A peer without a data directory refuses it, and changes nothing.
    """
    async with open_town() as town:
        peer, other = await town.start(1, data_dir=tmp_path / "a"), await town.start(2)
        async with open_peer_lab(peer) as lab:
            reply = await lab.connect().ask("PUT", f"{_ORDERS}/a?durable=true", {"port": 1})
            assert reply.status == 201
            shutil.copytree(tmp_path / "a", tmp_path / "copy")
            file, kept = open_file(tmp_path / "copy")
            file.close()
            assert "i\norders\na" in kept.parts["p1"].records
        async with open_peer_lab(other) as lab:
            reply = await lab.connect().ask("PUT", f"{_ORDERS}/b?durable=true", {"port": 1})
            assert (reply.status, reply.json["field"]) == (409, "durable")
            assert "data_dir" in reply.error
            assert "b" not in ids(other, "orders")


async def test_an_answer_can_wait_for_other_peers(autojump_clock: MockClock) -> None:
    """If there are too few peers, the error says that the change was made nevertheless."""
    async with open_town() as town:
        first, _ = await town.start_many(2)
        async with open_peer_lab(first) as lab:
            wire = lab.connect()
            reply = await wire.ask("PUT", f"{_ORDERS}/a?replicas=2", {"port": 1})
            assert reply.status == 503
            assert "the change was applied" in reply.error
            assert ids(first, "orders") == ["a"]
            third = await town.start(3)
            await until(lambda: alive(first) == 3, 10)
            reply = await wire.ask("PUT", f"{_ORDERS}/b?replicas=2", {"port": 1})
            assert reply.status == 201
            assert "b" in ids(third, "orders")
            reply = await wire.ask("DELETE", f"{_ORDERS}/b?replicas=many")
            assert (reply.status, reply.json["field"]) == (400, "replicas")
            assert "b" in ids(first, "orders")


async def test_changes_can_be_secured_by_default(autojump_clock: MockClock, tmp_path: Path) -> None:
    """The setting is in the registry's table, and needs a data directory."""
    async with open_town() as town:
        with pytest.raises(ConfigError, match="data_dir"):
            await town.start(1, registry={"durable": True})
        peer = await town.start(1, registry={"durable": True}, data_dir=tmp_path)
        peer.register("orders", id="a", port=1)
        await peer.secure()
        with pytest.raises(BadInput, match="replicas"):
            await peer.secure(replicas=-1)


async def test_a_peer_that_has_ended_secures_nothing(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The caller gets an error at once, and the process can end."""
    async with open_town() as town:
        peer = await town.start(1, data_dir=tmp_path)
        _register(peer, "a", "http")
        peer.abort()
        await peer.left()
        with pytest.raises(Unavailable, match="has stopped"):
            await peer.secure(durable=True)


@pytest.mark.long
async def test_a_peer_whose_new_seed_was_a_member_lets_newcomers_in(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """The disk has the addresses of members that are gone, also after the view was written."""
    async with open_town() as town:
        first = await town.start(1, data_dir=tmp_path, join=())
        second = await town.start(2, join=("10.0.0.1:7940",))
        await until(lambda: alive(first) == 2, 5)
        second.abort()
        await trio.sleep(150)
        first.abort()
        await first.left()

        again = await town.start(1, data_dir=tmp_path, join=("10.0.0.2:7940",))
        newcomer = await town.start(3, join=("10.0.0.1:7940",))

        await until(lambda: alive(again) == alive(newcomer) == 2, 10)
        assert status(again, newcomer.name) == "alive"


@pytest.mark.long
async def test_a_departed_seed_beside_a_strange_one_does_not_lead_back(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """Both peers may be meant for the mesh of the strange seed, so the peer waits for it."""
    async with open_town() as town:
        first = await town.start(1, data_dir=tmp_path)
        second = await town.start(2)
        await until(lambda: alive(first) == 2, 5)
        second.abort()
        await trio.sleep(150)
        first.abort()
        await first.left()

        await town.start(1, data_dir=tmp_path, join=("10.0.0.2:7940", "10.0.0.9:7940"))
        newcomer = await town.start(3)
        await trio.sleep(60)

        assert "waits for its own seeds" in newcomer.lookup("orders").reasons[0].text


def test_the_disk_keeps_the_256_members_that_departed_last() -> None:
    """Hosts that come and go do not fill it."""
    gone = [
        SimpleNamespace(name="a", status=Status.LEFT, since=-n, address=("h", n), has_parted=n == 1)
        for n in range(1, 301)
    ]
    assert departed(gone) == {"h:1": b""} | {f"h:{n}": b"a" for n in range(2, 257)}
