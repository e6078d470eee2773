"""A service that keeps its id and changes its address, with heartbeats that name only the id."""

from collections import Counter
from itertools import cycle

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.gossip import STAMP_LIMIT
from gossamer.peers.model import IdTaken, NotFound, Registration
from gossamer.peers.state.records import Stamps

OLD, NEW = "192.0.2.1", "192.0.2.2"
TTL, INTERVAL = 9, 3
# The peers that get a service's requests in turn.
ROUTES = ["a", "b", "c", "ab", "ba", "abc", "cab"]


class Service:
    """Registers again after `NotFound`: at the same peer, or at the next one of its route."""

    def __init__(self, mesh, address, first, route, *, is_sticky=True):
        self.mesh, self.address, self.is_sticky = mesh, address, is_sticky
        self.route, self.refusals = cycle(route + "c" * ("c" not in route)), Counter()
        self.preferred = route
        self.register(mesh[first])

    def register(self, peer):
        wanted = Registration(service="orders", id="x", address=self.address, port=80, ttl=TTL)
        instance, _ = peer.registry.register(wanted, self.mesh.now)
        assert instance.address == self.address
        self.mesh.spread()

    def next_peer(self):
        usable = [name for name in self.preferred if self.mesh[name].alive] or ["c"]
        return next(self.mesh[name] for name in self.route if name in usable)

    def beat(self):
        peer = self.next_peer()
        try:
            peer.registry.heartbeat("orders", "x", self.mesh.now)
        except IdTaken:
            self.refusals[409] += 1
        except NotFound:
            self.refusals[404] += 1
            self.register(peer if self.is_sticky else self.next_peer())


class SlowService(Service):
    """After `NotFound`, it registers in place of its next heartbeat."""

    is_refused = False

    def beat(self):
        peer = self.next_peer()
        if self.is_refused:
            self.is_refused = False
            self.register(peer)
            return
        try:
            peer.registry.heartbeat("orders", "x", self.mesh.now)
        except IdTaken:
            self.refusals[409] += 1
        except NotFound:
            self.refusals[404] += 1
            self.is_refused = True


def shown(mesh):
    instances = [peer.registry.find("orders", "x") for peer in mesh.peers.values() if peer.alive]
    return {instance and instance.address for instance in instances}


