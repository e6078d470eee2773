"""A real dockerd that stops and starts again; the test needs root.

The daemon has its own socket, storage and namespaces, so it does not disturb one of the host.
`make interop` unpacks Debian's packages into build/interop/docker, and puts its usr/bin and
usr/sbin on the PATH.
"""

import json
import os
import shutil
import signal
import subprocess
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from real.command_line import gossamer
from real.needed import needs, outside_ci
from real.processes import eventually, peers_in

pytestmark = [
    pytest.mark.processes,
    outside_ci,
    pytest.mark.skipif(os.geteuid() != 0, reason="running containers needs root"),
    needs("dockerd", "containerd", "runc", "busybox", "unshare"),
]

# In seconds, on a busy machine.
LIMIT = 90.0
# `ip netns exec` hides the cgroups, and dockerd does not start without the one for devices.
CGROUPS = """set -e
if ! mountpoint -q /sys/fs/cgroup; then
    mount -t tmpfs none /sys/fs/cgroup
    mkdir /sys/fs/cgroup/devices
    mount -t cgroup -o devices none /sys/fs/cgroup/devices
fi
"""
# A private /run hides the sockets of the host's engine; containerd writes into /opt.
START = CGROUPS + 'mount -t tmpfs none /run; mount -t tmpfs none /opt; ip link set lo up; exec "$@"'
CLEAN_UP = CGROUPS + 'rmdir /sys/fs/cgroup/"$1" /sys/fs/cgroup/*/"$1" 2>/dev/null'


