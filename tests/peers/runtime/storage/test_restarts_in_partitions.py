"""A peer with a disk that restarts in a partition still shows the instances that it preserved."""

from pathlib import Path

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import Town, all_see, ids, open_town, schedule_by_seed, status, until

from gossamer.peers import Peer
from gossamer.peers.model import RegistryConfig

pytestmark = pytest.mark.long


@pytest.fixture(autouse=True)
def _scheduling(monkeypatch: pytest.MonkeyPatch) -> None:
    schedule_by_seed(monkeypatch, 1)


async def _partition(town: Town, disks: Path, here: list[int], there: list[int]) -> list[str]:
    """Give each peer `there` an instance, and cut these peers off; return the ids."""
    numbers, names = sorted(here + there), [f"i{each}" for each in there]
    peers = {each: await town.start(each, data_dir=disks / str(each)) for each in numbers}
    for each in there:
        peers[each].register("orders", id=f"i{each}", port=80)
    await until(lambda: all_see(peers.values(), "orders", *names), 10)
    await trio.sleep(5)
    town.network.cut(*([f"10.0.0.{each}" for each in side] for side in (here, there)))
    await until(lambda: all(status(peers[here[0]], f"p{each}") == "dead" for each in there), 90)
    return names


async def _restart(town: Town, disks: Path, *numbers: int, is_crash: bool = False) -> Peer:
    for number in numbers:
        peer = [each for each in town.peers if each.name == f"p{number}"][-1]
        if is_crash:
            peer.abort()
            await peer.left()
        else:
            await peer.leave()
    await trio.sleep(1)
    return [await town.start(each, data_dir=disks / str(each)) for each in numbers][-1]


async def _shows_for(seconds: float, peer: Peer, names: list[str]) -> None:
    for _ in range(int(seconds * 2)):
        assert ids(peer, "orders") == names
        await trio.sleep(0.5)


@pytest.mark.parametrize(
    ("here", "there", "restarting", "is_crash"),
    [
        pytest.param([2], [1], [2], True, id="its seed is behind the partition"),
        pytest.param([1], [2], [1], False, id="it has no seed"),
        pytest.param([1, 2], [3, 4, 5], [2], False, id="on the smaller side"),
        pytest.param([1, 2, 3, 4], [5, 6], [2], True, id="on the larger side"),
        pytest.param([1, 2], [3, 4], [1, 2], True, id="with its whole side"),
    ],
)
async def test_instances_outlast_restarts(
    autojump_clock: MockClock,
    tmp_path: Path,
    *,
    here: list[int],
    there: list[int],
    restarting: list[int],
    is_crash: bool,
) -> None:
    """The first restart comes before the disk's regular write, and the second one after it."""
    async with open_town() as town:
        names = await _partition(town, tmp_path, here, there)
        await trio.sleep(5)
        for seconds in (80, 45):
            peer = await _restart(town, tmp_path, *restarting, is_crash=is_crash)
            await _shows_for(seconds, peer, names)
        assert not any(each.verified for each in peer.lookup("orders"))
        town.network.heal()
        await until(lambda: sum(x.verified for x in peer.lookup("orders")) == len(names), 60)


async def test_instances_from_the_disk_end_when_their_time_is_over(
    autojump_clock: MockClock, tmp_path: Path
) -> None:
    """Nor does the next restart bring them back."""
    async with open_town() as town:
        await _partition(town, tmp_path, [1], [2])
        peer = await _restart(town, tmp_path, 1)
        await peer.joined()
        await trio.sleep(RegistryConfig().preserve_for - 1)
        assert ids(peer, "orders") == ["i2"]
        await trio.sleep(2)
        assert not ids(peer, "orders")
        assert not ids(await _restart(town, tmp_path, 1), "orders")


@pytest.mark.parametrize("restarts", [0, 1])
async def test_an_accepted_loss_stays_accepted(
    autojump_clock: MockClock, tmp_path: Path, restarts: int
) -> None:
    """The command also ends instances that the peer has only from its disk."""
    async with open_town() as town:
        await _partition(town, tmp_path, [1], [2])
        peer = await _restart(town, tmp_path, 1) if restarts else town.peers[0]
        await peer.joined()
        assert peer.accept_loss() == 1
        assert not peer.lookup("orders").degraded
        assert not ids(await _restart(town, tmp_path, 1), "orders")
