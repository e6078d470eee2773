"""Services of a real cluster without nodes; `make interop` installs its servers."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from chart import MANIFESTS
from real.hanging_proxy import hanging_proxy
from real.processes import eventually
from vendors.control_plane import ControlPlane, control_plane_in, needs_control_plane

from gossamer import PeerConfig, ThreadedPeer, run_in_thread
from gossamer.peers.runtime.sources.kubernetes import Cluster

pytestmark = [pytest.mark.processes, needs_control_plane]

_TRIES = count()
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
# In seconds, on a busy machine.
LIMIT = 60.0


@pytest.fixture(scope="module")
def cluster() -> Iterator[ControlPlane]:
    """Yield a cluster with the service account of deploy/kubernetes/services.yaml."""
    with TemporaryDirectory() as directory, control_plane_in(Path(directory)) as cluster:
        cluster.kubectl("apply", "-f", str(MANIFESTS / "services.yaml"))
        yield cluster


Start = Callable[..., AbstractContextManager[ThreadedPeer]]


@pytest.fixture
def start(cluster: ControlPlane, monkeypatch: pytest.MonkeyPatch) -> Start:
    """Return a function that starts a peer which registers the cluster's services."""

    @contextmanager
    def started(
        account: str = "gossamer-services", port: int | None = None
    ) -> Iterator[ThreadedPeer]:
        around = Cluster(("127.0.0.1", port or cluster.port), cluster.account(account))
        monkeypatch.setattr(Cluster, "around", lambda: around)
        with run_in_thread(PeerConfig(bind="127.0.0.1:0", kubernetes=True)) as peer:
            yield peer

    return started


def expose(cluster: ControlPlane, name: str, labels: Mapping[str, str] = {}, **spec: Any) -> None:
    """Create a Service with Gossamer's label."""
    about = {"name": name, "labels": {"gossamer/service": "", **labels}}
    body = {"metadata": about, "spec": spec}
    cluster.ask("POST", "/api/v1/namespaces/default/services", body)


def shows(peer: ThreadedPeer, service: str, *expected: tuple[object, ...]) -> None:
    """Wait until a service has exactly these pods, each with its port."""

    def found() -> bool:
        rows = peer.lookup(service) if service in {each.name for each in peer.services()} else ()
        return sorted((each.id.partition(".")[2], each.port) for each in rows) == list(expected)

    eventually(found, LIMIT, pause=0.05, what=f"{service}: {expected}")


def test_the_api_takes_all_manifests(cluster: ControlPlane) -> None:
    """The API server accepts all manifests of deploy/ in a dry run."""
    cluster.kubectl("apply", "--dry-run=server", "-f", str(MANIFESTS))


def test_pods_come_and_go_with_the_port_that_is_meant(cluster: ControlPlane, start: Start) -> None:
    """Pods may use different port numbers, and the controller lists ports in any order."""
    ports = [
        {"name": "metrics", "port": 9090},
        {"name": "http", "port": 80, "targetPort": "web"},
        {"name": "stomp", "port": 61613},
    ]
    cluster.run_pod("orders-1", 1, "orders", web=3000)
    cluster.run_pod("orders-2", 2, "orders", web=3001)
    cluster.run_pod("orders-3", 3, "orders", other=3000)
    expose(
        cluster,
        "orders",
        selector={"app": "orders"},
        ports=ports,
        ipFamilyPolicy="PreferDualStack",
    )
    with start() as peer:
        shows(peer, "orders", ("orders-1", 3000), ("orders-2", 3001))
        [first, _] = peer.lookup("orders")
        assert (first.address, first.zone) == ("10.98.0.1", "z1")
        assert first.ports == {"http": 3000, "metrics": 9090, "stomp": 61613}
        cluster.kubectl("delete", "pod", "orders-1", "--grace-period=60", "--wait=false")
        shows(peer, "orders", ("orders-2", 3001))
        assert peer.find("orders", "default.orders-1").status == "OUT_OF_SERVICE"
        cluster.kubectl("label", "service", "orders", "gossamer/port=stomp")
        shows(peer, "orders", ("orders-2", 61613), ("orders-3", 61613))
        cluster.kubectl("label", "service", "orders", "gossamer/service-")
        shows(peer, "orders")


@pytest.mark.parametrize(("phase", "number"), [("Succeeded", 21), ("Failed", 22)])
def test_only_a_pod_that_fails_is_lost(cluster, start, phase, number):
    name = phase.lower()
    cluster.run_pod(name, number, name, web=80)
    expose(cluster, name, selector={"app": name}, ports=[{"port": 80}])
    path = f"/api/v1/namespaces/default/pods/{name}/status"
    with start() as peer:
        shows(peer, name, (name, 80))
        # In each case, the slices alone suggest the opposite cause.
        if phase == "Succeeded":
            unready = {"conditions": [{"type": "Ready", "status": "False"}]}
            cluster.ask("PATCH", path, {"status": unready})
            shows(peer, name)
        cluster.ask("PATCH", path, {"status": {"phase": phase}})

        def is_gone():
            # The controller ignores a change of the phase alone, until it syncs the Service again.
            cluster.kubectl("annotate", "--overwrite", "service", name, f"try={next(_TRIES)}")
            return name not in {service.name for service in peer.services()}

        eventually(is_gone, LIMIT, pause=1)
        assert [loss.service for loss in peer.info().lost_services] == [name] * (phase == "Failed")


