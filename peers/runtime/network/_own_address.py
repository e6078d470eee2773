"""Chooses the address that a peer announces, at its start and when its host's addresses change.

The operator's setting wins: an address, a name to look up, or an interface.
Otherwise the peer takes the address to which it is bound.
If it is bound to all, it takes an address of this host, and never one that only others see, as
behind NAT:

1. the address at which others see it, if no peer reaches it at the previous one,
2. the address of the route to a seed or a member on another host, where the other peers are too,
3. the address of the default route,
4. the first of an interface that leads to other hosts,
5. loopback, which only the peers of this host can use.

A seed may be a virtual address, which moves between hosts. The peer whose host has it now does not
take it for its own.

A peer that listens on both IPv4 and IPv6 announces a second address, of the other version.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress

from gossamer.gossip import Address, Speaker, compose, family_of, frozen, is_loopback, the_setting
from gossamer.peers.model import (
    ConfigError,
    HostAddress,
    format_address,
    is_wildcard,
    leads_elsewhere,
    numeric,
    parse_advertise,
)
from gossamer.peers.runtime.settings import PeerConfig

from ._network import Network

# Addresses for documentation (RFC 5737, RFC 3849). The peer only asks the routing table, and sends
# nothing; no host has these addresses, so no route is special.
ANYWHERE: tuple[Address, ...] = (("192.0.2.1", 9), ("2001:db8::1", 9))
_LOOPBACK = ("127.0.0.1", "::1")


@frozen
class OwnAddresses:
    """The addresses that a peer announces."""

    address: Address
    second: Address | None = None
    """An address of the other version of IP, if this host has one."""
    sure: bool = True
    """Whether a setting or a route gave the address; if not, this host may get a better one."""


class OwnAddress:
    """Finds the address that this peer announces."""

    def __init__(self, config: PeerConfig, network: Network, bound: Address) -> None:
        self._network = network
        self._bound = bound
        self._given = config.advertise
        self._six = ":" in bound[0]
        self._four = not self._six or bound[0] == "::"

    @property
    def is_free(self) -> bool:
        """Whether the operator left the choice to the peer."""
        return self._given is None and is_wildcard(self._bound[0])

    @property
    def setting(self) -> str | None:
        """The setting that fixes the address; None if it may change while the peer runs."""
        if self._given is None:
            return None if self.is_free else "bind"
        interface, host, _ = parse_advertise(self._given)
        return "advertise" if interface is None and numeric(host) is not None else None

    def describe_wait(self, me: Speaker = Speaker.PEER) -> str:
        """Return the sentence of the log while this peer has no address to announce."""
        interface = None if self._given is None else parse_advertise(self._given)[0]
        if interface is None:
            return f"this host has no address that others reach; {me} waits for one"
        known = dict.fromkeys(_card(each) for each in self._network.addresses())
        if interface in known:
            return compose(
                f"the interface {interface}, which ",
                the_setting("advertise"),
                f" names, has no address that others reach; {me} waits for one",
            )
        return compose(
            f"this host has no interface {interface}, which ",
            the_setting("advertise"),
            f" names, only {', '.join(known) or 'none at all'}; {me} waits for it",
        )

    def hosts(self) -> list[str]:
        """Return the addresses that this host has now."""
        return [each.host for each in self._network.addresses() if each.host]

    def is_guess(self, address: Address, others: Iterable[Address]) -> bool:
        """Whether this host has alternatives to an address, and none of `others` is elsewhere."""
        if not self.is_free or is_loopback(address[0]):
            return False
        hosts = self.hosts()
        choices = {host for host in self._usable(hosts) if family_of(host) == family_of(address[0])}
        return len(choices) > 1 and all(is_loopback(host) or host in hosts for host, _ in others)

    async def find(self, others: Sequence[Address], *, seen: Address | None = None) -> OwnAddresses:
        """Return the addresses to announce.

        `others` are the addresses of seeds and members; `seen` is the address at which they see
        this peer. Raises `ConfigError` if the operator's setting gives no address.
        """
        if self._given is None:
            return (
                await self.choose(others, seen=seen) if self.is_free else OwnAddresses(self._bound)
            )
        interface, host, port = parse_advertise(self._given)
        if interface is None:
            return await self.pair((await self._resolve(host, port), port), others)
        own = self._usable(self._hosts_of(interface))
        return self._pair(own[0] if own else "", own, port=port, sure=bool(own))

    async def choose(
        self, others: Sequence[Address], *, seen: Address | None = None
    ) -> OwnAddresses:
        """Return the addresses to announce if the operator has set none."""
        own, routed = self._usable(self.hosts()), await self._sources(others)
        # Without a default route, a virtual address may come first; better that than none.
        virtual = self._virtual(others)
        own = [host for host in own if host not in virtual] or own
        if seen is not None and seen[0] in own:
            routed.insert(0, seen[0])
        hosts = [*routed, *own]
        return self._pair(hosts[0] if hosts else "", hosts, sure=bool(routed))

    async def pair(self, address: Address, others: Sequence[Address]) -> OwnAddresses:
        """Return an address with the one in the other version of IP that this host has now."""
        hosts = [*await self._sources(others), *self._usable(self.hosts())]
        return self._pair(address[0], hosts, port=address[1])

    async def reroute(self, address: Address, seeds: Sequence[Address]) -> Address:
        """Return the address at which the route to the seeds begins now, in the same IP version."""
        family = family_of(address[0])
        hosts = (host for host in await self._sources(seeds) if family_of(host) == family)
        return next(hosts, address[0]), address[1]

    def find_loopback(self, like: str) -> OwnAddresses:
        """Return the loopback address of the family that another one has."""
        return self._pair(_LOOPBACK[":" in like], [])

    def _pair(
        self, first: str, hosts: Iterable[str], *, port: int = 0, sure: bool = True
    ) -> OwnAddresses:
        """Return an address (loopback if it is empty), and the first one of the other family."""
        first = first or _LOOPBACK[not self._four]
        if is_loopback(first):
            hosts = [host for host in _LOOPBACK if host in self.hosts()]
        second = None
        if self._four and self._six:
            second = next((host for host in hosts if family_of(host) != family_of(first)), None)
        own_port = self._bound[1]
        return OwnAddresses((first, port or own_port), (second, own_port) if second else None, sure)

    def _usable(self, hosts: Iterable[str]) -> list[str]:
        """Return the addresses at which this peer listens and which other hosts can reach."""
        return [
            host
            for host in hosts
            if (self._six if ":" in host else self._four) and leads_elsewhere(host)
        ]

    async def _sources(self, targets: Sequence[Address]) -> list[str]:
        """Return the addresses of this host on the routes to others, and to anywhere."""
        found = []
        virtual = self._virtual(targets)
        for target in (*targets, *ANYWHERE):
            with suppress(OSError):  # no route there
                if not is_loopback(target[0]) and target[0] not in virtual:
                    found.append(await self._network.source_for(target))
        return self._usable(found)

    def _virtual(self, targets: Sequence[Address]) -> set[str]:
        """Return the addresses of this host among these that are most likely virtual.

        Such an address comes beside another one of its interface, or is a network of its own.
        """
        wanted = {host for host, _ in targets}
        first: dict[tuple[str, int], str] = {}
        found = set()
        for each in self._network.addresses():
            if each.host:
                usual = first.setdefault((_card(each), family_of(each.host)), each.host)
                if each.host in wanted and (each.is_single or each.host != usual):
                    found.add(each.host)
        return found

    def _hosts_of(self, interface: str) -> list[str]:
        """Return the addresses of an interface, which may have none yet, or not be there yet."""
        known = self._network.addresses()
        return [each.host for each in known if _card(each) == interface and each.host]

    async def _resolve(self, host: str, port: int) -> str:
        """Return the address that the operator gave, or that a name has now."""
        literal = numeric(host)
        if literal is not None:
            return literal
        try:
            found = [each for each, _ in await self._network.resolve(host, port)]
        except OSError:
            raise ConfigError(
                "advertise",
                f"advertise {self._given} does not resolve: give an IP address of this host, or"
                " interface:NAME",
            ) from None
        # `/etc/hosts` often gives this host the address 127.0.1.1, which others cannot use.
        found = [each for each in found if host == "localhost" or not is_loopback(each)]
        if not found:
            raise ConfigError(
                "advertise",
                f"advertise {self._given} resolves to loopback on this host, which others cannot"
                " reach: give an IP address of this host, or interface:NAME",
            )
        same = [each for each in found if (":" in each) == (":" in self._bound[0])]
        return (same or found)[0]


def _card(address: HostAddress) -> str:
    """Return the interface of an address; Linux names further ones of `eth0` like `eth0:1`."""
    return address.interface.partition(":")[0]


def refuse_loopback(address: Address, seeds: Sequence[Address]) -> None:
    """Raise `ConfigError` if the address is loopback and a seed is on another host."""
    elsewhere = [seed for seed in seeds if not is_loopback(seed[0])]
    if elsewhere and is_loopback(address[0]):
        raise ConfigError(
            "advertise",
            compose(
                f"seed {format_address(elsewhere[0])} cannot reach this peer at"
                f" {format_address(address)}, which is loopback: give an address of this host"
                " that others reach with ",
                the_setting("advertise"),
                " or ",
                the_setting("bind"),
            ),
        )
