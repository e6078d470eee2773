"""Bounded maps: a dict that drops its oldest entry, and slots that hosts share fairly."""


class BoundedMap[K, V](dict[K, V]):
    """A dict of at most `limit` entries, in the order in which `keep` wrote them.

    Only `keep` is defined here: reading costs no more than in a plain dict.
    """

    __slots__ = ("limit",)

    def __init__(self, limit: int) -> None:
        super().__init__()
        self.limit = limit

    def keep(self, key: K, value: V) -> tuple[K, V] | None:
        """Write an entry as the newest; return the oldest one if that had to be dropped."""
        self.pop(key, None)
        self[key] = value
        if len(self) <= self.limit:
            return None
        oldest = next(iter(self))
        return oldest, self.pop(oldest)


# Fair shares: a host may take a slot only while it has fewer slots than are free.
#
# So a single host gets at most half of all slots, the next host half of the rest, and so on
# (dynamic thresholds, Choudhury and Hahne, IEEE/ACM Transactions on Networking 6(2), 1998, with a
# factor of one). A new host finds a free slot unless many hosts act together, and no setting has
# to fix a number of slots per host.


class FairSlots:
    """A bounded number of slots, each taken by a host."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self._held: dict[str, int] = {}
        self._taken = 0

    def __len__(self) -> int:
        return self._taken

    @property
    def hosts(self) -> int:
        """The number of hosts that have a slot."""
        return len(self._held)

    def acquire(self, host: str, extra: int = 0) -> bool:
        """Take a slot for `host`; return False, and change nothing, if it has its share.

        `extra` raises the limit for this one call.
        """
        held = self._held.get(host, 0)
        if held >= self.limit + extra - self._taken:
            return False
        self._held[host] = held + 1
        self._taken += 1
        return True

    def release(self, host: str) -> None:
        """Free one of the slots of `host`."""
        held = self._held.pop(host) - 1
        if held:
            self._held[host] = held
        self._taken -= 1
