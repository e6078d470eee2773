"""A host that boots a real systemd, with Gossamer installed as in the guide to deployment.

It has namespaces and a cgroup of its own, and an overlay of the root file system. The kernel's
settings are read-only there, and it loads only the units that a test gives it, and the journal.
"""

import os
import shutil
import signal
import subprocess
import sys
import sysconfig
from contextlib import contextmanager, suppress
from pathlib import Path

from samples.deployed import DEPLOY

from real.processes import eventually

SYSTEMD = Path("/lib/systemd/systemd")
# In seconds; a busy machine starts Python slowly.
LIMIT = 120

# The mount is in a cgroup namespace, since otherwise it would reset the hierarchy's options.
_IN_A_CGROUP = """
mount -t cgroup2 none "$1/cgroup"
group=$1/cgroup/gossamer-systemd-$$
mkdir "$group"
trap 'find "$group" -depth -type d -exec rmdir {} +' EXIT
sh -ec 'echo $$ > "$0/cgroup.procs"; echo $$ > "$1/unshare.pid"
    exec unshare --cgroup --ipc --mount --net --pid --uts --kill-child sh -e "$1/boot" "$1"
' "$group" "$1"
"""
# The unit hides /home and /root, where the checkout and its Python may be.
_BOOT = """
cd "$1"
mount -t tmpfs tmpfs layers
cp -a files layers/upper
mkdir layers/work
mount -t overlay -o lowerdir=/,upperdir=layers/upper,workdir=layers/work overlay root
cd root
share() {{ mkdir -p "opt/gossamer/$2"; mount --bind -o ro "$1" "opt/gossamer/$2"; }}
share "{checkout}" checkout
share "{packages}" packages
share "{python}" python
for place in dev run tmp; do mount -t tmpfs -o mode=755 tmpfs $place; done
chmod 1777 tmp
for device in null zero full random urandom tty; do cp -a /dev/$device dev/; done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 none sys/fs/cgroup
pivot_root . mnt
umount --lazy /mnt
getent passwd gossamer || useradd --system --no-create-home --shell /usr/sbin/nologin gossamer
exec setpriv --bounding-set=-sys_time,-sys_module,-sys_boot,-syslog,-audit_control env -i \\
    container=other SYSTEMD_UNIT_PATH=/etc/units:/run/systemd/transient SYSTEMD_GENERATOR_PATH= \\
    {systemd} --unit=multi-user.target
"""
_COMMAND = """#!/bin/sh
export PYTHONPATH=/opt/gossamer/checkout/src:/opt/gossamer/packages
export LD_LIBRARY_PATH=/opt/gossamer/python/lib
exec /opt/gossamer/python/{python} -c 'from gossamer.cli import main; main()' "$@"
"""
_TARGETS = ("sysinit", "basic", "network", "network-online", "shutdown")
_JOURNAL = ("systemd-journald.service", "systemd-journald.socket")


class SystemdHost:
    """Write its files, and then boot it."""

    def __init__(self, directory):
        self._directory, self._pid = directory, None
        for name in ("cgroup", "layers", "root"):
            (directory / name).mkdir()
        python = Path(sys.executable).resolve().relative_to(Path(sys.base_prefix).resolve())
        self.write("/opt/gossamer/bin/gossamer", _COMMAND.format(python=python))
        self.write("/etc/hostname", "localhost\n")
        for target in _TARGETS:
            self.write(f"/etc/units/{target}.target", "[Unit]\n")
        for name in _JOURNAL:
            self.write(f"/etc/units/{name}", (SYSTEMD.with_name("system") / name).read_text())
        self.write("/etc/systemd/journald.conf", "[Journal]\nStorage=volatile\nReadKMsg=no\n")

    def write(self, path, text):
        """Write a file that all users can read and run."""
        root = self._directory / "files" if self._pid is None else Path(f"/proc/{self._pid}/root")
        file = root / path.removeprefix("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(0o755 if text.startswith("#!") else 0o644)

    def copy_to(self, other, directory):
        """Give a host that has not booted yet a directory of this running one."""
        source = f"/proc/{self._pid}/root{directory}"
        shutil.copytree(source, other._directory / "files" / directory.removeprefix("/"))

    def install(self, name="gossamer", settings=""):
        """Add a copy of the shipped unit, with its settings."""
        self.write(f"/etc/units/{name}.service", (DEPLOY / "gossamer.service").read_text())
        self.write(f"/etc/gossamer/{name}.toml", settings)

    @contextmanager
    def booted(self, *units):
        """Boot with these units enabled, and power off at the end of the block."""
        wanted = " ".join((*_JOURNAL, "network.target", *units))
        self.write("/etc/units/multi-user.target", f"[Unit]\nWants={wanted}\nAllowIsolate=yes\n")
        places = {"packages": sysconfig.get_path("purelib"), "python": sys.base_prefix}
        boot = _BOOT.format(checkout=DEPLOY.parent, systemd=SYSTEMD, **places)
        (self._directory / "boot").write_text(boot)
        command = ["unshare", "--cgroup", "--mount", "sh", "-ec", _IN_A_CGROUP]
        with subprocess.Popen([*command, "sh", self._directory], stdin=subprocess.DEVNULL) as outer:
            try:
                eventually(lambda: self._has_booted(outer), LIMIT, pause=0.2)
                yield self
            finally:
                if self._pid is not None:
                    with suppress(ProcessLookupError):
                        os.kill(self._pid, signal.SIGKILL)

    def _has_booted(self, outer):
        assert outer.poll() is None, "systemd has exited"
        with suppress(OSError, ValueError):
            parent = int((self._directory / "unshare.pid").read_text())
            self._pid = int(Path(f"/proc/{parent}/task/{parent}/children").read_text())
            # Until then, commands would see the real host's files.
            if Path(f"/proc/{self._pid}/comm").read_text() == "systemd\n":
                state = self.run("systemctl is-system-running", check=False).strip()
                return state in ("running", "degraded")
        return False

    def run(self, script, *, check=True):
        """Run a shell command as root, and return its output."""
        enter = ["nsenter", f"--target={self._pid}", "--all", "sh", "-c", script]
        path = {"PATH": "/opt/gossamer/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
        done = subprocess.run(
            enter, env=path, capture_output=True, text=True, timeout=LIMIT, check=False
        )
        assert not (check and done.returncode), (
            f"{script}: {done.stdout}{done.stderr}{self.run('journalctl -n 40', check=False)}"
        )
        return done.stdout
