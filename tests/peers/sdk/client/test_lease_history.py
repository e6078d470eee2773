"""An attached program's leases on a virtual clock, while its peer restarts, forgets and refuses."""

from random import Random
from unittest.mock import Mock

import pytest

from gossamer import NotFound, Unavailable
from gossamer.peers.sdk.client import _leases
from gossamer.peers.sdk.client._leases import Lease, Leases
from gossamer.peers.sdk.client._replica import Replica
from gossamer.testing import make_instance

TTLS = {"short": 6, "long": 30}
TICK = 0.25


class Link:
    """The connection and its peer, which notes when each instance was last renewed."""

    peer = "a"
    life = "first"
    is_guest = False
    is_refusing = False
    now = 1000

    def __init__(self):
        self.renewed_at = dict.fromkeys(TTLS, self.now)
        self.requests = 0

    def follow(self):
        pass

    def submit(self, request, _timeout):
        self.requests += 1
        return request

    def finish(self, request):
        if self.is_refusing:
            raise Unavailable("it is full")
        if "operations" in request.body:
            return [self._heartbeat(operation["id"]) for operation in request.body["operations"]]
        name = request.line.path.rpartition("/")[2]
        assert name not in self.renewed_at
        self.renewed_at[name] = self.now
        return make_instance(id=name, ttl=TTLS[name]), True

    def _heartbeat(self, name):
        if name not in self.renewed_at:
            return NotFound(name)
        assert self.now - self.renewed_at[name] >= TTLS[name] / 6
        self.renewed_at[name] = self.now
        return None


@pytest.mark.long
def test_leases_return_after_each_outage_with_one_warning_and_few_requests(monkeypatch):
    rng = Random(1)
    link = Link()
    replica = Replica()
    log = Mock()
    monkeypatch.setattr(_leases, "monotonic", lambda: link.now)
    monkeypatch.setattr(_leases, "log", log)
    monkeypatch.setattr(Leases, "_run", lambda _: None)
    leases = Leases(link, replica, 1)
    for name, ttl in TTLS.items():
        fields = {"service": "orders", "port": 80, "ttl": ttl}
        leases.keep(
            Lease(make_instance(id=name, ttl=ttl), fields, link.life), None, is_change=False
        )

    for step in range(60):
        was_refusing = link.is_refusing
        link.is_refusing = rng.random() < 0.4
        link.requests = 0
        log.reset_mock()
        event = rng.choice(["nothing", "forget", "restart"])
        if event != "nothing":
            link.renewed_at.clear()
        if event == "restart":
            link.life = str(step)
            assert leases.are_registered == was_refusing
        for _ in range(int(12 / TICK)):
            link.now += TICK
            leases._renew()

        assert leases.are_registered
        assert link.requests <= (24 if link.is_refusing else 12)
        assert log.warning.call_count == 2 * (link.is_refusing and not was_refusing)
        if not link.is_refusing:
            assert all(link.now - link.renewed_at[name] < ttl / 3 for name, ttl in TTLS.items())
            assert len(replica.own) == 2
        elif event == "restart":
            assert not replica.own
