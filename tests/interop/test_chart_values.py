"""Each value of the chart changes and changes back on a real API server, or is refused with steps.

No pod runs here; `python -m tests.cluster` shows what their callers get.
"""

import json
import re
from functools import reduce

import pytest
import yaml
from chart import CHART, helm, needs_helm
from real.command_line import gossamer
from real.needed import outside_ci
from vendors.control_plane import control_plane_in, needs_control_plane

pytestmark = [pytest.mark.processes, needs_control_plane, needs_helm, outside_ci]

DEFAULTS = yaml.safe_load((CHART / "values.yaml").read_text())
KINDS = "statefulsets,daemonsets,deployments,services,networkpolicies,roles,poddisruptionbudgets"
SECTIONS = ("seeds", "services", "nodes")
# Switches need no entry.
CHANGES = {
    "image.repository": "registry.example/gossamer",
    "image.tag": "next",
    "image.digest": f"sha256:{'0' * 64}",
    "image.pullPolicy": "Always",
    "imagePullSecrets": [{"name": "registry"}],
    "keySecret": "same-key",
    "tokenSecret": "tokens",
    "clusterName": "eu",
    "join": ["other:7940"],
    "extraArgs": ["--zone=a"],
    "extraEnv": [{"name": "GOSSAMER_ZONE", "value": "a"}],
    "extraVolumes": [{"name": "more", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "key", "mountPath": "/more"}],
    **{f"podSecurityContext.{field}": 1000 for field in ("runAsUser", "runAsGroup", "fsGroup")},
    "podSecurityContext.seccompProfile.type": "Unconfined",
    **{field: {"team": "a"} for field in ("podAnnotations", "commonLabels", "podLabels")},
    **{f"{kind}Probe": {"periodSeconds": 7} for kind in ("startup", "liveness", "readiness")},
    **{f"{name}.resources.requests.cpu": "50m" for name in (*SECTIONS, "sidecar")},
    **{f"{name}.resources.requests.memory": "1Gi" for name in (*SECTIONS, "sidecar")},
    **{f"{name}.extraArgs": ["--zone=a"] for name in (*SECTIONS, "sidecar")},
    **{f"{name}.podSpec": {"hostNetwork": True} for name in SECTIONS},
    **{f"{name}.networkPolicy.namespaces": ["shop"] for name in ("seeds", "nodes")},
    "seeds.replicas": 0,
    "services.replicas": 3,
    "services.namespaces": ["shop=store"],
    "services.restartGrace": 60,
    "nodes.internalTrafficPolicy": "Cluster",
    "nodes.updateStrategy": {"type": "OnDelete"},
    "sidecar.image": "orders:2",
}
IMMUTABLE = {
    "seeds.storage": "2Gi",
    "seeds.storageClassName": "fast",
    "seeds.podManagementPolicy": "OrderedReady",
}


def leaves(values, prefix=""):
    for key, value in values.items():
        if isinstance(value, dict) and value:
            yield from leaves(value, f"{prefix}{key}.")
        else:
            yield f"{prefix}{key}", value


SWITCHES = {path: not value for path, value in leaves(DEFAULTS) if isinstance(value, bool)}


def nested(changes):
    values = {}
    for path, value in changes.items():
        *parents, last = path.split(".")
        reduce(lambda table, key: table.setdefault(key, {}), parents, values)[last] = value
    return values


class Release:
    """A release in a namespace of its own."""

    def __init__(self, cluster, namespace, *options):
        self._cluster, self._options = cluster, options
        self._namespace = f"--namespace={namespace}"
        self.kubectl("create", "namespace", namespace)

    def kubectl(self, *words):
        return self._cluster.kubectl(self._namespace, *words)

    def store_key(self, secret, path):
        self.kubectl("create", "secret", "generic", secret, f"--from-file=mesh.key={path}")

    def upgrade(self, changes):
        command = ("upgrade", "--install", "gossamer", str(CHART), self._namespace, *self._options)
        values = nested({"trustNetwork": True, **changes})
        helm(*command, "--history-max=2", *self._cluster.credentials, values=values)

    def refusal(self, changes):
        before = self.objects()
        with pytest.raises(AssertionError, match="execution error") as refused:
            self.upgrade(changes)
        assert self.objects() == before
        return str(refused.value)

    def objects(self):
        """Return what the API server has stored, without what it assigns."""
        objects = {}
        for item in json.loads(self.kubectl("get", KINDS, "--output=json"))["items"]:
            spec = item.get("spec") or {"rules": item["rules"]}
            kept = {key: value for key, value in spec.items() if not key.startswith("clusterIP")}
            name = item["metadata"]["name"].partition(":")[0]  # a role's ends with the namespace
            objects[item["kind"], name] = kept
        return objects


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with control_plane_in(tmp_path_factory.mktemp("cluster")) as control_plane:
        yield control_plane


