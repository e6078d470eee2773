"""A stand-in for the scheduler, the kubelet and the cluster's DNS, for pods that run a peer.

Each pod is a host of a laboratory. Its container `peer` runs as a process, with the pod's user,
groups, arguments, variables, Secrets, claims, service account and probes. Images, resources,
network policies and the virtual addresses of Services have no effect.
"""

import http.client
import os
import re
import subprocess
import threading
from base64 import b64decode
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import reduce
from itertools import permutations
from pathlib import Path
from typing import Any, Final

from real.faults import Fault
from real.lab import Host, NetworkLab
from real.name_server import serve_names

from vendors.control_plane import ControlPlane

_NODE: Final = "node-a"
_PAUSE: Final = 1.0
# /var/run is private to the pod, because `unshare` runs this script.
_MOUNT_ACCOUNT: Final = """
mount -t tmpfs -o mode=755 tmpfs /var/run && mkdir -p /var/run/secrets/kubernetes.io &&
ln -s "$0" /var/run/secrets/kubernetes.io/serviceaccount && exec "$@"
"""

Json = dict[str, Any]


def _peer_container(manifest: Json) -> Json | None:
    containers = manifest["spec"]["containers"] + manifest["spec"].get("initContainers", [])
    return next((container for container in containers if container["name"] == "peer"), None)


