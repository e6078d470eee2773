"""Programs that use Consul get peers in its place, and one of the peers is killed."""

from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from real.command_line import gossamer
from real.http_services import HttpService
from real.needed import needs, only_all
from real.ports import free_port
from real.processes import Peers, RunningPeer, eventually
from vendors.consul_programs import (
    LIMIT,
    Client,
    Language,
    Traefik,
    Victoria,
    address,
    ask,
    dig,
    needs_consul,
    spring_service,
)
from vendors.eureka_programs import Programs, ends
from vendors.gateway_programs import Load, Site

pytestmark = needs_consul


@pytest.fixture
def mesh(peers: Peers) -> list[RunningPeer]:
    """Return two peers that serve Consul's API and DNS."""
    return peers.mesh(2, "--consul", "127.0.0.1:0", "--dns", "127.0.0.1:0")


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    """Yield a stack that ends programs with the test."""
    with ExitStack() as stack:
        yield stack


def override(peer: RunningPeer, service: str, id: str, status: str | None) -> None:
    """Override the status of an instance, or clear the override."""
    path = f"/v1/services/{service}/instances/{id}/status"
    method, body = ("DELETE", None) if status is None else ("PUT", {"status": status})
    assert peer.ask(method, path, body)[0] == 200


@pytest.mark.parametrize("language", ["go", "python", pytest.param("javascript", marks=only_all)])
def test_a_client_lives_its_whole_life_with_peers(
    language: Language, mesh: list[RunningPeer], stack: ExitStack, tmp_path: Path
) -> None:
    """A client sees changes made at another peer, outlives its own peer, and deregisters."""
    first, second = mesh
    servers = [address(peer, "consul") for peer in mesh]
    client = ends(stack, Client(tmp_path, language, "shop", servers))

    def sees(*others: str) -> None:
        """Wait until the client lists itself and the others as passing, and no more."""
        passing = {client.id, *others}
        eventually(
            lambda: (
                {name for name, status in client.known().items() if status == "passing"} == passing
            ),
            LIMIT,
            what=f"{passing}, not {client.known()}",
        )

    second.register("shop", "steady")
    sees("steady")
    override(second, "shop", "steady", "OUT_OF_SERVICE")
    sees()
    override(second, "shop", "steady", None)
    sees("steady")

    first.kill()
    second.register("shop", "late")
    sees("steady", "late")
    eventually(lambda: client.id in ask(servers[1], "GET", "/v1/agent/services").json, LIMIT)
    assert client.stop() == 0
    assert second.lookup("shop") == {"steady", "late"}


@needs("victoria-metrics")
def test_prometheus_and_dig_find_instances(
    mesh: list[RunningPeer], stack: ExitStack, tmp_path: Path
) -> None:
    """`consul_sd_configs` and DNS have the passing instances, without those of a killed peer."""
    first, second = mesh
    for number, peer in enumerate(mesh, 1):
        peer.register("orders", f"orders-{number}", address=f"127.0.0.{number}", port=8000)
    scraper = ends(stack, Victoria(tmp_path, address(second, "consul"), "orders"))

    def sees(*numbers: int) -> None:
        found = {f"127.0.0.{number}" for number in numbers}
        targets = {f"{each}:8000" for each in found}
        eventually(lambda: scraper.targets() == targets, LIMIT, pause=0.1, what=f"{targets}")
        eventually(lambda: {*dig(second, "orders.service.consul", "A")} == found, LIMIT)

    sees(1, 2)
    override(second, "orders", "orders-2", "OUT_OF_SERVICE")
    sees(1)
    override(second, "orders", "orders-2", None)
    sees(1, 2)
    first.kill()
    sees(2)


