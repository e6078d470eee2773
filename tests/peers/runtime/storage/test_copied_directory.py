"""A data directory that was refused as a copy stays refused until an operator confirms it."""

import json
import shutil
from contextlib import suppress

import pytest
import trio
from virtual.backups import flush
from virtual.whole_peers import alive, open_town, until

from gossamer.peers import ConfigError, Conflict

pytestmark = pytest.mark.long


class Hosts:
    """A seed, and the peer `web` with a directory that has been copied to host 3."""

    def __init__(self, town, root):
        self.town, self.root = town, root

    async def start(self, number):
        return await self.town.start(number, name="web", data_dir=self.root / str(number))

    async def is_admitted(self, number):
        """Start `web` on a host, and stop it again."""
        peer = await self.start(number)
        try:
            with suppress(Conflict):
                await peer.settled()
                return True
            return False
        finally:
            await peer.leave()
            await trio.sleep(1)


@pytest.fixture
async def hosts(tmp_path):
    async with open_town() as town:
        hosts = Hosts(town, tmp_path)
        seed, hosts.original = await town.start(1), await hosts.start(2)
        await until(lambda: alive(seed) == 2, 30)
        await trio.sleep(5)
        await flush(hosts.original)
        shutil.copytree(tmp_path / "2", tmp_path / "3")
        yield hosts


@pytest.mark.parametrize("is_of_earlier_release", [False, True])
async def test_a_retry_does_not_take_over(autojump_clock, hosts, tmp_path, is_of_earlier_release):
    if is_of_earlier_release:
        state = json.loads((tmp_path / "3" / "peer.json").read_text())
        del state["address"]
        (tmp_path / "3" / "peer.json").write_text(json.dumps(state))
    clone = await hosts.start(3)
    with pytest.raises(Conflict):
        await clone.settled()
    await until(lambda: not clone.is_running, 10)
    await clone.left()
    await hosts.original.leave()
    await trio.sleep(1)

    with pytest.raises(ConfigError, match=f"refused as a copy.* delete {tmp_path}/3/refused"):
        await hosts.start(3)
    assert await hosts.is_admitted(2)
    (tmp_path / "3" / "refused").unlink()
    assert await hosts.is_admitted(3)


async def test_the_original_and_a_new_directory_may_retry(autojump_clock, hosts):
    await hosts.original.leave()
    await trio.sleep(1)
    clone = await hosts.start(3)
    await clone.settled()
    await trio.sleep(5)
    assert [await hosts.is_admitted(number) for number in (2, 4, 4)] == [False] * 3
    await clone.leave()
    assert [await hosts.is_admitted(number) for number in (2, 4)] == [True] * 2


async def test_an_original_of_an_earlier_release_may_retry(autojump_clock, hosts, tmp_path):
    await hosts.original.leave()
    await trio.sleep(1)
    state = json.loads((tmp_path / "2" / "peer.json").read_text())
    del state["address"]
    (tmp_path / "2" / "peer.json").write_text(json.dumps(state))
    rival = await hosts.start(4)
    await rival.settled()
    await trio.sleep(5)

    assert [await hosts.is_admitted(2) for _ in range(2)] == [False, False]
    await rival.leave()
    assert await hosts.is_admitted(2)


async def test_a_refusal_names_the_peer_of_the_directory(autojump_clock, hosts, tmp_path):
    assert not await hosts.is_admitted(3)
    with pytest.raises(ConfigError, match="peer 'web' ran elsewhere"):
        await hosts.town.start(3, name="new", data_dir=tmp_path / "3")
