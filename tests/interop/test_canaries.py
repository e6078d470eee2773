"""A canary gets its share through real gateways and clients, which run while its rule changes."""

import sys
from contextlib import ExitStack

import pytest
from manual import code_blocks, manual_page
from real.needed import needs, only_all
from real.ports import free_address
from real.processes import eventually
from vendors.eureka_programs import BUILD, CLIENTS, Program, ends
from vendors.gateway_programs import FRONTS, LIMIT, PROGRAMS, Site, find_program, responders
from vendors.nacos_programs import nacos_port
from vendors.xds_programs import ENVOY, Shop

OLD, NEW = ("127.0.0.11", "127.0.0.12"), ("127.0.0.13", "127.0.0.14")
# At 5 %, the bounds of 3 % and 7 % are five standard deviations away.
CALLS = 3000
GATEWAYS = [
    "haproxy-dns",
    "haproxy-runtime",
    "haproxy-agent",
    "nginx-resolve",
    "nginx-file",
    "traefik-file",
]
NACOS_PYTHON = BUILD / "nacos-python-0.1.17/bin/python"


@pytest.fixture
def site(peers, tmp_path):
    flags = "--profile", "local", *FRONTS, "--zone", "near"
    with ExitStack() as stack:
        yield Site(tmp_path, peers.mesh(2, *flags), stack)


def set_share(peer, percent):
    rule = {"gossamer/traffic/orders": f'canary = "v2 {percent}%"'}
    assert peer.ask("POST", "/v1/kv", {"values": rule})[0] == 200


def assert_shares(peer, gateway):
    def await_rule(percent, versions, calls):
        set_share(peer, percent)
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
def test_a_gateway_with_weights(site, kind, old_zone):
    if find_program(kind) is None:
        pytest.skip(f"needs {PROGRAMS[kind]}")
    for old, new in zip(OLD, NEW, strict=True):
        site.add(old, zone=old_zone)
        site.add(new, tags=["v2"])
    site.open_gateway(kind)
    assert_shares(site.peers[1], f"127.0.0.1:{site.port}")


def start_caller(kind, site, directory, stack):
    """Start a program that forwards the requests at the site's port to `orders`."""
    peer = site.peers[0]
    match kind:
        case "shop.mjs":
            (shop,) = code_blocks(manual_page("three-hosts.md"), "js")
            shop = shop.replace("127.0.0.1:8761", peer.http)
            shop = shop.replace("listen(3000)", f'listen({site.port}, "127.0.0.1")')
            # These instances respond with their address, as text.
            shop = shop.replace('"/")).json()', '"/")).text()')
            shop = shop.replace("shop ${process.env.VERSION} -> ${orders}\\n", "${orders}")
            (directory / kind).write_text(shop)
            command = ["node", kind]
        case "eureka":
            command = [sys.executable, CLIENTS / "forwarder.py", kind, peer.http, str(site.port)]
        case "nacos":
            server = peer.info()["addresses"]["nacos"][0]
            command = [NACOS_PYTHON, CLIENTS / "forwarder.py", kind, server, str(site.port)]
    ends(stack, Program(directory, kind, ["env", "-C", directory, *command]))


@pytest.mark.parametrize(
    "kind",
    [
        "traefik",
        "caddy",
        "caddy-file",
        "eureka",
        pytest.param(
            "nacos",
            marks=pytest.mark.skipif(not NACOS_PYTHON.exists(), reason="needs Nacos' client"),
        ),
        pytest.param("shop.mjs", marks=needs("node")),
    ],
)
def test_a_caller_without_weights_follows_0_and_100_percent(peers, tmp_path, kind):
    if kind in PROGRAMS and find_program(kind) is None:
        pytest.skip(f"needs {PROGRAMS[kind]}")
    peer = peers.start("peer", *FRONTS, "--nacos", f"127.0.0.1:{nacos_port()}")

    def assert_only(versions):
        def reaches_only_these(calls):
            reached = responders(f"127.0.0.1:{site.port}", calls).keys()
            return reached and reached <= {*versions}

        eventually(lambda: reaches_only_these(50), LIMIT, pause=0.2, what=f"only {versions}")
        assert reaches_only_these(100)

    with ExitStack() as stack:
        site = Site(tmp_path, [peer, peer], stack)
        for old, new in zip(OLD, NEW, strict=True):
            site.add(old)
            site.add(new, tags=["v2"])
        if kind in PROGRAMS:
            site.open_gateway(kind)
        else:
            start_caller(kind, site, tmp_path, stack)
        for percent, versions in (0, OLD), (100, NEW), (0, OLD):
            set_share(peer, percent)
            assert_only(versions)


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
