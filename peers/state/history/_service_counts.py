"""How many instances each service had in the last hour, and how many of them were `UP`.

It depends only on the counts that the registry reports after each change, not on events or on
instances, and it has no timer: a service that does not change costs one point and no time.
Each point is a state that lookups really showed. Of the states in one period of ten seconds, the
latest is kept, and of the earlier ones that with the fewest `UP`, so that no dip is lost.
"""

from struct import Struct

PERIOD = 10.0
SPAN = 3600.0
# With more points than this in all (5 MiB), a service that has over its share loses its oldest.
POINTS = 250_000
# The services without instances that are kept, the latest ones.
ENDED = 1024
# Even with very many services, each one keeps a dip and its end.
_SHARE_LEAST = 4

_POINT = Struct("<dIII")
_SIZE = _POINT.size

CountPoint = tuple[float, int, int, int]
"""A time, and the instances from then on: those `UP`, the unverified ones of these, and all."""


class ServiceCounts:
    """The points of each service, the latest last."""

    def __init__(self) -> None:
        # Packed, since tuples would take six times the memory.
        self._points: dict[str, bytearray] = {}
        self._ended: dict[str, None] = {}
        self._bytes = 0

    def __len__(self) -> int:
        return self._bytes // _SIZE

    def note(self, service: str, counts: tuple[int, int, int], now: float) -> None:
        """Note the present counts of a service, in the order of `CountPoint`."""
        points = self._points.get(service)
        if points is None:
            if counts[2]:
                self._points[service] = bytearray(_POINT.pack(now, *counts))
                self._bytes += _SIZE
            return
        last = _POINT.unpack_from(points, -_SIZE)
        if last[1:] == counts:
            return
        before = _POINT.unpack_from(points, -2 * _SIZE) if len(points) > _SIZE else None
        if before is not None and before[0] // PERIOD == now // PERIOD:
            if last[1] < before[1] or (last[1] == before[1] and last[2] > before[2]):
                points[-2 * _SIZE : -_SIZE] = points[-_SIZE:]
            points[-_SIZE:] = _POINT.pack(now, *counts)
        else:
            points += _POINT.pack(now, *counts)
            self._bytes += _SIZE
            self._trim(points, now)
        if not last[3]:
            del self._ended[service]
        elif not counts[2]:
            self._end(service)

    def points(self, service: str, now: float) -> list[CountPoint]:
        """Return the points of the last hour, after the one that was valid at its beginning.

        They begin later if this peer first saw the service later, or if it is over its share.
        """
        found: list[CountPoint] = list(_POINT.iter_unpack(self._points.get(service, b"")))
        found = found[max(0, sum(each[0] <= now - SPAN for each in found) - 1) :]
        is_long_gone = len(found) == 1 and not found[0][3]
        return [] if is_long_gone else found

    def _trim(self, points: bytearray, now: float) -> None:
        is_full = self._bytes > POINTS * _SIZE
        most = max(_SHARE_LEAST, POINTS // len(self._points)) * _SIZE if is_full else len(points)
        while len(points) > most or _POINT.unpack_from(points, _SIZE)[0] <= now - SPAN:
            del points[:_SIZE]
            self._bytes -= _SIZE

    def _end(self, service: str) -> None:
        self._ended[service] = None
        if len(self._ended) > ENDED:
            oldest = next(iter(self._ended))
            del self._ended[oldest]
            self._bytes -= len(self._points.pop(oldest))
