"""Real clients of Consul and Eureka that ask for another region."""

import subprocess
from functools import partial
from pathlib import Path

import pytest
from real.command_line import gossamer
from real.needed import only_all
from real.ports import free_address
from real.processes import Peers, RunningPeer, eventually, throughout
from vendors.consul_programs import LIMIT, PROGRAMS, address, needs_consul
from vendors.eureka_programs import QUICK, Programs


@pytest.fixture
def regions(peers: Peers, tmp_path: Path) -> tuple[RunningPeer, RunningPeer]:
    """Return a bridge of `eu` and one of `us`, which has an instance of orders."""
    key, seed = tmp_path / "bridges.key", free_address()
    gossamer("keygen", str(key))
    both = ["--bridge-key-file", str(key), "--routed", "--export-keys", "a/"]
    both += ["--consul", "127.0.0.1:0"]
    eu = peers.start("eu", "--region", "eu", "--bridge", seed, *both)
    own = free_address()
    us = peers.start("us", "--region", "us", "--bridge", own, "--bridge-join", seed, *both)
    us.register("orders", "o1")
    eventually(lambda: eu.ask("GET", "/v1/services/orders?region=us")[1].get("instances"), LIMIT)
    return eu, us


@needs_consul
def test_the_command_of_consul_reads_another_datacenter(
    regions: tuple[RunningPeer, RunningPeer],
) -> None:
    def consul(peer: RunningPeer, words: str) -> str:
        done = subprocess.run(
            [str(PROGRAMS / "consul"), *words.split()],
            env={"CONSUL_HTTP_ADDR": address(peer, "consul")},
            capture_output=True,
            text=True,
            check=False,
        )
        return done.stdout + done.stderr

    eu, us = regions
    consul(us, "kv put a/b 1")
    assert consul(eu, "catalog datacenters") == "eu\nus\n"
    assert consul(eu, "catalog services -datacenter us") == "orders\n"
    eventually(lambda: consul(eu, "kv get -datacenter us a/b") == "1\n", LIMIT)
    assert "can only be read here" in consul(eu, "kv put -datacenter us a/b 2")


@only_all
def test_the_client_of_eureka_needs_only_one_whole_fetch(
    regions: tuple[RunningPeer, RunningPeer], programs: Programs
) -> None:
    eu, us = regions
    us.register("orders", "o2", status="DOWN")
    settings = {
        **QUICK,
        "eureka.client.registry-fetch-interval-seconds": 1,
        "eureka.client.fetch-remote-regions-registry": "us",
        "eureka.client.availability-zones.us": "any",
        "logging.level.com.netflix.discovery.DiscoveryClient": "DEBUG",
    }
    client = programs.service("web", [f"http://{eu.http}/eureka"], settings)
    client.await_ready("/name")

    def logged(text: str) -> int:
        return client.output.read_text().count(text)

    for change, has in (
        (lambda: None, "DOWN_1_UP_2_"),
        (partial(us.register, "orders", "o2"), "UP_3_"),
        (partial(eu.register, "orders", "o1"), "UP_4_"),
        (partial(us.register, "orders", "o1", status="STARTING"), "STARTING_1_UP_3_"),
        (lambda: [each.register("stock", "s") for each in regions], "STARTING_1_UP_5_"),
        (partial(eu.ask, "DELETE", "/v1/services/orders/instances/o1"), "STARTING_1_UP_4_"),
    ):
        change()
        eventually(partial(logged, f"delta update with apps hashcode {has}"), LIMIT, what=has)
    throughout(lambda: not logged("hashcodes do not match"), 3)
    assert logged("to the existing apps in region us")
