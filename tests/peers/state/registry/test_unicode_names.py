"""Different Unicode spellings of a name are the same service, tag, zone or key."""

from unicodedata import normalize

import pytest
from virtual.instant_mesh import InstantMesh, InstantPeer

from gossamer.peers.model import EventFilter, Registration

COMPOSED, APART = normalize("NFC", "café"), normalize("NFD", "café")
BOTH = pytest.mark.parametrize("typed", [COMPOSED, APART])


def register(peer: InstantPeer, service: str, id: str | None = None, port: int = 80) -> None:
    """Register an instance, and wait until all peers have it."""
    wanted = Registration(service=service, id=id, port=port)
    peer.registry.register(wanted, peer.mesh.now)
    peer.mesh.spread()


def keys(peer: InstantPeer) -> list[str]:
    """Return the keys of a peer's own records."""
    return list(peer.gossip.parts[peer.name].records)


@BOTH
def test_a_service_has_one_name(mesh: InstantMesh, typed: str) -> None:
    """Records keep the spelling of their writers, so peers of earlier versions find them."""
    register(mesh["a"], COMPOSED, "one")
    register(mesh["b"], APART, "two")
    for peer in mesh.peers.values():
        registry = peer.registry
        assert peer.ids(typed) == ["one", "two"]
        assert [each.name for each in registry.services()] == [COMPOSED]
        assert {each.service for each in registry.lookup(typed)} == {COMPOSED}
        assert registry.knows(typed)
        assert registry.get(typed, "two").owner == "b"
        assert registry.lookup(typed).index == registry.subscribe(typed).index
    assert keys(mesh["b"]) == [f"i\n{APART}\ntwo"]


@BOTH
def test_tags_and_zones_have_one_name_too(mesh: InstantMesh, typed: str) -> None:
    """Tags and zones are names, too.

    Metadata matches in any spelling, and is listed as it was typed.
    """
    registry = mesh["a"].registry
    for name in (COMPOSED, APART):
        wanted = Registration(
            service="a", id=str(len(name)), port=80, tags=[name], zone=name, metadata={name: name}
        )
        registry.register(wanted, mesh.now)
    found = registry.lookup("a", tag=typed, zone=typed, metadata={typed: typed})
    assert [dict(each.metadata) for each in found] == [{COMPOSED: COMPOSED}, {APART: APART}]
    assert not registry.lookup("a", tag=f"!{typed}")
    assert not registry.lookup("a", metadata={typed: f"!{typed}"})
    assert not registry.lookup("a", metadata={typed: "cafe"})


@pytest.mark.long
@BOTH
def test_what_is_decided_goes_to_every_spelling(mesh: InstantMesh, typed: str) -> None:
    """Each owner looks for it under the key of its own record."""
    mesh.cut("ac", "bde")
    register(mesh["a"], COMPOSED, "one")
    register(mesh["b"], APART, "one", port=81)
    mesh.cuts.clear()
    mesh.run(5.0)
    registry = mesh["c"].registry
    assert mesh["c"].ids(typed) == ["one"]
    registry.set_status(typed, "one", "OUT_OF_SERVICE", now=mesh.now)
    mesh.spread()
    assert {peer.status("one", typed) for peer in mesh.peers.values()} == {"OUT_OF_SERVICE"}
    for name in "ab":
        [record] = mesh[name].gossip.parts[name].records.values()
        assert b"OUT_OF_SERVICE" in record
    registry.clear_status(typed, "one", now=mesh.now)
    registry.report(typed, "one", "DOWN", now=mesh.now)
    mesh.spread()
    assert {peer.status("one", typed) for peer in mesh.peers.values()} == {"DOWN"}
    registry.deregister(typed, "one", mesh.now)
    mesh.spread()
    assert [keys(mesh[name]) for name in "ab"] == [[], []]
    assert not any(peer.registry.knows(typed) for peer in mesh.peers.values())


def test_a_service_that_registers_again_is_the_same(mesh: InstantMesh) -> None:
    """An id that was made from the service's name is the same in every spelling, at any peer."""
    register(mesh["a"], APART)
    register(mesh["a"], COMPOSED)
    assert len(keys(mesh["a"])) == 1
    register(mesh["b"], COMPOSED, f"{COMPOSED}-10.0.0.1-80", port=82)
    [found] = mesh["c"].registry.lookup(COMPOSED)
    assert (found.owner, found.id) == ("b", f"{COMPOSED}-10.0.0.1-80")
    assert keys(mesh["b"]) == keys(mesh["a"])


def test_a_subscriber_hears_of_every_spelling(mesh: InstantMesh) -> None:
    """Every call has the same name."""
    told: list[str] = []
    with mesh["c"].registry.subscribe(APART, told.append):
        register(mesh["a"], COMPOSED, "one")
        register(mesh["b"], APART, "two")
    assert told == [COMPOSED, COMPOSED]


def test_an_instance_ends_with_its_owner_alone(mesh: InstantMesh) -> None:
    """If the owner of one spelling ends its instance, lookups return the other one's record."""
    mesh.cut("a", "bcde")
    register(mesh["a"], COMPOSED, "one", port=81)
    register(mesh["b"], APART, "one", port=82)
    mesh.cuts.clear()
    mesh.run(5.0)
    latest = mesh["c"].registry.get(COMPOSED, "one")
    mesh["c"].registry.deregister(APART, "one", mesh.now, owner=latest.owner)
    mesh.spread()
    [left] = mesh["d"].registry.lookup(COMPOSED)
    assert {left.owner, latest.owner} == {"a", "b"}


@BOTH
def test_events_are_found_by_any_spelling(typed: str) -> None:
    """Events have the composed spelling."""
    wanted = EventFilter.read(service=typed, key=typed)
    assert (wanted.service, wanted.key) == (COMPOSED, COMPOSED)
