"""Balances the calls of one service over its instances, in threads, asyncio and trio."""

import asyncio
import os
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from random import Random
from types import TracebackType
from typing import Generic, Protocol, TypeVar
from weakref import WeakSet

from gossamer.gossip import show_value
from gossamer.peers.balancing.policies import (
    Policy,
    PolicyName,
    Pool,
    PoolRules,
    Target,
    by_region,
    distances_of,
    home_of,
    name_of,
    name_slip,
    read_policy,
)
from gossamer.peers.inputs.ranking import HEALTHY
from gossamer.peers.model import (
    ALL_REGIONS,
    FAILOVER,
    SERVICE_LENGTH,
    ZONE_LENGTH,
    BadInput,
    Filter,
    Instance,
    Lookup,
    NoInstanceError,
    Traffic,
    best_rank,
    check_name,
    check_seconds,
    check_subject,
    check_text,
    fail_over_subset,
    full_name,
    read_region,
)

# The instances that a call has tried, or their ids, which mean those of the own region.
_Barred = Collection[Instance | str]


class Call:
    """One call to an instance: use it with `with` or `async with`, and call within the block.

    At the end of the block the balancer records the duration and the result: an exception, such as
    a timeout within the block, is a failure. A cancellation, and any other error that is not an
    `Exception`, is neither a success nor a failure.
    """

    __slots__ = ("_balancer", "_barred", "_began", "_failed", "_key", "_target")

    def __init__(self, balancer: "Balancer", key: str | None, barred: _Barred) -> None:
        """Use `Balancer.call`."""
        self._balancer = balancer
        self._key = key
        self._barred = barred
        self._target: Target | None = None
        self._began = 0.0
        self._failed = False

    def fail(self) -> None:
        """Count the call as failed without an exception, as for a response with status 503."""
        self._failed = True

    def __enter__(self) -> Instance:
        """Choose the instance; raises `NoInstanceError` if there is none."""
        if self._target is not None:
            raise RuntimeError("this call is in flight: start another one with balancer.call()")
        self._failed = False
        self._target, self._began = self._balancer.begin(self._key, self._barred)
        return self._target.instance

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """Record the end of the call; exceptions pass through."""
        target, self._target = self._target, None
        assert target is not None
        succeeded: bool | None = not self._failed
        if error is not None and succeeded:
            succeeded = False if isinstance(error, Exception) else None
        self._balancer.end(target, self._began, succeeded)

    async def __aenter__(self) -> Instance:
        """As `__enter__`; it never waits."""
        return self.__enter__()

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """As `__exit__`; it never waits."""
        self.__exit__(kind, error, trace)


# Hedged requests: if one instance is slow, a second one gets the same request.
#
# The first answer counts. A second request after the 95th percentile costs a twentieth more
# requests, and cuts the longest times: Dean and Barroso, "The tail at scale", 2013.
# It needs an event loop, which can cancel a request; a thread that waits cannot be stopped.

T = TypeVar("T")


class _Slow(tuple[Instance, ...]):
    """Instances that are slow and have not failed: that is no reason to leave the region."""

    __slots__ = ()


class Hedge(Generic[T]):
    """One request, sent to one instance or to two."""

    def __init__(
        self, balancer: "Balancer", request: Callable[[Instance], Awaitable[T]], key: str | None
    ) -> None:
        self._balancer = balancer
        self._request = request
        self._key = key
        self._tried: list[Instance] = []
        self._running = 0
        self._answers: list[T] = []
        self._errors: list[Exception] = []

    async def run(self, delay: float | None) -> T:
        """Return the first answer; raise the last error if there is none."""
        if delay is None:
            await self._attempt()
        elif _is_trio():
            await self._run_in_trio(delay)
        else:
            await self._run_in_asyncio(delay)
        if self._answers:
            return self._answers[0]
        raise self._errors[-1]

    async def _attempt(self) -> None:
        self._running += 1
        try:
            async with Call(self._balancer, self._key, _Slow(self._tried)) as instance:
                self._tried.append(instance)
                self._answers.append(await self._request(instance))
        except Exception as error:  # noqa: BLE001 - it is raised if the other one fails too
            self._errors.append(error)
        finally:
            self._running -= 1

    @property
    def _is_over(self) -> bool:
        return bool(self._answers) or not self._running

    async def _run_in_trio(self, delay: float) -> None:
        import trio

        async with trio.open_nursery() as nursery:

            async def attempt() -> None:
                await self._attempt()
                if self._is_over:
                    nursery.cancel_scope.cancel()

            nursery.start_soon(attempt)
            await trio.sleep(delay)
            if self._balancer.may_retry():
                nursery.start_soon(attempt)

    async def _run_in_asyncio(self, delay: float) -> None:
        tasks = [asyncio.ensure_future(self._attempt())]
        try:
            done, _ = await asyncio.wait(tasks, timeout=delay)
            if not done and self._balancer.may_retry():
                tasks.append(asyncio.ensure_future(self._attempt()))
            waiting = set(tasks)
            while waiting and not self._answers:
                done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    task.result()  # cancellation from outside
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)


