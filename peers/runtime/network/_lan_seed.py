"""The seed `mdns:NAME`: where a peer announces itself, and which announced addresses it takes.

Peers with the same name and cluster form a *group*. Keys play no part here: the handshake checks
them, as for any other seed.
"""

import secrets
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from hashlib import sha256

import trio

from gossamer.gossip import Absence, Address, Resolved, family_of, is_loopback
from gossamer.peers.model import is_wildcard, leads_elsewhere

from ._network import Network
from ._own_address import ANYWHERE

MAX_ADDRESSES = 16
# Each one needs two sockets.
MAX_ANNOUNCED = 16
# In seconds. A responder repeats a record only after a second (RFC 6762, section 6).
_FIRST_LOOKUP_TIME = 1.5
# In seconds: the other responses to a query follow the first one within this time.
_RESPONSE_SPREAD = 0.3
# In seconds. With too many addresses, others get their turn after this time.
_SAMPLE_TIME = 30.0
_POLL_INTERVAL = 0.02
_CLOSE_TIMEOUT = 2.0

NOBODY_ANNOUNCED = Resolved(
    (), "has found no other peer on this LAN", is_optional=True, is_discovered=True
)


class LanSeed:
    """Announces this peer until it is closed; calls `changed` when the group has changed.

    `isolated` gets the cause when no other host can hear this peer.
    """

    def __init__(
        self,
        name: str,
        cluster: str,
        network: Network,
        bound: Address,
        changed: Callable[[], None],
        isolated: Callable[[str], None],
    ) -> None:
        from ._mdns import MdnsThread

        self._network = network
        self._bound = bound
        self._salt = secrets.token_hex(8)
        self._first_lookup_ends = trio.current_time() + _FIRST_LOOKUP_TIME
        token = trio.lowlevel.current_trio_token()

        def notify(callback: Callable[..., None], *args: str) -> None:
            with suppress(trio.RunFinishedError):
                token.run_sync_soon(callback, *args, idempotent=True)

        # A digest fits into a DNS label, whatever the two names are.
        group = sha256(f"{name}\0{cluster}".encode()).hexdigest()[:16]
        self._thread = MdnsThread(group, bound[1], self._announced_hosts, partial(notify, changed))
        if not is_loopback(bound[0]):  # that is a choice
            self._thread.on_isolation = partial(notify, isolated)
        self._thread.start()

    async def look_up(self) -> Resolved:
        """Return the other peers' addresses; the first call waits briefly for responses."""
        with trio.move_on_at(self._first_lookup_ends):
            while not self._sample():  # noqa: ASYNC110 - another thread changes it
                await trio.sleep(_POLL_INTERVAL)
            await trio.sleep(_RESPONSE_SPREAD)
        self._first_lookup_ends = trio.current_time()
        if error := self._thread.error:
            why = f"cannot use UDP port 5353 ({error}): free that port, or give a peer's address"
            return Resolved((), why, Absence.UNKNOWN, is_discovered=True)
        if addresses := await self._by_route(self._sample()):
            return NOBODY_ANNOUNCED._replace(addresses=addresses, why="")
        return NOBODY_ANNOUNCED

    async def aclose(self) -> None:
        """Withdraw the announcements, even if the task is cancelled."""
        self._thread.stop()
        with trio.move_on_after(_CLOSE_TIMEOUT, shield=True):
            # Python may be exiting, and then starts no thread that could wait for this one.
            while self._thread.is_alive():  # noqa: ASYNC110
                await trio.sleep(_POLL_INTERVAL)

    def _announced_hosts(self) -> list[str]:
        """Return an address of each interface and IP version at which this peer listens."""
        if not is_wildcard(self._bound[0]):
            return [self._bound[0]]
        first: dict[tuple[str, int], str] = {}
        for interface, host, _ in self._network.addresses():
            if host and leads_elsewhere(host) and self._has_family_of(host):
                first.setdefault((interface, family_of(host)), host)
        # Without a network, the peers of this host still meet.
        return list(first.values())[:MAX_ANNOUNCED] or ["127.0.0.1"]

    def _has_family_of(self, host: str) -> bool:
        return self._bound[0] == "::" or family_of(host) == family_of(self._bound[0])

    def _own_hosts(self) -> set[str]:
        return {address.host for address in self._network.addresses()}

    def _sample(self) -> list[Address]:
        """Return some usable addresses; each peer takes others, so that large groups merge too."""
        announced = self._announced_hosts()
        is_in_reach = is_loopback if is_loopback(announced[0]) else leads_elsewhere
        others = self._thread.addresses - {(host, self._bound[1]) for host in announced}
        usable = [at for at in others if is_in_reach(at[0]) and self._has_family_of(at[0])]
        own_hosts = self._own_hosts()
        turn = trio.current_time() // _SAMPLE_TIME
        usable.sort(key=lambda at: (at[0] in own_hosts, hash(f"{self._salt} {turn} {at}")))
        return usable[:MAX_ADDRESSES]

    async def _by_route(self, addresses: list[Address]) -> tuple[Address, ...]:
        """Order the addresses that have a route; the first one decides this peer's own address.

        Other hosts come first, then IPv4, then the network of the default route.
        """
        sources: dict[Address, str] = {}
        for target in (*addresses, *ANYWHERE):
            with suppress(OSError):
                sources[target] = await self._network.source_for(target)
        default_sources = {sources.pop(target, None) for target in ANYWHERE}
        own_hosts = self._own_hosts()

        def rank(address: Address) -> tuple[bool, bool, bool, Address]:
            host = address[0]
            return host in own_hosts, ":" in host, sources[address] not in default_sources, address

        return tuple(sorted(sources, key=rank))
