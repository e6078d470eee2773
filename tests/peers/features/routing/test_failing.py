"""The mark `failing` in a mesh: who writes it, when it ends, and where operators see it."""

import logging

import pytest
import trio
from virtual.whole_peers import open_town, until, vanish

from gossamer import BadInput, Conflict
from gossamer.cli.commands.lookup import remark
from gossamer.peers.fronts.prometheus._services import expose_services


def marks(peer):
    return [(instance.id, instance.failing) for instance in peer.lookup("db")]


async def test_a_mark_ranks_an_instance_last_until_it_expires(autojump_clock, caplog):
    caplog.set_level(logging.INFO)
    async with open_town() as town:
        owner, caller = await town.start(1), await town.start(2)
        before = owner.register("db", id="a", port=80, ttl=600)
        owner.register("db", id="b", port=81)
        await trio.sleep(2)
        noted = owner.mark_failing("db", "a", "bad requests", requests="most")
        assert (noted.failing, remark(noted.to_json())) == (False, "bad requests")
        marked = owner.mark_failing("db", "a", "no database")
        assert (marked.status, marked.stamp) == ("UP", before.stamp)
        await trio.sleep(3)
        index = caller.index("db")
        owner.mark_failing("db", "a", "no database")
        await trio.sleep(4)
        assert caller.index("db") == index, "extending a mark must cost no gossip"
        assert marks(caller) == [("b", False), ("a", True)]
        assert remark(caller.find("db", "a").to_json()) == "failing: no database"
        metrics = (await expose_services(caller.services(), [])).decode()
        assert 'failing{namespace="",service="db",reason="no database"} 1\n' in metrics

        await trio.sleep(2)
        assert marks(caller) == [("a", False), ("b", False)]
        assert [event.text for event in caller.events(service="db")][-2:] == [
            "a of db is failing: no database",
            "a of db is no longer marked as failing",
        ]
    assert [line for line in caplog.messages if "failing" in line] == [
        "instance a of db is failing, so callers prefer others: no database",
        "instance a of db is no longer marked as failing",
    ]


@pytest.mark.long
async def test_only_the_owner_writes_a_mark_and_it_does_not_outlive_the_owner(autojump_clock):
    async with open_town() as town:
        owner, other, _ = [await town.start(number) for number in (1, 2, 3)]
        owner.register("db", id="a", port=80, ttl=600)
        await trio.sleep(2)
        with pytest.raises(Conflict, match=f"send this to the peer {owner.name}"):
            other.mark_failing("db", "a")
        for wrong in (
            {"expires": 0}, {"expires": 4000}, {"tentative": "yes"}, {"reason": 1}, {"requests": []}
        ):  # fmt: skip
            with pytest.raises(BadInput):
                owner.mark_failing("db", "a", **wrong)
        owner.mark_failing("db", "a", expires=3600)
        await until(lambda: other.find("db", "a").failing, 3)
        vanish(town.network, owner)
        await trio.sleep(30)
        assert marks(other) == [("a", False)]
        other.heartbeat("db", "a")
        await until(lambda: other.find("db", "a").owner == other.name, 10)
        assert marks(other) == [("a", False)]


async def test_a_mark_from_the_disk_is_cleared(autojump_clock, tmp_path):
    async with open_town() as town:
        owner = await town.start(1, data_dir=tmp_path)
        owner.register("db", id="a", port=80, permanent=True)
        owner.mark_failing("db", "a", expires=3600)
        await owner.secure(durable=True)
        owner.abort()
        await owner.left()
        restarted = await town.start(1, data_dir=tmp_path)
        await trio.sleep(1)
        assert marks(restarted) == [("a", False)]
