"""Other programs to compare with, and how to get them.

`etcd` comes from the machine, or else from conda-forge through `micromamba`.
The machine's Go 1.27 builds memberlist and Serf.
kinship and Zenoh come from PyPI.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from benchmarks.support.checkouts import BUILT

_SERF = "github.com/hashicorp/serf/cmd/serf@v0.11.0"


def etcd() -> str | None:
    """Return the path of etcd, if it can be had."""
    if found := shutil.which("etcd"):
        return found
    place = BUILT / "conda" / "etcd"
    installed = place / "bin" / "etcd"
    micromamba = shutil.which("micromamba")
    if not installed.exists() and micromamba is not None:
        sys.stderr.write("Installing etcd from conda-forge ...\n")
        command = [micromamba, "create", "--yes", "--quiet", "--prefix", str(place)]
        command += ["--override-channels", "--channel", "conda-forge", "etcd"]
        subprocess.run(command, stdout=subprocess.DEVNULL, check=False)
    return str(installed) if installed.exists() else None


def from_pypi(package: str, version: str) -> Path | None:
    """Return a directory from which a package can be imported, if it can be installed."""
    target = BUILT / f"{package}-{version}"
    if not target.exists():
        sys.stderr.write(f"Installing {package} from PyPI ...\n")
        command = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        command += ["--target", str(target), f"{package}=={version}"]
        subprocess.run(command, check=False)
    return target if target.exists() else None


def memberlist() -> str | None:
    """Return the path of a program that measures memberlist, if it can be built."""
    built = BUILT / "memberlist"
    return _build(built, "build", "-buildvcs=false", "-o", str(built))


def serf() -> str | None:
    """Return the path of Serf, if it can be built."""
    return _build(BUILT / "serf", "install", _SERF)


def _build(built: Path, *arguments: str) -> str | None:
    """Run a command of `go` that leaves the program `built`, and return its path."""
    go = shutil.which("go")
    if go is None:
        return None
    if not built.exists():
        sys.stderr.write(f"Building {built.name}; this takes some minutes ...\n")
    environment = {**os.environ, "GOBIN": str(built.parent), "CGO_ENABLED": "0"}
    done = subprocess.run(
        [go, *arguments], cwd=Path(__file__).with_name("memberlist"), env=environment, check=False
    )
    return None if done.returncode else str(built)
