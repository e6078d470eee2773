"""Registrations of two processes with one name: only those of the remaining one are shown."""

from itertools import permutations, product

import pytest
from virtual.registries import Registries

from gossamer.gossip import EarlierMesh, NameTaken
from gossamer.gossip.messages import Delta, encode_delta
from gossamer.gossip.replication._reorder_buffer import UnannouncedEpochs
from gossamer.simulations import (
    DROP,
    Carrier,
    Lag,
    Mesh,
    Packet,
    PacketKind,
    Rule,
    SimulatedPeer,
    Verdict,
    host_address,
)


class Site:
    """Peers with registries, of which `p1` has registered `first`."""

    def __init__(self, seed: int, count: int = 3) -> None:
        self.mesh = Mesh(seed, trace=False)
        self.registries = Registries(self.mesh)
        self.peers = self.mesh.settle(count)
        self.mesh.run_for(1.0)
        self.owner = self.peers[1]
        self.registries.register(self.owner, "orders", "first")
        self.mesh.run_until(lambda: self.all_show({"first"}), 5.0)

    def twin(self, *seeds: SimulatedPeer) -> SimulatedPeer:
        """Add another process with the owner's name on its own host; start it if it has seeds."""
        number = len(self.mesh.peers)
        twin = self.mesh.add(f"twin-{number}", start=False, address=host_address(100 + number))
        twin.config = self.owner.config
        if seeds:
            twin.start([seed.address for seed in seeds])
        return twin

    def leak(self, twin: SimulatedPeer, peer: SimulatedPeer) -> None:
        """Deliver records of a process that has not been accepted to a peer."""
        part = twin.gossip.parts["p1"]
        told = Delta("p1", part.epoch, 0, list(part.since(0) or ()))
        payload = encode_delta("p1", part.epoch, 0, told.operations)
        peer.gossip.inside.replicas.on_delta(told, payload, "p1", self.mesh.now)
        peer.drain()

    def all_show(self, ids: set[str]) -> bool:
        """Return whether the members show these instances and have equal digests."""
        same = len({peer.gossip.root for peer in self.peers}) == 1
        return same and all(self.registries.ids(peer, "orders") == ids for peer in self.peers)


@pytest.mark.parametrize("wait", [0.0, 0.003, 0.02, 0.09])
def test_nobody_sees_what_a_newcomer_registers_while_its_name_is_judged(wait: float) -> None:
    """A newcomer sends no records until the owner of its name has answered."""
    site = Site(1)
    twin = site.twin(site.peers[0])
    site.mesh.run_for(wait)
    site.registries.register(twin, "orders", "clone")
    site.mesh.run_until(lambda: twin.gossip.aside, 1.0)
    for _ in range(100):
        site.mesh.run_for(0.1)
        assert all(site.registries.ids(peer, "orders") == {"first"} for peer in site.peers)
    assert site.all_show({"first"})


