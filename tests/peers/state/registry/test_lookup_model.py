"""`LookupIndex` answers as a plain table of instances does, whether they are packed or not."""

from collections import Counter
from dataclasses import replace
from itertools import product
from random import Random

import pytest
from virtual.scripted_core import ONE, encoded, record

from gossamer.gossip import Doubt, Reason
from gossamer.peers.inputs.ranking import tier_of
from gossamer.peers.model import left_out
from gossamer.peers.state.registry.entries import NO_DECISION, show
from gossamer.peers.state.registry.lookups import (
    DegradedAnswers,
    LookupIndex,
    PackedInstance,
    unpacked,
)

SERVICES, IDS = ("orders", "payments"), "uvwxyz"
DISK, STALE = Reason("disk", "full"), Reason("source-stale", "no list")


def packed(subject=ONE, owner="a", *, verified=True, region=None, **fields):
    value = encoded(record(**fields), subject).popitem()[1]
    return PackedInstance(
        subject, owner, value, record(**fields), verified=verified, is_fresh=True, region=region
    )


def instance(subject=ONE, owner="a", *, verified=True, **fields):
    return show(subject, owner, record(**fields), None, NO_DECISION, verified)


def random_instance(rng, subject, share):
    """Return an instance in either form, or None; `share` of them are not None."""
    if rng.random() > share:
        return None
    owner = rng.choice("ab")
    fields = {"status": rng.choice(["UP", "UP", "UP", "DOWN"]), "verified": rng.random() < 0.8}
    if rng.random() < 0.4:
        return packed(subject, owner, **fields)
    failing = {"failing_by": owner, "failing_reason": rng.choice(["5xx", "slow"])}
    special = rng.choice([{}, {"port": 0}, {"source": "file"}, failing])
    return instance(subject, owner, **fields, **special)


class PlainIndex:
    def __init__(self):
        self.instances, self.reasons, self.left_out, self.stale = {}, (), {}, {}

    def listed(self, service, *, all=True, portless=True):
        chosen = [
            shown
            for shown in self.instances.values()
            if shown.service == service and (all or shown.status == "UP")
            if portless or shown.port
        ]
        return sorted(chosen, key=lambda shown: (tier_of(shown), shown.id))

    def reasons_of(self, *services):
        listed = [shown for service in services for shown in self.listed(service)]
        codes = [reason.code for reason in self.reasons]
        codes += {"unverified" for shown in listed if not shown.verified}
        codes += {STALE.code for shown in listed if (shown.owner, shown.source) in self.stale}
        missing = sum(self.left_out.get(service, 0) for service in services)
        return codes + ([left_out(missing)] if missing else [])


def named(reasons):
    return [reason if reason.code == "set-aside" else reason.code for reason in reasons]


def change(rng, index, plain):
    service, action, share = rng.choice(SERVICES), rng.random(), rng.choice([0, 0.8, 1])
    if action < 0.8:
        subjects = [(service, name) for name in rng.sample(IDS, rng.choice([1, 1, 3, 6]))]
        changes = {subject: random_instance(rng, subject, share) for subject in subjects}
        if action < 0.4:
            index.show_all(changes)
        else:
            for subject, shown in changes.items():
                index.show(subject, shown)
        merged = plain.instances | changes
        plain.instances = {name: unpacked(shown) for name, shown in merged.items() if shown}
    elif action < 0.87:
        reasons = rng.choice([(), (DISK,)])
        assert index.set_reasons(reasons) == (reasons != plain.reasons)
        plain.reasons = reasons
    elif action < 0.94:
        plain.left_out[service] = rng.choice([0, 0, 2])
        index.leave_out(service, plain.left_out[service])
    else:
        index.stale_sources = plain.stale = rng.choice([{}, {("a", "process"): STALE}])
        index.recheck(plain.instances)


def assert_counts(index, plain, service):
    """None of these needs a lookup."""
    every, up = plain.listed(service), plain.listed(service, all=False)
    unverified = sum(not shown.verified for shown in up)
    assert index.counts(service) == (len(up), unverified, len(every))
    assert [*index.unverified_of(service)] == [shown for shown in every if not shown.verified]
    assert index.spellings.find(service.upper()) == (service if every else None)
    assert (service in index.snapshots) == bool(every)
    if every:
        snapshot = index.snapshots[service].with_portless or index.snapshots[service]
        summary = snapshot.summary(service)
        assert (*summary, summary.unverified) == (service, len(every), len(up), unverified)
        assert summary.statuses == Counter(shown.status for shown in every)
        assert summary.failing == Counter(shown.failing_reason for shown in up if shown.failing)
        assert [*snapshot.peek()] == every


