"""Instances with a host name as address, and the IP address to which it resolves."""

from dataclasses import replace

import pytest
from virtual.instant_mesh import InstantMesh

from gossamer.peers.model import BadInput, Instance, Registration
from gossamer.peers.state.records._record_format import decode_record, encode_record, located

DATABASE = Registration(service="db", id="one", address="db.internal", port=5432, ttl=30)


def found(mesh: InstantMesh, name: str) -> Instance:
    """Return the database as a peer lists it."""
    instance = mesh[name].registry.find("db", "one")
    assert instance is not None
    return instance


def test_all_see_the_address_that_a_service_tells(mesh: InstantMesh) -> None:
    """The host name stays as it was given. A change of another field keeps both."""
    mesh["a"].registry.register(replace(DATABASE, ip="10.7.0.5"), mesh.now)
    mesh.spread()
    for name in "abcde":
        assert (found(mesh, name).address, found(mesh, name).ip) == ("db.internal", "10.7.0.5")
    mesh["b"].registry.register(found(mesh, "b").change(weight=7), mesh.now)
    mesh.spread()
    assert (found(mesh, "c").weight, found(mesh, "c").ip) == (7, "10.7.0.5")
    mesh["b"].registry.register(found(mesh, "b").change(address="other.internal"), mesh.now)
    mesh.spread()
    assert found(mesh, "c").ip is None


def test_a_numeric_address_is_its_own_ip(mesh: InstantMesh) -> None:
    """A numeric address is also the IP address.

    The service cannot give another one, and JSON does not repeat it.
    """
    wanted = replace(DATABASE, address="fd00:0::7", ip="10.7.0.5")
    instance, _ = mesh["a"].registry.register(wanted, mesh.now)
    assert instance.ip == "fd00::7"
    assert replace(instance, address="10.0.0.9").ip == "10.0.0.9"
    assert Instance.from_json(instance.to_json()).ip == "fd00::7"


@pytest.mark.long
@pytest.mark.parametrize("ip", ["db.internal", "0.0.0.0", "224.0.0.1", "", "fe80::1%eth0", 5])
def test_what_is_no_address_of_a_host_is_refused(mesh: InstantMesh, ip: str) -> None:
    """The error names the field."""
    with pytest.raises(BadInput) as caught:
        mesh["a"].registry.register(replace(DATABASE, ip=ip), mesh.now)
    assert caught.value.field == "ip"


@pytest.mark.parametrize("ip", ["127.0.1.1", "::1"])
def test_a_loopback_address_stays_on_its_host(mesh: InstantMesh, ip: str) -> None:
    """A service that resolves its own name may get such an address.

    Other hosts would call themselves.
    """
    assert mesh["a"].registry.register(replace(DATABASE, ip=ip), mesh.now)[0].ip is None


def test_what_an_owner_has_looked_up_counts_while_it_is_the_owner(mesh: InstantMesh) -> None:
    """An earlier version copies the address with the record, and never resolves the name again."""
    mesh["a"].registry.register(DATABASE, mesh.now)
    key, value = next(iter(mesh["a"].gossip.parts["a"].records.items()))
    record = encode_record(located(decode_record(value), "10.7.0.5", "a"))
    mesh["a"].gossip.publish(key, record, mesh.now)
    mesh.spread()
    assert found(mesh, "c").ip == "10.7.0.5"
    copied = replace(decode_record(record), stamp=decode_record(record).stamp + 1)
    mesh["b"].gossip.publish(key, encode_record(copied), mesh.now)
    mesh.spread()
    assert (found(mesh, "c").owner, found(mesh, "c").ip) == ("b", None)


def test_a_peer_that_takes_an_instance_over_has_its_address_at_once(mesh: InstantMesh) -> None:
    """The new owner keeps the address up to date from then on."""
    mesh["a"].registry.register(DATABASE, mesh.now)
    key, value = next(iter(mesh["a"].gossip.parts["a"].records.items()))
    record = encode_record(located(decode_record(value), "10.7.0.5", "a"))
    mesh["a"].gossip.publish(key, record, mesh.now)
    mesh.spread()
    mesh.kill("a")
    mesh.run(15.0)
    mesh["b"].registry.heartbeat("db", "one", mesh.now)
    mesh.spread()
    assert (found(mesh, "c").owner, found(mesh, "c").ip) == ("b", "10.7.0.5")
