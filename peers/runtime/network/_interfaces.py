"""The addresses of this host, and the moments at which they may have changed.

On Linux the kernel reports each change (rtnetlink(7)). The peer does not parse the report, but
reads all interfaces again, which takes a fraction of a millisecond.
On other systems there are no reports; the peer reads the interfaces every few seconds.
"""

import socket
from collections.abc import Callable

import trio
from ifaddr import get_adapters

from gossamer.peers.model import HostAddress, numeric
from gossamer.peers.system.process import close_when_forked

# <linux/rtnetlink.h>: links, and addresses and routes of both families. Python names none of them.
_GROUPS = 0x1 | 0x10 | 0x40 | 0x100 | 0x400
_MESSAGE_BYTES = 65536


def host_addresses() -> list[HostAddress]:
    """Return all addresses of this host, in the order of the system; raises `OSError`.

    An interface without an address has one empty entry.
    """
    adapters = get_adapters(include_unconfigured=True)
    found = []
    for adapter in adapters:
        if not adapter.ips:
            found.append(HostAddress(adapter.name, ""))
        for each in adapter.ips:
            # An IPv6 address comes with its flow and its zone.
            host = numeric(each.ip if isinstance(each.ip, str) else each.ip[0])
            if host is not None:
                bits = 128 if ":" in host else 32
                found.append(HostAddress(adapter.name, host, each.network_prefix == bits))
    return found


async def watch_addresses(changed: Callable[[], None]) -> None:
    """Call `changed` whenever the system reports a change of addresses or routes."""
    try:
        reports = close_when_forked(
            socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        )
    except AttributeError, OSError:
        return  # another system, or one that forbids it
    with reports:
        try:
            reports.bind((0, _GROUPS))
            reports.setblocking(False)
        except OSError:
            return
        while True:
            await trio.lowlevel.wait_readable(reports)
            _empty(reports)
            changed()


def _empty(reports: socket.socket) -> None:
    try:
        while reports.recv(_MESSAGE_BYTES):
            pass
    except OSError:
        pass  # nothing more, or more than the kernel could keep
