"""Reads every peer of a small mesh whenever its answers may have changed, and judges them.

A topic is something about which users decide: a key, a permanent instance, or the override, the own
status or the tag of an instance.
Its decisions have the order in which they were acknowledged.
A process *has* a decision if it made it, showed it, or began with a disk that had it.

- At rest, all peers show the latest decision that a living process has, or a later one.
- An answer that is not degraded never goes back behind an earlier one of the same process.
- A process that has joined, or is not degraded, shows what all others showed when it started,
  unless it says that it waits for keys on another disk.
  After a partition, an answer that is not degraded has all instances that the process has received.

Nothing here knows how peers keep these promises.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from gossamer.gossip import Gossip, Observer
from gossamer.peers.state.records import instance_record_key
from gossamer.simulations import Mesh, ProcessState, SimulatedPeer
from virtual.promises import COPIES, ENDED, LATER, READY
from virtual.registries import Registries
from virtual.written_keys import KEYS, TAKEN_OVER_WITHIN

Topic = tuple[str, str]
"""What is decided, such as `override`, and the id of the instance or the key."""
Places = dict[Topic, int]
"""For each topic, the number of a decision; 0 is the state before the first one."""

KEY = KEYS[0]
STOCK = "stock"
"""The service that makes a registry large; each of its owners also writes a key."""
DATABASE = "database"
"""The service, and the id, of a permanent instance."""
UNOWNED = ("key", "permanent")
"""The topics that belong to no peer, so that any disk may bring them back."""
# In seconds: longer than a peer that has joined shows records that are only on its disk, and than
# the values of an old disk wait.
_FROM_DISK = 65.0
_BEFORE: Mapping[str, str] = {"status": "UP"}


def latest(*all_places: Places) -> Places:
    """Return the latest decision of each topic."""
    topics = dict.fromkeys(topic for places in all_places for topic in places)
    return {topic: max(places.get(topic, 0) for places in all_places) for topic in topics}


@dataclass
class Reader:
    """The decisions that one process has, and its answers so far."""

    made: Places = field(default_factory=dict)
    restored: Places = field(default_factory=dict)
    shown: Places = field(default_factory=dict)
    unshared: set[tuple[Topic, int]] = field(default_factory=set)
    """What it need not have published yet: decisions that changed nothing."""
    ids: frozenset[str] = frozenset()
    """The verified instances of the last answer."""
    ever: set[str] = field(default_factory=set)
    ended: set[str] = field(default_factory=set)
    """Instances that it had shown, and did not show after they were deregistered."""
    missed: dict[str, int] = field(default_factory=dict)
    """Owners of `STOCK` that it has held dead, with their epochs."""
    others: dict[Gossip, tuple[Places, frozenset[str]]] | None = None
    """What other processes showed at its start; None once it has joined."""
    is_due: bool = False

    @property
    def has(self) -> Places:
        """The latest decision of each topic that the process has."""
        return latest(self.made, self.restored, self.shown)

    def shared(self, places: Places) -> Places:
        """Return those decisions that can reach a disk or a newcomer."""
        return dict(each for each in places.items() if each not in self.unshared)


class Answers:
    """All decisions, and the answers of all processes.

    `mates` returns the other peers of a peer's mesh.
    `may_differ` says whether a limit of the manual allows a peer to show an earlier decision, and
    `has_ended` whether a peer must not show an instance again.
    """

    def __init__(
        self,
        mesh: Mesh,
        registries: Registries,
        services: Sequence[str],
        *,
        mates: Callable[[SimulatedPeer], Sequence[SimulatedPeer]],
        may_differ: Callable[[SimulatedPeer, Topic], bool],
        has_ended: Callable[[SimulatedPeer, str], bool],
    ) -> None:
        self._mesh = mesh
        self._registries = registries
        self._services = (*services, STOCK)
        self._mates = mates
        self._may_differ = may_differ
        self._has_ended = has_ended
        self.decided: dict[Topic, list[str | None]] = {}
        self.deregistered: set[str] = set()
        self.stock: dict[str, str] = {}
        """The id of the last instance of `STOCK` that each owner has registered."""
        self.readers: dict[Gossip, Reader] = {}

    def follow(self, peer: SimulatedPeer, restored: Places) -> None:
        """Read the answers of a new process, whose disk has the decisions `restored`."""
        life = peer.gossip
        others = {
            each.gossip: (other.shared(other.shown), other.ids)
            for each in self._mates(peer)
            if each.running and (other := self.readers.get(each.gossip)) is not None
        }
        reader = self.readers[life] = Reader(restored=restored, others=others)

        def read(_: None) -> None:
            reader.is_due = False
            if peer.gossip is life and peer.state is ProcessState.RUNNING:
                self._read(peer, reader)

        # After the step, when a real peer would answer the next request.
        def read_soon(*_: object) -> None:
            if not reader.is_due:
                reader.is_due = True
                self._mesh.clock.call_at(self._mesh.now, read, None)

        peer.followers.append(Observer(read_soon))
        self._registries[peer].subscribe(None, read_soon)
        self._registries.store(peer).subscribe("", read_soon)
        read_soon()

    def is_noop(self, peer: SimulatedPeer, topic: Topic, value: str | None) -> bool:
        """Return whether a decision changes nothing of what a peer has shown."""
        values = self.decided.get(topic, [_BEFORE.get(topic[0])])
        return values[self.readers[peer.gossip].shown.get(topic, 0)] == value

    def decide(
        self, peer: SimulatedPeer, topic: Topic, value: str | None, *, may_lose: bool
    ) -> None:
        """Note a decision that a peer has acknowledged."""
        values = self.decided.setdefault(topic, [_BEFORE.get(topic[0])])
        values.append(value)
        reader = self.readers[peer.gossip]
        if not may_lose:
            reader.made[topic] = reader.shown[topic] = len(values) - 1

    def note_missed(self, peer: SimulatedPeer) -> None:
        """Note from which owners of many instances a peer knows that it is apart."""
        rows = peer.gossip.members
        for name in self.stock:
            if name in rows and not rows[name].status.living:
                self.readers[peer.gossip].missed[name] = rows[name].epoch

    def forget(self, peer: SimulatedPeer) -> None:
        """Expect of a process nothing that it has had so far."""
        reader = self.readers[peer.gossip]
        for each in (reader.made, reader.restored, reader.shown, reader.ever, reader.ended):
            each.clear()

    def settle(self, peers: Sequence[SimulatedPeer]) -> None:
        """Wait until all peers of a mesh show the latest decisions that any of them has."""
        if any(what in UNOWNED for e in peers for what, _ in self.readers[e.gossip].restored):
            self._mesh.run_for(_FROM_DISK)
        try:
            self._mesh.run_until(lambda: not any(self._outdated(peers)), TAKEN_OVER_WITHIN, 1.0)
        except TimeoutError:
            raise AssertionError(next(self._outdated(peers))) from None

    def _outdated(self, peers: Sequence[SimulatedPeer]) -> Iterator[str]:
        readers = [self.readers[peer.gossip] for peer in peers]
        had = latest(*(each.has for each in readers))
        restored = latest(*(each.restored for each in readers))
        for peer in peers:
            for topic, value in self._values(peer).items():
                place = had.get(topic, 0)
                if value not in self.decided[topic][place:] and not self._may_differ(peer, topic):
                    promise = COPIES if restored.get(topic) == place else LATER
                    yield f"{promise}: {self._tell(peer, topic, value, place)}"

    def _read(self, peer: SimulatedPeer, reader: Reader) -> None:
        registry = self._registries[peer]
        found = [registry.lookup(service, all=True) for service in self._services]
        is_sure = not any(each.reasons for each in found)
        listed = {each.id for lookup in found for each in lookup}
        reader.ids = frozenset(each.id for lookup in found for each in lookup if each.verified)
        for topic, value in self._values(peer).items():
            place = reader.shown.get(topic, 0)
            if value in self.decided[topic][place:]:
                reader.shown[topic] = self.decided[topic].index(value, place)
            elif is_sure:
                assert self._may_differ(peer, topic), (
                    f"{LATER}: {self._tell(peer, topic, value, place)}, which it has shown before"
                )
        may_lack = any(each.code in {"alone", "keys-on-disk"} for each in registry.reasons)
        if is_sure or (registry.readiness.joined and not may_lack):
            self._check_joined(peer, reader, listed)
        if is_sure:
            assert registry.readiness.is_ready, f"{READY}: {peer.name} is not ready, nor degraded"
            self._check_received(peer, reader, listed)
            back = [each for each in reader.ended & reader.ids if self._has_ended(peer, each)]
            assert not back, f"{ENDED}: at {self._mesh.now:.3f} {peer.name} shows {back} again"
        reader.ever |= listed
        reader.ended |= (self.deregistered & reader.ever) - listed

    def _check_joined(self, peer: SimulatedPeer, reader: Reader, listed: Collection[str]) -> None:
        others, reader.others = reader.others, None
        lives = [each.gossip for each in self._mates(peer) if each.running] if others else []
        if not others or not lives or any(life not in others for life in lives):
            return
        ids = frozenset.intersection(*(others[e][1] & self.readers[e].ids for e in lives))
        lacking = sorted(ids.difference(listed, self.deregistered))
        assert not lacking, (
            f"{READY}: at {self._mesh.now:.3f} {peer.name} has joined, and lacks"
            f" {len(lacking)} instances, such as {lacking[0]}"
        )
        for topic, value in self._values(peer).items():
            place = min(others[life][0].get(topic, 0) for life in lives)
            assert value in self.decided[topic][place:] or self._may_differ(peer, topic), (
                f"{READY}: {self._tell(peer, topic, value, place)}, and has joined"
            )

    def _check_received(self, peer: SimulatedPeer, reader: Reader, listed: Collection[str]) -> None:
        for owner, epoch in list(reader.missed.items()):
            last = self.stock[owner]
            part, row = peer.gossip.parts.get(owner), peer.gossip.members.get(owner)
            if part is None or row is None or not row.status.living:
                continue
            if (
                row.epoch == part.epoch == epoch
                and instance_record_key((STOCK, last)) in part.records
            ):
                assert last in listed, (
                    f"{READY}: at {self._mesh.now:.3f} {peer.name} has received {last}, does not"
                    " show it, and is not degraded"
                )
                del reader.missed[owner]

    def _values(self, peer: SimulatedPeer) -> dict[Topic, str | None]:
        """Return what a peer shows of each topic, except for instances that it does not list."""
        values: dict[Topic, str | None] = {}
        for topic in self.decided:
            what, name = topic
            if what == "key":
                written = self._registries.store(peer).get(name)
                values[topic] = None if written is None else written.text
                continue
            registry = self._registries[peer]
            if what == "permanent":
                instance = registry.find(DATABASE, name)
                values[topic] = None if instance is None else instance.tags[0]
                continue
            for service in (*self._services, DATABASE):
                if (each := registry.find(service, name)) is not None:
                    is_hidden = registry.maintenances[each.owner] and not each.permanent
                    if what == "override" and is_hidden:
                        continue
                    values[topic] = {
                        "override": each.override and each.status,
                        "status": each.own_status,
                        "tag": next(iter(each.tags), None),
                    }[what]
        return values

    def _tell(self, peer: SimulatedPeer, topic: Topic, value: str | None, place: int) -> str:
        what, name = topic
        return (
            f"at {self._mesh.now:.3f} {peer.name} shows {name} with the"
            f" {'value' if what == 'key' else what} {value!r}, not {self.decided[topic][place]!r}"
        )
