"""Probes out of turn: who is probed after a death or a suspicion, and within which budget."""

from math import inf

import pytest
from virtual.stage import Detector, members_of, zone_of

from gossamer.gossip import ConditionChanged, Status
from gossamer.gossip.membership._extra_probes import RecentDeaths, UrgentProbe, UrgentProbes

HOST = "10.9.9.9"


class Extra(Detector):
    """Records the probes that the queue starts."""

    def __init__(self, *names, **options):
        super().__init__(*names, **options)
        self.deaths = RecentDeaths(self.context)
        self._started = []
        self.urgent = UrgentProbes(
            self.context,
            self.membership.suspicions,
            self.deaths,
            self.order,
            lambda probe, now: self._started.append(probe),
        )

    def started(self, seconds=0.0):
        """Advance the clock; return and drain the probes."""
        self.run(seconds)
        started, self._started = self._started, []
        return started

    def queue(self, count):
        for number in range(count):
            self.urgent.add(str(number))
        self.urgent.start(self.now)

    def kill(self, name, accuser="judge"):
        self.tell(name, Status.DEAD, accuser, definite=True)

    def roll(self, chance):
        """Fix the number in [0, 1) that decides whether this peer is one of a few."""
        self.context.rng.random = lambda: chance


def kinds(probes):
    """Return how many probes are random samples, and how many have a known reason."""
    drawn = sum(probe.drawn for probe in probes)
    return drawn, len(probes) - drawn


@pytest.mark.parametrize(
    ("closed", "is_likely"),
    [
        ([(HOST, 1, 9.9), (HOST, 2, 0)], True),
        ([(HOST, 1, 10.1), (HOST, 2, 0)], False),
        ([(HOST, 1, 1), (HOST, 1, 0)], False),
        ([("10.8.8.8", 1, 0), (HOST, 2, 0)], False),
    ],
)
def test_deaths_are_likely_at_a_host_with_two_closed_ports_in_ten_periods(closed, is_likely):
    peer = Extra()
    for host, port, ago in closed:
        peer.deaths.closed((host, port), peer.now - ago)
    assert peer.deaths.are_likely_at(HOST, peer.now) == is_likely


@pytest.mark.parametrize(
    ("first", "pause", "are_several"),
    [("east-1", 9.9, True), ("east-1", 10.1, False), ("west-0", 0, True), ("west-1", 0, False)],
)
def test_deaths_are_related_by_host_or_zone_within_ten_periods(first, pause, are_several):
    peer = Extra("east-1", "west-1")
    row = peer.add("east-0", address=(HOST, 1))
    peer.add("west-0", address=(HOST, 2))
    peer.kill(first)
    peer.now += pause
    peer.kill("east-0")
    assert peer.deaths.are_several(row, peer.now) == are_several


def test_neighbours_are_the_living_members_of_the_host_or_else_of_the_zone():
    peer = Extra(*members_of(east=3, west=2))
    row = peer.add("east-9", address=(HOST, 1))
    peer.add("west-9", address=(HOST, 2))
    assert peer.deaths.neighbours(row, 2) == ["west-9"]
    peer.tell("west-9", Status.DEAD)
    assert sorted(peer.deaths.neighbours(row, 9)) == members_of(east=3)
    assert len(peer.deaths.neighbours(row, 2)) == 2


@pytest.mark.parametrize(("missing", "budget"), [(0, 4), (1, 8)])
def test_the_budget_of_a_period_grows_as_the_mesh_shrinks(missing, budget):
    peer = Extra()
    peer.miss(missing, answered=1)
    peer.urgent.start(peer.now)  # an empty queue begins no period
    peer.run(0.5)
    peer.queue(2 * budget + 1)
    assert [probe.name for probe in peer.started()] == [str(number) for number in range(budget)]
    peer.run(0.5)
    peer.urgent.start(peer.now)
    assert [len(peer.started(seconds)) for seconds in (0.4, 0.2, 0.8, 0.2)] == [0, budget, 0, 1]
    peer.run(1)
    assert peer.context.timers.deadline == inf


def test_the_queue_holds_each_member_once_and_at_most_1024():
    peer = Extra("far-0", "far-1")
    for number in range(1025):
        peer.urgent.add(str(number))
        peer.urgent.add("0", drawn=True)
    assert len(peer.urgent) == 1024
    peer.tell("far-0", Status.SUSPECT, "me")
    assert peer.started()[0] == UrgentProbe("0", drawn=False)
    assert len(peer.urgent) == 1020
    peer.urgent.clear()
    assert peer.started(2) == []


@pytest.mark.parametrize("state", ["aside", "left"])
def test_a_peer_outside_the_mesh_drops_its_queue(state):
    peer = Extra()
    setattr(peer.me, state, True)
    peer.queue(1)
    assert (peer.started(), len(peer.urgent)) == ([], 0)


