"""Different Unicode spellings of a name are the same key, unless both are stored."""

from unicodedata import normalize

import pytest
from virtual.instant_mesh import InstantMesh

COMPOSED, APART = normalize("NFC", "app/größe"), normalize("NFD", "app/größe")


@pytest.fixture
def mesh() -> InstantMesh:
    """Two peers that were cut off from each other wrote the key in two spellings."""
    mesh = InstantMesh("a", "b", "c")
    mesh.cut("a", "bc")
    mesh["a"].kv.put(COMPOSED, "early", now=mesh.now)
    mesh.run(1.0)
    mesh["b"].kv.put(APART, "late", now=mesh.now)
    mesh.cuts.clear()
    mesh.run(5.0)
    return mesh


@pytest.mark.parametrize(("first", "second"), [(COMPOSED, APART), (APART, COMPOSED)])
def test_a_key_has_one_name_and_one_value(first: str, second: str) -> None:
    """Each spelling reads, replaces and deletes the value that the other one wrote."""
    mesh = InstantMesh("a")
    store, told = mesh["a"].kv, list[str]()
    store.subscribe(second, told.append)
    written = store.put(first, "early", now=mesh.now)
    assert store.put(second, "late", stamp=written.stamp, now=mesh.now).key == COMPOSED
    assert [(each.key, each.text) for each in store.items(first[:-2])] == [(COMPOSED, "late")]
    assert [each.text for each in store.history(first)] == ["late", "early"]
    assert store.delete(second, now=mesh.now)
    assert (store.keys(), store.get(first), told) == ([], None, [COMPOSED] * 3)


def test_both_stored_spellings_are_read(mesh: InstantMesh) -> None:
    """Lists have both, so exports have them too."""
    values = {APART: "late", COMPOSED: "early"}
    for peer in mesh.peers.values():
        assert peer.kv.keys("app/gr") == list(values)
        assert {each.key: each.text for each in peer.kv.items()} == values
        for key, text in values.items():
            assert [(each.key, each.text) for each in peer.kv.history(key)] == [(key, text)]
            assert peer.kv.get(key) == peer.kv.state(key) == peer.kv.history(key)[0]


@pytest.mark.parametrize(("typed", "other"), [(COMPOSED, APART), (APART, COMPOSED)])
def test_each_stored_spelling_changes_alone(mesh: InstantMesh, typed: str, other: str) -> None:
    """A write and a deletion leave the other one, also if the deletion is repeated."""
    told: list[str] = []
    mesh["a"].kv.subscribe(typed, told.append)
    before = mesh["c"].kv.get(other)
    mesh["c"].kv.put(typed, "last", stamp=mesh["c"].kv.stamp(typed), now=mesh.now)
    mesh.run(1.0)
    assert [peer.kv.state(typed).text for peer in mesh.peers.values()] == ["last"] * 3
    assert [mesh["c"].kv.delete(typed, now=mesh.now) for _ in range(2)] == [True, False]
    mesh.run(1.0)
    assert told == [typed, typed]
    for peer in mesh.peers.values():
        assert (peer.kv.get(typed), list(peer.kv.items())) == (None, [before])
        assert peer.kv.state(typed).is_deleted
    assert mesh["c"].kv.delete(other, now=mesh.now)
    assert mesh["c"].kv.keys() == []


def test_one_call_with_both_spellings_stores_both() -> None:
    """An import relies on this, also where one of them has a value already."""
    mesh = InstantMesh("a")
    store = mesh["a"].kv
    store.put(APART, "old", now=mesh.now)
    store.put_all({APART: "1", COMPOSED: "2"}, now=mesh.now)
    assert {each.key: each.text for each in store.items()} == {APART: "1", COMPOSED: "2"}
