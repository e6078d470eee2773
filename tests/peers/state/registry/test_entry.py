from dataclasses import replace
from math import inf

import pytest

from gossamer.gossip import Member, Status
from gossamer.peers.model import Override
from gossamer.peers.state.records import MemberFromDisk, Record
from gossamer.peers.state.registry.entries import rank
from gossamer.peers.state.registry.entries._conflict_resolution import shown_until
from gossamer.peers.state.registry.entries._entry import (
    NO_DECISION,
    Decision,
    Entry,
    Owner,
    OwnerStatus,
    Variants,
)
from gossamer.peers.state.registry.entries._overrides import show
from gossamer.peers.state.registry.entries._remote_op_format import RemoteOp, RemoteOpKind

DOWN = Override("DOWN", None, "x", None)
STARTING = Override("STARTING", None, "y", None)
RECORD = Record(
    stamp=10,
    status="UP",
    address="10.0.0.5",
    port=8080,
    tags=(),
    metadata=(),
    weight=1,
    zone=None,
    ttl_ms=30_000,
    registered_ms=1,
    updated_ms=1,
    override=None,
    override_stamp=0,
)


def decide(stamp: int, kind: RemoteOpKind, override: Override | None = None) -> RemoteOp:
    return RemoteOp(stamp, kind, "a", 1, override, 1)


def member(status: Status, epoch: int = 5, since: float = 90.0, nonce: int = 1) -> Member:
    return Member("a", epoch, 0, status, ("10.0.0.1", 7940), "", nonce, since)


def test_nothing_known_is_no_decision() -> None:
    """An instance without any decision has no override."""
    assert Entry().decision() == NO_DECISION
    assert Entry({"a": RECORD}).decision() == NO_DECISION
    assert Entry().empty
    assert Entry().highest == 0


def test_the_highest_stamp_decides_wherever_it_stands() -> None:
    """Decisions in the records of owners and in remote operations are compared by their stamps."""
    entry = Entry(
        {"a": replace(RECORD, override=DOWN, override_stamp=20), "b": replace(RECORD, stamp=40)},
        {"c": decide(30, RemoteOpKind.STATUS, STARTING)},
    )
    assert entry.decision() == Decision(30, STARTING)
    entry.remote_ops["d"] = decide(35, RemoteOpKind.CLEAR)
    assert entry.decision() == Decision(35, None)
    entry.records["b"] = replace(RECORD, stamp=40, override=DOWN, override_stamp=36)
    assert entry.decision() == Decision(36, DOWN)
    assert entry.highest == 40


def test_a_removal_voids_what_was_before_it() -> None:
    """A removal also ends earlier remote operations, and the overrides of earlier registrations."""
    entry = Entry(
        {
            "a": replace(RECORD, override=DOWN, override_stamp=60),
            "b": replace(RECORD, stamp=60, override=DOWN, override_stamp=70),
        },
        {
            "c": decide(30, RemoteOpKind.STATUS, STARTING),
            "d": decide(50, RemoteOpKind.REMOVE),
        },
    )
    assert [entry.has_ended(each) for each in entry.records.values()] == [True, False]
    assert entry.decision() == Decision(70, DOWN)
    del entry.records["b"]
    assert entry.decision() == Decision(50, None)
    entry.remote_ops["c"] = decide(55, RemoteOpKind.STATUS, STARTING)
    assert entry.decision() == Decision(55, STARTING)


def test_equal_stamps_are_told_apart_by_name() -> None:
    """Of two interventions with the same stamp, every peer chooses the same one in any order."""
    one, two = (
        decide(30, RemoteOpKind.STATUS, DOWN),
        decide(30, RemoteOpKind.STATUS, STARTING),
    )
    assert Entry({}, {"c": one, "d": two}).decision() == Decision(30, STARTING)
    assert Entry({}, {"d": two, "c": one}).decision() == Decision(30, STARTING)


@pytest.mark.parametrize(
    ("state", "standing"),
    [
        (member(Status.ALIVE), OwnerStatus.HERE),
        (member(Status.SUSPECT), OwnerStatus.HERE),
        (member(Status.DEAD), OwnerStatus.LOST),
        (member(Status.LEFT), OwnerStatus.GONE),
        (None, OwnerStatus.GONE),
        # The part is from an earlier life.
        (member(Status.ALIVE, epoch=6), OwnerStatus.GONE),
        (member(Status.DEAD, epoch=6), OwnerStatus.GONE),
        # The part is from a life that the list of members does not have yet.
        (member(Status.ALIVE, epoch=4), OwnerStatus.HERE),
        (member(Status.DEAD, epoch=4), OwnerStatus.GONE),
    ],
)
def test_an_owner_stands_by_its_own_life(state: Member | None, standing: OwnerStatus) -> None:
    """An owner verifies its instances only while it is alive, in the life that wrote the part."""
    owner = Owner("a", 5)
    owner.update_status(state, inf, 100.0)
    assert owner.status is standing


