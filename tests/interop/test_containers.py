"""Services in real Podman containers; the tests need root, podman, runc and a static busybox."""

import os
import shutil
import signal
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from real.command_line import gossamer
from real.needed import needs, outside_ci
from real.ports import free_port
from real.processes import eventually, peers_in

pytestmark = [
    pytest.mark.processes,
    pytest.mark.skipif(os.geteuid() != 0, reason="running containers needs root"),
    needs("podman", "runc", "busybox"),
]

# In seconds, on a busy machine.
_LIMIT = 60.0


class Podman:
    """A separate Podman engine, with its images, containers and socket in one directory."""

    def __init__(self, directory: Path, *inside: str) -> None:
        """Prefix all commands with `inside`, if given."""
        self.directory = directory
        self._inside = inside
        # These limits also apply to containers that Podman creates itself.
        limits = '[containers]\ndefault_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]\n'
        (directory / "containers.conf").write_text(limits)
        self._environment = {**os.environ, "CONTAINERS_CONF": f"{directory}/containers.conf"}
        self.url = f"unix://{directory}/podman.sock"
        self._service: subprocess.Popen[bytes] | None = None
        archive = directory / "web.tar"
        with tarfile.open(archive, "w") as tar:
            tar.add(str(shutil.which("busybox")), "bin/busybox", recursive=False)
        self.run("import", str(archive), "web:1")

    def run(self, *words: str) -> str:
        """Run a Podman command, and return its output."""
        done = subprocess.run(
            [*self._command(), *words],
            check=False,
            capture_output=True,
            text=True,
            timeout=120,
            env=self._environment,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def begin(self, name: str, port: int, *options: str, place: str = "--network=host") -> None:
        """Start a container that serves HTTP on a port, by default in the host's network."""
        web = ("web:1", "/bin/busybox", "httpd", "-f", "-p", str(port))
        self.run("run", "-d", "--name", name, place, *options, *web)

    def serve(self) -> None:
        """Start the API."""
        command = [*self._command(), "system", "service", "--time", "0", self.url]
        log = (self.directory / "service.log").open("ab")
        with log:
            self._service = subprocess.Popen(command, stdout=log, stderr=log, env=self._environment)

    def stop(self) -> None:
        """Kill the API; the containers keep running."""
        if self._service is not None:
            self._service.send_signal(signal.SIGKILL)
            self._service.wait()
            self._service = None

    # These options let Podman run without systemd and some privileges, as on build machines.
    def _command(self) -> list[str]:
        return [
            *self._inside,
            "podman",
            *("--root", f"{self.directory}/root", "--runroot", f"{self.directory}/run"),
            *("--storage-driver", "vfs", "--events-backend", "file"),
            *("--cgroup-manager", "cgroupfs", "--runtime", str(shutil.which("runc"))),
        ]


@pytest.fixture
def podman() -> Iterator[Podman]:
    """Yield an engine with a running API."""
    with TemporaryDirectory() as directory:  # Podman refuses long paths
        engine = Podman(Path(directory))
        engine.serve()
        yield engine
        engine.stop()
        engine.run("rm", "--all", "--force", "--time", "0")


def test_containers_of_podman_come_and_go(podman: Podman, tmp_path: Path) -> None:
    """The peer notices containers that end while the API or the peer itself is down."""
    with peers_in(tmp_path) as peers:
        options = ("--containers", podman.url, "--data-dir", str(tmp_path / "data"))
        peer = peers.start("one", *options)

        def shows(*names: str) -> None:
            def shown() -> bool:
                found = gossamer("lookup", "web", "--json", http=peer.http)
                rows = found.json()["instances"] if found.code == 0 else []
                return [row["id"].split(":")[1] for row in rows] == list(names)

            eventually(shown, _LIMIT, what=f"containers {names}")

        for name in ("a", "b", "c"):
            port = free_port()
            podman.begin(name, port, "--env", f"SERVICE_{port}_NAME=web", "--label", "SERVICE_X=y")
        shows("a", "b", "c")
        podman.run("pause", "c")
        shows("a", "b")
        podman.run("unpause", "c")
        shows("a", "b", "c")
        podman.run("kill", "a")
        shows("b", "c")
        podman.stop()
        podman.run("kill", "b")
        podman.serve()
        shows("c")
        peer.kill()
        podman.run("kill", "c")
        peer = peers.start("one", *options)
        shows()


@outside_ci
@pytest.mark.parametrize("is_missed", [False, True])
def test_only_containers_that_crash_are_lost(podman, tmp_path, is_missed):
    script = "trap 'exit 3' TERM USR1; while :; do /bin/busybox sleep 0.1; done"
    # Podman 4 does not always reveal a stop, so it cannot tell these two from their opposites.
    needs_version_5 = ["stopped", "killed"] * (int(podman.run("-v").split()[-1][0]) >= 5)
    names = ["crashed", "removed", "timed-out", *needs_version_5]
    for name in names:
        options = ["--network=host", f"-eSERVICE_80_NAME={name}", *["--rm"] * (name == "removed")]
        options += ["--stop-signal=WINCH"] * (name == "timed-out")
        podman.run(
            "run", "-d", "--name", name, *options, "web:1", "/bin/busybox", "sh", "-c", script
        )
    with peers_in(tmp_path) as peers:
        peer = peers.start("one", "--containers", podman.url)
        eventually(lambda: peer.info()["instances"] == len(names), _LIMIT)
        if is_missed:
            podman.stop()
        signals = {"crashed": signal.SIGUSR1, "removed": signal.SIGUSR1, "killed": signal.SIGKILL}
        for name in names:
            if name in signals:
                os.kill(int(podman.run("inspect", "-f", "{{.State.Pid}}", name)), signals[name])
            else:
                podman.run("stop", "--time", "2", name)
        if is_missed:
            podman.serve()
        eventually(lambda: peer.info()["instances"] == 0, _LIMIT)
        lost = {loss["service"] for loss in peer.info()["lost_services"]}
        assert lost == signals.keys() & names


@pytest.fixture
def pods() -> Iterator[Podman]:
    """Yield an engine in its own network namespace, where it publishes ports."""
    place = subprocess.Popen(
        ["unshare", "-n", "-m", "sh", "-c", "ip link set lo up; exec cat"], stdin=subprocess.PIPE
    )
    with TemporaryDirectory() as directory:
        engine = Podman(Path(directory), "nsenter", "-n", "-m", "-t", str(place.pid))
        engine.serve()
        yield engine
        engine.stop()
        engine.run("pod", "rm", "--all", "--force", "--time", "0")
        place.communicate()


@pytest.mark.skipif(
    not Path("/usr/libexec/podman/catatonit").exists()
    or not Path("/usr/lib/podman/netavark").exists()
    or not shutil.which("iptables"),
    reason="needs catatonit, netavark and iptables, which are packages of Debian",
)
def test_a_port_of_a_pod_belongs_to_one_container(pods: Podman, tmp_path: Path) -> None:
    """Podman reports each port for all containers of a pod, its own infra container included."""
    pods.run("pod", "create", "--name", "shop", "-p", "18095:8080", "-p", "16380:6379")
    pods.begin("web", 8080, place="--pod=shop")
    pods.begin("redis", 6379, "--env", "SERVICE_6379_NAME=cache", place="--pod=shop")
    with peers_in(tmp_path) as peers:
        peer = peers.start("one", "--containers", pods.url)

        def offered() -> dict[str, list[int]]:
            listed = gossamer("services", "--json", http=peer.http).json()["services"]
            return {
                each["name"]: [
                    found["port"]
                    for found in peer.ask("GET", f"/v1/services/{each['name']}")[1]["instances"]
                ]
                for each in listed
            }

        eventually(lambda: offered() == {"cache": [16380]}, _LIMIT)
        eventually(
            lambda: "set SERVICE_8080_NAME at the one that serves it" in peer.log.read_text(),
            _LIMIT,
        )
        pods.run("rm", "--force", "--time", "0", "redis")
        eventually(lambda: offered() == {"web-6379": [16380], "web-8080": [18095]}, _LIMIT)
