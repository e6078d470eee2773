"""Suspicions: how much time a suspect has to refute before it is declared dead.

The timeout is Lifeguard's (Dadgar, Phillips, Currey 2017, section IV-B).
It starts at a maximum, and falls with the logarithm of the number c of peers that confirm the
suspicion:

    timeout(c) = max(minimum, maximum - (maximum - minimum) * ln(c + 1) / ln(k + 1))

The parameters are memberlist's: the minimum is multiplier * max(1, log10 n) * probe interval, the
maximum is six times that, and k is multiplier - 2.
If the mesh has too few members to confirm, or the maximum equals the minimum, k is 0: that is
SWIM's fixed timeout.
The minimum also applies once all members that are not suspects themselves have confirmed.

A peer that is isolated, or has lost its name, declares no member dead: it extends each suspicion by
one probe interval at a time.

Example: docs/explanation/rules-by-example.md#a-suspicion
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from math import log, log10

from gossamer.gossip.context import Component, Context
from gossamer.gossip.dissemination import MEMBERSHIP, Broadcaster
from gossamer.gossip.state import Member, MemberSuspected, MemberUpdate, Status
from gossamer.gossip.util import Signal, Timer

from ._overload import OverloadGrace
from ._probe_order import ProbeOrder


class Suspicion:
    """One suspicion, with the peers that confirm it."""

    __slots__ = ("_k", "_longest", "_shortest", "accusers", "refused", "since")

    def __init__(self, accuser: str, now: float, *, shortest: float, longest: float, k: int):
        self.accusers = [accuser]
        self.since = now
        self.refused = False
        """Whether the suspect's host refused this peer, and only a witness is missing."""
        self._shortest = shortest
        self._longest = longest
        self._k = k

    @property
    def lasts(self) -> float:
        """How many seconds the suspect has, with the present confirmations."""
        if self._k < 1:
            return self._shortest
        confirmations = len(self.accusers) - 1
        fall = log(confirmations + 1) / log(self._k + 1)
        return max(self._shortest, self._longest - (self._longest - self._shortest) * fall)

    @property
    def ends_at(self) -> float:
        """When the suspect will be declared dead."""
        return self.since + self.lasts

    @property
    def soonest(self) -> float:
        """When the suspect will be declared dead if enough peers confirm."""
        return self.since + self._shortest

    def shorten(self) -> None:
        """End as early as with all confirmations, because the suspect's own host has refused us."""
        self._k = 0
        self.refused = True

    def needs(self, accuser: str) -> bool:
        """Whether a confirmation by `accuser` would count."""
        return accuser not in self.accusers and len(self.accusers) <= self._k

    def expect_no_more(self) -> None:
        """End as early as with all confirmations, because nobody is left to confirm."""
        self._k = 0

    def confirm(self, accuser: str) -> bool:
        """Count `accuser`; return False if it was already counted, or no more are needed."""
        if not self.needs(accuser):
            return False
        self.accusers.append(accuser)
        return True


def start_suspicion(
    accuser: str, now: float, *, members: int, multiplier: int, longest: int, interval: float
) -> Suspicion:
    """Return a new suspicion in a mesh of `members` living members, including this peer."""
    shortest = multiplier * max(1.0, log10(max(members, 1))) * interval
    k = multiplier - 2
    if members - 2 < k or longest == 1:
        k = 0
    return Suspicion(accuser, now, shortest=shortest, longest=longest * shortest, k=k)


# From this many accusations in one exchange on, the accused members are asked first.
_MANY = 8
# How many accused members this peer informs per exchange. That is many, because a member that all
# others declared dead may have only one or two peers to inform it.
_NOTIFIED = 64
# In probe intervals: the time to refute.
_PATIENCE = 3


