"""The longest turn of the event loop in a large mesh: in joins, losses and restarts.

    python -m benchmarks turns                             5,000 owners with 40 instances each
    python -m benchmarks turns --members 5 --instances 100000 --disk    five large owners
    python -m benchmarks turns --key --instances 16000     one real owner, with a key file
    python -m benchmarks turns --checkout DIR              the peers of another checkout

The other members are light ones (light_members.py); the peer's program uses three services.
A turn is measured in CPU time of the thread, which a busy machine hardly changes.
`collector` is the longest pass of Python's garbage collector; it is a part of its turn.
It exits with 1 if a turn takes over 50 ms. It needs Linux.
"""

import argparse
import gc
import json
import logging
import os
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory
from types import FrameType
from typing import Any

import trio

from benchmarks.support.checkouts import ROOT, Side
from benchmarks.support.options import argument_parser
from benchmarks.support.processes import PROGRAM, cpu, memory

LIMIT = 0.05
PATIENCE = 300.0
SAMPLE_EVERY = 0.004
ZONES = 5


class Turns(trio.abc.Instrument):
    """Notes the longest turn, the functions that ran in it, and the collector's longest pass."""

    def __init__(self) -> None:
        self._began = self._collecting = time.thread_time()
        self._samples = Counter[str]()
        self._worst: dict[str, Any] = {}
        self.take()
        gc.callbacks.append(self._collect)

    def take(self) -> dict[str, Any]:
        """Return the figures since the last call."""
        worst, self._worst = self._worst, {"turn": 0.0, "over": 0, "collector": 0.0, "where": []}
        return worst

    def after_io_wait(self, timeout: float) -> None:
        self._began, self._samples = time.thread_time(), Counter()

    def before_io_wait(self, timeout: float) -> None:
        seconds = time.thread_time() - self._began
        self._worst["over"] += seconds > LIMIT
        if seconds > self._worst["turn"]:
            self._worst |= {"turn": seconds, "where": self._samples.most_common(24)}

    def sample(self, _: int, frame: FrameType | None) -> None:
        """Count the functions of Gossamer on the stack."""
        found = {}
        while frame is not None:
            if "gossamer" in frame.f_code.co_filename:
                found[frame.f_code.co_qualname] = 1
            frame = frame.f_back
        self._samples.update(found)

    def _collect(self, phase: str, _: object) -> None:
        if phase == "stop":
            seconds = time.thread_time() - self._collecting
            self._worst["collector"] = max(self._worst["collector"], seconds)
        self._collecting = time.thread_time()


async def be_peer(settings: dict[str, Any]) -> None:
    """Run a peer, and answer each line of stdin with its state."""
    from gossamer import PeerConfig, open_peer
    from gossamer.peers import collect_rarely

    logging.disable()
    owns, is_embedded, is_sampled = map(settings.pop, ("owns", "embedded", "where"))
    turns = Turns()
    if is_sampled:
        signal.signal(signal.SIGPROF, turns.sample)
        signal.setitimer(signal.ITIMER_PROF, SAMPLE_EVERY, SAMPLE_EVERY)
    # A first peer loads the modules, which a program can do before its loop runs.
    with TemporaryDirectory() as folder:
        first = {"data_dir": folder, "join": [], "name": "first"}
        async with open_peer(PeerConfig(bind="127.0.0.1:0", **settings | first)):
            pass
    if not is_embedded:
        collect_rarely()
    trio.lowlevel.add_instrument(turns)
    turns.after_io_wait(0)
    turns.take()
    config = PeerConfig(bind="127.0.0.1:0", registry={"instances": 20_000}, **settings)
    async with open_peer(config) as peer, trio.lowlevel.FdStream(0) as orders:
        for number in range(owns):
            peer.register(f"service-{number % 200}", id=f"i{number}", address="10.0.0.1", port=80)
            await trio.lowlevel.checkpoint()
        async for order in orders:
            shown = [len(peer.lookup(f"service-{number}")) for number in range(3)]
            state = {"address": "{}:{}".format(*peer.address), "shown": shown[0]}
            say(json.dumps(state | (turns.take() if b"take" in order else {})))
    signal.setitimer(signal.ITIMER_PROF, 0)
    say(json.dumps(turns.take()))


def say(line: str) -> None:
    """Print a line at once."""
    os.write(1, line.encode() + b"\n")


