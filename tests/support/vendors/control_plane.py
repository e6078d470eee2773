"""Kubernetes without nodes: etcd, the API server and the endpoint controllers.

`make interop` installs the programs in build/interop/kubernetes. No kubelet runs, so tests set the
status of pods themselves. On a host of a laboratory, the controllers of workloads run too, and
`vendors.kubelet` can start their pods.
"""

import http.client
import json
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from real.lab import Host
from real.ports import free_port
from real.processes import eventually
from samples.certificates import identity

from gossamer.peers.model import format_address
from vendors.eureka_programs import BUILD

PROGRAMS = BUILD / "kubernetes" / "bin"
_HOST = "127.0.0.1"
_ADMIN = "admin-of-the-test"
_START_LIMIT = 180.0
_ENDPOINT_CONTROLLERS = ("endpointslice", "endpointslice-mirroring")
_WORKLOAD_CONTROLLERS = (
    *("daemonset", "deployment", "disruption", "replicaset", "statefulset"),
    "garbage-collector",  # completes a deletion that orphans the pods
)

needs_control_plane = pytest.mark.skipif(
    not PROGRAMS.exists(),
    reason="needs the servers of Kubernetes, which `make interop` installs with micromamba",
)


class ControlPlane:
    """A cluster with a working API; its certificate comes from an intermediate authority."""

    def __init__(self, directory: Path, stack: ExitStack, host: Host | None) -> None:
        self.directory = directory
        self.host = host
        self.address = host.address if host else _HOST
        self.prefix = tuple(host.prefix) if host else ()
        """The words before a command that needs the API."""
        self.port = free_port()
        self._stack = stack
        authority = identity("intermediate authority", identity("root authority"))
        (directory / "ca.crt").write_bytes(authority.public)
        (directory / "server.pem").write_bytes(identity(self.address, authority).pem)
        (directory / "tokens.csv").write_text(f'{_ADMIN},admin,admin,"system:masters"\n')
        self._tls = ssl.create_default_context(cafile=directory / "ca.crt")
        self._tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        self._tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self._configure_kubectl()
        self._start_etcd()
        self._start_api()
        controllers = _ENDPOINT_CONTROLLERS + (_WORKLOAD_CONTROLLERS if host else ())
        self._run(
            "kube-controller-manager",
            f"--kubeconfig={directory}/kubeconfig",
            "--secure-port=0",
            "--leader-elect=false",
            "--controllers=" + ",".join(f"{name}-controller" for name in controllers),
        )
        # The controller ignores pods on unknown nodes.
        zone = {"topology.kubernetes.io/zone": "z1"}
        self.ask("POST", "/api/v1/nodes", {"metadata": {"name": "node-a", "labels": zone}})

    @property
    def credentials(self) -> tuple[str, ...]:
        """The options that make `kubectl` or Helm an administrator."""
        return (f"--kubeconfig={self.directory}/kubeconfig",)

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Send a request as an administrator, and return the document of the response."""
        kind = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {_ADMIN}", "Content-Type": f"application/{kind}"}
        connection = http.client.HTTPSConnection(
            self.address, self.port, timeout=30, context=self._tls
        )
        try:
            if self.host:
                self.host.call(connection.connect)
            connection.request(method, path, json.dumps(body), headers)
            answer = connection.getresponse()
            content = answer.read()
            is_json = answer.headers.get_content_type() == "application/json"
            document = json.loads(content) if is_json else content
        finally:
            connection.close()
        assert answer.status < 300, document
        return document

    def run_pod(
        self, name: str, number: int, app: str, namespace: str = "default", **ports: int
    ) -> None:
        """Start a pod that is ready; `number` is the last part of its addresses."""
        told = [{"name": key, "containerPort": port} for key, port in ports.items()]
        container = {"name": "main", "image": "none", "ports": told}
        pod = {
            "metadata": {"name": name, "labels": {"app": app}},
            "spec": {"nodeName": "node-a", "containers": [container]},
        }
        addresses = [{"ip": f"10.98.0.{number}"}, {"ip": f"fd98::{number}"}]
        status = {
            "phase": "Running",
            "podIP": addresses[0]["ip"],
            "podIPs": addresses,
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        self.ask("POST", f"/api/v1/namespaces/{namespace}/pods", pod)
        self.ask("PATCH", f"/api/v1/namespaces/{namespace}/pods/{name}/status", {"status": status})

    def account(self, name: str, namespace: str = "default") -> Path:
        """Return the directory that Kubernetes would mount into a pod with this service account."""
        directory = self.directory / "accounts" / namespace / name
        directory.mkdir(parents=True, exist_ok=True)
        if not (directory / "token").exists():
            (directory / "ca.crt").write_bytes((self.directory / "ca.crt").read_bytes())
            (directory / "namespace").write_text(namespace)
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{name}/token"
        # Running pods read this file, so it must never be empty.
        (directory / "next").write_text(self.ask("POST", path, {"spec": {}})["status"]["token"])
        (directory / "next").replace(directory / "token")
        return directory

    def restart_api(self) -> None:
        """Kill the API server, and start it again."""
        self._api.kill()
        self._api.wait()
        self._start_api()

    def kubectl(self, *words: str, told: str | None = None) -> str:
        """Run a `kubectl` command as an administrator, and return its output."""
        command = [*self.prefix, PROGRAMS / "kubectl", *self.credentials, *words]
        ran = subprocess.run(
            command, input=told, capture_output=True, text=True, timeout=60, check=False
        )
        assert ran.returncode == 0, ran.stderr
        return ran.stdout

    def _configure_kubectl(self) -> None:
        cluster = {
            "server": f"https://{format_address((self.address, self.port))}",
            "certificate-authority": str(self.directory / "ca.crt"),
        }
        configuration = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "here", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": _ADMIN}}],
            "contexts": [{"name": "here", "context": {"cluster": "here", "user": "admin"}}],
            "current-context": "here",
        }
        (self.directory / "kubeconfig").write_text(json.dumps(configuration))

    def _start_etcd(self) -> None:
        clients, peers = (f"http://{_HOST}:{free_port()}" for _ in range(2))
        self._etcd = clients
        self._run(
            "etcd",
            f"--data-dir={self.directory}/etcd",
            "--unsafe-no-fsync",
            f"--listen-client-urls={clients}",
            f"--advertise-client-urls={clients}",
            f"--listen-peer-urls={peers}",
            f"--initial-advertise-peer-urls={peers}",
            f"--initial-cluster=default={peers}",
        )

    def _start_api(self) -> None:
        key = f"{self.directory}/server.pem"
        ranges = ["10.99.0.0/16", "fd99::/108"]
        if ":" in self.address:
            ranges.reverse()  # the first one is the default family of Services
        self._api = self._run(
            "kube-apiserver",
            f"--etcd-servers={self._etcd}",
            f"--bind-address={self.address}",
            f"--advertise-address={self.address}",
            f"--secure-port={self.port}",
            "--endpoint-reconciler-type=none",
            f"--service-cluster-ip-range={','.join(ranges)}",
            "--authorization-mode=RBAC",
            "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition",
            f"--token-auth-file={self.directory}/tokens.csv",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-signing-key-file={key}",
            f"--service-account-key-file={key}",
            f"--tls-cert-file={key}",
            f"--tls-private-key-file={key}",
        )

        def answers() -> bool:
            assert self._api.poll() is None, (self.directory / "kube-apiserver.log").read_text()
            with suppress(OSError, AssertionError, ValueError):
                # The controller manager exits if the server is unhealthy for 10 s.
                self.ask("GET", "/readyz")
                return bool(self.ask("GET", "/api/v1/namespaces/default"))
            return False

        eventually(answers, _START_LIMIT, pause=0.5, what="the API server responds")

    def _run(self, program: str, *flags: str) -> subprocess.Popen[bytes]:
        with (self.directory / f"{program}.log").open("ab") as log:
            command = [*self.prefix, PROGRAMS / program, *flags]
            process = subprocess.Popen(command, stdout=log, stderr=log)
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        return process


@contextmanager
def control_plane_in(directory: Path, host: Host | None = None) -> Iterator[ControlPlane]:
    """Yield a cluster, on loopback or on `host`, whose processes end with the block."""
    with ExitStack() as stack:
        yield ControlPlane(directory, stack, host)
