"""Lookups while a running owner raises its epoch."""

import pytest
from virtual.registries import Registries

from gossamer.peers.state.registry.view._record_reader import SLICE
from gossamer.simulations import Block, Loss, Mesh, SimulatedPeer

# One update has room for a few records, and the log of a part for 64.
SIZES = (1, 10, 63, 3 * SLICE)


class Raised:
    """A mesh in which one peer owns instances, without leases."""

    def __init__(self, instances: int, *, seed: int = 1) -> None:
        self.mesh = Mesh(seed, trace=False)
        self.registries = Registries(self.mesh)
        self.owner, *self.others = self.mesh.add_peers(6)
        self.mesh.run_for(2.0)
        self.ids = {f"i{number}" for number in range(instances)}
        for each in sorted(self.ids):
            self.registries.register(self.owner, "orders", each)
        self.mesh.run_for(5.0)
        assert self.seen() == [self.ids] * 5

    def raise_epoch(self) -> None:
        """Raise the owner's epoch, as it does when others have a later part under its name."""
        gossip = self.owner.gossip
        gossip.inside.local_member.raise_epoch(gossip.epoch, self.mesh.now)
        self.owner.drain()

    def seen(self) -> list[set[str]]:
        return [self.registries.ids(each, "orders") for each in self.others]

    def has_new_part(self, peer: SimulatedPeer) -> bool:
        name = self.owner.name
        return peer.gossip.parts[name].head == self.owner.gossip.parts[name].head


@pytest.mark.long
@pytest.mark.parametrize("instances", SIZES)
@pytest.mark.parametrize("times", [1, 3])
def test_nobody_misses_an_instance_of_an_owner_that_raises_its_epoch(
    instances: int, times: int
) -> None:
    """The old part stays, verified, until the new one is complete, even if newer ones follow."""
    raised = Raised(instances)
    for _ in range(times):
        raised.raise_epoch()
        for _ in range(110):
            raised.mesh.run_for(0.01)
            assert raised.seen() == [raised.ids] * 5
            for each in raised.others:
                shown = raised.registries[each].lookup("orders")
                assert all(instance.verified for instance in shown)
    raised.mesh.run_for(5.0)
    assert all(map(raised.has_new_part, raised.others))


@pytest.mark.long
@pytest.mark.parametrize("instances", SIZES)
def test_what_changes_with_the_epoch_is_seen_with_the_new_part(instances: int) -> None:
    """An instance from the new epoch appears beside the old ones, never in their place."""
    raised = Raised(instances)
    raised.raise_epoch()
    raised.registries.register(raised.owner, "orders", "late")
    after = raised.ids | {"late"}
    for _ in range(300):
        raised.mesh.run_for(0.01)
        assert all(seen in (raised.ids, after) for seen in raised.seen())
    assert raised.seen() == [after] * 5


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_a_lost_datagram_leaves_no_part_of_a_part(seed: int) -> None:
    """The new part arrives complete or not at all, even if it needs several datagrams."""
    raised = Raised(40, seed=seed)
    raised.mesh.fabric.add(Loss(0.4))
    raised.raise_epoch()
    for _ in range(300):
        raised.mesh.run_for(0.01)
        assert raised.seen() == [raised.ids] * 5


def test_the_old_part_stays_while_the_new_one_cannot_be_fetched() -> None:
    """Streams that fail for a while hide no instance of a running owner."""
    raised = Raised(3 * SLICE)
    raised.mesh.fabric.add(Block("stream"))
    raised.raise_epoch()
    raised.mesh.run_for(10.0)
    assert raised.seen() == [raised.ids] * 5


def test_instances_of_another_process_end_with_it() -> None:
    """A restarted process has another nonce, so instances without a lease end when it is known."""
    raised = Raised(10)
    raised.owner.restart()
    raised.mesh.run_for(5.0)
    assert raised.seen() == [set()] * 5
