"""Instances as targets of Prometheus."""

import json

import pytest
from trio.testing import MockClock
from virtual.http_wire import Wire, serve_lab
from virtual.whole_peers import Town

from gossamer.peers import Peer, Registration
from gossamer.peers.fronts.prometheus import PrometheusMount
from gossamer.peers.system.http import HttpFront

SD = "/v1/sd/prometheus"


async def _targets(wire: Wire, query: str = "") -> list[str]:
    reply = await wire.get(SD + query)
    assert reply.status == 200
    assert reply.headers["content-type"] == "application/json"
    return [target for group in reply.json for target in group["targets"]]


async def test_an_instance_is_a_target_with_all_that_is_known_of_it(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """The label names are valid in Prometheus, and all values are strings."""
    peer.register(
        "orders", id="one", address="fd00::7", port=8080, tags=["v2", "eu"], zone="z1",
        metadata={"team": "a", "max-age.s": "5"}, ports={"admin": 9090}, weight=3,
    )  # fmt: skip
    [group] = json.loads((await wire.get(SD)).body)
    assert group["targets"] == ["[fd00::7]:8080"]
    assert group["labels"] == {
        f"__meta_gossamer_{name}": value
        for name, value in {
            "service": "orders", "id": "one", "address": "fd00::7", "port": "8080", "status": "UP",
            "tags": ",v2,eu,", "zone": "z1", "owner": "p1", "verified": "true", "weight": "3",
            "scheme": "", "port_admin": "9090", "metadata_team": "a", "metadata_max_age_s": "5",
            "ip_netloc": "[fd00::7]:8080",
        }.items()
    }  # fmt: skip


async def test_prometheus_may_go_by_the_ip_address(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """A label has the IP address, for a Prometheus that cannot resolve the host name.

    The host name stays the target, so that existing time series continue.
    """
    peer.register_or_replace(
        Registration(service="orders", address="app-8", ip="10.0.0.8", port=80)
    )
    [group] = json.loads((await wire.get(SD)).body)
    assert group["targets"] == ["app-8:80"]
    assert group["labels"]["__meta_gossamer_ip_netloc"] == "10.0.0.8:80"


async def test_metadata_that_is_one_label_is_named_once(
    wire: Wire, peer: Peer, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    """Label names have neither dots nor dashes, so two keys may become one label.

    The log says so once.
    """
    peer.register("orders", port=1, metadata={"max.age": "1", "team": "a", "max-age": "2"})
    for _ in range(2):
        [group] = json.loads((await wire.get(SD)).body)
        assert group["labels"]["__meta_gossamer_metadata_max_age"] == "2"
    assert caplog.text.count("metadata of orders has max.age and max-age, which are one label") == 1


async def test_targets_are_selected(wire: Wire, peer: Peer, autojump_clock: MockClock) -> None:
    """You can filter by service, tag, zone and metadata; `all` adds instances that are not UP."""
    peer.register("orders", address="10.0.0.1", port=1, tags=["v1"], zone="z1")
    peer.register("orders", address="10.0.0.1", port=2, tags=["v2"], metadata={"team": "a"})
    peer.register("orders", address="10.0.0.1", port=3, tags=["v2"], status="DOWN")
    peer.register("mail", address="10.0.0.1", port=4)
    peer.register("web", address="10.0.0.1", port=5)

    async def ports(query: str) -> str:
        return "".join(sorted(each[-1] for each in await _targets(wire, query)))

    assert await ports("") == "1245"
    assert await ports("?service=orders") == "12"
    assert await ports("?service=orders&service=mail&service=orders") == "124"
    assert await ports("?service=orders&all=1") == "123"
    assert await ports("?tag=v2") == "2"
    assert await ports("?tag=!v2&zone=z1") == "1"
    assert await ports("?meta.team=a") == "2"
    assert await ports("?service=unknown") == ""
    for wrong, field in (("?service=", "service"), ("?tag=!", "tag"), ("?job=a", "job")):
        reply = await wire.get(SD + wrong)
        assert (reply.status, reply.json["field"]) == (400, field)


async def test_a_fault_hides_no_other_target(
    wire: Wire, peer: Peer, autojump_clock: MockClock
) -> None:
    """An instance that cannot be encoded is set aside, and the others stay."""
    peer.register("orders", address="10.0.0.1", port=1, id="good")
    bad = peer.register("orders", address="10.0.0.1", port=2, id="bad")
    object.__setattr__(bad, "metadata", None)
    assert await _targets(wire) == ["10.0.0.1:1"]
    assert [(each.by, each.key) for each in peer.info().set_aside] == [
        ("prometheus", "i\norders\nbad")
    ]


async def test_prometheus_keeps_its_targets_while_a_peer_starts(
    town: Town, autojump_clock: MockClock
) -> None:
    """After an empty list, Prometheus would drop all targets; after an error it keeps them."""
    lost = await town.start(2, join=["10.0.0.9:7940"])
    async with serve_lab(HttpFront([PrometheusMount()]).server(lost)) as lab:
        reply = await lab.connect().get(SD)
    assert reply.status == 503
    assert "10.0.0.9:7940" in reply.error
