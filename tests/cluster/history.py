"""An operator's history, with the chart's default values, and the verdict on the pod's calls."""

import json
import re
import socket
import sys
import time
import urllib.request
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

from .images import APPLICATION, REPOSITORY
from .node import NAME, cgroup_mounts, kubectl
from .shell import ROOT, Failure, guide_block, run, say, wait_for

STEPS = (
    *("upgrade", "rotation", "application", "central-peers"),
    *("change", "refusals", "cold-start", "no-seeds", "idle"),
)
_CHART = "deploy/helm/gossamer"
_WORKLOADS = ("statefulset/gossamer", "deployment/gossamer-services", "daemonset/gossamer-node")
_PEERS = "--selector=app.kubernetes.io/name=gossamer"
_VOLUMES = Path("/var/lib/volumes")
_SEEDS = 3
# `--reuse-values` would keep the policy of the last release.
_OTHER_USER = ("podSecurityContext.runAsUser=1000", "podSecurityContext.fsGroupChangePolicy=Always")
# In seconds.
_VOLUMES_LATE_BY = 40
_IDLE_TIME = 60
_STALL_TIME = 30


class History:
    """Runs the steps, and collects their violations."""

    def __init__(self, node, old_tree):
        self._key = node.scratch / "mesh.key"
        self._old_chart = old_tree / _CHART
        self._violations = []

    def run(self, steps):
        """Install the chart, run these steps, and raise `Failure` if a call broke a promise."""
        self._install(from_last_release="upgrade" in steps)
        for step in STEPS:
            if step in steps:
                getattr(self, f"_{step.replace('-', '_')}")()
        if self._violations:
            raise Failure("\n".join(self._violations))
        say("all calls were as promised")

    def _install(self, *, from_last_release):
        say("installing")
        _gossamer("keygen", self._key)
        self._store_key()
        _apply(*map(_volume, range(_SEEDS)), *_caller())
        if from_last_release:
            _helm("install", self._old_chart, tag="old")
        else:
            _helm("install")
        _await_rollout()
        kubectl("exec", "gossamer-0", "--", "gossamer", "kv", "put", "app/mode", "blue", "--cas=0")
        _apply(_caller_pod("orders"))
        _await_right_calls()

    def _upgrade(self):
        # The last release's peer stops without a pause, and its DaemonSet has no surge.
        with self._judged("upgrade from the last release", may_fail=True):
            _helm("upgrade", ROOT / _CHART, "--reuse-values")
        with self._judged("rollback to the last release", may_fail=True):
            run("helm", "rollback", "gossamer")
        with self._judged("upgrade from the last release, again", may_fail=True):
            _helm("upgrade", ROOT / _CHART, "--reuse-values")

    def _rotation(self):
        new = self._key.with_name("next.key")
        _gossamer("keygen", "--id=2", new)
        both = self._key.read_text() + re.search(r"(?m)^2 = .*\n", new.read_text())[0]
        switched = both.replace("use = 1", "use = 2")
        with self._judged("key rotation"):
            for text in (both, switched, re.sub(r"(?m)^1 = .*\n", "", switched)):
                self._key.write_text(text)
                self._store_key()
                kubectl("rollout", "restart", *_WORKLOADS)
                _await_rollout()

    def _application(self):
        """The guide's Deployment rolls, and stalls with a wrong key."""
        deployment = guide_block("kind: Deployment").replace("REGISTRY/payments", APPLICATION)
        wrong = self._key.with_name("wrong.key")
        _gossamer("keygen", wrong)
        _apply(_object("Secret", "wrong", stringData={"mesh.key": wrong.read_text()}))
        kubectl("apply", "--filename=-", stdin=deployment)
        _await_rollout()
        with self._called("payments", "rollouts of the guide's application"):
            kubectl("rollout", "restart", "deployment/payments")
            _await_rollout()
            wait_for(
                "the old pods have stopped", lambda: len(_pods("--selector=app=payments")) == 2
            )
            with_wrong_key = deployment.replace("secretName: gossamer", "secretName: wrong")
            kubectl("apply", "--filename=-", stdin=with_wrong_key)
            wait_for(
                "the route refuses", lambda: "statuscode: 503" in _events_of_newest("payments")
            )
            time.sleep(_STALL_TIME)
            pods = _pods("--selector=app=payments", "--sort-by=.metadata.creationTimestamp")
            ready = [pod["status"]["containerStatuses"][0]["ready"] for pod in pods]
            if ready != [True, True, False]:
                self._violations.append(f"with a wrong key, these pods are ready: {ready}")
        kubectl("delete", "deployment/payments")

    def _central_peers(self):
        """A Consul client registers once, and then all seeds are replaced."""
        _helm("upgrade", ROOT / _CHART, "--reuse-values", "--set=seeds.consul.enabled=true")
        _await_rollout()
        with self._called("stock", "upgrade under a Consul service"):
            _helm("upgrade", ROOT / _CHART, "--reuse-values", "--set=podAnnotations.round=two")
            _await_rollout()

    def _change(self):
        switches = [f"nodes.{name}.enabled=true" for name in ("dns", "consul", "nacos", "xds")]
        values = ",".join(["clusterName=eu", "seeds.consul.enabled=true", *_OTHER_USER, *switches])
        with self._judged("changed values"):
            _helm("upgrade", ROOT / _CHART, "--reuse-values", f"--set={values}")
        socket.create_connection((_cluster_ip("gossamer-dns"), 8600), timeout=10).close()
        for port in (8500, 8848, 9848, 15010):
            socket.create_connection((_cluster_ip("gossamer-http"), port), timeout=10).close()
        url = f"http://{_cluster_ip('gossamer-central')}:8500/v1/health/service/orders?passing"
        with urllib.request.urlopen(url, timeout=10) as response:
            ids = [entry["Service"]["ID"] for entry in json.load(response)]
        if ids != ["eu.default.orders"]:
            self._violations.append(f"the seeds give Consul clients {ids}")
        with self._judged("rollback"):
            run("helm", "rollback", "gossamer")

    def _refusals(self):
        """A change that cannot work is refused with its remedy, and the remedy works."""
        self._expect_refusal("fullnameOverride=other", "Install a second release")
        self._expect_refusal("clusterName=eu,join={10.0.0.7}", "give the seeds new volumes")
        _helm("upgrade", ROOT / _CHART, "--reuse-values", "--set=seeds.storage=1024Mi")
        message = self._expect_refusal("seeds.storage=2Gi", "--cascade=orphan")
        with self._judged("a new StatefulSet"):
            kubectl(*re.search(r"kubectl (.*=orphan)", message)[1].split())
            _helm("upgrade", ROOT / _CHART, "--reuse-values", "--set=seeds.storage=2Gi")
        policy = kubectl("get", _WORKLOADS[0], "--output=jsonpath={.spec.podManagementPolicy}")
        if policy != "Parallel":
            self._violations.append(f"the new StatefulSet is {policy}")

    def _cold_start(self):
        """All volumes are late, the first one most; the new release has another `clusterName`."""
        volumes = [_VOLUMES / str(number) for number in range(_SEEDS)]
        with self._judged("cold start with late volumes", may_fail=True):
            run("helm", "uninstall", "gossamer")
            wait_for("all peers have stopped", lambda: not _peers())
            for volume in volumes:
                volume.rename(volume.with_suffix(".detached"))
            _helm("install", ROOT / _CHART, "--set=clusterName=us")
            wait_for("the node's peer runs", lambda: _has_started("gossamer-node"))
            time.sleep(_VOLUMES_LATE_BY)
            for volume in volumes[1:]:
                volume.with_suffix(".detached").rename(volume)
            _await_right_calls()
            say("  the calls work without the first seed's volume")
            volumes[0].with_suffix(".detached").rename(volumes[0])

    def _no_seeds(self):
        with self._judged("seeds turned off"):
            _helm("upgrade", ROOT / _CHART, "--reuse-values", "--set=seeds.enabled=false")
        with self._judged("seeds turned on again"):
            run("helm", "rollback", "gossamer")

    def _idle(self):
        # Kubernetes ignores the image's health check.
        health = kubectl("exec", "gossamer-0", "--", "sh", "/opt/gossamer/healthcheck.sh")
        if not health.startswith("{"):
            self._violations.append(f"the health check has started Python: {health}")
        kubectl("delete", "pod", "orders", "--grace-period=1")
        time.sleep(15)
        pods = {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in _peers()}
        before = {name: _cpu_time(uid) for name, uid in pods.items()}
        time.sleep(_IDLE_TIME)
        for name, uid in pods.items():
            millicores = 1000 * (_cpu_time(uid) - before[name]) / _IDLE_TIME
            say(f"idle: {name} uses {millicores:.1f} millicores")

    def _store_key(self):
        secret = {"stringData": {"mesh.key": self._key.read_text()}}
        _apply(_object("Secret", "gossamer", **secret))

    def _expect_refusal(self, values, remedy):
        try:
            _helm("upgrade", ROOT / _CHART, "--reuse-values", f"--set={values}")
        except Failure as error:
            if remedy in str(error):
                return str(error)
            raise
        raise Failure(f"the chart has accepted {values}")

    @contextmanager
    def _called(self, service, title):
        """Let another pod call a service during the block; no call may fail."""

        def await_right_call():
            known = len(_calls(pod))
            wait_for(f"{service} responds", lambda: "right" in (c[2] for c in _calls(pod)[known:]))

        say(title)
        pod = f"{service}-caller"
        _apply(_caller_pod(service, pod))
        await_right_call()
        first = len(_calls(pod))
        yield
        await_right_call()
        results = Counter(f"{result} ({detail})" for _, _, result, detail in _calls(pod)[first:])
        say(f"  {dict(results)}")
        if results.keys() != {"right (200)"}:
            self._violations.append(f"{title}: {dict(results)}")
        kubectl("delete", "pod", pod, "--grace-period=1")

    @contextmanager
    def _judged(self, title, *, may_fail=False):
        """Judge the calls from the start of the block until its rollout is complete."""
        say(title)
        first = len(_calls())
        yield
        _await_rollout()
        _await_right_calls()
        calls = _calls()[first:]
        counts = Counter((call, result) for _, call, result, _ in calls)
        say("  " + ", ".join(f"{' '.join(key)}: {count}" for key, count in sorted(counts.items())))
        say(f"  longest gap in the lookups: {_longest_gap(calls):.1f} s")
        for when, call, result, detail in calls:
            has_failed = call == "look_up" and result != "right" and not may_fail
            if result == "wrong" or has_failed:
                self._violations.append(f"{title}: {call} was {result} ({detail}) at {when}")