def assert_lookups(index, plain, service):
    for any_status, portless in product([False, True], repeat=2):
        lookup = index.lookup(service, any_status, portless=portless)
        assert [*lookup] == plain.listed(service, all=any_status, portless=portless)
        assert PackedInstance not in map(type, lookup)
        assert named(lookup.reasons) == plain.reasons_of(service)
        assert lookup.index == index.index_of(service)


@pytest.mark.parametrize("seed", range(3))
def test_answers_are_those_of_a_plain_table(seed):
    rng, index, plain = Random(seed), LookupIndex(1000), PlainIndex()
    answers = {}
    for _ in range(70):
        before, index.replaced = plain.instances, {}
        change(rng, index, plain)
        committed = index.commit()
        assert index.commit() == []
        for subject in product(SERVICES, IDS):
            assert index.find(subject) == index.shown(subject) == plain.instances.get(subject)
            assert index.replaced.get(subject, index.shown(subject)) == before.get(subject)
        assert index.instances == len(plain.instances)
        assert index.unverified == sum(not shown.verified for shown in plain.instances.values())
        assert named(index.reasons) == plain.reasons_of(*SERVICES)
        assert not {*index.emptied()} & {*index.snapshots}
        for service in SERVICES:
            assert_counts(index, plain, service)
            if rng.random() < 0.4:
                assert_lookups(index, plain, service)
            # An index stands for one answer.
            answer = plain.listed(service), plain.reasons_of(service)
            if answer[0] or not plain.left_out.get(service):
                assert answers.setdefault((service, index.index_of(service)), answer) == answer
            if any(
                plain.instances.get((service, name)) != before.get((service, name)) for name in IDS
            ):
                assert service in committed


def filled(*shown):
    index = LookupIndex(1000)
    for item in shown:
        index.show((item.service, item.id), item)
    index.commit()
    return index


@pytest.mark.parametrize("form", [packed, instance])
def test_an_equal_instance_is_no_change(form):
    index = filled(packed())
    index.show(ONE, form())
    index.show(("orders", "two"), None)
    index.show_all({ONE: form()})
    assert index.commit() == []


@pytest.mark.parametrize(
    "fields",
    [{"owner": "b"}, {"verified": False}, {"weight": 2}, {"at": 101}, {"report_stamp": 2**60}],
    ids=str,
)
def test_a_packed_instance_equals_only_what_it_stands_for(fields):
    assert packed(**fields) == packed(**fields) == instance(**fields)
    assert hash(packed(**fields)) == hash(instance(**fields))
    for other in (packed(), instance(), None):
        assert packed(**fields) != other
    assert packed(region="eu", **fields) != packed(**fields)
    assert packed(renewed=5, **fields) == packed(**fields), "lookups do not show this field"
    assert packed().confirms(packed(**{"verified": False} | fields)) == ("verified" in fields)


def test_a_packed_instance_is_renewed_without_its_kept_object():
    before = packed(verified=False)
    assert before.kept() is before.kept()
    after = before.renewed(verified=True, region="eu").unpacked()
    assert (after.verified, after.region, before.unpacked().verified) == (True, "eu", False)
    assert not before.confirms(before)
    assert not packed().confirms(packed())
    assert not packed().confirms(instance(verified=False))


@pytest.mark.parametrize("portless", [False, True])
def test_a_service_is_used_from_its_first_lookup_until_it_is_empty(portless):
    two = "orders", "two"
    index = filled(packed(), instance(two, port=0))
    assert not index.is_used("orders")
    index.lookup("orders", False, portless=portless)
    index.show(two, packed(two))
    index.commit()
    assert index.is_used("orders")
    assert PackedInstance not in (type(index.shown(ONE)), type(index.shown(two)))
    index.show_all({ONE: None, two: None})
    index.commit()
    assert (index.is_used("orders"), index.kept()) == (False, {"services": 0, "emptied": 1})
    index.show(ONE, packed())
    assert not index.is_used("orders")


def test_an_instance_that_cannot_be_unpacked_is_left_out_and_reported():
    broken = packed(("orders", "two"))
    broken.value = b"\xff"
    index = filled(packed(), broken)
    assert [*index.snapshots["orders"].peek()] == [instance()]
    lookup = index.lookup("orders", False)
    assert ([*lookup], lookup.reasons) == ([instance()], (left_out(1),))
    assert [*index.failed] == [("orders", "two")] * 2


