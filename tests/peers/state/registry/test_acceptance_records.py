"""What an operator's acceptance of a loss publishes and ends, at one peer."""

from types import SimpleNamespace

import pytest
from virtual.cores import EPOCH
from virtual.scripted_core import ScriptedCore, ms

from gossamer.gossip import MemberFailed, MemberForgotten, MemberReturned, Status, decode, encode
from gossamer.peers.model import RegistryConfig
from gossamer.peers.state.records import ACCEPTANCES, FORM, RecordRefused
from gossamer.peers.state.registry.losses import (
    AcceptedLosses,
    LossMark,
    PreservedInstances,
    SeatReader,
    SelfPreservation,
)


class Peer:
    """A peer that has the members a, b and w, and has declared some of them dead."""

    def __init__(self, dead="ab"):
        self.core = ScriptedCore()
        for name in "abw":
            self.core.add(name)
        self.preservation = SelfPreservation(RegistryConfig(), "abw")
        self.mark = LossMark(self.core, SeatReader(self.core, (), lambda _: True), 60)
        self.accepted = AcceptedLosses(self.core, self.preservation, self.mark)
        self.lose(dead)

    def lose(self, names):
        for name in names:
            member = self.core.members[name]
            member.status, member.since = Status.DEAD, 1
            self.preservation.failed(name, False, 1)
            self.mark.member_changed(MemberFailed(member, "w", False), 1)
            assert not self.accepted.handle(MemberFailed(member, "w", False), name, 1)
        self.preservation.evaluate_losses()
        self.mark.review(1)

    def accept(self, owners, service):
        keys = list(self.accepted.accept(owners, service, 2))
        for key in keys:
            self.accepted.apply("me", key, self.core.part.records[key], 2)
        self.mark.review(2)
        return [decode(self.core.part.records[key])[1:] for key in keys]

    def receive(self, services, epoch=EPOCH, writer="w"):
        self.accepted.apply(writer, f"{ACCEPTANCES}\na", encode([FORM, epoch, services]), 1)

    def preserved_of_a(self):
        self.preservation.evaluate_losses()
        return [name for name in ("billing", "orders") if self.preservation.keeps("a", name)]


def test_acceptances_for_one_life_add_up_and_start_anew_with_the_next():
    peer = Peer()
    assert peer.accept("a", "orders") == [[EPOCH, ["orders"]]]
    assert (peer.preserved_of_a(), peer.mark.names) == (["billing"], {"a", "b"})
    assert peer.accept("a", "billing") == [[EPOCH, ["orders", "billing"]]]
    peer.core.members["a"].epoch += 1
    assert peer.accept("a", "orders") == [[EPOCH + 1, ["orders"]]]
    assert peer.accept("a", None) == [[EPOCH + 1, None], [ms(2), None]]
    assert peer.mark.reason is None
    assert peer.accept("a", "orders") == peer.accept("a", None) == [[EPOCH + 1, None]]
    peer.core.members["a"].epoch += 1
    assert peer.accept("a", "orders") == [[EPOCH + 2, ["orders"]]]
    assert peer.accept("x", None) == [[0, None]]


@pytest.mark.parametrize(("later_epochs", "preserved"), [(0, []), (1, ["billing", "orders"])])
def test_an_acceptance_counts_only_for_the_life_that_it_names(later_epochs, preserved):
    peer = Peer()
    peer.receive(None, EPOCH + later_epochs)
    assert peer.preserved_of_a() == preserved


@pytest.mark.parametrize(
    ("writer", "counts"), [("me", True), ("w", True), ("b", False), ("forgotten", False)]
)
def test_an_early_acceptance_counts_at_the_death_if_its_writer_is_alive(writer, counts):
    peer = Peer(dead="b")
    peer.receive(["orders"], writer=writer)
    peer.lose("a")
    assert peer.preserved_of_a() == (["billing"] if counts else ["billing", "orders"])


@pytest.mark.parametrize("end", ["returned", "forgotten", "withdrawn", "damaged"])
def test_an_acceptance_is_dropped_with_its_record_or_when_the_member_returns_or_goes(end):
    peer, key = Peer(), f"{ACCEPTANCES}\na"
    peer.accept("a", "orders")
    assert peer.accepted.counts() == {"losses_accepted": 1}
    if end == "withdrawn":
        peer.accepted.apply("me", key, None, 3)
        peer.accepted.apply("me", f"{ACCEPTANCES}\n", None, 3)
    elif end == "damaged":
        with pytest.raises(RecordRefused):
            peer.receive([""], writer="me")
    else:
        event = MemberReturned(peer.core.add("a")) if end == "returned" else MemberForgotten("a")
        assert list(peer.accepted.handle(event, "a", 3)) == [key]
        assert key not in peer.core.part.records
    assert len(peer.accepted) == 0
    assert not peer.accepted.handle(MemberForgotten("a"), "a", 4)


def test_preserved_instances_are_counted_by_service_until_the_last_of_them_ends():
    preservation, owners = (
        SelfPreservation(RegistryConfig(), "abw"),
        {"x": "abw", "y": "aw", "z": ""},
    )

    def find(subject):
        service, instance_id = subject
        owner = "w" if instance_id == "moved" else instance_id
        return SimpleNamespace(owner=owner, id=instance_id) if owner in owners[service] else None

    view = SimpleNamespace(
        services=SimpleNamespace(
            snapshots=owners, unverified_of=lambda name: [find((name, o)) for o in owners[name]]
        ),
        find=find,
        instances_of=lambda owner: [
            (service, name) for service in owners for name in (owner, "moved")
        ],
    )
    counted = PreservedInstances(view, preservation, ScriptedCore().clock)
    assert counted.by_service(0) == []
    preservation.failed("a", False, 1)
    preservation.failed("b", False, 5)
    preservation.evaluate_losses()
    first, last = ms(901) / 1000, ms(905) / 1000
    assert counted.by_service(10) == [("x", 2, last), ("y", 1, first)]
    assert [counted.owners(name) for name in ("x", "y", None)] == [["a", "b"], ["a"], ["a", "b"]]
    owners["y"] = ""
    counted.changed(["y"])
    assert counted.counts() == {"peers_preserved": 2, "instances_preserved": 2}
    preservation.accept("b", "x", 10)
    counted.owners_changed()
    counted.changed(["z"])
    assert (counted.by_service(10), counted.owners("x")) == ([("x", 1, first)], ["a"])