class DeferredSuspicions(Component):
    """Mass accusations: one exchange accuses many members that are alive here.

    The usual cause is a healed partition, where each side had declared the other dead.
    The accused members refute as soon as they learn of it.
    Suspecting all of them would change every row twice, and flood the mesh with rumors.
    So this peer informs some of them, waits a few periods, and then suspects only those that have
    not refuted.
    """

    def __init__(
        self,
        context: Context,
        broadcaster: Broadcaster,
        suspect: Callable[[MemberUpdate, str, float], object],
    ) -> None:
        super().__init__(context)
        self._broadcaster = broadcaster
        self._suspect = suspect
        # By the accused member's name, with the peer that sent the accusation.
        self._waiting: dict[str, tuple[MemberUpdate, str]] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    def concerns(self, update: MemberUpdate) -> bool:
        """Whether an update accuses a member that is alive here."""
        row = self._table.get(update.name)
        return (
            row is not None
            and row.status is Status.ALIVE
            and update.status in (Status.SUSPECT, Status.DEAD)
            and update.epoch == row.epoch
            and update.incarnation >= row.incarnation
        )

    def add(self, accusations: Sequence[MemberUpdate], source: str, now: float) -> None:
        """Suspect the accused members; if they are many, give them time to refute first."""
        if len(accusations) < _MANY:
            for update in accusations:
                self._suspect(update, source, now)
            return
        if not self._waiting:
            patience = _PATIENCE * self._config.probe_interval
            self._timers.at(now + patience, self._resolve)
        for update in accusations:
            self._waiting[update.name] = update, source
        rows = self._table.rows
        for update in self._rng.sample(accusations, min(_NOTIFIED, len(accusations))):
            row = rows[update.name]
            accusation = replace(update, status=Status.SUSPECT, accuser=source, definite=False)
            self._broadcaster.send(row.address, row.epoch, [], [accusation.encode()])

    def _resolve(self, now: float) -> None:
        """Suspect the members that have not refuted."""
        waiting, self._waiting = self._waiting, {}
        # A timer for each, since a tick runs only some timers.
        for update, source in waiting.values():
            self._timers.at(now, partial(self._suspect_if_silent, update, source))

    def _suspect_if_silent(self, update: MemberUpdate, source: str, now: float) -> None:
        if self.concerns(update):
            self._suspect(update, source, now)


# One suspicion is urgent. Many together mean a partition or a slow network; they last for many
# rounds anyway, and sending them all immediately would make a bad network worse.
_URGENT_SUSPICIONS = 8