def test_the_index_of_an_emptied_service_never_returns_to_an_earlier_one():
    subjects = [(f"s{number}", "one") for number in range(1025)]
    index, shown = LookupIndex(1000), instance()
    for value in (shown, None):
        earlier = index.index_of("s0")
        for subject in subjects:
            index.show(subject, value)
        index.commit()
        assert index.index_of("s0") > earlier
    assert "s0" not in index.emptied()


def test_new_reasons_give_unknown_and_emptied_services_a_new_index():
    index = filled(instance())
    index.show(ONE, None)
    index.commit()
    latest = index.index
    index.set_reasons((DISK,))
    assert min(index.index_of("orders"), index.index_of("unknown")) > latest


def test_frozen_answers_stay_as_they_were_but_unverified():
    listed = [
        instance(),
        instance(("orders", "three"), port=0),
        instance(("orders", "two"), status="DOWN"),
    ]
    index, stopped = filled(*listed), Reason("stopped", "by its program")
    index.show(ONE, None)
    for reason in (stopped, DISK):
        index.freeze(reason)
    assert index.commit() == []
    every = [replace(shown, verified=False) for shown in listed]
    assert [*index.lookup("orders", True, portless=True)] == every
    assert [*index.lookup("orders", False)] == every[:1]
    assert index.lookup("orders", False) is index.lookup("orders", False)
    assert index.lookup("orders", False).reasons == index.lookup("no", False).reasons == (stopped,)
    assert ([*index.snapshots], "no" in index.snapshots) == (["orders"], False)


def test_degraded_answers_follow_their_snapshots():
    index = filled(instance())
    answers = DegradedAnswers(index.snapshots, DISK, verified=True)
    for weight in (2, 3):
        index.show(ONE, instance(weight=weight))
        index.commit()
        assert ([*answers["orders"].up], answers["orders"].up.reasons) == (
            [instance(weight=weight)],
            (DISK,),
        )


@pytest.mark.parametrize("seed", range(2))
def test_the_worst_doubted_instances_are_suspect_but_at_most_half(seed):
    rng, index, doubts, subjects = Random(seed), LookupIndex(1000), {}, [*product(["orders"], IDS)]
    for _ in range(100):
        if rng.random() < 0.4:
            owner = rng.choice("ab")
            doubts[owner] = rng.choice([Doubt.NONE, *Doubt])
            index.set_doubt(owner, doubts[owner], subjects)
            assert index.suspects.is_shared(owner) == (
                doubts[owner] in (Doubt.UNSTABLE, Doubt.SILENT, Doubt.HOST_SILENT)
            )
        else:
            subject = rng.choice(subjects)
            index.show(subject, random_instance(rng, subject, 0.9))
        index.commit()
        every, up = (index.lookup("orders", flag, portless=True) for flag in (True, False))
        assert [*up] == [shown for shown in every if shown.status == "UP"]
        assert [*every] == sorted(every, key=tier_of)
        assert [*every] == [index.find(("orders", shown.id)) for shown in every]
        # The index knows no host of these owners, so only their own processes share their fate.
        levels = [
            doubts.get(shown.owner, 0)
            for shown in up
            if shown.verified
            and (doubts.get(shown.owner) != Doubt.HOST_SILENT or shown.source == "process")
        ]
        worst = sorted(filter(None, levels), reverse=True)[: (len(up) + 1) // 2]
        marked = [doubts[shown.owner] for shown in every if shown.suspect]
        assert sorted(marked, reverse=True) == worst
        for owner, doubt in doubts.items():
            index.set_doubt(owner, doubt, subjects)
        assert index.commit() == []


def test_a_mark_stays_on_the_same_object_while_the_doubt_is_no_worse_elsewhere():
    first, last = ("orders", "a"), ("orders", "z")
    index = filled(instance(first, "a"), instance(last, "b"))
    index.set_doubt("b", Doubt.UNREACHABLE, [last])
    index.commit()
    marked = index.find(last)
    index.set_doubt("a", Doubt.UNREACHABLE, [first])
    index.commit()
    assert (index.find(last) is marked, marked.suspect) == (True, True)
    index.set_doubt("b", Doubt.SILENT, [last])
    assert index.commit() == ["orders"], "other peers now share the doubt"