def _longest_gap(calls):
    """Return the longest time from a failed lookup to the next right one."""
    longest, failed_at = 0.0, None
    for when, call, result, _ in calls:
        if call == "look_up" and result != "right":
            failed_at = failed_at or float(when)
        elif call == "look_up" and failed_at:
            longest, failed_at = max(longest, float(when) - failed_at), None
    return longest


def _calls(pod="orders"):
    logs = Path("/var/log/pods").glob(f"default_{pod}_*/caller/*.log")
    lines = [line.split() for log in sorted(logs) for line in log.read_text().splitlines()]
    return [words[3:] for words in lines if words[1:2] == ["stdout"] and len(words) == 7]


def _await_right_calls():
    first = len(_calls())

    def are_right():
        latest = _calls()[first:][-20:]
        kinds = {call for _, call, _, _ in latest}
        return len(kinds) == 4 and all(result == "right" for _, _, result, _ in latest)

    wait_for("the pod's calls are right", are_right, 300)


def _await_rollout():
    for workload in kubectl("get", "statefulsets,deployments,daemonsets", "--output=name").split():
        kubectl("rollout", "status", "--timeout=10m", workload)
    wait_for(
        "the old pods have stopped",
        lambda: not any("deletionTimestamp" in pod["metadata"] for pod in _peers()),
    )
    for pod in _peers():
        if any(status["restartCount"] for status in pod["status"]["containerStatuses"]):
            raise Failure(f"{pod['metadata']['name']} has crashed")


