"""Calls stay in their zone while it has the capacity, and no zone is overloaded."""

from hypothesis import given, strategies as st
from samples.balanced import instance

from gossamer.peers.balancing.policies import Target
from gossamer.peers.balancing.policies._chooser import spread

CAPACITIES = st.dictionaries(st.sampled_from("abcde"), st.integers(1, 50), min_size=1)


@given(CAPACITIES)
def test_no_zone_has_more_than_its_share_and_two_fifths(capacities: dict[str, int]) -> None:
    """All zones have the same number of callers.

    Zones with spare capacity never get too many calls.
    """
    targets = [
        Target(instance(port, zone=zone, weight=capacity), 0.0)
        for port, (zone, capacity) in enumerate(capacities.items(), start=1)
    ]
    work = sum(capacities.values()) / len(capacities)
    loads = dict.fromkeys(capacities, 0.0)
    for caller in capacities:
        groups = spread(targets, caller)
        assert abs(sum(group.share for group in groups) - 1.0) < 1e-9
        assert groups[0].targets[0].instance.zone == caller
        for group in groups:
            loads[str(group.targets[0].instance.zone)] += group.share * work
    for zone, capacity in capacities.items():
        assert loads[zone] <= 1.4 * capacity + 1e-9
        assert capacity < work or loads[zone] <= capacity + 1e-9


@given(CAPACITIES)
def test_a_zone_without_instances_calls_all_others_alike(capacities: dict[str, int]) -> None:
    """A caller without instances in its own zone calls all other instances equally."""
    targets = [
        Target(instance(port, zone=zone), 0.0) for port, zone in enumerate(capacities, start=1)
    ]
    assert spread(targets, "elsewhere") == [(1.0, targets)] == spread(targets, None)
