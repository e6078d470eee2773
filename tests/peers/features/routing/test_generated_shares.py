"""Each translation of the rule for who gets calls equals `share_calls`, on generated services."""

import pytest

pytest.importorskip("google.protobuf")

import struct
from collections import Counter
from dataclasses import replace
from random import Random

from gossamer.cli.gateways._haproxy import servers_of
from gossamer.cli.gateways._pools import Pools
from gossamer.peers.fronts.dns import _records as dns
from gossamer.peers.fronts.dns._names import AskedService
from gossamer.peers.fronts.dns._regions import Place
from gossamer.peers.fronts.xds._conflicts import one_per_address
from gossamer.peers.fronts.xds._endpoints import assign
from gossamer.peers.fronts.xds._ports import share_connections
from gossamer.peers.fronts.xds._requests import CANARY
from gossamer.peers.inputs.ranking import tier_of
from gossamer.peers.model import Canary, Lookup, Traffic, share_calls
from gossamer.peers.model.last_resorts import last_resorts
from gossamer.testing import make_instance

pytestmark = [pytest.mark.long, pytest.mark.extras]

MARKS = [
    *[{}] * 5,
    *[{"failing": True}] * 2,
    {"failing": True, "failing_requests": "most"},
    {"failing": True, "failing_requests": "refused"},
    {"failing_requests": "most"},
    {"suspect": True},
    {"suspect": True, "failing": True},
    {"verified": False},
    {"verified": False, "handover": "expected"},
]
# Weights are whole numbers up to 255, and at least 1.
ROUNDING = 0.03


def generate(seed):
    """Return a service, its canary, and a caller's zone. An instance's port identifies it."""
    rng = Random(seed)
    nameless = rng.choice([0, 0, 0.2, 0.6])
    instances = [
        make_instance(
            id=str(port),
            port=port,
            address=f"host{port}.invalid" if rng.random() < nameless else f"10.0.0.{port}",
            weight=rng.choice([0, 1, 1, 1, 2, 10, 1000]),
            tags=[rng.choice(["v1", "v2"])],
            zone=rng.choice(["a", "b", None]),
            **rng.choice(MARKS),
        )
        for port in range(1, rng.randint(2, 8))
    ]
    canary = rng.choice([None, *(Canary("v2", percent) for percent in (0, 0, 5, 50, 100))])
    return Lookup("orders", sorted(instances, key=tier_of)), canary, rng.choice([None, "a"])


def exported(found, canary):
    rule = None if canary is None else str(canary)
    return Lookup("orders", [replace(each, region_canary=rule) for each in found])


def as_shares(weights):
    total = sum(weights.values())
    return {port: weight / total for port, weight in weights.items() if weight}


def by_the_rule(found, canary):
    return {
        port: share * part
        for share, version in share_calls(found, canary, lambda instance: instance)
        for port, part in as_shares({each.port: each.weight or 1 for each in version}).items()
    }


def pools_of(found, canary):
    pools = Pools()
    pools.store_lookup(found)
    pools.store_rules(found, Traffic(canary=canary))
    return pools


def template(found, canary, zone):
    pool = pools_of(found, canary).lookup("orders")
    for each in pool:
        assert each.failing == next(other for other in found if other.id == each.id).failing
    return as_shares({each.port: each.weight for each in pool})


def haproxy(found, canary, zone):
    pools = pools_of(found, canary)
    servers = servers_of(pools.lookup("orders", all=True), pools.lookup("orders"))
    ready = {name: weight for name, (state, weight) in servers.items() if state == "ready"}
    return as_shares({int(name.split(":")[1]): weight for name, weight in ready.items()})


def dns_offers(found, canary, zone, *, has_weights):
    asked, place = AskedService(("orders",)), Place(None, canary=canary)
    chosen = dns.choose(found, "", asked, place=place, near=zone, least=1, has_weights=has_weights)
    return [dns.DnsOffer.read(*pair) for pair in chosen]


def dns_a(found, canary, zone):
    records = dns.addresses(dns_offers(found, canary, zone, has_weights=False), 4, 0)
    return dict.fromkeys(record.wire[-1] for record in records)