def _peers():
    return _pods(_PEERS)


def _pods(*options):
    return json.loads(kubectl("get", "pods", *options, "--output=json"))["items"]


def _events_of_newest(app):
    pod = _pods(f"--selector=app={app}", "--sort-by=.metadata.creationTimestamp")[-1]
    return kubectl("events", f"--for=pod/{pod['metadata']['name']}")


def _has_started(app):
    field = "--output=jsonpath={.items[*].status.containerStatuses[*].started}"
    return kubectl("get", "pods", f"--selector=app={app}", field) == "true"


def _cluster_ip(service):
    return kubectl("get", "service", service, "--output=jsonpath={.spec.clusterIP}")


def _cpu_time(uid):
    """Return the seconds of CPU time of a pod's cgroup, which includes its probes' commands."""
    cgroups = [mount.path / f"kubepods/burstable/pod{uid}" for mount in cgroup_mounts()]
    for cgroup in cgroups:
        if (cgroup / "cpuacct.usage").exists():
            return int((cgroup / "cpuacct.usage").read_text()) / 1e9
    return int((cgroups[0] / "cpu.stat").read_text().split()[1]) / 1e6


def _helm(command, chart=ROOT / _CHART, *options, tag="new"):
    image = f"--set=image.repository={REPOSITORY},image.tag={tag}"
    # The upgrade step for callers without tokens; the last release's chart refuses the value.
    trust = ["--set=trustNetwork=true"] if tag == "new" else []
    return run("helm", command, "gossamer", chart, image, *trust, *options)


def _gossamer(*words):
    run(Path(sys.executable).with_name("gossamer"), *words)


def _apply(*objects):
    manifest = {"apiVersion": "v1", "kind": "List", "items": objects}
    kubectl("apply", "--filename=-", stdin=json.dumps(manifest))


def _object(kind, name, labels=None, **fields):
    metadata = {"name": name, "labels": labels or {}}
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata, **fields}


def _volume(number):
    (path := _VOLUMES / str(number)).mkdir(parents=True)
    here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [NAME]}
    spec = {
        "capacity": {"storage": "2Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": str(path)},
        "claimRef": {"namespace": "default", "name": f"data-gossamer-{number}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
    }
    return _object("PersistentVolume", f"volume-{number}", spec=spec)


def _caller():
    program = {"caller.py": Path(__file__).with_name("caller.py").read_text()}
    spec = {"selector": {"app": "orders"}, "ports": [{"port": 80}]}
    yield _object("ConfigMap", "caller", data=program)
    yield _object("Service", "orders", {"gossamer/service": ""}, spec=spec)


def _caller_pod(service, name="orders"):
    """The caller of `orders` is also the one pod of that Service."""
    container = {
        "name": "caller",
        "image": f"{REPOSITORY}:new",
        "command": ["python", "/caller/caller.py", service],
        "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
        "resources": {"requests": {"cpu": "100m"}},
        "volumeMounts": [{"name": "caller", "mountPath": "/caller"}],
    }
    volumes = [{"name": "caller", "configMap": {"name": "caller"}}]
    spec = {"containers": [container], "volumes": volumes}
    return _object("Pod", name, {"app": name}, spec=spec)
