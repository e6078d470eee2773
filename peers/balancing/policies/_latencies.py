"""The latencies of recent calls, as a histogram."""

from math import frexp, ldexp

# Bins for each doubling, all of the same width: a quantile is at most an eighth too high.
_BINS = 8
# At this number all counts are halved, so that old answers count less.
_MOST = 2000
# Fewer answers give no useful quantile.
_ENOUGH = 20


class LatencyHistogram:
    """The latencies of the last one or two thousand answers."""

    def __init__(self) -> None:
        self._counts: dict[int, int] = {}
        self._total = 0

    def add(self, seconds: float) -> None:
        """Record the latency of one answer."""
        # From 1/2 to 1, and the power of two that makes it the seconds.
        part, power = frexp(seconds)
        place = power * _BINS + int(part * 2 * _BINS) - _BINS
        self._counts[place] = self._counts.get(place, 0) + 1
        self._total += 1
        if self._total >= _MOST:
            self._counts = {place: count // 2 for place, count in self._counts.items() if count > 1}
            self._total = sum(self._counts.values())

    def quantile(self, share: float) -> float | None:
        """Return the seconds in which this share was answered; None after too few answers."""
        if self._total < _ENOUGH:
            return None
        wanted = share * self._total
        places = iter(sorted(self._counts))
        place = next(places)
        wanted -= self._counts[place]
        while wanted > 0:
            place = next(places)
            wanted -= self._counts[place]
        power, step = divmod(place, _BINS)
        return ldexp((_BINS + step + 1) / (2 * _BINS), power)
