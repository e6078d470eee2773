"""Large changes of a part are read in slices, so that the peer is not blocked."""

import pytest
from virtual.registries import Registries

from gossamer.gossip import PartChanged
from gossamer.peers import Registration
from gossamer.peers.state.registry import Registry
from gossamer.peers.state.registry.view._record_reader import SLICE
from gossamer.simulations import Mesh, SimulatedPeer


class Reader:
    """A registry that has just received a part. The test calls each of its ticks."""

    def __init__(self, instances: int) -> None:
        self.mesh = Mesh(1, trace=False)
        self.registries = Registries(self.mesh)
        self.owner, self.peer = self.mesh.add_peers(2)
        self.mesh.run_for(2.0)
        for number in range(instances):
            self.registries.register(self.owner, "orders", f"i{number:04}")
        self.mesh.run_for(5.0)
        self.registry = Registry(self.peer.gossip, wall=self.peer.wall)
        self.hear()

    def hear(self, latest: int = 0) -> None:
        """Report a change of all records of the part, or of the latest ones."""
        part = self.peer.gossip.parts[self.owner.name]
        changes = tuple(part.records.items())[-latest:]
        self.registry.handle_all([PartChanged(self.owner.name, changes)], self.mesh.now)

    @property
    def shown(self) -> int:
        return len(self.registry.lookup("orders"))

    @property
    def is_reading(self) -> bool:
        return self.registry.statistics()["unread_records"] > 0


@pytest.mark.parametrize("instances", [1, SLICE])
def test_a_part_of_one_slice_is_shown_at_once(instances: int) -> None:
    """Small changes need no further tick."""
    reader = Reader(instances)
    assert (reader.shown, reader.is_reading) == (instances, False)


def test_a_larger_part_is_shown_with_its_last_slice() -> None:
    """Each tick reads one slice, and the next tick is due at once.

    Until the end, lookups return the earlier state.
    """
    reader, slices = Reader(2 * SLICE + 1), 0
    while reader.is_reading:
        assert reader.shown == 0
        assert reader.registry.deadline <= reader.mesh.now
        reader.registry.tick(reader.mesh.now)
        slices += 1
    assert (reader.shown, slices) == (2 * SLICE + 1, 3)
    assert reader.registry.deadline > reader.mesh.now


def test_a_backlog_that_lasts_a_second_degrades_answers_until_its_end() -> None:
    """The peer stays ready."""
    reader, seen = Reader(2 * SLICE + 1), []
    for seconds in (0.9, 1.1, 1.2):
        reader.registry.tick(reader.mesh.now + seconds)
        assert reader.registry.readiness.is_ready
        seen.append([each.code for each in reader.registry.lookup("orders").reasons])
    assert seen == [[], ["catching-up"], []]


def test_what_this_peer_does_meanwhile_is_seen_at_once() -> None:
    """A peer's own registration is listed at once, beside the earlier state of all others."""
    reader = Reader(2 * SLICE)
    reader.registry.tick(reader.mesh.now)
    wanted = Registration(service="orders", port=1, address="10.0.0.9")
    own, _ = reader.registry.register(wanted, reader.mesh.now)
    assert [each.id for each in reader.registry.lookup("orders")] == [own.id]
    reader.registry.tick(reader.mesh.now)
    assert reader.shown == 2 * SLICE + 1


def test_a_change_of_a_part_that_is_being_read_comes_with_its_last_slice() -> None:
    """A change of a part that is being read waits for the last slice, even if little is left."""
    reader = Reader(SLICE + 1)
    reader.registry.tick(reader.mesh.now)
    reader.registries.register(reader.owner, "orders", "another")
    reader.mesh.run_for(1.0)
    reader.hear(latest=1)
    assert reader.shown == 0
    reader.registry.tick(reader.mesh.now)
    assert (reader.shown, reader.is_reading) == (SLICE + 2, False)


def test_no_instance_waits_for_keys_and_values() -> None:
    """Instances are read first.

    Thousands of earlier changes of other records follow, one slice a tick.
    """
    reader = Reader(1)
    records = {f"x\n{number}": b"" for number in range(3 * SLICE)}
    reader.owner.gossip.publish_all(records, reader.mesh.now)
    reader.registries.register(reader.owner, "orders", "late")
    reader.mesh.run_for(5.0)
    reader.hear()
    reader.registry.tick(reader.mesh.now)
    assert (reader.shown, reader.is_reading) == (2, True)
    reader.registries.register(reader.owner, "orders", "later")
    reader.mesh.run_for(1.0)
    reader.hear(latest=1)
    reader.registry.tick(reader.mesh.now)
    assert (reader.shown, reader.is_reading) == (3, True)
    while reader.is_reading:
        reader.registry.tick(reader.mesh.now)
    assert reader.registry.deadline > reader.mesh.now


def _town(count: int) -> tuple[Mesh, Registries, list[SimulatedPeer]]:
    mesh = Mesh(2, trace=False)
    registries = Registries(mesh)
    peers = mesh.add_peers(3)
    mesh.run_for(2.0)
    for number in range(count):
        registries.register(peers[0], "orders", f"i{number:04}")
    mesh.run_for(5.0)
    return mesh, registries, peers


def test_the_instances_of_an_owner_that_dies_go_together() -> None:
    """Lookups return all instances of a dead owner or none, however many there are."""
    mesh, registries, (owner, *others) = _town(3 * SLICE)
    assert [len(registries.ids(peer, "orders")) for peer in others] == [3 * SLICE] * 2
    owner.crash()
    seen = set[int]()
    for seconds in [0.001] * 20 + [0.01] * 2000:
        mesh.run_for(seconds)
        seen |= {len(registries.ids(peer, "orders")) for peer in others}
    assert seen == {0, 3 * SLICE}


@pytest.mark.parametrize(("is_maintenance", "steps"), [(False, 2), (True, 4)])
def test_only_a_change_of_the_owner_is_shown_in_steps(
    is_maintenance: bool, steps: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Thousands of changes in one step would block the peer; changed records belong together."""
    monkeypatch.setattr("gossamer.peers.state.registry.view._part_reader.SHOWN_SLICE", SLICE)
    reader = Reader(2 * SLICE + 1)

    def read() -> set[int]:
        seen = {reader.shown}
        while reader.is_reading:
            reader.registry.tick(reader.mesh.now)
            seen.add(reader.shown)
        return seen

    seen = read()
    if is_maintenance:
        Registry(reader.owner.gossip, wall=reader.owner.wall).maintain(True, now=reader.mesh.now)
        reader.mesh.run_for(5.0)
        reader.hear(1)
        seen = read()
    assert len(seen) == steps
    assert {0, 2 * SLICE + 1} <= seen


def test_an_own_write_shows_the_slices_of_the_own_part_that_were_read_before() -> None:
    """The write reads the rest of that part at once, so no later tick would show them."""
    reader = Reader(1)
    registry, now = reader.registry, reader.mesh.now
    place = {"address": "10.3.0.1", "port": 80}
    for number in range(2 * SLICE):
        registry.register(Registration(service="own", id=str(number), **place), now)
    registry._view.name_region("eu", now)
    registry.tick(now)
    registry.register(Registration(service="other", **place), now)
    assert not reader.is_reading
    assert {instance.region for instance in registry.lookup("own")} == {"eu"}
