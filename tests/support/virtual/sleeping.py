"""Lets the host of a simulated peer sleep: its monotonic clock stands still, as on Linux.

All simulated peers share one clock. So a process that has slept gets that clock minus its sleep.
"""

from collections.abc import Callable
from typing import Any

from gossamer.simulations import Mesh, SimulatedPeer

# In seconds. Without it, rounding could let an alarm ring just before its time, again and again.
_ROUNDING = 1e-9


class _Behind:
    """Stands for a mesh, a fabric or their clock, in the time of a host that has slept."""

    def __init__(self, inner: Any, seconds: float) -> None:
        self._inner = inner
        self._seconds = seconds

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    @property
    def now(self) -> float:
        return float(self._inner.now - self._seconds)

    @property
    def clock(self) -> _Behind:
        return _Behind(self._inner.clock, self._seconds)

    def call_at(self, time: float, action: Callable[[Any], None], argument: object) -> None:
        self._inner.call_at(time + self._seconds + _ROUNDING, action, argument)


def sleep(mesh: Mesh, peer: SimulatedPeer, seconds: float) -> None:
    """Let a host sleep while the others go on, and wake it as the driver of a real peer does."""
    peer.pause()
    mesh.fabric.power_off(peer.address[0])
    mesh.run_for(seconds)
    mesh.fabric.power_on(peer.address[0])
    peer._mesh = _Behind(peer._mesh, seconds)  # type: ignore[assignment]
    peer._fabric = _Behind(peer._fabric, seconds)  # type: ignore[assignment]
    peer.gossip.clock.wake(seconds)
    peer.gossip.lagged(seconds, peer.now)
    peer.resume()
