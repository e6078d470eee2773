"""A mesh with registries in which anything can happen, and a model of the expected result.

`tests/mesh/test_machine.py` lets Hypothesis choose the actions, `random_actions.py` a seed, and
`exploring.py` tries them all.
Each action takes small numbers and selects its subjects from the present ones, so that every
sequence of actions is valid. An action that is impossible at the moment does nothing.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from gossamer.gossip import Address, Status
from gossamer.gossip.state import decode_member_update, unvouched
from gossamer.gossip.util import array, decode
from gossamer.peers import Instance, NotFound, Registration, Unavailable
from gossamer.peers.state.records import instance_record_key
from gossamer.peers.state.registry import Registry
from gossamer.simulations import (
    Corruption,
    Duplication,
    Guard,
    Lag,
    Loss,
    Mesh,
    ProcessState,
    Reordering,
    Rule,
    SimulatedPeer,
    host_address,
)
from gossamer.simulations.mesh.disks import Disks
from virtual.future import FAMILY, LATER, NextVersion
from virtual.invariants import (
    DatagramLimit,
    Monotony,
    Removal,
    check_nobody_dead,
    check_queues,
    check_removed,
    check_roots,
)
from virtual.promises import AGREE, ENDED, KEPT
from virtual.registries import Registries
from virtual.written_keys import WrittenKeys

SERVICE = "orders"
LEASE = 20.0
HOUR = 3600.0
# The longest recovery after all faults have ended: peers must find each other and synchronise. If
# most of a small mesh is gone, that is half a minute of isolation, some probes, and then the
# longest suspicion, of 24 s.
QUIET_WITHIN = 75.0

# Of two decisions that are further apart, the later one wins, whatever the clocks show.
CLOSE = 10.0

# Without forged packets these counters stay zero, because the seal detects all network damage.
_DAMAGE = (
    "refused_malformed",
    "refused_message",
    "refused_update",
    "refused_entry",
    "refused_member",
    "refused_other",
)

_DISTURBANCES: tuple[Callable[[float], Rule], ...] = (
    Loss,
    Duplication,
    lambda share: Reordering(share, 0.5),
    Lag,
    Corruption,
)


@dataclass
class Fact:
    """The model's record of an instance that a peer acknowledged."""

    owner: str
    life: object
    """The owner's process."""
    removed_by: list[object] = field(default_factory=list)
    """The processes that deregistered it. None stands for a process that may have missed the
    owner's latest change: then the later stamp decides."""
    statuses: list[tuple[str | None, object, float]] = field(default_factory=list)
    """Overrides (None for the end of one), the processes that made them, and when. The last one
    wins, if it came some time after the others."""
    reports: list[tuple[str, object, float]] = field(default_factory=list)
    """The same for the service's own status, from reports and from new registrations."""

    def succeed(self, before: object, after: object) -> None:
        """Note that a process continues the life of another one, whose disk it has."""
        self.life = after if self.life is before else self.life
        self.removed_by = [after if each is before else each for each in self.removed_by]
        self.statuses = [
            (status, after if by is before else by, when) for status, by, when in self.statuses
        ]

    @property
    def removed(self) -> bool:
        """Whether any process deregistered it, even one that could not send the update any more."""
        return bool(self.removed_by)