class Suspicions(Component):
    """The suspects in the member table, each with the timer that ends its suspicion."""

    def __init__(
        self,
        context: Context,
        broadcaster: Broadcaster,
        probe_order: ProbeOrder,
        *,
        time_is_over: Callable[[str, str, bool, float], None],
    ) -> None:
        """`time_is_over` declares a suspect dead.

        Its arguments are the suspect, the first accuser, whether the suspect's host refused this
        peer, and the time.
        """
        super().__init__(context)
        self._isolation = context.isolation
        self._answers = context.answers
        self._broadcaster = broadcaster
        self._probe_order = probe_order
        self._time_is_over = time_is_over
        self._patience = OverloadGrace(context)
        self._under_way: dict[str, tuple[Suspicion, Timer]] = {}
        self.begun: Signal[[Member, str, float]] = Signal()
        """A member became suspect; the name is its accuser's."""

    def __len__(self) -> int:
        return len(self._under_way)

    @property
    def names(self) -> list[str]:
        """The names of all suspects."""
        return list(self._under_way)

    @property
    def are_few(self) -> bool:
        """Whether there are few suspicions, so that another one is urgent."""
        return len(self._under_way) < _URGENT_SUSPICIONS

    def accuser(self, name: str) -> str:
        """Return the first accuser of a suspect, or an empty string for other members."""
        found = self._under_way.get(name)
        return "" if found is None else found[0].accusers[0]

    def needs_accusation(self, name: str) -> bool:
        """Whether an accusation by this peer would start or shorten a member's suspicion."""
        return name not in self._under_way or self._under_way[name][0].needs(self._me.name)

    def ends_at(self, name: str) -> float:
        """Return when a suspicion ends, with its present confirmations."""
        return self._under_way[name][0].ends_at

    def start_timeout(self, row: Member, accuser: str, now: float) -> None:
        """Start the timeout of a member that was accused."""
        config = self._config
        members = self._table.living
        suspicion = start_suspicion(
            accuser,
            now,
            members=members,
            multiplier=config.suspicion_multiplier,
            longest=config.suspicion_max_multiplier,
            interval=config.probe_interval * self._patience.factor(row, now),
        )
        self._arm(row.name, suspicion, now)
        self._counters.add("suspicions_begun")
        self._events.append(MemberSuspected(row, accuser))
        self.begun(row, accuser, now)
        # A few random peers probe the suspect next, instead of when its turn comes. So the
        # suspicion is confirmed or refuted within one period, without additional probes.
        if not config.witnesses or accuser == self._me.name:
            return
        witnesses = 2 * max(1, config.suspicion_multiplier - 2)
        if self._rng.random() * members * self._answers.share < witnesses:
            self._probe_order.hasten(row.name)

    def confirm(self, name: str, accuser: str, payload: bytes, now: float) -> None:
        """Count another accuser, and pass on its accusation if it shortens the timeout."""
        found = self._under_way.get(name)
        if found is None or not accuser or not found[0].confirm(accuser):
            return
        suspicion, timer = found
        self._check_unanimity(suspicion)
        if suspicion.ends_at < timer.when:
            timer.cancel()
            self._arm(name, suspicion, now)
        key = _confirmation(name, accuser)
        self._broadcaster.broadcast(
            MEMBERSHIP, key, payload, accuser, "", now, urgent=self.are_few, in_digest=False
        )

    def _check_unanimity(self, suspicion: Suspicion) -> None:
        witnesses = self._table.living - len(self._under_way)
        accusers = sum(name not in self._under_way for name in suspicion.accusers)
        # A minority that suspects all others is more likely cut off itself.
        if accusers >= witnesses >= len(self._under_way):
            suspicion.expect_no_more()

    def shorten(self, name: str, now: float) -> None:
        """Shorten a suspicion as if all confirmations had arrived."""
        suspicion, timer = self._under_way[name]
        suspicion.shorten()
        timer.cancel()
        self._arm(name, suspicion, now)

    def end(self, name: str) -> None:
        """Drop a member's suspicion, if there is one, because a newer update outranks it."""
        found = self._under_way.pop(name, None)
        if found is not None:
            suspicion, timer = found
            timer.cancel()
            # The newer update makes the confirmations worthless.
            for accuser in suspicion.accusers[1:]:
                self._broadcaster.discard(_confirmation(name, accuser))

    def postpone(self, seconds: float, now: float) -> None:
        """Extend all suspicions: this process was suspended and may have missed refutations."""
        for name, (suspicion, timer) in list(self._under_way.items()):
            timer.cancel()
            suspicion.since += seconds
            self._arm(name, suspicion, now)

    def _arm(self, name: str, suspicion: Suspicion, now: float) -> None:
        # Set the timer to the earliest possible end, so that confirmations need not move it. A late
        # confirmation can put the end into the past. Use `now` in that case: an overdue timer would
        # look as if this process had been suspended.
        when = suspicion.soonest if now < suspicion.soonest else max(suspicion.ends_at, now)
        timer = self._timers.at(when, partial(self._conclude, name))
        self._under_way[name] = suspicion, timer

    def _conclude(self, name: str, now: float) -> None:
        """Declare a suspect dead if its time is over and this peer is not cut off."""
        suspicion, _ = self._under_way[name]
        self._check_unanimity(suspicion)
        is_cut_off = self._isolation.isolated or self._me.aside
        if is_cut_off and now >= suspicion.ends_at:
            # A refutation could not have arrived here: wait for another period.
            suspicion.since = now + self._config.probe_interval - suspicion.lasts
        if now < suspicion.ends_at:
            self._arm(name, suspicion, now)
            return
        # All peers name the first accuser, so that their updates are identical and count as one
        # rumor.
        self._time_is_over(name, suspicion.accusers[0], suspicion.refused, now)


# A string, because tuples do not cache their hash. No member's name contains "\0".
def _confirmation(name: str, accuser: str) -> str:
    return f"{name}\0{accuser}"
