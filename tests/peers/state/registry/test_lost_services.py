"""Which ends of instances make a service lost or an instance failed, at one peer."""

from itertools import permutations
from math import inf
from types import SimpleNamespace

import pytest
from virtual.scripted_core import ScriptedCore, ms

from gossamer.gossip import Reason, Status, encode
from gossamer.peers.model import LostService
from gossamer.peers.state.records import FORM, LOST_SERVICES
from gossamer.peers.state.registry.losses import FailedInstances, LostServices
from gossamer.peers.state.registry.losses._failed_instances import FAILED_FOR
from gossamer.peers.state.registry.losses._lost_services import REPORT_FOR, Ending

UPDATED = 5


def instance(owner="a", *, service="orders", id="one", verified=True, ttl=None):
    return SimpleNamespace(
        service=service, id=id, owner=owner, verified=verified, ttl=ttl, netloc=f"{id}:80",
        updated_at=ms(UPDATED) / 1000,
    )  # fmt: skip


def ending(why, at, *, order=None, service="orders", member="a"):
    return Ending(service, ms(at), why, member, ms(at if order is None else order))


class Peer:
    def __init__(self):
        self.core, self.listed = ScriptedCore(), set()
        self.lost = LostServices(self.core, self.listed.__contains__)

    def end(self, why, now, *, is_last=True, is_current=True, **fields):
        shown = instance(**fields)
        (self.listed.discard if is_last else self.listed.add)(shown.service)
        self.lost.ended(shown, why, now, is_current=is_current)

    def causes(self, now):
        return [loss.why for loss in self.lost.current(now)]

    def report(self, now):
        return self.lost.to_report(now, corrected_after=0)

    def receive_acceptance(self, service, at):
        self.lost.apply("b", f"{LOST_SERVICES}\n{service}", encode([FORM, ms(at)]), at)


@pytest.fixture
def peer():
    return Peer()


@pytest.mark.parametrize("why", ["failed", "lease-over", "peer-died"])
def test_a_service_is_lost_for_a_day_while_it_has_no_instance(peer, why):
    peer.end(why, 100, is_last=False)
    assert peer.causes(100) == []
    peer.end(why, 200)
    loss = LostService("orders", ms(200) / 1000, why, "a")
    assert peer.lost.current(199 + REPORT_FOR) == (loss,)
    assert peer.causes(201 + REPORT_FOR) == []
    peer.listed.add("orders")
    assert peer.causes(300) == []


@pytest.mark.parametrize(
    ("why", "fields", "order"),
    [
        ("failed", {}, 100),
        ("failed", {"owner": "me", "is_current": False, "verified": False}, 100),
        ("failed", {"is_current": False}, UPDATED),
        ("failed", {"verified": False}, UPDATED),
        ("peer-died", {}, UPDATED),
    ],
)
def test_only_an_end_that_was_seen_promptly_is_ordered_by_the_present(peer, why, fields, order):
    peer.end(why, 100, **fields)
    assert [row.order for row in peer.report(100)] == [ms(order)]


def test_an_inferred_end_follows_the_stated_ends_that_this_peer_saw_before(peer):
    peer.end("lease-over", 40, is_last=False)
    assert peer.lost.changed_at == inf
    peer.end("deregistered", 50, is_last=False)
    peer.end("peer-died", 100, verified=False)
    assert [(row.why, row.order) for row in peer.report(100)] == [("peer-died", ms(50) + 1)]


@pytest.mark.parametrize(
    ("delay", "verified", "causes"), [(29, True, []), (31, True, ["peer-died"]), (31, False, [])]
)
def test_an_adopted_deregistration_explains_an_end_that_this_peer_sees_soon_or_never_verified(
    peer, delay, verified, causes
):
    peer.lost.adopt(ending("deregistered", 100), 100)
    peer.lost.adopt(ending("deregistered", 101, order=100), 120)  # another view of the same end
    peer.end("peer-died", 100 + delay, verified=verified)
    assert peer.causes(200) == causes


