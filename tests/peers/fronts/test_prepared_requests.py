"""A repeated lookup gets the same response as one that the server has never seen."""

import json
import random
from contextlib import suppress
from itertools import count

import pytest
import trio
from real.needed import sampled
from virtual.guarded_peer import _without_sockets
from virtual.http_wire import serve_lab
from virtual.whole_peers import open_town, vanish

from gossamer import GossamerError
from gossamer.peers.runtime.peer import http_front
from gossamer.peers.runtime.peer._fronts_and_sources import FRONTS
from gossamer.peers.system.http._prepared import PreparedRequests

pytestmark = pytest.mark.long

SCOPES = [["read"], ["read:red/"], ["read", "read:red/"], ["kv:read:"]]
TARGETS = [
    ("http", "/v1/services/web"),
    ("http", "/v1/services/web?all=true"),
    ("http", "/v1/services/web?tag=v2"),
    ("http", "/v1/services/red%2Fweb"),
    ("http", "/v1/services/web?region=failover"),
    ("consul", "/v1/health/service/web?passing&cached"),
    ("consul", "/v1/health/service/web?ns=red"),
    ("consul", "/v1/catalog/service/web?tag=v2"),
    ("consul", "/v1/catalog/services"),
    ("consul", "/v1/agent/services"),
]


class Site:
    """Three peers, of which the first serves HTTP and Consul's API with tokens."""

    def __init__(self, town, rng, tokens):
        self.town, self.rng, self.tokens = town, rng, tokens
        self.http = {}
        self.write_tokens()

    def write_tokens(self):
        entries = [
            f'[{name}]\ntoken = "secret-of-the-token-{name}"\n'
            f"scopes = {json.dumps(self.rng.choice(SCOPES))}\n"
            for name in self.rng.sample(["ann", "bob", "eve"], 2)
        ]
        self.tokens.write_text("".join(entries))
        self.tokens.chmod(0o600)

    async def act(self, fronts):
        rng, peers = self.rng, self.town.peers
        peer, service = rng.choice(peers), rng.choice(["web", "web", "red/web"])
        name = f"i{rng.randrange(3)}"
        match rng.choice(["register"] * 4 + ["remove", "status", "wait", "tokens", "pause", "die"]):
            case "register":
                ttl, tags = rng.choice([None, 3]), rng.choice([[], ["v2"]])
                peer.register(service, id=name, port=rng.randint(80, 82), ttl=ttl, tags=tags)
            case "remove":
                peer.deregister(service, name)
            case "status":
                peer.set_status(service, name, "DOWN")
            case "wait":
                await trio.sleep(rng.choice([1, 4, 12]))
            case "tokens":
                self.write_tokens()
                for front in fronts:
                    front.reload()
            case "pause":
                self.town._mesh.pause(0)
            case "die" if peer is not peers[0] and rng.random() < 0.3:
                vanish(self.town.network, peer)


@pytest.mark.parametrize("seed", sampled(range(4), in_ci=[1]))
async def test_a_prepared_request_gets_the_response_of_a_new_one(
    seed, tmp_path, monkeypatch, autojump_clock
):
    hits, find = [], PreparedRequests.find
    monkeypatch.setattr(
        PreparedRequests, "find", lambda *given: hits.append(find(*given)) or hits[-1]
    )
    nonces, statuses = count(), set()
    async with open_town(seed) as town, trio.open_nursery() as nursery:
        site = Site(town, random.Random(seed), tmp_path / "tokens.toml")
        peer = await town.start(1, http_token_file=site.tokens)
        await town.start(2)
        await town.start(3)
        fronts = {name: FRONTS[name](peer) for name in ("http", "consul")}
        for name, front in fronts.items():
            _without_sockets(monkeypatch, site, name)
            await nursery.start(front.serve, peer, ("127.0.0.1", 1))
        async with serve_lab(site.http["http"]) as http, serve_lab(site.http["consul"]) as consul:
            labs = {"http": http, "consul": consul}
            for _ in range(40):
                with suppress(GossamerError):
                    await site.act(fronts.values())
                await trio.sleep(0.05)
                for api, target in TARGETS:
                    name = site.rng.choice(["ann", "bob", "eve"])
                    token, wire = f"Bearer secret-of-the-token-{name}", labs[api].connect()
                    repeated = await wire.get(target, Authorization=token)
                    # A header that no other request has, and too long to be kept.
                    nonce = f"{next(nonces)}".ljust(960, "x")
                    new = await wire.get(target, Authorization=token, X_Nonce=nonce)
                    await wire.stream.aclose()
                    del repeated.headers["date"], new.headers["date"]
                    assert repeated == new, (target, name)
                    statuses.add(new.status)
                town._mesh.resume(0)
            assert http.statistics()["requests"] == 40 * 5 * 2
        nursery.cancel_scope.cancel()
    assert statuses >= {200, 401, 403}
    assert sum(hit is not None for hit in hits) > 50


async def test_a_prepared_request_is_counted_as_a_lookup(autojump_clock):
    async with open_town() as town:
        peer = await town.start(1)
        peer.register("web", port=80)
        async with serve_lab(http_front(peer).server(peer)) as lab:
            wire, before = lab.connect(), peer._lookups
            for _ in range(5):
                assert (await wire.get("/v1/services/web")).status == 200
            assert peer._lookups - before == lab.statistics()["answers_2xx"] == 5
