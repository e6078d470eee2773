"""The address that a peer advertises, on each kind of host."""

import pytest

from gossamer.gossip import Address
from gossamer.peers import ConfigError, PeerConfig
from gossamer.peers.model import HostAddress
from gossamer.peers.runtime.network import OwnAddress, OwnAddresses, SocketNetwork, refuse_loopback

FOUR, SIX = ("0.0.0.0", 7940), ("::", 7940)
LO = (HostAddress("lo", "127.0.0.1"), HostAddress("lo", "::1"))


class Host(SocketNetwork):
    """A host that has only routes, interfaces and names.

    `roads` has the source address for each beginning of a target address. `*` and `:` are the
    default routes of IPv4 and IPv6.
    """

    def __init__(self, *interfaces: str, **names: str) -> None:
        self.roads: dict[str, str] = {}
        self.names = names
        found = (each.partition("=") for each in interfaces)
        self.interfaces = [*LO, *(HostAddress(name, host) for name, _, host in found)]

    def road(self, target: str, source: str) -> Host:
        self.roads[target] = source
        return self

    def addresses(self) -> list[HostAddress]:
        return self.interfaces

    async def source_for(self, target: Address) -> str:
        for beginning, source in self.roads.items():
            if target[0].startswith(beginning):
                return source
        default = self.roads.get(":" if ":" in target[0] else "*")
        if default is None:
            raise OSError("no route")
        return default

    async def resolve(self, host: str, port: int) -> list[Address]:
        if host not in self.names:
            raise OSError("no such name")
        return [(each, port) for each in self.names[host].split()]


def _server() -> Host:
    """Return a host with two networks, a bridge for containers, and both IP families."""
    names = {"here": "fd00::5 10.0.0.5", "web": "127.0.1.1", "localhost": "127.0.0.1"}
    host = Host("docker0=172.17.0.1", "eth0=10.0.0.3", "eth0=fe80::1", "eth0=fd00::3", **names)
    host.interfaces += [HostAddress("eth1", "192.168.7.3"), HostAddress("eth2", "")]
    return host.road("*", "10.0.0.3").road(":", "fd00::3").road("192.168.", "192.168.7.3")


async def _find(
    host: Host, bound: Address = FOUR, seeds: tuple[Address, ...] = (), advertise: str | None = None
) -> OwnAddresses:
    return await OwnAddress(PeerConfig(name="a", advertise=advertise), host, bound).find(seeds)


@pytest.mark.parametrize(
    ("advertise", "bound", "seeds", "expected"),
    [
        (None, ("10.0.0.1", 7940), (), ("10.0.0.1", 7940)),
        (None, ("127.0.0.1", 7940), (("127.0.0.1", 7941),), ("127.0.0.1", 7940)),
        (None, FOUR, (), ("10.0.0.3", 7940)),
        (None, FOUR, (("192.168.9.9", 7940),), ("192.168.7.3", 7940)),
        # Many hosts have their own name at loopback, which says nothing about the other peers.
        (None, FOUR, (("127.0.1.1", 7940),), ("10.0.0.3", 7940)),
        (None, FOUR, (("127.0.0.1", 1), ("192.168.9.9", 7940)), ("192.168.7.3", 7940)),
        (None, SIX, (("fd00::9", 7940),), ("fd00::3", 7940)),
        (None, SIX, (("10.0.0.9", 7940),), ("10.0.0.3", 7940)),
        ("10.9.9.9:1", FOUR, (), ("10.9.9.9", 1)),
        ("10.9.9.9:0", FOUR, (), ("10.9.9.9", 7940)),
        ("[::ffff:10.9.9.9]:0", FOUR, (), ("10.9.9.9", 7940)),
        ("here:0", FOUR, (), ("10.0.0.5", 7940)),
        ("here:0", SIX, (), ("fd00::5", 7940)),
        ("interface:eth1", FOUR, (), ("192.168.7.3", 7940)),
        ("interface:eth1:7000", FOUR, (), ("192.168.7.3", 7000)),
        ("localhost:0", FOUR, (), ("127.0.0.1", 7940)),
    ],
)
async def test_the_address_that_is_told(
    advertise: str | None, bound: Address, seeds: tuple[Address, ...], expected: Address
) -> None:
    """The order is: `advertise`, `bind`, the route to a seed, the default route."""
    found = await _find(_server(), bound, seeds, advertise)
    assert found.address == expected
    assert found.sure


async def test_without_a_route_the_first_interface_counts() -> None:
    """Container networks without a gateway still have an address.

    It is used until a route gives a better one.
    """
    host = Host("eth0=fe80::5", "eth0=169.254.3.4", "eth0=172.20.0.2")
    assert await _find(host) == OwnAddresses(("172.20.0.2", 7940), sure=False)


