"""Drives one protocol core over one endpoint.

After each input (a datagram, a frame, a tick, a command) the driver immediately carries out the
core's outputs, in the order that `gossip.Runner` defines for all drivers.

When a suspended process wakes, its deadlines have long passed, and the answers it waited for are in
the socket's buffer. So the core receives them before the next tick.
If the whole host slept, the loop's clock stood still; the mesh's time moves on before any input.

A burst of datagrams is handled in slices, between which the loop runs other tasks.
"""

import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from math import inf
from typing import Protocol

import trio

from gossamer.gossip import (
    REFUSAL,
    STRICT,
    Address,
    BoundedMap,
    Exchange,
    FairSlots,
    Follower,
    Gossip,
    Member,
    Metric,
    Quarantine,
    Runner,
    measured,
    site_of,
)
from gossamer.peers.inputs.windows import WINDOWS
from gossamer.peers.runtime.network import Endpoint, OtherHost, connect_to_seed, converse
from gossamer.peers.system.process import spare_descriptors

from ._info import DRIVER
from ._loop_lag import LoopHeartbeat


class PauseSwitch:
    """Suspends one of several peers in a process, as SIGSTOP suspends a process; for tests.

    Datagrams and new streams wait, and time goes on without the peer.
    Only streams that are already open are still read and answered.
    """

    def __init__(self) -> None:
        self._released = trio.Event()
        self._released.set()
        self._pulled_at = 0.0
        self.pulse = LoopHeartbeat()
        """The peer's own pulse, because the event loop goes on for the other peers."""
        self.note: Callable[[float], None] = lambda _: None
        """Called when the peer goes on, with the seconds for which it was suspended."""

    @property
    def is_on(self) -> bool:
        """Whether the peer is suspended."""
        return not self._released.is_set()

    def pull(self) -> None:
        """Suspend the peer; may be called twice."""
        if not self.is_on:
            self._released = trio.Event()
            self._pulled_at = trio.current_time()
            self.pulse.due = -inf

    def release(self) -> None:
        """Let the peer go on; may be called twice."""
        if self.is_on:
            self._released.set()
            self.note(trio.current_time() - self._pulled_at)
            self.pulse.due = inf

    async def released(self) -> None:
        """Return when the peer may go on; if it runs, immediately and without a checkpoint."""
        # The brake may be pulled again before this task has its turn.
        while self.is_on:
            await self._released.wait()


# Limits for inbound streams, so that silent ones leave room for peers of the mesh.
#
# Any host that reaches the port can open a stream and send nothing, or replay a recording. Only a
# peer of the mesh can send a valid frame. So unknown hosts share three quarters of the places until
# they have sent one. The rest is for members, and for hosts whose last stream was valid. When half
# of the places for unknown hosts are taken, the time for the first frame becomes short, and hosts
# whose last stream was silent get no place.
#
# Each host gets at most as many places as are free; unknown hosts of one /64 count as one.
# An established lifeline gives its place back, since the core has a limit for those.

# The hosts for which this peer remembers whether their last stream was valid.
HOSTS_LIMIT = 1024
# In seconds. The first valid frame needs a round trip.
HURRY = 0.5
# In seconds: how long to reuse the addresses of all members. Reading 20,000 of them takes 2 ms.
_MEMBERS_FOR = 1.0


class StreamAcceptor(Protocol):
    """The part of the core that accepts streams."""

    @property
    def members(self) -> Mapping[str, Member]:
        """The members by name."""
        ...

    def accept(self, sender: Address, now: float) -> Exchange:
        """Return this side of a stream that `sender` opened."""
        ...


