"""Starts the health checks of a peer with the first instance that has one."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import trio

from gossamer.gossip import Metric, measured
from gossamer.peers.runtime.check_statistics import CHECKS

if TYPE_CHECKING:
    from gossamer.peers.runtime.health import CheckScheduler
    from gossamer.peers.state.registry import PermanentInstances

    from ._instance_dns_refresh import Resolve


class LazyChecks:
    """Has the checks of this peer's instances, if there are any."""

    def __init__(
        self,
        make: Callable[[trio.Nursery], CheckScheduler],
        permanents: PermanentInstances,
        resolve: Resolve,
        *,
        has_kept: bool,
    ) -> None:
        """With `has_kept`, the disk may have checks of an earlier life."""
        self._make = make
        self._permanents = permanents
        self._resolve = resolve
        self._has_kept = has_kept
        self._nursery: trio.Nursery | None = None
        self.started: CheckScheduler | None = None

    def run_in(self, nursery: trio.Nursery) -> None:
        """Run all checks in this nursery."""
        self._nursery = nursery
        if self._has_kept:
            self.start()

    def start(self) -> CheckScheduler:
        """Return the checks, to which you can add some."""
        if self.started is None:
            assert self._nursery is not None, "run_in was not called"
            self.started = self._make(self._nursery)
        return self.started

    async def follow_permanent(self) -> None:
        """Run the checks of the permanent instances that this peer keeps, until cancelled."""
        woken = trio.Event()
        self._permanents.follow(lambda: woken.set())  # noqa: PLW0108 - the event is replaced
        while True:
            while (news := self._permanents.take_news()) is not None:
                subject, instance, definitions = news
                if instance is None:
                    self.end(*subject)
                else:
                    self.start().take_over(instance, definitions, self._resolve)
                await trio.lowlevel.checkpoint()
            woken = trio.Event()
            await woken.wait()

    def end(self, service: str, id: str) -> None:
        """End the checks of an instance, if it has any."""
        if self.started is not None:
            self.started.end(service, id)

    def end_all(self) -> None:
        """End all checks."""
        if self.started is not None:
            self.started.end_all()

    def metrics(self) -> Iterator[Metric]:
        """As `CheckScheduler.metrics`; any thread may call it."""
        if self.started is not None:
            return self.started.metrics()
        return measured(CHECKS, dict.fromkeys((each.key for each in CHECKS), 0))