def run(mesh, seconds, *services):
    """Let services send heartbeats; return all addresses that were shown."""
    addresses = set()
    for _ in range(seconds // INTERVAL):
        for service in services:
            mesh.run(INTERVAL / len(services))
            addresses |= shown(mesh)
            service.beat()
    return addresses


def stop(mesh, name, *, gracefully=True):
    if gracefully:
        mesh[name].registry.prepare_leave(mesh.now)
        mesh[name].gossip.leave(mesh.now)
        mesh.spread()
    mesh.kill(name)


@pytest.fixture
def mesh():
    return InstantMesh("a", "b", "c")


@pytest.mark.parametrize("route", ["c", "ab"])
def test_the_old_address_does_not_return_when_the_new_owner_stops(mesh, route):
    Service(mesh, OLD, "a", "a")
    service = Service(mesh, NEW, "b", route)
    stop(mesh, "b")
    run(mesh, INTERVAL, service)
    assert run(mesh, 3 * TTL, service) == {NEW}
    assert service.refusals == {404: 1}


@pytest.mark.long
@pytest.mark.parametrize("is_sticky", [True, False])
@pytest.mark.parametrize("overlap", [0, 2 * TTL])
@pytest.mark.parametrize("route", ROUTES)
def test_the_old_address_is_gone_one_ttl_after_its_process(mesh, route, overlap, is_sticky):
    old = Service(mesh, OLD, "a", "a" if is_sticky else route, is_sticky=is_sticky)
    new = Service(mesh, NEW, "b", route, is_sticky=is_sticky)
    run(mesh, overlap, old, new)
    run(mesh, TTL, new)
    assert run(mesh, TTL, new) == {NEW}
    stop(mesh, "b", gracefully=is_sticky)
    assert OLD not in run(mesh, 2 * TTL, new)
    new.refusals.clear()
    assert run(mesh, TTL, new) == {NEW}
    assert not new.refusals


@pytest.mark.long
@pytest.mark.parametrize(("old_route", "new_route"), [("a", "b"), ("abc", "bca"), ("a", "c")])
def test_two_live_services_do_not_keep_registering(mesh, old_route, new_route):
    old, new = Service(mesh, OLD, "a", old_route), Service(mesh, NEW, "b", new_route)
    assert run(mesh, 8 * TTL, old, new) == {NEW}
    assert old.refusals[404] + new.refusals[404] == 1
    assert old.refusals[409]


@pytest.mark.long
def test_two_live_services_that_reply_late_do_not_keep_registering(mesh):
    old, new = SlowService(mesh, OLD, "a", "a"), SlowService(mesh, NEW, "b", "b")
    run(mesh, 3 * TTL, old, new)
    old.refusals.clear()
    new.refusals.clear()
    assert run(mesh, 3 * TTL, old, new) == {NEW}
    assert set(old.refusals) == {409}
    assert not new.refusals
    run(mesh, 2 * TTL, old)
    assert shown(mesh) == {OLD}


@pytest.mark.long
@pytest.mark.parametrize("end", ["service exits", "peer leaves", "peer crashes"])
def test_a_live_standby_takes_over(mesh, end):
    old, new = Service(mesh, OLD, "a", "a"), Service(mesh, NEW, "b", "b")
    run(mesh, 2 * TTL, old, new)
    if end != "service exits":
        stop(mesh, "b", gracefully=end == "peer leaves")
    run(mesh, INTERVAL if end == "peer leaves" else TTL + 2 * INTERVAL, old)
    assert run(mesh, 2 * TTL, old) == {OLD}
    old.refusals.clear()
    assert run(mesh, TTL, old) == {OLD}
    assert not old.refusals


@pytest.mark.parametrize("at", "abc")
def test_a_service_may_return_to_its_earlier_address(mesh, at):
    Service(mesh, OLD, "a", "a")
    Service(mesh, NEW, "b", "b")
    assert run(mesh, 2 * TTL, Service(mesh, OLD, at, "abc")) == {OLD}


@pytest.mark.long
def test_an_owner_learns_of_a_later_lease_that_expired_behind_a_partition(mesh):
    Service(mesh, OLD, "a", "a")
    mesh.cut("a", "bc")
    service = Service(mesh, NEW, "b", "a")
    run(mesh, 3 * TTL, service)
    mesh.cuts.clear()
    run(mesh, TTL, service)
    assert shown(mesh) == {NEW}


def test_an_old_process_stays_the_older_one_at_a_peer_that_does_not_know_it(mesh):
    mesh.cut("c", "ab")
    old, new = Service(mesh, OLD, "a", "a"), Service(mesh, NEW, "b", "b")
    old.register(mesh["c"])
    mesh.cuts.clear()
    mesh.run(INTERVAL)
    assert shown(mesh) == {OLD}
    new.beat()
    assert shown(mesh) == {NEW}


@pytest.mark.parametrize("route", ["ba", "bca"])
def test_a_registration_that_did_not_know_its_standby_must_be_repeated(mesh, route):
    mesh.cut("b", "ac")
    new = Service(mesh, NEW, "a", "a")
    Service(mesh, OLD, "b", "b")  # the last call of a process that is being replaced
    mesh.cuts.clear()
    run(mesh, INTERVAL, new)
    assert new.refusals == {404: 1}
    new.route, new.preferred = cycle(route), route
    run(mesh, TTL + INTERVAL, new)
    assert run(mesh, TTL, new) == {NEW}


def test_two_live_services_that_did_not_know_each_other_register_again_once(mesh):
    mesh.cut("b", "ac")
    old, new = Service(mesh, OLD, "a", "a"), Service(mesh, NEW, "b", "b")
    mesh.cuts.clear()
    mesh.run(INTERVAL)
    assert run(mesh, 3 * TTL, old, new) == {NEW}
    assert (old.refusals[404], new.refusals) == (1, {404: 1})


def test_a_standby_whose_peer_has_stopped_still_takes_over(mesh):
    old, new = Service(mesh, OLD, "a", "a"), Service(mesh, NEW, "b", "b")
    run(mesh, TTL, old, new)
    stop(mesh, "a")
    run(mesh, TTL, old, new)
    assert run(mesh, TTL, old, new) == {NEW}
    run(mesh, TTL + 2 * INTERVAL, old)
    assert shown(mesh) == {OLD}


@pytest.mark.parametrize("ttl", [None, TTL])
@pytest.mark.parametrize(
    ("at", "owner", "remaining"),
    [("a", None, NEW), ("b", None, None), ("c", None, None), ("b", "b", OLD), ("c", "a", NEW)],
)
def test_which_of_two_services_a_deregistration_ends(mesh, ttl, at, owner, remaining):
    for name, address in ("a", OLD), ("b", NEW):
        wanted = Registration(service="orders", id="x", address=address, port=80, ttl=ttl)
        mesh[name].registry.register(wanted, mesh.now)
        mesh.spread()
    mesh[at].registry.deregister("orders", "x", mesh.now, owner=owner)
    mesh.spread()
    assert shown(mesh) == {remaining}


@pytest.mark.parametrize("at", "ac")
def test_a_standby_that_lookups_hide_can_be_deregistered(mesh, at):
    old, new = Service(mesh, OLD, "a", "a"), Service(mesh, NEW, "b", "b")
    run(mesh, INTERVAL, old, new)
    mesh["b"].registry.deregister("orders", "x", mesh.now, owner="b")
    mesh.spread()
    assert shown(mesh) == {None}
    assert mesh[at].registry.deregister("orders", "x", mesh.now).address == OLD
    mesh.spread()
    assert mesh["a"].registry.instances_of("a") == 0


def test_a_standby_that_sends_its_heartbeats_elsewhere_does_not_renew_a_dead_address(mesh):
    old, new = Service(mesh, OLD, "a", "a"), Service(mesh, NEW, "b", "b")
    run(mesh, INTERVAL, old, new)
    old.route, old.preferred = cycle("bc"), "bc"
    run(mesh, TTL + INTERVAL, old)
    assert shown(mesh) == {OLD}


@pytest.mark.parametrize(("is_deregistered", "refusals"), [(True, {}), (False, {404: 1})])
def test_the_end_of_a_standby_costs_one_registration_at_most(mesh, is_deregistered, refusals):
    old, new = Service(mesh, OLD, "a", "a"), Service(mesh, NEW, "b", "b")
    run(mesh, INTERVAL, old, new)
    if is_deregistered:
        mesh["a"].registry.deregister("orders", "x", mesh.now)
    assert run(mesh, 3 * TTL, new) == {NEW}
    assert new.refusals == refusals


@pytest.mark.long
@pytest.mark.parametrize("standby_ends", ["its peer stops", "its lease expires"])
def test_a_service_stays_listed_if_its_peer_stops_soon_after_its_standby(standby_ends):
    for delay in range(0, 2 * TTL, INTERVAL):
        mesh = InstantMesh("a", "b", "c", "d")
        old, new = Service(mesh, OLD, "a", "a"), Service(mesh, NEW, "b", "b")
        run(mesh, INTERVAL, old, new)
        if standby_ends == "its peer stops":
            stop(mesh, "a")
        run(mesh, delay, new)
        mesh.run(2)
        stop(mesh, "b")
        assert run(mesh, 2 * TTL, new) == {NEW}, delay


@pytest.mark.long
@pytest.mark.parametrize("end", ["expires", "is deregistered", "loses its peer"])
def test_self_preservation_does_not_keep_an_address_that_is_known_to_be_old(end):
    mesh = InstantMesh(*"abcde")
    Service(mesh, OLD, "a", "a")
    new = Service(mesh, NEW, "b", "b")
    mesh.cut("ad", "bce")
    run(mesh, 3 * TTL, new)
    if end == "is deregistered":
        mesh["b"].registry.deregister("orders", "x", mesh.now, owner="b")
    elif end == "loses its peer":
        stop(mesh, "b")
    mesh.run(TTL + 1)
    assert mesh["c"].registry.find("orders", "x") is None


def test_a_takeover_refuses_heartbeats_for_one_interval(mesh):
    old, new = Service(mesh, OLD, "a", "a"), Service(mesh, NEW, "b", "b")
    run(mesh, INTERVAL, old, new)
    old.refusals.clear()
    run(mesh, 3 * TTL, old)
    assert shown(mesh) == {OLD}
    assert old.refusals[404] == 2


def test_a_takeover_finds_a_newer_service_whose_heartbeats_reach_the_standbys_peer(mesh):
    old, new = Service(mesh, OLD, "a", "a"), Service(mesh, NEW, "b", "a")
    old.beat()
    run(mesh, TTL + INTERVAL, old, new)
    run(mesh, INTERVAL, new)
    assert shown(mesh) == {NEW}


@pytest.mark.parametrize("at", "abc")
def test_a_standby_whose_lease_has_expired_stays_the_older_service(mesh, at):
    old, new = Service(mesh, OLD, "a", "a"), Service(mesh, NEW, "b", "b")
    run(mesh, INTERVAL, old, new)
    run(mesh, TTL - INTERVAL, new)
    mesh.run(INTERVAL)
    old.route, old.preferred = cycle(at), at
    old.beat()
    assert shown(mesh) == {OLD}
    new.route, new.preferred = cycle("c"), "c"
    new.beat()
    assert shown(mesh) == {NEW}


@pytest.mark.long
@pytest.mark.parametrize("at", "bc")
def test_an_address_that_was_left_after_the_time_was_set_back_is_no_standby(mesh, at):
    old = Service(mesh, OLD, "a", "a")
    mesh.run(1)
    edited = mesh["a"].registry.find("orders", "x").change(tags=["later"])
    mesh["a"].registry.register(edited, mesh.now)
    for peer in mesh.peers.values():
        peer.skew = -600
    for _ in range(5):
        mesh.run(INTERVAL)
        old.beat()
    new = Service(mesh, NEW, at, "a")
    new.beat()
    assert new.refusals == {404: 1}


def test_a_rival_with_the_highest_stamp_does_not_make_a_registration_invalid(mesh, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(Stamps, "next", lambda *_: STAMP_LIMIT)
        Service(mesh, OLD, "a", "a")
    Service(mesh, NEW, "b", "b")
    assert shown(mesh) == {NEW}


def test_a_standby_is_shown_once_its_address_was_registered_again(mesh):
    older = Service(mesh, OLD, "a", "a")
    mesh.run(1)
    Service(mesh, NEW, "b", "b")
    mesh.run(1)
    older.beat()
    assert shown(mesh) == {NEW}
    older.register(mesh["b"])
    stop(mesh, "b")
    assert shown(mesh) == {OLD}
    # The newer process may still run, so a heartbeat must not renew the record.
    with pytest.raises(NotFound):
        mesh["a"].registry.heartbeat("orders", "x", mesh.now)
    mesh.run(TTL + 1)
    assert shown(mesh) == {None}
