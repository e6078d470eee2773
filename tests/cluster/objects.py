"""Makes and reads objects of Kubernetes."""

import json
import shutil

from .images import REPOSITORY
from .shell import Failure, kubectl, wait_for


def apply(*objects):
    """Create or change objects."""
    manifest = {"apiVersion": "v1", "kind": "List", "items": objects}
    kubectl("apply", "--filename=-", stdin=json.dumps(manifest))


def core_object(kind, name, labels=None, **fields):
    """Return an object of the API group `v1`."""
    metadata = {"name": name, "labels": labels or {}}
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata, **fields}


def pod(name, *arguments, app=None, node=None):
    """Return a pod that runs `programs.py` with these arguments, once."""
    token = {"secretKeyRef": {"name": "client", "key": "token", "optional": True}}
    container = {
        "name": "program",
        "image": f"{REPOSITORY}:new",
        "command": ["python", "/programs/programs.py", *arguments],
        "env": [
            {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": "CONSUL_HTTP_TOKEN", "valueFrom": token},
        ],
        "resources": {"requests": {"cpu": "100m"}},
        "volumeMounts": [
            {"name": "programs", "mountPath": "/programs"},
            {"name": "consul", "mountPath": "/usr/local/bin/consul", "readOnly": True},
        ],
    }
    volumes = [
        {"name": "programs", "configMap": {"name": "programs"}},
        {"name": "consul", "hostPath": {"path": shutil.which("consul")}},
    ]
    spec = {"containers": [container], "volumes": volumes, "restartPolicy": "Never"}
    return core_object("Pod", name, {"app": app or name}, spec=spec | {"nodeName": node})


def await_rollout():
    """Wait until all workloads are up to date; raises `Failure` if a peer has crashed."""
    for workload in kubectl("get", "statefulsets,deployments,daemonsets", "--output=name").split():
        kubectl("rollout", "status", "--timeout=10m", workload)
    wait_for(
        "the old pods have stopped",
        lambda: not any("deletionTimestamp" in peer["metadata"] for peer in peers()),
    )
    for peer in peers():
        if any(status["restartCount"] for status in peer["status"]["containerStatuses"]):
            raise Failure(f"{peer['metadata']['name']} has crashed")


def peers():
    """Return the pods of the chart."""
    return pods("--selector=app.kubernetes.io/name=gossamer")


def pods(*options):
    """Return the pods that `kubectl get` lists with these options."""
    return json.loads(kubectl("get", "pods", *options, "--output=json"))["items"]
