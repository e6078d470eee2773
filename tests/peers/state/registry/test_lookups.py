"""Lookups with filters, and the order of their answers."""

from virtual.instant_mesh import InstantMesh

from gossamer.peers.model import UNFILTERED, Lookup, Registration
from gossamer.peers.state.registry.lookups._lookup_index import Spellings

V2, CANARY = "v2", "canary"


def register(mesh: InstantMesh, owner: str, id: str, **fields: object) -> None:
    wanted = Registration(service="orders", id=id, port=80, **fields)  # type: ignore[arg-type]
    mesh[owner].registry.register(wanted, mesh.now)
    mesh.spread()


def ids(found: Lookup) -> str:
    return "".join(each.id for each in found)


def test_each_condition_leaves_what_fits(mesh: InstantMesh) -> None:
    """Filters can have several tags and metadata, also negated, at any peer."""
    register(mesh, "a", "1", tags=[V2], metadata={"team": "a"})
    register(mesh, "a", "2", tags=[V2, CANARY], metadata={"team": "b"}, zone="z1")
    register(mesh, "b", "3", tags=["v1"], metadata={"team": ""})
    register(mesh, "b", "4", status="DOWN", tags=[V2])
    lookup = mesh["c"].registry.lookup

    assert ids(lookup("orders", tag=V2)) == ids(lookup("orders", tag=[V2])) == "12"
    assert ids(lookup("orders", tag=[V2, CANARY])) == "2"
    assert ids(lookup("orders", tag=[V2, "!canary"])) == "1"
    assert ids(lookup("orders", tag="!v2")) == "3"
    assert ids(lookup("orders", tag=[V2, "!v2"])) == ""
    assert ids(lookup("orders", metadata={"team": "a"})) == "1"
    assert ids(lookup("orders", metadata={"team": "!a"})) == "23"
    assert ids(lookup("orders", metadata={"team": "!a"}, all=True)) == "234"
    assert ids(lookup("orders", metadata={"team": ""})) == "3"
    assert ids(lookup("orders", metadata={"team": "!a", "no": "!such"}, zone="z1", tag=V2)) == "2"
    assert ids(lookup("orders", metadata={"no": "such"})) == ""


def test_a_near_zone_comes_first_and_the_others_follow(mesh: InstantMesh) -> None:
    """Instances whose owner is gone still come after all verified ones."""
    register(mesh, "a", "1", zone="z1", ttl=600)
    register(mesh, "a", "2", ttl=600)
    register(mesh, "b", "3")
    register(mesh, "b", "4", zone="z1")
    register(mesh, "b", "5", zone="z2")
    lookup = mesh["c"].registry.lookup
    assert ids(lookup("orders", near="z1")) == "14235"
    assert ids(lookup("orders", near="z9")) == "12345"

    mesh.kill("a")
    mesh.run(60)

    found = lookup("orders", near="z1")
    assert ids(found) == "43512"
    assert [each.verified for each in found] == [True, True, True, False, False]
    assert found.degraded


def test_an_answer_keeps_what_was_asked(mesh: InstantMesh) -> None:
    """The filter in the answer says why an instance is missing."""
    register(mesh, "a", "1", tags=[V2])
    lookup = mesh["a"].registry.lookup
    assert lookup("orders").filter == UNFILTERED
    found = lookup("orders", tag="!v2", near="z1")
    assert str(found.filter) == "with tag '!v2' near 'z1' or elsewhere"
    assert (found.index, found.reasons) == (lookup("orders").index, lookup("orders").reasons)


def test_a_service_is_found_by_another_spelling_until_it_is_gone(mesh: InstantMesh) -> None:
    """The hint names a service that this peer lists. A known service has no hint."""
    register(mesh, "a", "1")
    lookup = mesh["b"].registry.lookup
    assert lookup("ORDERS").meant == lookup("Orders ", tag=V2).meant == "orders"
    assert lookup("orders").meant is None
    assert lookup("order").meant is None
    mesh["a"].registry.deregister("orders", "1", mesh.now)
    mesh.spread()
    assert lookup("ORDERS").meant is None


def test_spellings_forget_what_is_removed() -> None:
    """If several names match, the hint is the oldest one. Removed names leave nothing behind."""
    spellings = Spellings()
    names = ["order-api", "Order.API", "order_api", "orders", "-", "ß", "x" * 128]
    for name in names:
        spellings.add(name)
    assert spellings.find("orderApi") == "order-api"
    assert spellings.find("SS") == "ß"
    assert spellings.find("X" * 128) == "x" * 128
    assert spellings.find("") == "-"
    for name in names:
        assert spellings.find(name) == name
        spellings.remove(name)
    assert len(spellings) == 0


def test_one_name_in_thousands_of_spellings_costs_no_more_than_a_few() -> None:
    """Only a few spellings are stored, and the hint is one of them.

    Names can be removed in any order.
    """
    spellings = Spellings()
    names = [f"a{'-' * number}b" for number in range(2000)]
    for name in names:
        spellings.add(name)
    assert spellings.find("AB") == "ab"
    for name in names[:8]:
        spellings.remove(name)
    assert spellings.find("AB") is None
    for name in names[8:]:
        spellings.remove(name)
    assert len(spellings) == 0
