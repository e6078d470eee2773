"""Announces a peer by multicast DNS, and hears the others; only this file imports zeroconf.

- All peers use one DNS-SD service type. An instance name begins with the peer's group.
- Each interface has a responder of its own, which announces only that interface's address
  (RFC 6762, section 6.2). So others never hear an address of a network that they are not on.
- A peer queries unless another one has just done so: one query per interval serves the whole LAN.
  zeroconf's browser would notice the end of a partition only after many minutes.
- An address gets its responder once it can be bound. zeroconf would go on without a socket.

zeroconf needs asyncio, so it runs in a thread.
"""

import asyncio
import errno
import logging
import random
import secrets
import socket
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from math import inf
from threading import Thread, current_thread

from dns.rdataclass import IN
from dns.rdatatype import PTR
from zeroconf import (
    DNSOutgoing,
    DNSPointer,
    DNSQuestion,
    Error as ZeroconfError,
    RecordUpdate,
    RecordUpdateListener,
    ServiceInfo,
    Zeroconf,
)
from zeroconf.asyncio import AsyncZeroconf

from gossamer.gossip import Address
from gossamer.peers.model import leads_elsewhere

SERVICE_TYPE = "_gossamer._udp.local."
# In seconds. An announcement outlasts two lost responses.
_QUERY_INTERVAL = 10.0
_TTL = 45
_FIRST_QUERY_DELAYS = (1.0, 1.0, 2.0)
_INTERFACE_POLL_INTERVAL = 2.0
# In seconds: responses to one query arrive together, and are read together.
_BATCH_DELAY = 0.05
# In seconds. A new IPv6 address is tentative for up to two (RFC 4862, section 5.4).
_ISOLATION_DELAY = 3.0
_INTERFACE_DOWN = {errno.EADDRNOTAVAIL, errno.ENETDOWN, errno.ENETUNREACH, errno.ENODEV}
_IPV4_GROUP = "224.0.0.251", 5353


class _Responder(RecordUpdateListener):
    """Announces, queries and listens at one address of this host."""

    def __init__(self, group: str, address: Address, changed: Callable[[], None]) -> None:
        super().__init__()
        host, port = address
        self._prefix = f"{group}-"
        self._changed = changed
        label = self._prefix + secrets.token_hex(8)
        self._service = ServiceInfo(
            SERVICE_TYPE,
            f"{label}.{SERVICE_TYPE}",
            port,
            server=f"{label}.local.",
            parsed_addresses=[host],
            host_ttl=_TTL,
            other_ttl=_TTL,
        )
        self._queried_at = time.monotonic()
        self._zeroconf = AsyncZeroconf(interfaces=[host])
        self._task = asyncio.create_task(self._serve())

    def addresses(self) -> Iterator[Address]:
        """Yield the addresses that the group announces, including this peer's."""
        zeroconf = self._zeroconf.zeroconf
        for record in zeroconf.cache.entries_with_name(SERVICE_TYPE):
            if isinstance(record, DNSPointer) and record.alias.startswith(self._prefix):
                with suppress(ZeroconfError):  # a malformed name
                    service = ServiceInfo(SERVICE_TYPE, record.alias)
                    service.load_from_cache(zeroconf)
                    if service.port:
                        yield from ((host, service.port) for host in service.parsed_addresses())

    def async_update_records(self, zc: Zeroconf, now: float, records: list[RecordUpdate]) -> None:
        for update in records:
            # Multicast also returns this peer's own responses.
            if update.new.name == self._service.name:
                self._queried_at = time.monotonic()
            is_refresh = update.old is not None and not update.old.is_expired(now)
            is_change = update.new.is_expired(now) or not is_refresh
            if is_change and update.new.name.startswith(self._prefix):
                self._changed()

    @property
    def has_failed(self) -> bool:
        """Whether it has stopped announcing, as after a timeout in zeroconf's start."""
        return self._task.done()

    async def aclose(self) -> None:
        """Withdraw the announcement, and close the sockets."""
        self._task.cancel()
        await self._zeroconf.async_close()

    async def _serve(self) -> None:
        self._zeroconf.zeroconf.async_add_listener(self, None)
        # The name is random, so probing for a conflict would only delay the start.
        await self._zeroconf.async_register_service(self._service, cooperating_responders=True)
        for delay in _FIRST_QUERY_DELAYS:
            self._query()
            await asyncio.sleep(delay)
        while True:
            await asyncio.sleep(self._queried_at + _QUERY_INTERVAL - time.monotonic())
            await asyncio.sleep(random.random())  # so that one peer is first
            if time.monotonic() >= self._queried_at + _QUERY_INTERVAL:
                self._query()

    def _query(self) -> None:
        query = DNSOutgoing(flags=0)
        query.add_question(DNSQuestion(SERVICE_TYPE, PTR, IN))
        self._zeroconf.zeroconf.async_send(query)
        self._queried_at = time.monotonic()


