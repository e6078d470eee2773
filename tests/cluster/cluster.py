"""A control plane and its nodes, in the namespaces that `__main__` has made.

Each node has further namespaces for its network, mounts and processes, and a bridge connects them.
The bridge CNI enforces no NetworkPolicy.
"""

import json
import os
import secrets
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address, ip_network
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from .images import BASE
from .isolation import GLOBAL_SETTINGS, cgroup_mounts, make_cgroup
from .shell import Failure, child_of, kubectl, run, wait_for

CNI = Path("/usr/lib/cni")
_ADDRESS = "10.240.0.1"
"""That of the control plane, and of CoreDNS."""
_PODS = "10.244.0.0/16"
_SERVICES = "10.96.0.0/24"
_CONTAINERD = f"""
version = 2
[plugins."io.containerd.internal.v1.opt"]
path = "/run/containerd/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{BASE}"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{bin_dir = "{CNI}", conf_dir = "/var/lib/cni-config"}}
"""
# Other names do not exist. Without the second block, they would fail as if no server responded.
_COREDNS = f"""
cluster.local {{
    bind {_ADDRESS}
    kubernetes {{
        kubeconfig SCRATCH/kubeconfig here
    }}
}}
. {{
    bind {_ADDRESS}
    template ANY ANY {{
        rcode NXDOMAIN
    }}
}}
"""


class Cluster:
    """Starts the programs; they end with the PID namespace."""

    def __init__(self, scratch, size):
        self.scratch = scratch
        self.nodes = [Node(scratch, number) for number in range(size)]
        self._programs = _Programs(Path("/var/log"))
        self._authority = scratch / "certificates/apiserver.crt"
        os.environ.update(KUBECONFIG=f"{scratch}/kubeconfig", HOME=str(scratch))

    def start(self, images):
        """Return when all nodes are ready, and have the images of an archive."""
        self._connect()
        self._start_api()
        self._programs.wait_for("the API server", lambda: kubectl("get", "--raw=/readyz"))
        alone = (_kubeconfig(self.scratch), "--leader-elect=false", "--secure-port=0")
        self._programs.spawn("kube-controller-manager", *alone, f"--root-ca-file={self._authority}")
        self._programs.spawn("kube-scheduler", *alone)
        corefile = _write(self.scratch / "Corefile", _COREDNS.replace("SCRATCH", str(self.scratch)))
        self._programs.spawn("coredns", f"-conf={corefile}")
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda node: node.power_on(self.nodes, images), self.nodes))
        self._programs.wait_for("the controllers", lambda: kubectl("get", "serviceaccount/default"))

    def _connect(self):
        _ip(
            "link set lo up",
            "link add lan address 02:00:00:00:00:01 type bridge",
            f"address add {_ADDRESS}/24 dev lan",
            "link set lan up",
            "route add default dev lan",
            f"route add {_SERVICES} via {self.nodes[0].address}",
            *(node.route for node in self.nodes),
        )

    def _start_api(self):
        token = secrets.token_hex(16)
        tokens = _write(self.scratch / "tokens.csv", f'{token},admin,admin,"system:masters"\n')
        key = ec.generate_private_key(ec.SECP256R1()).private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.TraditionalOpenSSL,
            serialization.NoEncryption(),
        )
        key_file = _write(self.scratch / "accounts.key", key.decode())
        cluster = {
            "server": f"https://{_ADDRESS}:6443",
            "certificate-authority": f"{self._authority}",
        }
        kubeconfig = {
            "clusters": [{"name": "here", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "here", "context": {"cluster": "here", "user": "admin"}}],
            "current-context": "here",
        }
        _write(
            self.scratch / "kubeconfig",
            json.dumps({"apiVersion": "v1", "kind": "Config", **kubeconfig}),
        )
        self._programs.spawn("etcd", "--data-dir=/var/lib/etcd", "--unsafe-no-fsync")
        self._programs.spawn(
            *("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379"),
            *(f"--advertise-address={_ADDRESS}", f"--cert-dir={self._authority.parent}"),
            *(f"--service-cluster-ip-range={_SERVICES}", "--authorization-mode=RBAC"),
            *(f"--token-auth-file={tokens}", "--kubelet-preferred-address-types=InternalIP"),
            # It needs a newer etcd than conda-forge has.
            "--feature-gates=SizeBasedListCostEstimate=false",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-signing-key-file={key_file}",
            f"--service-account-key-file={key_file}",
        )


