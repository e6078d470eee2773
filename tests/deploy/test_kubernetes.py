"""The Kubernetes manifests: their schemas, and the values that must agree between them."""

from typing import Any

import pytest

pytest.importorskip("kubernetes_validate")

import kubernetes_validate  # type: ignore[import-untyped]
from samples.deployed import WORKLOADS, manifests, peer_container

pytestmark = pytest.mark.extras

SETS = ("StatefulSet/gossamer", "DaemonSet/gossamer-node")
PEERS = [name for name, each in manifests().items() if each["kind"] in WORKLOADS]


@pytest.mark.parametrize("name", list(manifests()))
def test_manifests_are_valid(name: str) -> None:
    """Every field exists and has the right type, so the API server accepts the manifests."""
    kubernetes_validate.validate(
        manifests()[name], kubernetes_validate.latest_version(), strict=True
    )


@pytest.mark.parametrize("name", SETS)
def test_a_headless_service_has_the_peers_that_are_not_ready(name: str) -> None:
    """The service lists unready peers, because a peer joins through it before it is ready."""
    seeds = [word for word in _arguments(name) if word.startswith("--join=")]
    service, port = seeds[0].removeprefix("--join=").split(":")
    spec = manifests()[f"Service/{service}"]["spec"]
    assert spec["clusterIP"] == "None"
    assert spec["publishNotReadyAddresses"]
    assert {(each["port"], each["protocol"]) for each in spec["ports"]} == {
        (int(port), "UDP"),
        (int(port), "TCP"),
    }


def test_whatever_selects_pods_selects_some() -> None:
    """The selectors of services, budgets and policies match the pods of a workload."""
    labels = [_template(name)["metadata"]["labels"] for name in PEERS]
    for name, each in manifests().items():
        if "spec" not in each:
            continue  # accounts and their rights
        wanted = each["spec"].get("selector") or each["spec"]["podSelector"]
        selector = wanted.get("matchLabels", wanted).items()
        assert sum(selector <= pod.items() for pod in labels) == 1, name


@pytest.mark.parametrize("name", PEERS)
def test_the_key_is_readable_for_the_peer_alone(name: str) -> None:
    """The peer reads root's secret through its group, and refuses a key that all can read."""
    pod = _template(name)["spec"]
    assert pod["securityContext"]["fsGroup"] == 7940
    (key,) = (volume["secret"] for volume in pod["volumes"] if "secret" in volume)
    assert key["defaultMode"] == 0o400


@pytest.mark.parametrize("name", PEERS)
def test_no_probe_starts_a_process(name: str) -> None:
    """Starting Python every few seconds costs several times as much as an idle peer."""
    container = peer_container(manifests()[name])
    probes = [probe for field, probe in container.items() if field.endswith("Probe")]
    assert probes
    assert all("httpGet" in probe for probe in probes)


def _template(name: str) -> dict[str, Any]:
    template = manifests()[name]["spec"]["template"]
    assert isinstance(template, dict)
    return template


def _arguments(name: str) -> list[str]:
    return [str(word) for word in peer_container(manifests()[name])["args"]]
