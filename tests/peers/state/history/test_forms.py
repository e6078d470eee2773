"""`peer.events` and `peer.watch_events`: on trio, in threads, on asyncio, and over HTTP."""

import asyncio

import pytest
from trio.testing import MockClock

from gossamer import BadInput, HistoryEvent, Peer, PeerConfig, run_in_thread
from gossamer.asyncio import open_peer
from gossamer.client import AsyncClient, Client
from gossamer.testing import memory_mesh

CONFIG = PeerConfig(name="a", bind="127.0.0.1:0", http="127.0.0.1:0")


def services(events: list[HistoryEvent]) -> list[str | None]:
    return [each.service for each in events]


async def test_a_watch_begins_with_what_was_and_leaves_nothing_out(
    autojump_clock: MockClock,
) -> None:
    """A watch returns each event once and in order. You can continue later from its `place`."""
    async with memory_mesh(1) as mesh:
        (peer,) = mesh.peers
        for number in range(3):
            peer.register(f"s{number}", port=1)
        with peer.watch_events(kind="instance", last=2) as watch:
            assert [(await anext(watch)).service for _ in range(2)] == ["s1", "s2"]
            assert watch.take() is None
            peer.deregister("s1", "s1-10.0.0.1-1")
            peer.register("s3", port=1)
            assert [(await anext(watch)).service for _ in range(2)] == ["s1", "s3"]
            place = watch.place
            peer.register("s4", port=1)
            assert services(peer.events(since=place)) == ["s4"]
            peer.register("s5", port=1)
            watch.skip()
            peer.register("s6", port=1)
            assert (await anext(watch)).service == "s6"
        assert [each async for each in watch] == []


async def test_wrong_filters_are_refused_by_name(autojump_clock: MockClock) -> None:
    """The call itself raises the error, before the first event."""
    async with memory_mesh(1) as mesh:
        (peer,) = mesh.peers
        for field, wrong in (("since", "x"), ("last", -1), ("kind", "weather"), ("service", 7)):
            with pytest.raises(BadInput, match=field):
                peer.watch_events(**{field: wrong})  # type: ignore[arg-type]


@pytest.mark.sockets
def test_threads_asyncio_and_clients_have_the_same() -> None:
    """Events are equal in every form. A client gets the events of the peer that answers."""
    with run_in_thread(CONFIG) as peer:
        peer.register("orders", port=80, id="one")
        with peer.watch_events(service="orders") as watch:
            event = next(watch)
            peer.register("orders", port=81, id="two")
            later = next(watch)
            assert [event, later] == peer.events(service="orders")
            assert watch.place == later.id
        assert peer.http_address is not None
        where = f"127.0.0.1:{peer.http_address[1]}"
        with Client(where) as client:
            (found,) = client.events(since=event.id, service="orders")
            assert (found.id, found.instance, found.text) == (later.id, "two", later.text)
            stream = client.watch_events(service="orders", where=lambda each: "81" in each.text)
            assert next(stream) == found
            stream.close()

        async def follow() -> None:
            async with AsyncClient(where) as client:
                assert [each.id for each in await client.events(service="orders", last=1)] == [
                    later.id
                ]
                async for each in client.watch_events(since="abc-1"):
                    assert (each.kind, each.why) == ("missed", "other-life")
                    break

        asyncio.run(follow())

    async def main() -> None:
        async with open_peer(CONFIG) as peer:
            peer.register("orders", port=80, id="one")
            with peer.watch_events(service="orders") as watch:
                assert [await anext(watch)] == peer.events(service="orders")

    asyncio.run(main())


@pytest.mark.sockets
def test_a_client_goes_on_at_the_next_peer_and_says_what_it_missed() -> None:
    """Each peer has a history of its own, so the client reports a gap where it changes peers."""
    with run_in_thread(CONFIG) as other:
        with run_in_thread(CONFIG) as first:
            addresses = [each.http_address for each in (first, other)]
            client = Client([f"127.0.0.1:{each[1]}" for each in addresses if each is not None])
            other.register("orders", port=2, id="two")
            first.register("orders", port=1, id="one")
            watch = client.watch_events(service="orders")
            assert next(watch).instance == "one"
        assert (next(watch).kind, next(watch).instance) == ("missed", "two")
        client.close()


async def test_what_a_peer_did_itself_is_told_at_once(autojump_clock: MockClock) -> None:
    """The event is in the history when the call returns."""
    async with memory_mesh(1) as mesh:
        peer: Peer = mesh.peers[0]
        peer.register("orders", port=1)
        assert services(peer.events(last=1)) == ["orders"]
        peer.kv.put("key", "value")
        assert peer.events(last=1)[0].key == "key"


@pytest.mark.long
async def test_large_instances_do_not_shorten_the_history(autojump_clock):
    async with memory_mesh(1) as mesh:
        [peer] = mesh.peers
        metadata = dict.fromkeys("abcdefghijklmnopqrstuvwxyz", "x" * 2000)
        for weight in range(200):
            peer.register("orders", port=1, weight=weight, metadata=metadata)
        assert len(peer.events(service="orders")) == 200
