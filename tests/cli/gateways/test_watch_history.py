"""A gateway's watch on a virtual clock, while its peers stop, restart and join."""

from dataclasses import replace
from random import Random
from types import SimpleNamespace

import pytest
import trio
from virtual.inline_threads import inline_threads

from gossamer.cli.common.failures import NegativeAnswer, NoPeer, UserError
from gossamer.cli.gateways import _service_watch
from gossamer.cli.gateways._pools import Pools
from gossamer.cli.gateways._service_watch import ServiceWatch
from gossamer.peers.inputs import routes
from gossamer.peers.model import Lookup, Reason, Traffic
from gossamer.testing import make_instance

__all__ = ["inline_threads"]
pytestmark = pytest.mark.long

NOT_JOINED = (Reason("not-joined", "it has not joined"),)


class FakePeer:
    """Plays a peer and its client; all its services have the same instances."""

    def __init__(self, name):
        self.server = self
        self.authority = name
        self.connections = set()
        self.requests = 0
        self.changed = trio.Event()
        self.update(ports=[1], reasons=(), error=None, rules=None)

    def update(self, **state):
        vars(self).update(state)
        self.changed.set()
        self.changed = trio.Event()

    def lookup(self, service):
        instances = [replace(make_instance(port=port), service=service) for port in self.ports]
        return Lookup(service, instances, reasons=self.reasons)

    def settings(self):
        return None

    def full_name(self, service):
        return service

    def ask(self, request):
        self.requests += 1
        assert self.requests < 2000
        if self.error:
            raise self.error(f"{self.authority} is down.")
        if request.path == routes.events().path:
            return {"since": "1", "events": []}
        document = self.lookup(request.path.rpartition("/")[2]).to_json()
        if request == routes.READY and self.reasons:
            raise NegativeAnswer("not ready", document)
        return document


class FakeFollower:
    def __init__(self, peer, _settings):
        self.peer = peer
        self.is_closed = False
        peer.connections.add(self)

    async def services(self, name, _region, receive):
        while not (self.is_closed or self.peer.error):
            receive(self.peer.lookup(name), self.peer.rules)
            await self.peer.changed.wait()
        self.close()
        return True

    async def key(self, _key, _receive):
        await trio.sleep_forever()

    def close(self):
        self.is_closed = True
        self.peer.connections.discard(self)
        self.peer.update()


@pytest.fixture(autouse=True)
def _fakes(monkeypatch, inline_threads):
    monkeypatch.setattr(_service_watch, "PeerClient", lambda peer: peer)
    monkeypatch.setattr(_service_watch, "Follower", FakeFollower)
    monkeypatch.setattr(_service_watch, "random", SimpleNamespace(uniform=max))


async def start(nursery, *peers, trusting=False, **options):
    log = []
    watch = ServiceWatch(peers, Pools(trusting=trusting), log.append, **options)
    await nursery.start(watch.serve)
    watch.need("orders")
    await trio.sleep(2.5)
    return watch, log


def ports(watch, service="orders"):
    return [instance.port for instance in watch.pools.lookup(service)]


@pytest.mark.parametrize("names", ["a", "abc"])
async def test_any_peer_that_runs_is_followed_and_an_outage_is_logged_once(names, autojump_clock):
    rng = Random(1)
    peers = [FakePeer(name) for name in names]
    async with trio.open_nursery() as nursery:
        watch, log = await start(nursery, *peers, is_patient=False)
        watch.need("payments")
        await trio.sleep(1)
        expected = [1]
        was_served = True
        for port in range(2, 40):
            changed = watch.changed
            for peer in peers:
                peer.update(ports=[port], error=rng.choice([None, NoPeer, UserError]), requests=0)
            await trio.sleep(5)
            is_served = any(peer.error is None for peer in peers)
            expected = [port] if is_served else expected
            assert ports(watch) == ports(watch, "payments") == expected
            assert changed.is_set() == is_served
            assert sum(len(peer.connections) for peer in peers) == is_served
            assert sum(peer.requests for peer in peers) <= 5
            if is_served != was_served:
                assert log.pop().endswith("responds." if is_served else "stay in use.")
            assert not log
            was_served = is_served
        peers[0].update(error=None)
        await trio.sleep(5)
        monitored = sum(len(peer.connections) for peer in peers)
        nursery.cancel_scope.cancel()
    assert (monitored, sum(len(peer.connections) for peer in peers)) == (1, 0)