class RealPeer:
    """A process with a peer that measures its turns."""

    def __init__(self, given: argparse.Namespace, owns: int = 0, **settings: object) -> None:
        settings |= {"owns": owns, "embedded": given.embedded, "where": given.where}
        self.process = subprocess.Popen(
            [sys.executable, __file__, "--peer", json.dumps(settings)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
            env=Side("measured", given.checkout).environment,
        )
        self.address = self.ask()["address"]

    def ask(self, order: bytes = b"state") -> dict[str, Any]:
        """Return the peer's answer."""
        self.process.stdin.write(order + b"\n")
        return json.loads(self.process.stdout.readline())

    def stop(self) -> dict[str, Any]:
        """End the peer in order; return its last figures."""
        return json.loads(self.process.communicate()[0])

    def close(self) -> None:
        """End the process."""
        self.process.kill()
        self.process.wait()


class Run:
    """The steps of one run."""

    def __init__(self, given: argparse.Namespace, stack: ExitStack) -> None:
        self.given, self.stack, self.longest = given, stack, 0.0
        self.folder = Path(stack.enter_context(TemporaryDirectory()))
        self.meanwhile: Callable[[], object] = lambda: None
        say(f"{'':36}{'longest turn':>14}{'over 50 ms':>12}{'collector':>12}{'memory':>10}")

    def start(self, name: str, **settings: Any) -> RealPeer:
        """Start a peer."""
        if self.given.disk:
            settings["data_dir"] = str(self.folder / name)
        peer = RealPeer(self.given, name=name, zone="zone-0", **settings)
        return self.stack.enter_context(closing(peer))

    def settle(self, title: str, peer: RealPeer, shown: int = 0) -> None:
        """Wait until the peer shows the first service and has become quiet; print its figures."""
        deadline, pid = time.monotonic() + PATIENCE, peer.process.pid
        while time.monotonic() < deadline:
            used = cpu(pid)
            for _ in range(10):
                self.meanwhile()
                time.sleep(0.1)
            if cpu(pid) - used < 0.05 and peer.ask()["shown"] >= shown:
                self.note(title, peer.ask(b"take"), f"{memory(pid).resident:6.0f} MiB")
                return
        sys.exit(f"{title}: not finished after {PATIENCE:.0f} s")

    def note(self, title: str, found: dict[str, Any], resident: str = "") -> None:
        """Print the figures of a step."""
        self.longest = max(self.longest, turn := found["turn"])
        times = f"{turn * 1000:11.0f} ms{found['over']:12}{found['collector'] * 1000:9.0f} ms"
        say(f"{title:36}{times}{resident}")
        if found["where"] and turn > LIMIT / 2:
            say("    " + ", ".join(f"{name} {count}" for name, count in found["where"]))

    def with_key(self) -> None:
        """Let a newcomer join a real owner."""
        key, owns = self.folder / "key", min(self.given.instances, 16_000)
        create = [sys.executable, "-c", PROGRAM, "keygen", str(key)]
        subprocess.run(create, check=True, capture_output=True)
        owner = self.start("owner", key_file=str(key), owns=owns)
        self.settle("the owner registers", owner)
        newcomer = self.start("newcomer", key_file=str(key), join=[owner.address])
        self.settle("a join", newcomer, owns // 200)
        self.settle("the owner serves it", owner)

    def among_light_members(self) -> None:
        """Let two peers join, a zone die at once and return, and a peer restart."""
        from benchmarks.support.light_members import LARGE, LightMesh, name_of, refutation
        from gossamer.gossip.state import Status, update_about

        members, instances = self.given.members, self.given.instances
        zones = ZONES if members >= 3 * ZONES else 1  # each of three processes needs a whole zone
        mesh = self.stack.enter_context(closing(LightMesh(members, instances, zones)))
        self.meanwhile, shown = mesh.flush, min(LARGE, members, instances)
        seeds = ["{}:{}".format(*mesh.addresses[0])]
        peer = self.start("real-0", join=seeds)
        self.settle("a join", peer, shown)
        second = self.start("real-1", join=[peer.address])
        self.settle("a join through that peer", second, shown)
        self.settle("the peer serves it", peer)
        second.stop()

        zone = range(ZONES - 1, members, ZONES)
        rows = [mesh.view.table.rows[name_of(number)] for number in zone]
        mesh.silence(zone)
        for title, status in (("is suspected", Status.SUSPECT), ("dies", Status.DEAD)):
            updates = [update_about(row, name_of(0)) for row in rows]
            for update in updates:
                update.status = status
            mesh.spread([update.encode() for update in updates])
            self.settle(f"a zone {title} at once", peer)
        mesh.silence(())
        mesh.spread([refutation(row) for row in rows])
        self.settle("it returns at once", peer, shown)

        self.note("the peer ends", peer.stop())
        if self.given.disk:
            self.settle("a restart from disk", self.start("real-0", join=seeds), shown)


def main() -> int:
    """Measure, and return the exit code."""
    parser = argument_parser(__doc__)
    option = parser.add_argument
    option("--members", type=int, default=5000)
    option("--instances", type=int, default=200_000)
    option("--disk", action="store_true", help="give the peers data directories, and restart one")
    option("--key", action="store_true", help="join a real owner, since light members have no key")
    option("--embedded", action="store_true", help="leave the collector as Python sets it")
    option("--where", action="store_true", help="name the functions in the longest turns")
    option("--checkout", type=Path, default=ROOT, help="measure this one")
    option("--peer", type=json.loads, help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.peer:
        trio.run(be_peer, given.peer)
        return 0
    with ExitStack() as stack:
        run = Run(given, stack)
        (run.with_key if given.key else run.among_light_members)()
    return run.longest > LIMIT


if __name__ == "__main__":
    sys.exit(main())