class ModelledWorld:
    """One mesh, the actions on it, and the expected result."""

    source = "process"
    """The source of registrations; a disk restores those of other programs than the peer's own."""
    settled_after = 15.0
    """Owners adopt remote operations first, and these end a little later."""

    def __init__(
        self,
        seed: int,
        count: int,
        *,
        keyed: bool = False,
        later: int = 0,
        disks: Disks | None = None,
    ) -> None:
        """Start `count` peers; each bit set in `later` makes one of them run the next version."""
        self.mesh = Mesh(seed, keep_history=False, trace=True)
        names = [f"p{number}" for number in range(count) if later >> number & 1]
        self.next = NextVersion(self.mesh, names, keyed=keyed)
        with self.next.speaking():
            self.peers = self.mesh.settle(count)
        self.registries = Registries(self.mesh, beneath=self.next.beneath, disks=disks)
        self.mesh.run_for(1.0)
        self.keys = WrittenKeys(self.mesh, self.registries)
        self.facts: dict[str, Fact] = {}
        self.leased: dict[str, None] = {}
        # Instances with a lease that were registered at peers of the next version.
        self._later: set[str] = set()
        self.removals: list[Removal] = []
        self.done: Counter[str] = Counter()
        self._numbers = 0
        # Owners with two processes that shared an epoch, and that may not have learned of it.
        self._twice: set[str] = set()
        self._monotony = Monotony()
        self._sizes = DatagramLimit()
        self._disturbances: list[Guard] = []
        self.namesakes: list[SimulatedPeer] = []
        """Further processes that use a peer's name."""
        self._contested: set[str] = set()
        self.mesh.fabric.add(self._sizes)

    # The registry

    def register(self, who: int) -> None:
        """A peer registers a new instance of its own."""
        if (peer := self._running(who)) is not None:
            self._numbers += 1
            name = f"{peer.name}-{self._numbers}"
            self.registries.register(peer, SERVICE, name, source=self.source)
            self.facts[name] = Fact(peer.name, peer.gossip)
            self.done["registrations"] += 1

    def change(self, who: int, which: int) -> None:
        """An owner registers one of its instances again, with other metadata."""
        name = self._pick(which, self._own(who))
        if name is not None and (peer := self._running(who)) is not None:
            self._numbers += 1
            metadata = {"number": str(self._numbers), "filling": "x" * (self._numbers * 97 % 900)}
            self.registries.act(
                peer,
                lambda registry, now: registry.register(
                    Registration(service=SERVICE, id=name, port=80, metadata=metadata), now
                ),
            )
            self.facts[name].reports.append(("UP", peer.gossip, self.mesh.now))
            self.done["changes"] += 1

    def deregister(self, who: int, which: int) -> None:
        """A peer deregisters an instance that it lists, its own or another peer's."""
        peer = self._running(who)
        name = None if peer is None else self._pick(which, self._decidable(peer))
        if peer is None or name is None:
            return
        self.registries.act(peer, lambda registry, now: registry.deregister(SERVICE, name, now))
        where = f"at {self.mesh.now:.3f} {peer.name}"
        assert name not in self._visible(peer), f"{ENDED}: {where} shows {name}"
        fact = self.facts.get(name)
        if fact is not None:
            fact.removed_by.append(peer.gossip if self._is_up_to_date(peer, fact) else None)
            # Another process with this name and a copy of its disk does not know the removal.
            is_alone = peer.name not in self._contested
            if fact.owner == peer.name and fact.life is peer.gossip and is_alone:
                head = peer.gossip.parts[peer.name].head
                self.removals.append(Removal(peer.name, head, name))
        self.leased.pop(name, None)
        self.note_removal(peer, name)
        self.done["deregistrations"] += 1

    def note_removal(self, peer: SimulatedPeer, name: str) -> None:
        """Note that a peer has acknowledged a deregistration."""

    def override(
        self, who: int, which: int, *, status: str = "OUT_OF_SERVICE", expires: float | None = None
    ) -> None:
        """A peer overrides the status of an instance; the override may expire early."""
        peer = self._running(who)
        name = None if peer is None else self._pick(which, self._decidable(peer))
        if peer is None or name is None:
            return
        if not self._finds(
            peer,
            name,
            lambda registry, now: registry.set_status(
                SERVICE, name, status, expires=expires, now=now
            ),
        ):
            return
        read = self.registries.statuses(peer, SERVICE).get(name, status)
        assert read == status, f"at {self.mesh.now:.3f} {peer.name} set {name} and reads {read}"
        self.note_decision(peer, "override", name, status if expires is None else None)
        self.done["overrides"] += 1

    def clear(self, who: int, which: int) -> None:
        """A peer clears the override of an instance."""
        peer = self._running(who)
        name = None if peer is None else self._pick(which, self._decidable(peer))
        if peer is None or name is None:
            return
        if not self._finds(
            peer, name, lambda registry, now: registry.clear_status(SERVICE, name, now=now)
        ):
            return
        self.note_decision(peer, "override", name, None)
        self.done["overrides"] += 1

    def report(
        self, who: int, which: int, *, status: str = "DOWN", output: str | None = None
    ) -> None:
        """A service reports its status to a peer that lists it; by default with a new output."""
        peer = self._running(who)
        name = None if peer is None else self._pick(which, self._visible(peer))
        if peer is None or name is None:
            return
        output = f"check {self.done['reports']}" if output is None else output
        told = self._finds(
            peer,
            name,
            lambda registry, now: registry.report(SERVICE, name, status, output=output, now=now),
        )
        if told is None:
            return
        assert (told.own_status, told.output) == (status, output), f"{peer.name} shows {told}"
        self.note_decision(peer, "status", name, status)
        self.done["reports"] += 1

    def note_decision(self, peer: SimulatedPeer, what: str, name: str, value: str | None) -> None:
        """Note that a peer has acknowledged the `override` or the own `status` of an instance."""
        if (fact := self.facts.get(name)) is None:
            return
        if what == "override":
            fact.statuses.append((value, peer.gossip, self.mesh.now))
        elif value is not None:
            fact.reports.append((value, peer.gossip, self.mesh.now))

    def _finds(
        self, peer: SimulatedPeer, name: str, action: Callable[[Registry, float], Instance]
    ) -> Instance | None:
        """Act on an instance; None if its lease has expired, which a slow peer notices late."""
        try:
            return self.registries.act(peer, action)
        except NotFound:
            assert name in self.leased, f"{peer.name} shows {name}, which is not there"
            return None

    def lease(self, who: int) -> None:
        """A peer registers an instance with a lease, which heartbeats renew."""
        if (peer := self._running(who)) is not None:
            self._numbers += 1
            name = f"leased-{self._numbers}"
            self.registries.act(
                peer,
                lambda registry, now: registry.register(
                    Registration(service=SERVICE, id=name, port=80, ttl=LEASE), now
                ),
            )
            self.leased[name] = None
            if peer.name in self.next.names:
                self._later.add(name)
            self.done["registrations"] += 1

    def tell(self, who: int) -> None:
        """A peer of the next version sends data that only its version understands."""
        peer = self._running(who)
        if peer is not None and peer.name in self.next.names:
            self._numbers += 1
            self.next.tell(peer, f"number {self._numbers}")
            peer.publish(f"{FAMILY}-{self._numbers % 3}", f"{self._numbers}".encode())
            self.done["new words"] += 1

    def heartbeat(self, who: int, which: int) -> None:
        """A peer receives the heartbeat of an instance with a lease, and may become its owner."""
        peer = self._running(who)
        name = self._pick(which, list(self.leased))
        if peer is None or name is None:
            return

        def renew(registry: Registry, now: float) -> None:
            with suppress(NotFound, Unavailable):
                registry.heartbeat(SERVICE, name, now)

        self.registries.act(peer, renew)
        self.done["heartbeats"] += 1

    # The network

    def cut(self, mask: int) -> None:
        """Partition the mesh into two sides."""
        sides = self._sides(mask)
        if all(sides):
            self.mesh.cut(*sides)
            self.done["cuts"] += 1

    def cut_one_way(self, mask: int) -> None:
        """Drop all packets from one side to the other."""
        sides = self._sides(mask)
        if all(sides):
            self.mesh.cut_one_way(*sides)
            self.done["one-way cuts"] += 1

    def disturb(self, kind: int, percent: int) -> None:
        """Lose, duplicate, reorder, delay or damage a share of all packets."""
        rule = _DISTURBANCES[kind % len(_DISTURBANCES)](percent % 50 / 100)
        self._disturbances.append(self.mesh.fabric.add(rule))
        self.done["disturbances"] += 1

    def heal(self) -> None:
        """End all partitions and disturbances."""
        self.mesh.heal()
        for guard in self._disturbances:
            guard.remove()
        self._disturbances.clear()
        self.done["healings"] += 1

    def write(self, who: int, which: int) -> None:
        """A peer writes or deletes a key."""
        if (peer := self._running(who)) is not None:
            self.keys.write(peer, which)
            self.done["writes of keys"] += 1

    # Processes and hosts

    def pause(self, who: int) -> None:
        """Stop a process, as SIGSTOP does."""
        if (peer := self._running(who)) is not None:
            peer.pause()
            self.done["pauses"] += 1

    def resume(self, who: int) -> None:
        """Continue a stopped process."""
        peer = self.peers[who % len(self.peers)]
        if peer.state is ProcessState.PAUSED:
            peer.resume()

    def slow(self, who: int, hundredths: int) -> None:
        """Make a process slow at each packet, and let it notice its delay."""
        if (peer := self._running(who)) is not None:
            peer.gossip.lagged(1.0, self.mesh.now)
            peer.drain()
            peer.slow_down((hundredths % 20 + 1) / 100)
            self.done["slow hosts"] += 1

    def speed_up(self, who: int) -> None:
        """End the slowness of a host."""
        self.peers[who % len(self.peers)].speed_up()

    def crash(self, who: int, *, host: bool) -> None:
        """Kill a process, or its host."""
        peer = self.peers[who % len(self.peers)]
        if peer.running:
            peer.crash(host=host)
            self.done["crashes"] += 1

    def leave(self, who: int) -> None:
        """Have a process leave the mesh in order."""
        if (peer := self._running(who)) is not None:
            peer.leave()
            self.mesh.run_for(0.5)
            self.done["departures"] += 1

    def start(self, who: int, *, keep_epoch: bool) -> None:
        """Restart a process, and kill it first if it still runs."""
        peer = self.peers[who % len(self.peers)]
        if peer.state is not ProcessState.RUNNING or peer.running:
            self._restart(peer, keep_epoch=keep_epoch)
            if keep_epoch:
                self._twice.add(peer.name)
            self.done["restarts"] += 1

    def namesake(self, who: int) -> SimulatedPeer:
        """Start another process with a peer's name on a new host, and end the one before it."""
        peer = self.peers[who % len(self.peers)]
        self._end_namesakes()
        number = self.done["namesakes"]
        twin = self.mesh.add(f"namesake {number}", start=False, address=host_address(1000 + number))
        twin.config = peer.config
        self.namesakes.append(twin)
        self._contested.add(peer.name)
        self.equip(twin, peer)
        twin.start(self.seeds(peer))
        self.done["namesakes"] += 1
        return twin

    def equip(self, twin: SimulatedPeer, peer: SimulatedPeer) -> None:
        """Prepare a new process with the name of another one."""

    def seeds(self, peer: SimulatedPeer) -> list[Address]:
        """Return all others as seeds: of only a few, none might run any more."""
        return [other.address for other in self.peers if other is not peer]

    def _end_namesakes(self) -> None:
        while self.namesakes:
            twin = self.namesakes.pop()
            if twin.running:
                twin.crash()

    def upgrade(self, who: int) -> None:
        """Restart a process in the other version, and kill it first if it still runs."""
        peer = self.peers[who % len(self.peers)]
        if peer.running:
            self.next.names ^= {peer.name}
            self._restart(peer, keep_epoch=False)
            self.done["upgrades"] += 1

    def skew(self, who: int, hours: int) -> None:
        """Set a host's clock up to an hour ahead or behind; most clocks stay right."""
        peer = self.peers[who % len(self.peers)]
        wrong = sum(other.skew != 0 for other in self.peers if other is not peer)
        peer.skew = (hours % 3 - 1) * HOUR if 2 * (wrong + 1) < len(self.peers) else 0.0
        self.done["clocks set"] += 1

    def move(self, who: int) -> None:
        """Move a host to an address that no host has used."""
        peer = self.peers[who % len(self.peers)]
        if peer.state is ProcessState.RUNNING:
            number = self.done["addresses changed"]
            peer.move((f"10.1.{number // 250}.{number % 250 + 1}", peer.address[1]))
            self.done["addresses changed"] += 1

    def wait(self, tenths: int) -> None:
        """Let up to ten seconds pass."""
        self.mesh.run_for((tenths % 100 + 1) / 10)

    def wait_long(self, minutes: int) -> None:
        """Let up to five minutes pass."""
        self.mesh.run_for((minutes % 5 + 1) * 60.0)

    # Checks

    def check(self) -> None:
        """Raise `AssertionError` unless every invariant holds."""
        now = self.mesh.now
        running = [peer for peer in self.peers if peer.running]
        self.note_keys()
        self._sizes.check(now)
        check_roots(running, now, self._twice)
        for peer in running:
            check_queues(peer.gossip, now)
            self._monotony.check(peer.name, peer.gossip, now)
            shown = self.registries.ids(peer, SERVICE)
            check_removed(peer, shown, self.removals, now)
            self._check_versions(peer, now)
            lost = [
                name
                for name, fact in self.facts.items()
                if fact.life is peer.gossip and not fact.removed and name not in shown
            ]
            assert not lost, f"{KEPT}: at {now:.3f} {peer.name} lost {lost}"

    def note_keys(self) -> None:
        """Note which processes have which writes."""
        # A peer that only remembers a mesh may be about to drop its records.
        self.keys.note([peer for peer in self.peers if peer.running and peer.gossip.knows_mesh])

    def settle(self) -> float:
        """End all faults, wait until the mesh is quiet, and check the result; return the time."""
        self.heal()
        self._end_namesakes()
        for peer in self.peers:
            peer.speed_up()
            if peer.state is ProcessState.PAUSED:
                peer.resume()
        if self.done["departures"]:
            self.mesh.run_for(5.0)  # until leaving peers have left
        meshes = [[peer for peer in each if peer.running] for each in self.meshes()]
        running = [peer for each in meshes for peer in each]
        for peers in meshes:
            self.rejoin(peers)
        began = self.mesh.now

        def is_quiet() -> bool:
            return all(self.mesh.converged(each) and self.mesh.complete(each) for each in meshes)

        try:
            self.mesh.run_until(is_quiet, QUIET_WITHIN, 0.1)
        except TimeoutError:
            for peers in meshes:
                check_nobody_dead(self.mesh, peers)
            raise AssertionError(
                f"{AGREE}: at {self.mesh.now:.3f} the roots differ {QUIET_WITHIN} s after all"
                " faults"
            ) from None
        took = self.mesh.now - began
        self.check()
        self.mesh.run_for(self.settled_after)
        # A process that ended before it learned of its earlier life leaves both in the records,
        # until they expire.
        self._twice -= {peer.name for peer in running}
        self.check()
        for peers in meshes:
            check_nobody_dead(self.mesh, peers)
            for peer in peers:
                self._check_left(peer, peers)
            self.check_decisions(peers)
        if self.leased:
            self.mesh.run_for(LEASE)
        for peer in running:
            # Instances of lost owners may be preserved for a while.
            found = self.registries[peer].lookup(SERVICE, all=True)
            left = {each.id for each in found if each.verified} & self.leased.keys()
            assert not left, f"{ENDED}: {peer.name} shows {left}, whose leases have expired"
        return took

    def check_decisions(self, peers: Sequence[SimulatedPeer]) -> None:
        """Wait until the peers of a quiet mesh have all writes."""
        self.keys.settle(list(peers))

    def meshes(self) -> list[list[SimulatedPeer]]:
        """Return the peers of each mesh."""
        return [self.peers]

    def rejoin(self, peers: Sequence[SimulatedPeer]) -> None:
        """Join peers explicitly: if all have moved, no seed address leads from one to another."""
        for peer in peers:
            peer.join(self.seeds(peer))

    def _check_left(self, peer: SimulatedPeer, peers: Sequence[SimulatedPeer]) -> None:
        shown = self.registries.statuses(peer, SERVICE)
        lives = [each.gossip for each in peers]
        names = [each.name for each in peers]
        where = f"at {self.mesh.now:.3f} {peer.name}"
        for name, fact in self.facts.items():
            if fact.removed:
                # A decision is lost with its process if that process died before it reached another
                # peer.
                if any(decider in lives for decider in fact.removed_by):
                    assert name not in shown, f"{ENDED}: {where} shows {name}"
            elif fact.life in lives:
                assert name in shown, f"{KEPT}: {where} lacks {name}"
                status = self.expected_status(fact, lives)
                assert status in (None, shown[name]), (
                    f"{KEPT}: {where} shows {name} as {shown[name]}, not {status}: {fact}"
                )
            elif fact.owner in names:
                assert name not in shown, f"{ENDED}: {where} shows {name} of an earlier life"

    def expected_status(self, fact: Fact, lives: Sequence[object]) -> str | None:
        """Return the status that an instance must have at rest; None if several are right."""
        decided = fact.statuses
        if all(status is None for status, _, _ in decided):
            # Without an override, the service's own status counts.
            decided = [*fact.reports] or [("UP", fact.life, 0.0)]
        before = max((when for _, _, when in decided[:-1]), default=float("-inf"))
        status, _, when = decided[-1]
        # While another process had the owner's name, decisions may have reached that one instead.
        is_clear = when - before >= CLOSE and fact.owner not in self._contested
        return status if is_clear and all(by in lives for _, by, _ in decided) else None

    def _restart(self, peer: SimulatedPeer, *, keep_epoch: bool) -> None:
        with self.next.speaking():
            peer.restart(seeds=self.seeds(peer), keep_epoch=keep_epoch)

    def _check_versions(self, peer: SimulatedPeer, now: float) -> None:
        """Check that peers lose nothing of the other version, and count none of it as damage."""
        where = f"at {now:.3f} {peer.name}"
        statistics = peer.gossip.statistics()
        damage = {name: statistics[name] for name in _DAMAGE if statistics[name]}
        assert not damage, f"{where} has counted {damage}"
        refused = self.registries[peer].statistics()["refused_records"]
        assert not refused, f"{where} has refused {refused} records"
        for other in self.peers:
            if other.running and (member := peer.gossip.members.get(other.name)) is not None:
                own = decode_member_update(other.gossip.own_update)
                life = member.epoch, member.nonce, member.incarnation
                # Updates from other members contain a member's incarnation, but not its own report
                # about itself.
                heard = member.status is Status.ALIVE
                if heard and life == (own.epoch, own.nonce, own.incarnation):
                    told = unvouched(member.tail)
                    assert told == own.tail, f"{where} has lost what {other.name} said"
        for part in peer.gossip.parts.values():
            for name in self._later & self.leased.keys():
                record = part.records.get(instance_record_key((SERVICE, name)))
                if record is not None:
                    last = array(decode(record))[-1]
                    assert last == LATER, f"{where} has lost what was new in {name}"

    # Choosing

    def _running(self, who: int) -> SimulatedPeer | None:
        peer = self.peers[who % len(self.peers)]
        if peer.state is ProcessState.RUNNING:
            me = peer.gossip.inside.context.me
            # A peer whose name is taken refuses all changes that other peers would see.
            return None if me.left or me.aside else peer
        return None

    def _own(self, who: int) -> list[str]:
        peer = self.peers[who % len(self.peers)]
        return [
            name
            for name, fact in self.facts.items()
            if fact.owner == peer.name
            and not fact.removed
            and peer.running
            and fact.life is peer.gossip
        ]

    def _is_up_to_date(self, peer: SimulatedPeer, fact: Fact) -> bool:
        owner = self.mesh[fact.owner].gossip
        held = peer.gossip.parts.get(fact.owner)
        return fact.life is owner and held is not None and held.head == owner.parts[owner.name].head

    def _visible(self, peer: SimulatedPeer) -> list[str]:
        return sorted(self.registries.ids(peer, SERVICE))

    def _decidable(self, peer: SimulatedPeer) -> list[str]:
        return self._visible(peer)

    @staticmethod
    def _pick(which: int, names: list[str]) -> str | None:
        return names[which % len(names)] if names else None

    def _sides(self, mask: int) -> tuple[list[SimulatedPeer], list[SimulatedPeer]]:
        chosen = [bool(mask >> number & 1) for number in range(len(self.peers))]
        return (
            [peer for peer, here in zip(self.peers, chosen, strict=True) if here],
            [peer for peer, here in zip(self.peers, chosen, strict=True) if not here],
        )
