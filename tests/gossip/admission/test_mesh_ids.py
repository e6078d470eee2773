"""The ids of a mesh, and which ones remain when two peers meet."""

from hypothesis import given, strategies as st

from gossamer.gossip.admission import MeshIds
from gossamer.gossip.context import Identity
from gossamer.gossip.messages import MESH_IDS_LIMIT

_numbers = st.integers(0, 2**64 - 1)


def ids(nonce: int, *kept: int, begins: bool = False) -> MeshIds:
    found = MeshIds(Identity("a", 1, nonce, ("10.0.0.1", 1), ""), kept)
    if begins:
        found.found_mesh(0.0)
    return found


def _meet(one: MeshIds, other: MeshIds) -> None:
    ours, fresh, nonce = one.all, one.fresh, one._me.nonce
    one.merge(other.all, other._me.nonce, fresh=other.fresh)
    other.merge(ours, nonce, fresh=fresh)


@given(st.sets(_numbers, max_size=20), st.sets(_numbers, max_size=20), st.booleans(), st.booleans())
def test_both_sides_come_to_the_same(
    one: set[int], other: set[int], one_begins: bool, other_begins: bool
) -> None:
    """After meeting, both peers have the same ids, and show the smallest one of either."""
    first, second = ids(1, *one, begins=one_begins), ids(2, *other, begins=other_begins)
    before = {*first.all, *second.all} or {1}
    _meet(first, second)
    assert first.all == second.all
    assert first.present == min(before)
    assert 1 <= len(first.all) <= MESH_IDS_LIMIT
    assert not first.strange(second.all)


def test_an_id_that_nobody_else_has_is_kept_only_if_it_wins() -> None:
    """Lone peers that come and go do not displace the ids that other members store."""
    mesh = ids(1, 50, 60)
    _meet(mesh, ids(70, begins=True))
    assert [*mesh.all] == [50, 60]
    _meet(mesh, ids(40, begins=True))
    assert [*mesh.all] == [40, 50, 60]
    _meet(mesh, ids(1, 55))
    assert [*mesh.all] == [40, 50, 55, 60]


def test_a_peer_without_ids_is_of_every_mesh() -> None:
    """A newcomer without ids fits every mesh, as does a peer of a version that sends none."""
    assert not ids(1, 50).strange(())
    assert not ids(1).strange((50,))
    assert ids(1, 50).strange((51,))


def test_a_mesh_of_an_earlier_life_goes_on() -> None:
    """A peer with stored ids continues that mesh and begins no other."""
    kept = ids(1, 50)
    kept.found_mesh(0.0)
    assert (kept.all, kept.fresh) == ((50,), False)