class Node:
    """A machine with containerd, a kubelet and kube-proxy."""

    def __init__(self, scratch, number):
        self.name = f"node-{'abc'[number]}"
        self.address = f"10.240.0.{10 + number}"
        self._pods = f"10.244.{number}.0/24"
        self.route = f"route add {self._pods} via {self.address}"
        """The command of `ip` with which other machines reach its pods."""
        self.logs = Path("/var/log", self.name)
        self._disk = Path("/var/lib", self.name)
        self._kubeconfig = _kubeconfig(scratch)
        self._scratch = scratch
        self._machine = self._init = self._programs = None
        for directory in (self.logs, self._disk):
            directory.mkdir()
        for mount in cgroup_mounts():
            make_cgroup(mount, self.name)

    def has(self, address):
        """Return whether an address is that of one of its pods."""
        return ip_address(address) in ip_network(self._pods)

    def power_on(self, nodes, images=None):
        """Return when the node is ready; it keeps its disk from an earlier run."""
        self._boot()
        self._connect(nodes)
        self._start_containerd()
        if images:
            run(*self._enter, "ctr", "--namespace=k8s.io", "images", "import", images)
        self._start_kubelet()
        self._programs.spawn(
            *("kube-proxy", self._kubeconfig, f"--hostname-override={self.name}"),
            *(f"--cluster-cidr={_PODS}", "--oom-score-adj=0", "--conntrack-max-per-core=0"),
            *("--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0"),
        )
        self._programs.wait_for(self.name, lambda: " Ready " in kubectl("get", "node", self.name))

    def power_off(self):
        """End all its processes; the cable goes first, so that no connection is reset."""
        _ip(f"link delete {self.name}")
        os.kill(self._init, signal.SIGKILL)
        self._machine.wait()

    @property
    def _enter(self):
        return ("nsenter", f"--target={self._init}", "--net", "--mount", "--pid", "--ipc")

    def _boot(self):
        # The shell is process 1: it reaps orphans, and its end kills all other processes.
        self._machine = subprocess.Popen(
            [
                *("unshare", "--net", "--mount", "--pid", "--ipc", "--fork", "--mount-proc"),
                *("sh", "-c", "echo booted; sleep infinity; exit"),
            ],
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
        )
        with self._machine.stdout as output:
            output.readline()
        self._init = child_of(self._machine)
        self._programs = _Programs(self.logs, self._enter)
        for words in (
            ("--bind", self._disk, "/var/lib"),
            ("--bind", self.logs, "/var/log"),
            ("-t", "tmpfs", "tmpfs", "/run"),
            # The node's own /proc has uncovered the host's settings.
            *(("--bind", self._scratch / path.name, path) for path in GLOBAL_SETTINGS),
            ("--make-rshared", "/"),
        ):
            run(*self._enter, "mount", *words)

    def _connect(self, nodes):
        _ip(
            f"link add {self.name} type veth peer name eth0 netns {self._init}",
            f"link set {self.name} master lan up",
        )
        _ip(
            "link set lo up",
            f"address add {self.address}/24 dev eth0",
            "link set eth0 up",
            f"route add default via {_ADDRESS}",
            *(node.route for node in nodes if node is not self),
            prefix=self._enter,
        )

    def _start_containerd(self):
        ipam = {"type": "host-local", "subnet": self._pods, "routes": [{"dst": "0.0.0.0/0"}]}
        bridge = {"type": "bridge", "isGateway": True, "hairpinMode": True, "ipam": ipam}
        network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]}
        (self._disk / "cni-config").mkdir(exist_ok=True)
        _write(self._disk / "cni-config/pods.conflist", json.dumps(network))
        _write(self._disk / "containerd.toml", _CONTAINERD)
        self._programs.spawn("containerd", "--config=/var/lib/containerd.toml")
        self._programs.wait_for("containerd", lambda: run(*self._enter, "ctr", "version"))

    def _start_kubelet(self):
        config = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            # Only the cluster's own processes can reach it.
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            "cgroupRoot": f"/{self.name}",
            "clusterDNS": [_ADDRESS],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            "failSwapOn": False,
            "oomScoreAdj": 0,
            "evictionHard": {"nodefs.available": "100Mi"},
            "imageGCHighThresholdPercent": 100,
            "volumePluginDir": "/var/lib/kubelet-plugins",
        }
        _write(self._disk / "kubelet.json", json.dumps(config))
        self._programs.spawn(
            *("kubelet", self._kubeconfig, "--config=/var/lib/kubelet.json"),
            *(f"--hostname-override={self.name}", f"--node-ip={self.address}"),
        )


class _Programs:
    """The daemons of one machine."""

    def __init__(self, logs, prefix=()):
        self._logs, self._prefix = logs, prefix
        self._processes = {}

    def spawn(self, program, *flags):
        with (self._logs / f"{program}.log").open("a") as log:
            command = [*self._prefix, program, *flags]
            self._processes[program] = subprocess.Popen(command, stdout=log, stderr=log)

    def wait_for(self, what, condition):
        """Wait for a condition, but fail at once if a daemon exits."""

        def exited():
            return [name for name, process in self._processes.items() if process.poll() is not None]

        wait_for(what, lambda: exited() or condition())
        for name in exited():
            log = (self._logs / f"{name}.log").read_text()
            raise Failure(f"{name} does not run on this machine:\n{log[-2000:]}")


def _ip(*commands, prefix=()):
    run(*prefix, "ip", "-batch", "-", stdin="\n".join(commands) + "\n")


def _kubeconfig(scratch):
    return f"--kubeconfig={scratch}/kubeconfig"


def _write(path, text):
    path.write_text(text)
    return path
