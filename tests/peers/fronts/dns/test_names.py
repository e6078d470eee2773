"""DNS names of services, peers, addresses and domains."""

import pytest
import trio
from trio.testing import MockClock
from virtual.resolvers import Resolver, open_resolver
from virtual.whole_peers import Town, until

from gossamer.peers import Peer


@pytest.fixture
async def peer(peer: Peer) -> Peer:
    peer.register("orders", id="a", address="10.1.0.1", port=81, tags=["v1", "eu.west"])
    peer.register("orders", id="b", address="10.1.0.2", port=82, tags=["V2"], zone="z2")
    peer.register("Mail_Box", address="10.1.0.3", port=25, ports={"grpc": 9090})
    peer.register("söhne", address="10.1.0.4", port=80)
    peer.register("xn--shne-6qa", address="10.1.0.5", port=80)
    return peer


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "addresses"),
    [
        ("orders.service.gossamer", "1 2"),
        ("ORDERS.service.Gossamer", "1 2"),
        ("orders.service.consul", "1 2"),
        ("v1.orders.service.gossamer", "1"),
        ("v2.orders.service.gossamer", "2"),
        ("eu.west.orders.service.gossamer", "1"),
        ("orders.service.z1.gossamer", "1"),
        ("v2.orders.service.Z2.consul", "2"),
        ("orders.service.dc1.consul", "1 2"),
        ("orders.query.consul", "1 2"),
        ("orders.query.dc1.consul", "1 2"),
        ("_orders._tcp.query.consul", "1 2"),
        ("_orders._udp.query.dc1.consul", "1 2"),
        ("_orders._tcp.query.dc1.dc.consul", "1 2"),
        ("_orders._tcp.query.z2.gossamer", "2"),
        ("mail_box.service.gossamer", "3"),
        ("_orders._tcp.service.gossamer", "1 2"),
        ("_orders._tcp.gossamer", "1 2"),
        ("_orders._tcp.z2.gossamer", "2"),
        ("_orders._v1.dc1.dc.consul", "1"),
        ("orders.service.z2.dc.gossamer", "2"),
        ("v1.orders.service.dc1.dc.consul", "1"),
        ("söhne.service.gossamer", "4"),
        ("xn--shne-5qa.service.gossamer", "4"),
        ("xn--SHNE-5qa.service.dc1.consul", "4"),
        ("xn--shne-6qa.service.gossamer", "5"),
        ("_orders._v2.service.gossamer", "2"),
        ("_mail_box._grpc.service.gossamer", "3"),
        ("_grpc._tcp.mail_box.service.gossamer", "3"),
    ],
)
async def test_a_service_has_many_names(resolver: Resolver, name: str, addresses: str) -> None:
    """A service's name may have a tag, a zone or a port, as in RFC 2782 or Consul, in any case."""
    expected = [f"10.1.0.{each}" for each in addresses.split()]
    assert await resolver.records(name) == expected


@pytest.mark.long
@pytest.mark.parametrize(
    "name",
    [
        "nothing.service.gossamer",
        "v3.orders.service.gossamer",
        "orders.service.z3.gossamer",
        "orders.service.dc1.gossamer",
        "_grpc._tcp.orders.service.gossamer",
        "_orders._v3.service.gossamer",
        "orders.gossamer",
        "v9.orders.query.consul",
        "_nothing._tcp.query.consul",
        "orders.service.us.region.gossamer",
        "orders.service.*.region.gossamer",
        "a.b.c.d.gossamer",
        "nobody.node.gossamer",
        "p1.node.z2.gossamer",
        "p1.node.z2.dc.gossamer",
        "orders.service.z3.dc.gossamer",
        "0a00000g.addr.gossamer",
        "0a0000.addr.gossamer",
        "0a 00 00.addr.gossamer",
        "z3.gossamer",
        "service.z3.gossamer",
    ],
)
async def test_other_names_do_not_exist(resolver: Resolver, name: str) -> None:
    """An unknown name gets NXDOMAIN, with the domain's authority."""
    message = await resolver.ask(name)
    assert message.rcode() == 3
    assert not message.answer
    domain = name.rpartition(".")[2]
    assert [str(each.name) for each in message.authority] == [f"{domain}."]


@pytest.mark.long
@pytest.mark.parametrize(
    "name",
    [
        "gossamer",
        "service.gossamer",
        "node.consul",
        "addr.gossamer",
        "z1.gossamer",
        "Z2.gossamer",
        "service.z2.gossamer",
        "dc1.consul",
        "service.dc1.consul",
        "dc.consul",
        "dc1.dc.consul",
        "service.z2.dc.gossamer",
        "_tcp.gossamer",
        "_tcp.service.gossamer",
        "_tcp.query.consul",
        "_tcp.query.dc1.consul",
        "orders._tcp.query.consul",
        "_v2.service.gossamer",
        "_tcp.orders.service.gossamer",
        "west.orders.service.gossamer",
    ],
)
async def test_names_between_exist_without_records(resolver: Resolver, name: str) -> None:
    """Resolvers that query one label after another stop at a name that does not exist."""
    assert await resolver.code(name) == "NODATA"


async def test_a_dot_in_a_name_counts_before_a_tag(resolver: Resolver, peer: Peer) -> None:
    """If the name of a service contains dots, the longest known name wins."""
    assert await resolver.records("v1.orders.service.gossamer") == ["10.1.0.1"]
    peer.register("v1.orders", address="10.1.0.9", port=1)
    assert await resolver.records("v1.orders.service.gossamer") == ["10.1.0.9"]