@pytest.mark.parametrize(
    ("first", "fields", "delay", "causes"),
    [
        ("lease-over", {}, 59, ["lease-over"]),
        ("lease-over", {}, 61, []),
        ("deregistered", {}, 1, []),
        ("failed", {"is_current": False}, 1, ["failed"]),
        ("lease-over", {"is_current": False, "owner": "me"}, 1, ["lease-over"]),
        ("lease-over", {"is_current": False}, 1, []),
    ],
)
def test_the_last_deregistration_is_a_loss_within_a_minute_of_a_failure(
    peer, first, fields, delay, causes
):
    """A peer that catches up does not know when an inferred end happened."""
    peer.end(first, 100, is_last=False, **fields)
    peer.lost.listed(instance(id="two"), 100, is_new=False)
    peer.end("deregistered", 100, is_last=False)
    peer.end("deregistered", 100 + delay)
    assert peer.causes(200) == causes
    # Another peer has missed the failure, and saw the deregistration a second later.
    peer.lost.adopt(ending("deregistered", 101 + delay), 200)
    assert peer.causes(200) == causes
    assert all(loss.since == ms(100 + delay) for loss in peer.report(200))


@pytest.mark.parametrize("between", ["start", "acceptance"])
def test_a_new_instance_or_an_acceptance_settles_a_failure(peer, between):
    peer.end("failed", 100, is_last=False)
    if between == "start":
        peer.lost.listed(instance(id="two"), 101, is_new=True)
    else:
        peer.lost.accept("orders", 101)
    peer.end("deregistered", 102)
    assert peer.causes(102) == []


@pytest.mark.parametrize("returns_first", [False, True])
@pytest.mark.parametrize(
    ("why", "owner", "later_epochs", "stays_lost"),
    [
        ("peer-died", {"status": Status.DEAD}, 0, False),
        ("lease-over", {"status": Status.SUSPECT}, 0, False),
        ("peer-died", {"status": Status.DEAD}, 1, True),
        ("peer-died", {"status": Status.DEAD, "definite": True}, 0, True),
        ("lease-over", {"status": Status.ALIVE}, 0, True),
        ("failed", {"status": Status.SUSPECT}, 0, True),
    ],
)
def test_the_return_of_a_silent_process_takes_its_failure_back(
    peer, why, owner, later_epochs, stays_lost, returns_first
):
    member = peer.core.add("a", **owner)
    peer.end(why, 100, is_last=False)
    member.epoch += later_epochs
    if returns_first:
        peer.lost.heard_again(member, 101)
        assert peer.report(101) == []
    peer.end("deregistered", 102, owner="b")
    peer.lost.heard_again(member, 103)
    assert peer.causes(103) == ([why] if stays_lost else [])
    peer.lost.adopt(ending(why, 103, order=105), 104)  # another peer saw both ends a second later
    assert bool(peer.causes(104)) == (stays_lost or returns_first)


@pytest.mark.parametrize(
    ("why", "is_from_disk", "listings", "is_lost"),
    [
        ("lease-over", True, [(False, True)], False),
        ("peer-died", True, [(False, True)], True),
        ("lease-over", False, [(False, True)], True),
        ("lease-over", True, [(False, False)], True),
        ("lease-over", True, [(False, True), (True, False)], True),
    ],
)
def test_an_instance_that_only_the_disk_had_may_have_been_deregistered(
    peer, why, is_from_disk, listings, is_lost
):
    peer.core.reasons = (Reason("from-disk", ""),) if is_from_disk else ()
    for verified, is_new in listings:
        peer.lost.listed(instance(verified=verified), 10, is_new=is_new)
    peer.end(why, 100, verified=False)
    assert bool(peer.causes(100)) == is_lost
    peer.end("failed", 200)
    assert peer.causes(200) == ["failed"]


@pytest.mark.parametrize(
    "ascending",
    [
        [ending("failed", 9, order=1), ending("deregistered", 5), ending("peer-died", 6)],
        [ending("peer-died", 7, order=5), ending("deregistered", 6, order=5), ending("failed", 5)],
        [ending("peer-left", 5), ending("peer-died", 6, order=5), ending("peer-left", 6, order=5)],
    ],
)
def test_the_highest_ending_wins_in_any_order_of_arrival(ascending):
    for arrivals in permutations(ascending):
        peer = Peer()
        for row in arrivals:
            peer.lost.adopt(row, 10)
        assert peer.report(10) == ascending[-1:]


