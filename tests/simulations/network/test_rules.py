from collections.abc import Callable
from math import inf, nan

import pytest
from hypothesis import given, strategies as st
from virtual.three_hosts import A, B, C, Talk, ThreeHosts

from gossamer.simulations import (
    Address,
    Bandwidth,
    Block,
    ConstantLatency,
    Cut,
    Datagram,
    Duplication,
    Hold,
    Lag,
    LogNormalLatency,
    Loss,
    OneWayCut,
    Reordering,
    Rule,
    Silence,
    UniformLatency,
    ZoneLatency,
    dial,
)
from gossamer.simulations.network import Firewall


@pytest.fixture
def world() -> ThreeHosts:
    return ThreeHosts()


def test_constant_latency_applies_to_its_hosts_alone(world: ThreeHosts) -> None:
    """Packets from and to this host have its latency, and others the default."""
    world.fabric.add(ConstantLatency(0.4, hosts=[B[0]]))
    world.send(A, B)
    world.send(B, C)
    world.send(A, C)
    world.clock.run_for(1.0)

    assert world.heard == [
        (A[0], C[0], b"x"),
        (A[0], B[0], b"x"),
        (B[0], C[0], b"x"),
    ]
    assert world.times == [0.1, 0.4, 0.4]


def test_uniform_latency_stays_within_its_bounds(world: ThreeHosts) -> None:
    """All delays lie between the bounds, and they differ."""
    world.fabric.add(UniformLatency(0.2, 0.3))
    for _ in range(200):
        world.send(A, B)
    world.clock.run_for(1.0)

    assert 0.2 <= min(world.times) < 0.21
    assert 0.29 < max(world.times) <= 0.3


def test_uniform_latency_passes_for_other_hosts(world: ThreeHosts) -> None:
    """A latency for one host leaves the others to the next rule."""
    world.fabric.add(UniformLatency(0.2, 0.3, hosts=[C[0]]))
    world.send(A, B)
    world.clock.run_for(1.0)

    assert world.times == [0.1]


def test_lag_comes_on_top(world: ThreeHosts) -> None:
    """Several lags add up, and the latency is added to them."""
    world.fabric.add(Lag(1.0, hosts=[A[0]]))
    world.fabric.add(Lag(2.0))
    world.send(A, B)
    world.send(C, B)
    world.clock.run_for(10.0)

    assert world.times == pytest.approx([2.1, 3.1])


@pytest.mark.parametrize(("probability", "arrived"), [(0.0, 1000), (1.0, 0)])
def test_loss_at_its_ends(world: ThreeHosts, probability: float, arrived: int) -> None:
    """At 0 every packet arrives, and at 1 none."""
    world.fabric.add(Loss(probability))
    for _ in range(1000):
        world.send(A, B)
    world.clock.run_for(1.0)

    assert len(world.heard) == arrived


def test_loss_takes_its_share(world: ThreeHosts) -> None:
    """At 0.1, about a tenth is lost, and every packet is either lost or delivered."""
    world.fabric.add(Loss(0.1))
    for _ in range(2000):
        world.send(A, B)
    world.clock.run_for(1.0)

    assert 150 < world.fabric.dropped < 250
    assert world.fabric.dropped + world.fabric.delivered == 2000


def test_loss_delays_streams_instead(world: ThreeHosts) -> None:
    """A stream's pieces all arrive in order, even if the link loses half of the packets."""
    world.fabric.add(Loss(0.5))
    talk = Talk()
    end = dial(world.fabric, A, B, talk)
    pieces = [bytes([number]) for number in range(50)]
    for piece in pieces:
        end.send(piece)
    end.finish()
    world.clock.run_for(120.0)

    assert talk.said == ["opened"]
    far = end.other.handler
    assert isinstance(far, Talk)
    assert far.said == [*pieces, "ended"]


def test_duplication_delivers_twice_and_never_more(world: ThreeHosts) -> None:
    """At probability 1, each datagram arrives exactly twice, and each piece of a stream once."""
    world.fabric.add(Duplication(1.0))
    world.send(A, B)
    end = dial(world.fabric, A, C, Talk())
    end.send(b"once")
    world.clock.run_for(1.0)

    assert world.heard == [(A[0], B[0], b"x")] * 2
    far = end.other.handler
    assert isinstance(far, Talk)
    assert far.said == [b"once"]