def _is_trio() -> bool:
    if "trio" not in sys.modules:
        return False
    import trio

    return trio.lowlevel.in_trio_task()


# In seconds: a day.
_SLOW_START_MOST = 86_400.0


class Finder(Protocol):
    """The part of a peer that a balancer uses; any thread may call it."""

    def lookup(self, service: str) -> Lookup:
        """Return the instances of a service that are `UP`."""
        ...


_NO_RULES = Traffic()


class Balancer:
    """Chooses the instance for each call of a service, and learns from the results.

        orders = Balancer(peer, "orders", policy="peak-ewma")
        with orders.call() as instance:
            fetch(f"http://{instance.address}:{instance.port}/")

    It takes any peer: of `open_peer`, `run_in_thread` or `gossamer.asyncio`. It reads lookups from
    memory and never waits; threads may share it. It keeps results for the current instances only,
    so it does not grow. You need not close it.
    """

    def __init__(
        self,
        peer: Finder,
        service: str,
        *,
        namespace: str | None = None,
        region: str | None = None,
        policy: PolicyName | Policy = "p2c",
        zone: str | None = None,
        subset: int | None = None,
        tag: str | Iterable[str] | None = None,
        metadata: Mapping[str, str] | None = None,
        eject_after: int = 5,
        slow_start: float = 10.0,
        clock: Callable[[], float] = time.monotonic,
        rng: Random | None = None,
    ) -> None:
        """Create a balancer; raises `BadInput` that names the argument.

        `service` is a name in `namespace`, or a full name such as `staging/orders`.
        `region` is the only region to call, or `*` for all; without it, calls stay in your own,
        unless the traffic rule `failover` says otherwise.
        `zone` is your own zone: its instances come first, as far as they have the capacity.
        `subset` is the largest number of instances of a zone that this balancer calls.
        `tag` and `metadata` select instances, as in `peer.lookup`.
        `eject_after` is the number of consecutive failures after which an instance is ejected for a
        while; 0 means never.
        `slow_start` is the number of seconds in which the calls of a new instance grow to its full
        share; 0 gives it the full share from the start.
        """
        self._peer = peer
        # In tests of users, the peer may be an object with `lookup` alone, or one with any method.
        self._find_rules = getattr(peer, "traffic", lambda _: None)
        self._service = _read_service(service, namespace)
        region = read_region(region)
        self._region = None if region == FAILOVER else region
        # The last lookup in which the filter matched a healthy instance.
        self._sufficient: Lookup | None = None
        _check_whole("subset", subset, 1)
        _check_whole("eject_after", eject_after, 0)
        check_seconds("slow_start", slow_start, 0, _SLOW_START_MOST)
        if zone is not None:
            check_text("zone", zone, ZONE_LENGTH)
        self._rules = PoolRules(
            make=read_policy(policy),
            filter=Filter.read(tag=tag, metadata=metadata, near=zone),
            subset=subset,
            caller=str(getattr(peer, "name", "")),
            failures=eject_after,
            slow_start=slow_start,
            home=self._home,
            distances=distances_of(peer) if policy == "nearest" else None,
            # Else the last of the near instances could keep all calls, however many of them fail.
            ejected_share=1.0 if policy == "nearest" else 0.5,
        )
        self._clock = clock
        self._rng = rng or Random()
        self._reset()
        _balancers.add(self)

    def call(
        self, *, key: str | None = None, exclude: Instance | Collection[Instance] = ()
    ) -> Call:
        """Return a call, for `with` or `async with`; entering it returns the instance.

        Calls with the same `key`, such as a user's id, go to the same instance, if the policy is
        `ring` or `maglev`; the others ignore it.
        `exclude` are instances that you have tried before.
        Entering raises `NoInstanceError` if there is no other one, nor one in the regions of the
        traffic rule `failover`.
        """
        if key is not None:
            _check_key(key)
        if not exclude:
            return Call(self, key, ())
        tried = (exclude,) if isinstance(exclude, Instance) else exclude
        if not all(isinstance(each, Instance) for each in tried):
            raise BadInput("exclude", "exclude must be the instances that calls have returned")
        return Call(self, key, tuple(tried))

    def may_retry(self) -> bool:
        """Take a retry from the budget; return False if none is left.

        Call this before you repeat a call, and give up if it returns False: retries may be a fifth
        of the calls, and ten more in ten seconds.
        """
        if self.traffic.retries == 0:
            return False
        with self._lock:
            return self._pool.budget.retry(self._clock())

    def hedge_after(self, quantile: float = 0.95) -> float | None:
        """Return this quantile of recent call latencies, in seconds.

        If a call takes longer, a second one at another instance may be faster. None if there are
        too few samples.
        """
        if not 0 < quantile < 1:
            raise BadInput("quantile", f"quantile must be between 0 and 1, not {quantile}")
        with self._lock:
            return self._pool.latencies.quantile(quantile)

    async def hedge(
        self,
        request: Callable[[Instance], Awaitable[T]],
        *,
        quantile: float = 0.95,
        key: str | None = None,
    ) -> T:
        """Return what `request(instance)` returns; ask a second instance if the first is slow.

        A request is slow if it takes longer than `hedge_after(quantile)`. The first response wins,
        and the other request is cancelled; if both fail, the last error is raised. Hedged requests
        use the retry budget. It runs under trio and asyncio.

        Two instances may execute the same request: use it only for idempotent requests.
        """
        _check_key(key)
        return await Hedge(self, request, key).run(self.hedge_after(quantile))

    @property
    def traffic(self) -> Traffic:
        """The traffic rules of the service; each is None if there is no rule.

        Calls follow a canary and the number of retries; your program must enforce the `timeout`.
        """
        found = self._find_rules(self._service)
        return found if isinstance(found, Traffic) else _NO_RULES

    def statistics(self) -> dict[str, int]:
        """Return counts of instances, of calls and of their results."""
        with self._lock:
            return self._pool.statistics(self._clock())

    # For calls

    def begin(self, key: str | None, barred: _Barred) -> tuple[Target, float]:
        """Choose an instance, and count the call; for `Call`."""
        rules = self.traffic
        names = self._bar(barred, rules) if barred else ()
        with self._lock:
            # Within the lock, so that an older lookup never replaces a newer one.
            now = self._clock()
            if rules.failover is None and self._region is None:
                found = self._peer.lookup(self._service)
            else:
                found = self._find_in(region=self._region or FAILOVER)
                if rules.failover and self._region is None and self._rules.filter.is_subset:
                    found = self._for_subset(found, rules.failover)
            try:
                return self._pool.begin_call(found, now, key, names, rules.canary), now
            except NoInstanceError as error:
                # The registry lists an instance that has died for some seconds more.
                if names and rules.failover and not (self._region or isinstance(barred, _Slow)):
                    others = self._for_retry(rules.failover)
                    if target := self._pool.begin_elsewhere(others, now, key, names):
                        return target, now
                # In tests of users, the peer may be an object with `lookup` alone.
                knows = getattr(self._peer, "knows", None)
                if knows is None:
                    raise
                # An attached program would begin to follow each name that is tried.
                knows = getattr(self._peer, "_knows_already", knows)
                raise name_slip(error, found, self._rules.filter, knows) from None

    def _find_in(self, **region: str) -> Lookup:
        # `Finder` has no `region`, so that the objects in tests of users still are one.
        return self._peer.lookup(self._service, **region)

    def _for_subset(self, serving: Lookup, rule: tuple[str, ...]) -> Lookup:
        select = self._rules.filter.select
        if serving is self._sufficient or best_rank(select(serving[:])) == HEALTHY:
            self._sufficient = serving
            return serving

        def lookup_in(region: str | None) -> Lookup:
            return self._find_in(region=region) if region else self._find_in()

        return fail_over_subset(serving, select, rule, lookup_in)

    def _home(self) -> str | None:
        # In tests of users, the peer may be an object with `lookup` alone.
        home = home_of(self._peer, self._region)
        if home is None and not hasattr(self._peer, "region"):
            return next((each.region for each in self._find_in()), None)
        return home

    def _bar(self, tried: _Barred, rules: Traffic) -> frozenset[str]:
        home = self._home()
        barred = frozenset([x if isinstance(x, str) else name_of(x, home) for x in tried])
        if rules.retries is not None and len(barred) > rules.retries:
            raise NoInstanceError(
                f"the traffic rules of {self._service} have retries = {rules.retries}: do not"
                " retry",
                field="exclude",
            )
        return barred

    def _for_retry(self, failover: tuple[str, ...]) -> Iterator[Lookup]:
        yield self._find_in()  # the own region may be back, and held
        yield from by_region(self._find_in(region=ALL_REGIONS), failover)

    def end(self, target: Target, began: float, succeeded: bool | None) -> None:
        """Record the end of a call; for `Call`."""
        with self._lock:
            now = self._clock()
            self._pool.give(target, now, now - began, succeeded)

    def _reset(self) -> None:
        # Reentrant: garbage collection may end a generator with an open call at any allocation,
        # also while the same thread has the lock.
        self._lock = threading.RLock()
        self._pool = Pool(self._rules, self._rng)

    @staticmethod
    def _after_fork() -> None:
        # Another thread may have had the lock, and the calls under way belong to the parent.
        for balancer in list(_balancers):
            balancer._rng.seed()
            balancer._reset()


_balancers: WeakSet[Balancer] = WeakSet()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=Balancer._after_fork)


def _read_service(service: object, namespace: str | None) -> str:
    """Return the full name, by which lookups and traffic rules know the service."""
    if isinstance(service, str) and "/" in (name := full_name(service, namespace)):
        return check_subject(name, "id")[0]
    return check_name("service", service, SERVICE_LENGTH)


def _check_key(key: object) -> None:
    if key is not None and not isinstance(key, str):
        raise BadInput("key", f"key must be a string, not {type(key).__name__}")


def _check_whole(field: str, value: object, least: int) -> None:
    if value is not None and (type(value) is not int or value < least):
        raise BadInput(
            field, f"{field} must be an integer of at least {least}, not {show_value(value)}"
        )
