"""Kubernetes on loopback without nodes: etcd, the API server and the endpoint controllers.

`make interop` installs the programs in build/interop/kubernetes. No kubelet runs, so tests set the
status of pods themselves.
"""

import http.client
import json
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from real.ports import free_port
from real.processes import eventually
from samples.certificates import identity

from vendors.eureka_programs import BUILD

PROGRAMS = BUILD / "kubernetes" / "bin"
_HOST = "127.0.0.1"
_ADMIN = "admin-of-the-test"
_START_LIMIT = 60.0


class ControlPlane:
    """A cluster with a working API; its certificate comes from an intermediate authority."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory = directory
        self.port = free_port()
        self._stack = stack
        authority = identity("intermediate authority", identity("root authority"))
        (directory / "ca.crt").write_bytes(authority.public)
        (directory / "server.pem").write_bytes(identity(_HOST, authority).pem)
        (directory / "tokens.csv").write_text(f'{_ADMIN},admin,admin,"system:masters"\n')
        self._tls = ssl.create_default_context(cafile=directory / "ca.crt")
        self._tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        self._tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self._configure_kubectl()
        self._start_etcd()
        self._start_api()
        self._run(
            "kube-controller-manager",
            f"--kubeconfig={directory}/kubeconfig",
            "--secure-port=0",
            "--leader-elect=false",
            "--controllers=endpointslice-controller,endpointslice-mirroring-controller",
        )
        # The controller ignores pods on unknown nodes.
        zone = {"topology.kubernetes.io/zone": "z1"}
        self.ask("POST", "/api/v1/nodes", {"metadata": {"name": "node-a", "labels": zone}})

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Send a request as an administrator, and return the document of the response."""
        kind = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {_ADMIN}", "Content-Type": f"application/{kind}"}
        connection = http.client.HTTPSConnection(_HOST, self.port, timeout=30, context=self._tls)
        try:
            connection.request(method, path, json.dumps(body), headers)
            answer = connection.getresponse()
            said = json.loads(answer.read())
        finally:
            connection.close()
        assert answer.status < 300, said
        return said

    def run_pod(self, name: str, number: int, app: str, **ports: int) -> None:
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
        self.ask("POST", "/api/v1/namespaces/default/pods", pod)
        self.ask("PATCH", f"/api/v1/namespaces/default/pods/{name}/status", {"status": status})

    def account(self, name: str) -> Path:
        """Return the directory that Kubernetes would mount into a pod with this service account."""
        directory = self.directory / name
        directory.mkdir(exist_ok=True)
        (directory / "ca.crt").write_bytes((self.directory / "ca.crt").read_bytes())
        (directory / "namespace").write_text("default")
        (directory / "token").write_text(self.kubectl("create", "token", name))
        return directory

    def restart_api(self) -> None:
        """Kill the API server, and start it again."""
        self._api.kill()
        self._api.wait()
        self._start_api()

    def kubectl(self, *words: str, told: str | None = None) -> str:
        """Run a `kubectl` command as an administrator, and return its output."""
        command = [str(PROGRAMS / "kubectl"), f"--kubeconfig={self.directory}/kubeconfig", *words]
        ran = subprocess.run(
            command, input=told, capture_output=True, text=True, timeout=60, check=False
        )
        assert ran.returncode == 0, ran.stderr
        return ran.stdout

    def _configure_kubectl(self) -> None:
        cluster = {
            "server": f"https://{_HOST}:{self.port}",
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
        self._api = self._run(
            "kube-apiserver",
            f"--etcd-servers={self._etcd}",
            f"--bind-address={_HOST}",
            f"--advertise-address={_HOST}",
            f"--secure-port={self.port}",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.99.0.0/16,fd99::/108",
            "--authorization-mode=RBAC",
            "--disable-admission-plugins=ServiceAccount",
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
                return bool(self.ask("GET", "/api/v1/namespaces/default"))
            return False

        eventually(answers, _START_LIMIT, pause=0.1, what="the API server answers")

    def _run(self, program: str, *flags: str) -> subprocess.Popen[bytes]:
        with (self.directory / f"{program}.log").open("ab") as log:
            process = subprocess.Popen([PROGRAMS / program, *flags], stdout=log, stderr=log)
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        return process


@contextmanager
def control_plane_in(directory: Path) -> Iterator[ControlPlane]:
    """Yield a cluster whose processes end with the block."""
    with ExitStack() as stack:
        yield ControlPlane(directory, stack)
