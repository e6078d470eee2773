"""The story on one node: upgrades, changes and cold starts, with the chart's default values."""

import json
import re
import socket
import time
import urllib.request
from collections import Counter
from contextlib import contextmanager

from .images import REPOSITORY
from .isolation import cgroup_mounts
from .objects import apply, await_rollout, peers, pod
from .shell import ROOT, Failure, gossamer, kubectl, run, say, wait_for
from .story import CHART, Story, logged_calls

_WORKLOADS = ("statefulset/gossamer", "deployment/gossamer-services", "daemonset/gossamer-node")
# `--reuse-values` would keep the policy of the last release.
_OTHER_USER = ("podSecurityContext.runAsUser=1000", "podSecurityContext.fsGroupChangePolicy=Always")
# In seconds.
_VOLUMES_LATE_BY = 40
_IDLE_TIME = 60


class OneNode(Story):
    """An operator's history, while the pod `orders` looks up and uses compare-and-set."""

    NODES = 1
    STEPS = (
        *("upgrade", "rotation", "central-peers", "change"),
        *("refusals", "cold-start", "no-seeds", "idle"),
    )

    def _install(self, steps):
        if "upgrade" in steps:
            _helm("install", self._images / "old" / CHART, tag="old")
        else:
            _helm("install")
        await_rollout()
        kubectl("exec", "gossamer-0", "--", "gossamer", "kv", "put", "app/mode", "blue", "--cas=0")
        apply(pod("orders", "orders"))
        _await_right_calls()

    def _upgrade(self):
        with self._judged("upgrade from the last release"):
            _helm("upgrade", ROOT / CHART, "--reuse-values")
        with self._judged("rollback to the last release"):
            run("helm", "rollback", "gossamer")
        with self._judged("upgrade from the last release, again"):
            _helm("upgrade", ROOT / CHART, "--reuse-values")

    def _rotation(self):
        new = self._key.parent.with_name("next.key")
        gossamer("keygen", "--id=2", new)
        both = self._key.read_text() + re.search(r"(?m)^2 = .*\n", new.read_text())[0]
        switched = both.replace("use = 1", "use = 2")
        with self._judged("key rotation"):
            for text in (both, switched, re.sub(r"(?m)^1 = .*\n", "", switched)):
                self._key.write_text(text)
                self._store_secret()
                kubectl("rollout", "restart", *_WORKLOADS)
                await_rollout()

    def _central_peers(self):
        """A Consul client registers once, and then all seeds are replaced."""
        _helm("upgrade", ROOT / CHART, "--reuse-values", "--set=seeds.consul.enabled=true")
        await_rollout()
        apply(pod("stock", "stock"), pod("stock-caller", "call", "stock"))
        with self._called(["stock-caller"], "upgrade under a Consul service"):
            _helm("upgrade", ROOT / CHART, "--reuse-values", "--set=podAnnotations.round=two")
            await_rollout()
        kubectl("delete", "pods", "stock", "stock-caller")

    def _change(self):
        switches = [f"nodes.{name}.enabled=true" for name in ("dns", "consul", "nacos", "xds")]
        values = ",".join(["clusterName=eu", "seeds.consul.enabled=true", *_OTHER_USER, *switches])
        with self._judged("changed values"):
            _helm("upgrade", ROOT / CHART, "--reuse-values", f"--set={values}")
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
        _helm("upgrade", ROOT / CHART, "--reuse-values", "--set=seeds.storage=1024Mi")
        message = self._expect_refusal("seeds.storage=2Gi", "--cascade=orphan")
        with self._judged("a new StatefulSet"):
            kubectl(*re.search(r"kubectl (.*=orphan)", message)[1].split())
            _helm("upgrade", ROOT / CHART, "--reuse-values", "--set=seeds.storage=2Gi")
        policy = kubectl("get", _WORKLOADS[0], "--output=jsonpath={.spec.podManagementPolicy}")
        if policy != "Parallel":
            self._violations.append(f"the new StatefulSet is {policy}")

    def _cold_start(self):
        """All volumes are late, the first one most; the new release has another `clusterName`."""
        volumes = self._volumes
        with self._judged("cold start with late volumes", may_fail=True):
            run("helm", "uninstall", "gossamer")
            wait_for("all peers have stopped", lambda: not peers())
            for volume in volumes:
                volume.rename(volume.with_suffix(".detached"))
            _helm("install", ROOT / CHART, "--set=clusterName=us")
            wait_for("the node's peer runs", lambda: _has_started("gossamer-node"))
            time.sleep(_VOLUMES_LATE_BY)
            for volume in volumes[1:]:
                volume.with_suffix(".detached").rename(volume)
            _await_right_calls()
            say("  the calls work without the first seed's volume")
            volumes[0].with_suffix(".detached").rename(volumes[0])

    def _no_seeds(self):
        with self._judged("seeds turned off"):
            _helm("upgrade", ROOT / CHART, "--reuse-values", "--set=seeds.enabled=false")
        with self._judged("seeds turned on again"):
            run("helm", "rollback", "gossamer")

    def _idle(self):
        # Kubernetes ignores the image's health check.
        health = kubectl("exec", "gossamer-0", "--", "sh", "/opt/gossamer/healthcheck.sh")
        if not health.startswith("{"):
            self._violations.append(f"the health check has started Python: {health}")
        kubectl("delete", "pod", "orders", "--grace-period=1")
        time.sleep(15)
        pods = {peer["metadata"]["name"]: peer["metadata"]["uid"] for peer in peers()}
        [node] = self._nodes
        before = {name: _cpu_time(node, uid) for name, uid in pods.items()}
        time.sleep(_IDLE_TIME)
        for name, uid in pods.items():
            millicores = 1000 * (_cpu_time(node, uid) - before[name]) / _IDLE_TIME
            say(f"idle: {name} uses {millicores:.1f} millicores")

    def _expect_refusal(self, values, remedy):
        try:
            _helm("upgrade", ROOT / CHART, "--reuse-values", f"--set={values}")
        except Failure as error:
            if remedy in str(error):
                return str(error)
            raise
        raise Failure(f"the chart has accepted {values}")

    @contextmanager
    def _judged(self, title, *, may_fail=False):
        """Judge the calls from the start of the block until its rollout is complete."""
        say(title)
        first = len(logged_calls("orders"))
        yield
        await_rollout()
        _await_right_calls()
        calls = logged_calls("orders")[first:]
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