class Dockerd:
    def __init__(self, directory):
        self.directory = directory
        self.url = f"unix://{directory}/docker.sock"
        self.cgroup = f"gossamer-test-{os.getpid()}"
        self._process = None
        settings = {
            "hosts": [self.url],
            "data-root": f"{directory}/data",
            "exec-root": f"{directory}/exec",
            "pidfile": f"{directory}/pid",
            "deprecated-key-path": f"{directory}/key.json",
            "storage-driver": "vfs",
            "iptables": False,
            "cgroup-parent": f"/{self.cgroup}",
            "exec-opts": ["native.cgroupdriver=cgroupfs"],
            "default-ulimits": {"nofile": {"Name": "nofile", "Soft": 1024, "Hard": 1024}},
        }
        (directory / "daemon.json").write_text(json.dumps(settings))

    def start(self):
        unshare = ["unshare", "--mount", "--net", "--pid", "--mount-proc", "--kill-child"]
        dockerd = ["dockerd", "--config-file", f"{self.directory}/daemon.json"]
        (self.directory / "pid").unlink(missing_ok=True)
        with (self.directory / "log").open("ab") as log:
            command = [*unshare, "sh", "-c", START, "sh", *dockerd]
            self._process = subprocess.Popen(command, stdout=log, stderr=log)

        def responds():
            assert self._process.poll() is None, (self.directory / "log").read_text()
            return self._docker("version").returncode == 0

        eventually(responds, LIMIT)

    def stop(self):
        """Send SIGTERM to the daemon, which stops its containers."""
        if self._process is None or self._process.poll() is not None:
            return
        pid = self._process.pid
        os.kill(int(Path(f"/proc/{pid}/task/{pid}/children").read_text()), signal.SIGTERM)
        try:
            self._process.wait(LIMIT)
        finally:
            self._process.kill()

    def run(self, *words):
        done = self._docker(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def serve(self, name, *options, image="web:1"):
        httpd = ("/bin/busybox", "httpd", "-f", "-p", "80")
        self.run("run", "-d", "--name", name, "--stop-timeout", "1", *options, image, *httpd)

    def _docker(self, *words):
        command = ["docker", "--config", f"{self.directory}/client", "--host", self.url, *words]
        environment = {"PATH": os.environ["PATH"]}
        return subprocess.run(
            command, check=False, capture_output=True, text=True, timeout=LIMIT, env=environment
        )


@pytest.fixture
def dockerd():
    with TemporaryDirectory() as directory:  # the paths of sockets must be short
        daemon = Dockerd(Path(directory))
        try:
            daemon.start()
            with tarfile.open(f"{directory}/web.tar", "w") as tar:
                tar.add(shutil.which("busybox"), "bin/busybox")
            daemon.run("import", f"{directory}/web.tar", "web:1")
            yield daemon
        finally:
            daemon.stop()
            command = ["unshare", "--mount", "sh", "-c", CLEAN_UP, "sh", daemon.cgroup]
            subprocess.run(command, check=False)


def lookup(peer, service):
    """Return the addresses of the instances that are UP, and the codes of the reasons."""
    done = gossamer("lookup", service, "--json", http=peer.http)
    document = done.json() if done.out.strip() else {}
    places = sorted((row["address"], row["port"]) for row in document.get("instances", ()))
    return places, [reason["code"] for reason in document.get("reasons", ())]


def test_lookups_follow_a_restart_of_dockerd(dockerd, tmp_path):
    ports = [8081, 8082, 8083, 8084]
    for port in ports:
        dockerd.serve(f"web{port}", "--restart=always", f"-p{port}:80", "-eSERVICE_NAME=web")
    with peers_in(tmp_path) as peers:
        peer = peers.start("one", "--containers", f"{dockerd.url}?address=192.0.2.1")
        everything = [("192.0.2.1", port) for port in ports]
        eventually(lambda: lookup(peer, "web") == (everything, []), LIMIT)

        dockerd.stop()
        eventually(lambda: lookup(peer, "web")[0] == [], 10)
        dockerd.start()
        eventually(lambda: lookup(peer, "web") == (everything, []), 40)

        dockerd.run("network", "disconnect", "bridge", "web8081")
        eventually(lambda: lookup(peer, "web") == (everything[1:], []), 10)


def test_containers_without_published_ports_are_registered_or_reported(dockerd, tmp_path):
    dockerd.run("network", "create", "--subnet", "198.51.100.0/24", "shop")
    image = dockerd.run("images", "--quiet", "--no-trunc", "web:1")
    dockerd.serve("api", "--network=shop", "--expose=80", "-eSERVICE_NAME=api")
    dockerd.serve("by-id", "--network=shop", "--expose=80", image=image)
    dockerd.serve("elsewhere", "-eSERVICE_NAME=hidden")
    with peers_in(tmp_path) as peers:
        peer = peers.start("one", "--containers", f"{dockerd.url}?network=shop")
        eventually(lambda: lookup(peer, "api") == ([("198.51.100.2", 80)], []), LIMIT)
        assert lookup(peer, "by-id") == ([("198.51.100.3", 80)], [])
        counters = gossamer("info", "--json", http=peer.http).json()["counters"]
        assert counters["source_container_left_out"] == 1


def test_exits_that_a_peer_has_missed_are_losses_unless_they_were_requested(dockerd, tmp_path):
    script = "trap 'exit 3' TERM USR1; while :; do /bin/busybox sleep 0.1; done"
    names = {"web": ["--rm"], "web-stopped": [], "web-removed": ["--rm"]}
    for name, options in names.items():
        options += ["--name", name, "--network=host", f"-eSERVICE_80_NAME={name}"]
        dockerd.run("run", "-d", *options, "web:1", "/bin/busybox", "sh", "-c", script)
    with peers_in(tmp_path) as peers:
        options = ("--containers", dockerd.url, "--data-dir", str(tmp_path / "data"))
        peer = peers.start("one", *options)
        eventually(lambda: peer.info()["instances"] == len(names), LIMIT)
        peer.signal(signal.SIGTERM)
        peer.wait()
        dockerd.run("kill", "--signal=USR1", "web")
        dockerd.run("stop", "web-stopped", "web-removed")
        peer = peers.start("one", *options)
        eventually(lambda: peer.info()["lost_services"], LIMIT)
        eventually(lambda: peer.info()["instances"] == 0, LIMIT)
        assert [row["service"] for row in peer.info()["lost_services"]] == ["web"]
