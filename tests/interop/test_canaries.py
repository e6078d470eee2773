"""A canary gets its share through real gateways, which run while its rule changes."""

from contextlib import ExitStack

import pytest
from real.needed import only_all
from real.ports import free_address
from real.processes import eventually
from vendors.gateway_programs import FRONTS, LIMIT, PROGRAMS, Site, find_program, responders
from vendors.xds_programs import ENVOY, Shop

OLD, NEW = ("127.0.0.11", "127.0.0.12"), ("127.0.0.13", "127.0.0.14")
# At 5 %, the bounds of 3 % and 7 % are five standard deviations away.
CALLS = 3000
GATEWAYS = ["haproxy-dns", "haproxy-runtime", "haproxy-agent", "nginx-resolve", "nginx-file"]


@pytest.fixture
def site(peers, tmp_path):
    flags = "--profile", "local", *FRONTS, "--zone", "near"
    with ExitStack() as stack:
        yield Site(tmp_path, peers.mesh(2, *flags), stack)


def assert_shares(peer, gateway):
    def await_rule(percent, versions, calls):
        rule = {"gossamer/traffic/orders": f'canary = "v2 {percent}%"'}
        assert peer.ask("POST", "/v1/kv", {"values": rule})[0] == 200
        eventually(lambda: responders(gateway, calls).keys() == {*versions}, LIMIT, pause=0.2)

    await_rule(100, NEW, 50)
    assert responders(gateway, 200).keys() == {*NEW}
    await_rule(0, OLD, 50)
    assert responders(gateway, 200).keys() == {*OLD}
    await_rule(5, OLD + NEW, 200)
    counts = responders(gateway, CALLS)
    assert counts.keys() == {*OLD, *NEW}
    assert 0.03 <= sum(counts[address] for address in NEW) / CALLS <= 0.07


@pytest.mark.parametrize(
    ("kind", "old_zone"),
    [
        *((kind, "far") for kind in GATEWAYS),
        *(pytest.param(kind, "near", marks=only_all) for kind in ("haproxy-dns", "nginx-resolve")),
    ],
)
def test_haproxy_and_nginx(site, kind, old_zone):
    if find_program(kind) is None:
        pytest.skip(f"needs {PROGRAMS[kind]}")
    for old, new in zip(OLD, NEW, strict=True):
        site.add(old, zone=old_zone)
        site.add(new, tags=["v2"])
    site.open_gateway(kind)
    assert_shares(site.peers[1], f"127.0.0.1:{site.port}")


@pytest.mark.skipif(not ENVOY.exists(), reason="needs Envoy")
@pytest.mark.parametrize("old_zone", ["far", pytest.param("near", marks=only_all)])
def test_envoy(peers, tmp_path, old_zone):
    xds = free_address()
    peer = peers.start("peer", "--xds", xds)
    with ExitStack() as stack:
        shop = Shop("envoy", tmp_path, stack)
        for instance in shop.instances(*OLD, *NEW):
            fields = (
                {"zone": old_zone} if instance.name in OLD else {"zone": "near", "tags": ["v2"]}
            )
            place = {"address": instance.address, "port": instance.port}
            peer.register("orders", instance.name, **place, **fields)
        shop.caller(xds, zone="near").end()
        assert_shares(peer, shop.envoy)


def test_haproxy_retries_no_dead_server_twice(site):
    """`balance random` avoids only the server of the last attempt."""
    if find_program("haproxy-dns") is None:
        pytest.skip("needs HAProxy")
    for address in OLD + NEW:
        site.add(address)
    site.open_gateway("haproxy-dns")
    gateway = f"127.0.0.1:{site.port}"
    eventually(lambda: responders(gateway, 50).keys() == {*OLD, *NEW}, LIMIT, pause=0.2)
    for address in OLD[1], *NEW:
        site.kill(address)
    assert responders(gateway, 50) == {OLD[0]: 50}