async def test_without_a_network_loopback_is_told_until_there_is_one() -> None:
    """You can try a mesh on one laptop without a network."""
    assert await _find(Host()) == OwnAddresses(("127.0.0.1", 7940), sure=False)
    found = await _find(Host("eth0=10.0.0.3", "wg0="), advertise="interface:wg0")
    assert found == OwnAddresses(("127.0.0.1", 7940), sure=False)


async def test_who_listens_on_both_families_tells_both() -> None:
    """The second address is for peers that have only the other IP family."""
    found = await _find(_server(), SIX)
    assert (found.address, found.second) == (("10.0.0.3", 7940), ("fd00::3", 7940))
    found = await _find(_server(), SIX, (("fd00::9", 1),))
    assert (found.address, found.second) == (("fd00::3", 7940), ("10.0.0.3", 7940))
    found = await _find(_server(), SIX, advertise="203.0.113.7:80")
    assert (found.address, found.second) == (("203.0.113.7", 80), ("fd00::3", 7940))
    assert (await _find(_server(), FOUR)).second is None
    assert (await _find(Host("eth0=10.0.0.3"), SIX)).second is None


async def test_where_others_see_the_peer_counts_if_it_is_an_address_of_this_host() -> None:
    """Behind NAT, other peers see an address that this host does not have. It is not advertised."""
    own = OwnAddress(PeerConfig(name="a"), _server(), FOUR)
    assert (await own.find((), seen=("192.168.7.3", 9))).address == ("192.168.7.3", 7940)
    assert (await own.find((), seen=("203.0.113.7", 9))).address == ("10.0.0.3", 7940)


@pytest.mark.parametrize(
    ("advertise", "said"),
    [
        ("nosuch:1", "does not resolve"),
        ("web:7940", "resolves to loopback on this host"),
    ],
)
async def test_what_the_operator_gave_must_lead_somewhere(advertise: str, said: str) -> None:
    """The error comes at the start, and says what to give instead."""
    with pytest.raises(ConfigError, match=said) as caught:
        await _find(_server(), advertise=advertise)
    assert caught.value.field == "advertise"


@pytest.mark.parametrize(
    ("interfaces", "said"),
    [
        (["eth0=10.0.0.3"], "no interface wg0, which the setting advertise names, only lo, eth0;"),
        (["eth0=10.0.0.3", "wg0="], "interface wg0, which the setting advertise names, has no"),
    ],
)
async def test_an_interface_may_come_up_later(interfaces: list[str], said: str) -> None:
    """The peer can start before a VPN, and reports which interface is missing."""
    host = Host(*interfaces)
    own = OwnAddress(PeerConfig(name="a", advertise="interface:wg0:7000"), host, FOUR)
    assert not (await own.find(())).sure
    assert said in own.describe_wait()
    host.interfaces += [HostAddress("wg0", "10.8.0.2")]
    assert await own.find(()) == OwnAddresses(("10.8.0.2", 7000))


@pytest.mark.parametrize(
    "virtual",
    [
        HostAddress("eth0", "10.0.0.100"),
        HostAddress("eth0:1", "10.0.0.100"),
        HostAddress("lo", "10.0.0.100", is_single=True),
        HostAddress("dummy0", "10.0.0.100", is_single=True),
    ],
)
@pytest.mark.parametrize("has_gateway", [True, False])
async def test_a_seed_that_moves_between_hosts_is_nobodys_own(
    virtual: HostAddress, has_gateway: bool
) -> None:
    """On the host that has a virtual address, the route to it has the same address as source.

    The peer does not advertise it, since it can move to another host.
    """
    host = Host().road("10.0.0.100", "10.0.0.100")
    usual = HostAddress("eth0", "10.0.0.3")
    host.interfaces += [usual, virtual] if virtual.interface[:4] == "eth0" else [virtual, usual]
    if has_gateway:
        host.road("*", "10.0.0.3")
    assert (await _find(host, seeds=(("10.0.0.100", 7940),))).address == ("10.0.0.3", 7940)


async def test_a_peer_may_be_its_own_seed_in_a_second_network() -> None:
    """All peers can have the same list of seeds, so the first peer is one of its own seeds."""
    found = await _find(
        _server().road("192.168.7.3", "192.168.7.3"), seeds=(("192.168.7.3", 7940),)
    )
    assert found == OwnAddresses(("192.168.7.3", 7940))


def test_loopback_is_refused_when_a_seed_is_elsewhere() -> None:
    """Other peers would connect to themselves."""
    refuse_loopback(("127.0.0.1", 1), [("127.0.1.1", 7940)])
    refuse_loopback(("10.0.0.1", 1), [("10.0.0.9", 7940)])
    with pytest.raises(ConfigError, match="the setting advertise or the setting bind") as caught:
        refuse_loopback(("127.0.0.1", 1), [("10.0.0.9", 7940)])
    assert caught.value.field == "advertise"