def test_duplication_keeps_the_lag_of_the_original(world: ThreeHosts) -> None:
    """The copy does not change the delays of other rules for the original."""
    world.fabric.add(Duplication(1.0))
    world.fabric.add(Lag(1.0))
    world.send(A, B)
    world.clock.run_for(5.0)

    assert world.times == pytest.approx([1.1, 1.1])


def test_reordering_lets_later_datagrams_overtake(world: ThreeHosts) -> None:
    """Some datagrams take longer by a fixed time; all arrive, in another order."""
    world.fabric.add(Reordering(0.25, 0.5))
    data = [number.to_bytes(2, "big") for number in range(2000)]
    for each in data:
        world.send(A, B, each)
    world.clock.run_for(2.0)

    assert {round(time, 9) for time in world.times} == {0.1, 0.6}
    assert 400 < world.times.count(0.6) < 600
    heard = [each for _, _, each in world.heard]
    assert heard != data
    assert sorted(heard) == data


def test_reordering_leaves_streams_alone(world: ThreeHosts) -> None:
    """A stream is no slower on a link that reorders every datagram."""
    world.fabric.add(Reordering(1.0, 5.0))
    talk = Talk()
    end = dial(world.fabric, A, B, talk)
    end.send(b"piece")
    world.clock.run_for(0.25)

    assert talk.said == ["opened"]
    far = end.other.handler
    assert isinstance(far, Talk)
    assert far.said == [b"piece"]


@pytest.mark.parametrize(("probability", "seconds", "at"), [(0.0, 5.0, 0.1), (1.0, 0.0, 0.1)])
def test_reordering_at_its_ends_is_none(
    world: ThreeHosts, probability: float, seconds: float, at: float
) -> None:
    """A probability or an extra time of 0 changes nothing."""
    world.fabric.add(Reordering(probability, seconds))
    for _ in range(50):
        world.send(A, B)
    world.clock.run_for(10.0)

    assert world.times == [at] * 50


def test_a_partition_separates_groups_both_ways(world: ThreeHosts) -> None:
    """No packet passes between the groups; packets within one, and of other hosts, do."""
    world.fabric.add(Cut([A[0]], [B[0]]))

    assert not world.passes(A, B)
    assert not world.passes(B, A)
    assert world.passes(A, C)
    assert world.passes(C, B)


def test_a_partition_may_have_three_sides(world: ThreeHosts) -> None:
    """Each of the three groups is alone."""
    world.fabric.add(Cut([A[0]], [B[0]], [C[0]]))

    assert not any(world.passes(x, y) for x, y in [(A, B), (B, C), (C, A)])
    assert world.passes(A, A)


def test_a_one_way_partition_leaves_the_way_back(world: ThreeHosts) -> None:
    """Only the given direction is lost, including packets in flight."""
    world.send(A, B)
    world.fabric.add(OneWayCut([A[0]], [B[0], C[0]]))

    assert world.passes(B, A)
    assert not world.passes(A, C)
    assert world.heard == [(B[0], A[0], b"x")]


def test_a_one_way_partition_can_be_of_one_transport(world: ThreeHosts) -> None:
    """The other transport still works."""
    with world.fabric.add(OneWayCut([A[0]], [B[0]], kind="stream")):
        assert world.passes(A, B)
    with world.fabric.add(OneWayCut([A[0]], [B[0]], kind="udp")):
        assert not world.passes(A, B)


@pytest.mark.parametrize(("size", "most"), [(100, 140), (5000, 1500)])
def test_a_one_way_partition_can_be_of_large_packets(
    world: ThreeHosts, size: int, most: int
) -> None:
    """The limit includes headers; a stream's pieces travel in packets of up to 1,500 bytes."""
    for above, arrives in ((most - 1, False), (most, True)):
        talk = Talk()
        stream = dial(world.fabric, A, B, talk)
        world.clock.run_for(1.0)
        with world.fabric.add(OneWayCut([A[0]], [B[0]], above=above)):
            stream.send(bytes(size))
            world.clock.run_for(0.15)
            far = stream.other.handler
            assert isinstance(far, Talk)
            assert far.said == [bytes(size)] * arrives


def test_silence_is_about_all_that_a_host_does(world: ThreeHosts) -> None:
    """A silent host neither sends nor receives."""
    world.fabric.add(Silence([A[0]]))

    assert not world.passes(A, B)
    assert not world.passes(C, A)
    assert world.passes(B, C)