def test_each_value_is_tried():
    tried = {*CHANGES, *SWITCHES, *IMMUTABLE, "fullnameOverride"}
    assert tried == dict(leaves(DEFAULTS)).keys()


@pytest.mark.parametrize("server_side", ["true", "false"])
def test_values_change_and_change_back(cluster, server_side):
    """The result equals a new installation. Helm 3 has only the patches of the client side."""
    release = Release(cluster, f"changed-{server_side}", f"--server-side={server_side}")
    base = {"clusterName": "us", "sidecar.enabled": True}
    release.upgrade(base)
    original = release.objects()
    without_seeds = {"seeds.enabled": False, "sidecar.enabled": False}
    only_seeds = {"services.enabled": False, "nodes.enabled": False}
    others = {path: on for path, on in SWITCHES.items() if path not in without_seeds | only_seeds}
    for number, changes in enumerate([others, CHANGES, without_seeds, only_seeds]):
        new = Release(cluster, f"new-{server_side}-{number}")
        new.upgrade({**base, **changes})
        release.upgrade({**base, **changes})
        changed, expected = release.objects(), new.objects()
        assert changed.keys() == expected.keys()
        for name, spec in expected.items():
            assert changed[name] == spec, name
        assert changed != original
        release.upgrade(base)
        assert release.objects() == original


def test_the_command_of_a_refusal_lets_an_immutable_field_change_and_change_back(cluster):
    release = Release(cluster, "immutable")
    release.upgrade({})
    original = release.objects()
    back = {"seeds.podManagementPolicy": "Parallel"}
    for path, value in IMMUTABLE.items():
        for changes in ({path: value}, back):
            message = release.refusal(changes)
            assert path in message
            command = re.search(r"kubectl (.*) --cascade=orphan", message)[1]
            # No garbage collector runs here, which would have to release the pods.
            release.kubectl(*command.split())
            release.upgrade(changes)
    assert release.objects() == original


@pytest.mark.parametrize(("has_seeds", "seed"), [(True, "gossamer"), (False, "gossamer-node")])
def test_another_name_or_an_unrelated_key_is_refused(cluster, tmp_path, has_seeds, seed):
    release, base = Release(cluster, f"refused-{seed}"), {"seeds.enabled": has_seeds}
    old, new, both = (tmp_path / name for name in ("gossamer", "new", "both"))
    assert gossamer("keygen", str(old)).code == gossamer("keygen", "--id=2", str(new)).code == 0
    both.write_text(old.read_text() + re.search(r"(?m)^2 = .*\n", new.read_text())[0])
    for path in (old, new, both):
        release.store_key(path.name, path)
    release.upgrade(base)
    assert f"join={{{seed}:7940}}" in release.refusal({**base, "fullnameOverride": "other"})
    assert "Rotate the key" in release.refusal({**base, "keySecret": "new"})
    for secret in ("both", "new", "both", "gossamer"):
        release.upgrade({**base, "keySecret": secret})


def test_seeds_that_were_named_without_their_cluster_join_no_other(cluster):
    release, shared = Release(cluster, "shared"), {"clusterName": "eu", "join": ["other:7940"]}
    release.upgrade({})
    for name in ("eu", "us"):
        assert "new volumes" in release.refusal(shared)
        release.upgrade({"clusterName": name})
    assert "new volumes" in release.refusal(shared)
    release.kubectl("delete", "statefulset", "gossamer")
    release.upgrade(shared)
    release.upgrade(shared)
