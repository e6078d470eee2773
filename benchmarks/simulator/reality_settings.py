"""Compare a settings file with the defaults, at eight real peers on a bad network.

    python -m benchmarks reality_settings tuned/best.toml      # about 15 minutes, as root

The network is that of the guide "Choose settings for your network": each packet takes 140 to
160 ms, and 3 % are lost. In each trial, one peer is stopped nine times for 3 s, and then another
host falls silent. The deaths and their times are from the peers' histories.
The exit code is 1 if the file is no faster, or if a running peer was declared dead with it.
"""

import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import NamedTuple

from real.lab import LabPeer, NetworkLab, open_network_lab
from real.namespaces import unavailable
from real.processes import everywhere
from real.relay import Shape

from benchmarks.support.options import argument_parser
from benchmarks.support.processes import clean_up_at_sigterm
from benchmarks.support.report import log, say
from gossamer import HistoryEvent

PEERS = 8
LINK = Shape(delay=0.14, jitter=0.02, loss=0.03)
PAUSES, PAUSE, PAUSE_EVERY = 9, 3.0, 12.3
PATIENCE = 120.0


class Trial(NamedTuple):
    """The seconds until all peers knew of the silent host, and the deaths of running peers."""

    detection: float
    false_deaths: int


def start_mesh(lab: NetworkLab, flags: Sequence[str]) -> list[LabPeer]:
    """Start the peers on a good network, and then degrade it."""
    hosts = [lab.host(relay=True) for _ in range(PEERS)]
    peers = [host.peer(host.name, "--join", hosts[0].seed, *flags) for host in hosts]
    everywhere(peers, lambda peer: len(peer.members("alive")) == PEERS, PATIENCE)
    for host in hosts:
        assert host.relay is not None
        host.relay.shape(outbound=LINK)
    return peers


def deaths_at(peer: LabPeer) -> list[HistoryEvent]:
    """Return the deaths in a peer's history."""
    _, page = peer.ask("GET", "/v1/events?kind=member&last=1000")
    return [HistoryEvent.from_json(event) for event in page["events"] if event["change"] == "died"]


def run_trial(flags: Sequence[str]) -> Trial:
    """Pause one peer of a new mesh several times, and then silence another."""
    with TemporaryDirectory() as directory, open_network_lab(Path(directory)) as lab:
        *others, victim = start_mesh(lab, flags)
        for _ in range(PAUSES):
            others[3].signal(signal.SIGSTOP)
            time.sleep(PAUSE)
            others[3].signal(signal.SIGCONT)
            time.sleep(PAUSE_EVERY - PAUSE)
        deaths = deaths_at(victim)
        assert victim.host.relay is not None
        victim.host.relay.shape(outbound=Shape(loss=1), inbound=Shape(loss=1))
        silenced_at = time.time()
        everywhere(others, lambda peer: victim.name in peer.members("dead"), PATIENCE)
        deaths += [death for peer in others for death in deaths_at(peer)]
    delays = [
        death.at - silenced_at
        for death in deaths
        if death.member == victim.name and death.at > silenced_at
    ]
    return Trial(max(delays), len(deaths) - len(delays))


def main(settings: Path, count: int) -> None:
    """Print a table, and fail if the file is not better."""
    if why := unavailable():
        sys.exit(f"nothing was measured: {why}")
    clean_up_at_sigterm()
    variants = {"defaults": (), "file": ("--config", str(settings.resolve()))}
    trials: dict[str, list[Trial]] = {name: [] for name in variants}
    for _ in range(count):
        for name, flags in variants.items():
            trials[name].append(run_trial(flags))
            log(f"{name}: {trials[name][-1]}")
    times = {name: fmean(trial.detection for trial in trials[name]) for name in variants}
    deaths = {name: sum(trial.false_deaths for trial in trials[name]) for name in variants}
    say("| settings | mean detection | deaths of running peers |\n|---|---|---|")
    for name in variants:
        say(f"| {name} | {times[name]:.2f} s | {deaths[name]} |")
    if deaths["file"] or times["file"] >= times["defaults"]:
        sys.exit("the file is not better than the defaults")


if __name__ == "__main__":
    parser = argument_parser(__doc__)
    parser.add_argument("settings", type=Path, help="the file that a sweep has chosen")
    parser.add_argument("--trials", type=int, default=3, help="meshes for each of the two")
    options = parser.parse_args()
    main(options.settings, options.trials)