class InboundStreams:
    """The inbound streams, each with a place."""

    def __init__(self, gossip: StreamAcceptor, limit: int) -> None:
        self._gossip = gossip
        self._places = FairSlots(limit)
        self._strangers = FairSlots(limit - limit // 4)
        # The host that each stream counts for; in `_silent`, until its first valid frame.
        self._accounts: dict[Exchange, str] = {}
        self._silent: dict[Exchange, str] = {}
        self._was_valid = BoundedMap[str, bool](HOSTS_LIMIT)
        self._members: set[str] = set()
        self._members_until = float("-inf")

    def __len__(self) -> int:
        return len(self._places)

    def accept(self, sender: Address, now: float) -> Exchange | None:
        """Return this side of a stream that `sender` opened; None if there is no place for it."""
        self._update()
        host = sender[0]
        is_known = self._was_valid.get(host, False) or self._is_member(host, now)
        account = host if is_known else site_of(host)
        is_short = 2 * len(self._strangers) >= self._strangers.limit
        if not is_known:
            was_silent = account in self._was_valid
            if (is_short and was_silent) or not self._strangers.acquire(account):
                return None
        if not self._places.acquire(account):
            if not is_known:
                self._strangers.release(account)
            return None
        exchange = self._gossip.accept(sender, now)
        self._accounts[exchange] = account
        if not is_known:
            self._silent[exchange] = account
            if is_short:
                exchange.deadline = min(exchange.deadline, now + HURRY)
        return exchange

    def end(self, exchange: Exchange) -> bool:
        """Free the place of a stream that has ended; return False if it sent no valid frame."""
        self._update()
        if exchange in self._accounts:
            self._places.release(self._accounts.pop(exchange))
        account = self._silent.pop(exchange, None)
        if account is not None:
            self._strangers.release(account)
        was_silent = exchange.failed and not exchange.has_spoken
        if was_silent:
            host = exchange.address[0]
            self._was_valid.pop(host, None)
            self._was_valid.keep(site_of(host), False)
        return not was_silent

    def _update(self) -> None:
        """Free the places of lifelines, and those for unknown hosts whose frames were valid."""
        for exchange in [each for each in self._accounts if each.purpose == "lifeline"]:
            if exchange.has_spoken:
                self._places.release(self._accounts.pop(exchange))
        for exchange in [each for each in self._silent if each.has_spoken]:
            self._strangers.release(self._silent.pop(exchange))
            self._was_valid.keep(exchange.address[0], True)

    def _is_member(self, host: str, now: float) -> bool:
        if now >= self._members_until:
            self._members_until = now + _MEMBERS_FOR
            members = self._gossip.members.values()
            self._members = {each.address[0] for each in members if each.status.living}
        return host in self._members


# Outbound streams at the same time. The core opens a handful besides its two lifelines; more than
# this is a bug in the core.
CALL_LIMIT = 32 + 2
# Inbound streams at the same time; each exchange has a deadline. Probes over streams must find a
# free place even while the core's three exchanges are in use.
INBOUND_LIMIT = 64
# Where descriptors are scarce, inbound streams get a quarter of them, but at least this many.
_FEWEST_INBOUND = 4
# In seconds: the shortest time between two ticks.
_TICK_PAUSE = 0.001
# In seconds. Shorter sleeps of the host add up until they reach this.
_SLEEP_LEAST = 0.1
# Batches to read before a tick. After minutes of suspension, the socket's buffer may be full.
_BATCHES_BEFORE_TICK = 64
# In seconds: the core's time for a slice of datagrams. Followers take about four times as long.
_SLICE = 0.003


class Driver:
    """Moves bytes, time and events between a core, its followers and an endpoint.

    Followers receive events and ticks in the order given.
    An error of a follower goes to `quarantine`. If that raises it again, the peer ends:
    the action or task that caused the turn raises the error, and `serve` raises it too.
    """

    def __init__(
        self,
        gossip: Gossip,
        endpoint: Endpoint,
        followers: Sequence[Follower] = (),
        *,
        wall: Callable[[], float] = time.time,
        boot_time: Callable[[], float] | None = None,
        quarantine: Quarantine = STRICT,
        brake: PauseSwitch | None = None,
    ) -> None:
        """`boot_time` is a monotonic clock that goes on while the host sleeps."""
        self._boot_time = boot_time
        # How far it is ahead of the loop's clock. A pause between two readings gives too little.
        self._ahead = 0.0
        if boot_time is not None:
            self._ahead = max(boot_time() - trio.current_time() for _ in range(3))
        self.quarantine = quarantine
        self._brake = brake or PauseSwitch()
        self._gossip = gossip
        self._wall = wall
        self._endpoint = endpoint
        self._runner = Runner(
            gossip,
            followers,
            send=self._send,
            call=self._start_call,
            clock=trio.current_time,
            wall=wall,
            quarantine=quarantine,
        )
        self._nursery: trio.Nursery | None = None
        self._failure: BaseException | None = None
        self._sleep = trio.CancelScope()
        self._sleeps_until = float("inf")
        self._calls = 0
        places = min(INBOUND_LIMIT, max(spare_descriptors() // 4, _FEWEST_INBOUND))
        self._inbound = InboundStreams(gossip, places)
        self._received = trio.Event()
        # Datagrams that were read from the socket, and wait for a later slice.
        self._unheard = deque[tuple[bytes, Address]]()
        self._hears_for_tick = False
        self._ticked_at = float("-inf")
        self._counters = dict.fromkeys((each.key for each in DRIVER), 0)
        self.after_turn: Callable[[], None] | None = None
        """Called after each turn, for followers that act on another core."""

    async def serve(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run until cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                nursery.start_soon(self._read_datagrams)
                nursery.start_soon(self._keep_time)
                nursery.start_soon(self._accept_streams)
                self.drain()
                task_status.started()
        finally:
            self._nursery = None

    @property
    def has_output(self) -> bool:
        """Whether `drain` would carry out anything of the core."""
        is_on = self._nursery is not None and not self._brake.is_on
        return is_on and self._gossip.has_output(trio.current_time())

    @property
    def has_stopped(self) -> bool:
        """Whether it does not run, or is about to end with an error."""
        return self._nursery is None or self._failure is not None

    @property
    def stuck(self) -> tuple[str, ...]:
        """As `Runner.stuck`."""
        return self._runner.stuck

    def stop(self) -> None:
        """Send nothing more."""
        self.after_fork()
        self._received.set()

    def after_fork(self) -> None:
        """Do as `stop`, but without the event loop, for a forked process."""
        self._nursery = None

    async def received(self) -> None:
        """Return after the core has received more datagrams, or the driver has stopped."""
        await self._received.wait()

    def now(self) -> float:
        """Return the time for an input, after the mesh's time has made up for a sleep."""
        if self._boot_time is None:
            return trio.current_time()
        boot_time, now = self._boot_time(), trio.current_time()
        slept = boot_time - now - self._ahead
        if slept > _SLEEP_LEAST:
            self._ahead += slept
            self._gossip.clock.wake(slept)
            self.drain()  # keys end by the mesh's time, so deadlines have moved
        return now

    def drain(self) -> None:
        """Carry out the core's outputs; call this after each input to the core or a follower."""
        self._carry_out(self._runner.drain)

    def _carry_out(self, drain: Callable[[], float]) -> None:
        if self._nursery is None or self._brake.is_on:
            return
        try:
            deadline = drain()
        except BaseException as error:
            self._fail(error)
            raise
        self._set_alarm(deadline)
        if self.after_turn is not None and not self._runner.is_draining:
            self.after_turn()

    def metrics(self) -> Iterator[Metric]:
        """Return the numbers of streams by outcome, and of ticks."""
        yield from measured(DRIVER, self._counters)
        yield from self.quarantine.metrics()

    # After an interrupted turn, some followers have missed events. The caller of an action may go
    # on after the error, but this peer must not.
    def _fail(self, error: BaseException) -> None:
        self._failure = error
        self._sleep.cancel()

    # A follower may stop the driver within a turn; then the rest is not sent.
    def _send(self, to: Address, data: bytes) -> None:
        if self._nursery is not None:
            self._endpoint.send(data, to)

    async def _read_datagrams(self) -> None:
        while True:
            batch = await self._endpoint.receive()
            self._unheard += batch
            await self._brake.released()
            while True:
                if not (self._hears_for_tick and self._unheard):  # one slice in a turn is enough
                    self._hear()
                if not self._unheard:
                    break
                await self._let_others_run()

    async def _let_others_run(self) -> None:
        await trio.lowlevel.checkpoint()
        await self._brake.released()

    def _hear(self) -> None:
        now, wall, unheard = self.now(), self._wall(), self._unheard
        while unheard:
            self._gossip.receive(*unheard.popleft(), now, wall)
            if unheard and trio.current_time() > now + _SLICE:
                break
        for address in self._endpoint.unreachable():
            self._gossip.unreachable(address, now)
        self._carry_out(self._runner.drain_input)
        if self._received.statistics().tasks_waiting:
            self._received.set()
            self._received = trio.Event()

    # The alarm is a cancel scope around an endless sleep. `drain` moves its deadline, so the task
    # wakes only when the core needs a tick.
    async def _keep_time(self) -> None:
        while True:
            with trio.CancelScope() as self._sleep:
                self._sleeps_until = float("inf")
                self._set_alarm(self._runner.deadline)
                if self._failure is None:
                    await trio.sleep_forever()
            if self._failure is not None:
                raise self._failure
            await self._brake.released()
            self._hears_for_tick = True
            await self._hear_pending()
            self._hears_for_tick = False
            if self._nursery is None:
                return
            now = self.now()
            if now < self._runner.deadline:
                continue
            self._ticked_at = now
            self._counters["ticks"] += 1
            self._set_alarm(self._runner.tick(now))
            if self.after_turn is not None:
                self.after_turn()

    async def _hear_pending(self) -> None:
        """Give the core the datagrams that have arrived, so that it misses no answer."""
        began = trio.current_time()
        for _ in range(_BATCHES_BEFORE_TICK):
            if not self._unheard:
                self._unheard += self._endpoint.pending()
            if not self._unheard:
                return
            while self._unheard:
                self._hear()
                if trio.current_time() > began + _SLICE:
                    await self._let_others_run()
                    began = trio.current_time()

    def _set_alarm(self, deadline: float) -> None:
        wanted = max(deadline, self._ticked_at + _TICK_PAUSE)
        if wanted != self._sleeps_until:
            self._sleeps_until = wanted
            self._sleep.deadline = wanted

    def _start_call(self, exchange: Exchange) -> None:
        if self._nursery is None:
            return
        if self._calls >= CALL_LIMIT:
            self._counters["streams_refused"] += 1
            exchange.fail("busy", trio.current_time())
            return
        self._calls += 1
        self._nursery.start_soon(self._call, exchange)

    async def _call(self, exchange: Exchange) -> None:
        try:
            with trio.fail_at(exchange.deadline):
                if WINDOWS and exchange.purpose == "join":
                    stream = await connect_to_seed(self._endpoint, exchange.address)
                else:
                    stream = await self._endpoint.connect(exchange.address)
        except (OSError, trio.TooSlowError) as error:
            self._counters["streams_failed"] += 1
            exchange.fail(_reason(error), trio.current_time())
            self.drain()
        else:
            self._counters["streams_opened"] += 1
            await self._carry(exchange, stream)
        finally:
            self._calls -= 1

    async def _accept_streams(self) -> None:
        while True:
            stream, sender = await self._endpoint.accept()
            await self._brake.released()
            exchange = None
            if self._nursery is not None:
                exchange = self._inbound.accept(sender, trio.current_time())
            if self._nursery is None or exchange is None:
                self._counters["streams_refused"] += 1
                await trio.aclose_forcefully(stream)
                continue
            self._counters["streams_accepted"] += 1
            self._nursery.start_soon(self._answer, stream, exchange)

    async def _answer(self, stream: trio.abc.Stream, exchange: Exchange) -> None:
        try:
            self.drain()
            await self._carry(exchange, stream)
        finally:
            if not self._inbound.end(exchange):
                self._counters["streams_silent"] += 1

    async def _carry(self, exchange: Exchange, stream: trio.abc.Stream) -> None:
        async with stream:
            await converse(exchange, stream, self.drain)


def _reason(error: OSError | trio.TooSlowError) -> str:
    match error:
        case trio.TooSlowError():
            return "timeout"
        case ConnectionRefusedError():
            return REFUSAL
        case OtherHost():
            return "other host"
        case _:
            return "unreachable"
