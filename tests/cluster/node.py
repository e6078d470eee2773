"""One Kubernetes node with its control plane, in the namespaces that `__main__` has made.

The bridge CNI enforces no NetworkPolicy.
"""

import json
import os
import secrets
import socket
import subprocess
from pathlib import Path
from typing import NamedTuple

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from .images import BASE
from .shell import Failure, run, wait_for

NAME = "node-a"
ADDRESS = "10.244.0.1"
CNI = Path("/usr/lib/cni")
GLOBAL_SETTINGS = [
    Path("/proc/sys", name)
    for name in (
        *("vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops"),
        *("kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes"),
    )
]
"""The kubelet writes these, and no namespace covers them."""
_PODS = "10.244.0.0/24"
_CONTAINERD = f"""
version = 2
[plugins."io.containerd.internal.v1.opt"]
path = "/run/containerd/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{BASE}"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{bin_dir = "{CNI}", conf_dir = "/run/cni-config"}}
"""
# Other names do not exist. Without the second block, they would fail as if no server responded.
_COREDNS = f"""
cluster.local {{
    bind {ADDRESS}
    kubernetes {{
        kubeconfig SCRATCH/kubeconfig here
    }}
}}
. {{
    bind {ADDRESS}
    template ANY ANY {{
        rcode NXDOMAIN
    }}
}}
"""


class CgroupMount(NamedTuple):
    """A hierarchy of cgroups."""

    path: Path
    kind: str
    options: str
    present: Path
    """The cgroup of this process."""


def cgroup_mounts():
    """Return the mounted hierarchies, of version 1 or 2."""
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    own = dict(line.split(":", 2)[1:] for line in lines)
    mounts = []
    for line in Path("/proc/mounts").read_text().splitlines():
        _, path, kind, options, *_ = line.split()
        if kind in ("cgroup", "cgroup2") and path.startswith("/sys/fs/cgroup"):
            names = next((key for key in own if {*key.split(",")} <= {*options.split(",")}), "")
            mounts.append(CgroupMount(Path(path), kind, names, Path(path + own[names])))
    return mounts


def isolate(scratch):
    """Replace everything that the programs would write to on the host."""
    for name, target in (("lib", "/var/lib"), ("log", "/var/log"), ("tmp", "/var/tmp")):
        (scratch / name).mkdir()
        run("mount", "--bind", scratch / name, target)
    for target in ("/run", "/dev/shm"):
        run("mount", "-t", "tmpfs", "tmpfs", target)
    for name in ("etc", "etc-work"):
        (scratch / name).mkdir()
    layers = f"lowerdir=/etc,upperdir={scratch}/etc,workdir={scratch}/etc-work"
    run("mount", "-t", "overlay", "-o", layers, "overlay", "/etc")
    for setting in GLOBAL_SETTINGS:
        (scratch / setting.name).write_text(setting.read_text())
        run("mount", "--bind", scratch / setting.name, setting)
    for mount in cgroup_mounts():
        # Mounted again, a hierarchy has this namespace's cgroup as its root.
        run("umount", mount.path)
        run("mount", "-t", mount.kind, "-o", mount.options or "rw", mount.kind, mount.path)
    run("mount", "--make-rshared", "/")
    socket.sethostname(NAME)
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "cni0", "address", "02:00:00:00:00:01", "type", "bridge")
    run("ip", "address", "add", f"{ADDRESS}/24", "dev", "cni0")
    run("ip", "link", "set", "cni0", "up")
    run("ip", "route", "add", "default", "dev", "cni0")


def kubectl(*words, stdin=None):
    """Run `kubectl` as an administrator, and return its output."""
    return run("kubectl", *words, stdin=stdin)


