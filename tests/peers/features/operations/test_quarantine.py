"""A follower that fails on a record loses only that record; the rest of the peer goes on."""

import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
from real.needed import outside_ci
from samples.keys import key, ring
from trio.testing import MockClock
from virtual.planted import PlantedError
from virtual.whole_peers import ids, open_town, status, until

from gossamer.gossip import Event, Follower, PartChanged, Runner
from gossamer.peers import Peer
from gossamer.peers.runtime.encryption import write_key_file


class Watched:
    """A follower that records its events, and fails on registrations while `fails` is set."""

    def __init__(self, follower: Follower) -> None:
        self._follower = follower
        self.heard: list[Event] = []
        self.fails = False

    @property
    def deadline(self) -> float:
        return self._follower.deadline

    def tick(self, now: float) -> None:
        self._follower.tick(now)

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        for event in events:
            if self.fails and isinstance(event, PartChanged):
                raise PlantedError("planted")
            self.heard.append(event)
            self._follower.handle_all([event], now)

    def knows(self, *names: str) -> bool:
        """Whether it has received the registrations of all these instances."""
        changes = [each.changes for each in self.heard if isinstance(each, PartChanged)]
        keys = {key for each in changes for key, _ in each}
        return keys >= {f"i\norders\n{name}" for name in names}


@pytest.fixture
def followers(monkeypatch: pytest.MonkeyPatch) -> list[Watched]:
    """The followers of the peer that started last."""
    found: list[Watched] = []

    def run(gossip: Any, followers: Sequence[Follower], **settings: Any) -> Runner:
        found[:] = map(Watched, followers)
        return Runner(gossip, tuple(found), **settings)

    monkeypatch.setattr("gossamer.peers.runtime.peer._driver.Runner", run)
    return found


@pytest.mark.long
@pytest.mark.parametrize(
    "names",
    [pytest.param(["one"], marks=outside_ci), ["one", "two", "three"]],
    ids=["once", "for good"],
)
async def test_a_fault_in_any_follower_harms_no_other(
    names: list[str],
    followers: list[Watched],
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    autojump_clock: MockClock,
) -> None:
    """The peer goes on and all other followers get every event.

    The fault is counted, and logged once.
    """
    keys = tmp_path / "keys"
    write_key_file(keys, ring(key(1)))
    tried = 0
    while tried == 0 or tried <= len(followers):
        caplog.clear()
        async with open_town() as town:
            other = await town.start(1, key_file=keys)
            peer = await town.start(2, key_file=keys, data_dir=tmp_path / str(tried))
            faulty = followers.pop(tried)
            await _try(peer, other, faulty, followers, names)
        told = [each for each in caplog.records if getattr(each, "event", "") == "SetAside"]
        assert [each.levelno for each in told] == [logging.ERROR] * len(names)
        tried += 1
    assert tried > 5


async def _try(
    peer: Peer, other: Peer, faulty: Watched, sound: list[Watched], names: list[str]
) -> None:
    """Let a follower fail on the registration of each of `names`, then let it work again."""
    other.register("orders", port=1, id="before")
    await until(lambda: ids(peer, "orders") == ["before"], 5)
    faulty.fails = True
    for name in names:
        other.register("orders", port=2, id=name)
    await until(lambda: all(each.knows(*names) for each in sound), 5)

    assert "before" in ids(peer, "orders")
    assert status(other, "p2") == "alive"
    assert not any(map(faulty.knows, names))
    set_aside = peer.info().set_aside
    found = [(each.owner, each.key, each.reason) for each in set_aside]
    assert found == [("p1", f"i\norders\n{name}", "PlantedError: planted") for name in names]
    assert peer.statistics()["set_aside"] >= len(names)
    (failing,) = peer.condition().failing
    assert (failing.name, failing.running) == ("watched", True)

    faulty.fails = False
    for name in names:
        other.register("orders", port=3, id=name)
    await until(lambda: faulty.knows(*names), 5)
    assert ids(peer, "orders") == sorted(["before", *names])
