"""Balancers, HTTP clients and `wait_for` reach a namespace, embedded and attached."""

from collections.abc import Iterator
from typing import Any

import pytest
from real.http_services import Register, http_services

from gossamer import BadInput, PeerConfig, WaitTimeout, run_in_thread
from gossamer.balance import Balancer
from gossamer.client import attach
from gossamer.peers import format_address

pytestmark = [pytest.mark.sockets, pytest.mark.extras]


@pytest.fixture(scope="module", params=["embedded", "attached"])
def program(request: pytest.FixtureRequest) -> Iterator[Any]:
    """Sees `orders` in two namespaces; the rules of each send all calls to another instance."""
    config = PeerConfig(name="a", bind="127.0.0.1:0", http="127.0.0.1:0")
    with run_in_thread(config) as peer, http_services("plain", "old", "new") as (plain, old, new):
        register = Register(peer)
        register("orders", plain, tags=["v1"])
        register("orders", old, namespace="Staging", tags=["v1"])
        register("orders", new, namespace="Staging", tags=["v2"])
        register("Billing", old, namespace="Staging")
        register("stock", plain)
        peer.kv.put("gossamer/traffic/orders", 'canary = "v1 100%"')
        peer.kv.put("gossamer/traffic/Staging/orders", 'canary = "v2 100%"')
        if request.param == "embedded":
            yield peer
        else:
            with attach(format_address(peer.http_address), first_wait=30) as attached:
                yield attached


@pytest.mark.parametrize(("name", "namespace"), [("Staging/orders", None), ("orders", "Staging")])
def test_a_balancer_follows_the_rules_of_its_namespace(
    program: Any, name: str, namespace: str | None
) -> None:
    balancer = Balancer(program, name, namespace=namespace, policy="round-robin")
    for _ in range(4):
        with balancer.call() as instance:
            assert instance.id == "new"


@pytest.mark.parametrize(
    ("name", "namespace", "field"),
    [("o", "*", "namespace"), ("/o", None, "namespace"), ("", "s", "service"), (5, "s", "service")],
)
def test_a_balancer_refuses_impossible_names(name: Any, namespace: Any, field: str) -> None:
    with pytest.raises(BadInput) as caught:
        Balancer(None, name, namespace=namespace)  # type: ignore[arg-type]
    assert caught.value.field == field


def test_a_client_stays_in_its_namespace(program: Any) -> None:
    import requests

    from gossamer.contrib.requests import session

    with session(program, namespace="Staging", policy="round-robin") as client:
        assert {client.get("http://orders/").json()["by"] for _ in range(4)} == {"new"}
        assert client.get("http://billing/").json()["by"] == "old"
        with pytest.raises(requests.ConnectionError, match="Staging/stock"):
            client.get("http://stock/")


def test_wait_for_counts_in_the_namespace(program: Any) -> None:
    assert len(program.wait_for("orders", 2, 30, namespace="Staging")) == 2
    with pytest.raises(WaitTimeout, match="Staging/stock"):
        program.wait_for("stock", 1, 0, namespace="Staging")
