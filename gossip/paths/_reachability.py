"""Reachability: detects that members cannot reach each other at their announced addresses.

Members ping each other about once per period, so a peer soon knows whether its own address works.
If no ping arrives, although others answer this peer's pings or accuse it, the address is wrong:
because of the configuration, a firewall, or address translation (NAT).
The others would accuse the peer again and again, and it would refute each time. Instead,

1. it sets `MemberFlags.UNREACHED` in its updates; the others do not accuse it while they hear from
it, 2. it raises its incarnation every few periods, because most members hear from it in no other
way,    and
3. if this lasts, it reports a reason, with the address that others see.

Pings from two different members end this state.
One is not enough in a mesh of more than two, because a single member on the same network would end
it again and again.

Behind NAT, members on the same network may reach the peer while all others do not.
Members that see its datagrams come from another address are outside.
If there are any, only their pings count.
A member on this peer's own host is never outside: it reaches every address of the host.
"""

from collections import Counter
from collections.abc import Callable

from gossamer.gossip.context import Component, Context
from gossamer.gossip.state import (
    Address,
    AddressFailed,
    ConditionChanged,
    Member,
    MemberFlags,
    MemberUpdate,
    ReachChanged,
    Reason,
    SeenElsewhere,
    Status,
    family_of,
    format_address,
    ip_of,
    read_tail,
)
from gossamer.gossip.util import BoundedMap, Timer, compose, the_setting


class OutOfReach(Component):
    """Members that share no IP version with this peer.

    Both sides know of each other only through members that have both versions.
    This peer neither probes nor accuses them, because it cannot send them anything.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context)

    def describe(self, name: str) -> str:
        """Return why a member is out of reach, without its name."""
        theirs = family_of(self._table.rows[name].address[0])
        ours = family_of(self._me.address[0])
        return f"has only an IPv{theirs} address, and this peer IPv{ours}"

    @property
    def paths(self) -> dict[str, str]:
        """Why each of these members is out of reach."""
        return {name: self.describe(name) for name in self._table.foreign}

    @property
    def reason(self) -> Reason | None:
        """Why this peer's answers may be out of date; None if it can reach all members."""
        foreign = self._table.foreign
        if not foreign:
            return None
        name = next(iter(foreign))
        more = f", and {len(foreign) - 1} more members are unreachable" if len(foreign) > 1 else ""
        return Reason("path", f"{name} {self.describe(name)}{more}")


# In periods. An unreached member raises its incarnation every third period.
_SPARED = 10


class Unreached:
    """Members that announce that others do not reach them (`MemberFlags.UNREACHED`).

    No probe finds such a member, but it is alive.
    So a failed probe does not count while this peer still hears from it: by a datagram, or by a
    higher incarnation, which only the member itself can choose.
    An answer of another host at its address does not count either.
    Once the member falls silent, it is accused like any other.

    If this peer can reach the member, for example on the same network, it treats it like all
    others.
    """

    def __init__(self, context: Context) -> None:
        self._interval = context.config.probe_interval
        # When each member last announced itself.
        self._announced_at: dict[str, float] = {}
        # Members that have answered a probe of this peer nevertheless.
        self._reached: dict[str, None] = {}

    def __contains__(self, name: str) -> bool:
        return name in self._announced_at and name not in self._reached

    @property
    def names(self) -> list[str]:
        """The unreached members that this peer does not reach either."""
        return [name for name in self._announced_at if name not in self._reached]

    def note(self, row: Member, now: float) -> None:
        """Update the state of a member after a change of its row."""
        if row.status is Status.ALIVE and row.about.marks & MemberFlags.UNREACHED:
            self._announced_at[row.name] = now
        elif row.status is not Status.SUSPECT:  # others set that status, not the member
            self._announced_at.pop(row.name, None)
            self._reached.pop(row.name, None)

    def reached(self, name: str) -> None:
        """Note that a member has answered a probe."""
        if name in self._announced_at:
            self._reached[name] = None

    def missed(self, name: str) -> None:
        """Note that a member has not answered a probe, so that the next failure is forgiven."""
        self._reached.pop(name, None)

    def spares(self, row: Member, now: float) -> bool:
        """Whether to forgive a failed probe, because the member was heard of lately."""
        if row.name not in self:
            return False
        return now - max(self._announced_at[row.name], row.heard) < _SPARED * self._interval


