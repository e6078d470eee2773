"""A partition by a firewall's REJECT: each side sees the ports of the other one as closed."""

from contextlib import contextmanager

from gossamer.simulations.network._packet import PortUnreachable


@contextmanager
def rejecting(fabric, side):
    """Reject datagrams and connections between the IP addresses in `side` and all others."""

    class Ports(dict):
        is_crossing = False

        def get(self, address):
            return None if self.is_crossing else super().get(address)

    def before_delivery(packet):
        ports.is_crossing = (packet.source[0] in side) != (packet.destination[0] in side)
        ports.is_crossing &= not isinstance(packet, PortUnreachable)

    fabric.ports = ports = Ports(fabric.ports)
    fabric.observer = before_delivery
    try:
        yield
    finally:
        fabric.ports, fabric.observer = dict(ports), None
