"""A partition by a firewall's REJECT: each side sees the ports of the other one as closed."""

from contextlib import contextmanager, nullcontext

from gossamer.simulations import DROP, Rule
from gossamer.simulations.network import PacketKind
from gossamer.simulations.network._packet import PortUnreachable


class _NoReplies(Rule):
    """Drops what the hosts in `side` send on streams to others, except for requests to connect."""

    def __init__(self, side):
        self._side = side

    def judge(self, packet, fabric):
        is_outbound = packet.source[0] in self._side and packet.destination[0] not in self._side
        is_reply = packet.kind is PacketKind.STREAM and not packet.opens_stream
        return DROP if is_outbound and is_reply else None


@contextmanager
def rejecting(fabric, side, *, only_outbound=False):
    """Reject datagrams and connections between the IP addresses in `side` and all others."""

    class Ports(dict):
        is_crossing = False

        def get(self, address):
            return None if self.is_crossing else super().get(address)

    def before_delivery(packet):
        ports.is_crossing = (packet.source[0] in side) != (packet.destination[0] in side)
        ports.is_crossing &= packet.source[0] in side or not only_outbound
        ports.is_crossing &= not isinstance(packet, PortUnreachable)

    fabric.ports = ports = Ports(fabric.ports)
    fabric.observer = before_delivery
    try:
        with fabric.add(_NoReplies(side)) if only_outbound else nullcontext():
            yield
    finally:
        fabric.ports, fabric.observer = dict(ports), None
