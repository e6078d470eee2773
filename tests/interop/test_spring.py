"""Spring Cloud services that use peers instead of a Eureka server."""

from functools import partial

from real.processes import Peers, RunningPeer, eventually, meanwhile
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