def _await_right_calls():
    first = len(logged_calls("orders"))

    def are_right():
        latest = logged_calls("orders")[first:][-20:]
        kinds = {call for _, call, _, _ in latest}
        return len(kinds) == 4 and all(result == "right" for _, _, result, _ in latest)

    wait_for("the pod's calls are right", are_right, 300)


def _has_started(app):
    field = "--output=jsonpath={.items[*].status.containerStatuses[*].started}"
    return kubectl("get", "pods", f"--selector=app={app}", field) == "true"


def _cluster_ip(service):
    return kubectl("get", "service", service, "--output=jsonpath={.spec.clusterIP}")


def _cpu_time(node, uid):
    """Return the seconds of CPU time of a pod's cgroup, which includes its probes' commands."""
    cgroups = [mount.path / node.name / f"kubepods/burstable/pod{uid}" for mount in cgroup_mounts()]
    for cgroup in cgroups:
        if (cgroup / "cpuacct.usage").exists():
            return int((cgroup / "cpuacct.usage").read_text()) / 1e9
    return int((cgroups[0] / "cpu.stat").read_text().split()[1]) / 1e6


def _helm(command, chart=ROOT / CHART, *options, tag="new"):
    image = f"--set=image.repository={REPOSITORY},image.tag={tag}"
    return run("helm", command, "gossamer", chart, image, "--set=trustNetwork=true", *options)
