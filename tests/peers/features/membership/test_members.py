"""A peer's list of the members of its mesh."""

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import open_town, until, wall

from gossamer import __version__
from gossamer.peers import MemberInfo, Peer
from gossamer.peers.model import release_of


def shown(peer: Peer, name: str) -> MemberInfo:
    """Return a member as a peer lists it."""
    return next(member for member in peer.members() if member.name == name)


async def test_a_member_is_shown_with_its_age_and_version(autojump_clock: MockClock) -> None:
    """The list has each member's version, round-trip time and time of the last status change."""
    async with open_town() as town:
        first, second = await town.start_many(2)
        since = shown(first, "p2").since
        assert since == pytest.approx(wall(), abs=1)
        await until(lambda: shown(first, "p2").rtt is not None, 10)
        rtt = shown(first, "p2").rtt
        assert rtt is not None
        assert 0 < rtt < 0.1
        assert {each.version for each in first.members()} == {__version__}
        assert shown(second, "p2").since == pytest.approx(since, abs=1)

        second.abort()
        await until(lambda: shown(first, "p2").status == "dead", 30)
        assert shown(first, "p2").since == pytest.approx(wall(), abs=1)


@pytest.mark.long
async def test_members_that_know_the_same_have_one_digest(autojump_clock: MockClock) -> None:
    """Members with the same records have the same digest.

    During a partition, each side lists the last known root of the other.
    """
    async with open_town() as town:
        peers = await town.start_many(4)
        peers[0].register("orders", port=1)

        def roots(peer: Peer) -> list[str | None]:
            return [each.root for each in peer.members()]

        await until(lambda: all(set(roots(peer)) == {peer.info().root} for peer in peers), 30)

        town.network.cut(["10.0.0.1", "10.0.0.2"], ["10.0.0.3", "10.0.0.4"])
        await until(lambda: shown(peers[0], "p4").status == "dead", 60)
        await until(lambda: shown(peers[0], "p3").status == "dead", 60)
        await trio.sleep(10)
        own = peers[0].info().root
        one, two, *others = roots(peers[0])
        assert (one, two) == (own, own)
        assert own not in others


async def test_each_member_has_the_release_of_its_present_process(
    autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After an upgrade or a downgrade under the same name, the earlier release is gone."""
    async with open_town() as town:
        first, second = await town.start_many(2)
        assert shown(first, "p2").release == first.info().release == __version__
        for version, release in (("new", None), ("9.10.1", "9.10.1")):
            second.abort()
            await until(lambda: shown(first, "p2").status == "dead", 30)
            monkeypatch.setattr("gossamer.peers.runtime.peer._build.__version__", version)
            second = await town.start(2)
            await until(lambda: shown(first, "p2").status == "alive", 30)
            assert shown(first, "p2").to_json()["release"] == release


@pytest.mark.parametrize("version", [None, "", "new", "0.2.0\n", "0.2\x1b[2J"])
def test_only_a_version_number_is_a_release(version: str | None) -> None:
    """Other texts from the network mean nothing."""
    assert release_of(version) is None