@pytest.mark.parametrize(
    ("status", "nonce", "standing"),
    [
        (Status.ALIVE, 1, OwnerStatus.HERE),
        (Status.SUSPECT, 1, OwnerStatus.HERE),
        (Status.DEAD, 1, OwnerStatus.LOST),
        (Status.LEFT, 1, OwnerStatus.GONE),
        (Status.ALIVE, 2, OwnerStatus.GONE),
        (Status.DEAD, 2, OwnerStatus.GONE),
    ],
)
def test_a_process_vouches_for_its_part_in_a_higher_epoch(
    status: Status, nonce: int, standing: OwnerStatus
) -> None:
    """After a process raises its epoch, its instances stay verified.

    Those of another process with the same name do not.
    """
    owner = Owner("a", 5)
    owner.update_status(member(Status.ALIVE), inf, 80.0)
    for epoch in (6, 9):
        owner.update_status(member(status, epoch, nonce=nonce), inf, 100.0)
        assert owner.status is standing


def test_grace_is_counted_from_the_verdict() -> None:
    """When the owner dies, a leased instance stays for its lease.

    One without a lease ends at once.
    """
    owner = Owner("a", 5)
    assert not owner.update_status(member(Status.ALIVE), inf, 80.0)
    assert shown_until(owner, RECORD) == shown_until(owner, replace(RECORD, ttl_ms=None)) == inf
    assert owner.update_status(member(Status.DEAD), inf, 100.0)
    assert shown_until(owner, RECORD) == 120.0
    assert shown_until(owner, replace(RECORD, ttl_ms=None)) == 0.0
    # A leave or a new life that is reported afterwards does not extend this.
    assert owner.update_status(member(Status.LEFT, since=110.0), inf, 110.0)
    assert owner.update_status(member(Status.ALIVE, epoch=6, nonce=2), inf, 115.0) is False
    assert shown_until(owner, RECORD) == 120.0
    assert owner.update_status(member(Status.ALIVE), inf, 116.0)
    assert owner.update_status(None, inf, 130.0)
    assert shown_until(owner, RECORD) == 160.0


@pytest.mark.parametrize(
    ("state", "departed_at", "gone_at"),
    [
        (member(Status.DEAD), 70.0, 70.0),
        (member(Status.DEAD), inf, 90.0),
        (member(Status.DEAD, since=110.0), inf, 100.0),
        # Only the end of the life that wrote the part dates its departure.
        (member(Status.DEAD, epoch=6), inf, 100.0),
        (member(Status.ALIVE, epoch=6), inf, 100.0),
        (None, inf, 100.0),
        (member(Status.ALIVE), 70.0, inf),
    ],
)
def test_since_when_an_owner_is_gone(state, departed_at, gone_at):
    owner = Owner("a", 5)
    owner.update_status(state, departed_at, 100.0)
    assert owner.gone_at == gone_at


@pytest.mark.parametrize(("departed_at", "is_here"), [(inf, True), (90.0, True), (80.0, False)])
def test_a_member_from_the_disk_verifies_nothing_and_yields_to_the_mesh(departed_at, is_here):
    owner = Owner("a", 5)
    from_disk = MemberFromDisk("a", 5, 0, Status.ALIVE, ("10.0.0.1", 7940), "", 1, 90.0)
    assert owner.update_status(from_disk, departed_at, 100.0)
    assert (owner.status is OwnerStatus.HERE, owner.is_verified) == (is_here, False)
    assert owner.update_status(member(Status.ALIVE), departed_at, 100.0)
    assert owner.is_verified


def test_a_restart_grace_does_not_cover_the_sources_that_have_ended():
    owner = Owner("a", 5, grace=20.0, ended_sources=frozenset({"kubernetes"}))
    assert (owner.grace_for("http"), owner.grace_for("kubernetes")) == (20.0, 0.0)


def test_records_beyond_the_limit_wait_in_their_own_entry():
    entry = Entry({"a": RECORD, "b": RECORD})
    entry.defer(rank(Owner("b", 1), RECORD))
    assert ([*entry.records], [*entry.waiting], Entry().waiting) == (["a"], ["b"], {})
    assert [name for name in "abc" if entry.has_owner(name)] == [*"ab"]


@pytest.mark.parametrize("position", [0, 1], ids=["service", "id"])
def test_of_several_spellings_the_latest_verified_one_is_shown(position):
    composed, decomposed = (
        ("orders", name) if position else (name, "one") for name in ("caf\u00e9", "cafe\u0301")
    )
    variants = Variants()

    def shown(subject, stamp, *, verified=True, exists=True):
        instance = show(subject, "a", replace(RECORD, stamp=stamp), None, NO_DECISION, verified)
        name, winner = variants.show(subject, instance if stamp else None, exists=exists)
        assert name == composed
        return winner and int(winner.stamp)

    assert [shown(composed, 2), shown(decomposed, 1), shown(decomposed, 3)] == [2, 2, 3]
    assert {*variants.services(composed[0])} == {composed[0], decomposed[0]}
    assert variants.services("payments") == ["payments"]
    assert variants.spellings(("payments", "one")) == (("payments", "one"),)
    assert [shown(decomposed, 3, verified=False), shown(composed, 0)] == [2, 3]
    assert [shown(decomposed, 0, exists=False), shown(composed, 0, exists=False)] == [None, None]
    assert variants.services(decomposed[0]) == [decomposed[0]]
