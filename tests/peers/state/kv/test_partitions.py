"""Both sides of a partition write keys.

Afterwards all peers have the same ones, and no value is lost.
"""

import pytest
from real.needed import outside_ci
from virtual.instant_mesh import InstantMesh
from virtual.planted import PlantedError, collecting

LEFT, RIGHT = range(6_000), range(4_000, 10_000)
BOTH = LEFT[4_000:]


@pytest.mark.long
@outside_ci
def test_10_000_keys_that_both_sides_wrote_are_equal_5_s_after_the_partition() -> None:
    """Each key that both sides wrote has one conflict copy, at all peers."""
    mesh = InstantMesh("a", "b", "c", "d")
    mesh.cut("ab", "cd")
    mesh.run(30.0)
    for names, keys in (("ab", LEFT), ("cd", RIGHT)):
        for number in keys:
            name = names[number % 2]
            mesh[name].kv.put(f"key/{number}", f"{name} {number}", now=mesh.now)
        mesh.run(1.0)
    mesh.cuts.clear()
    mesh.run(5.0)
    peers = list(mesh.peers.values())
    assert len({peer.gossip.root for peer in peers}) == 1
    found = [{each.key: each.text for each in peer.kv.items()} for peer in peers]
    assert found[0] == {
        f"key/{number}": f"{('cd' if number in RIGHT else 'ab')[number % 2]} {number}"
        for number in range(10_000)
    }
    lost = [{each.key: each.text for each in peer.kv.conflicts("", mesh.now)} for peer in peers]
    assert lost[0] == {f"key/{number}": f"{'ab'[number % 2]} {number}" for number in BOTH}
    for peer in range(1, 4):
        assert found[peer] == found[0]
        assert lost[peer] == lost[0]


def test_followers_that_fail_keep_no_peer_from_a_value() -> None:
    """Values arrive although a watch of keys and the history fail."""
    quarantine, told = collecting()
    mesh = InstantMesh("a", "b", quarantine=quarantine)
    mesh.cut("a", "b")
    mesh.run(30.0)
    for name in "ab":
        mesh[name].kv.put("key", name, now=mesh.now)
        mesh.run(1.0)

    def fail(_: object) -> None:
        raise PlantedError("planted")

    mesh["a"].kv.subscribe("", fail)
    mesh["a"].kv.follow_conflicts(fail)
    mesh.cuts.clear()
    mesh.run(5.0)
    assert {each.by for each in told} == {"watch", "history"}
    for peer in mesh.peers.values():
        assert [each.text for each in peer.kv.items()] == ["b"]
        assert [each.text for each in peer.kv.conflicts("", mesh.now)] == ["a"]
