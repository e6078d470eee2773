"""Parts that cannot be fetched: which members are asked, when, and what is reported."""

from itertools import pairwise

import pytest
from virtual.cores import EPOCH, NOW, Bench, converse, delta, gossip

from gossamer.gossip import ConditionChanged, MissingChanged, Status
from gossamer.gossip.messages import encode_head
from gossamer.gossip.state import PART_RECORDS

NAMES = ("o", "a", "b", "c")


class _Lacking(Bench):
    """A core that received a head of `o` from `a`, but has no part of `o`."""

    def __init__(self, *owners: str) -> None:
        super().__init__(probe_interval=1000.0, probe_timeout=500.0)
        self.meet(*NAMES, *owners)
        for owner in owners or ("o",):
            self.hear("a", updates=[encode_head(owner, EPOCH, 1)])
        self.asked: list[tuple[str, float]] = []

    def refuse_for(self, seconds: float, reason: str = "timeout") -> None:
        """Fail every fetch immediately, and record its target and time."""
        names = {row.address: row.name for row in self.core.members.values()}
        until = self.now + seconds
        while self.now < until:
            for call in self.calls("fetch"):
                self.asked.append((names[call.address], self.now - NOW))
                call.fail(reason, self.now)
            self.run(0.1)

    def reason(self) -> str | None:
        """Return the text of the only reason, if there is one."""
        return next((reason.text for reason in self.core.reasons), None)


def test_others_are_asked_for_what_one_did_not_bring() -> None:
    """A failed fetch is retried at the owner, then at others, ever less often, without end."""
    bench = _Lacking()
    bench.refuse_for(600.0)
    asked = [name for name, _ in bench.asked]
    assert asked[:2] == ["a", "o"]
    assert set(asked[:4]) == set(NAMES)
    moments = [moment for _, moment in bench.asked]
    gaps = [later - sooner for sooner, later in pairwise(moments)]
    assert max(gaps[:2]) < 10.0
    assert 40.0 < max(gaps) < 80.0
    assert len(asked) > 10


def test_what_is_missing_for_long_is_told_with_its_reason() -> None:
    """A part missing for 30 s is reported once; the report ends when any member delivers it."""
    bench = _Lacking()
    bench.refuse_for(25.0)
    assert bench.reason() is None
    bench.refuse_for(10.0, "unreachable")
    [told] = bench.events(MissingChanged)
    assert told.text == bench.reason()
    assert told.text is not None
    assert told.text.startswith("the registrations of o have been missing since 22:13:20 UTC: ")
    [part] = bench.core.missing
    assert (part.owner, part.since) == ("o", EPOCH // 1000)
    assert part.why in told.text

    owner = gossip("o")
    owner.publish("k", b"v", NOW)
    while not (calls := bench.calls("fetch")):
        bench.run(0.1)
    converse(calls[0], owner.accept(bench.core.address, bench.now), bench.now)
    bench.run(1.1)
    assert bench.events(MissingChanged) == [MissingChanged(None)]
    assert (bench.reason(), bench.core.missing) == (None, ())


def test_nobody_misses_the_part_of_a_member_that_is_gone() -> None:
    """If its owner is dead, a part is not reported as missing, and no longer tracked."""
    bench = _Lacking()
    bench.refuse_for(35.0)
    assert bench.reason() is not None
    row = bench.core.members["o"]
    bench.inside.membership.declare_dead("o", row.epoch, bench.now)
    assert bench.core.members["o"].status is Status.DEAD
    bench.run(1.1)
    assert (bench.reason(), len(bench.inside.missing)) == (None, 0)


def test_a_part_without_room_is_missing_too() -> None:
    """The reason names the setting that limits the records."""
    bench = Bench(store_bytes=10, probe_interval=1000.0, probe_timeout=500.0)
    bench.meet("o")
    bench.hear("o", updates=[delta("o", 0, ("k", bytes(100)))])
    bench.run(32.0)
    [part] = bench.core.missing
    assert (part.owner, "store_bytes" in part.why) == ("o", True)


def test_many_missing_parts_are_told_as_one() -> None:
    """The report names the part missing longest and counts the others; 20 are listed."""
    bench = _Lacking(*(f"p{number}" for number in range(30)))
    bench.refuse_for(40.0)
    text = bench.reason()
    assert text is not None
    assert " and 29 more have been missing since " in text
    assert len(bench.core.missing) == 20
    assert bench.counts("missing_parts") == (30,)
    assert len(bench.events(MissingChanged)) == 1


@pytest.mark.long
def test_parts_that_are_looked_after_are_bounded() -> None:
    """Of a flood of heads, 1,024 are tracked; comparing digests finds the others."""
    names = [f"p{number}" for number in range(1100)]
    bench = Bench(sender_datagrams=10_000, sender_updates=10_000)
    bench.meet("a", *names)
    for name in names:
        bench.hear("a", updates=[encode_head(name, EPOCH, 1)])
    assert len(bench.inside.missing) == 1024


def test_a_part_that_goes_on_changing_is_not_missing_while_it_is_followed() -> None:
    """For a minute a part may always be one version behind without being reported."""
    bench, owner = Bench(probe_interval=1000.0, probe_timeout=500.0), gossip("o")
    bench.meet("o")
    for version in range(1, 61):
        owner.publish("k", bytes(version), NOW)
        bench.hear("o", updates=[encode_head("o", EPOCH, version)])
        for call in bench.calls("fetch"):
            converse(call, owner.accept(bench.core.address, bench.now), bench.now)
        bench.hear("o", updates=[encode_head("o", EPOCH, version + 1)])
        bench.run(1.0)
        assert not bench.events(MissingChanged)
        assert not bench.events(ConditionChanged)


@pytest.mark.parametrize(("takes", "is_marked"), [(10, False), (20, True), (40, True)])
def test_a_replica_that_is_30_s_behind_is_marked_until_it_has_caught_up(takes, is_marked) -> None:
    """Each snapshot is `takes` seconds old when it arrives, and twice that before the next."""
    bench, marked = _Lacking(), []
    for second in range(2, 140):
        bench.hear("o", updates=[encode_head("o", EPOCH, second)])
        age = takes if second < 130 else 1
        if second % age == 0:
            bench.inside.replicas.merge_snapshot("o", EPOCH, second - age, {}, bench.now)
        bench.run(1.0)
        marked.append(bool(bench.core.missing))
    assert set(marked[32:128]) == {is_marked}
    assert not any(marked[:28] + marked[130:])


def test_a_part_that_is_refused_for_its_size_is_missing() -> None:
    """If a part would exceed its limit of records, answers name its owner as missing."""
    bench = _Lacking("full")
    records = {f"k{number}": b"" for number in range(PART_RECORDS)}
    bench.inside.replicas.merge_snapshot("full", EPOCH, PART_RECORDS, records, bench.now)
    bench.run(5.0)
    bench.hear("full", updates=[delta("full", PART_RECORDS, ("more", b""))])
    bench.refuse_for(40.0)
    said = bench.reason()
    assert said is not None
    assert "the registrations of full have been missing" in said
