"""A laboratory for real peers: hosts in network namespaces, behind a router with faults.

    with open_network_lab(tmp_path) as lab:
        one, two = lab.hosts(2)
        a = one.peer("a")
        b = two.peer("b", "--join", one.seed)
        eventually(lambda: len(a.members("alive")) == 2, 30)
        with lab.drop(one, two, transport="udp"):
            ...

The block's end stops everything. Two laboratories on one machine cannot reach each other.

`lab.host()` makes a host with its own addresses, `/etc/hosts`, DNS server and hostname.
`host.peer(..., clock=-86400)` sets the peer's wall clock back by a day. The faults are `lab.drop`,
`lab.cut`, `lab.translate`, `host.change_address` and `host.relay`.
"""

import itertools
import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property, partial
from pathlib import Path
from typing import Final

import pytest

from real.faults import Fault, Firewall, Translation, Transport
from real.lab_peers import NEIGHBOR, LabPeer
from real.name_server import NameServer, serve_names
from real.namespaces import inside, ip, namespace
from real.processes import GOSSAMER, everywhere
from real.wires import Interface, Network, Relay, lay_cable, lay_relayed_cable

PORT: Final = 7940
HTTP_PORT: Final = 8761
NEIGHBOR_PORT: Final = 7950
# Shorter intervals, for tests that do not depend on the default ones.
QUICK: Final = {"probe_interval": 0.2, "probe_timeout": 0.1, "gossip_interval": 0.1}

_ETC = Path("/etc/netns")
_RUN = Path("/run/netns")
_NO_DETECTION = Path("/proc/sys/net/ipv6/conf/default/accept_dad")
_FILTERS_BRIDGES = Path("/proc/sys/net/bridge/bridge-nf-call-iptables")
_numbers = itertools.count()


class Host:
    """One host of a laboratory, with its interfaces, its `/etc` files and its peers."""

    def __init__(self, lab: NetworkLab, name: str, hostname: str) -> None:
        self.name = name
        self.hostname = hostname
        self.namespace = lab.start_namespace(name)
        self.directory = lab.directory / name
        self.directory.mkdir()
        self.interfaces: list[Interface] = []
        self.relay: Relay | None = None
        self._lab = lab
        self._peers: list[LabPeer] = []
        self.neighbor: LabPeer | None = None
        self.set_names({})
        self._write("resolv.conf", ["nameserver 127.0.0.1"])

    # Addresses

    @property
    def addresses(self) -> list[str]:
        """All addresses; the first interface comes first."""
        return [each for interface in self.interfaces for each in interface.addresses]

    @property
    def address(self) -> str:
        """The first address."""
        return self.addresses[0]

    @property
    def seed(self) -> str:
        """The address at which other peers join through the first peer of this host."""
        return f"[{self.address}]:{PORT}" if ":" in self.address else f"{self.address}:{PORT}"

    def change_address(self, network: Network | None = None) -> str:
        """Take new addresses, as from DHCP, in this or another network; return the first."""
        interface = self.interfaces[0]
        if network is not None:
            interface.network = network
            interface.plug()
        four, six = interface.network.next_addresses()
        interface.set_addresses(*(six if ":" in old else four for old in interface.addresses))
        self._lab.firewall.apply()
        return self.address

    # Names

    def set_names(self, names: Mapping[str, str | list[str]]) -> None:
        """Replace all names in `/etc/hosts`, except localhost, by these names and addresses."""
        lines = ["127.0.0.1 localhost"]
        for name, given in names.items():
            addresses = [given] if isinstance(given, str) else given
            lines += [f"{address} {name}" for address in addresses]
        self._write("hosts", lines)

    def use_dns(self) -> None:
        """Resolve names that `/etc/hosts` lacks with the server `lab.dns`."""
        self.set_servers(self.interfaces[0].network.gateway)

    def set_servers(self, *addresses: str, timeout: int = 1) -> None:
        """Resolve names with these servers, and wait so many seconds for each."""
        servers = [f"nameserver {address}" for address in addresses]
        self._write("resolv.conf", [*servers, f"options timeout:{timeout} attempts:1"])

    def _write(self, name: str, lines: list[str]) -> None:
        # Write in place, because running peers have this very file mounted as their /etc/NAME.
        (_ETC / self.namespace / name).write_text("\n".join([*lines, ""]))

    # Programs

    @property
    def prefix(self) -> list[str]:
        """The words before a command that make it run on this host."""
        naming = 'echo "$0" > /proc/sys/kernel/hostname && exec "$@"'
        return [
            *("ip", "netns", "exec", self.namespace),
            *("unshare", "--uts", "sh", "-c", naming, self.hostname),
        ]

    def peer(
        self,
        name: str = "",
        *flags: str,
        clock: float | None = None,
        data: Path | None = None,
        serves: bool = True,
        program: Sequence[str] = GOSSAMER,
    ) -> LabPeer:
        """Start `gossamer run`, and wait until it serves, unless `serves` is false.

        `clock` sets the peer's wall clock this many seconds ahead. The first peer of a host has the
        default ports, and further ones the next free ports. `program` runs another version.
        """
        number = sum(peer.process.poll() is None for peer in self._peers)
        if number and "--bind" not in flags:
            flags = (*flags, "--bind", f"0.0.0.0:{PORT + number}")
        if number and "--http" not in flags:
            flags = (*flags, "--http", f"127.0.0.1:{HTTP_PORT + number}")
        if self._lab.settings is not None and "--config" not in flags:
            flags = (*flags, "--config", str(self._lab.settings))
        peer = LabPeer(self, name, *flags, clock=clock, data=data, serves=serves, program=program)
        self._lab.stack.callback(peer.kill)
        self._peers.append(peer)
        if self._lab.has_neighbors and self.neighbor is None:
            self.neighbor = self._start_neighbor(flags)
        return peer

    def _start_neighbor(self, flags: Sequence[str]) -> LabPeer:
        """Start a peer with the flags of the first one but other ports, which also joins that."""
        own = ["--join", f"127.0.0.1:{PORT}", "--http", "127.0.0.1:0"]
        if "--bind" not in flags:
            own += ["--bind", f"[::]:{NEIGHBOR_PORT}"]
        for option, value in zip(flags[::2], flags[1::2], strict=True):
            moved = value.replace(f":{PORT}", f":{NEIGHBOR_PORT}")
            own += [option, value if option == "--join" else moved]
        neighbor = LabPeer(self, NEIGHBOR + self.name, *own, clock=None, data=None, serves=True)
        self._lab.stack.callback(neighbor.kill)
        return neighbor

    def run(self, *command: str, limit: float = 60.0) -> subprocess.CompletedProcess[str]:
        """Run any other program on this host, and wait for its end."""
        return subprocess.run(
            [*self.prefix, *command], check=False, capture_output=True, text=True, timeout=limit
        )

    @contextmanager
    def start(self, *command: str) -> Iterator[subprocess.Popen[str]]:
        """Start any other program on this host, with pipes; the end of the block kills it."""
        with subprocess.Popen(
            [*self.prefix, *command],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        ) as process:
            try:
                yield process
            finally:
                process.kill()

    def pids(self) -> list[int]:
        """Return the processes that run on this host."""
        return _pids_in(self.namespace)

    def call[T](self, call: Callable[[], T]) -> T:
        """Run `call` in the network of this host, and return its result."""
        return inside(self.namespace, call)


