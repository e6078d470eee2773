"""Work for many instances is done in slices, and other tasks run in between."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio
from vendors.consul import open_client
from virtual.http_wire import Wire
from virtual.whole_peers import Town

from gossamer.peers import Peer
from gossamer.peers.model import ServiceSummary
from gossamer.peers.runtime.sources.files._reading import FileContent

MANY = 130


def fill(peer: Peer) -> None:
    for number in range(MANY):
        peer.register("orders", id=f"i{number}", port=number + 1)


@asynccontextmanager
async def sampling(read: Callable[[], int]) -> AsyncIterator[set[int]]:
    """Collect the values that another task sees during the block; the clock does not jump."""
    seen = set[int]()

    async def sample() -> None:
        while True:
            seen.add(read())
            await trio.lowlevel.checkpoint()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(sample)
        yield seen
        nursery.cancel_scope.cancel()


@pytest.mark.long
@pytest.mark.parametrize("interface", ["native", "consul"])
async def test_maintenance_answers_after_its_last_slice(
    interface: str, wire: Wire, peer: Peer
) -> None:
    fill(peer)
    async with open_client(peer) as client:
        for method, flag, up in (("PUT", "true", 0), ("DELETE", "false", MANY)):
            async with sampling(lambda: len(peer.lookup("orders"))) as seen:
                if interface == "native":
                    reply = await wire.ask(method, "/v1/maintenance", None if up else {})
                else:
                    reply = await client.put(f"agent/maintenance?enable={flag}")
                assert (reply.status, len(peer.lookup("orders"))) == (200, up)
            assert seen - {0, MANY}


async def test_cancelled_maintenance_does_not_stop_halfway(peer: Peer) -> None:
    fill(peer)
    with trio.CancelScope() as scope:
        scope.cancel()
        await peer.set_maintenance(True)
    assert not peer.lookup("orders")


@pytest.mark.long
async def test_a_cancelled_drain_ends_all_instances_in_slices(peer: Peer) -> None:
    fill(peer)
    async with (
        sampling(lambda: len(peer.lookup("orders"))) as up,
        sampling(lambda: len(peer.lookup("orders", all=True))) as known,
    ):
        with trio.CancelScope() as scope:
            scope.cancel()
            await peer.drain()
    assert not peer.knows("orders")
    assert up - {0, MANY}
    assert known - {0, MANY}


async def test_services_are_listed_in_slices(
    wire: Wire, peer: Peer, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = [f"s{number}" for number in range(6)]
    for name in names:
        peer.register(name, port=1)
    encoded: list[str] = []
    to_json = ServiceSummary.to_json

    def counting(summary: ServiceSummary) -> object:
        encoded.append(summary.name)
        return to_json(summary)

    monkeypatch.setattr(ServiceSummary, "to_json", counting)
    monkeypatch.setattr("gossamer.peers.fronts.native._read_routes._SERVICES", 2)
    async with sampling(lambda: len(encoded)) as seen:
        for _ in range(2):
            found = (await wire.get("/v1/services")).json
            assert [each["name"] for each in found["services"]] == names
    assert seen & {2, 4}
    assert encoded == names  # the second answer was cached


async def test_small_files_of_services_are_not_read_in_one_step(
    town: Town, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    parsed: list[Path] = []

    def parse(path: Path, *_: object, **__: object) -> FileContent:
        parsed.append(path)
        return FileContent(())

    monkeypatch.setattr("gossamer.peers.runtime.sources.files._directory.parse_file", parse)
    for number in range(5):
        (tmp_path / f"{number}.toml").touch()
    async with sampling(lambda: len(parsed)) as seen:
        await town.start(2, services_dir=tmp_path)
    assert seen - {0, 5}
