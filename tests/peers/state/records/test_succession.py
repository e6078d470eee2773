"""The position of a peer among the members."""

import random

import pytest
import trio
from virtual.whole_peers import alive, open_town, until

from gossamer.peers.state.records._succession import position


def _members(ahead: int) -> list[bool]:
    return random.Random(ahead).sample([True, False], 5000, counts=[ahead, 5000 - ahead])


@pytest.mark.parametrize("ahead", [0, 1, 31])
def test_the_first_positions_are_exact(ahead: int) -> None:
    """The peers that will act know their turn, however large the mesh is."""
    assert position(_members(ahead), 5000) == ahead


@pytest.mark.parametrize("ahead", [32, 500, 2500, 5000])
def test_a_later_position_is_estimated_from_few_members(ahead: int) -> None:
    """Later peers stay behind the first ones, and do not all wait equally long."""
    members = iter(_members(ahead))
    assert max(32, ahead / 2) <= position(members, 5000) <= 2 * ahead
    assert sum(members) == ahead - 32


@pytest.mark.long
@pytest.mark.parametrize("heir", ["disk", "named", "job-0000000a"])
async def test_the_peer_that_will_last_takes_everything_over(heir, tmp_path, autojump_clock):
    """A data directory comes before a given name, and a short-lived peer will do."""
    candidates = ["disk", "named", "job-0000000a"]
    async with open_town() as town:
        owner = await town.start(1)
        peers = [
            await town.start(number, name=name, data_dir=tmp_path if name == "disk" else None)
            for number, name in enumerate(candidates[candidates.index(heir) :], 2)
        ]
        await until(lambda: all(alive(peer) == len(peers) + 1 for peer in peers), 5)
        for number in range(12):
            owner.register("db", id=f"db-{number}", address="10.7.0.5", port=80, permanent=True)
            owner.kv.put(f"key-{number}", "value")
        owner.deregister("db", "db-0")
        await owner.leave()
        await trio.sleep(12)

        assert [instance.owner for instance in peers[-1].lookup("db")] == [heir] * 11
        held = [len(peer._gossip.parts[peer.name].records) for peer in peers]
        assert held == [11 + 12 + 1] + [0] * (len(peers) - 1)
