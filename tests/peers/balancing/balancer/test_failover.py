"""Balanced calls while an instance crashes, with whole peers in virtual time."""

import random

import pytest
import trio
from real.needed import sampled
from trio.testing import MockClock

from gossamer import Instance
from gossamer.balance import Balancer, PolicyName
from gossamer.testing import memory_mesh


@pytest.mark.long
@pytest.mark.parametrize("policy", sampled(["p2c", "peak-ewma", "ring"], in_ci=["p2c"]))
async def test_a_crashed_instance_costs_retries_for_a_second(
    policy: PolicyName, autojump_clock: MockClock
) -> None:
    """With one retry at another instance no request fails.

    After a second, no call goes to the crashed instance.
    """
    # With a lifeline, the instance may be gone before any call meets it.
    async with memory_mesh(5, protocol={"lifelines": False}) as mesh:
        for port in range(1, 5):
            mesh.peers[port].register("orders", port=port)
        await mesh.peers[0].wait_for("orders", 4)
        orders = Balancer(
            mesh.peers[0], "orders", policy=policy, clock=trio.current_time, rng=random.Random(1)
        )
        refused: list[float] = []
        crashed_at = 0.0

        async def fetch(instance: Instance) -> None:
            await trio.sleep(0.005)
            if instance.port == 4 and not mesh.peers[4].is_running:
                refused.append(trio.current_time())
                raise ConnectionRefusedError

        async def request(key: str) -> None:
            tried: list[Instance] = []
            while True:
                try:
                    async with orders.call(key=key, exclude=tried) as instance:
                        tried.append(instance)
                        return await fetch(instance)
                except ConnectionRefusedError:
                    assert orders.may_retry()
                    assert len(tried) == 1

        async with trio.open_nursery() as requests:
            for number in range(1000):
                if number == 300:
                    mesh.crash(4)
                    crashed_at = trio.current_time()
                requests.start_soon(request, str(number))
                await trio.sleep(0.01)
        assert refused
        assert max(refused) - crashed_at < 1.0
