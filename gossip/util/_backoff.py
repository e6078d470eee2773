"""Exponential backoff."""


class Backoff:
    """Delays that double from `first` up to `longest`; the caller adds jitter and waits."""

    __slots__ = ("_first", "last", "longest")

    def __init__(self, first: float, longest: float) -> None:
        self._first, self.longest = first, longest
        self.last = 0.0
        """The latest delay; 0 if there was none since the reset."""

    def next_delay(self) -> float:
        """Return the delay after one more failure."""
        self.last = min(2 * self.last or self._first, self.longest)
        return self.last

    def reset(self) -> None:
        """Start again with the first delay."""
        self.last = 0.0