class NetworkLab:
    """Hosts, their networks, and the router between them with its faults."""

    def __init__(self, directory: Path, stack: ExitStack, settings: Path | None) -> None:
        self.directory = directory
        self.stack = stack
        self.settings = settings
        self.has_neighbors = False
        """Whether the first peer of each host gets a second one, which `members` leaves out."""
        self._tag = f"gossamer-{os.getpid()}-{next(_numbers)}"
        self._ports = itertools.count(1)
        self._networks = itertools.count(1)
        self._public = itertools.count(1)
        self._router = self.start_namespace("router")
        for family in ("ipv4/ip_forward", "ipv6/conf/all/forwarding"):
            switch = Path("/proc/sys/net") / family
            inside(self._router, partial(switch.write_text, "1"))
        # Packets that are switched inside a network must skip address translation.
        if _FILTERS_BRIDGES.exists():
            inside(self._router, partial(_FILTERS_BRIDGES.write_text, "0"))
        self.firewall = Firewall(self._router)

    def start_namespace(self, name: str) -> str:
        """Make a namespace with its own files in /etc."""
        full = f"{self._tag}-{name}"
        (_ETC / full).mkdir(parents=True)
        self.stack.callback(shutil.rmtree, _ETC / full)
        self.stack.enter_context(namespace(full))
        # Every address is unique, so skip duplicate detection, which would delay its use.
        inside(full, lambda: _NO_DETECTION.write_text("0"))
        ip("-n", full, "link", "set", "lo", "up")
        return full

    def network(self) -> Network:
        """Make a network for hosts."""
        return Network(self._router, next(self._networks))

    def host(
        self,
        name: str | None = None,
        network: Network | None = None,
        *,
        hostname: str | None = None,
        ipv4: bool = True,
        ipv6: bool = False,
        gateway: bool = True,
        relay: bool = False,
    ) -> Host:
        """Make a host, in a new network unless you pass one.

        `gateway=False`: the host has no default route, as in an internal container network.
        `relay=True`: `host.relay.shape` can delay, lose, duplicate and reorder its packets.
        """
        name = name or f"host{next(self._ports)}"
        host = Host(self, name, hostname or name)
        self.plug(host, network, ipv4=ipv4, ipv6=ipv6, gateway=gateway, relay=relay)
        return host

    def hosts(self, count: int, network: Network | None = None) -> list[Host]:
        """Make hosts, each in a new network unless you pass one."""
        return [self.host(network=network) for _ in range(count)]

    def plug(
        self,
        host: Host,
        network: Network | None = None,
        *,
        ipv4: bool = True,
        ipv6: bool = False,
        gateway: bool = False,
        relay: bool = False,
    ) -> Interface:
        """Add an interface to a host."""
        network = network or self.network()
        name, port = f"eth{len(host.interfaces)}", f"port{next(self._ports)}"
        if relay:
            host.relay = lay_relayed_cable(self.stack, host.namespace, name, port, self._router)
        else:
            lay_cable(host.namespace, name, port, self._router)
        interface = Interface(host.namespace, name, port, network, gateway)
        interface.plug()
        four, six = network.next_addresses()
        interface.set_addresses(*[four] * ipv4, *[six] * ipv6)
        host.interfaces.append(interface)
        return interface

    def mesh(self, count: int, *flags: str) -> list[LabPeer]:
        """Start peers `peer1`, `peer2`, …, one per host, and wait until each lists all others."""
        hosts = self.hosts(count)
        peers = [hosts[0].peer("peer1", *flags)]
        for number, host in enumerate(hosts[1:], 2):
            peers.append(host.peer(f"peer{number}", "--join", hosts[0].seed, *flags))
        everywhere(peers, lambda peer: len(peer.members("alive")) == count, 60)
        return peers

    @cached_property
    def dns(self) -> NameServer:
        """A DNS server, started on first use; `host.use_dns()` makes a host use it."""
        return self.stack.enter_context(serve_names(self._router))

    # Faults

    def drop(
        self,
        source: Host | None = None,
        target: Host | None = None,
        *,
        transport: Transport | None = None,
        above: int | None = None,
        refuse: bool = False,
        share: float = 1.0,
    ) -> Fault:
        """Drop packets from one host to another; None means any host.

        `above` drops only packets with more than this many bytes. `refuse` notifies the sender, as
        REJECT does. `share` drops only that share of the packets, at random.
        """
        return self.firewall.add(
            Fault(self.firewall, source, target, transport, above, refuse, share)
        )

    def cut(self, *groups: list[Host], refuse: bool = False) -> None:
        """Drop all packets between hosts of different groups, until `heal`; `refuse` as in `drop`.

        All links fail together. One by one, they would make a series of different partitions.
        """
        self.firewall.add_all(
            Fault(self.firewall, source, target, transport, None, refuse, 1.0)
            for one, other in itertools.permutations(groups, 2)
            for source, target in itertools.product(one, other)
            for transport in (("udp", "tcp") if refuse else (None,))
        )

    def heal(self) -> None:
        """End all faults."""
        self.firewall.heal()

    def translate(
        self, host: Host, forward: Mapping[int, int] | None = None, *, change_ports: bool = False
    ) -> str:
        """Put a host behind NAT, before its peers start; return its public address.

        Others reach it only there, at the ports of `forward`, and never at its own address.
        """
        public = f"10.200.0.{next(self._public)}"
        self.firewall.translate(Translation(host, public, dict(forward or {}), change_ports))
        return public


