"""Clients of version 1, which send each request to any server of their list."""

import pytest
import trio
from trio.testing import MockClock
from vendors.nacos import open_client
from virtual.whole_peers import Town


@pytest.mark.long
async def test_beats_may_reach_another_peer_than_the_registration(
    town: Town, autojump_clock: MockClock
) -> None:
    first, second = await town.start_many(2)
    async with open_client(first) as one, open_client(second) as other:
        await one.register("web", "10.0.0.1")
        await trio.sleep(1)
        for _ in range(10):
            assert (await other.beat("web", "10.0.0.1"))["code"] == 10200
            await trio.sleep(5)
            for each in (one, other):
                assert (await each.hosts("web"))["10.0.0.1"]["healthy"]
        await trio.sleep(16)
        for each in (one, other):
            assert not (await each.hosts("web"))["10.0.0.1"]["healthy"]
        await other.beat("web", "10.0.0.1")
        await trio.sleep(1)
        for each in (one, other):
            assert (await each.hosts("web"))["10.0.0.1"]["healthy"]


@pytest.mark.long
async def test_beats_keep_an_instance_alive_whose_peer_has_died(
    town: Town, autojump_clock: MockClock
) -> None:
    dying, other = await town.start_many(2)
    async with open_client(other) as client:
        async with open_client(dying) as first:
            await first.register("web", "10.0.0.1")
            await trio.sleep(1)
        dying.crash()
        for _ in range(20):
            assert (await client.beat("web", "10.0.0.1"))["code"] == 10200
            assert (await client.hosts("web"))["10.0.0.1"]["healthy"]
            await trio.sleep(5)


async def test_times_grow_from_one_peer_to_the_next(town: Town, autojump_clock: MockClock) -> None:
    """Clients in Python ignore lists until the time is later than that of their last server."""
    first, second = await town.start_many(2)
    async with open_client(first) as one, open_client(second) as other:
        times = list[int]()
        for number in range(1, 7):
            client, next_one = (one, other) if number % 2 else (other, one)
            await client.register("web", f"10.0.0.{number}")
            await trio.sleep(0.5)
            found = await next_one.read("v1/ns/instance/list", serviceName="web")
            assert len(found["hosts"]) == number
            times.append(found["lastRefTime"])
        assert times == sorted(set(times))
