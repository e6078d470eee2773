"""Programs that some tests need; without them, pytest skips these tests."""

import os
import shutil
from collections.abc import Collection
from typing import Final

import pytest

# For the tests that show least for their time.
outside_ci = pytest.mark.outside_ci
only_all = pytest.mark.skipif("GOSSAMER_INTEROP" not in os.environ, reason="for `make interop-all`")

# The Debian package of each program, where it has another name.
_PACKAGES: Final = {
    "busybox": "busybox-static",
    "cc": "gcc",
    "dockerd": "docker.io",
    "ip": "iproute2",
    "lua5.1": "lua5.1 lua-socket lua-cjson",
    "nft": "nftables",
    "promtool": "prometheus",
    "setpriv": "util-linux",
    "setsid": "util-linux",
    "systemd-analyze": "systemd",
    "unshare": "util-linux",
}
# Debian's packages of these are too old.
_RELEASES: Final = {"node": "Node.js 26"}


def missing(*programs: str) -> str | None:
    """Return a sentence with the missing programs and how to install them, or None."""
    absent = [program for program in programs if shutil.which(program) is None]
    if not absent:
        return None
    names = " and ".join(_RELEASES.get(program, program) for program in absent)
    packages = " ".join(_PACKAGES.get(name, name) for name in absent if name not in _RELEASES)
    return f"needs {names}" + (f" (on Debian: apt-get install {packages})" if packages else "")


def needs(*programs: str) -> pytest.MarkDecorator:
    """Return the mark for tests that run these programs."""
    reason = missing(*programs)
    return pytest.mark.skipif(reason is not None, reason=str(reason))


def sampled(values: Collection[object], *, in_ci: Collection[object]) -> list[object]:
    """Return the values of one parameter; all but those of `in_ci` are marked `outside_ci`."""
    assert all(value in values for value in in_ci), f"{in_ci} has an unknown value"
    return [pytest.param(value, marks=() if value in in_ci else outside_ci) for value in values]
