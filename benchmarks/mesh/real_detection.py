"""How soon all of 64 real peers know of a killed process, and avoid a silent host.

The peers run on loopback with default settings. Each owns the only instance of one service, and a
watch at each peer reports the changes. The victim of a trial is restarted before the next one.

- killed process: SIGKILL, until its instance is gone or unverified at all other peers;
- silent host: SIGSTOP, until it is at least `suspect` at all of them.

On a few cores, a restart can starve some peers. An `overloaded` peer marks nothing `suspect`,
so the next trial waits until they have recovered. The last line counts these waits.
"""

import json
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

from real.processes import Peers, RunningPeer, eventually, peers_in

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm
from benchmarks.support.report import say
from gossamer.peers.inputs.ranking import (
    ABSENT,
    HEALTHY,
    SUSPECT,
    UNVERIFIED,
    JsonInstance,
    tier_of,
)

# The signal, the tier at which a peer has noticed it, and the aim in seconds.
FAULTS = {
    "killed process": (signal.SIGKILL, UNVERIFIED, 1.5),
    "silent host": (signal.SIGSTOP, SUSPECT, 3.0),
}
_TIMEOUT = 60.0


class WatchedPeer:
    """A peer, and the tier of each service's instance there."""

    def __init__(self, peer: RunningPeer) -> None:
        self.peer = peer
        self.tiers: dict[str, int] = {}
        eventually(lambda: peer.ask("GET", "/health/ready")[0] == 200, _TIMEOUT)
        peer.register(peer.name, "only", ttl=3600)
        threading.Thread(target=self._watch, daemon=True).start()

    def _watch(self) -> None:
        with closing(HTTPConnection(self.peer.http)) as stream, suppress(OSError, HTTPException):
            stream.request("GET", "/v1/watch")
            for line in stream.getresponse():
                if line.startswith(b"data:"):
                    lookup = json.loads(line.removeprefix(b"data:"))
                    tiers = map(tier_of, map(JsonInstance, lookup["instances"]))
                    self.tiers[lookup["service"]] = min(tiers, default=ABSENT)


class Mesh:
    """The peers, of which the seed never fails."""

    def __init__(self, starter: Peers, size: int) -> None:
        self._starter, self._seed = starter, WatchedPeer(starter.start("seed"))
        with ThreadPoolExecutor(2) as pool:
            self._others = list(pool.map(self._start, (f"p{number}" for number in range(1, size))))
        random.shuffle(self._others)
        self.overloads = 0

    def _start(self, name: str, bind: str = "") -> WatchedPeer:
        return WatchedPeer(self._starter.start(name, "--join", self._seed.peer.gossip, bind=bind))

    def _is_overloaded(self) -> bool:
        infos = (watched.peer.info() for watched in (self._seed, *self._others))
        return any(reason["code"] == "overloaded" for info in infos for reason in info["reasons"])

    def trial(self, fault: signal.Signals, tier: int) -> float:
        """Fail the oldest peer; return the seconds until its instance has this tier everywhere."""
        victim = self._others.pop(0).peer

        def tiers() -> set[int | None]:
            return {watched.tiers.get(victim.name) for watched in (self._seed, *self._others)}

        time.sleep(1)  # the load of the last restart
        if self._is_overloaded():
            self.overloads += 1
            eventually(lambda: not self._is_overloaded(), 2 * _TIMEOUT, pause=3, what="recovery")
        time.sleep(random.random())  # a random moment of the probe period
        eventually(lambda: tiers() == {HEALTHY}, _TIMEOUT, what=f"{victim.name} to be healthy")
        victim.signal(fault)
        seconds = eventually(
            lambda: min(tiers()) >= tier, _TIMEOUT, pause=0.01, what=f"{victim.name} to fail"
        )
        victim.process.kill()
        victim.wait()
        self._others.append(self._start(victim.name, victim.gossip))
        return seconds


def main() -> None:
    """Print the times of each fault."""
    parser = argument_parser(__doc__)
    parser.add_argument("--peers", type=int, default=64)
    parser.add_argument("--trials", type=int, default=20)
    options = parser.parse_args()
    clean_up_at_sigterm()
    with TemporaryDirectory() as directory, peers_in(Path(directory)) as starter:
        mesh = Mesh(starter, options.peers)
        time.sleep(5)
        for label, (fault, tier, aim) in FAULTS.items():
            times = [mesh.trial(fault, tier) for _ in range(options.trials)]
            say(
                f"{label}: median {median(times):.2f} s, worst {max(times):.2f} s;"
                f" {sum(seconds <= aim for seconds in times)} of {len(times)} within {aim:g} s"
            )
        say(f"{mesh.overloads} trials waited for overloaded peers")


if __name__ == "__main__":
    main()