def srv_records(found, canary, zone):
    records = dns.services(dns_offers(found, canary, zone, has_weights=True), 0, b"\0", b"\0", 1)
    return [struct.unpack_from("!HHH", record.wire, 12) for record in records]


def dns_srv(found, canary, zone):
    records = srv_records(found, canary, zone)
    first = min(records)[0]
    return as_shares({port: weight for priority, weight, port in records if priority == first})


def dns_srv_without_priorities(found, canary, zone):
    return as_shares({port: weight for _, weight, port in srv_records(found, canary, zone)})


def first_priority(assignment):
    weights = {
        entry.endpoint.address.socket_address.port_value: entry.load_balancing_weight.value
        for locality in assignment.endpoints
        if not locality.priority
        for entry in locality.lb_endpoints
    }
    return as_shares(weights)


def xds_http(found, canary, zone):
    usable, _ = one_per_address(found, canary)
    share, shares = canary.percent / 100 if canary else 0, Counter()
    for name, part in (("orders", 1 - share), ("orders" + CANARY, share)):
        called = first_priority(assign(name, usable, zone or "", canary, region=""))
        shares += {port: part * weight for port, weight in called.items()}
    return shares


def xds_tcp(found, canary, zone):
    if canary is None:
        return xds_http(found, canary, zone)
    shared = share_connections(one_per_address(found, canary)[0], zone or "", canary)
    return first_priority(assign("orders", *shared, region=""))


def statuses(found, canary, zone):
    without_calls = last_resorts(found, canary)
    return dict.fromkeys(each.port for each in found if each.id not in without_calls)


TAKE_NAMES = [template, dns_srv, dns_srv_without_priorities, statuses]
NEED_AN_IP = [haproxy, dns_a, xds_http, xds_tcp]
PREFER_A_ZONE = [dns_a, dns_srv, dns_srv_without_priorities, xds_http, xds_tcp]
WITHOUT_WEIGHTS = [dns_a, statuses]


def check(translate, got, expected, found, canary, zone):
    with_ip = {each.port for each in found if each.ip}
    if with_ip and with_ip.isdisjoint(expected) and translate not in (dns_srv, statuses):
        # The caller must get an address, but never one of a worse rank or version than it needs.
        fallback = [each for each in found if each.port in got.keys() - expected.keys()]
        assert fallback
        assert not with_ip.isdisjoint(got)
        if canary is not None and canary.percent in (0, 100):
            assert len({canary.has(each) for each in fallback}) == 1
        return
    reachable = expected.keys() & with_ip if translate in NEED_AN_IP else expected.keys()
    if zone is not None and translate in PREFER_A_ZONE:
        near = {each.port for each in found if each.zone == zone}
        assert got.keys() <= reachable
        assert got or not reachable
        assert got.keys() >= reachable & near
        return
    assert got.keys() == reachable
    if translate not in WITHOUT_WEIGHTS and reachable == expected.keys():
        assert dict(got) == pytest.approx(expected, abs=ROUNDING)


@pytest.mark.parametrize(
    "seeds", [range(600), pytest.param(range(600, 10_000), marks=pytest.mark.outside_ci)]
)
def test_each_translation_follows_the_rule(seeds):
    differences = {}
    for seed in seeds:
        found, canary, zone = generate(seed)
        rule = canary
        # Another region's rule comes with its instances, and yields to that of the caller's region.
        if seed % 4 == 0:
            found, canary, zone = exported(found, canary), None, None
        elif seed % 4 == 1 and canary is not None:
            found = exported(found, Canary("v1", 30))
        expected = by_the_rule(exported(found, None), rule)
        for translate in (*TAKE_NAMES, *NEED_AN_IP):
            try:
                check(translate, translate(found, canary, zone), expected, found, rule, zone)
            except AssertionError as error:
                differences.setdefault(translate.__name__, f"seed {seed}: {error}")
    assert not differences


def test_a_rollback_leaves_only_the_old_version():
    old = make_instance(port=1, tags=["v1"])
    bad = [make_instance(port=port, tags=["v2"], failing=True) for port in (2, 3)]
    pools = pools_of(Lookup("orders", [old, *bad]), Canary("v2", 0))
    assert [each.port for each in pools.lookup("orders")] == [1]
