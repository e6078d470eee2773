"""Instances that register without an address have the address of their peer."""

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.peers.model import Registration


def _addresses(mesh: InstantMesh, at: str) -> dict[str, str]:
    found = mesh.peers[at].registry.lookup("orders", all=True)
    return {each.id: each.address for each in found}


def _register(mesh: InstantMesh, **fields: object) -> str:
    wanted = Registration(service="orders", **fields)  # type: ignore[arg-type]
    instance, _ = mesh.peers["a"].registry.register(wanted, mesh.now)
    mesh.run(0.1)
    return instance.id


def _move(mesh: InstantMesh, host: str) -> None:
    mesh.peers["a"].registry.move(host, mesh.now)
    mesh.run(0.1)


def test_instances_follow_their_peer_unless_their_address_was_given(mesh: InstantMesh) -> None:
    """An explicit address stays, even if it is the peer's own. Status and lease do not change."""
    host = mesh.peers["a"].address[0]
    _register(mesh, id="follows", port=1, ttl=30.0)
    _register(mesh, id="given", port=2, address=host)
    _register(mesh, id="elsewhere", port=3, address="192.0.2.9")
    _register(mesh, id="changed", port=4)
    _register(mesh, id="changed", port=4, address="192.0.2.9")
    mesh.peers["b"].registry.set_status("orders", "follows", "OUT_OF_SERVICE", now=mesh.now)
    mesh.run(0.1)
    before = mesh.peers["a"].registry.find("orders", "follows")
    assert before is not None
    _move(mesh, "10.7.7.7")
    for at in "abe":
        assert _addresses(mesh, at) == {
            "follows": "10.7.7.7",
            "given": host,
            "elsewhere": "192.0.2.9",
            "changed": "192.0.2.9",
        }
    after = mesh.peers["e"].registry.find("orders", "follows")
    assert after is not None
    assert (after.status, after.ttl) == ("OUT_OF_SERVICE", 30.0)
    assert after.registered_at == before.registered_at


def test_a_change_of_something_else_keeps_an_instance_with_its_peer(mesh: InstantMesh) -> None:
    """`Instance.change` repeats the address, which does not make it an explicit one."""
    host = mesh.peers["a"].address[0]
    _register(mesh, id="follows", port=1)
    _register(mesh, id="given", port=2, address=host)
    for name in ("follows", "given"):
        found = mesh.peers["a"].registry.find("orders", name)
        assert found is not None
        mesh.peers["a"].registry.register(found.change(weight=2), mesh.now)
    _move(mesh, "10.7.7.7")
    assert _addresses(mesh, "b") == {"follows": "10.7.7.7", "given": host}


def test_what_registers_again_without_an_id_is_the_same_instance(mesh: InstantMesh) -> None:
    """An id with the peer's first address stays the same after any number of moves."""
    first = _register(mesh, port=8080)
    for host in ("10.7.7.7", "10.8.8.8"):
        _move(mesh, host)
        assert _register(mesh, port=8080) == first
        assert _addresses(mesh, "b") == {first: host}
    assert _register(mesh, port=8081) == "orders-10.8.8.8-8081"
    mesh.peers["a"].registry.deregister("orders", first, mesh.now)
    mesh.run(0.1)
    assert _register(mesh, port=8080) == "orders-10.8.8.8-8080"


@pytest.mark.long
def test_what_is_gone_is_not_remembered(mesh: InstantMesh) -> None:
    """A thousand short jobs leave nothing behind."""
    registry = mesh.peers["a"].registry
    for number in range(1000):
        wanted = Registration(service="jobs", id=f"job{number}", port=1)
        registry.register(wanted, mesh.now)
        registry.deregister("jobs", f"job{number}", mesh.now)
    assert len(registry._inside.home) < 100
