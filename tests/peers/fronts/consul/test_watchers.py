"""What the watchers of a large mesh cost, and how soon they learn of a change."""

from collections import Counter

import pytest
import trio
from real.needed import sampled

from gossamer.peers.fronts.consul.server._catalog_json import ListCache

pytestmark = pytest.mark.long

WATCHED = "catalog/services", "health/state/any"
SERVICES = 600


@pytest.fixture
def encodings(monkeypatch):
    """Return how often each kind of list was encoded."""
    counts, encode = Counter(), ListCache._encode

    def counting(self, question):
        listed = yield from encode(self, question)
        counts[question.kind] += 1
        return listed

    monkeypatch.setattr(ListCache, "_encode", counting)
    return counts


def register_services(peer, count=SERVICES):
    for number in range(count):
        peer.register(f"service-{number}", id=str(number), port=80)


async def watch(client, path, bodies):
    """Follow a list as Traefik does, with a short pause between two requests."""
    query = ""
    while True:
        reply = await client.get(path + query)
        bodies[path], query = reply.body, f"?index={reply.headers['x-consul-index']}"
        await trio.sleep(0.06)


async def test_watched_lists_keep_their_pace_and_lose_no_change(
    peer, client, encodings, autojump_clock
):
    register_services(peer)
    bodies = {}

    def all_show(tag):
        return all(f'"{tag}"'.encode() in bodies[path] for path in WATCHED)

    async with trio.open_nursery() as nursery:
        for path in WATCHED:
            nursery.start_soon(watch, client.another(), path, bodies)
        await trio.sleep(2)
        peer.register("web", id="web", port=80, tags=["first"])
        await trio.sleep(0.02)
        assert all_show("first"), "a change after a rest is not delayed"

        encodings.clear()
        for number in range(40):
            peer.register("web", id="web", port=80, tags=[f"v{number}"])
            await trio.sleep(0.05)
        assert 4 <= min(encodings.values()) <= max(encodings.values()) <= 10
        await trio.sleep(0.5)
        assert all_show("v39")
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("path", [*WATCHED, "health/service/web?index=1"])
async def test_other_requests_see_each_change_at_once(peer, client, path, autojump_clock):
    for tag in "first", "second":
        peer.register("web", id="web", port=80, tags=[tag])
        assert tag.encode() in (await client.get(path)).body


@pytest.mark.parametrize("services", sampled([1200, 5000], in_ci=[1200]))
async def test_a_third_pass_over_many_services_encodes_nothing(
    peer, client, encodings, services, autojump_clock
):
    register_services(peer, services)
    for _ in range(3):
        encodings.clear()
        for number in range(services):
            await client.get(f"health/service/service-{number}")
    assert not encodings
