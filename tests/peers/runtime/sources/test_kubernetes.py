"""Services of Kubernetes: a server in this process replays the lists and watches of its API."""

import json
import re
from base64 import urlsafe_b64encode
from dataclasses import replace
from math import inf
from pathlib import Path
from typing import Any

import pytest
import trio
from real.json_api import Said
from real.needed import outside_ci
from trio.testing import MockClock
from vendors.slices_api import SLICES, SlicesApi, endpoint, failure, piece
from virtual.whole_peers import Town, ids, open_town, until

from gossamer.peers import ConfigError, Peer, PeerConfig
from gossamer.peers.model.api import Catalog
from gossamer.peers.runtime.sources.kubernetes import (
    Cluster,
    KubernetesSource,
    Naming,
    Service,
    assemble,
    read_slice,
)
from gossamer.peers.runtime.sources.kubernetes._services import name_clashes


def service(*pieces: dict[str, Any]) -> Service:
    """Return the Service with these slices."""
    return assemble([read_slice(each) for each in pieces])


def test_an_endpoint_is_an_instance() -> None:
    """An endpoint's metadata says where it runs.

    A label can give the service another name in the mesh.
    """
    [offer] = service(piece("a", endpoint(1))).offers
    wanted = offer.registration
    assert (wanted.service, wanted.id, wanted.address) == ("orders", "shop.orders-1", "10.1.0.1")
    assert wanted.ports == {"http": 8080, "grpc": 50051, "metrics": 9090}
    assert (wanted.port, wanted.zone) == (8080, "z1")
    assert wanted.metadata == {"namespace": "shop", "node": "node-1"}
    [offer] = service(piece("a", endpoint(1), service="shop-orders")).offers
    assert offer.registration.service == "shop-orders"


@pytest.mark.parametrize(
    ("ready", "serving", "terminating", "status"),
    [
        (True, True, False, "UP"),
        (True, None, None, "UP"),  # Endpoints that were made by hand
        (None, None, None, "UP"),
        (None, False, None, "UP"),
        (True, True, True, "UP"),  # publishNotReadyAddresses
        (True, False, True, "DOWN"),
        (False, False, False, "DOWN"),
        (False, None, None, "DOWN"),
        (False, True, True, "OUT_OF_SERVICE"),
        (False, False, True, "DOWN"),
        (False, None, True, "DOWN"),
    ],
)
def test_conditions_mean_what_kubernetes_says(
    ready: bool | None, serving: bool | None, terminating: bool | None, status: str
) -> None:
    """Unknown means ready.

    A terminating endpoint gets no new calls, but may finish its present ones.
    """
    conditions = {"ready": ready, "serving": serving, "terminating": terminating}
    [offer] = service(piece("a", endpoint(1, **conditions))).offers
    assert offer.status == status


@pytest.mark.parametrize(
    ("names", "label", "chosen", "is_guess"),
    [
        (["metrics"], "", "metrics", False),
        ([""], "", "", False),
        ([""], "http", "", False),
        (["metrics", "grpc", "api"], "", "api", False),
        (["metrics", "web", "https"], "", "https", False),
        (["http-metrics", "redis"], "", "redis", False),
        (["tcp-admin", "amqp", "stomp"], "", "amqp", True),
        (["metrics", "jmx"], "", "jmx", True),
        (["metrics", "http", "stomp"], "stomp", "stomp", False),
        (["metrics", "http"], "Metrics", "metrics", False),
    ],
)
def test_the_port_that_callers_get_has_a_name(
    names: list[str], label: str, chosen: str, is_guess: bool
) -> None:
    """The label names the port, or it is the usual one. The order in a slice does not matter."""
    ports = {name: 8000 + number for number, name in enumerate(names)}
    for turned in (ports, dict(reversed(ports.items()))):
        found = service(piece("a", endpoint(1), ports=turned, port=label))
        [offer] = found.offers
        assert offer.registration.port == ports[chosen]
        assert bool(found.guess) == is_guess
        assert f"callers get {chosen}" in found.guess or not is_guess


def test_all_pods_of_a_service_have_the_port_of_one_name() -> None:
    """The number may differ by pod. A pod without the port is left out, and named."""
    found = service(
        piece("a", endpoint(1), ports={"metrics": 9090, "web": 3000}),
        piece("b", endpoint(2), ports={"web": 3001, "metrics": 9090}),
        piece("c", endpoint(3), ports={"metrics": 9090}),
    )
    assert [each.registration.port for each in found.offers] == [3000, 3001]
    assert found.left_out == {"orders-3 of Service shop/orders": "it has no port web"}


