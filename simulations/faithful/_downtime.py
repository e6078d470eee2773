"""Whether the programs of each host run, and the times in which they did not."""

from collections import Counter
from collections.abc import Iterable, Sequence
from math import inf
from typing import Protocol

from gossamer.simulations import Address, Fabric
from gossamer.simulations.report import Span, common_spans


class Downtime:
    """The periods in which one peer, or the programs of one host, did not run."""

    __slots__ = ("_periods", "is_down")

    def __init__(self, *, is_down: bool = False) -> None:
        self.is_down = is_down
        self._periods = [(-inf, inf)] if is_down else []

    def note(self, now: float, *, is_down: bool) -> None:
        """Record the current state."""
        if is_down and not self.is_down:
            self._periods.append((now, inf))
        elif self.is_down and not is_down:
            self._periods[-1] = self._periods[-1][0], now
        self.is_down = is_down

    @property
    def up_since(self) -> float:
        """When the last period ended."""
        return self._periods[-1][1] if self._periods else -inf

    def spans(self, zero: float, end: float) -> list[Span]:
        """Return the periods between two times, counted from the first."""
        return [
            Span(round(max(since, zero) - zero, 9), round(min(until, end) - zero, 9))
            for since, until in self._periods
            if max(since, zero) < min(until, end)
        ]


def all_down(downtimes: Iterable[Downtime], zero: float, end: float) -> Sequence[Span]:
    """Return the periods in which none of these programs ran."""
    return common_spans([downtime.spans(zero, end) for downtime in downtimes])


class _PowerListener(Protocol):
    def __call__(self, place: int, *, is_off: bool) -> None: ...


class HostPower:
    """The state of the host at each place; faults may overlap."""

    def __init__(
        self, fabric: Fabric, addresses: Sequence[Address], changed: _PowerListener
    ) -> None:
        self.downtime = [Downtime() for _ in addresses]
        self.boots = [0] * len(addresses)
        """How often each place has lost its power."""
        self._fabric = fabric
        self._addresses = addresses
        self._changed = changed
        self._off: set[int] = set()
        self._cuts = Counter[int]()
        self._pauses = Counter[int]()
        self._retired: set[int] = set()

    def is_frozen(self, place: int) -> bool:
        """Return whether all programs at a place are paused."""
        return self._pauses[place] > 0

    def cut(self, places: Sequence[int], step: int) -> None:
        """Begin (1) or end (-1) a power failure of hosts without a peer."""
        for place in places:
            self._cuts[place] += step
            switch = self._fabric.power_off if self._cuts[place] else self._fabric.power_on
            switch(self._addresses[place][0])
            self.update(place)

    def freeze(self, places: Sequence[int], step: int) -> None:
        """Begin (1) or end (-1) a pause of the programs at these places, other than peers."""
        for place in places:
            self._pauses[place] += step
            self.update(place)

    def retire(self, place: int) -> None:
        """End the callers at a place for good."""
        self._retired.add(place)
        self.update(place)

    def update(self, place: int) -> None:
        """Record the state of a place; call this after its host was switched on or off."""
        is_off = self._fabric.is_off(self._addresses[place][0])
        is_down = is_off or self.is_frozen(place) or place in self._retired
        self.downtime[place].note(self._fabric.clock.now, is_down=is_down)
        if is_off != (place in self._off):
            self._off ^= {place}
            self.boots[place] += is_off
            self._changed(place, is_off=is_off)