@pytest.mark.parametrize("name", ["Pay.api", "pay.API", "V9.orders", "Eu.Pay.api"])
async def test_a_name_may_have_dots_and_capitals(resolver: Resolver, peer: Peer, name: str) -> None:
    """It is found like one in lower case: also behind a tag, and in a namespace."""
    peer.register(name, address="10.1.0.8", port=1, tags=["blue"])
    peer.register(name, address="10.1.0.9", port=1, namespace="staging")
    assert await resolver.records(f"{name}.service.gossamer") == ["10.1.0.8"]
    assert await resolver.records(f"blue.{name}.service.gossamer") == ["10.1.0.8"]
    assert await resolver.records(f"{name}.service.staging.ns.gossamer") == ["10.1.0.9"]


async def test_a_dot_stands_for_no_other_separator(resolver: Resolver, peer: Peer) -> None:
    """A name that is only similar is another name."""
    peer.register("Pay-api", address="10.1.0.9", port=1)
    assert await resolver.code("pay.api.service.gossamer") == "NXDOMAIN"


async def test_a_name_that_dns_cannot_have_is_told(
    peer: Peer, caplog: pytest.LogCaptureFixture
) -> None:
    """The log has it at registration; a DNS client only sees that the service is not found."""
    for name in ("x" * 63, "é" * 31, f"a.{'b' * 63}"):
        peer.register(name, port=1)
    assert "DNS has no name" not in caplog.text
    for name in ("x" * 64, "é" * 32, f"a.{'b' * 64}.c", "a..b"):
        peer.register(name, port=1)
        assert f"DNS has no name for service {name}:" in caplog.text


async def test_capitals_count_only_where_names_differ_by_them(
    resolver: Resolver, peer: Peer
) -> None:
    """Eureka clients register in capitals, and DNS ignores case; `-` and `_` still differ."""
    peer.register("pay_roll", address="10.1.0.7", port=1)
    peer.register("PAY-ROLL", address="10.1.0.8", port=1)
    assert await resolver.records("pay-roll.service.gossamer") == ["10.1.0.8"]
    assert await resolver.records("pay_roll.service.gossamer") == ["10.1.0.7"]
    assert await resolver.code("payroll.service.gossamer") == "NXDOMAIN"


async def test_a_peer_has_a_name(
    resolver: Resolver, town: Town, peer: Peer, autojump_clock: MockClock
) -> None:
    """The name leads to the peer's gossip address. New members appear within about a second."""
    assert await resolver.records("P1.node.gossamer") == ["10.0.0.1"]
    assert await resolver.records("p1.node.z1.gossamer") == ["10.0.0.1"]
    assert await resolver.records("ns.gossamer") == ["10.0.0.1"]
    other = await town.start(2)
    await until(lambda: len(peer.members()) == 2, 5)
    await until(lambda: peer.members()[1].status == "alive", 5)
    await other.joined()
    await trio.sleep(1.1)
    assert await resolver.records("p2.node.consul") == ["10.0.0.2"]


async def test_an_address_has_a_name_that_spells_it(resolver: Resolver) -> None:
    """SRV records use such names as targets. Any address has one."""
    assert await resolver.records("0A000005.addr.gossamer") == ["10.0.0.5"]
    six = f"{'fd' + '0' * 29 + '7'}.addr.dc9.consul"
    assert await resolver.records(six, "AAAA") == ["fd00::7"]
    assert await resolver.code(six) == "NODATA"


async def test_an_address_leads_back_to_names(resolver: Resolver) -> None:
    """PTR records name services and peers; other addresses are left to other servers."""
    assert await resolver.records("1.0.1.10.in-addr.arpa", "PTR") == ["orders.service.gossamer."]
    assert await resolver.records("1.0.0.10.in-addr.arpa", "PTR") == ["p1.node.gossamer."]
    assert await resolver.code("9.9.9.9.in-addr.arpa", "PTR") == "REFUSED"
    assert await resolver.code("9.9.9.in-addr.arpa", "PTR") == "REFUSED"


async def test_a_domain_says_who_serves_it(resolver: Resolver) -> None:
    """Resolvers ask for SOA and NS records before any others."""
    (authority,) = await resolver.records("gossamer", "SOA")
    assert authority.startswith("ns.gossamer. hostmaster.gossamer. ")
    assert authority.endswith(" 0"), "nobody may keep it that a name does not exist"
    message = await resolver.ask("Consul", "NS")
    assert str(message.answer[0][0]).lower() == "ns.consul."
    assert str(message.additional[0][0]) == "10.0.0.1"


async def test_domains_can_be_chosen(peer: Peer) -> None:
    """`consul` is served too unless you switch it off; other domains are refused."""
    resolver = open_resolver(peer, domain="mesh.example", consul=False)
    assert len(await resolver.records("orders.service.mesh.example")) == 2
    assert await resolver.code("example") == "REFUSED"
    assert await resolver.code("orders.service.consul") == "REFUSED"
    assert await resolver.code("orders.service.gossamer") == "REFUSED"
    as_consul = open_resolver(peer, domain="consul")
    assert len(await as_consul.records("orders.service.dc1.consul")) == 2