def test_a_decision_is_reported_only_after_it_has_refuted_a_loss(peer):
    decision = ending("deregistered", 100)
    peer.lost.adopt(decision, 100)
    assert (peer.lost.changed_at, peer.report(100)) == (inf, [])
    peer.lost.adopt(ending("peer-died", 110, order=UPDATED), 110)
    peer.lost.adopt(decision, 120)
    assert peer.lost.changed_at == 110
    assert peer.lost.to_report(130, corrected_after=109) == [decision]
    assert peer.lost.to_report(130, corrected_after=111) == []


def test_each_change_of_the_report_is_noted_with_its_first_time(peer):
    def changed_at():
        time = peer.lost.changed_at
        peer.report(1000)
        return time

    peer.lost.listed(instance(), 90, is_new=True)
    peer.end("deregistered", 95)
    assert changed_at() == inf
    peer.end("failed", 100)
    peer.end("failed", 101, service="billing")
    assert changed_at() == 100
    peer.core.reasons = (Reason("from-disk", ""),)
    peer.lost.listed(instance(verified=False), 110, is_new=True)
    assert changed_at() == 110
    peer.end("lease-over", 120, verified=False)  # the earlier loss shows again
    assert changed_at() == 120
    peer.lost.adopt(ending("deregistered", 130), 130)
    assert changed_at() == 130


@pytest.mark.parametrize(
    ("service", "at", "left"),
    [("orders", 91, ["billing"]), ("", 91, []), ("", 89, ["billing", "orders"])],
)
def test_an_acceptance_covers_the_losses_until_ten_seconds_after_it(peer, service, at, left):
    peer.end("failed", 100)
    peer.end("failed", 100, service="billing")
    rows = peer.report(100)
    peer.receive_acceptance(service, at)
    peer.lost.apply("b", f"{LOST_SERVICES}\n{service}", None, 101)
    for row in rows:
        peer.lost.adopt(row, 102)
    assert [loss.service for loss in peer.lost.current(102)] == left


def test_an_acceptance_refutes_each_view_of_the_loss_at_other_peers(peer):
    peer.lost.accept("orders", 200)
    peer.lost.adopt(ending("peer-died", 100, order=UPDATED), 201)
    peer.lost.adopt(ending("failed", 300, order=99), 301)
    [acceptance] = peer.report(301)
    assert acceptance == ending("accepted", 100)


def test_an_acceptance_covers_a_loss_of_the_same_millisecond_and_changes_no_decision(peer):
    peer.lost.accept("orders", 100)
    peer.lost.adopt(ending("failed", 100, order=50), 101)
    assert peer.causes(101) == []
    decision = ending("deregistered", 99, order=200)
    peer.lost.adopt(decision, 102)
    peer.lost.adopt(ending("failed", 102, order=60), 102)
    assert peer.report(102) == [decision]


def test_an_older_acceptance_that_arrives_late_does_not_undo_a_newer_one(peer):
    peer.receive_acceptance("orders", 200)
    peer.receive_acceptance("orders", 50)
    peer.lost.adopt(ending("failed", 100), 210)
    assert peer.causes(210) == []


@pytest.mark.parametrize(
    ("why", "verified", "now", "is_lost"),
    [
        ("peer-died", False, 109, False),
        ("peer-died", False, 111, True),
        ("peer-died", True, 101, True),
        ("failed", False, 101, True),
    ],
)
def test_the_preserved_instances_that_an_acceptance_removes_are_no_loss(
    peer, why, verified, now, is_lost
):
    peer.lost.accept(None, 100)
    peer.end(why, now, verified=verified)
    assert bool(peer.causes(now)) == is_lost


