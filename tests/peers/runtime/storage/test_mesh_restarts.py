"""Peers of a mesh restart while clients write: no change that was confirmed as durable is lost."""

import random
from pathlib import Path

import pytest
import trio
from campaigns.restarting import Work
from real.needed import outside_ci
from trio.testing import MockClock
from virtual.whole_peers import Town, alive, open_town, schedule_by_seed, until

_PEERS = 4
_CLIENTS = 4


async def _restart(town: Town, work: Work, place: Path, number: int) -> None:
    work.peers[number - 1] = await town.start(number, data_dir=place / str(number))


@pytest.mark.long
@pytest.mark.parametrize("at_once", [pytest.param(False, marks=outside_ci), True])
async def test_nothing_durable_is_lost_by_restarts(
    autojump_clock: MockClock, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, at_once: bool
) -> None:
    """The peers crash either one after the other, or all together."""
    schedule_by_seed(monkeypatch, 1)
    async with open_town() as town:
        numbers = range(1, _PEERS + 1)
        peers = [await town.start(each, data_dir=tmp_path / str(each)) for each in numbers]
        await until(lambda: all(alive(peer) == _PEERS for peer in peers), 30)
        work = Work(peers)
        async with trio.open_nursery() as nursery:
            for seed in range(_CLIENTS):
                nursery.start_soon(work.write, random.Random(seed))
            await trio.sleep(30)
            if at_once:
                for peer in peers:
                    peer.abort()
                await trio.sleep(5)
                for number in numbers:
                    await _restart(town, work, tmp_path, number)
            else:
                for number in numbers:
                    peers[number - 1].abort()
                    await trio.sleep(2)
                    await _restart(town, work, tmp_path, number)
                    await until(lambda: all(alive(peer) == _PEERS for peer in work.peers), 60)
            await trio.sleep(5)
            nursery.cancel_scope.cancel()
        assert len(work.instances) > 20
        assert len(work.keys) > 20
        await until(lambda: all(work.is_known(peer) for peer in work.peers), 60)
        roots = {peer.info().root for peer in work.peers}
        assert len(roots) == 1
