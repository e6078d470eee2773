"""`lookup` and `choose` in programs that embed a peer, on trio and in threads."""

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import alive, open_town, until

from gossamer.peers import (
    BadInput,
    NoInstanceError,
    NotFound,
    Peer,
    PeerConfig,
    ThreadedPeer,
    run_in_thread,
)


def look(peer: Peer | ThreadedPeer) -> None:
    """Check that `lookup` and `choose` take the same filters."""
    peer.register("orders", port=1, tags=["v2"], metadata={"team": "a"}, zone="z1")
    peer.register("orders", port=2, tags=["v2", "canary"], metadata={"team": "a"}, zone="z2")
    peer.register("orders", port=3, tags=["v2"], zone="z2")

    def ports(*tags: str, **metadata: str) -> list[int]:
        found = peer.lookup("orders", tag=tags, metadata=metadata, near="z2")
        return [each.port for each in found]

    assert ports("v2") == [2, 3, 1]
    assert ports("v2", "!canary") == [3, 1]
    assert ports("v2", "!canary", team="a") == [1]
    assert ports(team="!a") == [3]

    assert peer.choose("orders", tag=["v2", "!canary"], near="z2").port == 3
    assert peer.choose("orders", tag="v2", metadata={"team": "a"}, zone="z1").port == 1
    assert {peer.choose("orders", near="z1").port for _ in range(20)} == {1}
    assert peer.choose("orders", near="z9").port in {1, 2, 3}
    peer.register("orders", port=4, status="DOWN", zone="z4")
    assert peer.choose("orders", near="z4").port != 4

    with pytest.raises(NoInstanceError, match="with tag 'v2' and tag '!v2' and team='b' can be"):
        peer.choose("orders", tag=["v2", "!v2"], metadata={"team": "b"})
    with pytest.raises(BadInput, match="tag '!' excludes nothing"):
        peer.lookup("orders", tag="!")
    with pytest.raises(BadInput, match="metadata must be pairs") as caught:
        peer.choose("nosuch", metadata="team=a")  # type: ignore[arg-type]
    assert caught.value.field == "metadata"


def mistype(peer: Peer | ThreadedPeer) -> None:
    """Check that each error about an unknown service suggests the right name."""
    for refused in (
        lambda: peer.find("ORDERS", "x"),
        lambda: peer.heartbeat("Orders", "x"),
        lambda: peer.choose("ORDERS"),
        lambda: peer.choose("or_ders", tag="v2"),
    ):
        with pytest.raises(NotFound, match=r"did you mean orders\?$"):
            refused()
    with pytest.raises(NoInstanceError, match="wait for one"):
        peer.choose("bills")


async def test_programs_on_trio_ask_with_conditions(autojump_clock: MockClock) -> None:
    """`lookup` and `choose` take wanted and excluded tags and metadata, and a preferred zone."""
    async with open_town() as town:
        look(await town.start(1))


async def test_programs_on_trio_hear_which_service_was_meant(autojump_clock: MockClock) -> None:
    """The error for ORDERS suggests `orders`.

    For a service without a similar name it says how to wait.
    """
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("orders", port=1)
        mistype(peer)


async def test_what_would_never_come_is_not_waited_for(autojump_clock: MockClock) -> None:
    """`wait_for` refuses an invalid service name or count instead of waiting for ever."""
    async with open_town() as town:
        peer = await town.start(1)
        for service, count in (("a/b/c", 1), (None, 1), ("orders", 1.5), ("orders", -1)):
            with pytest.raises(BadInput):
                await peer.wait_for(service, count)  # type: ignore[arg-type]


@pytest.mark.sockets
def test_programs_with_threads_ask_alike() -> None:
    """Filters and errors are the same, from any thread."""
    with run_in_thread(PeerConfig(name="a", bind="127.0.0.1:0")) as peer:
        look(peer)
        mistype(peer)


async def test_a_seed_with_two_names_is_told_once(autojump_clock: MockClock) -> None:
    """Two spellings of one address are one seed, so the reason lists it once."""
    async with open_town() as town:
        peer = await town.start(2, join=("10.0.0.1:7940", "[::ffff:10.0.0.1]:7940"))
        await trio.sleep(3)
        (reason,) = peer.lookup("orders").reasons
        assert reason.text.count("seed ") == 1


async def test_who_follows_an_unknown_service_hears_when_the_answer_is_doubtful(
    autojump_clock: MockClock,
) -> None:
    """A watch of an unknown service reports each change of `degraded`.

    An empty answer means nothing before the peer has joined, or while it is cut off.
    """
    async with open_town() as town:
        peer = await town.start(2)
        watch = peer.watch("payments")

        async def hear(*, degraded: bool) -> None:
            with trio.fail_after(60):
                while (found := await anext(watch)).degraded != degraded:
                    pass
            assert not found
            assert found.index == peer.index("payments")

        await hear(degraded=True)
        await town.start(1)
        await hear(degraded=False)
        await town.start(3)
        await until(lambda: alive(peer) == 3, 5)
        town.network.cut(["10.0.0.2"], ["10.0.0.1", "10.0.0.3"])
        await hear(degraded=True)
        town.network.heal()
        await hear(degraded=False)
