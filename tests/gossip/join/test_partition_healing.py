"""Finding members again that were declared dead."""

from collections import Counter

import pytest
from virtual.cores import (
    Bench,
    Link,
    about,
    address_of,
    declare_dead,
    gossip,
)

from gossamer.gossip import Address, Resolved, Status
from gossamer.gossip.messages import Ack, Ping
from gossamer.simulations import Mesh

SEEDS: list[Address] = [(f"10.1.1.{number}", 1) for number in range(1, 6)]


def _heal_pings(bench: Bench, seconds: float) -> int:
    count = 0
    until = bench.now + seconds
    while bench.now < until:
        bench.run(1)
        for item in bench.sent(Ping):
            name = item.told(Ping).target
            row = bench.core.members.get(str(name))
            if row is None or row.status is Status.DEAD:
                count += 1
            else:
                bench.hear(str(name), Ack(item.packet.messages[0].sequence, bench.core.root))
        bench.calls()
    return count


@pytest.mark.long
@pytest.mark.parametrize("dead", [1, 20])
def test_the_dead_are_tried_again_at_a_bounded_rate(dead: int) -> None:
    """A peer pings at most one dead member per period.

    With ten living members, it pings each dead one in about two of ten periods.
    """
    bench = Bench()
    names = [f"m{number}" for number in range(9)]
    gone = [f"x{number}" for number in range(dead)]
    bench.meet(*names, *gone)
    for name in gone:
        bench.hear("m0", updates=[about(name, Status.DEAD).encode()])
    bench.inside.joining.acquainted()
    pings = _heal_pings(bench, 400)
    share = min(1.0, 2 * dead / 10)
    assert 0.6 * share * 400 <= pings <= min(420, 1.4 * share * 400)


def test_seeds_where_nobody_lives_are_tried_as_the_dead_are() -> None:
    """A seed without a living member is pinged for ever; a seed with a member is not."""
    bench = Bench()
    link = Link(bench.core, gossip("s"))
    bench.core.join([address_of("s"), SEEDS[0]], link.now)
    link.run(40)
    pinged = {t for s, t, _ in link.datagrams if s == bench.core.address}
    assert bench.core.joined
    assert pinged == {address_of("s"), SEEDS[0]}
    count = sum(1 for _, t, _ in link.datagrams if t == SEEDS[0])
    assert 15 <= count <= 60


@pytest.mark.parametrize("is_optional", [False, True], ids=["hosts", "ports"])
def test_the_seed_that_was_lost_last_shares_its_pings_with_no_other(is_optional: bool) -> None:
    """Twenty seeds never had a member, as retired hosts or the free ports of a range."""
    bench, seed = Bench(), gossip("s")
    vacant = [("10.1.1.1", port) for port in range(1, 21)]
    link = Link(bench.core, seed)
    given = {str(at): Resolved([at], is_optional=is_optional) for at in [*vacant, seed.address]}
    bench.core.join(given, link.now)
    link.run(20)
    seed.leave(link.now)
    link.run(1)
    del link.cores[seed.address]
    link.run(5)
    link.datagrams.clear()
    link.run(100)
    pings = Counter(target for _, target, _ in link.datagrams)
    assert pings.pop(seed.address) == pytest.approx(100, abs=10)
    assert pings.keys() <= {*vacant}
    assert pings.total() == pytest.approx(100 if is_optional else 400, rel=0.1)


def test_a_seed_that_returns_beside_many_dead_members_is_met_at_once() -> None:
    bench = Bench()
    names = [f"p{number}" for number in range(50)]
    bench.meet("a", *names)
    bench.inside.joining.acquainted()
    declare_dead(bench, names)
    bench.core.join([SEEDS[0]], bench.now)
    bench.run(1.5)
    for call in bench.calls():
        call.fail("refused", bench.now)
    bench.inside.healing.returned("seed", SEEDS[0], bench.now)
    assert len(bench.calls("heal")) == 1


@pytest.mark.long
def test_a_large_mesh_pings_an_absent_seed_six_times_in_a_period() -> None:
    bench = Bench()
    bench.meet(*(f"m{number}" for number in range(29)))
    bench.core.join([SEEDS[0]], bench.now)
    bench.inside.joining.acquainted()
    assert 30 * _heal_pings(bench, 400) / 400 == pytest.approx(6, rel=0.25)


def test_of_many_that_return_one_is_met_after_a_moment() -> None:
    """If 50 members return after a partition, one exchange starts after a moment.

    A single returning member gets its exchange immediately.
    """
    bench = Bench()
    names = [f"p{number}" for number in range(50)]
    bench.meet("a", *names)
    bench.inside.joining.acquainted()
    declare_dead(bench, names)
    for name in names:
        bench.inside.healing.returned(name, address_of(name), bench.now)
    assert not bench.calls("heal")
    bench.run(1.0)
    assert len(bench.calls("heal")) == 1

    alone = Bench()
    alone.meet("a", "p0")
    alone.inside.joining.acquainted()
    declare_dead(alone, ["p0"])
    alone.inside.healing.returned("p0", address_of("p0"), alone.now)
    assert len(alone.calls("heal")) == 1


def test_who_has_returned_meanwhile_is_not_met() -> None:
    """A member's own update makes the pending exchange with it unnecessary."""
    bench = Bench()
    names = ["p0", "p1", "p2"]
    bench.meet("a", *names)
    bench.inside.joining.acquainted()
    declare_dead(bench, names)
    bench.inside.healing.returned("p0", address_of("p0"), bench.now)
    bench.hear("p0", updates=[about("p0", incarnation=1).encode()])
    bench.run(1.0)
    assert not bench.calls("heal")


@pytest.mark.long
def test_long_dead_members_do_not_delay_healing() -> None:
    """With one draw from all 300, a peer would need most of a minute to find the others."""
    mesh = Mesh(1, trace=False)
    peers = mesh.settle(6)
    for number in range(300):
        death = about(f"x{number}", Status.DEAD)
        peers[0].gossip.inside.membership.merge(death, death.encode(), "", "met", mesh.now)
    mesh.run_for(70.0)
    assert len(peers[5].gossip.members) == 305
    for peer in peers[:3]:
        with mesh.cut([peer], [other for other in peers if other is not peer]):
            mesh.run_for(120.0)
        mesh.run_until(mesh.complete, 3.0)
        mesh.run_for(10.0)


@pytest.mark.parametrize(("seconds", "reviews"), [(3.0, False), (6.0, True)])
def test_only_a_long_pause_makes_a_peer_review_the_exits(seconds: float, reviews: bool) -> None:
    bench = Bench()
    bench.meet("a", "b")
    bench.core.tick(bench.now + seconds)
    assert bench.inside.healing._reviews_exits == reviews
