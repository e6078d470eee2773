"""The hosts with which a peer without a key gossips.

- It exchanges datagrams and streams only with the addresses of its own host.
- While a living member is on another host, it admits all hosts. Only a peer of this host that
  admits others can have told it of that member, so the mesh is open already.
- A peer of its cluster on another host is reported, and gets one frame, so that it can name the
  cause too. All other traffic, such as a port scan, is dropped.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from math import inf

import trio

from gossamer.gossip import Address, Gossip, encode, is_loopback
from gossamer.gossip.envelope import ChecksumSeal, ForeignKey, Refused
from gossamer.gossip.messages import Foreign
from gossamer.peers.model import HostAddress

from ._frames import FrameStream, Oversize
from ._network import Endpoint

# In seconds: a flood from another host makes this peer read its interfaces at most this often.
_READ_INTERVAL = 0.1
# The streams of other hosts that wait for their first frame at one time, and for how many seconds.
REFUSED_AT_ONCE = 4
_FIRST_FRAME_WITHIN = 1.0


class OtherHost(OSError):
    """A peer without a key does not connect to this host."""


class OwnHost:
    """An `Endpoint` for a peer without a key.

    `called` gets the host of each refused peer, and whether that peer encrypts.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        gossip: Gossip,
        addresses: Callable[[], Sequence[HostAddress]],
        called: Callable[[str, bool], None],
    ) -> None:
        self.address = endpoint.address
        self._endpoint = endpoint
        self._gossip = gossip
        self._addresses = addresses
        self._called = called
        self._seal = ChecksumSeal(gossip.config.cluster)
        self._own: set[str] = set()
        # Members of this host may still advertise a former address.
        self._ever_own: set[str] = set()
        self._read_at = -inf
        # The host of the member that was last found to be elsewhere.
        self._elsewhere: str | None = None
        self._read_addresses()

    @property
    def is_open(self) -> bool:
        """Whether a living member is on another host."""
        living = (member for member in self._gossip.members.values() if member.status.living)
        return any(self._is_elsewhere(member.address[0]) for member in living)

    def send(self, data: bytes, to: Address) -> None:
        """As `Endpoint.send`."""
        if self._admits(to[0]):
            self._endpoint.send(data, to)

    async def receive(self) -> list[tuple[bytes, Address]]:
        """As `Endpoint.receive`; none also if all were refused."""
        return self._admitted(await self._endpoint.receive())

    def pending(self) -> list[tuple[bytes, Address]]:
        """As `Endpoint.pending`."""
        return self._admitted(self._endpoint.pending())

    def unreachable(self) -> list[Address]:
        """As `Endpoint.unreachable`."""
        return self._endpoint.unreachable()

    async def connect(self, to: Address) -> trio.abc.Stream:
        """As `Endpoint.connect`; raises `OtherHost` for a host that is not admitted."""
        if not self._admits(to[0]):
            raise OtherHost
        return await self._endpoint.connect(to)

    async def accept(self) -> tuple[trio.abc.Stream, Address]:
        """Return the next stream of an admitted host, and refuse the others meanwhile."""
        async with trio.open_nursery() as refusals:
            while True:
                stream, sender = await self._endpoint.accept()
                if self._admits(sender[0]):
                    break
                if len(refusals.child_tasks) < REFUSED_AT_ONCE:
                    refusals.start_soon(self._refuse, stream, sender[0])
                else:
                    await trio.aclose_forcefully(stream)
            refusals.cancel_scope.cancel()  # a peer whose refusal is cut short calls again
        return stream, sender

    def statistics(self) -> Mapping[str, int]:
        """As `Endpoint.statistics`."""
        return self._endpoint.statistics()

    async def aclose(self) -> None:
        """As `Endpoint.aclose`."""
        await self._endpoint.aclose()

    def _admitted(self, batch: list[tuple[bytes, Address]]) -> list[tuple[bytes, Address]]:
        admitted = []
        for datagram, sender in batch:
            if self._admits(sender[0]):
                admitted.append((datagram, sender))
            else:
                self._report(datagram, sender[0])
        return admitted

    async def _refuse(self, stream: trio.abc.Stream, host: str) -> None:
        frames = FrameStream(stream)
        async with stream:
            with (
                trio.move_on_after(_FIRST_FRAME_WITHIN),
                suppress(trio.BrokenResourceError, Oversize),
            ):
                if (frame := await frames.receive()) is not None:
                    self._report(frame, host)
                    await frames.send(self._seal.seal(encode(Foreign().items()), 0))

    def _report(self, envelope: bytes, host: str) -> None:
        try:
            self._seal.open(envelope)
        except ForeignKey:
            self._called(host, True)
        except Refused:
            pass  # no peer of this cluster has sent it
        else:
            self._called(host, False)

    def _admits(self, host: str) -> bool:
        if host in self._own or is_loopback(host) or self.is_open:
            return True
        if trio.current_time() >= self._read_at + _READ_INTERVAL:
            self._read_addresses()
        return host in self._own

    def _is_elsewhere(self, host: str) -> bool:
        if host in self._ever_own or is_loopback(host):
            return False
        if host != self._elsewhere:
            self._read_addresses()  # a member of this host may have noticed a new address first
            self._elsewhere = host
        return host not in self._ever_own

    def _read_addresses(self) -> None:
        self._own = {each.host for each in self._addresses()}
        self._ever_own |= self._own
        self._read_at = trio.current_time()