class MdnsThread(Thread):
    """Runs a responder at each of `hosts()`; calls `changed`, in this thread, after a change."""

    def __init__(
        self, group: str, port: int, hosts: Callable[[], Sequence[str]], changed: Callable[[], None]
    ) -> None:
        super().__init__(name="gossamer mdns", daemon=True)
        self._group_id = group
        self._port = port
        self._hosts = hosts
        self._changed = changed
        self._responders: dict[str, _Responder] = {}
        self._loop = asyncio.SelectorEventLoop()
        self._woken = asyncio.Event()
        self._is_stopping = False
        self._isolation = ""
        self._report_isolation_at = inf
        self.addresses = frozenset[Address]()
        """The addresses that the group announces, including this peer's."""
        self.error = ""
        """Why no responder runs; empty if one does."""
        self.on_isolation: Callable[[str], None] = lambda _: None
        """Gets the cause, in this thread, when no other host can hear this peer any more."""

    def run(self) -> None:
        with asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._serve())

    def stop(self) -> None:
        """Make the thread withdraw the announcements and end."""
        self._is_stopping = True
        with suppress(RuntimeError):  # it has ended
            self._loop.call_soon_threadsafe(self._woken.set)

    async def _serve(self) -> None:
        try:
            while not self._is_stopping:
                await self._follow_interfaces()
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._woken.wait(), _INTERFACE_POLL_INTERVAL)
                    await asyncio.sleep(_BATCH_DELAY)
                    self._woken.clear()
                    self._publish()
        finally:
            await asyncio.gather(*(responder.aclose() for responder in self._responders.values()))

    async def _follow_interfaces(self) -> None:
        hosts = self._hosts()
        for host, responder in list(self._responders.items()):
            if host not in hosts or responder.has_failed:
                await self._responders.pop(host).aclose()
                self._woken.set()
        cause = ""
        for host in filter(_is_ready, set(hosts) - self._responders.keys()):
            try:
                address = (host, self._port)
                self._responders[host] = _Responder(self._group_id, address, self._woken.set)
            except (OSError, RuntimeError) as error:  # the second: the address has just gone
                cause = getattr(error, "strerror", None) or str(error)
        self.error = "" if self._responders else cause
        self._note_isolation(_isolation_of(hosts))

    def _note_isolation(self, cause: str) -> None:
        if cause != self._isolation:
            self._isolation, self._report_isolation_at = cause, time.monotonic() + _ISOLATION_DELAY
        elif cause and time.monotonic() >= self._report_isolation_at:
            self._report_isolation_at = inf
            self.on_isolation(cause)

    def _publish(self) -> None:
        addresses = frozenset(
            address for responder in self._responders.values() for address in responder.addresses()
        )
        if addresses != self.addresses:
            self.addresses = addresses
            self._changed()


def _isolation_of(hosts: Sequence[str]) -> str:
    """Return why no other host hears an announcement at these addresses; empty if one may."""
    usable = list(filter(leads_elsewhere, hosts))
    if not usable:
        return (
            "this peer has only loopback or link-local addresses;"
            " give it another one, or join a peer by its address"
        )
    if all(_multicast_errno(host) in _INTERFACE_DOWN for host in usable):
        return f"the interface of {usable[0]} is down or not ready; this peer keeps trying"
    return ""


def _is_ready(host: str) -> bool:
    return _multicast_errno(host) != errno.EADDRNOTAVAIL


def _multicast_errno(host: str) -> int | None:
    """Return the error that multicast from an address would meet; this sends nothing."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))
            if family == socket.AF_INET:  # it can be bound even if its interface is down
                probe.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, socket.inet_aton(host))
                probe.connect(_IPV4_GROUP)
    except OSError as error:
        return error.errno
    return None


def _is_worth_logging(record: logging.LogRecord) -> bool:
    """Drop zeroconf's traceback of a failed send, unless it comes from the program's own use."""
    error = record.exc_info[1] if record.exc_info else None
    if isinstance(error, OSError) and isinstance(current_thread(), MdnsThread):
        return error.errno not in _INTERFACE_DOWN
    return True


# An interface may go down at any time, and hosts often have some that are never up.
logging.getLogger("zeroconf").addFilter(_is_worth_logging)
