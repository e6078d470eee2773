"""Announces a peer by multicast DNS, and hears the others; only this file imports zeroconf.

- All peers use one DNS-SD service type. An instance name begins with the peer's group.
- Each interface has a responder of its own, which announces only that interface's address
  (RFC 6762, section 6.2). So others never hear an address of a network that they are not on.
- A peer queries unless another one has just done so: one query per interval serves the whole LAN.
  zeroconf's browser would notice the end of a partition only after many minutes.

zeroconf needs asyncio, so it runs in a thread.
"""

import asyncio
import random
import secrets
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from threading import Thread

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

SERVICE_TYPE = "_gossamer._udp.local."
# In seconds. An announcement outlasts two lost responses.
_QUERY_INTERVAL = 10.0
_TTL = 45
_FIRST_QUERY_DELAYS = (1.0, 1.0, 2.0)
_INTERFACE_POLL_INTERVAL = 2.0
# In seconds: responses to one query arrive together, and are read together.
_BATCH_DELAY = 0.05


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
        self.addresses = frozenset[Address]()
        """The addresses that the group announces, including this peer's."""
        self.error = ""
        """Why no responder runs; empty if one does."""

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
        for host in set(hosts) - self._responders.keys():
            try:
                address = (host, self._port)
                self._responders[host] = _Responder(self._group_id, address, self._woken.set)
            except (OSError, RuntimeError) as error:  # the second: the address has just gone
                cause = getattr(error, "strerror", None) or str(error)
        self.error = "" if self._responders else cause

    def _publish(self) -> None:
        addresses = frozenset(
            address for responder in self._responders.values() for address in responder.addresses()
        )
        if addresses != self.addresses:
            self.addresses = addresses
            self._changed()
