"""Paths that lose some packets: by size, by direction, or between two peers."""

from collections.abc import Callable
from random import Random

import pytest
from real.faults import Transport
from real.lab import NetworkLab
from real.lab_peers import LabPeer
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import eventually, everywhere, throughout
from real.relay import Shape

pytestmark = [*needs_namespaces(), pytest.mark.long]

# An idle mesh detects a fault within a few minutes.
_FOUND = 240.0


def named(*others: str) -> Callable[[LabPeer], bool]:
    """Return a check whether a peer reports faulty paths to exactly these members."""

    def check(peer: LabPeer) -> bool:
        assert not peer.members("dead", "left")
        return set(peer.info()["paths"]) == set(others)

    return check


# Large packets are lost


@outside_ci
def test_a_limit_of_size_is_found_in_an_idle_mesh(lab: NetworkLab) -> None:
    """Both ends report the path and the loss of large packets, without any registration."""
    peers = lab.mesh(3)
    with (
        lab.drop(peers[2].host, above=1280),
        lab.drop(target=peers[2].host, above=1280),
    ):
        everywhere(peers[:2], named(peers[2].name), _FOUND)
        eventually(lambda: set(peers[2].info()["paths"]) == {"peer1", "peer2"}, _FOUND)
        for peer in peers[:2]:
            assert "large" in peer.info()["paths"]["peer3"]
    everywhere(peers, lambda peer: peer.is_calm(3), _FOUND)


@outside_ci
def test_records_that_cannot_come_are_said_to_be_missing(lab: NetworkLab) -> None:
    """`info`, lookups and the log report whose records are missing, since when and why.

    The report ends with the fault.
    """
    peers = lab.mesh(3)
    narrow, others = peers[2], peers[:2]
    others[0].register("payments", "elsewhere")
    with lab.drop(narrow.host, above=1280), lab.drop(target=narrow.host, above=1280):
        metadata = {f"key{number}": Random(number).randbytes(500).hex() for number in range(4)}
        path = "/v1/services/orders/instances/large"
        assert narrow.ask("PUT", path, {"port": 80, "metadata": metadata})[0] == 201
        narrow.register("orders", "small")
        everywhere(others, lambda peer: "missing-part" in peer.reasons(), 60)
        for peer in others:
            text = peer.reasons()["missing-part"]
            assert text.startswith("the registrations of peer3 have been missing since")
            assert [part["owner"] for part in peer.info()["missing"]] == ["peer3"]
            assert "\nmissing peer3 " in peer.gossamer("info").out
            assert peer.ask("GET", "/v1/services/payments")[1]["degraded"]
            assert peer.logged("degraded: the registrations of peer3 have been missing since")

        def names_the_path(peer: LabPeer) -> bool:
            return "large packets lost" in peer.reasons()["missing-part"]

        everywhere(others, names_the_path, 60)
    everywhere(peers, lambda peer: peer.lookup("orders") == {"large", "small"}, 60)
    everywhere(peers, lambda peer: peer.is_calm(3), _FOUND)


@outside_ci
def test_another_peer_brings_what_one_path_loses(lab: NetworkLab) -> None:
    """If two peers cannot exchange large packets, a third one delivers the records."""
    one, two, third = lab.mesh(3)
    lab.drop(one.host, two.host, above=1280)
    lab.drop(two.host, one.host, above=1280)
    metadata = {f"key{number}": Random(number).randbytes(500).hex() for number in range(4)}
    path = "/v1/services/orders/instances/large"
    assert one.ask("PUT", path, {"port": 80, "metadata": metadata})[0] == 201
    everywhere([two, third], lambda peer: peer.lookup("orders") == {"large"}, 25)


# One direction, or one pair


@outside_ci
@pytest.mark.parametrize("transport", ["udp", "tcp", None], ids=["udp", "tcp", "both"])
@pytest.mark.parametrize("above", [None, 1280], ids=["all", "large"])
def test_one_direction_between_two_peers_is_named(
    lab: NetworkLab, transport: Transport | None, above: int | None
) -> None:
    """Only the two peers report each other, no member is declared dead, and the mesh works."""
    peers = lab.mesh(4)
    one, two, *others = peers
    with lab.drop(one.host, two.host, transport=transport, above=above):
        eventually(lambda: named(two.name)(one) or named(one.name)(two), _FOUND, pause=0.5)
        one.register("orders", "meanwhile")
        everywhere(peers, lambda peer: peer.lookup("orders") == {"meanwhile"}, 30)
        throughout(lambda: not any(peer.info()["paths"] for peer in others), 5)
    everywhere(peers, lambda peer: peer.is_calm(4), _FOUND)


@outside_ci
def test_a_pair_that_is_cut_is_named_by_both(lab: NetworkLab) -> None:
    """Two peers that reach all others but not each other stay members, and report the path."""
    peers = lab.mesh(4)
    one, two, *others = peers
    lab.cut([one.host], [two.host])
    eventually(lambda: named(two.name)(one) and named(one.name)(two), _FOUND, pause=0.5)
    for peer in others:
        assert peer.info()["paths"] == {}
    lab.heal()
    everywhere(peers, lambda peer: peer.is_calm(4), _FOUND)


@outside_ci
def test_a_peer_that_hears_one_other_alone_is_named(lab: NetworkLab) -> None:
    """The peer stays a member, and reports all others from which it receives nothing."""
    peers = lab.mesh(5)
    first, *deaf, half = peers
    for peer in deaf:
        lab.drop(peer.host, half.host)
    names = {peer.name for peer in deaf}
    eventually(lambda: set(half.info()["paths"]) == names, _FOUND, pause=0.5)
    assert not first.members("dead", "left")
    lab.heal()
    everywhere(peers, lambda peer: peer.is_calm(5), _FOUND)


@outside_ci
def test_a_path_that_doubles_and_reorders_is_no_fault(lab: NetworkLab) -> None:
    """Packets that arrive twice, or out of order, change nothing and are not reported."""
    peers = lab.mesh(2)
    host = lab.host(relay=True)
    assert host.relay is not None
    shape = Shape(delay=0.02, jitter=0.1, duplicate=0.5)
    host.relay.shape(outbound=shape, inbound=shape)
    peers.append(host.peer("far", "--join", peers[0].gossip))
    everywhere(peers, lambda peer: peer.is_calm(3), 30)
    epoch = peers[2].info()["epoch"]
    for number in range(20):
        peers[number % 3].register("orders", "orders-1", port=9000 + number)
        status, answer = peers[number % 3].ask("DELETE", "/v1/services/orders/instances/orders-1")
        assert status in (200, 204), answer
        peers[number % 3].register("payments", f"payments-{number}")
    everywhere(peers, lambda peer: len(peer.lookup("payments")) == 20, 30)
    throughout(lambda: not any(peer.lookup("orders") for peer in peers), 5)
    assert all(peer.is_calm(3) for peer in peers)
    assert peers[2].info()["epoch"] == epoch
