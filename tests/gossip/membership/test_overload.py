"""An overloaded peer says so, and the other members give it more time, within bounds."""

import pytest
from virtual.cores import Bench, about, address_of, context
from virtual.stage import Detector

from gossamer.gossip import ConditionChanged, Member, Status
from gossamer.gossip.membership._overload import Overload, OverloadGrace
from gossamer.gossip.state import OWN_TAIL, MemberFlags, decode_member_update, read_tail, write_tail

OVERLOADED = write_tail(OWN_TAIL, marks=MemberFlags.OVERLOADED)


def codes(bench: Bench) -> list[str]:
    return [each.code for each in bench.core.reasons if each.code == "overloaded"]


def said(bench: Bench) -> list[tuple[int, bool]]:
    """Return the incarnations that the core sent of itself, each with its mark of overload."""
    found = [decode_member_update(each) for each in bench.updates() if b"me" in each]
    return [
        (each.incarnation, bool(each.about.marks & MemberFlags.OVERLOADED))
        for each in found
        if each.name == "me"
    ]


def test_a_lag_below_half_a_probe_time_out_is_no_overload() -> None:
    """A lag below half of a probe's timeout causes no accusations, so it is not reported."""
    bench = Bench()
    bench.core.lagged(0.25, bench.now)
    assert codes(bench) == []
    assert bench.core.incarnation == 0


def test_an_overloaded_peer_gives_the_reason_until_half_a_minute_has_passed() -> None:
    """The reason `overloaded` stays until 30 s after the last lag; each change causes one event."""
    bench = Bench()
    bench.events()
    bench.core.lagged(0.26, bench.now)
    assert len(bench.events(ConditionChanged)) == 1
    bench.run(20)
    bench.core.lagged(3.0, bench.now)
    bench.run(29.9)
    assert codes(bench) == ["overloaded"]
    assert bench.events(ConditionChanged) == []
    bench.run(0.2)
    assert codes(bench) == []
    assert len(bench.events(ConditionChanged)) == 1


@pytest.mark.long
def test_others_are_told_at_most_once_in_ten_minutes() -> None:
    """However often a peer lags, it announces an overload at most once in ten minutes.

    The announcement and its end take one incarnation each.
    """
    bench = Bench()
    bench.meet("a", "b")
    told = []
    for _ in range(60 * 11):
        bench.core.lagged(0.5 if bench.now % 100 < 50 else 0.0, bench.now)
        bench.run(1.0)
        for name in ("a", "b"):
            bench.hear(name)
        told += said(bench)
    assert list(dict.fromkeys(told)) == [(1, True), (2, False), (3, True)]


@pytest.mark.parametrize("state", ["left", "aside"])
def test_a_peer_outside_the_mesh_announces_no_overload(state: str) -> None:
    peer = Detector()
    overload = Overload(peer.context, peer.local_member)
    setattr(peer.me, state, True)
    overload.note(1.0, peer.now)
    assert overload.reason is not None
    peer.run(31)
    assert (peer.me.incarnation, peer.broadcaster.queued) == (0, {})


def test_a_peer_that_has_left_does_not_announce_the_end_of_its_overload() -> None:
    peer = Detector()
    Overload(peer.context, peer.local_member).note(1.0, peer.now)
    peer.me.left = True
    peer.run(31)
    assert peer.me.incarnation == 1


def test_an_announcement_keeps_other_marks_and_the_next_waits_ten_minutes() -> None:
    peer = Detector()
    peer.me.say(marks=MemberFlags.PATH_FAULT)
    overload = Overload(peer.context, peer.local_member)
    for pause, is_announced in ((599, True), (31, False), (31, True)):
        overload.note(1.0, peer.now)
        mark = MemberFlags.OVERLOADED if is_announced else 0
        assert read_tail(peer.me.tail).marks == MemberFlags.PATH_FAULT | mark
        peer.run(pause)
        assert read_tail(peer.me.tail).marks == MemberFlags.PATH_FAULT
    assert peer.me.incarnation == 4


def time_to_refute(bench: Bench, tail: bytes, incarnation: int) -> float:
    """Return how long `x` has to refute an accusation after it announced this tail."""
    bench.hear("x", updates=[about("x", tail=tail, incarnation=incarnation).encode()])
    accusation = about("x", Status.SUSPECT, tail=tail, incarnation=incarnation)
    bench.hear("a", updates=[accusation.encode()])
    return bench.inside.membership.suspicions.ends_at("x") - bench.now


def test_an_overloaded_member_has_twice_the_time() -> None:
    """An overloaded member has twice the time to refute, until it announces the end."""
    bench = Bench()
    bench.meet("a", "x")
    usual = time_to_refute(bench, OWN_TAIL, 1)
    assert time_to_refute(bench, OVERLOADED, 2) == pytest.approx(2 * usual)
    assert time_to_refute(bench, OWN_TAIL, 3) == pytest.approx(usual)
    assert bench.counts("patience_granted", "patience_refused") == (1, 0)


def test_a_process_that_is_gone_is_dead_on_evidence_all_the_same() -> None:
    """A process that has ended is declared dead on evidence, also if it announced an overload."""
    bench = Bench()
    bench.hear("x", updates=[about("x", tail=OVERLOADED).encode()])
    bench.inside.membership.declare_dead("x", bench.core.members["x"].epoch, bench.now)
    assert bench.core.members["x"].status is Status.DEAD


@pytest.fixture
def patience() -> OverloadGrace:
    return OverloadGrace(context(member_limit=2))


def row(name: str, epoch: int = 1) -> Member:
    return Member(name, epoch, 0, Status.ALIVE, address_of(name), "", 0, since=0.0, tail=OVERLOADED)


def test_who_is_overloaded_for_ever_gains_one_minute_in_ten(patience: OverloadGrace) -> None:
    """A member that always claims an overload gets extra time for one minute in ten.

    The receiver limits this by name, so a new epoch does not start another minute.
    """
    granted = [when for when in range(3600) if patience.factor(row("x", epoch=when), when) > 1]
    assert granted == [600 * n + second for n in range(6) for second in range(60)]


def test_grants_are_bounded_and_none_is_forgotten_early(patience: OverloadGrace) -> None:
    """If too many members claim an overload, further ones have the usual time.

    A full table drops no entry early.
    """
    assert [patience.factor(row(name), 0.0) for name in ("x", "y", "z")] == [2, 2, 1]
    assert [patience.factor(row(name), 599.0) for name in ("x", "y", "z")] == [1, 1, 1]
    assert [patience.factor(row(name), 600.0) for name in ("z", "y", "x")] == [2, 2, 1]


def test_each_refusal_is_counted_and_a_member_with_a_grant_needs_no_free_place() -> None:
    peer = Detector(member_limit=2)
    grace = OverloadGrace(peer.context)
    requests = [("x", 1000), ("y", 1001), ("z", 1002), ("x", 1060), ("y", 1601), ("z", 1602)]
    assert [grace.factor(row(name), now) for name, now in requests] == [2, 2, 1, 1, 2, 2]
    assert peer.counts("patience_") == {"granted": 4, "refused": 2}
