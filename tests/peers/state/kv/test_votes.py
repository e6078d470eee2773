"""Generated fleets of plain peers and web servers: at most one side of a split decides.

The bounds that these histories respect are in docs/reference/kv-rules.md: the writers and the
newcomer wait until both sides have noticed the split, and no firewall rejects packets.
"""

from contextlib import suppress
from random import Random

import pytest
import trio
from virtual.seeds import trial_seeds
from virtual.web_servers import Server, open_server_town
from virtual.whole_peers import alive, run_seeded, until

from gossamer import Unavailable

pytestmark = pytest.mark.long

# In seconds: until every silent member is dead.
_SETTLED = 60


def ips(numbers):
    return [f"10.0.0.{number}" for number in numbers]


class Fleet:
    """Hosts with a plain peer or a web server each, from the oldest to the youngest."""

    def __init__(self, town, rng, disks):
        self.town, self.rng, self.disks = town, rng, disks
        self.hosts = {}
        self.with_disk = set()
        self.next_host = 1

    async def add(self, beside=None, *, is_server=False):
        number, self.next_host = self.next_host, self.next_host + 1
        join = () if beside is None else (f"10.0.0.{beside}:{self.hosts[beside][-1].address[1]}",)
        if is_server:
            server = Server(self.town, number, join, self.rng, f"shop{number}")
            self.hosts[number] = (await server.start(self.rng.randint(2, 4))).peers
        else:
            disk = self.disks / str(number) if self.rng.random() < 0.2 and self.disks else None
            # The alphabet is no order of age.
            name = f"{self.rng.choice('abc')}{number}"
            peer = await self.town.start(number, name=name, join=join, data_dir=disk)
            self.hosts[number] = [peer]
            self.with_disk |= {number} if disk else set()
        await trio.sleep(5)
        return number

    def kill(self, number):
        for peer in self.hosts.pop(number):
            peer.abort()

    def peers(self, numbers):
        return [peer for number in numbers for peer in self.hosts[number]]

    async def decides(self, numbers, key):
        """Whether a writer on one of these hosts can create the key."""
        with suppress(Unavailable):
            await self.rng.choice(self.peers(numbers)).kv.put(key, "1", cas=0)
            return True
        return False


async def split_a_fleet(seed, disks):
    rng = Random(seed)
    async with open_server_town(seed) as town:
        fleet = Fleet(town, rng, disks)
        for _ in range(rng.choice([2, 3, 4, 4, 5])):
            await fleet.add(min(fleet.hosts, default=None), is_server=rng.random() < 0.4)
        if rng.random() < 0.5:
            await fleet.add(1, is_server=rng.random() < 0.7)
            fleet.kill(rng.choice([*fleet.hosts]))
            await trio.sleep(_SETTLED)
            assert await fleet.decides(fleet.hosts, "after a kill")

        voters = rng.sample([*fleet.hosts], len(fleet.hosts))
        senior = min(voters, key=lambda number: (number not in fleet.with_disk, number))
        sides = voters[: len(voters) // 2], voters[len(voters) // 2 :]
        winner = max(sides, key=lambda side: (len(side), senior in side))
        expected = [side is winner for side in sides]
        joined = rng.choice(sides)
        other = sides[joined is sides[0]]
        town.network.cut(ips([*joined, fleet.next_host]), ips(other))
        await trio.sleep(_SETTLED)
        assert [await fleet.decides(side, "in a split") for side in sides] == expected

        joined.append(await fleet.add(joined[0], is_server=rng.random() < 0.4))
        await trio.sleep(_SETTLED)
        assert [await fleet.decides(side, "with a newcomer") for side in sides] == expected

        town.network.heal()
        peers = fleet.peers(fleet.hosts)
        await until(lambda: all(alive(peer) == len(peers) for peer in peers), 60, 0.5)
        await trio.sleep(10)
        assert [await fleet.decides(side, f"healed {side}") for side in sides] == [True, True]


@pytest.mark.parametrize("seed", trial_seeds(200, quick=4))
def test_exactly_one_side_decides(seed, tmp_path):
    run_seeded(seed, split_a_fleet, seed, tmp_path)


@pytest.mark.parametrize(("peers", "is_server_older"), [(3, False), (1, True)])
async def test_a_killed_web_server_blocks_nobody(peers, is_server_older, autojump_clock):
    async with open_server_town() as town:
        fleet = Fleet(town, Random(1), disks=None)
        kinds = [True, *[False] * peers] if is_server_older else [*[False] * peers, True]
        for is_server in kinds:
            await fleet.add(min(fleet.hosts, default=None), is_server=is_server)
        fleet.kill(kinds.index(True) + 1)
        await trio.sleep(_SETTLED)
        assert await fleet.decides(fleet.hosts, "key")


async def start_newcomers_in_a_minority(seed):
    async with open_server_town(seed) as town:
        fleet = Fleet(town, Random(seed), disks=None)
        for _ in range(5):
            await fleet.add(min(fleet.hosts, default=None))
        town.network.cut(ips([1, 2, 6, 7, 8]), ips([3, 4, 5]))
        await trio.sleep(_SETTLED)
        seeds = [f"{ip}:{fleet.hosts[1][0].address[1]}" for ip in ips([1, 2, 6, 7, 8])]

        async def start(number):
            fleet.hosts[number] = [await town.start(number, join=seeds)]

        async with trio.open_nursery() as nursery:
            for number in (6, 7, 8):
                nursery.start_soon(start, number)
        await trio.sleep(20)
        assert [n for n in sorted(fleet.hosts) if await fleet.decides([n], f"key {n}")] == [3, 4, 5]


@pytest.mark.parametrize("seed", trial_seeds(50, quick=10))
def test_newcomers_that_start_at_once_give_a_minority_no_quorum(seed):
    run_seeded(seed, start_newcomers_in_a_minority, seed)