def test_four_random_members_are_drawn_once_per_period():
    peer = Extra(*members_of(a=20))
    for _ in range(2):
        peer.urgent.draw()
        peer.urgent.start(peer.now)
        peer.urgent.draw()
        assert kinds(peer.started(1.1)) == (4, 0)


def test_sampling_continues_until_a_loss_is_over():
    peer = Extra(*members_of(a=20))
    peer.miss(3)
    peer.queue(1)
    assert kinds(peer.started(4.5)) == (16, 1)
    assert peer.events(ConditionChanged) == []
    assert peer.started(3) == []
    assert len(peer.events(ConditionChanged)) == 1


@pytest.mark.parametrize(
    ("me", "suspect", "accuser", "chance", "missing", "probes"),
    [
        ("home-me", "far-0", "home-me", 0.99, 0, 2),
        ("home-me", "far-0", "judge", 0.39, 0, 2),  # 8 of 20
        ("home-me", "far-0", "judge", 0.41, 0, 0),
        ("home-me", "far-0", "judge", 0.79, 1, 2),  # 8 of the 10 that are left
        ("far-me", "far-0", "far-me", 0.0, 0, 0),
        ("home-me", "a", "home-me", 0.0, 0, 0),
    ],
)
def test_the_accuser_and_eight_others_probe_the_zone_of_a_far_suspect(
    me, suspect, accuser, chance, missing, probes
):
    peer = Extra(*members_of(far=4, third=13), "a", "b", me=me)
    peer.miss(missing, answered=1)
    peer.roll(chance)
    peer.tell(suspect, Status.SUSPECT, accuser)
    assert [(zone_of(name), *reasons) for name, *reasons in peer.started()] == [
        ("far", False, True)
    ] * probes


def test_only_members_that_are_not_yet_suspect_show_whether_a_zone_is_gone():
    peer = Extra(*members_of(far=2, third=20))
    peer.tell("far-0", Status.SUSPECT, "me")
    peer.tell("far-1", Status.SUSPECT, "me")
    assert [probe.name for probe in peer.started(2)] == ["far-1"]


@pytest.mark.parametrize("drawn", [False, True])
@pytest.mark.parametrize("is_queued_first", [False, True])
def test_one_probe_serves_both_the_sample_and_the_suspect_zone(drawn, is_queued_first):
    peer = Extra("far-0", "far-1")
    peer.queue(4)
    peer.started()
    if is_queued_first:
        peer.urgent.add("far-1", drawn=drawn)
    peer.tell("far-0", Status.SUSPECT, "me")
    if not is_queued_first:
        peer.urgent.add("far-1", drawn=drawn)
    assert peer.started(1) == [UrgentProbe("far-1", drawn, in_suspect_zone=True)]


def test_a_far_suspect_of_a_neighbour_makes_the_peer_sample_the_mesh():
    peer = Extra(*members_of(far=19, home=1), me="home-me")
    peer.roll(0.99)
    peer.tell("far-0", Status.SUSPECT, "home-0")
    assert kinds(peer.started()) == (4, 0)


@pytest.mark.parametrize(("members", "coincidences"), [(5, 1), (29, 3)])
def test_more_suspects_than_one_or_a_tenth_make_the_peer_sample_the_mesh(members, coincidences):
    peer = Extra(*members_of(home=members), me="home-me")
    for name in members_of(home=coincidences + 1):
        assert peer.started() == []
        peer.tell(name, Status.SUSPECT)
    assert kinds(peer.started()) == (4, 0)


@pytest.mark.parametrize(
    ("accuser", "chance", "probes"), [("judge", 0.19, 2), ("judge", 0.21, 0), ("me", 0.0, None)]
)
def test_after_a_second_death_all_peers_sample_and_four_probe_the_neighbours(
    accuser, chance, probes
):
    peer = Extra(*members_of(east=5, west=36))
    peer.miss(1, answered=1)  # 4 of the 20 that are left
    peer.roll(chance)
    peer.kill("east-0", accuser)
    assert peer.started() == []
    peer.kill("east-1", accuser)
    started = peer.started()
    if probes is None:  # the accuser has probed them already, on the first refusal
        assert started == []
    else:
        assert kinds(started)[0] == 4
        assert [zone_of(probe.name) for probe in started if not probe.drawn] == ["east"] * probes


def test_a_forgotten_member_has_no_neighbours():
    peer = Extra("a", "b")
    peer.urgent.probe_neighbours("nobody", peer.now)
    assert peer.started() == []


def test_without_witnesses_nobody_is_probed_out_of_turn():
    peer = Extra(*members_of(far=6), witnesses=False)
    peer.urgent.draw()
    peer.urgent.start(peer.now)
    for name in ("far-0", "far-1"):
        peer.tell(name, Status.SUSPECT, "me")
    for name in ("far-0", "far-1"):
        peer.kill(name)
    assert peer.started(2) == []
