"""Instances and lookups that you build by hand in tests."""

from dataclasses import fields

from gossamer import Instance, Lookup
from gossamer.testing import make_instance


def test_an_instance_needs_no_field() -> None:
    """A test gives only the fields that it is about, and the others have defaults."""
    instance = make_instance()
    assert (instance.service, instance.status, instance.verified) == ("orders", "UP", True)
    assert instance == make_instance()
    assert instance.id == "orders-10.0.0.1-8080"
    assert instance.to_json()["registered_at"] == "2026-01-31T12:00:00.000Z"


def test_given_fields_are_taken_as_they_are() -> None:
    """Related fields follow: the id contains the address, and the own status equals the status."""
    instance = make_instance("web", port=1, tags=["v2"], status="DOWN", weight=3)
    assert (instance.id, instance.port, instance.weight) == ("web-10.0.0.1-1", 1, 3)
    assert instance.tags == ("v2",)
    assert (instance.status, instance.own_status) == ("DOWN", "DOWN")
    assert make_instance(id="one").id == "one"


def test_every_field_can_be_given() -> None:
    """A new field of `Instance` needs one in `InstanceFields` of peers/sdk/testing/_instance.py."""
    from gossamer.peers.sdk.testing import InstanceFields

    assert set(InstanceFields.__annotations__) | {"service"} == {
        each.name for each in fields(Instance)
    }


def test_a_lookup_needs_instances_alone() -> None:
    """You can test code that takes a lookup without a peer."""
    one, other = make_instance(port=1), make_instance(port=2)
    found = Lookup("orders", [one, other])
    assert list(found) == [one, other]
    assert not found.degraded
    assert len(Lookup("orders")) == 0