@pytest.mark.parametrize(
    ("ports", "label", "why"),
    [
        ({}, "", "it has no ports, or none that its pods have"),
        (
            {"web": 80, "admin": 81},
            "wbe",
            "the label gossamer/port names wbe, but the ports are admin, web",
        ),
    ],
)
def test_a_service_without_the_port_is_left_out(
    ports: dict[str, int], label: str, why: str
) -> None:
    """The reason says what to change."""
    found = service(piece("a", endpoint(1), ports=ports, port=label))
    assert (found.offers, found.left_out) == ((), {"Service shop/orders": why})


@pytest.fixture
async def api(tmp_path: Path, nursery: trio.Nursery) -> SlicesApi:
    """A cluster with a running API server."""
    api = SlicesApi(tmp_path)
    await api.start(nursery)
    return api


async def watch(
    town: Town, api: SlicesApi, nursery: trio.Nursery, number: int = 1
) -> tuple[Peer, KubernetesSource]:
    """Start a peer that registers the services of a cluster."""
    peer = await town.start(number)
    source = KubernetesSource(Cluster(api.address, api.account), peer=peer.name)
    catalog: Catalog = peer
    await nursery.start(source.serve, catalog)
    return peer, source


@pytest.mark.sockets
async def test_services_follow_the_slices(
    api: SlicesApi, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """The peer reads all pages of the list, then each change.

    The instances have the source `kubernetes`.
    """
    api.put(piece("a", endpoint(1)), piece("b", endpoint(2)))
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: ids(peer, "orders") == ["shop.orders-1", "shop.orders-2"], 5)
        assert {each.source for each in peer.lookup("orders")} == {"kubernetes"}
        await until(lambda: api.watched() == [102], 5)
        api.put(piece("a", endpoint(1, ready=False, serving=True, terminating=True)))
        await until(lambda: ids(peer, "orders") == ["shop.orders-2"], 5)
        assert peer.find("orders", "shop.orders-1").status == "OUT_OF_SERVICE"
        api.put(piece("c", endpoint(3)))
        api.delete("a")
        await until(lambda: ids(peer, "orders") == ["shop.orders-2", "shop.orders-3"], 5)
        await until(lambda: len(peer.lookup("orders", all=True)) == 2, 5)


