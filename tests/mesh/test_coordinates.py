"""Coordinates in a mesh: any peer estimates any pair, also of members that came or moved."""

from itertools import combinations
from statistics import median

import pytest
from real.needed import outside_ci

from gossamer.simulations import Carrier, Loss, Mesh, Packet, Rule, SimulatedPeer, host_address

ROUND_TRIPS = ((0.001, 0.020, 0.070), (0.020, 0.001, 0.080), (0.070, 0.080, 0.001))


class Sites(Rule):
    """Three data centers, which take turns by the numbers of the hosts."""

    def __init__(self) -> None:
        self.of = {host_address(number)[0]: number % 3 for number in range(100)}

    def judge(self, packet: Packet, fabric: Carrier) -> float:
        return ROUND_TRIPS[self.of[packet.source[0]]][self.of[packet.destination[0]]] / 2

    def errors(self, asked: SimulatedPeer, pairs) -> list[float]:
        return [
            abs(
                asked.gossip.estimate(a.name, b.name)
                - ROUND_TRIPS[self.of[a.address[0]]][self.of[b.address[0]]]
            )
            for a, b in pairs
        ]


def started(
    count: int, seconds: float, *, zones: bool = False, seed: int = 1
) -> tuple[Mesh, Sites]:
    sites = Sites()
    mesh = Mesh(seed, latency=sites, trace=False, keep_history=False)
    for peer in mesh.settle(count, zone_of=lambda number: f"dc{number % 3}" if zones else ""):
        peer.gossip.inside.coordinates.is_new = True
    mesh.run_for(seconds)
    return mesh, sites


def test_a_small_mesh_knows_its_distances_within_seconds() -> None:
    mesh, sites = started(6, 15)
    assert median(sites.errors(mesh["p0"], combinations(mesh, 2))) < 0.003


@pytest.mark.long
@pytest.mark.parametrize("zones", [False, pytest.param(True, marks=outside_ci)])
def test_a_peer_estimates_members_that_it_has_never_probed(zones: bool) -> None:
    errors = []
    for seed in 1, 2, 3:  # this early, the errors of single runs differ by a factor of five
        mesh, sites = started(33, 0, zones=zones, seed=seed)
        mesh.fabric.add(Loss(0.05))
        mesh.run_for(30)
        assert any(row.rtt is None for row in mesh["p0"].gossip.members.values())
        errors += sites.errors(mesh["p0"], combinations(mesh, 2))
    assert median(errors) < (0.008 if zones else 0.004)


@pytest.mark.long
def test_all_learn_the_coordinate_of_a_new_member_soon() -> None:
    mesh = Mesh(1, trace=False, keep_history=False)
    mesh.settle(40)
    new = mesh.add(seeds=[mesh["p0"].address])
    mesh.run_for(12)
    assert all(new.name in peer.gossip.coordinates() for peer in mesh)


@pytest.mark.long
def test_the_estimates_follow_a_member_that_moves() -> None:
    mesh, sites = started(6, 40)
    moved, *others = mesh
    sites.of[moved.address[0]] = 2
    mesh.run_for(200)
    assert max(sites.errors(others[0], [(moved, each) for each in others])) < 0.01
