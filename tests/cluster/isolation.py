"""Keeps a cluster's programs away from the host's files, settings and cgroups."""

import os
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from .shell import run

GLOBAL_SETTINGS = [
    Path("/proc/sys", name)
    for name in (
        *("vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops"),
        *("kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes"),
    )
]
"""The kubelet writes these, and no namespace covers them."""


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


def make_cgroup(mount, name):
    """Return a new child of this process's cgroup in a hierarchy."""
    (child := mount.present / name).mkdir()
    for setting in ("cpuset.cpus", "cpuset.mems") if mount.kind == "cgroup" else ():
        if (child / setting).exists():
            (child / setting).write_text((mount.present / setting).read_text())
    return child


@contextmanager
def child_cgroups():
    """Yield a new child of this process's cgroup in each hierarchy."""
    children = []
    try:
        for mount in cgroup_mounts():
            children.append(child := make_cgroup(mount, f"gossamer-cluster-{os.getpid()}"))
            if (child / "cpu.shares").exists():
                # By default, a dozen programs would weigh as much as one process beside them.
                (child / "cpu.shares").write_text(str(12 * 1024))
        yield children
    finally:
        for child in children:
            for directory, _, _ in os.walk(child, topdown=False):
                Path(directory).rmdir()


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
