"""Self-preservation follows the evidence: whole zones, and addresses that others have taken."""

import pytest
import trio
from trio.testing import MockClock
from virtual.whole_peers import alive, ids, open_town, status, until

from gossamer.peers.model import RegistryConfig
from gossamer.peers.state.registry.losses._self_preservation import SelfPreservation

CONFIG = RegistryConfig()
EDGE = ["edge-1", "edge-2", "edge-3"]


def address(name: str) -> tuple[str, int]:
    return name, 7940


def mesh(zone: str = "edge", own_zone: str = "main") -> SelfPreservation:
    """Return a mesh of 24 peers, of which three are in `zone`."""
    found = SelfPreservation(CONFIG)
    found.place_self(own_zone, address("me"), 0.0)
    for number in range(20):
        found.lived(f"main-{number}", 0.0, "main", address(f"main-{number}"))
    for name in EDGE:
        found.lived(name, 0.0, zone, address(name))
    return found


def silence(found: SelfPreservation, names: list[str], zone: str = "edge") -> None:
    for name in names:
        found.suspected(name, 1.0, zone, address(name))
    for number, name in enumerate(names):
        found.failed(name, False, 10.0 + number)


def kept(found: SelfPreservation, now: float) -> list[str]:
    found.evaluate_losses()
    while found.deadline <= now:
        found.tick(found.deadline)
        found.evaluate_losses()
    return found.kept


def test_a_silent_zone_is_preserved_from_its_first_death_until_its_time_is_over() -> None:
    found = mesh()
    for name in EDGE:
        found.suspected(name, 1.0, "edge", address(name))
    for number, name in enumerate(EDGE):
        found.failed(name, False, 10.0 + number)
        assert kept(found, 10.0 + number) == EDGE[: number + 1]
    assert kept(found, 9 + CONFIG.preserve_for) == EDGE
    assert kept(found, 12 + CONFIG.preserve_for) == []
    assert found.remembered()["missing"] == 0


@pytest.mark.parametrize(
    ("zone", "own_zone", "silent"), [("edge", "main", 2), ("edge", "edge", 3), ("", "main", 3)]
)
def test_silence_is_no_partition_unless_it_is_of_a_whole_zone(
    zone: str, own_zone: str, silent: int
) -> None:
    found = mesh(zone, own_zone)
    silence(found, EDGE[:silent], zone)
    assert kept(found, 20.0) == []


def test_a_zone_whose_peers_left_or_died_on_evidence_is_no_partition() -> None:
    found = mesh()
    found.left("edge-1", 1.0)
    found.failed("edge-2", True, 1.0)
    silence(found, ["edge-3"])
    assert kept(found, 20.0) == []


def test_the_rest_of_a_zone_is_given_up_soon_after_one_peer_is_back() -> None:
    found = mesh()
    silence(found, EDGE)
    assert kept(found, 100.0) == EDGE
    found.lived("edge-1", 100.0, "edge", address("edge-1"))
    assert kept(found, 99 + CONFIG.preserve_settle) == EDGE[1:]
    assert kept(found, 100 + CONFIG.preserve_settle) == []


def test_a_silent_zone_stays_preserved_when_the_rest_of_a_larger_loss_is_back() -> None:
    found = mesh()
    others = [f"main-{number}" for number in range(8)]
    silence(found, EDGE)
    for name in others:
        found.failed(name, False, 15.0)
    assert kept(found, 100.0) == EDGE + others
    for name in others:
        found.lived(name, 100.0, "main", address(name))
    assert kept(found, 200.0) == EDGE


@pytest.mark.parametrize("is_early", [False, True])
def test_a_peer_whose_address_another_has_taken_is_not_preserved(is_early: bool) -> None:
    """It stays gone when the other one leaves; the rest stays preserved."""
    found = mesh()
    if is_early:
        found.lived("new", 0.5, "main", address("edge-1"))
    silence(found, EDGE)
    if not is_early:
        assert kept(found, 20.0) == EDGE
        found.lived("new", 20.0, "main", address("edge-1"))
        assert found.evaluate_losses() == ["edge-1"]
    found.left("new", 30.0)
    assert kept(found, 200.0) == EDGE[1:]


@pytest.mark.long
async def test_lookups_show_the_instances_of_a_zone_behind_a_partition(
    autojump_clock: MockClock,
) -> None:
    async with open_town() as town:
        peers = [await town.start(n, zone="edge" if n > 6 else "main") for n in range(1, 9)]
        await until(lambda: all(alive(peer) == 8 for peer in peers), 30)
        for peer in peers[6:]:
            peer.register("orders", id=peer.name, port=1)
        await until(lambda: len(peers[0].lookup("orders")) == 2, 10)
        for peer in peers[6:]:
            town.network.cut([peer.address[0]], [f"10.0.0.{n}" for n in range(1, 7)])
        await until(lambda: status(peers[0], "p7") == status(peers[0], "p8") == "dead", 60)
        await trio.sleep(15)
        found = peers[0].lookup("orders")
        assert [each.verified for each in found] == [False, False]
        assert found.degraded

        peers[6].abort()
        await peers[6].left()
        town.network.heal()
        town.network.cut(["10.0.0.8"], [f"10.0.0.{n}" for n in range(1, 8)])
        await town.start(9, ip="10.0.0.7", zone="main")
        await until(lambda: ids(peers[0], "orders") == ["p8"], 10)
