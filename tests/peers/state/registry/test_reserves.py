"""A registration in reserve follows the later registrations of its service."""

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.peers.model import Registration


def put(mesh: InstantMesh, at: str, version: str, **fields) -> None:
    wanted = {"id": "one", "address": "10.1.0.1", "port": 80, "source": "http", **fields}
    values = {"tags": [version], "metadata": {"v": version}, "weight": int(version[1:])}
    mesh[at].registry.register(Registration(service="orders", **values, **wanted), mesh.now)
    mesh.spread()


def shown(mesh: InstantMesh) -> set[tuple]:
    found = [peer.registry.get("orders", "one") for peer in mesh.peers.values() if peer.alive]
    return {(each.owner, *each.tags, each.metadata["v"], each.weight, each.ttl) for each in found}


@pytest.fixture
def mesh() -> InstantMesh:
    return InstantMesh(*"abc")


@pytest.mark.long
@pytest.mark.parametrize(
    ("first", "last"), [(None, None), (60, 60), (10, 60), (None, 60), (5, None)]
)
def test_the_latest_values_stay_when_their_owner_dies(mesh, first, last) -> None:
    put(mesh, "a", "v1", ttl=first)
    put(mesh, "b", "v1", ttl=first)
    put(mesh, "a", "v2", ttl=last)
    assert shown(mesh) == {("a", "v2", "v2", 2, last)}
    mesh.kill("a")
    mesh.run(30.0)
    assert shown(mesh) == {("b", "v2", "v2", 2, last)}


def test_values_from_behind_a_partition_count_although_their_owner_is_dead(mesh) -> None:
    put(mesh, "b", "v1")
    mesh.cut("b", "ac")
    put(mesh, "a", "v2")
    mesh.kill("a")
    mesh.run(40.0)
    mesh.cuts.clear()
    mesh.run(40.0)
    assert shown(mesh) == {("b", "v2", "v2", 2, None)}


@pytest.mark.parametrize("fields", [{"port": 90}, {"source": "file"}])
def test_another_service_and_a_file_keep_their_values(mesh, fields) -> None:
    put(mesh, "b", "v1", **fields)
    put(mesh, "a", "v2")
    mesh.kill("a")
    mesh.run(30.0)
    assert shown(mesh) == {("b", "v1", "v1", 1, None)}
