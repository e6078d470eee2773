"""A mesh of two to four peers with disks, perhaps beside another mesh, and the events in it.

Wherever a promise is not checked, `excuses` names the limit in `docs/explanation/failure-model.md`.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress

from virtual.answers import DATABASE, KEY, STOCK, UNOWNED, Answers, Places, Topic, latest
from virtual.promises import (
    ADDRESSES,
    AGREE,
    APART,
    BACKUP,
    CLOCKS,
    ENDED,
    FOLLOWERS,
    LATER_PROCESS,
    LIMITS,
    LIVES,
    MOVED,
    NAME,
    NEW_HOST,
    NOOPS,
    REPORTED,
    TWO_PROCESSES,
    UNKNOWN,
    UNSHARED,
)
from virtual.sleeping import sleep
from virtual.world import HOUR, SERVICE, Fact, ModelledWorld
from virtual.written_keys import TAKEN_OVER_WITHIN

from campaigns.events import KINDS, PAUSE, SHOP, WAIT
from campaigns.fresh_peer import check_fresh_peer
from campaigns.ledgers import Broadcasts, Maintenances, Swaps
from gossamer.gossip import (
    Address,
    Event as Notice,
    Joined,
    MemberFailed,
    MemberReturned,
    MeshLeft,
    Status,
)
from gossamer.peers import NotFound, Registration
from gossamer.peers.state.assembly import PeerState
from gossamer.peers.state.disk.memory import MemoryDirectory
from gossamer.peers.state.registry import Outdated, OwnChange
from gossamer.peers.state.registry.view._record_reader import SLICE
from gossamer.simulations import (
    Carrier,
    Packet,
    PacketKind,
    ProcessState,
    Rule,
    SimulatedPeer,
    Verdict,
    host_address,
)
from gossamer.simulations.mesh.disks import Disks

SEED = 1
# A decision that changes nothing may lose to one that is so little earlier.
_AT_ONCE = 0.1
_SLEEP = 25.0
_SHORT = 0.01
# By then, a new process knows a member, which still checks its name.
_READY = 0.02


class NextDatagram(Rule):
    """Applies a fault to the next datagram that a host sends."""

    def __init__(self, host: str, fault: Rule) -> None:
        self.host = host
        self.fault = fault
        self.is_over = False

    def judge(self, packet: Packet, fabric: Carrier) -> Verdict:
        if self.is_over or packet.kind is not PacketKind.UDP or packet.source[0] != self.host:
            return None
        self.is_over = True
        return self.fault.judge(packet, fabric)


def _awaits_seeds(peer: SimulatedPeer) -> bool:
    """Return whether a peer joins only a mesh in which one of its seeds is a member."""
    return not peer.gossip.knows_mesh and peer.gossip.inside.seeds.lead_elsewhere


def _awaits_new_seeds(peer: SimulatedPeer) -> bool:
    """Return whether a peer lets no other one in, until its new seeds say which mesh is its own."""
    inside = peer.gossip.inside
    return peer.running and inside.mesh_ids.remembered and not inside.seeds.lead_back


class SmallWorld(ModelledWorld):
    """Peers with disks; the last `apart` of them form a mesh of their own."""

    source = "http"
    settled_after = 5.0
    limits: Sequence[str] = LIMITS

    def __init__(self, peers: int, apart: int = 0) -> None:
        self.disks = Disks()
        self.backups: dict[str, tuple[MemoryDirectory, list[str], int]] = {}
        """The copy of each peer's disk, with the instances and the mesh of that time."""
        self.faults: list[NextDatagram] = []
        # Processes that began with new seeds alone, which say where they belong.
        self._moving: list[object] = []
        self._strayed: set[str] = set()
        self._began_apart: set[str] = set()
        # Peers whose disks still belong to the mesh that they are to leave.
        self._unmoved: set[str] = set()
        self.on_disk: dict[MemoryDirectory, Places] = {}
        """The decisions that each disk has."""
        self._decided_at: dict[Topic, float] = {}
        self._removers: dict[str, list[object]] = {}
        super().__init__(SEED, peers - apart, disks=self.disks)
        self.home = dict.fromkeys((peer.name for peer in self.peers), 0)
        """The mesh of each peer, by name."""
        self.answers = Answers(
            self.mesh,
            self.registries,
            (SERVICE, SHOP),
            mates=self._mates,
            may_differ=self._may_differ,
            has_ended=self._has_ended,
        )
        self.swaps = Swaps(self.mesh, self.registries)
        self.maintenances = Maintenances(self.registries)
        self.broadcasts = Broadcasts(self.mesh, self.registries)
        self.happened: Counter[str] = Counter()
        for peer in self.peers:
            self.answers.follow(peer, {})
        for _ in range(apart):
            peer = self.mesh.add(start=False)
            self.home[peer.name] = 1
            self.peers.append(peer)
            self._begin(peer, MemoryDirectory())
        # A peer without seeds waits for others before it begins a mesh.
        self.mesh.run_until(lambda: all(peer.gossip.knows_mesh for peer in self.peers), 30.0, 1.0)
        self._faulty_at = self.mesh.now
        self._named: SimulatedPeer | None = None
        self._takes = PAUSE
        self._falsely_dead: list[str] = []
        # By process and member: when the member last refuted a suspicion, or came back.
        self._returned_at: dict[tuple[object, str], float] = {}
        self.mesh.watchers.append(self._hear)
        self.registries.notify = self._read_log
        self._write_disks(self.peers, view=True)

    def excuses(self, limit: str) -> bool:
        """Return whether a limit of the manual counts; tests take one away to see its use."""
        return limit in self.limits

    # Decisions

    def _decidable(self, peer: SimulatedPeer) -> list[str]:
        """Return the instances that a peer shows, or else those whose owners are away."""
        known = []
        for name in self.facts:
            with suppress(NotFound):
                known.append(self.registries[peer].finding.known((SERVICE, name)).id)
        return self._visible(peer) or known

    def expected_status(self, fact: Fact, lives: Sequence[object]) -> None:
        """Leave statuses to `answers`, which knows the order of all decisions."""

    def note_decision(self, peer: SimulatedPeer, what: str, name: str, value: str | None) -> None:
        topic, now = (what, name), self.mesh.now
        is_noop = self.answers.is_noop(peer, topic, value)
        is_close = is_noop and now - self._decided_at.get(topic, 0.0) < _AT_ONCE
        self.answers.decide(peer, topic, value, may_lose=is_close and self.excuses(NOOPS))
        self._decided_at[topic] = now
        if is_noop and self.excuses(NOOPS):
            place = len(self.answers.decided[topic]) - 1
            self.answers.readers[peer.gossip].unshared.add((topic, place))

    def note_removal(self, peer: SimulatedPeer, name: str) -> None:
        self.answers.deregistered.add(name)
        self._removers.setdefault(name, []).append(peer.gossip)

    def write(self, who: int, which: int) -> None:
        super().write(who, which)
        if (peer := self._running(who)) is not None:
            written = self.registries.store(peer).get(KEY)
            self.note_decision(peer, "key", KEY, None if written is None else written.text)

    def enrol(self, who: int, *, changed: bool) -> None:
        """Register the instance `SHOP` at a peer, with its latest tag or with a new one."""
        if (peer := self._running(who)) is None:
            return
        tags = self.answers.decided.get(("tag", SHOP), [None])
        tag = f"v{len(tags)}" if changed or tags[-1] is None else tags[-1]
        wanted = Registration(
            service=SHOP, id=SHOP, address="10.9.9.9", port=80, tags=(tag,), source=self.source
        )
        self.registries.act(peer, lambda registry, now: registry.register(wanted, now))
        self.note_decision(peer, "tag", SHOP, tag)
        self.done["registrations"] += 1

    def fill(self, who: int) -> None:
        """Register more instances at a peer than another one reads at once, and write a key."""
        if (peer := self._running(who)) is None or peer.name in self.answers.stock:
            return
        now, key = peer.now, f"{STOCK}/{peer.name}"
        for number in range(SLICE + 2):
            name = self.answers.stock[peer.name] = f"{peer.name}.{number}"
            wanted = Registration(service=STOCK, id=name, port=80, source=self.source)
            self.registries[peer].register(wanted, now)
        self.registries.store(peer).put(key, "full", now=now)
        peer.drain()
        self.note_decision(peer, "key", key, "full")
        self.done["registrations"] += 1

    def install(self, who: int, *, changed: bool = True) -> None:
        """Register the permanent instance at a peer, with a new tag or with its latest one."""
        if (peer := self._running(who)) is None:
            return
        tags = self.answers.decided.get(("permanent", DATABASE), [None])
        tag = f"v{len(tags)}" if changed or tags[-1] is None else tags[-1]
        wanted = Registration(
            service=DATABASE, id=DATABASE, address="10.9.9.8", port=80, tags=(tag,), permanent=True
        )
        self.registries.act(peer, lambda registry, now: registry.register(wanted, now))
        self.note_decision(peer, "permanent", DATABASE, tag)
        self.done["registrations"] += 1

    def decide_permanent(self, who: int, what: str, value: str | None) -> None:
        """Deregister the permanent instance, or set or clear its override."""
        peer = self._running(who)
        if peer is None or (registry := self.registries[peer]).find(DATABASE, DATABASE) is None:
            return
        if what == "permanent":
            registry.deregister(DATABASE, DATABASE, peer.now)
        elif value is None:
            registry.clear_status(DATABASE, DATABASE, now=peer.now)
        else:
            registry.set_status(DATABASE, DATABASE, value, now=peer.now)
        peer.drain()
        self.note_decision(peer, what, DATABASE, value)
        self.done["decisions"] += 1

    def attempt(self, who: int, action: Callable[[PeerState, float], object]) -> None:
        """Make a change that has no model: only the comparison with a fresh peer judges it."""
        if (peer := self._running(who)) is not None:
            with suppress(NotFound):
                action(self.registries.peer_state(peer), peer.now)
                self.done["other changes"] += 1
            peer.drain()

    def swap(self, *who: int) -> None:
        """Let some peers, or all, try a compare-and-set at the same moment."""
        peers = [*filter(None, map(self._running, who or range(len(self.peers))))]
        if not peers:
            return
        faults = sum(count for kind, count in self.happened.items() if KINDS[kind].is_fault)
        faults += self.happened["reseed"]  # it hits several peers
        faults -= self.happened["heal"] + self.happened["thaw"]
        # By kv-rules.md: two halves, or the loss of both holders of a write. One fault is neither.
        may_fork = faults > (len(self.peers) > 2) or len(self.meshes()) > 1 or self.done["joins"]
        is_calm = not faults or self.mesh.now >= self._faulty_at + WAIT
        reached = [peer for peer in self.peers if self._reaches(peers[0], peer)]
        has_majority = 2 * len(reached) > len(self.peers) and not self.happened["mute"]
        must_decide = is_calm and has_majority and not (may_fork or self.faults)
        self.swaps.race(peers, may_fork=bool(may_fork), must_decide=must_decide)
        self.done["swaps"] += 1

    def maintain(self, who: int, *, wanted: bool) -> None:
        """Take a peer out of service, or back."""
        if (peer := self._running(who)) is not None:
            self.maintenances.set(peer, wanted=wanted)
            self.done["maintenances"] += 1

    def broadcast(self, who: int) -> None:
        """Send a broadcast."""
        if (peer := self._running(who)) is not None:
            self.broadcasts.send(peer, [other for other in self._mates(peer) if other.running])
            self.done["broadcasts"] += 1

    def check_decisions(self, peers: Sequence[SimulatedPeer]) -> None:
        super().check_decisions(peers)
        peers = [peer for peer in peers if not self._is_between_meshes(peer)]
        self.answers.settle(peers)
        self.swaps.check(peers)
        self.maintenances.check(peers, SERVICE)
        self.broadcasts.check(peers)
        self._check_permanent_owner(peers)

    def _check_permanent_owner(self, peers: Sequence[SimulatedPeer]) -> None:
        """Wait until the peers agree on one living owner, which would run the checks."""

        def owners() -> set[str]:
            instances = (self.registries[peer].find(DATABASE, DATABASE) for peer in peers)
            return {instance.owner for instance in instances if instance is not None}

        allowed = [set(), *({peer.name} for peer in peers)]
        with suppress(TimeoutError):
            self.mesh.run_until(lambda: owners() in allowed, TAKEN_OVER_WITHIN, 1.0)
        assert owners() in allowed, f"{AGREE}: the database has the owners {sorted(owners())}"

    def _may_differ(self, peer: SimulatedPeer, topic: Topic) -> bool:
        """Return whether a peer may show an earlier decision than the latest one."""
        if topic == ("override", DATABASE) and self.happened.keys() & {"retire", "snooze"}:
            return True  # an override ends with its instance, or expires
        # Such a process has no time in common with the others.
        is_wrong = any(each.skew and each.name in self._began_apart for each in self.peers)
        return is_wrong and self.excuses(CLOCKS)

    def _has_ended(self, peer: SimulatedPeer, name: str) -> bool:
        """Return whether a peer can know that an instance was deregistered."""
        near = [peer, *(each for each in self._mates(peer) if self._reaches(peer, each))]
        is_near = any(each.gossip in self._removers[name] for each in near)
        return is_near or not self.excuses(UNSHARED)

    # The meshes

    def meshes(self) -> list[list[SimulatedPeer]]:
        found: dict[int, list[SimulatedPeer]] = {}
        for peer in self.peers:
            found.setdefault(self.home[peer.name], []).append(peer)
        return list(found.values())

    def seeds(self, peer: SimulatedPeer) -> list[Address]:
        return [other.address for other in self._mates(peer)]

    def rejoin(self, peers: Sequence[SimulatedPeer]) -> None:
        # Otherwise, peers have to find each other by themselves.
        # A mesh that was joined may know only the address of a namesake.
        has_moved = self.done["addresses changed"] and self.excuses(ADDRESSES)
        if has_moved or (self.done["joins"] and self.done["namesakes"] and self.excuses(ADDRESSES)):
            super().rejoin(peers)

    def stray(self, who: int) -> None:
        """Restart a process with its disk, and with seeds of the other mesh alone."""
        peer = self.peers[who]
        strangers = self._strangers(peer)
        if strangers and (self._is_clear_move(peer, strangers) or not self.excuses(FOLLOWERS)):
            self.home[peer.name] = self.home[strangers[0].name]
            # A disk without a mesh moves along, and the first mesh returns what it has.
            if not self.disks.of[peer].identity.mesh or peer.name in self._strayed:
                self._overlook(peer)
            self._strayed.add(peer.name)
            self._unmoved.add(peer.name)
            self.on_disk.pop(self.disks.of[peer], None)
            self._begin(peer, self.disks.of[peer])

    def _is_clear_move(self, peer: SimulatedPeer, seeds: Sequence[SimulatedPeer]) -> bool:
        """Return whether a start with these seeds can only mean that the peer moves to them."""
        # A process that has not reached its seed yet would follow the seed to the other mesh.
        is_awaited = any(
            not each.gossip.knows_mesh or each.gossip.inside.seeds.invites(peer.address)
            for each in self._mates(peer)
            if each.running
        )
        if is_awaited or peer.name in self._unmoved or any(map(_awaits_new_seeds, seeds)):
            return False
        # A seed that was a member stands for the old mesh, unless it answers for another one.
        was_member = any(each.name in peer.gossip.members for each in seeds)
        return not was_member or all(self._reaches(peer, e) and e.gossip.knows_mesh for e in seeds)

    def unite(self, who: int) -> None:
        """Join a peer to the other mesh, as an operator does, so that the two merge."""
        peer = self._running(who)
        if peer is None:
            return
        is_outside = peer.gossip.inside.mesh_ids.remembered or _awaits_seeds(peer)
        if is_outside and self.excuses(FOLLOWERS):
            return  # a peer that is not in its mesh yet would move, as in `stray`
        # Without an answer, the two stay apart until the operator repeats it.
        strangers = self._strangers(peer)
        if any(self._reaches(peer, each) and not _awaits_seeds(each) for each in strangers):
            peer.join([each.address for each in strangers])
            # Who moved from one mesh to the other may restore its earlier instances now.
            lives = [each.gossip for each in self.peers if each.running]
            for name, fact in list(self.facts.items()):
                has_moved = fact.owner in self._strayed and fact.life not in lives
                if has_moved and not fact.removed and self.excuses(MOVED):
                    del self.facts[name]
            self.home = dict.fromkeys(self.home, 0)
            self.done["joins"] += 1

    def _mates(self, peer: SimulatedPeer) -> list[SimulatedPeer]:
        home = self.home[peer.name]
        return [each for each in self.peers if each is not peer and self.home[each.name] == home]

    def _strangers(self, peer: SimulatedPeer) -> list[SimulatedPeer]:
        return [each for each in self.peers if self.home[each.name] != self.home[peer.name]]

    # Processes and disks

    def reboot(self, who: int) -> None:
        """Restart a process with its disk."""
        peer = self.peers[who]
        before = peer.gossip
        self._begin(peer, self.disks.of[peer], kept=list(self.facts))
        if not (peer.name in self._contested and self.excuses(LATER_PROCESS)):
            self.maintenances.succeed(before, peer.gossip)

    def replace(self, who: int) -> None:
        """Restart a process with an empty disk."""
        peer = self.peers[who]
        # A newcomer without seeds follows whoever misses it.
        if not self._mates(peer) and self.excuses(FOLLOWERS):
            missing = [e for e in self._strangers(peer) if peer.name in e.gossip.members]
            self.home[peer.name] = self.home[(missing or [peer])[0].name]
        self._begin(peer, MemoryDirectory())

    def rename(self, who: int) -> None:
        """Replace a peer by one with a new name and an empty disk, at the same address."""
        old = self.peers[who]
        if not self._mates(old):
            return  # that would be a new mesh
        if old.running:
            old.crash()
        new = self.peers[who] = self.mesh.add(start=False, address=old.address)
        self.home[new.name] = self.home[old.name]
        self._begin(new, MemoryDirectory())

    def reseed(self) -> None:
        """Restart the seeds of the last peer together, without disks; they know only each other."""
        *seeds, member = self.peers
        if len(self.meshes()) > 1 or not all(self._is_member(member, seed) for seed in seeds):
            return
        member.gossip.join(self.seeds(member), member.now)
        member.drain()
        self.mesh.run_for(PAUSE)
        for seed in seeds:
            seed.crash()
        for seed in seeds:
            self._begin(seed, MemoryDirectory(), seeds=[other.address for other in seeds])
            self.answers.readers[seed.gossip].others = None  # it cannot know what it lacks

    def _is_member(self, peer: SimulatedPeer, other: SimulatedPeer) -> bool:
        row = peer.gossip.members.get(other.name)
        is_current = row is not None and row.status.living and row.epoch == other.gossip.epoch
        return is_current and peer.state is ProcessState.RUNNING and self._reaches(peer, other)

    def _overlook(self, peer: SimulatedPeer) -> None:
        """Expect nothing of the instances of a peer that moves: they may stay or end."""
        for name, fact in list(self.facts.items()):
            if fact.owner == peer.name and not fact.removed and self.excuses(MOVED):
                del self.facts[name]

    def relocate(self, who: int) -> None:
        """Restart a process with its disk on another host."""
        peer = self.peers[who]
        if peer.running:
            peer.crash()
        self.done["addresses changed"] += 1
        peer.address = host_address(500 + self.done["addresses changed"])
        self.reboot(who)

    def back_up(self, who: int) -> None:
        """Copy a peer's disk."""
        peer = self.peers[who]
        home = self.home[peer.name]
        self.backups[peer.name] = self._copy(self.disks.of[peer]), list(self.facts), home
        self.done["backups"] += 1

    def _copy(self, disk: MemoryDirectory) -> MemoryDirectory:
        copy = disk.copy()
        self.on_disk[copy] = self.on_disk.get(disk, {})
        return copy

    def recover(self, who: int) -> None:
        """Restart a process with the copy of its disk."""
        peer = self.peers[who]
        if peer.name not in self.backups:
            return
        disk, names, home = self.backups[peer.name]
        if not self._mates(peer):  # without seeds it returns to the mesh that it remembers
            self.home[peer.name] = home
        for name, fact in list(self.facts.items()):
            if fact.owner != peer.name:
                continue
            # The others may still have a later instance, and the copy may have one that has ended.
            if (name in names) != (fact.life is peer.gossip) and self.excuses(BACKUP):
                del self.facts[name]
            elif fact.removed and name in names and self.excuses(BACKUP):
                # The removal is not on this disk.
                fact.removed_by = [
                    other.gossip for other in self._mates(peer) if name not in self._visible(other)
                ]
        if self.excuses(BACKUP):
            self.removals = [each for each in self.removals if each.owner != peer.name]
        self._begin(peer, self._copy(disk), kept=names)

    def leave(self, who: int) -> None:
        if (peer := self._running(who)) is not None:
            self._write_disks([peer], view=True)
        super().leave(who)

    def sleep(self, who: int) -> None:
        """Let a host sleep, and wake."""
        if (peer := self._running(who)) is not None:
            self._faulty_at = self.mesh.now
            sleep(self.mesh, peer, _SLEEP)
            self.done["sleeps"] += 1

    def black_out(self, seconds: float) -> None:
        """Let all hosts lose power, and time pass."""
        self._end_namesakes()
        for who in range(len(self.peers)):
            self.crash(who, host=True)
        self.mesh.run_for(seconds)
        self.done["seconds without power"] += round(seconds)

    def _write_disks(self, peers: Sequence[SimulatedPeer], *, view: bool) -> None:
        """Write the changes of these peers; with `view` also what they have from others."""
        for peer in peers:
            self.disks.write(peer, view=view)
            if peer.running and peer in self.peers:
                disk, reader = self.disks.of[peer], self.answers.readers[peer.gossip]
                rows = peer.gossip.members.values()
                if any(row.status is Status.DEAD and not row.definite for row in rows):
                    reader.unshared &= reader.restored.items()  # it has noticed a cut
                if view and peer.gossip.joined:
                    reader.unshared -= reader.restored.items()
                shown = reader.shown if view and peer.gossip.joined else {}
                keys = {topic: place for topic, place in shown.items() if topic[0] in UNOWNED}
                kept = latest(reader.made, reader.shared(keys))
                self.on_disk[disk] = latest(self.on_disk.get(disk, {}), kept)

    def usurp(self, who: int, *, copied: bool) -> None:
        """Start another process with a peer's name, where a service registers very soon."""
        peer = self.peers[who]
        is_known = self._running(who) is not None and peer.name not in self._contested
        rows = [each.gossip.members.get(peer.name) for each in self._mates(peer) if each.running]
        # The known process keeps its name if all others know it, and can ask it.
        is_sure = all(
            row is not None and row.epoch == peer.gossip.epoch and row.status.living for row in rows
        )
        may_lose = (not is_sure or self.mesh.fabric._partitions) and self.excuses(LATER_PROCESS)
        self._named = peer if is_known and not may_lose else None
        self._is_copied = copied
        twin = self.namesake(who)
        self.mesh.run_for(_READY)
        self.registries.register(twin, SERVICE, f"clone-{self.done['namesakes']}")

    def equip(self, twin: SimulatedPeer, peer: SimulatedPeer) -> None:
        if self._is_copied:
            self.disks.of[twin] = self.disks.of[peer].copy()

    def _begin(
        self,
        peer: SimulatedPeer,
        disk: MemoryDirectory,
        *,
        kept: Sequence[str] = (),
        seeds: Sequence[Address] = (),
    ) -> None:
        """Start a process with a disk that has the instances `kept`."""
        before = None if peer.state is ProcessState.NEW else peer.gossip
        if peer.running:
            peer.crash()
        self.disks.of[peer] = disk
        # On a copy: the process must still find the epoch of the previous run, or none.
        epoch = disk.copy().identity.begin_epoch(int(peer.wall() * 1000))
        peer.start(seeds or self.seeds(peer), epoch=epoch)
        restored = dict(self.on_disk.get(disk, {}))
        self.answers.follow(peer, restored)
        self.done["restarts"] += 1
        if not all(self._reaches(peer, each) for each in self._mates(peer)):
            self._began_apart.add(peer.name)
        if _awaits_new_seeds(peer):
            self._moving.append(peer.gossip)
        for name in kept:
            if (fact := self.facts.get(name)) is not None and before is not None:
                fact.succeed(before, peer.gossip)

    # The network

    def spoil(self, who: int, fault: Rule) -> None:
        """Apply a fault to the next datagram of a peer's host."""
        rule = NextDatagram(self.peers[who].address[0], fault)
        self.faults.append(rule)
        self.mesh.fabric.add(rule)
        self.done["spoilt datagrams"] += 1

    def heal(self) -> None:
        if self.mesh.fabric._partitions:
            super().heal()

    def settle(self) -> float:
        """As `ModelledWorld.settle`: frozen processes continue, and learn what they missed."""
        self._faulty_at = self.mesh.now
        took = super().settle()
        for members in self.meshes():
            peers = [peer for peer in members if peer.running and peer.gossip.knows_mesh]
            if peers and all(peer.gossip.joined for peer in peers):
                check_fresh_peer(self.mesh, self.registries, peers)
        return took

    # Checks

    def happen(self, kind: str, who: int, *, is_known: bool = False) -> bool:
        """Let an event happen; return False if it is impossible now.

        The result is checked, unless `is_known` says that it has been checked before.
        """
        event = KINDS[kind]
        if event.is_fault:
            self._named = None
        before = self._state()
        event.act(self, who)
        if self._state() == before and event.takes < WAIT:
            return False
        self.happened[kind] += 1
        if event.is_fault:
            self._faulty_at = self.mesh.now
        # After a spoilt datagram, the next event is short, so that another one comes before the
        # datagram is repeated.
        self.mesh.run_for(min(event.takes, self._takes) if event.takes < WAIT else event.takes)
        self._takes = event.takes or _SHORT
        self.done["hours"] += int(event.takes // HOUR)
        if event.is_slow:
            self.broadcasts.excuse_ended_senders([peer for peer in self.peers if peer.running])
        self._write_disks([*self.peers, *self.namesakes], view=event.takes >= WAIT)
        for peer in self.peers:
            self.answers.note_missed(peer)
        if is_known:
            self.note_keys()
        else:
            self.check()
        return True

    def _state(self) -> object:
        return sum(self.done.values()), [peer.state for peer in self.peers]

    def check(self) -> None:
        super().check()
        assert not self._falsely_dead, f"{LIVES}: {self._falsely_dead[0]}"
        for peer in self.peers:
            for other in self._strangers(peer) if peer.running else ():
                member = peer.gossip.members.get(other.name)
                listed = member is not None and member.status.living
                assert not (listed and other.running and member.epoch == other.gossip.epoch), (
                    f"{APART}: {peer.name} lists {other.name}"
                )
        for peer in self.peers:
            if peer.running and not self._is_between_meshes(peer):
                self._check_own(peer)
        if self._named is not None:
            self._check_name(self._named)
        if self.mesh.now >= self._faulty_at + WAIT:
            for number, peer in enumerate(self.peers):
                if self._running(number) is not None and not self._is_named_twice(peer):
                    self._check_view(peer)

    def _is_named_twice(self, peer: SimulatedPeer) -> bool:
        return peer.name in self._contested and self.excuses(TWO_PROCESSES)

    def _is_between_meshes(self, peer: SimulatedPeer) -> bool:
        # Until a seed answers, a peer keeps what it has from the mesh that it is to leave.
        return _awaits_new_seeds(peer) and self.excuses(MOVED)

    def _check_own(self, peer: SimulatedPeer) -> None:
        """Check that a process has no instance that ended with an earlier one of its name."""
        for name in self._visible(peer):
            fact = self.facts.get(name)
            is_earlier = fact and fact.owner == peer.name and fact.life is not peer.gossip
            assert not is_earlier, f"{NEW_HOST}: {peer.name} shows {name} of an earlier life"

    def _check_name(self, owner: SimulatedPeer) -> None:
        """Check that the known one of two processes has its name."""
        assert not owner.gossip.aside, f"{NAME}: {owner.name} has lost its name"
        for peer in self._mates(owner):
            shown = self.registries.ids(peer, SERVICE) if peer.running else set()
            wrong = f"clone-{self.done['namesakes']}"
            assert wrong not in shown, f"{NAME}: {peer.name} shows {wrong} of another {owner.name}"

    def _check_view(self, peer: SimulatedPeer) -> None:
        """Check that a peer lists the members that it reaches, and reports that others are gone."""
        named_twice = [each.name for each in self.peers if self._is_named_twice(each)]
        mates = [
            each for each in self._mates(peer) if each.running and each.name not in named_twice
        ]
        reached = [each for each in mates if self._reaches(peer, each)]
        # A peer that still receives datagrams from another one doubts it for longer, and one that
        # has never met another one, or knows that it ended, does not miss it.
        heard = [
            each for each in mates if each.state is ProcessState.RUNNING and self.passes(each, peer)
        ]
        rows = peer.gossip.members.values()
        missed = {row.name for row in rows if not row.definite and row.status is not Status.LEFT}
        known = [
            each
            for each in mates
            if each in heard or each.name in missed or not self.excuses(UNKNOWN)
        ]
        for other in reached:
            awaits = _awaits_seeds(peer) or _awaits_seeds(other)
            if awaits and self.done["addresses changed"] and self.excuses(ADDRESSES):
                continue  # the seeds may lead nowhere
            row = peer.gossip.members.get(other.name)
            held = "unknown" if row is None else row.status.label
            assert held == "alive", f"{LIVES}: {peer.name} holds {other.name} {held}"
        found = self.registries[peer].lookup(SERVICE, all=True)
        if found.reasons:
            return
        # A peer whose name is contested may be reached too.
        are_enough = named_twice or 2 * len(heard) >= len(known)
        assert are_enough, f"{REPORTED}: {peer.name} hears {len(heard)} of {len(known)}"
        if named_twice and self.mesh.fabric._partitions:
            return  # the new host is on both sides, and passes news on
        near = {peer.name, *(each.name for each in heard), *named_twice}
        wrong = [each.id for each in found if each.verified and each.owner not in near]
        assert not wrong, f"{ENDED}: {peer.name} shows {wrong} as verified"

    def _check_left(self, peer: SimulatedPeer, peers: Sequence[SimulatedPeer]) -> None:
        if not self._is_between_meshes(peer):
            super()._check_left(peer, peers)

    def _reaches(self, peer: SimulatedPeer, other: SimulatedPeer) -> bool:
        is_open = self.passes(peer, other) and self.passes(other, peer)
        return is_open and other.state is ProcessState.RUNNING

    def passes(self, source: SimulatedPeer, target: SimulatedPeer) -> bool:
        """Return whether packets pass from one peer to another."""
        packet = Packet(source.address, target.address, PacketKind.UDP, b"")
        fabric = self.mesh.fabric
        return all(guard.rule.judge(packet, fabric) is None for guard in fabric._partitions)

    def _read_log(self, peer: SimulatedPeer, change: OwnChange) -> None:
        # Another process had the name for a while, and the mesh's later copy wins over the disk.
        is_lost = isinstance(change, Outdated) and peer.name in self._contested
        if is_lost and peer in self.peers and self.excuses(LATER_PROCESS):
            self.facts.pop(change.id, None)

    def _hear(self, now: float, peer: SimulatedPeer, event: Notice) -> None:
        if peer.name not in self.home:
            return  # the fresh peer
        if isinstance(event, MeshLeft | Joined):
            self._unmoved.discard(peer.name)
        if isinstance(event, MeshLeft) and peer in self.peers:
            self.answers.forget(peer)
            self.on_disk.pop(self.disks.of[peer], None)
        if isinstance(event, MeshLeft) and peer.gossip in self._moving:
            self._overlook(peer)
        if isinstance(event, MemberReturned):
            self._returned_at[peer.gossip, event.member.name] = now
        if isinstance(event, MemberFailed) and self._knows_better(peer, event, now):
            for other in self._mates(peer):
                about = other.name, other.gossip.epoch
                if about == (event.member.name, event.member.epoch) and self._reaches(peer, other):
                    self._falsely_dead.append(f"{peer.name} declared {other.name} dead")

    def _knows_better(self, peer: SimulatedPeer, death: MemberFailed, now: float) -> bool:
        """Return whether a peer has had the time, or an answer, to know that a member lives."""
        if peer.gossip.aside and self.excuses(TWO_PROCESSES):
            return False  # nobody answers the loser of a name, so it has to believe what others say
        has_returned = self._returned_at.get((peer.gossip, death.member.name), 0) > self._faulty_at
        return now >= self._faulty_at + WAIT or (has_returned and not self.mesh.fabric._partitions)
