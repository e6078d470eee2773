"""The faults. Each round brings one kind, lets the clients work, and repairs it.

The kinds come in a shuffled order, all of them before the first one returns.
A round records what the checker must excuse: lost messages, a full disk, an outage of all peers.
"""

import signal
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from random import Random

from .hosts import Host, Site
from .interfaces import send

KINDS = ["split", "partial", "loss", "pause", "sleep", "full"]
KINDS += ["kill", "wipe", "rolling", "outage", "replace", "reseed"]
"""The methods of `Faults` that make a round."""

SPLITS = ["two", "two", "zones", "all"]
PARTIAL = ["one way", "bridge", "protocol"]


def _names(hosts: Iterable[Host]) -> str:
    return ", ".join(sorted(each.name for each in hosts))


def wait_until_ready(hosts: Iterable[Host]) -> None:
    """Wait as an operator does; the wait for agreement reports a peer that never gets ready."""
    deadline = time.monotonic() + 90
    for host in hosts:
        while host.exit_code is None and time.monotonic() < deadline:
            if send(host.peer, "native", ("GET", "/health/ready", None)).status == 200:
                break
            time.sleep(0.2)


class Faults:
    """Brings the faults of one seed."""

    def __init__(
        self, site: Site, seed: int, wait_until_ready: Callable[[list[Host]], None]
    ) -> None:
        self._sleep, self._wait_until_ready = site.sleep, wait_until_ready
        self._hosts, self._history = site.hosts, site.history
        self._random = Random(seed)
        self._note = site.history.note
        self._has_renamed = False
        # Empty or missing if a host has all others as seeds.
        self._seeds: dict[Host, Sequence[Host]] = {}

    def rounds(self, kinds: list[str]) -> Iterator[str]:
        """Return the kinds of all rounds, without an end."""
        while True:
            yield from self._random.sample(kinds, len(kinds))

    def split(self) -> None:
        """Cut the network into sides, and perhaps into others later on."""
        self._cut(SPLITS)
        self._wait(6, 12)
        if self._random.random() < 0.3:
            self._cut(SPLITS + PARTIAL)
            self._wait(3, 5)
        self._heal()

    def partial(self) -> None:
        """Cut the network so that some packets still pass."""
        self._cut(PARTIAL)
        self._wait(5, 9)
        self._heal()

    def loss(self) -> None:
        """Lose a share of all packets."""
        share = self._random.choice([10, 30, 50])
        self._drop(f"{share} % of all packets are lost", lambda *_: True, percent=share)
        self._wait(5, 7)
        self._heal()

    def kill(self) -> None:
        """Kill peers, and start them with their disks."""
        self._crash(self._random.sample(self._hosts, self._random.randint(1, 3)), lose_disk=False)

    def wipe(self) -> None:
        """Kill a peer, and start it with an empty disk."""
        self._crash([self._random.choice(self._hosts)], lose_disk=True)

    def pause(self) -> None:
        """Stop peers with SIGSTOP, sometimes until the others declare them dead."""
        hosts = self._random.sample(self._hosts, self._random.randint(1, 2))
        self._history.rounds[-1].cut = True
        self._note(f"SIGSTOP for {_names(hosts)}")
        for each in hosts:
            each.send(signal.SIGSTOP)
        self._wait(3, 11)
        self._note(f"SIGCONT for {_names(hosts)}")
        for each in hosts:
            each.send(signal.SIGCONT)

    def sleep(self) -> None:
        """Let a host sleep, and wake without a network."""
        host, seconds = self._random.choice(self._hosts), self._random.uniform(5, 8)
        self._split([[host], [each for each in self._hosts if each is not host]])
        self._note(f"{host.name} falls asleep")
        host.send(signal.SIGSTOP)
        self._sleep(seconds)
        host.move_clocks(slept=seconds)
        self._note(f"{host.name} wakes")
        host.send(signal.SIGCONT)
        host.weight = 5  # its decisions must be the last ones
        self._wait(2, 3)
        host.weight = 1
        self._heal()

    def rolling(self) -> None:
        """Restart one peer after the other, as operations.md says."""
        for host in self._random.sample(self._hosts, len(self._hosts)):
            self._terminate([host])
            self._start([host])
            self._wait_until_ready([host])

    def full(self) -> None:
        """Fill a disk; perhaps the peer dies before there is room again."""
        host = self._random.choice(self._hosts)
        self._history.rounds[-1].full_disks.append(host.disk)
        self._note(f"the disk of {host.name} is full")
        host.fill_disk()
        self._wait(4, 6)
        if self._random.random() < 0.5:
            self._kill([host])
        self._note(f"the disk of {host.name} has room again")
        host.free_disk()
        if not host.is_up:
            self._start([host])

    def outage(self) -> None:
        """End all peers: by a loss of power, or for hours in which one disk breaks."""
        self._wait(2, 3)
        self._history.rounds[-1].outage = True
        # The keys of a peer that is gone for good may be on no disk for two minutes.
        if self._random.random() < 0.3 and not self._has_renamed:
            self._kill(self._hosts)
        else:
            # It goes last, or the others would take its keys over.
            unlucky = self._random.choice(self._hosts)
            self._terminate([each for each in self._hosts if each is not unlucky])
            self._terminate([unlucky])
            self._note("two hours pass")
            self._history.skips.append((self._history.now(), 7200))
            for each in self._hosts:
                each.move_clocks(ahead=7200)
            self._lose_disk(unlucky)
        self._start(self._random.sample(self._hosts, len(self._hosts)))

    def replace(self) -> None:
        """Let a zone vanish without a sign; peers with other names get its addresses."""
        zone = self._random.choice(self._hosts).zone
        hosts = [each for each in self._hosts if each.zone == zone]
        self._split([hosts, [each for each in self._hosts if each not in hosts]])
        self._kill(hosts)
        self._wait(7, 10)
        self._has_renamed = True
        for each in hosts:
            self._lose_disk(each, rename=True)
        self._heal()
        self._start(hosts)

    def reseed(self) -> None:
        """Restart seeds together without their disks; they usually know only each other."""
        hosts = self._random.sample(self._hosts, self._random.randint(2, 3))
        self._wait(1, 2)
        self._history.rounds[-1].cut = True  # they may found a mesh before the others find them
        self._kill(hosts)
        for host in hosts:
            self._lose_disk(host)
        # Without the cut, a probe of the others would usually arrive before they meet.
        others = [host for host in self._hosts if host not in hosts]
        self._split([hosts, others])
        # If they were nobody's seeds, these settings would ask for two meshes.
        are_seeds = any(seed in hosts for host in others for seed in self._seeds.get(host) or hosts)
        self._start(hosts, seeds=hosts if are_seeds else ())
        self._wait(3, 5)
        self._heal()

    def _crash(self, hosts: list[Host], *, lose_disk: bool) -> None:
        is_cut = self._random.random() < 0.3
        if is_cut:
            self._cut(SPLITS + PARTIAL)
        self._wait(2, 4)
        self._kill(hosts)
        if lose_disk:
            self._lose_disk(hosts[0])
        self._wait(0, 4)
        self._start(hosts)
        self._wait(2, 4)
        if is_cut:
            self._heal()

    def _cut(self, shapes: list[str]) -> None:
        hosts = self._random.sample(self._hosts, len(self._hosts))
        size = self._random.randint(1, 3)
        some, rest = hosts[:size], hosts[size:]
        match self._random.choice(shapes):
            case "two":
                self._split([some, rest])
            case "zones":
                self._split([self._hosts[first : first + 2] for first in (0, 2, 4)])
            case "all":
                self._split([[each] for each in hosts])
            case "one way":
                text = f"packets from {_names(some)} do not reach {_names(rest)}"
                self._drop(text, lambda sender, host: sender in some and host in rest)
            case "bridge":
                self._split([some, rest[1:]], f"; {rest[0].name} reaches both sides")
            case _:
                protocol = self._random.choice(["udp", "tcp"])
                self._drop(
                    f"no {protocol.upper()} passes between {_names(some)} and {_names(rest)}",
                    lambda sender, host: (sender in some) != (host in some),
                    protocol=protocol,
                )

    def _split(self, sides: list[list[Host]], remark: str = "") -> None:
        side = {host: number for number, each in enumerate(sides) for host in each}
        self._drop(
            f"the network is cut into {' | '.join(map(_names, sides))}{remark}",
            lambda sender, host: sender in side and host in side and side[sender] != side[host],
        )

    def _heal(self) -> None:
        self._drop("the network heals", lambda *_: False)

    def _drop(
        self,
        text: str,
        is_hit: Callable[[Host, Host], bool],
        protocol: str = "",
        percent: int = 100,
    ) -> None:
        self._history.rounds[-1].cut = True
        self._note(text)
        for host in self._hosts:
            senders = [other for other in self._hosts if other is not host and is_hit(other, host)]
            host.drop(senders, protocol, percent)

    def _kill(self, hosts: list[Host]) -> None:
        self._end(hosts, signal.SIGKILL)

    def _terminate(self, hosts: list[Host]) -> None:
        self._end(hosts, signal.SIGTERM)

    def _end(self, hosts: list[Host], number: signal.Signals) -> None:
        self._note(f"{number.name} for {_names(hosts)}")
        for each in hosts:
            each.send(number)
        for each in hosts:
            each.wait()

    def _lose_disk(self, host: Host, *, rename: bool = False) -> None:
        self._note(f"{host.name} {'is gone for good' if rename else 'loses its disk'}")
        host.lose_disk(rename=rename)

    def _start(self, hosts: list[Host], seeds: Sequence[Host] = ()) -> None:
        for each in hosts:
            each.start(seeds)
            self._seeds[each] = seeds
        self._note(f"start of {', '.join(each.peer.life.name for each in hosts)}")

    def _wait(self, least: float, most: float) -> None:
        self._sleep(self._random.uniform(least, most))
