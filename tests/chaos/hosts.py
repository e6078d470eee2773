"""Six hosts on one switch: each is a network namespace with a small disk and one peer.

The switch is a namespace too, and the clients run in it. So nothing touches the machine's own
network, and cuts between hosts never keep a client from a peer.
Each life of a peer has HTTP ports of its own, so a client knows which life has answered.
"""

import ctypes
import errno
import os
import shutil
import signal
import subprocess
import time
from array import array
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from .history import History, Life

_CLONE_NEWNET = 0x40000000
_NET = "10.45.0"


class CannotRun(Exception):
    """This machine does not allow a run; that says nothing about the peers."""


@dataclass(frozen=True)
class Peer:
    """Where clients reach one life of a peer."""

    life: Life
    address: str
    http: int
    consul: int


def require_tools() -> None:
    """Raise `CannotRun` without root or the programs that make hosts."""
    lacking = [each for each in ("ip", "nft", "mount", "umount") if shutil.which(each) is None]
    if os.geteuid() != 0:
        raise CannotRun("network namespaces need root")
    if lacking:
        raise CannotRun(f"install {' and '.join(lacking)} (on Debian: iproute2, nftables, mount)")


def _run(*words: str, text: str = "") -> None:
    # In a session of its own, so that Ctrl-C does not end a command that cleans up.
    done = subprocess.run(
        words, input=text, text=True, capture_output=True, check=False, start_new_session=True
    )
    if done.returncode:
        raise CannotRun(f"`{' '.join(words)}` failed: {' '.join(done.stderr.split())}")


def _undo(*words: str) -> None:
    with suppress(CannotRun):  # the run was interrupted before it had made this
        _run(*words)


class Host:
    """A namespace with a disk, and the peer that runs there."""

    peer: Peer
    """The latest life."""

    def __init__(self, site: Site, number: int) -> None:
        self._site = site
        self._letter = self.name = "abcdefg"[number]
        self._lives = self._disks = 0
        self._process: subprocess.Popen[bytes] | None = None
        self._is_empty = True
        self.namespace = f"{site.name}-{self.name}"
        self.address = f"{_NET}.{number + 1}"
        self.zone = f"z{number // 2 + 1}"
        self.mount = site.directory / self.name
        self.is_paused = False
        self.weight = 1
        """How likely clients choose this host."""
        self._clocks = site.directory / f"{self.name}.clocks"
        self._clocks.write_bytes(array("d", [0, 0]))

    @property
    def disk(self) -> str:
        """The name of the present disk."""
        return f"{self._letter}/{self._disks}"

    @property
    def is_up(self) -> bool:
        """Whether the peer was started, and not ended since."""
        return self._process is not None

    @property
    def exit_code(self) -> int | None:
        """The exit code of a peer that has ended by itself."""
        return None if self._process is None else self._process.poll()

    def start(self, seeds: Sequence[Host] = ()) -> None:
        """Start a peer with the data that the disk has; by default all hosts are its seeds."""
        site, history = self._site, self._site.history
        self._lives += 1
        life = Life(f"{self.name}.{self._lives}", self.disk, history.now(), not self._is_empty)
        history.lives.append(life)
        self.peer = Peer(life, self.address, 10_000 + self._lives, 20_000 + self._lives)
        others = [host for host in site.hosts if host is not self]
        words = ["ip", "netns", "exec", self.namespace, *site.command, "run"]
        words += ["--name", self.name, "--zone", self.zone, "--bind", f"{self.address}:7940"]
        words += ["--http", f"{self.address}:{self.peer.http}"]
        words += ["--consul", f"{self.address}:{self.peer.consul}"]
        words += ["--data-dir", str(self.mount / "data")]
        words += [f"--join={each.address}:7940" for each in seeds or others]
        with (site.logs / f"{life.name}.log").open("wb") as log:
            self._process = subprocess.Popen(
                words,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={**site.environment, "CHAOS_CLOCKS": str(self._clocks)},
                start_new_session=True,
            )
        self._is_empty = False

    def send(self, number: signal.Signals) -> None:
        """Send a signal to the peer, and to the program that has started it, if any."""
        self.is_paused = number == signal.SIGSTOP
        if self._process is not None and self._process.poll() is None:
            os.killpg(self._process.pid, number)

    def kill(self) -> None:
        """End the peer with `kill -9`."""
        self.send(signal.SIGKILL)
        self.wait()

    def wait(self) -> None:
        """Wait for the end of a peer that got a signal; kill it after a minute."""
        if self._process is None:
            return
        try:
            code = self._process.wait(60)
        except subprocess.TimeoutExpired:
            self.kill()
            return
        self.peer.life.ended, self.peer.life.killed = self._site.history.now(), code != 0
        self._process = None

    def lose_disk(self, *, rename: bool = False) -> None:
        """Give a host that is down an empty disk, and perhaps another name."""
        self._site.history.lost_disks[self.disk] = self._site.history.now()
        shutil.rmtree(self.mount / "data", ignore_errors=True)
        self._disks += 1
        self._is_empty = True
        if rename:
            self.name = f"{self._letter}{self._disks}"

    def move_clocks(self, *, ahead: float = 0, slept: float = 0) -> None:
        """Add to the seconds of `clocks/sitecustomize.py`, while the peer is down or stopped."""
        before = array("d", self._clocks.read_bytes())
        with self._clocks.open("r+b") as file:  # in place, since the peer has mapped it
            file.write(array("d", [before[0] + ahead, before[1] + slept]))

    def fill_disk(self) -> None:
        """Take all free room of the disk."""
        with (self.mount / "filler").open("wb", buffering=0) as file:
            try:
                while True:
                    file.write(bytes(1 << 20))
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise

    def free_disk(self) -> None:
        """Give back what `fill_disk` took."""
        (self.mount / "filler").unlink()

    def drop(self, senders: Iterable[Host], protocol: str, percent: int) -> None:
        """Drop a share of the packets from some hosts, and no others; `protocol` may be empty."""
        match = f"meta l4proto {protocol}" if protocol else ""
        if percent < 100:
            match += f" numgen random mod 100 < {percent}"
        rules = "".join(f"ip saddr {each.address} {match} drop\n" for each in senders)
        chain = f"chain input {{\ntype filter hook input priority 0\n{rules}}}"
        script = f"flush ruleset\ntable ip chaos {{\n{chain}\n}}\n"
        _run("ip", "netns", "exec", self.namespace, "nft", "-f", "-", text=script)