def test_a_peer_publishes_its_latest_64_acceptances(peer):
    for number in (*range(64), 0, 64, 65):
        peer.lost.accept(f"s{number}", 100)
    assert set(peer.core.part.records) == {f"{LOST_SERVICES}\ns{n}" for n in (0, *range(3, 66))}


def test_deregistrations_since_shortly_before_a_member_fell_silent_may_be_unseen(peer):
    for service, at in (("early", 939), ("late", 941), ("back", 950)):
        peer.end("deregistered", at, service=service)
    peer.listed.add("back")
    peer.core.add("gone", Status.DEAD, since=10, definite=True)
    assert peer.lost.deregistered_unseen(2000) == ()
    peer.core.add("a", Status.DEAD, since=1000)
    peer.core.add("b", Status.SUSPECT, since=1500)
    assert peer.lost.deregistered_unseen(2000) == ("late",)
    assert peer.lost.deregistered_unseen(1000 + REPORT_FOR) == ()


class View:
    """Lookups that show `shown`, and the part of the member `a` with `part`."""

    def __init__(self, peer):
        self.shown, self.part, self.deregistered = {}, {}, []
        self.here, self.in_maintenance = set(), set()
        self.is_here = self.here.__contains__
        self.is_in_maintenance = self.in_maintenance.__contains__
        self.find = self.shown.get
        self.instances_of = lambda _: self.part
        self.find_at = lambda subject, _: self.part[subject]
        self.drains = SimpleNamespace(apply=lambda shown: shown)
        self.failed = FailedInstances(peer.core, self, peer.lost, self.deregistered.__contains__)

    @property
    def services(self):
        snapshot = SimpleNamespace(every=self.shown.values())
        return SimpleNamespace(snapshots={"orders": snapshot} if self.shown else {})


SUBJECT = "orders", "one"


@pytest.mark.parametrize("has_died", [False, True])
@pytest.mark.parametrize("end", ["time", "acceptance", "same id", "same address"])
def test_an_instance_stays_failed_until_it_is_replaced_accepted_or_old(peer, has_died, end):
    view, failed, now = View(peer), instance(), 99 + FAILED_FOR
    peer.lost.accept("orders", 99)
    if has_died:
        view.part[SUBJECT] = failed
    peer.core.add("a", Status.DEAD, since=100)
    view.failed.ended(SUBJECT, failed, "peer-died" if has_died else "lease-over", 100)
    assert list(view.failed.current(now)) == [failed]
    if end == "time":
        now += 2
    elif end == "acceptance":
        peer.lost.accept("orders", 101)
    elif end == "same id":
        view.shown[SUBJECT] = instance(id="elsewhere")
        view.failed.listed(SUBJECT)
    else:
        view.shown["orders", "two"] = instance("b")
    assert list(view.failed.current(now)) == []
    if not has_died:
        view.shown.clear()
        assert list(view.failed.current(now)) == []


@pytest.mark.parametrize(
    ("why", "verified", "is_here", "is_deregistered", "has_failed"),
    [
        ("lease-over", True, True, False, True),
        ("lease-over", False, False, False, True),
        ("lease-over", False, True, False, False),
        ("lease-over", True, True, True, False),
        ("deregistered", True, True, False, False),
    ],
)
def test_an_instance_that_was_or_may_have_been_deregistered_has_not_failed(
    peer, why, verified, is_here, is_deregistered, has_failed
):
    view, shown = View(peer), instance(verified=verified)
    view.here.update("a" if is_here else "")
    view.deregistered.extend([shown] if is_deregistered else [])
    view.failed.ended(SUBJECT, shown, why, 100)
    assert list(view.failed.current(101)) == ([shown] if has_failed else [])


def test_a_dead_peer_fails_neither_leased_instances_nor_those_in_maintenance(peer):
    view = View(peer)
    view.part |= {SUBJECT: instance(), ("orders", "two"): instance(id="two", ttl=30)}
    view.part["orders", "removed"] = None
    peer.core.add("a", Status.DEAD, since=100)
    assert [failed.id for failed in view.failed.current(101)] == ["one"]
    view.in_maintenance.add("a")
    assert list(view.failed.current(101)) == []
