"""The expiry of a standby's lease never hides an instance whose service sends heartbeats."""

import pytest
from virtual.registries import Registries

from gossamer.peers import Registration
from gossamer.simulations import Mesh
from gossamer.simulations.mesh.disks import Disks

TTL = 10
SERVICE = {"service": "orders", "id": "one", "address": "10.1.0.1", "port": 80, "ttl": TTL}


class Site:
    """Four peers with disks; the first one only observes."""

    def __init__(self):
        self.mesh = Mesh(1, trace=False)
        self.registries = Registries(self.mesh, disks=Disks(lambda _: True))
        self.observer, *self.others = self.mesh.settle(4)

    def register(self, *peers, tags=()):
        wanted = Registration(**SERVICE, tags=tags)
        for peer in peers:
            self.registries.act(peer, lambda registry, now: registry.register(wanted, now))
            self.mesh.run_for(0.1)

    def heartbeat(self, peer):
        self.registries.act(peer, lambda registry, now: registry.heartbeat("orders", "one", now))

    def restart(self, peer):
        peer.restart(seeds=[self.observer.address])

    def is_listed(self):
        return self.registries.ids(self.observer, "orders") == {"one"}

    def stays_listed(self, seconds, heartbeats_at=None):
        for step in range(seconds * 20):
            if heartbeats_at and step % 20 == 0:
                self.heartbeat(heartbeats_at)
            self.mesh.run_for(0.05)
            if not self.is_listed():
                return False
        return True


@pytest.mark.parametrize("owner_returns", [True, False])
def test_standbys_expire_just_after_the_owner_left(owner_returns):
    site = Site()
    *standbys, owner = site.others
    site.register(owner, *standbys)
    assert site.stays_listed(TTL - 2, heartbeats_at=owner)
    owner.leave()
    assert site.stays_listed(1)
    if owner_returns:
        site.restart(owner)
    assert site.stays_listed(TTL - 3)
    site.mesh.run_for(4)
    assert not site.is_listed()


def test_a_restarted_owner_outlives_a_record_with_its_stamp():
    site = Site()
    first, loser, winner = site.others
    site.register(first)
    first.leave()
    site.mesh.run_for(0.5)
    # Both take the lease over, and restart before either can break the tie.
    for peer in (loser, winner):
        site.heartbeat(peer)
        peer.leave()
    assert site.stays_listed(1)
    site.restart(loser)
    site.restart(winner)
    assert site.stays_listed(2)
    assert site.stays_listed(TTL, heartbeats_at=winner)
    winner.leave()
    assert site.stays_listed(1)
    site.restart(winner)
    assert site.stays_listed(3)


def test_a_heartbeat_that_missed_the_owner_goes_to_its_standby():
    site = Site()
    forwarder, standby, owner = site.others
    site.register(standby, tags=["old"])
    site.register(owner)
    owner.leave()
    assert site.stays_listed(1)
    site.restart(owner)
    assert site.stays_listed(4)
    site.heartbeat(forwarder)
    owner.leave()
    assert site.stays_listed(4)
    site.restart(owner)  # its lease still counts from before the first restart
    assert site.stays_listed(TTL - 4)
    site.mesh.run_for(TTL / 2)
    assert not site.is_listed()


def test_a_standby_waits_for_the_owner_that_it_once_replaced():
    site = Site()
    twin, standby, owner = site.others
    site.register(owner)
    owner.leave()
    site.mesh.run_for(0.5)
    site.heartbeat(standby)
    site.restart(owner)
    site.mesh.run_for(0.5)
    site.register(owner, twin, tags=["new"])
    assert site.stays_listed(TTL - 2, heartbeats_at=owner)
    owner.leave()
    assert site.stays_listed(TTL - 2)