def test_endpoints_made_by_hand_need_the_label_too(
    cluster: ControlPlane, start: Start, caplog: pytest.LogCaptureFixture
) -> None:
    """The log names this Service, and others without endpoints to register."""
    expose(cluster, "db", ports=[{"port": 5432}])
    expose(cluster, "mail", type="ExternalName", externalName="mail.example.com")
    expose(cluster, "bare", clusterIP="None", selector={"app": "bare"})
    cluster.run_pod("bare-1", 11, "bare")
    subset = {"addresses": [{"ip": "10.98.1.1"}], "ports": [{"port": 5432}]}
    hand_made = {"metadata": {"name": "db"}, "subsets": [subset]}
    cluster.ask("POST", "/api/v1/namespaces/default/endpoints", hand_made)
    with start() as peer:
        for name in ("db", "mail", "bare"):
            said = f"Service default/{name} is left out"
            eventually(lambda said=said: said in caplog.text, LIMIT, what=said)
        cluster.kubectl("label", "endpoints", "db", "gossamer/service=")
        shows(peer, "db", ("10.98.1.1", 5432))


def test_a_thousand_endpoints_in_ten_slices(cluster: ControlPlane, start: Start) -> None:
    """All endpoints are registered, and a change of one arrives quickly."""
    labels = {"gossamer/service": "", "kubernetes.io/service-name": "many"}

    def slice_of(number: int) -> dict[str, Any]:
        return {
            "metadata": {"name": f"many-{number}", "labels": labels},
            "addressType": "IPv4",
            "ports": [{"name": "http", "port": 8080}],
            "endpoints": [{"addresses": [f"10.97.{number}.{each}"]} for each in range(100)],
        }

    for number in range(10):
        cluster.ask("POST", SLICES, slice_of(number))
    with start() as peer:
        peer.wait_for("many", 1000, timeout=LIMIT)
        ended = {"endpoints": slice_of(3)["endpoints"][1:]}
        cluster.ask("PATCH", f"{SLICES}/many-3", ended)
        eventually(lambda: len(peer.lookup("many")) == 999, LIMIT)
    for number in range(10):
        cluster.ask("DELETE", f"{SLICES}/many-{number}")


def test_a_role_without_watch_is_enough(
    cluster: ControlPlane, start: Start, caplog: pytest.LogCaptureFixture
) -> None:
    """Without permission to watch, the peer logs the server's reason and polls for changes."""
    rights = ("--verb=list", "--resource=endpointslices.discovery.k8s.io")
    cluster.kubectl("create", "serviceaccount", "reader")
    cluster.kubectl("create", "role", "reader", *rights)
    cluster.kubectl(
        "create", "rolebinding", "reader", "--role=reader", "--serviceaccount=default:reader"
    )
    cluster.run_pod("shop-1", 21, "shop")
    expose(cluster, "shop", selector={"app": "shop"}, ports=[{"port": 80}])
    with start("reader") as peer:
        shows(peer, "shop", ("shop-1", 80))
        eventually(lambda: "cannot watch resource" in caplog.text, LIMIT)
        cluster.run_pod("shop-2", 22, "shop")
        shows(peer, "shop", ("shop-1", 80), ("shop-2", 80))


def test_changes_arrive_in_spite_of_a_proxy_that_hangs_and_a_restart(
    cluster: ControlPlane, start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The next watch continues after the last change of the silent or broken one."""
    # Shorter times, for a quick test.
    sources = "gossamer.peers.runtime.sources"
    for name, seconds in (
        ("kubernetes._watching._WATCH_FOR", 3),
        ("kubernetes._watching._LATE", 2),
        ("_remote._AGAIN_MOST", 2),
    ):
        monkeypatch.setattr(f"{sources}.{name}", seconds)
    cart = f"cart{next(_TRIES)}"  # a repeat of the test finds the pods of the first try
    pods = [(f"{cart}-{number}", 80) for number in (1, 2, 3)]
    cluster.run_pod(pods[0][0], 31, cart)
    expose(cluster, cart, selector={"app": cart}, ports=[{"port": 80}])
    with hanging_proxy(cluster.port) as proxy, start(port=proxy.port) as peer:
        shows(peer, cart, *pods[:1])
        proxy.hang()
        cluster.run_pod(pods[1][0], 32, cart)
        shows(peer, cart, *pods[:2])
        cluster.restart_api()
        assert len(peer.lookup(cart)) == 2
        cluster.run_pod(pods[2][0], 33, cart)
        shows(peer, cart, *pods)
