"""Peers that can only receive, or have only TCP, on real networks."""

import socket

import pytest
import trio
from real.lab import PORT
from real.namespaces import needs_namespaces
from real.processes import eventually, everywhere, throughout

from gossamer.peers import SocketNetwork

pytestmark = [*needs_namespaces(), pytest.mark.long]

# Four times the 15 periods in which a partition heals, for a busy machine.
_HEALED = 12.0


@pytest.mark.parametrize(("size", "refuse"), [(2, False), (4, False), (2, True)])
def test_a_peer_that_can_only_receive_marks_its_responses(quick_lab, size, refuse):
    *others, mute = peers = quick_lab.mesh(size)
    others[0].register("orders", "old")
    eventually(lambda: mute.lookup("orders") == {"old"}, 30)

    def is_marked():
        _, found = mute.ask("GET", "/v1/services/orders")
        return found["degraded"] and not {"isolated", "loss"}.isdisjoint(mute.reasons())

    with quick_lab.drop(mute.host, refuse=refuse):
        everywhere(others, lambda peer: peer.members()[mute.name] == "dead", 30)
        others[0].register("orders", "new")
        eventually(is_marked, 30)
        throughout(is_marked, 8)
    everywhere(peers, lambda peer: peer.is_calm(size), 60)
    eventually(lambda: mute.lookup("orders") == {"old", "new"}, 30)


def test_a_partition_heals_when_only_tcp_returns(quick_lab):
    *others, cut_off = peers = quick_lab.mesh(3)
    quick_lab.drop(cut_off.host, transport="udp")
    quick_lab.drop(target=cut_off.host, transport="udp")
    with quick_lab.drop(cut_off.host), quick_lab.drop(target=cut_off.host):
        everywhere(others, lambda peer: peer.members()[cut_off.name] == "dead", 30)
        eventually(lambda: len(cut_off.members("dead")) == 2, 60)
        cut_off.register("orders", "behind-the-cut")
    everywhere(peers, lambda peer: not peer.members("dead"), _HEALED)
    everywhere(others, lambda peer: peer.lookup("orders") == {"behind-the-cut"}, _HEALED)


def test_a_seed_that_returns_with_only_tcp_is_found(quick_lab):
    seed, *others = quick_lab.mesh(3)
    seed.stop()
    everywhere(others, lambda peer: peer.members()[seed.name] == "left", 30)
    quick_lab.drop(seed.host, transport="udp")
    quick_lab.drop(target=seed.host, transport="udp")
    peers = [seed.host.peer("successor"), *others]
    everywhere(peers, lambda peer: len(peer.members("alive", "suspect")) == 3, _HEALED)


def test_an_icmp_error_costs_no_datagram_to_another_member(lab):
    sender, healthy, forbidden = lab.hosts(3)
    rule = f"ip daddr {forbidden.address} reject with icmp type admin-prohibited"
    table = f"table ip own {{ chain out {{ type filter hook output priority 0; {rule}; }}; }}"
    sender.run("nft", table).check_returncode()

    async def send():
        endpoint = await SocketNetwork().bind(sender.address, PORT)
        for number in range(20):
            endpoint.send(b"rejected", (forbidden.address, PORT))
            endpoint.send(b"%d" % number, (healthy.address, PORT))
        await endpoint.aclose()

    with healthy.call(lambda: socket.socket(type=socket.SOCK_DGRAM)) as receiver:
        receiver.bind((healthy.address, PORT))
        receiver.settimeout(5)
        sender.call(lambda: trio.run(send))
        assert {int(receiver.recv(16)) for _ in range(20)} == set(range(20))
