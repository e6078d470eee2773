"""Link-local addresses, which belong to an interface."""

import socket

import pytest

from gossamer.gossip import Address
from gossamer.peers.runtime.network._network import known_as, zoned


def test_a_zone_is_the_number_of_an_interface() -> None:
    """You can give the name or the number.

    Without a known interface, there is no address to send to.
    """
    number, name = socket.if_nameindex()[0]
    assert zoned((f"fe80::1%{name}", 7940)) == ("fe80::1", 7940, 0, number)
    assert zoned(("fe80::1%3", 7940)) == ("fe80::1", 7940, 0, 3)
    for host in ("fe80::1%nosuch", "fe80::1", "name%eth0", "10.0.0.1"):
        assert zoned((host, 7940)) is None


@pytest.mark.parametrize(
    ("found", "address"),
    [
        (("10.0.0.1", 1), ("10.0.0.1", 1)),
        (("::ffff:10.0.0.1", 1, 0, 0), ("10.0.0.1", 1)),
        (("fd00::1", 1, 0, 0), ("fd00::1", 1)),
        (("fe80::1", 1, 0, 2), ("fe80::1%2", 1)),
    ],
)
def test_what_sockets_tell_keeps_its_zone(found: tuple[object, ...], address: Address) -> None:
    """An address keeps the zone that its socket reports, so that a response can be sent back."""
    assert known_as(found) == address
