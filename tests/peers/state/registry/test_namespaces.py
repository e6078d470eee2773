"""A service in another namespace is another service, for peers of all versions."""

import pytest
from virtual.instant_mesh import InstantMesh, InstantPeer

from gossamer.peers.model import BadInput, Instance, NotFound, Registration

STAGING = "staging/orders"


def register(peer: InstantPeer, namespace: str | None = None, **fields: object) -> Instance:
    """Register instance `one` of `orders`, and wait until all peers have it."""
    given = {"service": "orders", "id": "one", "port": 80, "namespace": namespace, **fields}
    instance, _ = peer.registry.register(Registration(**given), peer.mesh.now)
    peer.mesh.spread()
    return instance


def test_services_of_one_name_are_apart(mesh: InstantMesh) -> None:
    """Each peer shows both, each in its own namespace, and lists neither in the other one."""
    register(mesh["a"], port=1)
    assert register(mesh["b"], "staging", port=2).service == STAGING
    for peer in mesh.peers.values():
        registry = peer.registry
        assert [each.port for each in registry.lookup("orders")] == [1]
        assert [each.port for each in registry.lookup(STAGING)] == [2]
        assert [each.name for each in registry.services()] == ["orders"]
        assert [each.name for each in registry.services("staging")] == [STAGING]


def test_an_instance_can_be_changed_by_its_full_name(mesh: InstantMesh) -> None:
    """Another peer overrides its status, changes it and ends it; its namesake stays."""
    register(mesh["a"])
    found = register(mesh["a"], "staging")
    other = mesh["b"].registry
    other.set_status(found.service, found.id, "DOWN", now=mesh.now)
    mesh.spread()
    assert not mesh["c"].registry.lookup(STAGING)
    assert [each.status for each in mesh["a"].registry.lookup(STAGING, all=True)] == ["DOWN"]
    other.register(other.find(found.service, found.id).change(weight=5, stamp=None), mesh.now)
    mesh.spread()
    assert mesh["c"].registry.find(found.service, found.id).weight == 5
    other.deregister(found.service, found.id, mesh.now)
    mesh.spread()
    assert mesh["a"].registry.find(found.service, found.id) is None
    assert mesh["a"].ids("orders") == ["one"]


def test_records_of_a_namespace_have_families_that_earlier_peers_do_not_show(
    mesh: InstantMesh,
) -> None:
    """Peers up to f97a7a7 know the families `i`, `o` and `r`, and count all others as unknown."""
    found = register(mesh["a"], "staging")
    mesh["b"].registry.set_status(found.service, found.id, "DOWN", now=mesh.now)
    mesh["b"].registry.report(found.service, found.id, "STARTING", now=mesh.now)
    parts = (mesh["a"].gossip.parts["a"], mesh["b"].gossip.parts["b"])
    keys = [key for part in parts for key in part.records]
    assert sorted(keys) == [f"{family}\n{STAGING}\none" for family in ("ni", "no", "nr")]


@pytest.mark.parametrize("key", [f"i\n{STAGING}\none", "ni\norders\none", "ni\n/orders\none"])
def test_a_key_in_the_wrong_family_is_refused(mesh: InstantMesh, key: str) -> None:
    """Otherwise earlier peers would show another registry."""
    register(mesh["a"])
    value = mesh["a"].gossip.parts["a"].records["i\norders\none"]
    mesh["a"].gossip.publish(key, value, mesh.now)
    mesh.spread()
    assert mesh["b"].registry.statistics()["refused_records"] == 1
    assert mesh["b"].registry.statistics()["instances"] == 1


@pytest.mark.long
@pytest.mark.parametrize("namespace", ["a/b", "..", " a", "x" * 64, 7, "a\nb"])
def test_a_namespace_that_cannot_exist_is_refused(mesh: InstantMesh, namespace: str) -> None:
    """The refusal names the field."""
    with pytest.raises(BadInput, match="namespace") as error:
        register(mesh["a"], namespace)
    assert error.value.field == "namespace"


def test_a_slash_in_a_new_name_is_still_a_mistake(mesh: InstantMesh) -> None:
    """A new service needs its namespace apart."""
    with pytest.raises(BadInput, match="must not contain '/'"):
        register(mesh["a"], service=STAGING)
    with pytest.raises(NotFound):
        mesh["a"].registry.deregister(STAGING, "one", mesh.now)


def test_subscribers_hear_of_their_own_namespace(mesh: InstantMesh) -> None:
    """None stands for the default one, and `staging/` for another one."""
    heard: dict[str | None, list[str]] = {None: [], "staging/": []}
    for service, names in heard.items():
        mesh["b"].registry.subscribe(service, names.append)
    register(mesh["a"])
    register(mesh["a"], "staging")
    register(mesh["a"], "testing")
    assert heard == {None: ["orders"], "staging/": [STAGING]}


def test_instances_return_with_a_peer_that_restarts(mesh: InstantMesh) -> None:
    """A leased one is in the records of the next life."""
    register(mesh["a"], "staging", ttl=30.0)
    mesh.kill("a")
    mesh.start("a")
    mesh.spread()
    assert [each.owner for each in mesh["b"].registry.lookup(STAGING)] == ["a"]
