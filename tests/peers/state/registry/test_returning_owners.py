"""An instance that ended behind a partition does not show again when its owner returns."""

import pytest
from virtual.instant_mesh import InstantMesh


def cut_off_owner(count: int) -> InstantMesh:
    mesh = InstantMesh(*"abcd")
    for number in range(count):
        mesh["a"].register(str(number))
    mesh.cut("a", "bcd")
    mesh.run(40.0)
    assert mesh["b"].ids() == []
    return mesh


@pytest.mark.long
@pytest.mark.parametrize("count", [2, 100])
def test_lookups_wait_for_the_changes_of_an_owner_that_returns(count: int) -> None:
    mesh = cut_off_owner(count)
    for number in range(1, count):
        mesh["a"].registry.deregister("orders", str(number), mesh.now)
    mesh.run(10.0)
    seen: set[str] = set()
    for name in "bcd":
        mesh[name].registry.subscribe("orders", lambda _, at=mesh[name]: seen.update(at.ids()))
    mesh.cuts.clear()
    mesh.run(10.0)
    assert seen == {"0"}
    assert all(peer.ids() == ["0"] for peer in mesh.peers.values())


@pytest.mark.long
@pytest.mark.parametrize(("changes", "waits"), [(0, False), (1, True)])
def test_the_wait_ends_also_if_the_changes_never_arrive(changes: int, waits: bool) -> None:
    """Only datagrams pass, so no exchange repairs the part. Without changes there is no wait."""
    mesh = cut_off_owner(1)
    for _ in range(changes):
        mesh["a"].gossip.publish("later", bytes(5000), mesh.now)
    mesh.streams = False
    mesh.cuts.clear()
    while not mesh["b"].gossip.members["a"].status.living:
        mesh.run(0.1)
        assert mesh.now < 100
    assert mesh["b"].ids() == ([] if waits else ["0"])
    mesh.run(10.5)
    assert mesh["b"].ids() == ["0"]
