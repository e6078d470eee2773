"""What peers do for an instance that several processes serve, or that a keeper owns."""

import pytest
import trio

from gossamer import NoInstanceError
from gossamer.peers.model.keepers import WORKERS_QUERY, encode_workers, keeper_name
from gossamer.testing import memory_mesh

_SERVER = {"port": 8000, "address": "10.1.1.1"}
_ID = "orders-10.1.1.1-8000"


async def test_a_drain_before_the_join_leaves_other_owners_alone(autojump_clock):
    async with memory_mesh(1) as mesh:
        (first,) = mesh.peers
        first.register("orders", **_SERVER)
        await trio.sleep(1)
        second = await mesh.start()
        second.register("orders", status="STARTING", **_SERVER)
        with pytest.raises(NoInstanceError, match="has not joined"):
            second.choose("payments")
        await second.drain()
        await trio.sleep(5)
        assert [instance.owner for instance in first.lookup("orders")] == [first.name]


async def test_a_drain_spares_the_successor_that_registers_meanwhile(autojump_clock):
    async with memory_mesh(2) as mesh:
        old, new = mesh.peers
        old.register("orders", **_SERVER)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(old.drain)
            await trio.sleep(0.1)
            new.register("orders", **_SERVER)
        await trio.sleep(5)
        assert [instance.owner for instance in old.lookup("orders")] == [new.name]


@pytest.mark.parametrize("has_keeper", [True, False])
async def test_a_query_reaches_the_workers(has_keeper, autojump_clock):
    async def load(_query):
        return "low"

    async def name_workers(_query):
        return encode_workers(worker.name for worker in workers)

    async with memory_mesh(3) as mesh:
        caller, *workers = mesh.peers
        for peer in mesh.peers:
            peer.answer("load", load)
        owners = (
            [await mesh.start(name=keeper_name("web", "orders", b"abc"))] if has_keeper else workers
        )
        for owner in owners:
            owner.answer(WORKERS_QUERY, name_workers)
            owner.register("orders", **_SERVER)
        await mesh.agreed()
        result = await caller.query("load", service="orders")
        assert (set(result.answers), result.silent) == ({worker.name for worker in workers}, ())
