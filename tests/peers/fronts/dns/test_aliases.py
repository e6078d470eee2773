"""Addresses that are names in the server's own domains."""

import pytest
import trio
from vendors.consul import open_client
from virtual.resolvers import open_resolver

from gossamer.peers.fronts.dns._aliases import follow
from gossamer.peers.fronts.dns._reply_cache import DnsReply
from gossamer.peers.model import Registration

PROXIES = ["10.1.0.7", "10.1.0.8"]


@pytest.fixture
async def peer(town):
    peer = await town.start(1)
    for number, address in enumerate((*PROXIES, "fd00::9")):
        peer.register("proxy", id=f"p{number}", port=80, address=address, tags=[f"t{number}"])
    return peer


def alias(peer, service, address, **fields):
    peer.register_or_replace(
        Registration(service=service, address=address, **{"port": 443} | fields)
    )


@pytest.mark.parametrize("domain", ["gossamer", "consul"])
@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("proxy.service.consul", PROXIES),
        ("Proxy.Service.Gossamer.", PROXIES),
        ("proxy.service.dc1.consul", PROXIES),
        ("proxy.query.consul", PROXIES),
        ("t1.proxy.service.consul", PROXIES[1:]),
        ("p1.node.consul", ["10.0.0.1"]),
        ("0a000005.addr.gossamer", ["10.0.0.5"]),
        ("wiki.service.consul", ["10.0.0.1"]),
    ],
)
async def test_an_alias_has_the_addresses_of_its_name(
    autojump_clock, peer, resolver, domain, address, expected
):
    alias(peer, "wiki", address)
    assert await resolver.records(f"wiki.service.{domain}") == expected


async def test_all_types_of_records(autojump_clock, peer, resolver):
    alias(peer, "wiki", "proxy.service.consul", metadata={"team": "docs"})
    name = "wiki.service.consul"
    assert await resolver.records(name, "AAAA") == ["fd00::9"]
    assert await resolver.records(name, "TXT") == ['"team=docs"']
    assert await resolver.code(name, "MX") == "NODATA"
    reply = await resolver.ask(name, "SRV")
    assert [record.port for record in reply.answer[0]] == [443] * 3
    assert sorted(str(rrset[0]) for rrset in reply.additional) == [*PROXIES, "fd00::9"]
    assert len(await resolver.records(name, "ANY")) == 3 + 3 + 1


@pytest.mark.parametrize("kind", ["A", "SRV"])
@pytest.mark.parametrize("name", ["wiki.service.consul", "docs.service.gossamer"])
async def test_a_drained_proxy_leaves_its_aliases_at_once(
    autojump_clock, peer, resolver, name, kind
):
    peer.deregister("proxy", "p2")
    alias(peer, "wiki", "proxy.service.consul")
    alias(peer, "docs", "wiki.service.consul")
    for _ in range(3):  # from the caches too
        both = await resolver.records(name, kind)
        assert len(both) == 2
    peer.set_status("proxy", "p0", "OUT_OF_SERVICE")
    assert await resolver.records(name, kind) == both[1:]
    peer.set_status("proxy", "p1", "OUT_OF_SERVICE")
    assert await resolver.code(name, kind) == "NXDOMAIN"
    peer.clear_status("proxy", "p0")
    assert await resolver.records(name, kind) == both[:1]


async def test_the_address_that_the_owner_has_found_does_not_count(autojump_clock, peer, resolver):
    alias(peer, "wiki", "t1.proxy.service.consul", ip=PROXIES[0])
    assert await resolver.records("wiki.service.consul") == PROXIES[1:]
    assert "wiki" not in str(await resolver.records("7.0.1.10.in-addr.arpa", "PTR"))


async def test_aliases_stand_beside_other_instances(autojump_clock, peer, resolver):
    for number, address in enumerate(
        ("t0.proxy.service.consul", "none.service.consul", "10.1.0.1")
    ):
        alias(peer, "wiki", address, port=number + 1)
    assert await resolver.records("wiki.service.consul") == ["10.1.0.1", PROXIES[0]]
    records = await resolver.records("wiki.service.consul", "SRV")
    assert [record.split()[2] for record in records] == ["1", "3"]


async def test_a_query_follows_four_aliases(autojump_clock, peer, resolver):
    for depth in range(1, 6):
        alias(peer, f"a{depth}", f"a{depth - 1}.service.consul" if depth > 1 else "p1.node.consul")
    for _ in range(2):  # an answer that was cut short is not that of its own name
        assert await resolver.code("a5.service.consul") == "NXDOMAIN"
        assert "10.0.0.1" in await resolver.records("a4.service.consul", "ANY")


async def test_loops_end(autojump_clock, peer, resolver):
    names = [f"s{number}" for number in range(8)]
    for service in names:
        for other in set(names) - {service}:
            alias(peer, service, f"{other}.service.consul")
    assert await resolver.code("s0.service.consul") == "NXDOMAIN"
    alias(peer, "s7", "10.1.0.1")
    assert await resolver.records("s0.service.consul") == ["10.1.0.1"]


async def test_aliases_that_name_each_other_do_not_multiply_the_work():
    names, asked = [bytes([number]) for number in range(20)], []

    async def ask(name, chain):
        asked.append(name)
        await follow(names, chain, ask)
        return DnsReply()

    await follow(names, None, ask)
    assert len(asked) == 4 * len(names)


async def test_a_node_of_the_catalog_may_be_an_alias(autojump_clock, peer, resolver):
    entry = {"Node": "gw", "Address": "proxy.service.consul", "Service": {"Service": "wiki"}}
    async with open_client(peer) as client:
        await client.done("catalog/register", entry)
        await client.done("catalog/register", {"Node": "loop", "Address": "loop.node.consul"})
    alias(peer, "docs", "gw.node.consul")
    names = "gw.node.consul", "wiki.service.consul", "docs.service.consul"
    assert [await resolver.records(name) for name in names] == [PROXIES] * 3
    peer.set_status("proxy", "p0", "OUT_OF_SERVICE")
    assert [await resolver.records(name) for name in names] == [PROXIES[1:]] * 3
    assert await resolver.code("loop.node.consul") == "NXDOMAIN"


async def test_other_names_of_the_domain_are_left_to_the_host(autojump_clock, peer):
    resolver = open_resolver(peer, domain="internal", consul=False)
    alias(peer, "db", "pg.internal", ip="10.2.0.1")
    alias(peer, "old", "proxy.service.consul", ip="10.2.0.2")
    alias(peer, "wiki", "proxy.service.internal")
    found = [await resolver.records(f"{name}.service.internal") for name in ("db", "old", "wiki")]
    assert found == [["10.2.0.1"], ["10.2.0.2"], PROXIES]


async def test_the_log_says_that_only_gateways_lack_an_alias(
    autojump_clock, peer, resolver, caplog
):
    alias(peer, "wiki", "proxy.service.consul")
    await trio.sleep(10)
    await resolver.records("wiki.service.consul")
    assert "DNS follows the alias proxy.service.consul" in caplog.text
    assert "DNS leaves out" not in caplog.text
