"""Spring Cloud services that use peers instead of a Eureka server."""

import json
import signal
from functools import partial

import pytest
from real.command_line import gossamer
from real.processes import Peers, RunningPeer, eventually, meanwhile, throughout
from vendors.eureka_programs import QUICK, Programs, Spring

LIMIT = 60.0


def owner(peer: RunningPeer, service: Spring) -> str | None:
    """Return the owner of a service's instance, according to `peer`."""
    found = peer.ask("GET", f"/v1/services/{service.name}?all=true")[1].get("instances")
    return found[0]["owner"] if found else None


def calls(caller: Spring, called: Spring) -> bool:
    """Return whether one service reaches the other by name."""
    return caller.ask(f"/call/{called.name}") == called.name


def test_spring_services_find_each_other_through_peers(peers: Peers, programs: Programs) -> None:
    """Services register at two peers, call each other, survive a peer's crash, and deregister."""
    first, second = peers.mesh(2)
    urls = [f"http://{peer.http}/eureka" for peer in (first, second)]
    orders = programs.service("orders", urls, QUICK)
    stock = programs.service("stock", urls[::-1], QUICK)
    for caller, called in ((orders, stock), (stock, orders)):
        caller.await_ready("/name")
        eventually(partial(calls, caller, called), LIMIT)
    assert {owner(second, orders), owner(second, stock)} == {first.name, second.name}

    dying, left = (first, second) if owner(second, orders) == first.name else (second, first)
    with meanwhile(
        {
            "a call of orders": lambda: calls(stock, orders),
            "a call of stock": lambda: calls(orders, stock),
        }
    ):
        dying.kill()
        eventually(lambda: dying.name in left.members("dead"), LIMIT)
        eventually(lambda: owner(left, orders) == owner(left, stock) == left.name, LIMIT)

    orders.set_status("OUT_OF_SERVICE")
    eventually(lambda: not calls(stock, orders), LIMIT)
    assert calls(orders, stock)
    orders.set_status("CANCEL_OVERRIDE")
    eventually(lambda: calls(stock, orders), LIMIT)

    orders.stop()
    assert owner(left, orders) is None
    eventually(lambda: not calls(stock, orders), LIMIT)


def test_a_service_with_a_short_lease_stays_drained(peers, programs):
    peer = peers.start("a")
    short_lease = {**QUICK, "eureka.instance.lease-expiration-duration-in-seconds": 5}
    orders = programs.service("orders", [f"http://{peer.http}/eureka"], short_lease)
    orders.await_ready("/name")
    eventually(lambda: peer.lookup("orders"), LIMIT)
    [instance] = peer.lookup("orders")
    assert gossamer("drain", "orders", instance, http=peer.http).code == 0
    throughout(lambda: owner(peer, orders) and not peer.lookup("orders"), 30)


# With the default interval, the peer must be away for that long, or no fetch may see it gone.
@pytest.mark.parametrize("fetch_interval", [2, 30])
def test_health_stays_up_through_a_rolling_restart(peers, programs, tmp_path, fetch_interval):
    def start(name, *flags, **addresses):
        kept = "--data-dir", str(tmp_path / name), "--restart-grace", "30"
        return peers.start(name, *kept, *flags, **addresses)

    def is_healthy(service):
        health = service.ask("/actuator/health/discoveryComposite/eureka")
        return health and json.loads(health)["status"] == "UP" and service.ask("/actuator/health")

    first = start("a")
    second = start("b", "--join", first.gossip)
    urls = [f"http://{peer.http}/eureka" for peer in (first, second)]
    settings = {
        "eureka.client.registry-fetch-interval-seconds": fetch_interval,
        "management.endpoints.web.exposure.include": "health",
        "management.endpoint.health.show-components": "always",
    }
    services = [programs.service("orders", servers, settings) for servers in (urls, urls[::-1])]
    for service in services:
        service.await_ready("/name")
        eventually(partial(is_healthy, service), LIMIT, pause=0.5)
    for peer in (first, second):
        peer.signal(signal.SIGTERM)
        peer.wait()
        throughout(lambda: all(map(is_healthy, services)), fetch_interval + 7, pause=0.5)
        start(peer.name, bind=peer.gossip, http=peer.http)
        throughout(lambda: all(map(is_healthy, services)), fetch_interval + 2, pause=0.5)
