"""Builds the image, and runs the chart on real kubelets while pods call it."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from . import images
from .cluster import CNI, Cluster
from .isolation import GLOBAL_SETTINGS, cgroup_mounts, child_cgroups, isolate
from .one_node import OneNode
from .shell import ROOT, Failure, child_of, say
from .three_nodes import ThreeNodes

_STORIES = {"one-node": OneNode, "three-nodes": ThreeNodes}
_PROGRAMS = [ROOT / "build/interop" / name / "bin" for name in ("helm", "kubelet")]
_FROM_CONDA = ("helm", "etcd", "kube-apiserver", "kubelet", "kubectl", "coredns", "consul")
_FROM_DEBIAN = (
    "containerd",
    "runc",
    "podman",
    "iptables",
    "ip",
    "unshare",
    "nsenter",
    str(CNI / "bridge"),
)
_NAMESPACES = ("--net", "--mount", "--pid", "--ipc", "--uts", "--cgroup")
_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
_LOGS = ROOT / "build/cluster"


def _parse_options():
    parser = argparse.ArgumentParser(prog="python -m tests.cluster", description=__doc__)
    steps = "; ".join(f"of {name}: {', '.join(story.STEPS)}" for name, story in _STORIES.items())
    parser.add_argument("story", nargs="?", choices=_STORIES, default="one-node")
    parser.add_argument("--steps", nargs="+", metavar="STEP", help=f"default: all; {steps}")
    parser.add_argument(
        "--images", type=Path, help="keep the images here, and use them even after changes"
    )
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    known = _STORIES[options.story].STEPS
    options.steps = options.steps or known
    if unknown := [step for step in options.steps if step not in known]:
        parser.error(f"{options.story} has no step {unknown[0]}, only {', '.join(known)}")
    return options


def _run_outside(options):
    if os.geteuid() != 0:
        raise Failure("a kubelet needs root")
    if not cgroup_mounts():
        raise Failure("a kubelet needs /sys/fs/cgroup, which `ip netns exec` hides")
    if missing := [name for name in (*_FROM_CONDA, *_FROM_DEBIAN) if not shutil.which(name)]:
        raise Failure(f"missing: {', '.join(missing)}; see 'A real kubelet' in tests/README.md")
    settings = {path: path.read_text() for path in GLOBAL_SETTINGS}
    with TemporaryDirectory(prefix="cluster-") as scratch, child_cgroups() as cgroups:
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
        command = [*unshare, "sh", *inside, options.story, "--steps", *options.steps]
        # In a session of its own, so that `unshare` outlives a Ctrl-C, and waits for its processes.
        how = {"cwd": ROOT, "preexec_fn": enter_cgroups, "start_new_session": True}
        with subprocess.Popen(command, **how) as child:
            try:
                code = child.wait()
            except KeyboardInterrupt:
                os.kill(child_of(child), signal.SIGKILL)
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
        say("starting the cluster")
        story = _STORIES[options.story]
        cluster = Cluster(scratch, story.NODES)
        cluster.start(options.images / images.ARCHIVE)
        story(cluster, options.images).run(options.steps)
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
    """Return 0 if the pods' calls were as promised."""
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