class Site:
    """All hosts of a run."""

    def __init__(self, command: Sequence[str], directory: Path, history: History) -> None:
        self.command, self.directory, self.history = command, directory, history
        self.name = directory.name
        self.logs = directory / "logs"
        self.environment = {
            name: value for name, value in os.environ.items() if not name.startswith("GOSSAMER_")
        }
        self.environment["GOSSAMER_TRUST_NETWORK"] = "gossip,api"
        paths = [str(Path(__file__).with_name("clocks")), os.environ.get("PYTHONPATH")]
        self.environment["PYTHONPATH"] = os.pathsep.join(filter(None, paths))
        self.hosts = [Host(self, number) for number in range(6)]
        self.spare = Host(self, 6)
        """Runs a fresh peer now and then, and has no faults."""

    def sleep(self, seconds: float) -> None:
        """Let the peers and the clients work."""
        time.sleep(seconds)

    def build(self, cleanup: ExitStack) -> None:
        """Make the hosts, and move this thread and those that it starts into the switch."""
        self.logs.mkdir()
        hosts = [*self.hosts, self.spare]
        for namespace in (self.name, *(each.namespace for each in hosts)):
            cleanup.callback(_undo, "ip", "netns", "delete", namespace)
            _run("ip", "netns", "add", namespace)
        switch = f"link add switch up type bridge\naddress add {_NET}.254/24 dev switch\n"
        for each in hosts:
            switch += f"link add to-{each.name} up master switch type veth"
            switch += f" peer name eth0 netns {each.namespace}\n"
        _run("ip", "-netns", self.name, "-batch", "-", text=switch)
        for each in hosts:
            own = f"address add {each.address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n"
            _run("ip", "-netns", each.namespace, "-batch", "-", text=own)
            each.mount.mkdir()
            cleanup.callback(_undo, "umount", "--lazy", str(each.mount))
            _run("mount", "-t", "tmpfs", "-o", "size=24m", each.namespace, str(each.mount))
            cleanup.callback(each.kill)
        with Path("/run/netns", self.name).open() as handle:
            if ctypes.CDLL(None, use_errno=True).setns(handle.fileno(), _CLONE_NEWNET):
                raise CannotRun(f"setns failed: {os.strerror(ctypes.get_errno())}")
