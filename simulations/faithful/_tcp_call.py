"""One request over a new TCP connection, packet by packet, with the timers of Linux.

Four packets must arrive: SYN, SYN-ACK, request and response. Each passes the rules of the network,
and is retransmitted until it has arrived.
`benchmarks/simulator/reality_loss.py` compares this with real TCP.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from functools import partial
from typing import Final

from gossamer.peers.model import Instance
from gossamer.simulations import Address, Carrier, Fabric, Packet, PacketKind

from ._world import World

ONE_WAY_TRIPS: Final = 4
# In seconds: TCP_TIMEOUT_INIT and TCP_RTO_MIN.
_HANDSHAKE_TIMEOUT: Final = 1.0
_MIN_RTO: Final = 0.2
# SYN timeouts before the backoff begins (net.ipv4.tcp_syn_linear_timeouts).
_LINEAR_TIMEOUTS: Final = 4
# Seconds between two checks whether a paused server runs again.
_PAUSE_POLL: Final = 0.25


class _Step(IntEnum):
    SYN = 0
    SYN_ACK = 1
    REQUEST = 2
    RESPONSE = 3
    RESET = 4
    ACK = 5


_FROM_CLIENT: Final = (_Step.SYN, _Step.ACK, _Step.REQUEST)
# The response fills a packet, so that a path that drops large packets breaks calls.
_PAYLOADS: Final = {_Step.REQUEST: bytes(200), _Step.RESPONSE: bytes(1460)}


class _Segment(Packet):
    __slots__ = ("_call", "_sent_at", "_step")
    metered = False

    def __init__(
        self, call: TcpCall, step: _Step, source: Address, target: Address, now: float
    ) -> None:
        super().__init__(source, target, PacketKind.STREAM, _PAYLOADS.get(step, b""))
        self._call = call
        self._step = step
        self._sent_at = now

    def arrive(self, fabric: Carrier) -> bool:
        self._call.deliver(self._step, self._sent_at)
        return True


class TcpCall:
    """An attempt of the peer `client` to call an instance; `done` gets it, and its success."""

    def __init__(
        self,
        world: World,
        fabric: Fabric,
        client: int,
        instance: Instance,
        done: Callable[[TcpCall, bool], None],
    ) -> None:
        self.began = world.now
        self.retransmitted = False
        self._world = world
        self._fabric = fabric
        self._client = client
        self._subject = instance.service, instance.id
        home = world.truth.standalone.get(self._subject)
        self.home = world.number[instance.owner] if home is None else home
        """The peer that registered the instance, whichever owns its record now."""
        # No fault lies on the path to an external instance, as on loopback.
        self._server = client if self._subject in world.truth.external else self.home
        self._done = done
        self._is_over = False
        self._awaited = _Step.SYN
        # When the first copy of each step that arrived was sent, and when it arrived.
        self._sent: dict[_Step, float] = {}
        self._arrived: dict[_Step, float] = {}

    def start(self, timeout: float) -> None:
        """Connect; the attempt fails unless the response arrives within `timeout` seconds."""
        self._fabric.clock.call_at(self.began + timeout, self._finish, False)
        self._transmit((_Step.SYN, 0))

    def deliver(self, step: _Step, sent_at: float) -> None:
        """Take a packet that has reached its host."""
        self._sent.setdefault(step, sent_at)
        self._arrived.setdefault(step, self._world.now)
        receiver = self._server if step in _FROM_CLIENT else self._client
        if delay := self._world.slowness(receiver):
            self._fabric.clock.call_at(self._world.now + delay, self._receive, step)
        else:
            self._receive(step)

    def _transmit(self, transmission: tuple[_Step, int]) -> None:
        step, earlier = transmission
        # The client repeats its SYN until it has the SYN-ACK.
        if self._is_over or self._awaited > max(step, _Step.SYN_ACK):
            return
        self.retransmitted |= step is _Step.SYN and earlier > 0
        doublings = max(0, earlier - _LINEAR_TIMEOUTS) if step is _Step.SYN else earlier
        timeout = self._rto(step) * 2**doublings
        self._fabric.clock.call_at(self._world.now + timeout, self._transmit, (step, earlier + 1))
        self._send(step)

    # RFC 6298, from the round trip of the handshake. Losses there inflate it, since it is measured
    # with the timestamp that the other side echoes.
    def _rto(self, step: _Step) -> float:
        if step is _Step.REQUEST:
            rtt = self._arrived[_Step.SYN_ACK] - self._sent[_Step.SYN]
        elif step is _Step.RESPONSE:
            acknowledged = self._arrived.get(_Step.ACK, self._arrived[_Step.REQUEST])
            rtt = acknowledged - self._sent[_Step.SYN_ACK]
        else:
            return _HANDSHAKE_TIMEOUT
        return rtt + max(_MIN_RTO, 2 * rtt)

    def _send(self, step: _Step) -> None:
        source, target = (self._world.peers[peer].address for peer in (self._client, self._server))
        if step not in _FROM_CLIENT:
            source, target = target, source
        now = self._world.now
        if source[0] == target[0]:
            self._fabric.clock.call_at(now, partial(self.deliver, step), now)  # loopback
        else:
            self._fabric.send(_Segment(self, step, source, target, now))

    def _receive(self, step: _Step) -> None:
        if self._is_over or self._world.truth.powered_off[self._subject]:
            return
        if step in (_Step.RESPONSE, _Step.RESET):
            self._finish(step is _Step.RESPONSE)
        elif step in _FROM_CLIENT and not self._world.truth.accepts_calls(self.home, self._subject):
            self._send(_Step.RESET)
        elif step is _Step.REQUEST and self._is_server_paused():
            self._fabric.clock.call_at(self._world.now + _PAUSE_POLL, self._receive, step)
        elif step is self._awaited:
            if step is _Step.SYN_ACK:
                self._send(_Step.ACK)
            self._awaited = _Step(step + 1)
            self._transmit((self._awaited, 0))
        elif step is _Step.SYN:
            self._send(_Step.SYN_ACK)

    def _is_server_paused(self) -> bool:
        return not (
            self._world.active[self._server] or self._subject in self._world.truth.standalone
        )

    def _finish(self, succeeded: bool) -> None:
        if not self._is_over:
            self._is_over = True
            self._done(self, succeeded)
