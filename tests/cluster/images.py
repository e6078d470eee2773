"""Builds deploy/Containerfile without a registry, on a base that is made from this Python.

Like `python:3.15-slim`, the base has pip and bash, and no bytecode for the standard library.
"""

import re
import shutil
import sys
import sysconfig
import tarfile
import tomllib
from importlib.util import find_spec
from os.path import normpath
from pathlib import Path

from .shell import LAST_RELEASE, ROOT, guide_block, run

BASE = "localhost/base:1"
REPOSITORY = "localhost/gossamer"
APPLICATION = "localhost/payments:1"
ARCHIVE = "images.tar"
_SKIPPED = {"__pycache__", "site-packages", "test", "idlelib", "tkinter"}
_SERVER = ("fastapi", "uvicorn")
_APPLICATION = f"""
FROM {REPOSITORY}:new
USER 0
RUN pip --python /opt/gossamer/bin/python install --no-cache-dir {" ".join(_SERVER)}
WORKDIR /app
COPY *.py ./
"""
_PIP = '#!/bin/sh\nexec python /opt/lib/pip/__pip-runner__.py "$@"\n'


def fetch(directory):
    """Unpack the last release, and download the wheels that the builds need."""
    old = directory / "old"
    old.mkdir()
    run("git", "-C", ROOT, "archive", f"--output={old}.tar", LAST_RELEASE)
    run("tar", "-C", old, "-xf", f"{old}.tar")
    requirements = set(_SERVER)
    for tree in (ROOT, old):
        project = tomllib.loads((tree / "pyproject.toml").read_text())
        requirements.update(project["build-system"]["requires"], project["project"]["dependencies"])
        recipe = (tree / "deploy/Containerfile").read_text()
        for extra in re.search(r"ARG EXTRAS=(\S+)", recipe)[1].split(","):
            requirements.update(project["project"]["optional-dependencies"][extra])
    wanted = sorted(
        name for name in requirements if not name.startswith(project["project"]["name"])
    )
    run(sys.executable, "-m", "pip", "download", f"--dest={directory}/wheels", *wanted)


def build(directory, scratch):
    """Write an archive with the base, the tags `old` and `new`, and the guide's applications."""
    podman = (
        *("podman", f"--root={scratch}/podman", "--runroot=/run/podman"),
        *("--storage-driver=overlay", "--cgroup-manager=cgroupfs", "--events-backend=none"),
    )
    _write_base(scratch / "base.tar")
    settings = (
        "ENV PATH=/usr/local/bin:/usr/bin:/bin",
        "ENV PIP_NO_INDEX=1",
        "ENV PIP_FIND_LINKS=/wheels",
        # The base also serves as the pause image.
        'CMD ["sleep", "infinity"]',
    )
    run(*podman, "import", *(f"--change={line}" for line in settings), scratch / "base.tar", BASE)
    (application := scratch / "payments").mkdir()
    for name in ("payments.py", "invoices.py"):
        (application / name).write_text(guide_block(f"# {name}"))
    (application / "Containerfile").write_text(_APPLICATION)
    builds = {
        f"{REPOSITORY}:old": (directory / "old", "deploy/Containerfile"),
        f"{REPOSITORY}:new": (ROOT, "deploy/Containerfile"),
        APPLICATION: (application, "Containerfile"),
    }
    for tag, (tree, recipe) in builds.items():
        run(
            *(*podman, "build", "--format=docker", "--isolation=chroot", "--layers=false"),
            *(f"--build-arg=BASE={BASE}", f"--volume={directory}/wheels:/wheels:ro"),
            *(f"--tag={tag}", f"--file={tree / recipe}", tree),
            timeout=1800,
        )
    images = (BASE, *builds)
    run(*podman, "save", "--multi-image-archive", f"--output={directory / ARCHIVE}", *images)


def _write_base(path):
    python, stdlib = Path(sys.executable).resolve(), Path(sysconfig.get_path("stdlib")).resolve()
    tools = {f"bin/{name}": shutil.which(name) for name in ("sh", "bash", "sleep", "install")}
    binaries = [python, *tools.values(), *stdlib.glob("lib-dynload/*.so")]
    # Wheels may expect these of the system.
    system = r"=> (\S+/lib(?:stdc\+\+|gcc_s|pthread|dl|rt|util)\.so\.\d+)$"
    libraries = {
        *re.findall(r"^\t(?:\S+ => )?(/\S+) \(", run("ldd", *binaries), re.MULTILINE),
        *re.findall(system, run("ldconfig", "-p"), re.MULTILINE),
    }

    def is_wanted(member):
        return None if Path(member.name).name in _SKIPPED else member

    script = path.with_name("pip")
    script.write_text(_PIP)
    script.chmod(0o755)
    with tarfile.open(path, "w", dereference=True) as archive:
        for source in (python, stdlib, *sorted(set(map(normpath, libraries)))):
            archive.add(source, filter=is_wanted)
        for name, source in {**tools, "usr/local/bin/pip": script}.items():
            archive.add(source, name)
        archive.add(Path(find_spec("pip").origin).parent, "opt/lib/pip")
        link, temporary = tarfile.TarInfo("usr/local/bin/python"), tarfile.TarInfo("tmp")
        link.type, link.linkname = tarfile.SYMTYPE, str(python)
        temporary.type, temporary.mode = tarfile.DIRTYPE, 0o1777
        archive.addfile(link)
        archive.addfile(temporary)