def _pids_in(name: str) -> list[int]:
    found = subprocess.run(
        ["ip", "netns", "pids", name], check=False, capture_output=True, text=True
    )
    return [int(number) for number in found.stdout.split()]


def _remove_remains() -> None:
    """Remove the namespaces, files and processes of laboratories whose own process was killed."""
    for name in {path.name for folder in (_RUN, _ETC) for path in folder.glob("gossamer-[0-9]*")}:
        if (Path("/proc") / name.split("-")[1]).exists():
            continue
        # Another test may clean up at the same moment, so anything can already be missing.
        for pid in _pids_in(name):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        subprocess.run(["ip", "netns", "del", name], check=False, capture_output=True)
        shutil.rmtree(_ETC / name, ignore_errors=True)


@contextmanager
def open_network_lab(
    directory: Path, protocol: Mapping[str, float] | None = None, *, trusted: bool = True
) -> Iterator[NetworkLab]:
    """Open an empty laboratory; `protocol` has settings for all its peers, such as `QUICK`.

    While it is `trusted`, the peers that this process starts need neither a key nor tokens. Tests
    of the manual turn that off; a shell of `real.shells` never inherits it.
    """
    settings = None
    if protocol:
        settings = directory / "lab.toml"
        lines = [f"{name} = {value}" for name, value in protocol.items()]
        settings.write_text("\n".join(["[protocol]", *lines, ""]))
    _remove_remains()
    with ExitStack() as stack:
        if trusted:
            variables = stack.enter_context(pytest.MonkeyPatch.context())
            variables.setenv("GOSSAMER_TRUST_NETWORK", "gossip,api")
        yield NetworkLab(directory, stack, settings)