# After this many answers to its own pings, and no ping from others, this peer concludes that it is
# unreachable. Each member is pinged about as often as it pings, so chance leaves it out for k
# periods with a probability of e^-k at most. A peer that is cut off gets no answers either, and
# concludes nothing.
_ANSWERS_FIRST = 10
_ANSWERS_LATER = 25
# In periods. The others forgive failed probes for ten periods after each new incarnation.
_REPEAT = 3
_LATELY = 10
# In seconds. A peer that corrects its own address within this time reports nothing.
_TIME_TO_MOVE = 0.5
# Members whose view of this peer's address is kept.
_OBSERVERS_LIMIT = 256


class SelfReachability(Component):
    """Notices whether other members reach this peer at its address."""

    def __init__(self, context: Context, *, renew: Callable[[float], None]) -> None:
        super().__init__(context)
        self._interval = context.config.probe_interval
        self._renew = renew
        # The last member that pinged this peer at its present address, and when.
        self._pinger: str | None = None
        self._pinged_at = float("-inf")
        # Since that ping: answers to this peer's own pings, and accusations against it.
        self._answers = 0
        self._accusations = 0
        # The source address that members outside of this peer's network see.
        self._sources = BoundedMap[str, Address](_OBSERVERS_LIMIT)
        # The IP address in the latest of those reports.
        self._source_host = ""
        # Members that see this peer at the address that it announces.
        self._within = BoundedMap[str, None](_OBSERVERS_LIMIT)
        self._lost = False
        self._present: Address | None = None
        self._reported = False
        self._timer: Timer | None = None
        self.unreached = False
        """Whether this peer announces that others do not reach it."""
        context.signals.pinged.listen(self._pinged)
        context.signals.answered.listen(self._answered)
        context.signals.accused.listen(self._accused)
        context.signals.moved.listen(self._moved)
        context.signals.seen_from.listen(self._seen_from)

    @property
    def source(self) -> Address | None:
        """The address at which most members see this peer; None if it is the announced one."""
        found = Counter(self._sources.values()).most_common(1)
        return found[0][0] if found else None

    @property
    def reason(self) -> Reason | None:
        """Why this peer needs another address; None if others reach it."""
        if not self._reported:
            return None
        where, source = format_address(self._me.address), self.source
        if self._lost and self._present is not None:
            found = f"this host has {format_address(self._present)} now"
        elif self._lost:
            found = "this host has lost that address"
        elif source is not None:
            found = f"others see {format_address(source)}"
        elif self._table.lives_at(self._me.address):
            found = "another peer announces the same address, behind address translation (NAT)"
        else:
            found = "a firewall may block UDP and TCP on that port"
        outside = self._within and self._sources
        who = "members outside its network cannot" if outside else "no member can"
        return Reason(
            "unreachable",
            compose(
                f"{who} reach {self._speaker} at {where}: {found};"
                " give an address that other members can reach with ",
                the_setting("advertise"),
            ),
        )

    def _counts(self, name: str) -> bool:
        """Whether pings and answers of a member say anything about this peer's address."""
        if not self._sources or name in self._sources:
            return True
        is_same_host = self._is_at(name, self._source_host, self._me.address[0])
        return not is_same_host and name not in self._within

    def _is_at(self, name: str, *hosts: str) -> bool:
        """Whether a member announces one of these IP addresses."""
        row = self._table.get(name)
        if row is None:
            return False
        return any(address and address[0] in hosts for address in (row.address, row.about.second))

    def _pinged(self, name: str, now: float) -> None:
        if not self._counts(name):
            return
        if self.unreached:
            # One member outside of this peer's network is enough, or any two if none is known.
            lately = now - self._pinged_at < _LATELY * self._interval
            by_two = lately and self._pinger not in ("", name)
            if self._table.living <= 2 or name in self._sources or (by_two and not self._sources):
                self._forget()
                self._renew(now)
        self._pinger, self._pinged_at = name, now
        self._answers = self._accusations = 0

    def _answered(self, name: str, now: float) -> None:
        if name not in self._sources:
            self._within.keep(name, None)
        if not self._counts(name):
            if name == self._pinger:
                self._pinger = None  # its ping came from this peer's own network
            return
        self._answers += 1
        if self._answers >= self._patience and not self.unreached:
            self._announce_unreached(now)
            self._renew(now)

    @property
    def _patience(self) -> int:
        """How many answers without a ping are enough to conclude that none will come."""
        if self._pinger is None:
            # In a small mesh, it takes few periods until each member has pinged this peer.
            return min(_ANSWERS_FIRST, self._table.living + 2)
        return _ANSWERS_LATER

    def lose(self, present: Address | None, now: float) -> None:
        """Note that this host no longer has the announced address, but `present`."""
        if not self._lost and not self._me.left:
            self._lost, self._present = True, present
            if not self.unreached:
                self._announce_unreached(now)
                self._renew(now)
            self._report()

    def _seen_from(self, observer: str, source: Address, now: float) -> None:
        """Note the source address that a member sees on this peer's datagrams."""
        host, own = source[0], (self._me.address, self._me.second)
        found = ip_of(host)
        is_local = found is None or found.is_loopback or found.is_link_local
        # A datagram to another address of this host has that address as its source.
        is_same_host = host != self._me.address[0] and self._is_at(observer, host)
        if source in own or is_local or is_same_host:
            self._sources.pop(observer, None)
            return
        if not self._sources:
            # Earlier pings may all have come from the same network.
            self._pinger = None
        self._within.pop(observer, None)
        known = any(host == known for known, _ in self._sources.values())
        self._sources.keep(observer, source)
        self._source_host = host
        if host != self._me.address[0] and not known:
            self._events.append(SeenElsewhere(source))

    def _accused(self, update: MemberUpdate, now: float) -> None:
        if not self._counts(update.accuser):
            return
        self._accusations += 1
        silent = self._pinger is None or self._answers >= _ANSWERS_FIRST
        certain = update.status is Status.DEAD or self._accusations > 1
        if silent and certain and not self.unreached:
            self._announce_unreached(now)

    def _announce_unreached(self, now: float) -> None:
        """Announce, with the next incarnation, that others do not reach this peer."""
        self.unreached = True
        self._mark(MemberFlags.UNREACHED)
        self._arm(now)

    def _arm(self, now: float) -> None:
        self._timer = self._timers.at(now + _REPEAT * self._interval, self._repeat)

    def _repeat(self, now: float) -> None:
        if not self._me.left:
            self._arm(now)
            self._renew(now)
            if self._reported or now - self._pinged_at < _REPEAT * self._interval:
                return
            if self._sources:
                self._events.append(AddressFailed())
                self._timers.at(now + _TIME_TO_MOVE, lambda _: self._report())
            else:
                self._report()

    def _report(self) -> None:
        if self.unreached and not self._reported:
            self._reported = True
            self._events.append(ReachChanged(self.reason))

    def _moved(self, now: float) -> None:
        """Start again, because this peer is about to announce another address."""
        self._pinger, self._pinged_at = None, float("-inf")
        self._answers = self._accusations = 0
        self._sources.clear()
        self._within.clear()
        if self._reported:
            # It is not known yet whether others reach the new address.
            self._reported = False
            self._events.append(ConditionChanged())
        self._forget()

    def _forget(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self.unreached = self._lost = False
        self._mark(MemberFlags(0))
        if self._reported:
            self._reported = False
            self._events.append(ReachChanged(None))

    def _mark(self, mark: MemberFlags) -> None:
        others = read_tail(self._me.tail).marks & ~MemberFlags.UNREACHED
        self._me.say(marks=others | mark)