class Node:
    """Starts the programs; they end with the PID namespace."""

    def __init__(self, scratch):
        self.scratch = scratch
        self._processes = {}
        self._kubeconfig = f"--kubeconfig={scratch}/kubeconfig"
        self._authority = scratch / "certificates/apiserver.crt"
        os.environ.update(KUBECONFIG=f"{scratch}/kubeconfig", HOME=str(scratch))

    def start(self, images):
        """Return when the node is ready, and has the images of an archive."""
        self._start_api()
        self._start_containerd()
        self._await("the API server", lambda: kubectl("get", "--raw=/readyz"))
        alone = (self._kubeconfig, "--leader-elect=false", "--secure-port=0")
        self._spawn("kube-controller-manager", *alone, f"--root-ca-file={self._authority}")
        self._spawn("kube-scheduler", *alone)
        run("ctr", "--namespace=k8s.io", "images", "import", images)
        self._start_kubelet()
        self._await("the node", lambda: " Ready " in kubectl("get", "node", NAME))
        self._spawn(
            *("kube-proxy", self._kubeconfig, f"--cluster-cidr={_PODS}", "--oom-score-adj=0"),
            *("--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0"),
            "--conntrack-tcp-timeout-close-wait=0",
        )
        corefile = self._write("Corefile", _COREDNS.replace("SCRATCH", str(self.scratch)))
        self._spawn("coredns", f"-conf={corefile}")
        self._await("the controllers", lambda: kubectl("get", "serviceaccount", "default"))

    def _start_api(self):
        token = secrets.token_hex(16)
        tokens = self._write("tokens.csv", f'{token},admin,admin,"system:masters"\n')
        key = ec.generate_private_key(ec.SECP256R1()).private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.TraditionalOpenSSL,
            serialization.NoEncryption(),
        )
        key_file = self._write("accounts.key", key.decode())
        cluster = {
            "server": f"https://{ADDRESS}:6443",
            "certificate-authority": f"{self._authority}",
        }
        kubeconfig = {
            "clusters": [{"name": "here", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "here", "context": {"cluster": "here", "user": "admin"}}],
            "current-context": "here",
        }
        self._write("kubeconfig", json.dumps({"apiVersion": "v1", "kind": "Config", **kubeconfig}))
        self._spawn("etcd", "--data-dir=/var/lib/etcd", "--unsafe-no-fsync")
        self._spawn(
            *("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379"),
            *(f"--advertise-address={ADDRESS}", f"--cert-dir={self._authority.parent}"),
            *("--service-cluster-ip-range=10.96.0.0/24", "--authorization-mode=RBAC"),
            *(f"--token-auth-file={tokens}", "--kubelet-preferred-address-types=InternalIP"),
            # It needs a newer etcd than conda-forge has.
            "--feature-gates=SizeBasedListCostEstimate=false",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-signing-key-file={key_file}",
            f"--service-account-key-file={key_file}",
        )

    def _start_containerd(self):
        ipam = {"type": "host-local", "subnet": _PODS, "routes": [{"dst": "0.0.0.0/0"}]}
        bridge = {"type": "bridge", "bridge": "cni0", "isGateway": True, "ipam": ipam}
        network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]}
        Path("/run/cni-config").mkdir()
        Path("/run/cni-config/pods.conflist").write_text(json.dumps(network))
        self._spawn("containerd", f"--config={self._write('containerd.toml', _CONTAINERD)}")

    def _start_kubelet(self):
        config = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            # Only processes of this network namespace can reach it.
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "clusterDNS": [ADDRESS],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            "failSwapOn": False,
            "oomScoreAdj": 0,
            "evictionHard": {"nodefs.available": "100Mi"},
            "imageGCHighThresholdPercent": 100,
            "volumePluginDir": "/var/lib/kubelet-plugins",
        }
        path = self._write("kubelet.json", json.dumps(config))
        self._spawn("kubelet", self._kubeconfig, f"--config={path}", f"--node-ip={ADDRESS}")

    def _write(self, name, text):
        path = self.scratch / name
        path.write_text(text)
        return path

    def _spawn(self, program, *flags):
        with Path(f"/var/log/{program}.log").open("w") as log:
            self._processes[program] = subprocess.Popen([program, *flags], stdout=log, stderr=log)

    def _await(self, what, condition):
        def has_exited():
            return [name for name, process in self._processes.items() if process.poll() is not None]

        wait_for(what, lambda: has_exited() or condition())
        for name in has_exited():
            log = Path(f"/var/log/{name}.log").read_text()
            raise Failure(f"{name} does not run on this machine:\n{log[-2000:]}")