def test_block_stops_one_kind(world: ThreeHosts) -> None:
    """Streams still open while datagrams are blocked, and the reverse."""
    with world.fabric.add(Block("udp")):
        assert not world.passes(A, B)
        talk = Talk()
        dial(world.fabric, A, B, talk)
        world.clock.run_for(1.0)
        assert talk.said == ["opened"]
    with world.fabric.add(Block("udp", above=1280)):
        world.send(A, B, bytes(1252))
        world.send(A, B, bytes(1253))
        world.clock.run_for(1.0)
        assert [len(data) for _, _, data in world.heard] == [1252]
    with world.fabric.add(Block("stream", hosts=[C[0]])):
        assert world.passes(A, B)
        talk = Talk()
        dial(world.fabric, A, C, talk)
        world.clock.run_for(60.0)
        assert talk.said == []


def test_hold_keeps_packets_until_release(world: ThreeHosts) -> None:
    """Held packets, including those in flight, arrive in order after the release."""
    world.send(A, B, b"in flight")
    hold = Hold([B[0]])
    world.fabric.add(hold)
    world.clock.run_for(0.01)
    world.send(A, B, b"held")
    world.send(A, C, b"free")
    world.clock.run_for(10.0)

    assert hold.waiting == 2
    assert [data for _, _, data in world.heard] == [b"free"]

    hold.release()
    world.clock.run_for(1.0)
    assert [data for _, _, data in world.heard] == [b"free", b"held", b"in flight"]
    assert world.passes(A, B)
    hold.hold()
    assert not world.passes(A, B)


def test_hold_lets_go_when_it_is_taken_away(world: ThreeHosts) -> None:
    """The removal of the rule releases its packets."""
    with world.fabric.add(Hold()):
        world.send(A, B)
        world.clock.run_for(1.0)
        assert world.heard == []
    world.clock.run_for(1.0)

    assert world.heard == [(A[0], B[0], b"x")]


def test_hold_has_a_limit(world: ThreeHosts) -> None:
    """Packets beyond the limit are lost and counted."""
    hold = Hold(limit=2)
    world.fabric.add(hold)
    for number in range(3):
        world.send(A, B, bytes([number]))

    assert (hold.waiting, world.fabric.held, world.fabric.dropped) == (2, 2, 1)


@pytest.mark.parametrize(
    "make",
    [
        lambda: ConstantLatency(-0.1),
        lambda: ConstantLatency(inf),
        lambda: ConstantLatency(nan),
        lambda: UniformLatency(0.2, 0.1),
        lambda: UniformLatency(-0.2, 0.1),
        lambda: LogNormalLatency(0.0, 0.1),
        lambda: LogNormalLatency(0.2, 0.1),
        lambda: LogNormalLatency(0.1, inf),
        lambda: LogNormalLatency(nan, 0.1),
        lambda: LogNormalLatency(1e-300, 60.0),
        lambda: ZoneLatency({"a": ""}, {}, ConstantLatency(0.1)),
        lambda: ZoneLatency({"": "z"}, {}, ConstantLatency(0.1)),
        lambda: ZoneLatency({}, dict.fromkeys([("x", "y"), ("y", "x")], Lag(1)), Lag(1)),
        lambda: Bandwidth(0.0, 10_000),
        lambda: Bandwidth(0.99, 10_000),
        lambda: Bandwidth(-1.0, 10_000),
        lambda: Bandwidth(inf, 10_000),
        lambda: Bandwidth(nan, 10_000),
        lambda: Bandwidth(1e6, 1499),
        lambda: Bandwidth(1e6, 10_000, hosts=[]),
        lambda: Reordering(1.5, 0.1),
        lambda: Reordering(0.5, -0.1),
        lambda: Reordering(0.5, inf),
        lambda: Lag(-1.0),
        lambda: Loss(-0.01),
        lambda: Loss(1.01),
        lambda: Loss(nan),
        lambda: Loss(0.1, hosts=[]),
        lambda: Loss(0.1, hosts="10.0.0.1"),
        lambda: Duplication(2.0),
        Cut,
        lambda: Cut(["a"]),
        lambda: Cut(["a"], []),
        lambda: Cut(["a", "b"], ["b"]),
        lambda: OneWayCut([], ["a"]),
        lambda: OneWayCut(["a"], []),
        lambda: Block("tcp"),
        lambda: Hold(limit=-1),
        lambda: Silence([]),
    ],
)
def test_impossible_rules_are_refused(make: Callable[[], Rule]) -> None:
    """A meaningless rule raises an error when you create it."""
    with pytest.raises(ValueError, match=r"."):
        make()


