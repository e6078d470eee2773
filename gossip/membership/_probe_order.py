"""Chooses the member to probe next: round robin over a shuffled list (SWIM, section 4.3).

So each member is probed within 2n - 1 periods.
New members enter at a random position, so that peers do not all probe the same one after a mass
join.
Probes out of turn, mostly of suspects, take at most every second period.
"""

from collections.abc import Iterable
from random import Random

# While both kinds wait, one of four probes goes to an unverified member.
_ONE_OF = 4
# Unverified members can save up this many turns, so that a few newcomers in a row need not wait.
_SAVED = 16


class UnverifiedQueue:
    """Members that others have reported, and that this peer has not heard from itself.

    Most are newcomers, and will soon be verified.
    But any process in the mesh can invent members, and each of these costs a full probe.
    So they share a fixed part of the probes, and cannot delay the probes of verified members.
    """

    def __init__(self) -> None:
        self._names: dict[str, None] = {}
        self._saved = _SAVED * (_ONE_OF - 1)

    def __len__(self) -> int:
        return len(self._names)

    @property
    def names(self) -> list[str]:
        """All unverified members, the oldest first."""
        return list(self._names)

    def add(self, name: str) -> None:
        """Count a member as unverified."""
        self._names[name] = None

    def discard(self, name: str) -> None:
        """Remove a member that is verified or gone."""
        self._names.pop(name, None)

    def has_turn(self, name: str) -> bool:
        """Whether to probe a member now that its turn has come, or only in the next round."""
        if name not in self._names:
            if self._saved < _SAVED * (_ONE_OF - 1):
                self._saved += 1
            return True
        if self._saved < _ONE_OF - 1:
            return False
        self._saved -= _ONE_OF - 1
        return True


class ProbeOrder:
    """The order in which members are probed."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        self.unverified = UnverifiedQueue()
        """The members that share a fixed part of the probes."""
        self._order: list[str] = []
        self._position = 0
        self._listed: dict[str, None] = {}
        self._hastened: dict[str, None] = {}
        self._was_hastened = False

    def __len__(self) -> int:
        """Return the length of the list, including removed members that `next` has yet to skip."""
        return len(self._order)

    @property
    def left_in_round(self) -> int:
        """How many positions of this round are left."""
        return len(self._order) - self._position

    @property
    def hastened(self) -> list[str]:
        """The members to probe out of turn, the next one first."""
        return list(self._hastened)

    def add(self, name: str) -> None:
        """Probe `name` from now on."""
        if name not in self._listed:
            self._listed[name] = None
            if len(self._order) > 2 * len(self._listed) + 64:  # many came and went in one round
                waiting = dict.fromkeys(self._order[self._position :])
                self._order = [known for known in waiting if known in self._listed]
                self._position = 0
            place = self._rng.randint(self._position, len(self._order))
            self._order.insert(place, name)

    def fill(self, names: Iterable[str]) -> None:
        """Probe all these from now on, in a random order."""
        self._listed.update(dict.fromkeys(names))
        self._order = list(self._listed)
        self._rng.shuffle(self._order)
        self._position = 0

    def remove(self, name: str) -> None:
        """Stop probing `name`."""
        # Its position stays: `next` skips it, and the next round leaves it out.
        self._listed.pop(name, None)
        self._hastened.pop(name, None)
        self.unverified.discard(name)

    def hasten(self, name: str) -> None:
        """Probe `name` soon, out of turn."""
        if name in self._listed:
            self._hastened[name] = None

    def draw(self, count: int) -> list[str]:
        """Return up to `count` random members, without changing anybody's turn."""
        known = [
            name
            for name in self._rng.sample(self._order, min(2 * count, len(self._order)))
            if name in self._listed
        ]
        return known[:count]

    def next(self) -> str | None:
        """Return the name to probe now, or None if there are no members."""
        self._was_hastened = bool(self._hastened) and not self._was_hastened
        if self._was_hastened:
            name = next(iter(self._hastened))
            del self._hastened[name]
            return name
        waits: str | None = None
        for _ in range(2):
            while self._position < len(self._order):
                name = self._order[self._position]
                self._position += 1
                if name in self._listed:
                    if self.unverified.has_turn(name):
                        return name
                    waits = name
            self._order = list(self._listed)
            self._rng.shuffle(self._order)
            self._position = 0
        return waits
