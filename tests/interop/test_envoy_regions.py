"""Envoy and gRPC follow a fail-over to another region, and come back."""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from real.needed import only_all
from real.ports import free_address, free_port
from real.processes import Peers, RunningPeer, eventually
from real.two_regions import start_regions
from vendors.eureka_programs import Program, ends
from vendors.xds_programs import ENVOY, Instance, Shop, call, configure

LIMIT = 60.0
RULE = {"values": {"gossamer/failover/orders": 'failover = "nearest"'}}


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def register_abroad(us: RunningPeer, *instances: Instance) -> None:
    """Register instances that only their region addresses lead to, in the zones z1, z2, …."""
    for number, each in enumerate(instances, 1):
        there = {"region_address": f"{each.address}:{each.port}", "zone": f"z{number}"}
        us.register("orders", f"i{number}", port=free_port(), ttl=600, **there)
    us.register("orders", "not-routed", port=free_port(), ttl=600)


@pytest.mark.parametrize(
    "kind", ["envoy", *(pytest.param(each, marks=only_all) for each in ("grpcio", "grpc-js"))]
)
def test_no_call_fails_on_the_way_to_another_region_and_back(
    peers: Peers, tmp_path: Path, stack: ExitStack, kind
) -> None:
    """The other region has the same ids, and a zone with the name of the caller's."""
    xds, shop = free_address(), Shop(kind, tmp_path, stack)
    eu, us = start_regions(peers, tmp_path, "--xds", xds)
    home, a, b = shop.instances("home", "a", "b")
    at_home = {"address": home.address, "port": home.port, "zone": "z1", "ttl": 600}
    eu.register("orders", "i1", **at_home)
    register_abroad(us, a, b)
    eu.ask("POST", "/v1/kv", RULE)
    caller = shop.caller(xds, zone="z1")
    eventually(lambda: caller.hears("home"), LIMIT)
    eu.ask("DELETE", "/v1/services/orders/instances/i1")
    eventually(lambda: caller.hears("a", "b"), LIMIT)
    eu.register("orders", "i1", **at_home)
    eventually(lambda: caller.hears("home"), LIMIT)
    assert caller.end() == ([], [])


@only_all
@pytest.mark.parametrize("form", ["GRPC", "DELTA_GRPC", "GRPC apart", "DELTA_GRPC apart", "REST"])
def test_a_service_that_only_another_region_has(
    peers: Peers, tmp_path: Path, stack: ExitStack, form: str
) -> None:
    xds, listen = (free_address() for _ in range(2))
    eu, us = start_regions(peers, tmp_path, "--xds", xds)
    home, abroad = Shop("envoy", tmp_path, stack).instances("home", "abroad")
    at_home = {"address": home.address, "port": home.port, "ttl": 600}
    eu.register("bills", "i1", **at_home)
    eu.ask("POST", "/v1/kv", RULE)
    file = tmp_path / "envoy.json"
    file.write_text(json.dumps(configure(form, xds, eu.http, listen)))
    flags = ["-l", "warn", "--use-dynamic-base-id", "--concurrency", "1"]
    ends(stack, Program(tmp_path, "envoy", [str(ENVOY), "-c", str(file), *flags]))
    eventually(lambda: call(listen, "bills") == "home", LIMIT)
    register_abroad(us, abroad)
    eventually(lambda: call(listen, "orders") == "abroad", LIMIT)
    eu.register("orders", "i1", **at_home)

    def is_back() -> bool:
        answer = call(listen, "orders")
        assert answer in {"home", "abroad"}
        return answer == "home"

    eventually(is_back, LIMIT)