async def test_after_each_restart_a_pool_is_kept_for_a_minute_or_until_it_returns(
    nursery, autojump_clock
):
    peer = FakePeer("a")
    watch, log = await start(nursery, peer)
    for downtime, does_return in [(3, True), (3, False), (0.1, False)]:
        peer.update(ports=[1])
        await trio.sleep(100)
        peer.update(error=NoPeer)
        await trio.sleep(downtime)
        log.clear()
        peer.update(error=None, ports=[])
        await trio.sleep(55)
        assert ports(watch) == [1]
        assert ["is kept" in line for line in log] == [False, True]
        if does_return:
            peer.update(ports=[2])
            await trio.sleep(1)
            peer.update(ports=[])
        await trio.sleep(1 if does_return else 8)
        assert ports(watch) == []
        assert not watch.pools.kept()
        assert not watch.pools.open


async def test_a_peer_that_has_not_joined_gives_way(nursery, autojump_clock):
    peers = [FakePeer(name) for name in "abc"]
    watch, log = await start(nursery, *peers)
    peers[2].update(ports=[3])
    for peer in peers[:2]:
        peer.update(ports=[2], reasons=NOT_JOINED)
    await trio.sleep(4)
    assert ports(watch) == [3]
    assert [len(peer.connections) for peer in peers] == [0, 0, 1]
    assert not any("responds" in line for line in log)


@pytest.mark.parametrize("trusting", [False, True])
async def test_only_allow_empty_follows_a_peer_before_its_join(trusting, nursery, autojump_clock):
    peer = FakePeer("a")
    peer.update(reasons=NOT_JOINED)
    _, log = await start(nursery, peer, trusting=trusting)
    assert len(peer.connections) == trusting
    assert ["see --allow-empty" in line for line in log] == [True] * (not trusting)


@pytest.mark.parametrize(("error", "is_patient"), [(UserError, True), (NoPeer, False)])
async def test_a_start_fails_after_it_has_tried_all_peers(error, is_patient, autojump_clock):
    peers = [FakePeer(name) for name in "ab"]
    for peer in peers:
        peer.update(error=error)
    with pytest.RaisesGroup(pytest.RaisesExc(error, match="b is down"), flatten_subgroups=True):
        async with trio.open_nursery() as nursery:
            await start(nursery, *peers, is_patient=is_patient)
            nursery.cancel_scope.cancel()


async def test_only_news_wake_the_gateway(nursery, autojump_clock):
    peer = FakePeer("a")
    watch, log = await start(nursery, peer)
    for state, is_news in [
        ({"rules": Traffic(failover=("us",))}, True),
        ({"reasons": (Reason("region-unknown", "no such region"),)}, False),
        ({"rules": Traffic()}, True),
        ({"rules": None}, False),
    ]:
        changed = watch.changed
        peer.update(**state)
        await trio.sleep(2)
        assert changed.is_set() == is_news
    assert ["no such region" in line for line in log] == [True]


@pytest.mark.parametrize("need", [ServiceWatch.need, ServiceWatch.need_value])
async def test_the_limit_refuses_only_new_names(need, nursery, monkeypatch, autojump_clock):
    """A template asks again for a name whose response has not arrived yet."""
    monkeypatch.setattr(_service_watch, "STREAMS", 2)
    watch, _ = await start(nursery, FakePeer("a"))
    for name in ("orders", "payments", "payments"):
        need(watch, name)
    for region_of_a_failover in ("*", None):
        watch.need("orders", region_of_a_failover)
    with pytest.raises(UserError, match="at most 2"):
        need(watch, "stock", "*")