def test_earlier_members_never_show_what_a_copied_process_registers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A process with a copied disk lists no member, and so sends no records, before it is admitted.

    Members of earlier versions accept records of a later epoch at once.
    """
    monkeypatch.setattr(UnannouncedEpochs, "concerns", lambda *_: False)
    site = Site(1)
    site.mesh.fabric.add(Lag(0.02))
    site.mesh.earlier_mesh = lambda _: EarlierMesh(site.owner.gossip.mesh_ids)
    twin = site.twin(site.peers[0])
    site.mesh.run_for(0.09)
    site.registries.register(twin, "orders", "clone")
    for _ in range(100):
        site.mesh.run_for(0.01)
        assert all(site.registries.ids(peer, "orders") == {"first"} for peer in site.peers)
    assert twin.gossip.aside


class Lost(Rule):
    """Loses one datagram, by its number."""

    def __init__(self, number: int) -> None:
        self._left = number

    def judge(self, packet: Packet, fabric: Carrier) -> Verdict:
        """Drop the datagram with the number."""
        self._left -= packet.kind is PacketKind.UDP
        return DROP if packet.kind is PacketKind.UDP and self._left == 0 else None


# The newcomer starts, and then registers; the owner registers at any time; the newcomer may end.
_ORDERS = [
    order
    for events in ("SNR", "SNRE")
    for order in map("".join, permutations(events))
    if order.index("S") < order.index("N") and order.index("S") < order.find("E") % 9
]


@pytest.mark.long
@pytest.mark.parametrize("believing", [False, True], ids=["new", "earlier"])
@pytest.mark.parametrize("order", _ORDERS)
def test_the_owner_keeps_its_instances_in_any_order_of_events(
    order: str, believing: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The owner's instances stay, even if a newcomer of an earlier version sends records early.

    Members of earlier versions accept those records, until the owner takes a higher epoch.
    """
    if believing:
        monkeypatch.setattr(UnannouncedEpochs, "concerns", lambda *_: False)
    for lost, wait in product((0, 1, 4, 9), (0.004, 0.07)):
        site = Site(5)
        site.mesh.fabric.add(Lost(lost))
        twin = site.twin()
        for event in order:
            match event:
                case "S":
                    twin.start([site.peers[0].address])
                case "N" if twin.running and not twin.gossip.aside:
                    site.registries.register(twin, "orders", "clone")
                    site.leak(twin, site.peers[0])
                case "R":
                    site.registries.register(site.owner, "orders", "second")
                case "E":
                    twin.crash()
                case _:
                    pass
            site.mesh.run_for(wait)
            if not believing:
                assert not any(
                    "clone" in site.registries.ids(peer, "orders") for peer in site.peers
                )
        site.mesh.run_until(lambda: site.all_show({"first", "second"}), 5.0)  # noqa: B023


def test_the_owner_goes_above_records_that_others_have_believed() -> None:
    """If members accepted another process's records, the owner raises its epoch above them.

    Then all show the owner's records again, even while the rival exists.
    """
    site = Site(3)
    believer, owner = site.peers[2].gossip, site.owner.gossip
    site.twin(site.peers[0])
    site.mesh.run_until(lambda: owner.rival is not None, 2.0)
    part = site.peers[2].gossip.inside.context.store.parts["p1"]
    later = owner.epoch + 3_600_000
    believer.inside.context.store.replace(part, later, 4, {"clone": b"theirs"})
    site.mesh.run_until(lambda: owner.epoch > later, 15.0)
    site.mesh.run_until(lambda: site.all_show({"first"}), 5.0)


def test_a_name_is_free_as_soon_as_its_owner_is_killed() -> None:
    """The owner's answer to one newcomer does not block the next one after the owner's death."""
    site = Site(4)
    site.twin(site.peers[0]).crash()
    first = site.twin(site.peers[0])
    site.mesh.run_until(lambda: first.gossip.aside, 2.0)
    first.crash()
    site.owner.crash()
    second = site.twin(site.peers[0])
    site.registries.register(second, "orders", "moved")
    site.mesh.run_until(lambda: second.gossip.joined, 20.0)
    assert not any(isinstance(event, NameTaken) for _, event in second.history)
    site.peers[1] = second
    site.mesh.run_until(lambda: site.all_show({"moved"}), 10.0)


@pytest.mark.long
def test_after_a_partition_the_one_that_stays_has_all_that_it_registered() -> None:
    """Both processes have had the name for long, and registered instances during the partition."""
    site = Site(6, 6)
    mesh, registries, peers = site.mesh, site.registries, site.peers
    twin = site.twin()
    mesh.cut(peers[:3], [*peers[3:], twin])
    mesh.run_for(60.0)
    twin.start([peers[3].address])
    registries.register(twin, "orders", "clone")
    mesh.run_until(lambda: registries.ids(peers[5], "orders") == {"clone"}, 60.0)
    mesh.run_for(600.0)
    registries.register(site.owner, "orders", "second")
    registries.act(
        site.owner, lambda registry, now: registries.store(site.owner).put("k", "v", now=now)
    )
    mesh.heal()
    mesh.run_until(lambda: site.all_show({"first", "second"}), 20.0)
    mesh.run_for(60.0)
    assert site.all_show({"first", "second"})
    assert all(registries.store(peer).get("k") is not None for peer in peers)
    assert (site.owner.gossip.aside, twin.gossip.aside) == (False, True)