@pytest.mark.parametrize(
    ("make", "names"),
    [
        (lambda: Loss(1.5), "probability"),
        (lambda: Reordering(0.1, nan), "seconds"),
        (lambda: LogNormalLatency(0.0, 0.1), "median.*ConstantLatency"),
        (lambda: LogNormalLatency(0.1, 0.01), "p99"),
        (lambda: Bandwidth(0.0, 2000), "rate"),
        (lambda: Bandwidth(1e6, 100), "queue.*1500"),
        (lambda: Lag(-1.0), "seconds"),
    ],
)
def test_a_refusal_names_the_parameter(make: Callable[[], Rule], names: str) -> None:
    """The error names the parameter and its valid values."""
    with pytest.raises(ValueError, match=names):
        make()


_LISTED = "10.1.0.1"
_SCOPED: list[Callable[[list[str]], Rule]] = [
    lambda hosts: ConstantLatency(0.1, hosts),
    lambda hosts: UniformLatency(0.1, 0.2, hosts),
    lambda hosts: LogNormalLatency(0.1, 0.2, hosts),
    lambda hosts: Lag(1.0, hosts),
    lambda hosts: Loss(1.0, hosts),
    lambda hosts: Duplication(1.0, hosts),
    lambda hosts: Reordering(1.0, 1.0, hosts),
    lambda hosts: Bandwidth(1000.0, 1500, hosts),
    lambda hosts: Cut(hosts, ["10.1.0.2"]),
    lambda hosts: OneWayCut(hosts, ["10.1.0.2"]),
    Silence,
    lambda hosts: Block("udp", hosts),
    Hold,
]
_stranger = st.builds(
    lambda number: ("10.9.0." + str(number), 1), st.integers(min_value=1, max_value=250)
)


@given(make=st.sampled_from(_SCOPED), source=_stranger, target=_stranger)
def test_rules_leave_alone_whom_they_do_not_name(
    make: Callable[[list[str]], Rule], source: Address, target: Address
) -> None:
    """A rule has no effect on packets between other hosts, nor on the random numbers."""
    world = ThreeHosts()
    dice = world.fabric.rng.getstate()
    rule = make([_LISTED])
    world.fabric.add(rule)
    packet = Datagram(source, target, bytes(2000))

    assert rule.judge(packet, world.fabric) is None
    assert packet.lag == 0.0
    assert world.fabric.rng.getstate() == dice
    assert world.fabric.sent == 0


def test_the_first_verdict_wins(world: ThreeHosts) -> None:
    """The rule added last decides, and the others never see the packet."""
    world.fabric.add(Loss(1.0))
    with world.fabric.add(ConstantLatency(0.7)):
        world.send(A, B)
    world.send(A, B)
    world.clock.run_for(1.0)

    assert world.times == [0.7]
    assert world.fabric.dropped == 1


@pytest.mark.parametrize("make", _SCOPED)
def test_a_guard_takes_its_rule_away(make: Callable[[list[str]], Rule]) -> None:
    """Afterwards, only the remaining rules decide about a packet."""
    world = ThreeHosts()
    guard = world.fabric.add(make([A[0]]))
    guard.remove()
    start = world.clock.now
    world.send(A, B)
    world.clock.run_for(10.0)

    assert world.times == [pytest.approx(start + 0.1)]
    assert not guard.active


def test_a_partition_takes_what_waits_in_a_link(world: ThreeHosts) -> None:
    """Rules that only add time leave a packet in flight, where a partition can drop it."""
    world.fabric.add(Bandwidth(8 * 1028, 1500))
    world.fabric.add(Reordering(1.0, 1.0))
    world.send(A, B, bytes(1000))
    world.clock.run_for(2.0)
    with world.fabric.add(Cut([A[0]], [B[0]])):
        world.clock.run_for(1.0)

    assert world.heard == []
    assert world.fabric.dropped == 1


@pytest.mark.parametrize("inbound", [True, False])
def test_a_firewall_lets_datagrams_through_only_as_replies(world: ThreeHosts, inbound) -> None:
    world.fabric.add(Firewall([A[0]], inbound=inbound))
    opener, other = (A, B) if inbound else (B, A)

    def passes(source: Address, destination: Address) -> bool:
        world.heard.clear()
        world.send(source, destination)
        world.clock.run_for(1.0)
        return bool(world.heard)

    assert not passes(other, opener)
    assert passes(opener, other)
    assert passes(other, opener)
    world.clock.run_for(30.0)
    assert not passes(other, opener)
