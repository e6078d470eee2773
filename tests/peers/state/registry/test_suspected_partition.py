"""When one peer suspects that it is cut off, and what an operator's acceptance ends."""

from types import SimpleNamespace

import pytest
from virtual.cores import EPOCH
from virtual.scripted_core import ScriptedCore, ms

from gossamer.gossip import MemberFailed, MemberForgotten, MemberReturned, Status, decode, encode
from gossamer.peers.model import RegistryConfig
from gossamer.peers.state.records import ACCEPTANCES, FORM, RecordRefused
from gossamer.peers.state.registry.losses import (
    AcceptedLosses,
    PreservedInstances,
    SelfPreservation,
    SuspectedPartition,
)


def play(members, story):
    """Return the state after steps such as `die:ab`; a letter is a member, in upper case a job."""
    partition, now = SuspectedPartition(members), 1000
    actions = {
        "die": lambda name: partition.failed(name, False, now, now, is_job=name.isupper()),
        "crash": lambda name: partition.failed(name, True, now, now),
        "live": partition.lives,
        "suspect": partition.suspected,
        "leave": partition.ended,
        "forget": partition.forgotten,
    }
    for verb, names in (step.split(":") for step in story.split()):
        if verb == "wait":
            now += int(names)
        elif verb == "accept":
            partition.accept(now - int(names))
        elif verb == "inherit":
            partition.inherit(int(names[0]), names[1:], now)
        else:
            for name in names:
                actions[verb](name)
    return partition


@pytest.mark.parametrize(
    ("members", "story", "lost"),
    [
        # The threshold: more than half, or 40 % and three, or all that were left.
        ("abcdefg", "die:ab", 0),
        ("abcdefg", "die:abc", 3),
        ("abcdefgh", "die:abc", 0),
        ("abcdefgh", "die:aaxyzbc", 0),
        ("abcd", "leave:abc die:d", 1),
        ("abcd", "die:a leave:bcd", 1),
        ("abcd", "leave:abcd", 0),
        ("abcd", "crash:abc", 0),
        ("abcdefgh", "crash:a die:bcd", 0),
        ("abcdefg", "die:ab wait:899 die:c", 3),
        ("abcdefg", "die:ab wait:901 die:c", 0),
        ("abcdefghij", "die:a leave:bcd wait:901 die:efg", 3),
        ("abcdefg", "die:abc wait:901 die:d", 4),
        # The signs that it is over.
        ("abcdefg", "die:abc live:a", 0),
        ("abcdefg", "die:abc live:d", 3),
        ("abcdefg", "die:abc live:xxy", 1),
        ("abcdefg", "die:abc live:xyz", 0),
        ("abcdefg", "die:abc live:xy die:x", 2),
        ("abcdefg", "die:abc live:xy die:x live:x", 1),
        ("abcdefg", "die:abc live:xyz die:d", 0),
        ("abcdefg", "die:abc live:xy leave:x", 2),
        ("abcdefg", "die:abc live:xy leave:a", 0),
        ("abcdefg", "die:abc forget:abc", 3),
        ("abcdefg", "die:ab wait:5 die:c accept:5", 1),
        ("abcdefg", "die:abc accept:0", 0),
        ("abcdefg", "die:ab live:x die:c", 0),
        ("abcdefg", "die:abc live:xyz die:def", 3),
        ("abcdefghij", "die:abcdefg accept:0 die:hi", 2),
        # Jobs count only if they vanish together with another member.
        ("A", "die:A", 0),
        ("ABc", "die:A wait:11 die:B", 0),
        ("Abc", "die:A wait:11 die:b", 0),
        ("ABc", "suspect:B die:A forget:B live:B wait:11 die:B", 0),
        ("ABc", "die:A wait:9 die:B", 2),
        ("ABc", "suspect:AB die:A wait:11 suspect:B die:B", 2),
        ("ABc", "die:A suspect:B wait:11 die:B", 0),
        ("ABc", "suspect:AB die:A live:B wait:11 die:B", 0),
        ("ABc", "suspect:B forget:B live:B die:A wait:11 die:B", 0),
        ("Abc", "die:A live:A die:b", 0),
        ("Abc", "die:A forget:A die:b", 0),
        ("Abcx", "die:A forget:x die:bc", 3),
        # A newcomer takes over the suspicion of its seed.
        ("ab", "inherit:3a", 3),
        ("ab", "inherit:3a live:a", 0),
        ("ab", "inherit:2xyz live:z", 1),
        ("abcdefg", "die:ab live:x inherit:3ab", 3),
    ],
)
def test_a_peer_is_cut_off_from_as_many_members_as_it_lost_together(members, story, lost):
    partition = play(members, story)
    assert (partition.lost, partition.reason is not None) == (lost, lost > 0)
    assert partition.remembered == len(partition.names) >= lost


class Peer:
    """A peer that has the members a, b and w, and has declared some of them dead."""

    def __init__(self, dead="ab"):
        self.core = ScriptedCore()
        for name in "abw":
            self.core.add(name)
        self.preservation = SelfPreservation(RegistryConfig(), "abw")
        self.partition = SuspectedPartition("abw")
        self.accepted = AcceptedLosses(self.core, self.preservation, self.partition)
        self.lose(dead)

    def lose(self, names):
        for name in names:
            member = self.core.members[name]
            member.status = Status.DEAD
            self.preservation.failed(name, False, 1)
            self.partition.failed(name, False, 1, ms(1))
            assert not self.accepted.handle(MemberFailed(member, "w", False), name, 1)
        self.preservation.evaluate_losses()

    def accept(self, owners, service):
        keys = list(self.accepted.accept(owners, service, 2))
        for key in keys:
            self.accepted.apply("me", key, self.core.part.records[key], 2)
        return [decode(self.core.part.records[key])[1:] for key in keys]

    def receive(self, services, epoch=EPOCH, writer="w"):
        self.accepted.apply(writer, f"{ACCEPTANCES}\na", encode([FORM, epoch, services]), 1)

    def preserved_of_a(self):
        self.preservation.evaluate_losses()
        return [name for name in ("billing", "orders") if self.preservation.keeps("a", name)]


def test_acceptances_for_one_life_add_up_and_start_anew_with_the_next():
    peer = Peer()
    assert peer.accept("a", "orders") == [[EPOCH, ["orders"]]]
    assert (peer.preserved_of_a(), peer.partition.lost) == (["billing"], 2)
    assert peer.accept("a", "billing") == [[EPOCH, ["orders", "billing"]]]
    peer.core.members["a"].epoch += 1
    assert peer.accept("a", "orders") == [[EPOCH + 1, ["orders"]]]
    assert peer.accept("a", None) == [[EPOCH + 1, None], [ms(2), None]]
    assert peer.partition.reason is None
    assert peer.accept("a", "orders") == peer.accept("a", None) == [[EPOCH + 1, None]]
    peer.core.members["a"].epoch += 1
    assert peer.accept("a", "orders") == [[EPOCH + 2, ["orders"]]]
    assert peer.accept("x", None) == [[0, None]]


@pytest.mark.parametrize(("later_epochs", "preserved"), [(0, []), (1, ["billing", "orders"])])
def test_an_acceptance_counts_only_for_the_life_that_it_names(later_epochs, preserved):
    peer = Peer()
    peer.receive(None, EPOCH + later_epochs)
    assert peer.preserved_of_a() == preserved
    assert ("a" in peer.partition.names) == bool(preserved)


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
        assert not peer.core.part.records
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