def test_traefik_routes_to_instances(
    mesh: list[RunningPeer], stack: ExitStack, tmp_path: Path
) -> None:
    """Traefik loses no request while instances start, drain and end, and a peer is killed."""
    one, two, three = (f"127.0.0.{number}" for number in (11, 12, 13))
    site = Site(tmp_path, mesh, stack)
    site.add(one)
    site.add(two)
    ends(stack, Traefik(tmp_path, address(mesh[1], "consul"), "PathPrefix(`/`)", site.port))
    load = Load(site.port)
    eventually(load.works, LIMIT, pause=0.1, what="an answer of Traefik")
    load.start()
    try:
        for each in (one, two):
            load.await_served(each)
        site.set_status(two, "OUT_OF_SERVICE")
        load.await_left(two)
        site.set_status(two, None)
        load.await_served(two)
        mesh[0].kill()
        site.add(three)
        load.await_served(three)
        site.deregister(one)
        load.await_left(one)
        site.kill(one)
        load.go_on()
        assert not load.failures
    finally:
        load.stop()


@only_all
def test_spring_services_find_each_other_through_peers(
    peers: Peers, mesh: list[RunningPeer], stack: ExitStack, tmp_path: Path
) -> None:
    """Services call each other by name, and register again when their peer comes back."""
    first, second = mesh
    consul = address(first, "consul")
    # A service that renews its check itself notices that its registration is lost.
    renews = {"enabled": True, "ttl": "3s", "reregister-service-on-failure": True}
    stock = ends(stack, spring_service(tmp_path, "stock", consul, heartbeat=renews))
    orders = ends(stack, spring_service(tmp_path, "orders", address(second, "consul")))
    for caller, called in ((orders, stock), (stock, orders)):
        caller.await_ready(f"/call/{called.name}")

    first.kill()
    eventually(lambda: not second.lookup("stock"), LIMIT)
    peers.start("peer-0", "--consul", consul, "--join", second.gossip)
    for caller, called in ((orders, stock), (stock, orders)):
        caller.await_ready(f"/call/{called.name}")

    stock.stop()
    assert not second.lookup("stock")
    assert orders.ask("/call/orders") == "orders"


@needs("victoria-metrics")
def test_an_instance_of_eureka_is_found_by_all_until_it_drains(
    mesh: list[RunningPeer], programs: Programs, stack: ExitStack, tmp_path: Path
) -> None:
    """A Eureka client registers; clients of Consul, Traefik, DNS and Prometheus follow it."""
    first, second = mesh
    shop = programs.client("python", "shop", [f"http://{first.http}/eureka"])
    stack.callback(HttpService("shop", port=shop.port).stop)
    consul = address(second, "consul")
    gateway = free_port()
    ends(stack, Traefik(tmp_path, consul, "PathPrefix(`/{{ .Name }}`)", gateway))
    scraper = ends(stack, Victoria(tmp_path, consul, "shop"))
    client = ends(stack, Client(tmp_path, "go", "finder", [consul], follows="shop"))

    def is_routed() -> bool:
        with suppress(OSError):
            return ask(f"127.0.0.1:{gateway}", "GET", "/shop").status == 200
        return False

    def ports_in_dns() -> list[int]:
        return [int(line.split()[2]) for line in dig(second, "shop.service.consul", "SRV")]

    finds = {
        "a client of Consul": lambda: client.known() == {shop.id: "passing"},
        "dig": lambda: ports_in_dns() == [shop.port],
        "Traefik": is_routed,
        "Prometheus": lambda: scraper.targets() == {f"127.0.0.1:{shop.port}"},
    }
    for name, condition in finds.items():
        eventually(condition, LIMIT, pause=0.1, what=name)
    assert gossamer("drain", "shop", shop.id, http=first.http).code == 0
    stops = {
        "a client of Consul": lambda: "passing" not in client.known().values(),
        "dig": lambda: ports_in_dns() == [],
        "Traefik": lambda: not is_routed(),
        "Prometheus": lambda: scraper.targets() == set(),
    }
    for name, condition in stops.items():
        eventually(condition, LIMIT, pause=0.1, what=f"{name} has stopped")