@pytest.mark.sockets
async def test_two_peers_offer_the_same_and_one_is_enough(
    api: SlicesApi, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """No lookup misses a service when one of the peers dies, also after its status has changed."""
    api.put(piece("a", endpoint(1, ready=False), endpoint(2)))
    async with open_town() as town:
        first, _ = await watch(town, api, nursery)
        await until(lambda: ids(first, "orders") == ["shop.orders-2"], 5)
        await until(lambda: api.watches, 5)
        api.fall_silent()
        second, _ = await watch(town, api, nursery, 2)
        await until(lambda: len(list(second.own("kubernetes"))) == 2, 5)
        await until(lambda: api.watches, 5)
        # The second peer's watch reports it; the first one gets it from the mesh.
        api.put(piece("a", endpoint(1), endpoint(2)))
        await until(lambda: len(ids(first, "orders")) == 2, 10)
        first.abort()
        for _ in range(400):
            await trio.sleep(0.1)
            assert ids(second, "orders") == ["shop.orders-1", "shop.orders-2"]
        assert {each.owner for each in second.lookup("orders")} == {"p2"}


@pytest.mark.sockets
async def test_a_pod_with_two_addresses_is_one_instance(
    api: SlicesApi, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """The IPv4 address is used. A pod that moves between slices stays registered."""
    six = endpoint(1) | {"addresses": ["fd00::1"]}
    api.put(piece("six", six, family="IPv6"), piece("four", endpoint(1)))
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: ids(peer, "orders"), 5)
        assert [each.address for each in peer.lookup("orders")] == ["10.1.0.1"]


@pytest.mark.sockets
async def test_a_watch_goes_on_where_the_last_one_ended(
    api: SlicesApi, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """A bookmark gives a new version without a change. A broken connection loses no change."""
    api.put(piece("a", endpoint(1)))
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: api.watched() == [101], 5)
        api.bookmark()
        await until(lambda: api.watched() == [101, 102], 35)
        (api.account / "token").write_text("second")
        api.server.stop()
        await trio.sleep(60)
        assert ids(peer, "orders") == ["shop.orders-1"]
        api.put(piece("b", endpoint(2)))
        api.delete("a")
        await api.start(nursery)
        await until(lambda: ids(peer, "orders") == ["shop.orders-2"], 35)
        assert api.server.headers[-1]["authorization"] == "Bearer second"
        assert api.lists() == 2


@pytest.mark.sockets
async def test_a_silent_connection_is_noticed(
    api: SlicesApi, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """Changes that it did not report arrive within 45 s, with a new list."""
    api.put(piece("a", endpoint(1)))
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: api.watches, 5)
        api.put(piece("a", endpoint(1), endpoint(2)))
        await until(lambda: len(ids(peer, "orders")) == 2, 5)
        api.fall_silent()
        api.put(piece("a", endpoint(2)))
        await until(lambda: ids(peer, "orders") == ["shop.orders-2"], 45)
        assert api.lists() == 2


@pytest.mark.sockets
async def test_a_role_that_cannot_watch_is_enough(
    api: SlicesApi,
    nursery: trio.Nursery,
    autojump_clock: MockClock,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The peer lists all slices from time to time. The log has the server's reason once."""
    api.put(piece("a", endpoint(1)))
    message = "endpointslices is forbidden: cannot watch resource"
    api.refuse = {".*watch=1.*": Said(failure(403, message), 403)}
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: ids(peer, "orders"), 5)
        await trio.sleep(300)
        assert api.lists() < 20
        api.put(piece("a", endpoint(2)))
        await until(lambda: ids(peer, "orders") == ["shop.orders-2"], 35)
    assert caplog.text.count(message) == 1


@pytest.mark.sockets
async def test_a_busy_cluster_is_left_in_peace(
    api: SlicesApi, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """The peer waits as long as the server asks. The next watch begins where the last one ended."""
    api.put(piece("a", endpoint(1)))
    busy = Said(failure(429, "too many requests, please try again later"), 429)
    api.refuse = {".*watch=1.*": busy._replace(headers={"Retry-After": "20"})}
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: api.watched() == [101], 5)
        await trio.sleep(19)
        assert api.watched() == [101]
        api.refuse = {".*watch=1.*": busy}
        await trio.sleep(100)
        assert 2 < len(api.watched()) < 10
        api.refuse = {}
        api.put(piece("a", endpoint(2)))
        await until(lambda: ids(peer, "orders") == ["shop.orders-2"], 35)
        assert api.lists() == 1


@pytest.mark.sockets
async def test_a_reload_lists_all_at_once(
    api: SlicesApi, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """A reload finds changes that a watch has missed. It uses the present rights of the account."""
    api.put(piece("a", endpoint(1)))
    async with open_town() as town:
        peer, source = await watch(town, api, nursery)
        await until(lambda: api.watches, 5)
        api.fall_silent()
        api.put(piece("b", endpoint(2)))
        api.refuse = {re.escape(SLICES) + r"\?.*": Said(failure(403, "forbidden"), 403)}
        source.reload()
        await until(lambda: len(ids(peer, "orders")) == 2, 5)
        assert api.lists() == 3  # the second one was refused


@pytest.mark.sockets
@pytest.mark.parametrize("how", [pytest.param("event", marks=outside_ci), "status"])
async def test_all_is_listed_again_when_a_version_is_gone(
    api: SlicesApi, nursery: trio.Nursery, autojump_clock: MockClock, how: str
) -> None:
    """The API reports 410, as a response or in the watch.

    Services that ended meanwhile are removed.
    """
    api.put(piece("a", endpoint(1)), piece("b", endpoint(2)))
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: api.watches, 5)
        api.fall_silent()
        api.delete("a")
        if how == "event":
            api.oldest = api.version
        else:
            api.refuse = {".*resourceVersion=102&.*": Said(failure(410, "too old"), 410)}
        await until(lambda: ids(peer, "orders") == ["shop.orders-2"], 45)
        await until(lambda: api.watched()[-1] == 103, 5)


@pytest.mark.sockets
async def test_an_account_of_one_namespace_sees_that(
    api: SlicesApi, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """The account has a Role instead of a ClusterRole."""
    api.refuse = {re.escape(SLICES) + r"\?.*": Said(failure(403, "forbidden"), 403)}
    api.put(piece("a", endpoint(1)))
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: ids(peer, "orders") == ["shop.orders-1"], 5)
        await until(api.watched, 5)
    assert "/namespaces/shop/endpointslices" in api.server.asked[-1]


@pytest.mark.sockets
async def test_an_api_that_starts_ends_no_services(
    api: SlicesApi, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    """At first it refuses requests for all namespaces.

    A moment later it has loaded the account's roles.
    """
    elsewhere = piece("b", endpoint(2))
    elsewhere["metadata"]["namespace"] = "warehouse"
    api.put(piece("a", endpoint(1)), elsewhere)
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: api.watches, 5)
        api.refuse = {
            re.escape(SLICES) + r"\?.*": Said(failure(403, "forbidden"), 403),
            r".*/shop/.*": Said({"metadata": {"resourceVersion": "102"}, "items": []}),
        }
        await trio.sleep(100)
        assert ids(peer, "orders") == ["shop.orders-1", "warehouse.orders-2"]
        api.refuse = {}
        api.delete("a")
        await until(lambda: ids(peer, "orders") == ["warehouse.orders-2"], 35)


@pytest.mark.sockets
async def test_what_is_left_out_is_named_once_and_counted(
    api: SlicesApi,
    nursery: trio.Nursery,
    autojump_clock: MockClock,
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The log names each Service that is left out.

    This includes Services whose slices lack the label that watches need.
    """
    api.put(piece("a", endpoint(1), ports={}))
    about = {"namespace": "shop"}
    api.services = [
        {"metadata": {**about, "name": "orders"}, "spec": {"selector": {"app": "orders"}}},
        {"metadata": {**about, "name": "db"}, "spec": {"ports": [{"port": 5432}]}},
        {"metadata": {**about, "name": "mail"}, "spec": {"externalName": "mail.example.com"}},
    ]
    async with open_town() as town:
        _, source = await watch(town, api, nursery)

        def counted() -> float:
            found = {each.statistic.key: each.value for each in source.metrics()}
            return found["source_kubernetes_left_out"]

        await until(lambda: counted() == 3, 5)
        await trio.sleep(100)
        for sentence in (
            "Service shop/orders is left out: it has no ports",
            "Service shop/db is left out: it selects no pods; give its Endpoints the label",
            "Service shop/mail is left out: it is only an alias for mail.example.com",
        ):
            assert caplog.text.count(sentence) == 1
        api.put(piece("a", endpoint(1)))
        del api.services[1]
        await until(lambda: counted() == 1, 35)


def test_a_peer_outside_of_a_cluster_does_not_start_with_it(tmp_path: Path) -> None:
    """The error says what the peer needs."""
    with pytest.raises(ConfigError, match="in a pod that has a service account"):
        Cluster.around({}, tmp_path)
    (tmp_path / "token").write_text("x")
    around = Cluster.around({"KUBERNETES_SERVICE_HOST": "10.96.0.1"}, tmp_path)
    assert around.address == ("10.96.0.1", 443)


def test_services_of_two_namespaces_with_one_name_are_reported():
    shop = read_slice(piece("a", endpoint(1)))
    [warning] = name_clashes([shop, replace(shop, namespace="staging")])
    assert "orders of the namespaces shop, staging" in warning
    assert not name_clashes([shop, shop, replace(shop, namespace="staging", label="other")])


@pytest.mark.parametrize(
    ("protocol", "scheme"),
    [("https", "https"), ("HTTPS", "https"), ("kubernetes.io/h2c", "http"), ("x.io/y", None)],
)
def test_the_scheme_is_the_app_protocol_of_the_chosen_port(protocol, scheme):
    described = piece("a", endpoint(1), ports={"metrics": 9090, "web": 8443})
    described["ports"][0]["appProtocol"], described["ports"][1]["appProtocol"] = "http", protocol
    assert service(described).offers[0].registration.scheme == scheme


@pytest.mark.parametrize(
    ("rules", "name"),
    [
        ((), "orders"),
        ("Shop, prod", "orders"),
        (["shop=retail"], "retail/orders"),
        (["*=*"], "shop/orders"),
        (["*=*", "shop"], "orders"),
        (["prod"], None),
    ],
)
def test_namespaces_are_mapped_or_left_out(rules, name):
    naming = Naming("eu", PeerConfig(kubernetes_namespaces=rules).kubernetes_namespaces)
    assembled = assemble([read_slice(piece("a", endpoint(1)), naming)])
    offered = [(offer.registration.full_name, offer.registration.id) for offer in assembled.offers]
    assert offered == ([(name, "eu.shop.orders-1")] if name else [])
    assert bool(assembled.left_out) == (name is None)


@pytest.mark.parametrize("rules", [["a/b"], ["a=x/y"], ["a=x", "a=y"], [7]])
def test_a_wrong_rule_for_namespaces_is_refused(rules):
    with pytest.raises(ConfigError, match="kubernetes_namespaces"):
        PeerConfig(kubernetes_namespaces=rules)


@pytest.mark.sockets
async def test_two_clusters_are_no_replicas(tmp_path, nursery, autojump_clock):
    """The UIDs in their tokens tell them apart, so a stale one does not copy the other."""
    async with open_town() as town:
        apis = []
        for number in (1, 2):
            (tmp_path / str(number)).mkdir()
            apis.append(api := SlicesApi(tmp_path / str(number)))
            claims = json.dumps({"kubernetes.io": {"serviceaccount": {"uid": number}}}).encode()
            (api.account / "token").write_bytes(b"h.%b.s" % urlsafe_b64encode(claims).rstrip(b"="))
            api.version += 100 * number
            api.put(piece("a", endpoint(number)))
            await api.start(nursery)
            peer, _ = await watch(town, api, nursery, number)
        assert Cluster(apis[0].address, apis[0].account).identity() == "1"
        await until(lambda: len(ids(peer, "orders")) == 2, 5)
        apis[0].server.stop()
        await trio.sleep(15)
        assert len(ids(peer, "orders")) == 2
        assert peer.lookup("orders").degraded


@pytest.mark.sockets
async def test_the_newest_list_survives_the_replica_that_read_it(api, nursery, autojump_clock):
    api.put(piece("a", endpoint(1)))
    async with open_town() as town:
        stale, _ = await watch(town, api, nursery)
        await until(lambda: api.watches, 5)
        current, _ = await watch(town, api, nursery, 2)
        await until(lambda: len(api.watches) == 2, 5)
        api.watches.pop(0).until = inf
        api.refuse = {".*": Said(failure(500, "down"), 500)}
        api.put(piece("a", endpoint(2)))
        await trio.sleep(5)
        await current.leave()
        await trio.sleep(15)
        assert ids(stale, "orders") == ["shop.orders-2"]
        assert [reason.code for reason in stale.lookup("orders").reasons] == ["source-stale"]


@pytest.mark.sockets
@pytest.mark.parametrize("end", ["evicted", "scaled down", "Service deleted"])
async def test_only_a_failed_pod_is_a_loss(api, nursery, autojump_clock, end):
    api.put(piece("a", endpoint(1, ready=False, terminating=end == "scaled down")))
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: peer.knows("orders") and api.watched(), 5)
        if end == "Service deleted":
            api.delete("a")
        else:
            api.put(piece("a"))
        await until(lambda: not peer.knows("orders"), 5)
        assert [loss.why for loss in peer.info().lost_services] == ["failed"] * (end == "evicted")


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("was_ready", "uid", "phase", "is_lost"),
    [
        (False, "first", "Succeeded", False),
        (False, "first", "Running", False),  # its labels have changed
        (True, "first", "Failed", True),
        (False, "successor", "Running", True),
        (False, None, None, True),
        (True, None, None, False),
    ],
)
async def test_the_phase_of_a_vanished_pod_decides(
    api, nursery, autojump_clock, was_ready, uid, phase, is_lost
):
    pod = endpoint(1, ready=was_ready)
    pod["targetRef"]["uid"] = "first"
    api.put(piece("a", pod))
    if uid:
        api.pods["orders-1"] = {"metadata": {"uid": uid}, "status": {"phase": phase}}
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: peer.knows("orders") and api.watched(), 5)
        api.put(piece("a"))
        await until(lambda: not peer.knows("orders"), 5)
        assert [loss.why for loss in peer.info().lost_services] == ["failed"] * is_lost


@pytest.mark.sockets
async def test_an_unready_pod_that_terminates_at_once_is_no_loss(api, nursery, autojump_clock):
    """As when a Deployment in a crash loop is deleted: both changes arrive together."""
    api.put(piece("a", endpoint(1, ready=False)))
    async with open_town() as town:
        peer, _ = await watch(town, api, nursery)
        await until(lambda: peer.knows("orders") and api.watched(), 5)
        api.put(piece("a", endpoint(1, ready=False, terminating=True)))
        api.put(piece("a"))
        await until(lambda: not peer.knows("orders"), 5)
        assert not peer.info().lost_services
