"""The networks of a laboratory: switches at a router, cables to them, and relays in the cables."""

import ctypes
import fcntl
import itertools
import json
import socket
import struct
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field
from functools import partial
from typing import Final

from real import relay
from real.namespaces import inside, ip, namespace
from real.processes import eventually
from real.relay import Shape

_SIOCETHTOOL: Final = 0x8946
_ETHTOOL_STXCSUM: Final = 0x17


class Network:
    """A switch at the router: 10.0.N.0/24 and fd00:0:0:N::/64."""

    def __init__(self, router: str, number: int) -> None:
        self.router = router
        self.bridge = f"net{number}"
        self.gateway = f"10.0.{number}.254"
        self.gateway6 = f"fd00:0:0:{number}::fe"
        self._number = number
        self._hosts = itertools.count(1)
        ip("-n", router, "link", "add", self.bridge, "type", "bridge", "mcast_snooping", "0")
        ip("-n", router, "addr", "add", f"{self.gateway}/24", "dev", self.bridge)
        ip("-n", router, "addr", "add", f"{self.gateway6}/64", "dev", self.bridge, "nodad")
        ip("-n", router, "link", "set", self.bridge, "up")

    def next_addresses(self) -> tuple[str, str]:
        """Return an IPv4 and an IPv6 address that no host has used."""
        host = next(self._hosts)
        return f"10.0.{self._number}.{host}", f"fd00:0:0:{self._number}::{host:x}"


@dataclass(slots=True)
class Interface:
    """A network interface of a host, with its cable to a switch."""

    namespace: str
    name: str
    port: str
    """The end of the cable at the router."""
    network: Network
    gateway: bool
    """Whether the host has its default route here."""
    addresses: list[str] = field(default_factory=list)

    def plug(self) -> None:
        """Connect the other end of the cable to the network's switch."""
        ip("-n", self.network.router, "link", "set", self.port, "master", self.network.bridge, "up")
        _await_carrier(self.namespace, self.name)

    def set_carrier(self, up: bool) -> None:
        """Unplug the cable from the switch, or plug it in; the host notices either."""
        ip("-n", self.network.router, "link", "set", self.port, "up" if up else "down")

    def set_addresses(self, *addresses: str) -> None:
        """Replace the interface's addresses, and update the default routes."""
        for old in set(self.addresses) - set(addresses):
            self._address("del", old)
        for new in addresses:
            if new not in self.addresses:
                self._address("add", new)
        self.addresses = list(addresses)
        self.set_routes()

    def set_routes(self) -> None:
        if not self.gateway:
            return
        if any(":" not in each for each in self.addresses):
            self._route("-4", self.network.gateway)
        if any(":" in each for each in self.addresses):
            self._route("-6", self.network.gateway6)

    def _address(self, action: str, address: str) -> None:
        length = 64 if ":" in address else 24
        # Skip duplicate detection, which would delay an address that is unique anyway.
        extra = ["nodad"] if ":" in address and action == "add" else []
        ip("-n", self.namespace, "addr", action, f"{address}/{length}", "dev", self.name, *extra)

    def _route(self, family: str, gateway: str) -> None:
        ip(family, "-n", self.namespace, "route", "replace", "default", "via", gateway)


def lay_cable(host: str, name: str, port: str, router: str) -> None:
    """Connect an interface of a host to a port at the router."""
    ip("-n", host, "link", "add", name, "type", "veth", "peer", "name", port, "netns", router)
    _finish_packets(host, name)
    _finish_packets(router, port)
    ip("-n", host, "link", "set", name, "up")


def _await_carrier(host: str, name: str) -> None:
    """Wait until the host sees the carrier; until then it drops packets."""
    command = ["ip", "-n", host, "-brief", "link", "show", name]
    eventually(lambda: " UP " in subprocess.check_output(command, text=True), 30)


def _finish_packets(host: str, name: str) -> None:
    """Make a host compute checksums and split segments, as packets on a real cable need.

    Otherwise rules would see packets of 64 KiB, and relays would copy unfinished ones.
    """

    def switch_off() -> None:
        value = ctypes.create_string_buffer(struct.pack("=II", _ETHTOOL_STXCSUM, 0), 8)
        # struct ifreq, with a pointer to struct ethtool_value
        request = struct.pack("16sP16x", name.encode(), ctypes.addressof(value))
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as handle:
            fcntl.ioctl(handle, _SIOCETHTOOL, request)

    inside(host, switch_off)


class Relay:
    """Controls the relay in a host's cable."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self._await_ready()

    def shape(self, *, outbound: Shape | None = None, inbound: Shape | None = None) -> None:
        """Replace the faults of both directions, as seen from the host; None means no fault."""
        shapes = [asdict(each or Shape()) for each in (outbound, inbound)]
        assert self._process.stdin is not None
        print(json.dumps(shapes), file=self._process.stdin, flush=True)
        self._await_ready()

    def _await_ready(self) -> None:
        assert self._process.stdout is not None
        assert self._process.stdout.readline() == "ready\n", "the relay has ended"


def lay_relayed_cable(stack: ExitStack, host: str, name: str, port: str, router: str) -> Relay:
    """Connect a host like `lay_cable`, with a relay in the middle of the cable."""
    middle = stack.enter_context(namespace(f"{host}-relay"))
    lay_cable(host, name, "host", middle)
    lay_cable(middle, "router", port, router)
    ip("-n", middle, "link", "set", "host", "up")
    ip("-n", router, "link", "set", port, "up")
    for end in ("host", "router"):
        _await_carrier(middle, end)
    process = subprocess.Popen(
        ["ip", "netns", "exec", middle, sys.executable, "-P", relay.__file__, "host", "router"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )
    stack.callback(partial(_end, process))
    return Relay(process)


def _end(process: subprocess.Popen[str]) -> None:
    process.kill()
    process.communicate()
