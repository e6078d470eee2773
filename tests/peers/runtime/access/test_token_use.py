"""`info` shows which tokens are in use, and which callers a peer keeps refusing."""

import json
import time
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
import trio
from virtual.http_wire import serve_lab
from virtual.whole_peers import open_town

from gossamer.peers import PeerInfo
from gossamer.peers.runtime.peer._fronts_and_sources import FRONTS, http_front
from gossamer.peers.system.process import Refusals

NEW, OLD, READER = "new-0123456789abcdef", "old-0123456789abcdef", "reader-0123456789abcdef"
HEARTBEAT = "PUT /v1/services/orders/instances/a/heartbeat"


class Site:
    """A peer with a token file, and its fronts."""

    def __init__(self, file):
        self.file, self.peer, self.labs = file, None, {}

    def allow(self, *secrets, more=""):
        self.file.touch(0o600)
        self.file.write_text(
            f'[orders]\ntoken = {list(secrets)}\nscopes = ["all"]\n'
            f'[reader]\ntoken = "{READER}"\nscopes = ["read"]\n{more}'
        )
        if self.peer is not None:
            self.peer._security.access.reload()

    async def ask(self, line, token, front="http", **headers):
        if token is not None:
            headers["Authorization"] = f"Bearer {token}"
        return await self.labs[front].connect().ask(*line.split(), None, **headers)

    def info(self):
        return PeerInfo.from_json(json.loads(json.dumps(self.peer.info().to_json())))

    def used(self):
        return {name for name, at in self.info().tokens.items() if at is not None}


@pytest.fixture
async def site(tmp_path: Path, autojump_clock):
    site = Site(tmp_path / "tokens.toml")
    site.allow(NEW, OLD)
    async with open_town() as town, AsyncExitStack() as stack:
        site.peer = peer = await town.start(1, http_token_file=site.file)
        peer.register("orders", port=1, id="a")
        for name in ("http", "consul", "nacos", "probes"):
            built = http_front(peer) if name == "http" else FRONTS[name](peer)
            server = getattr(built, "http", built).server(peer)
            site.labs[name] = await stack.enter_async_context(serve_lab(server))
        yield site


@pytest.mark.long
@pytest.mark.parametrize(
    ("front", "line"),
    [
        ("http", "GET /v1/services/orders"),
        ("http", HEARTBEAT),
        ("http", "GET /eureka/apps"),
        ("consul", "GET /v1/catalog/services"),
        ("nacos", "GET /nacos/v1/ns/instance/list?serviceName=orders"),
    ],
)
async def test_each_request_is_a_use_of_its_own_secret(site, front, line):
    assert site.info().tokens == {"orders:1": None, "orders:2": None, "reader": None}
    await site.ask(line, OLD, front)
    assert site.used() == {"orders:2"}
    await trio.sleep(1)
    before = time.time()
    await site.ask(line, OLD, front)  # it may be answered from a cache
    assert site.peer.info().tokens["orders:2"] >= before


async def test_a_use_follows_its_secret_through_edits_of_the_file(site):
    await site.ask("GET /v1/services", OLD)
    site.allow(OLD, NEW, more='[anonymous]\nscopes = ["read"]')
    assert site.used() == {"orders:1"}
    await site.ask("GET /v1/services", None)
    assert site.used() == {"orders:1", "anonymous"}
    site.allow(NEW)
    assert site.info().tokens == {"orders": None, "reader": None}


async def test_open_streams_of_both_secrets_are_uses_now(site):
    async with trio.open_nursery() as nursery:
        for token in (NEW, OLD):
            wait = "GET /v1/kv/missing?wait=100"
            nursery.start_soon(site.ask, wait, token)
        await trio.sleep(5)
        before = time.time()
        await trio.sleep(2)
        tokens = site.peer.info().tokens
        assert min(tokens["orders:1"], tokens["orders:2"]) >= before
        nursery.cancel_scope.cancel()


@pytest.mark.long
async def test_the_metric_has_no_secret_and_is_not_at_the_open_port(site):
    text = (await site.ask("GET /metrics?peer_only=true", READER)).body.decode()
    prefix = "gossamer_token_last_use_timestamp_seconds"
    series = dict(line.split() for line in text.splitlines() if line.startswith(prefix))
    assert float(series.pop(f'{prefix}{{token="reader"}}')) == pytest.approx(time.time(), abs=60)
    assert series == {f'{prefix}{{token="orders:{place}"}}': "0.0" for place in (1, 2)}
    shown = text + (await site.ask("GET /v1/info", READER)).body.decode()
    assert not [secret for secret in (NEW, OLD, READER) if secret in shown]
    probes = await site.ask("GET /metrics", None, "probes")
    assert (probes.status, prefix in probes.body.decode()) == (200, False)


@pytest.mark.long
@pytest.mark.parametrize(
    ("line", "token", "words"),
    [
        (HEARTBEAT, "removed", ("heartbeat (401), 5 times", "does not know this token")),
        (HEARTBEAT, READER, ("(403)", "reader may not", "the scope register:orders.")),
        ("GET /v1/kv?keys", READER, ("HTTP GET /v1/kv (403)", "the scope kv:read: (all keys).")),
        ("POST /v1/follow", None, ("HTTP POST /v1/follow (401)", "This needs a token")),
    ],
)
async def test_the_fifth_denial_is_listed_with_its_cause(site, line, token, words):
    for _ in range(5):
        assert site.info().refused == ()
        await site.ask(line, token)
    (sentence,) = site.info().refused
    assert [word for word in words if word not in sentence] == []


async def test_a_dashboard_before_its_login_is_not_listed(site):
    for _ in range(6):
        reply = await site.ask("GET /v1/overview", None, **{"X-Requested-With": "gossamer"})
    assert (reply.status, site.info().refused) == (401, ())


def test_denials_end_after_a_quiet_minute():
    now = 0
    refusals = Refusals(wall=lambda: now)
    for now in range(0, 250, 50):  # noqa: B007 - the clock reads it
        refusals.note_denial("GET /", "401", "unknown", caller="10.0.0.1")
    now += 59
    assert len(refusals.recent()) == 1
    now += 1
    refusals.note_denial("GET /", "401", "unknown", caller="10.0.0.1")
    assert refusals.recent() == ()


@pytest.mark.parametrize("callers", [20, 1000])
def test_a_crowd_of_denied_callers_is_listed_briefly(callers):
    refusals = Refusals()
    for number in range(5 * callers):
        refusals.note_denial("GET /", "401", "unknown", caller=f"host-{number % callers}")
    assert len(refusals.recent()) == 8
