"""Builds the image, and runs the chart on a real kubelet while a pod calls it."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from . import images
from .history import STEPS, History
from .node import CNI, GLOBAL_SETTINGS, Node, cgroup_mounts, isolate
from .shell import ROOT, Failure, say

_PROGRAMS = [ROOT / "build/interop" / name / "bin" for name in ("helm", "kubelet")]
_FROM_CONDA = ("helm", "etcd", "kube-apiserver", "kubelet", "kubectl", "coredns")
_FROM_DEBIAN = ("containerd", "runc", "podman", "iptables", "ip", "unshare", str(CNI / "bridge"))
_NAMESPACES = ("--net", "--mount", "--pid", "--ipc", "--uts", "--cgroup")
_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_LOGS = ROOT / "build/cluster"


def _parse_options():
    parser = argparse.ArgumentParser(prog="python -m tests.cluster", description=__doc__)
    parser.add_argument("--steps", nargs="+", choices=STEPS, default=STEPS, help="default: all")
    parser.add_argument("--images", type=Path, help="keep the images here, and use them again")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    return parser.parse_args()


@contextmanager
def _child_cgroups():
    """Yield a new child of this process's cgroup in each hierarchy."""
    children = []
    try:
        for mount in cgroup_mounts():
            child = mount.present / f"gossamer-cluster-{os.getpid()}"
            child.mkdir()
            children.append(child)
            for name in ("cpuset.cpus", "cpuset.mems") if mount.kind == "cgroup" else ():
                if (child / name).exists():
                    (child / name).write_text((mount.present / name).read_text())
            if (child / "cpu.shares").exists():
                # By default, a dozen programs would weigh as much as one process beside them.
                (child / "cpu.shares").write_text(str(12 * 1024))
        yield children
    finally:
        for child in children:
            for directory, _, _ in os.walk(child, topdown=False):
                Path(directory).rmdir()


def _run_outside(options):
    if os.geteuid() != 0:
        raise Failure("a kubelet needs root")
    if not cgroup_mounts():
        raise Failure("a kubelet needs /sys/fs/cgroup, which `ip netns exec` hides")
    if missing := [name for name in (*_FROM_CONDA, *_FROM_DEBIAN) if not shutil.which(name)]:
        raise Failure(f"missing: {', '.join(missing)}; see 'A real kubelet' in tests/README.md")
    settings = {path: path.read_text() for path in GLOBAL_SETTINGS}
    with TemporaryDirectory(prefix="cluster-") as scratch, _child_cgroups() as cgroups:
        directory = (options.images or Path(scratch)).resolve()
        if not (directory / "wheels").exists():
            say("downloading wheels")
            directory.mkdir(parents=True, exist_ok=True)
            images.fetch(directory)

        def enter_cgroups():
            for cgroup in cgroups:
                (cgroup / "cgroup.procs").write_text("0")

        inside = [sys.executable, "-m", __package__, f"--inside={scratch}", f"--images={directory}"]
        # The shell is process 1: it reaps orphans, and its end kills all other processes.
        unshare = ["unshare", *_NAMESPACES, "--fork", "--mount-proc", "sh", "-c", '"$@"; exit $?']
        command = [*unshare, "sh", *inside, "--steps", *options.steps]
        # In a session of its own, so that `unshare` outlives a Ctrl-C, and waits for its processes.
        how = {"cwd": ROOT, "preexec_fn": enter_cgroups, "start_new_session": True}
        with subprocess.Popen(command, **how) as child:
            try:
                code = child.wait()
            except KeyboardInterrupt:
                children = Path(f"/proc/{child.pid}/task/{child.pid}/children")
                for pid in children.read_text().split():
                    os.kill(int(pid), signal.SIGKILL)
                child.wait()
                code = 130
    if changed := [str(path) for path, value in settings.items() if path.read_text() != value]:
        raise Failure(f"settings of the host have changed: {', '.join(changed)}")
    return code


def _run_inside(options):
    scratch = options.inside
    isolate(scratch)
    if not (options.images / images.ARCHIVE).exists():
        say("building the images")
        images.build(options.images, scratch)
    with ExitStack() as on_failure:
        on_failure.callback(_keep_logs, scratch)
        say("starting the node")
        node = Node(scratch)
        node.start(options.images / images.ARCHIVE)
        History(node, options.images / "old").run(options.steps)
        on_failure.pop_all()
    return 0


def _keep_logs(scratch):
    shutil.rmtree(_LOGS, ignore_errors=True)
    shutil.copytree(scratch / "log", _LOGS, ignore_dangling_symlinks=True)
    say(f"the logs are in {_LOGS}")


def _interrupt_once(*_):
    """A second signal must not interrupt the cleanup."""
    for number in _STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def main():
    """Return 0 if the pod's calls were as promised."""
    options = _parse_options()
    for number in _STOP_SIGNALS:
        signal.signal(number, _interrupt_once)
    os.environ["PATH"] = os.pathsep.join([*map(str, _PROGRAMS), os.environ["PATH"]])
    try:
        return _run_inside(options) if options.inside else _run_outside(options)
    except Failure as error:
        say(error)
        return 1


if __name__ == "__main__":
    sys.exit(main())
