"""Many accusations in one table, as they arrive from the other side of a healed partition."""

from itertools import pairwise

import pytest
from hypothesis import given, settings, strategies as st
from real.needed import outside_ci
from virtual.cores import EPOCH, Bench, about, address_of

from gossamer.gossip import MemberSuspected, Status
from gossamer.gossip.membership._suspicions import _NOTIFIED, _PATIENCE
from gossamer.gossip.state import MemberUpdate, decode_member_update

NAMES = [f"m{number:02}" for number in range(90)]


@pytest.fixture
def bench() -> Bench:
    """Return a core that lists ninety living members and `teller`, and sends no probes."""
    bench = Bench(probe_interval=1.0)
    bench.meet("teller", *NAMES)
    bench.context.timers.clear()
    return bench


def _tell(bench: Bench, names: list[str], **changes: object) -> None:
    """Merge a table from `teller` in which these members are dead."""
    table = [about(name, Status.DEAD, **changes) for name in names]
    told = [(each, each.encode(), 0) for each in table]
    bench.inside.membership.merge_table(told, "teller", bench.now)


def _suspects(bench: Bench) -> set[str]:
    return {name for name, row in bench.core.members.items() if row.status is Status.SUSPECT}


def _told(bench: Bench) -> dict[str, MemberUpdate]:
    """Return the accusations that the core sent to accused members, by name."""
    told = {}
    for item in bench.sent():
        for update in item.packet.updates:
            said = decode_member_update(update)
            if said.status is Status.SUSPECT and item.address == address_of(said.name):
                told[said.name] = said
    return told


def test_a_few_are_suspected_at_once(bench: Bench) -> None:
    """Seven accusations are fewer than a partition would cause, and lead to ordinary suspicions."""
    _tell(bench, NAMES[:7])
    assert _suspects(bench) == set(NAMES[:7])
    assert bench.counts("doubts") == (0,)


def test_many_are_told_and_not_suspected(bench: Bench) -> None:
    """No member is suspected yet; some of the accused get the accusation and can refute it."""
    _tell(bench, NAMES)
    assert not _suspects(bench)
    assert not bench.events(MemberSuspected)
    assert bench.counts("doubts") == (len(NAMES),)
    told = _told(bench)
    assert len(told) == _NOTIFIED
    assert {each.accuser for each in told.values()} == {"teller"}


def test_the_boundary_is_eight_in_one_table(bench: Bench) -> None:
    """Eight accusations in one table count as many."""
    _tell(bench, NAMES[:8])
    assert not _suspects(bench)
    assert len(_told(bench)) == 8


def test_who_does_not_speak_up_is_suspected_in_the_end(bench: Bench) -> None:
    """After three periods, only the members that have not refuted are suspected."""
    _tell(bench, NAMES)
    spoke = NAMES[:30]
    bench.run(1.0)
    for name in spoke:
        bench.hear(name, updates=[about(name, incarnation=1).encode()])
    bench.run(_PATIENCE - 1.01)
    assert not _suspects(bench)
    bench.run(0.02)
    assert _suspects(bench) == set(NAMES[30:])
    assert bench.counts("doubts") == (0,)


def test_many_suspicions_begin_in_several_ticks() -> None:
    """Slow followers between these ticks do not make the peer think that it was suspended."""
    bench, names = Bench(), [f"n{number}" for number in range(300)]
    bench.meet("teller", *names)
    _tell(bench, names)
    bench.run(_PATIENCE - 0.01)
    now, found = bench.now + 0.02, [0]

    while found[-1] < len(names) and len(found) < 10:
        bench.core.tick(now)
        found.append(len(_suspects(bench)))
        now += 0.1

    assert found[-1] == len(names)
    assert max(after - before for before, after in pairwise(found)) == 64
    assert bench.counts("lags") == (0,)


def test_doubts_of_a_former_life_are_dropped(bench: Bench) -> None:
    """A member that began a new epoch meanwhile is not suspected for the old one."""
    _tell(bench, NAMES)
    for name in NAMES:
        bench.hear(name, updates=[about(name, epoch=EPOCH + 5).encode()], epoch=EPOCH + 5)
    bench.run(_PATIENCE + 0.1)
    assert not _suspects(bench)


@pytest.mark.long
@settings(max_examples=30)
@given(st.lists(st.lists(st.sampled_from(NAMES), unique=True), max_size=12))
def test_doubts_are_bounded_by_the_members(tables: list[list[str]]) -> None:
    """However often tables accuse members, there is at most one doubt per member."""
    bench = Bench()
    bench.meet("teller", *NAMES)
    for names in tables:
        _tell(bench, names)
        assert bench.counts("doubts")[0] <= len(NAMES)


@pytest.mark.long
@outside_ci
def test_a_healed_partition_has_nobody_suspect_its_own_side() -> None:
    """After a partition of 100 peers heals, few suspect members of their own side."""
    from gossamer.simulations import Mesh

    mesh = Mesh(3, trace=False)
    peers = mesh.settle(100)
    mesh.run_for(2)
    mesh.cut(peers[:50], peers[50:])
    mesh.run_for(60)
    healed = mesh.now
    mesh.heal()
    mesh.run_for(10)
    assert mesh.converged()
    sides = {peer.name: number < 50 for number, peer in enumerate(peers)}
    own = [
        event
        for peer in peers
        for when, event in peer.history
        if when > healed
        and isinstance(event, MemberSuspected)
        and sides[event.member.name] == sides[peer.name]
    ]
    # Ten seeds gave 0 to 148; without doubts it was 363 to 986.
    assert len(own) < 300
