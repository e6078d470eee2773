"""Real network faults: a router that drops everything, or only one transport."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from real.faults import Transport
from real.lab import QUICK, Host, NetworkLab, open_network_lab
from real.lab_peers import LabPeer
from real.namespaces import needs_namespaces
from real.needed import outside_ci
from real.processes import eventually, everywhere

pytestmark = [*needs_namespaces(), pytest.mark.long]


class Halves:
    """Two hosts, with two and three peers of one mesh."""

    def __init__(self, lab: NetworkLab) -> None:
        self.lab = lab
        self.hosts: list[Host] = lab.hosts(2)
        seed = self.hosts[0].seed
        self.peers: list[list[LabPeer]] = [[], []]
        for side, count in ((0, 2), (1, 3)):
            for number in range(count):
                flags = ("--join", seed) if (side, number) != (0, 0) else ()
                peer = self.hosts[side].peer(f"host{side}-{number}", *flags)
                self.peers[side].append(peer)
        self.all = [*self.peers[0], *self.peers[1]]

    def sees(self, side: int, *, alive: int) -> bool:
        """Whether every peer on this host lists this many living members."""
        return all(len(peer.members("alive")) == alive for peer in self.peers[side])


@pytest.fixture
def halves(tmp_path: Path) -> Iterator[Halves]:
    """Yield two hosts whose five peers list each other."""
    with open_network_lab(tmp_path) as lab:
        found = Halves(lab)
        eventually(lambda: found.sees(0, alive=5) and found.sees(1, alive=5), 30)
        yield found


def test_a_partition_heals_by_itself(halves: Halves) -> None:
    """Both halves answer during a partition, and then show what either side registered."""
    left, right = halves.peers[0][0], halves.peers[1][0]
    left.register("orders", "left-before")
    right.register("orders", "right-before")
    before = {"left-before", "right-before"}
    everywhere(halves.all, lambda peer: peer.lookup("orders") == before, 10)

    halves.lab.cut([halves.hosts[0]], [halves.hosts[1]])

    left.register("orders", "left-during")
    right.register("orders", "right-during")

    def each_half_sees_the_other_as_gone() -> bool:
        # Every peer answers lookups all the time, with the registrations of its own half.
        assert all(peer.lookup("orders") for peer in halves.all)
        return halves.sees(0, alive=2) and halves.sees(1, alive=3)

    eventually(each_half_sees_the_other_as_gone, 90, pause=0.2)
    assert "left-during" in halves.peers[0][1].lookup("orders")
    assert "right-during" in halves.peers[1][2].lookup("orders")
    assert "left-during" not in right.lookup("orders")

    halves.lab.heal()

    after = before | {"left-during", "right-during"}
    everywhere(halves.all, lambda peer: peer.lookup("orders") == after, 30)
    everywhere(halves.all, lambda peer: len(peer.members("alive")) == 5, 30)


@pytest.mark.parametrize(
    ("transport", "path"),
    [pytest.param("udp", "udp blocked", marks=outside_ci), ("tcp", "tcp blocked")],
)
def test_a_blocked_transport_is_named_and_nobody_dies(
    tmp_path: Path, transport: Transport, path: str
) -> None:
    """Both peers report the faulty transport in info, members and log, until the fault ends."""
    with open_network_lab(tmp_path, QUICK) as lab:
        peers = lab.mesh(2)

        def is_well(peer: LabPeer) -> bool:
            return len(peer.members("alive")) == 2 and not peer.info()["degraded"]

        def is_named(peer: LabPeer) -> bool:
            info = peer.info()
            assert not peer.members("dead", "left")
            return info["degraded"] and list(info["paths"].values()) == [path]

        eventually(lambda: all(map(is_well, peers)), 30)
        with lab.drop(transport=transport):
            eventually(lambda: all(map(is_named, peers)), 120, pause=0.2)
            # New registrations use the transport that still works.
            peers[0].register("orders", "meanwhile")
            eventually(lambda: all(peer.lookup("orders") == {"meanwhile"} for peer in peers), 60)
            shown = peers[0].gossamer("members")
            assert [path in line for line in shown.out.splitlines()] == [False, False, True]
            assert peers[0].logged(f"peer2 is alive, but its path to this peer has a fault: {path}")

        eventually(lambda: all(map(is_well, peers)), 120, pause=0.2)
        assert peers[0].logged("UDP and TCP reach peer2 again")
        for peer in peers:
            assert not peer.logged("declared dead")