class Pod:
    """A pod with its network; `run` starts its peer."""

    def __init__(self, lab: NetworkLab, cluster: ControlPlane, node: Host, manifest: Json) -> None:
        self.name = manifest["metadata"]["name"]
        self.namespace = manifest["metadata"]["namespace"]
        self.app = manifest["metadata"]["labels"]["app"]
        self.path = f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"
        is_ipv6 = ":" in cluster.address
        self.host = lab.host(hostname=self.name, ipv4=not is_ipv6, ipv6=is_ipv6)
        self.log = self.host.directory / f"{self.name}.log"
        self.names = lab.stack.enter_context(serve_names(self.host.namespace))
        self.container = _peer_container(manifest)
        self.is_ready = False
        self.is_deleted = threading.Event()
        self._cluster = cluster
        self._node = node
        self._manifest = manifest
        self._spec = manifest["spec"]
        self._program: Sequence[str] = ()

    def get(self, port: int, path: str, token: str = "") -> tuple[int, str]:
        """Send a request to the pod's address from its node; return the status and body."""
        connection = http.client.HTTPConnection(self.host.address, port, timeout=20)
        try:
            self._node.call(connection.connect)
            connection.request(
                "GET", path, headers={"Authorization": f"Bearer {token}"} if token else {}
            )
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def gossamer(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run a command in the container, as `kubectl exec` does."""
        command = [*self.host.prefix, *self._as_user(), *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)

    def run(self, program: Sequence[str]) -> None:
        """Run the peer until the pod is deleted; fail if it exits, or a probe would restart it."""
        self._program = program
        command = [*self.host.prefix, *self._with_account(), *self._as_user(), *self._arguments()]
        self._report()
        with self.log.open("ab") as log, subprocess.Popen(command, stdout=log, stderr=log) as peer:
            try:
                self._probe_until_deleted(peer)
                peer.terminate()
                code = peer.wait(self._spec["terminationGracePeriodSeconds"])
                assert code == 0 or not self.is_ready, f"it exited with {code}"
            finally:
                peer.kill()
        self.host.interfaces[0].set_carrier(False)

    def _probe_until_deleted(self, peer: subprocess.Popen[bytes]) -> None:
        has_started, period = False, 1
        while not self.is_deleted.wait(period):
            assert peer.poll() is None, f"it exited with {peer.returncode}"
            has_started = has_started or self._passes("startupProbe")
            is_ready = has_started and self._passes("readinessProbe")
            if is_ready:
                assert self._passes("livenessProbe"), "its liveness probe failed"
            if is_ready != self.is_ready:
                self.is_ready = is_ready
                self._report()
            # Each command costs CPU time, and the first success matters most.
            period = 60 if is_ready else 3

    def _passes(self, kind: str) -> bool:
        probe = self.container.get(kind)
        if probe is None:
            return True
        if "exec" in probe:
            program, *arguments = probe["exec"]["command"]
            assert program == "gossamer"
            return self.gossamer(*arguments).returncode == 0
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        with suppress(OSError):
            return self.get(ports[probe["httpGet"]["port"]], probe["httpGet"]["path"])[0] == 200
        return False

    def _report(self) -> None:
        status = {
            "phase": "Running",
            "podIP": self.host.address,
            "podIPs": [{"ip": self.host.address}],
            "conditions": [{"type": "Ready", "status": str(self.is_ready)}],
        }
        self._cluster.ask("PATCH", f"{self.path}/status", {"status": status})

    def _as_user(self) -> list[str]:
        ids = {"runAsUser": 7940, "runAsGroup": 7940, **self._spec["securityContext"]}
        return [
            *("setpriv", f"--reuid={ids['runAsUser']}", f"--regid={ids['runAsGroup']}"),
            f"--groups={ids['fsGroup']}",
            # The checkout and its Python may be in root's home.
            *("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"),
            *("env", "-i", *(f"{name}={value}" for name, value in self._variables().items())),
            *self._program,
        ]

    def _with_account(self) -> list[str]:
        if (
            "serviceAccountName" not in self._spec
            or self._spec.get("automountServiceAccountToken") is False
        ):
            return []
        account = self._cluster.account(self._spec["serviceAccountName"], self.namespace)
        return ["unshare", "--mount", "sh", "-c", _MOUNT_ACCOUNT, str(account)]

    def _variables(self) -> dict[str, str]:
        variables = {
            "KUBERNETES_SERVICE_HOST": self._cluster.address,
            "KUBERNETES_SERVICE_PORT": str(self._cluster.port),
        }
        for variable in self.container.get("env", ()):
            if "valueFrom" in variable:
                path = variable["valueFrom"]["fieldRef"]["fieldPath"].split(".")
                value = reduce(dict.__getitem__, path, self._manifest)
            else:
                value = re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], variable["value"])
            variables[variable["name"]] = value
        return variables

    def _arguments(self) -> list[str]:
        """Return the container's arguments, with a directory of the test for each mount path."""
        arguments = self.container["args"]
        volumes = {volume["name"]: volume for volume in self._spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            directory = self._provide(volumes[mount["name"]])
            path = re.compile(f"(?<==){re.escape(mount['mountPath'])}(?=/|$)")
            arguments = [path.sub(str(directory), argument) for argument in arguments]
        return arguments

    def _provide(self, volume: Json) -> Path:
        group = self._spec["securityContext"]["fsGroup"]
        if claim := volume.get("persistentVolumeClaim"):
            directory = self._cluster.directory / "claims" / self.namespace / claim["claimName"]
            directory.mkdir(parents=True, exist_ok=True)
            os.chown(directory, 0, group)
            directory.chmod(0o2770)
            return directory
        directory = self.host.directory / volume["name"]
        directory.mkdir()
        secret = f"/api/v1/namespaces/{self.namespace}/secrets/{volume['secret']['secretName']}"
        for name, content in self._cluster.ask("GET", secret)["data"].items():
            (directory / name).write_bytes(b64decode(content))
            os.chown(directory / name, 0, group)
            (directory / name).chmod(volume["secret"]["defaultMode"] | 0o440)
        return directory


class Kubelet:
    """Starts and stops the pods of a cluster; `images` has the `gossamer` command of each image."""

    def __init__(
        self, lab: NetworkLab, cluster: ControlPlane, images: Mapping[str, Sequence[str]]
    ) -> None:
        self.pending: set[str] = set()
        """The apps whose new pods are not started, as if their volumes were missing."""
        self.errors: list[str] = []
        self._lab, self._cluster, self._images = lab, cluster, images
        self._node = lab.host(ipv6=True)
        self._lock = threading.Lock()
        self._pods: dict[str, tuple[Pod, threading.Thread]] = {}
        self._is_cut_off: Callable[[Pod], bool] = lambda _: False
        self._faults: dict[Pod, list[Fault]] = {}
        self._records: dict[tuple[str, str], list[str]] = {}

    def pods(self, app: str) -> list[Pod]:
        """Return the pods of an app that are not being deleted."""
        with self._lock:
            pods = [pod for pod, _ in self._pods.values()]
        return [pod for pod in pods if pod.app == app and not pod.is_deleted.is_set()]

    def cut_off(self, is_cut_off: Callable[[Pod], bool]) -> None:
        """Drop the packets between the API and exactly these pods, including future ones."""
        with self._lock:
            self._is_cut_off = is_cut_off
            self._apply_faults()

    def sync(self) -> None:
        """Bring the processes and DNS in line with the API."""
        manifests = self._cluster.ask("GET", "/api/v1/pods")["items"]
        with self._lock:
            for manifest in filter(_peer_container, manifests):
                self._sync_pod(manifest)
            self._publish_names()

    def stop(self) -> None:
        """Stop all pods."""
        for pod, _ in self._pods.values():
            pod.is_deleted.set()
        for _, thread in self._pods.values():
            thread.join()

    def _sync_pod(self, manifest: Json) -> None:
        metadata = manifest["metadata"]
        path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"
        pod, thread = self._pods.get(metadata["uid"], (None, None))
        if "deletionTimestamp" in metadata:
            if pod:
                pod.is_deleted.set()
            if not (thread and thread.is_alive()):
                with suppress(AssertionError):  # a pod without a node vanishes by itself
                    self._cluster.ask("DELETE", path, {"gracePeriodSeconds": 0})
        elif pod or metadata["labels"]["app"] in self.pending:
            return
        elif "nodeName" not in manifest["spec"]:
            binding = {"metadata": {"name": metadata["name"]}, "target": {"name": _NODE}}
            with suppress(AssertionError):  # its controller may have deleted it meanwhile
                self._cluster.ask("POST", f"{path}/binding", binding)
        else:
            pod = Pod(self._lab, self._cluster, self._node, manifest)
            thread = threading.Thread(target=self._run, args=(pod,))
            self._pods[metadata["uid"]] = pod, thread
            self._apply_faults()
            self._publish_names()
            thread.start()

    def _run(self, pod: Pod) -> None:
        try:
            pod.run(self._images[pod.container["image"]])
        except Exception as error:  # noqa: BLE001 - `kubelet_for` reports it
            log = pod.log.read_text() if pod.log.exists() else ""
            self.errors.append(f"{pod.name}: {error!r}\n{log}")

    def _apply_faults(self) -> None:
        for pod, _ in self._pods.values():
            if self._is_cut_off(pod) and pod not in self._faults:
                directions = permutations((pod.host, self._cluster.host))
                self._faults[pod] = [self._lab.drop(*hosts) for hosts in directions]
            elif pod in self._faults and not self._is_cut_off(pod):
                for fault in self._faults.pop(pod):
                    fault.end()

    def _publish_names(self) -> None:
        """Give each pod the headless Services of its namespace."""
        slices = "/apis/discovery.k8s.io/v1/endpointslices"
        headless = f"{slices}?labelSelector=service.kubernetes.io/headless"
        records = defaultdict(list, {key: [] for key in self._records})
        for piece in self._cluster.ask("GET", headless)["items"]:
            metadata = piece["metadata"]
            records[metadata["namespace"], metadata["labels"]["kubernetes.io/service-name"]] += [
                endpoint["addresses"][0]
                for endpoint in piece["endpoints"] or ()
                if endpoint["conditions"]["ready"]
            ]
        self._records = records
        for pod, _ in self._pods.values():
            for (namespace, name), addresses in records.items():
                if namespace == pod.namespace:
                    pod.names.set(name, *addresses)


@contextmanager
def kubelet_for(
    lab: NetworkLab, cluster: ControlPlane, images: Mapping[str, Sequence[str]]
) -> Iterator[Kubelet]:
    """Run the pods of a cluster during the block; fail if one of them would have been restarted."""
    kubelet, ended = Kubelet(lab, cluster, images), threading.Event()

    def follow() -> None:
        while not ended.wait(_PAUSE):
            kubelet.sync()

    thread = threading.Thread(target=follow)
    thread.start()
    try:
        yield kubelet
    finally:
        ended.set()
        thread.join()
        kubelet.stop()
        assert not kubelet.errors, "\n".join(kubelet.errors)
