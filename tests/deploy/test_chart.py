"""The Helm chart without a cluster; tests/interop/test_chart.py installs it."""

import pytest
import yaml
from chart import CHART, MANIFESTS, helm, needs_helm, plain_manifests, render
from samples.deployed import WORKLOADS, peer_container

from gossamer import __version__
from gossamer.cli.commands.run import run

pytestmark = [pytest.mark.processes, pytest.mark.extras]

EVERYTHING = {
    "image": {"repository": "registry.example/gossamer", "tag": 20261228, "pullPolicy": "Always"},
    "imagePullSecrets": [{"name": "registry"}],
    "keySecret": "key",
    "tokenSecret": "123",
    "clusterName": "eu",
    "join": ["[fd00::7]:7940", "srv:mesh.example"],
    "extraArgs": ["--log-format", "json"],
    "extraEnv": [{"name": "GOSSAMER_ZONE", "value": "z1"}],
    "extraVolumes": [{"name": "tls", "secret": {"secretName": "tls"}}],
    "extraVolumeMounts": [{"name": "tls", "mountPath": "/etc/tls"}],
    "metrics": {"showServices": True},
    "podSecurityContext": {"runAsUser": None, "runAsGroup": None, "fsGroup": None},
    "podAnnotations": {"prometheus.io/port": "8762"},
    "seeds": {"storageClassName": "fast", "podSpec": {"topologySpreadConstraints": []}},
    "services": {"namespaces": ["*=*", "default"], "clusterWide": False},
    "nodes": {"networkPolicy": {"namespaces": ["*", "007"]}, "podSpec": {"hostNetwork": True}},
    "sidecar": {"enabled": True},
}


def objects(*arguments, **keywords):
    documents = yaml.safe_load_all(render(*arguments, **keywords))
    return {f"{item['kind']}/{item['metadata']['name']}": item for item in documents}


def test_the_chart_has_the_version_of_the_package():
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == __version__


@needs_helm
def test_the_plain_manifests_are_up_to_date():
    committed = {path: path.read_text() for path in MANIFESTS.iterdir()}
    assert committed == plain_manifests(), "change the chart, and run `make manifests`"


@needs_helm
def test_all_values_together_give_valid_objects_and_command_lines():
    validator = pytest.importorskip("kubernetes_validate")
    helm("lint", "--strict", str(CHART), values=EVERYTHING)
    for item in objects(EVERYTHING, release="r" * 53, namespace="123").values():
        validator.validate(item, validator.latest_version(), strict=True)
        if item["kind"] in WORKLOADS:
            # The label of a StatefulSet's revision has 11 more characters, and at most 63.
            assert len(item["metadata"]["name"]) <= 52
            assert "runAsUser" not in item["spec"]["template"]["spec"]["securityContext"]
            peer = peer_container(item)
            assert peer["image"] == "registry.example/gossamer:20261228"
            run.make_context("run", peer["args"][1:])


@needs_helm
def test_releases_share_no_object():
    default, mesh = objects(), objects(namespace="mesh")
    assert not [name for name in default.keys() & mesh.keys() if name.startswith("Cluster")]
    assert not default.keys() & objects(release="other").keys()
    (subject,) = mesh["ClusterRoleBinding/gossamer-services:mesh"]["subjects"]
    assert subject["namespace"] == "mesh"


@needs_helm
@pytest.mark.parametrize(
    ("values", "seed"),
    [({}, "gossamer-node:7940"), ({"join": ["10.0.0.7"]}, "10.0.0.7")],
)
def test_replicas_have_seeds_without_the_statefulset(values, seed):
    replicas = objects({"seeds": {"enabled": False}, **values})["Deployment/gossamer-services"]
    seeds = [word for word in peer_container(replicas)["args"] if word.startswith("--join")]
    assert seeds == [f"--join={seed}"]


@needs_helm
@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"seeds": {"enabled": False}, "nodes": {"enabled": False}}, "need seeds"),
        ({"tokensSecret": "misspelled"}, "tokensSecret"),
        ({"services": {"restartGrace": "10m"}}, "restartGrace"),
    ],
)
def test_wrong_values_are_refused(values, message):
    with pytest.raises(AssertionError, match=message):
        render(values)
