"""The error of a full peer names the limit, and nothing changes."""

from collections.abc import Callable
from contextlib import suppress

import pytest
from real.needed import outside_ci
from virtual.instant_mesh import InstantMesh

from gossamer.gossip import PART_RECORDS, VALUE_LIMIT, RecordTooLarge
from gossamer.peers.model import Registration, RegistryConfig, Unavailable

# A family of records that the registry does not read.
OTHER = "zz"


def refusal(action: Callable[[], object], limit: str) -> str:
    with pytest.raises(Unavailable, match=limit) as caught:
        action()
    assert caught.value.field == limit
    return str(caught.value)


def test_one_instance_too_many_is_refused_by_the_limits_name() -> None:
    """At the limit, registrations and takeovers by heartbeat are refused.

    A deregistration makes room.
    """
    mesh = InstantMesh("a", "b", config=RegistryConfig(instances=2))
    one, other = mesh["a"], mesh["b"]
    for name in ("1", "2"):
        one.register(name, ttl=60)
    other.register("3", ttl=60)

    said = refusal(lambda: one.register("4"), "instances")
    assert "has 2 instances" in said
    assert "another peer" in said
    assert one.ids() == other.ids() == ["1", "2", "3"]

    one.register("2", port=81)
    one.registry.deregister("orders", "1", mesh.now)
    one.register("4")
    assert other.ids() == ["2", "3", "4"]

    # A known instance needs no further place.
    mesh.run(1.0)
    other.registry.register(Registration(service="jobs", id="j", port=1, ttl=9), mesh.now)
    mesh.spread()
    again = Registration(service="jobs", id="j", port=1, ttl=9, address="10.0.0.2")
    assert one.registry.register(again, mesh.now)[1] is False

    mesh.kill("b")
    mesh.run(15.0)
    refusal(lambda: one.registry.heartbeat("orders", "3", mesh.now), "instances")
    assert one.ids() == ["2", "4", "3"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("limit", "sizes"),
    [pytest.param("records", [0], marks=outside_ci), ("bytes", [VALUE_LIMIT, 1000, 0])],
)
def test_the_limits_of_one_owner_are_told_alike(limit: str, sizes: list[int]) -> None:
    """The mesh limits the records and the bytes of one peer.

    The error names the limit that is reached.
    """
    mesh = InstantMesh("a")
    peer = mesh["a"]
    peer.register("1")
    for size in sizes:
        with suppress(RecordTooLarge):
            for number in range(PART_RECORDS):
                peer.gossip.publish(f"{OTHER}\n{size} {number}", bytes(size), mesh.now)

    said = refusal(lambda: peer.register("2"), limit)

    assert "this peer is full" in said
    assert "another peer" in said
    assert peer.ids() == ["1"]
    peer.gossip.withdraw(f"{OTHER}\n{sizes[0]} 1", mesh.now)
    peer.register("2")
    assert peer.ids() == ["1", "2"]
