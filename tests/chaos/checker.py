"""Judges the answers of one round by the promises of the manual.

The value of a key, and the registration, the override and the own status of an instance, are
last-writer-wins registers. An answer is right if it shows a write that no write outdates which the
peer must know. A peer must know

- what all peers agreed on at the end of the round before,
- what it has acknowledged itself, and what it has shown before, in this life,
- and, when the peers have come to rest, all acknowledged writes that no fault could destroy.

A live owner must also show a lease that it has just renewed, even in a degraded answer, unless the
instance may be deregistered. test_sensitivity.py measures what the excuses below let pass.

An edit writes values and no lifetime, and a drain is a deregistration. Only the rules for the end
of a TTL depend on how fast peers are. What the manual does not promise is excused:

- A request without a clear answer may count or not; a lost one may arrive until the round ends.
- Writes at two peers within `SKEW` have no order.
- In the window after a step of most clocks, order and expiry are free: an entry that has a TTL or
  is written in the window may show any of its writes (`_replays`), and a TTL may end early or late.
- A peer that starts or resumes with a wrong clock needs `_SYNCHRONIZED_AFTER` seconds. Until then
  its writes may lose, and it may be wrong about TTLs. After such a start it resumes no lease.
- A write may end with a killed process or a lost disk, unless it was safe (`_is_safe`).
- Two compare-and-sets with one stamp may succeed in a partition, or if several peers are killed.
- A degraded answer may lack everything but the peer's own writes. So may a peer that started in a
  cut or after an outage, since it cannot know what it lacks.
- An instance may be missing while its owner is away, or if its lease may have ended (`_may_lack`).
  An instance that may have ended in that way may have lost its override, its status and its edits.
- After an outage, a heartbeat may continue an expired lease that a disk still has (`_continued`).
- In a partition, an instance that ends on one side may show the earlier values of the other side.
  It keeps them only if the peer that had the later ones has restarted.
- A service's earlier address may show for one TTL, and in a partition (`_is_overdue`).
- Just after a partition, an instance that ends may show an earlier registration at another peer,
  until it is gone there (`_may_be_uncovered`). A peer at which a lease has expired may show the
  earlier values of the side that has continued it, until the peers have come to rest.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from math import inf

from .history import Answer, ClockStep, History, Request, Round, Subject

SKEW = 1.0
"""By how many seconds the mesh's time may differ between peers on a busy machine."""

HARMLESS = frozenset({"overloaded", "path", "disk"})
"""Reasons that do not say that an answer may be incomplete."""

# The manual says 50 ms; a busy machine takes longer.
_ON_DISK_AFTER = 3.0
# Seconds by which a disk's copy of other peers' instances may be behind.
_DISK_LAG = 60.0
# Seconds beyond a TTL: a forwarded heartbeat may wait for one, and the expiry must spread.
_EXPIRY_DELAY = 2.0 + SKEW
# Seconds until six peers have declared a silent one dead.
_DETECTION = 15.0
# Seconds until a peer with a wrong clock has heard most others; it asks every 8 s.
_SYNCHRONIZED_AFTER = 12.0

DRAINING = "OUT_OF_SERVICE"
"""The status that an instance has during a drain; no client reports it."""

AGREE = "Peers that reach one another agree within seconds."
NOT_LOST = "An acknowledged registration is not lost while its owner lives."
STAYS_ENDED = "An instance that was deregistered does not come back."
LATER_REGISTRATION = "Lookups show the later registration."
LATER_OVERRIDE = "The overrides of both sides survive a cut, and the later decision wins."
LATER_REPORT = "A service's own status is its last report; a later registration resets it."
LATER_WRITE = "The later write wins, at all peers."
KEYS_STAY = "No key depends on one peer."
ENDS_WITH_PEER = "An instance without a lease ends with its peer."
ENDS_WITH_LEASE = "An instance with a lease ends unless its service renews it in time."
NEW_ADDRESS = "A heartbeat does not keep an outdated address alive."
KEY_EXPIRES = "A key or a drain ends when its TTL is over."
LEASE_STAYS = "An instance with a lease stays in all lookups while its service sends heartbeats."
OWNER_SHOWS = "A live owner shows a lease that it has just renewed."
PERMANENT_STAYS = "A permanent instance stays until it is deregistered."
FRESH = "A fresh peer shows the same as one that has run all along."
ONE_WRITER = "Of all writers with one stamp, exactly one succeeds, whichever peers they ask."
MARKED = "Until a new peer has joined, its answers are degraded or refused."


@dataclass(frozen=True)
class Breach:
    """A broken promise, with the lines of its story."""

    promise: str
    subject: str
    story: list[str]


@dataclass(frozen=True, eq=False)
class _Write:
    value: str | None
    start: float
    end: float
    life: str | None = None
    """None for what all peers agreed on."""
    is_acknowledged: bool = True
    is_safe: bool = True
    address: str | None = None

    def is_before(self, other: _Write) -> bool:
        return self.end + (SKEW if self._is_at_other_peer(other) else 0) < other.start

    def _is_at_other_peer(self, other: _Write) -> bool:
        return self.life != other.life and None not in (self.life, other.life)


def disagreement(answers: Sequence[Answer]) -> str:
    """Return a sentence on two answers that differ; an empty one if all agree."""
    first: dict[str, Answer] = {}
    for answer in sorted(answers, key=lambda each: each.interface != "native"):
        other = first.setdefault(answer.topic, answer)
        for name in sorted(answer.shown.keys() | other.shown.keys()):
            one, two = other.shown.get(name, {}), answer.shown.get(name, {})
            if not (one and two and two.items() <= one.items()):
                return (
                    f"{other.life} shows {name} as {one or 'missing'},"
                    f" and {answer.life} ({answer.interface}) as {two or 'missing'}"
                )
    return ""


def judge(history: History, number: int, *, only_final: bool = False) -> list[Breach]:
    """Return the promises that a round has broken, each once for a subject."""
    this = history.rounds[number]
    final = [] if disagreement(this.final) else this.final
    during = [] if only_final else history.answers
    during = [each for each in during if this.start <= each.start and each.end <= this.end]
    found: dict[tuple[str, str], Breach] = {}
    if this.unrest:
        found[AGREE, ""] = Breach(AGREE, "", _tell([*this.events, (this.end, this.unrest)]))
    if this.fresh_difference:
        story = _tell([*this.events, (this.end, this.fresh_difference)])
        found[FRESH, ""] = Breach(FRESH, "", story)
    for subject in history.subjects:
        case = _Case(history, number, subject)
        for field in ("value",) if subject.kind == "key" else ("value", "override", "status"):
            for breach in case.check(field, during, final):
                found.setdefault((breach.promise, subject.name), breach)
        for breach in case.check_owners(during):
            found.setdefault((breach.promise, subject.name), breach)
    return [*found.values(), *([] if only_final else _judge_swaps(history, this))]


def _judge_swaps(history: History, this: Round) -> Iterator[Breach]:
    """Return the races of compare-and-set that had no winner, or two."""
    if this.undecided:
        yield Breach(ONE_WRITER, "", _tell([(this.start, "no writer succeeds in a mesh at rest")]))
    killed = sum(life.killed and this.start <= life.ended <= this.end for life in history.lives)
    may_fork = this.cut or this.outage or killed > 1
    until = min((time for time, _ in this.events), default=this.start) if may_fork else this.end
    winners: dict[str, Request] = {}
    for request in history.requests:
        if request.cas and request.outcome == "acknowledged" and this.start <= request.end <= until:
            first = winners.setdefault(request.cas, request)
            if first is not request:
                lines = [(winner.start, _say(winner)) for winner in (first, request)]
                yield Breach(ONE_WRITER, request.subject, _tell([*this.events, *lines]))


class _Case:
    """One instance or key in one round."""

    def __init__(self, history: History, number: int, subject: Subject) -> None:
        self._history, self._subject = history, subject
        self._rounds, self._round = history.rounds[: number + 1], history.rounds[number]
        self._lives = {each.name: each for each in history.lives}
        self._requests = [
            each
            for each in history.requests
            if each.subject == subject.name
            and each.outcome != "refused"
            and each.start <= self._round.end
        ]
        self._steps = [step for step in history.steps if self._is_disputed_after(step)]
        self._registrations = self._writes_of("register")
        self._removals = self._writes_of("deregister") + self._writes_of("drain")
        self._moves = len({write.address for write in self._registrations}) > 1
        self._heartbeats = self._writes_of("heartbeat")
        self._renewals = sorted(
            each.start for each in self._registrations + self._heartbeats if each.is_acknowledged
        )
        # What the peers agreed on in earlier rounds, with the time at which they were asked.
        self._agreed = [(-inf, -inf, dict[str, str | None]())]
        for each in self._rounds[:-1]:
            if each.final and not disagreement(each.final):
                shown = next(x.shown for x in each.final if self._is_native(x))
                start = min(answer.start for answer in each.final)
                self._agreed.append((start, each.end, shown.get(subject.name, {})))

    def check(
        self, field: str, during: Sequence[Answer], final: Sequence[Answer]
    ) -> Iterator[Breach]:
        """Return the breaches in the answers; those of one life are in the order of time."""
        writes = self._writes(field)
        outdated: dict[str, set[_Write]] = {}
        expired_at: dict[str, float] = {}
        # After a partition, the end of a record may arrive before the end of an earlier one.
        may_go_back = self._round.cut and self._may_have_ended(self._agreed[-1][0])
        answers = [(each, False) for each in during if each.topic == self._subject.topic]
        answers += [(each, True) for each in final if self._is_native(each)][:1]
        for answer, is_final in answers:
            shown = answer.shown.get(self._subject.name, {})
            if field != "value" and field not in shown:
                continue
            if shown.get("status") == DRAINING and not is_final and self._is_drained(answer):
                continue
            value, is_trusted = shown.get(field), is_final or self._is_trusted(answer)
            if field == "value" and value and (promise := self._is_overdue(answer, is_final)):
                yield self._breach(promise, field, answer)
            if not is_final and self._has_earlier_address(answer):
                continue
            if field == "value" and value is None and self._may_lack(answer, is_final):
                if self._round.cut and self._subject.kind == "leased":
                    expired_at[answer.life] = answer.start
                continue
            known = [each for each in writes if _must_know(each, answer, is_trusted, is_final)]
            passed = outdated.setdefault(answer.life, set()) if is_trusted else set()
            if not is_final and answer.life in expired_at:
                known = [x for x in known if not x.value or x.end > expired_at[answer.life]]
                passed = set()
            sources = [
                each
                for each in writes
                if each.value == value and each.start <= answer.end and each not in passed
                if not any(each.is_before(later) for later in known)
            ]
            # Only the last agreed value is known here, and this peer has shown nothing later.
            is_behind = not is_final and writes[0] not in passed and known in ([], writes[:1])
            if field == "value" and is_behind and not sources and self._may_be_uncovered(answer):
                continue
            if not sources and (is_trusted or known):
                yield self._breach(self._promise(field, value, answer, known), field, answer)
            elif is_final and field == "value" and value and (promise := self._must_end(answer)):
                yield self._breach(promise, field, answer)
            elif sources and all(x.is_safe for x in sources) and not (value and may_go_back):
                passed.update(x for x in writes if all(x.is_before(each) for each in sources))

    def check_owners(self, during: Sequence[Answer]) -> Iterator[Breach]:
        """Return the answers in which an owner lacks a lease that it has just renewed."""
        if self._subject.kind != "leased":
            return
        renewals = [
            request
            for request in self._requests
            if request.outcome == "acknowledged"
            if request.action == "register" or request.at_owner
        ]
        for answer in filter(self._is_native, during):
            if self._subject.name in answer.shown:
                continue
            is_renewed = any(self._covers(renewal, answer) for renewal in renewals)
            if is_renewed and not self._may_be_deregistered(answer):
                yield self._breach(OWNER_SHOWS, "value", answer)

    def _covers(self, renewal: Request, answer: Answer) -> bool:
        """Whether an answer is from the peer that took a renewal, before that lease can end."""
        if renewal.life != answer.life or renewal.end > answer.start:
            return False
        if self._overlaps_window(renewal.start, answer.end):
            return False
        return self._history.elapsed(renewal.start, answer.end) < self._subject.ttl - SKEW

    def _may_be_deregistered(self, answer: Answer) -> bool:
        """Whether a deregistration may be the latest decision that a peer knows."""
        agreed_at, _, agreed = self._agreed[-1]
        own = [write for write in self._registrations if _must_know(write, answer, False, False)]
        may_lose = any(
            self._is_unsynchronized(request.life, request.start)
            for request in self._requests
            if (request.action, request.life) == ("register", answer.life)
            if self._round.start <= request.end <= answer.start
        )
        since = agreed_at if agreed and not may_lose else -inf
        return any(
            not any(removal.is_before(registration) for registration in own)
            for removal in self._removals
            if removal.start <= answer.end and removal.end >= since
        )

    # The writes

    def _writes(self, field: str) -> list[_Write]:
        """Return the last agreed value of a field, and all writes that may be later."""
        agreed = [each for each in self._agreed if field == "value" or field in each[2]]
        start, end, shown = agreed[-1] if agreed else self._agreed[0]
        if field == "override":
            writes = self._writes_of("override")
        elif field == "status":
            writes = self._writes_of("report") + [
                replace(x, value="UP") for x in self._registrations
            ]
        else:
            writes = self._writes_of("write") + self._registrations
            if self._round.outage and not shown:
                writes += self._continued()
            edits = self._writes_of("edit")
            writes += map(_optional, edits) if self._may_have_ended(start) else edits
        if field == "override":
            writes = [_optional(x) if self._may_be_removed(x) else x for x in writes]
        if field != "status":
            writes += map(self._removal, self._removals)
        writes = [each for each in writes if each.end >= start]
        if field != "value" and self._may_have_vanished(start):
            writes = [*map(_optional, [*writes, _Write(None, start, inf)])]
        elif field != "override" and self._subject.kind == "leased" and self._round.cut:
            # A lease may end on one side of a partition; a restart there forgets its last values.
            latest = min(self._round.agreed, self._round.end) - self._subject.ttl
            writes = [
                _optional(x) if x.value and x.start < latest and self._has_exited(x) else x
                for x in writes
            ]
        return [_Write(shown.get(field), start, end), *writes]

    def _continued(self) -> Iterator[_Write]:
        """Return the heartbeats that may continue the last registration from a peer's disk."""
        since = self._round.start
        renewed = max((time for time in self._renewals if time < since), default=-inf)
        if renewed + self._subject.ttl + _DISK_LAG < since:
            return
        for heartbeat in self._heartbeats:
            life = self._lives[heartbeat.life or ""]
            if not (heartbeat.is_acknowledged and life.from_disk and life.began >= since):
                continue
            decisions = [
                write
                for write in self._registrations + self._removals
                if write.is_acknowledged and write.start <= heartbeat.end
            ]
            last = max(decisions, key=lambda write: write.start, default=None)
            if last in self._registrations and last.start < since:
                yield _optional(replace(heartbeat, value=last.value))

    def _has_exited(self, write: _Write) -> bool:
        return self._lives[write.life or ""].ended <= self._round.end

    def _may_be_removed(self, write: _Write) -> bool:
        """Whether a write came between a deregistration and the next certain registration."""
        return any(
            not write.is_before(removal)
            and not any(
                x.is_acknowledged and x.is_safe and removal.is_before(x) and x.is_before(write)
                for x in self._registrations
            )
            for removal in self._removals
        )

    def _writes_of(self, action: str) -> list[_Write]:
        writes = []
        for each in self._requests:
            if each.action == action:
                during = self._round_at(each.end)
                end = self._latest_arrival(each)
                is_sure, is_safe = each.outcome == "acknowledged", self._is_safe(each, during)
                write = _Write(
                    each.value, each.start, end, each.life, is_sure, is_safe, each.address
                )
                may_lose = self._is_unsynchronized(each.life, each.start)
                writes.append(_optional(write) if may_lose else write)
        return writes if action == "heartbeat" else self._replays(writes) + writes

    def _latest_arrival(self, request: Request) -> float:
        return self._round_at(request.end).end if request.outcome == "lost" else request.end

    def _replays(self, writes: list[_Write]) -> list[_Write]:
        """Return copies of writes that may take effect at any time in a step's window."""
        return [
            _optional(replace(write, start=max(write.start, step.start), end=step.window_end))
            for step in self._steps
            for write in writes
            if write.start <= step.window_end
        ]

    def _is_disputed_after(self, step: ClockStep) -> bool:
        """Whether the subject has an expiry or an order that a step can change."""
        if step.start > self._round.end:
            return False
        is_written = any(step.start <= x.end and x.start <= step.window_end for x in self._requests)
        return is_written or bool(self._subject.ttl)

    def _overlaps_window(self, start: float, end: float) -> bool:
        return any(step.start <= end and start <= step.window_end for step in self._steps)

    def _removal(self, removal: _Write) -> _Write:
        """Return a deregistration, which need not count if a heartbeat may have come after it."""
        for each in self._heartbeats:
            if each.start < removal.start and not each.is_before(removal):
                return _optional(removal)
        return removal

    def _is_safe(self, request: Request, during: Round) -> bool:
        """Whether no fault could destroy a change, if it was made."""
        life = self._lives[request.life]
        is_disk_lost = self._history.lost_disks.get(life.disk, inf) <= during.end < inf
        is_sure = request.outcome == "acknowledged"
        if life.ended > during.end or life.ended == inf:
            return not is_disk_lost
        # A decision that changed nothing stays at its peer, and a report may wait for the disk.
        is_unset = request.action in {"write", "override"} and request.value is None
        if request.action == "report":
            return False
        # Replicas are in memory until their peers end in good order, and may be behind a partition.
        is_power_lost = during.outage and any(
            each.killed and during.start <= each.ended <= during.end
            for each in self._lives.values()
        )
        if is_sure and request.replicated and not (is_unset or during.cut or is_power_lost):
            return True
        if is_disk_lost:
            return False
        if is_sure and request.durable:
            return True
        is_written = not life.killed or (is_sure and request.end + _ON_DISK_AFTER < life.ended)
        return is_written and life.disk not in during.full_disks

    def _round_at(self, time: float) -> Round:
        return next((each for each in self._rounds if time <= each.end), self._round)

    # What excuses an answer

    def _is_native(self, answer: Answer) -> bool:
        return answer.topic == self._subject.topic and answer.interface == "native"

    def _is_trusted(self, answer: Answer) -> bool:
        life = self._lives[answer.life]
        if life.began >= self._round.start:
            # Clients of Eureka and Consul cannot see `from-disk`.
            is_blind = life.from_disk and answer.interface != "native"
            if is_blind or self._round.cut or self._round.outage:
                return False
        return HARMLESS.issuperset(answer.reasons)

    def _may_lack(self, answer: Answer, is_final: bool) -> bool:
        """Whether an instance may be missing although it was not deregistered."""
        if self._subject.ttl and self._overlaps_window(self._agreed[-1][0], answer.end):
            return True
        is_apart = not is_final and (self._round.cut or self._round.outage)
        if self._subject.kind == "leased":
            if is_final:
                return not any(0 < answer.start - each < self._gap for each in self._renewals)
            return is_apart or self._may_have_lapsed(self._agreed[-1][0], answer.end)
        if self._subject.kind == "key":
            return self._may_have_expired(answer)
        if self._subject.kind != "plain":
            return False
        removals = [each for each in self._removals if each.start <= answer.end]
        for each in self._holding():
            is_own, is_old = each.life == answer.life, each.end < self._agreed[-1][0]
            is_valid = each.is_acknowledged and all(x.is_before(each) for x in removals)
            if is_valid and each.end < answer.start:
                if is_own or (is_final and each.is_safe and not self._has_lost_disk(each)):
                    return False
                if is_old and not is_apart and self._is_steady(each.life):
                    return False
        return True

    def _may_have_expired(self, answer: Answer) -> bool:
        """Whether the TTL of a write is over that may be the latest one at a peer."""
        if not self._subject.ttl:
            return False
        writes = [write for write in self._writes_of("write") if write.start <= answer.end]
        # During a round, a peer need not know the writes of that round.
        known_until = inf if answer in self._round.final else self._round.start
        known = [x for x in writes if x.is_acknowledged and x.is_safe and x.end < known_until]
        return any(
            self._history.elapsed(write.start, answer.end) > self._subject.ttl - SKEW
            for write in writes
            if not any(write.is_before(later) for later in known)
        )

    def _is_unsynchronized(self, life: str, time: float) -> bool:
        since = self._round_at(time).unsynchronized.get(life, inf)
        return since - SKEW <= time < since + _SYNCHRONIZED_AFTER

    def _is_drained(self, answer: Answer) -> bool:
        return any(x.action == "drain" and x.start <= answer.end for x in self._requests)

    def _has_earlier_address(self, answer: Answer) -> bool:
        """Whether an answer shows a registration from before the last change of address."""
        return self._moved_at(answer) is not None

    def _moved_at(self, answer: Answer) -> float | None:
        """Return when the service left the address that an answer shows; None if it has not."""
        if not self._moves:
            return None
        shown = answer.shown.get(self._subject.name, {})
        earlier = [write for write in self._registrations if write.start <= answer.end]
        stated = [write for write in earlier if write.value == shown.get("value")]
        elsewhere = [write for write in earlier if write.address != shown.get("address")]
        later = [x for x in elsewhere if stated and all(y.is_before(x) for y in stated)]
        return min((x.end if x.is_safe else inf for x in later), default=None)

    def _may_be_uncovered(self, answer: Answer) -> bool:
        """Whether the end of a later registration may have arrived before that of the shown one."""
        since, _, agreed = self._agreed[-1]
        is_removed = any(since <= x.end and x.start <= answer.end for x in self._removals)
        has_lapsed = self._subject.kind == "leased" and self._may_have_lapsed(since, answer.end)
        if not (self._round.cut and agreed and (is_removed or has_lapsed)):
            return False
        value = answer.shown.get(self._subject.name, {}).get("value")
        held = [x for x in self._holding(before=since) if x.start <= answer.end]
        return any(
            earlier.value == value and later.life != earlier.life and earlier.start < later.end
            for earlier in held
            for later in held
        )

    def _is_steady(self, life: str | None) -> bool:
        """Whether a peer lived through the round, and no other one suspected it."""
        found = [each.incarnations.get(life or "") for each in self._rounds[-2:]]
        return len(found) == 2 and found[0] is not None and found[0] == found[1]

    @property
    def _gap(self) -> float:
        # The rest of the lease is for heartbeats that end with a peer which passes them on.
        return self._subject.ttl * 0.4

    def _may_have_lapsed(self, start: float, end: float) -> bool:
        start -= self._subject.ttl
        if self._has_owner_booted_behind(start, end) or self._overlaps_window(start, end):
            return True
        times = [start, *(each for each in self._renewals if start < each < end), end]
        return any(later - earlier > self._gap for earlier, later in pairwise(times))

    def _has_owner_booted_behind(self, start: float, end: float) -> bool:
        """Whether a peer that may have had the lease started too early to know its disk's age."""
        disks = {self._lives[x.life].disk for x in self._requests if x.start <= end}
        lives = (self._lives[name] for this in self._rounds for name in this.unsynchronized)
        return any(life.disk in disks and start <= life.began <= end for life in lives)

    def _may_have_ended(self, since: float) -> bool:
        removed = any(removal.end >= since for removal in self._removals)
        return removed or self._may_have_vanished(since)

    def _may_have_vanished(self, since: float) -> bool:
        """Whether an instance may have ended without a deregistration."""
        if self._subject.kind == "leased":
            is_outage = any(each.outage and each.end >= since + SKEW for each in self._rounds)
            return is_outage or self._may_have_lapsed(since, self._round.end)
        return self._subject.kind == "plain" and any(
            self._has_lost_disk(each, since) or (each.end >= since and not each.is_safe)
            for each in self._registrations
        )

    def _holding(self, before: float = inf) -> list[_Write]:
        """Return the registrations that outlast the deregistrations before a time."""
        since = max(start for start, _, shown in self._agreed if not shown)
        ends = [x for x in self._removals if x.is_acknowledged and x.is_safe and x.end < before]
        return [
            each
            for each in self._registrations
            if each.end >= since and not any(each.is_before(end) for end in ends)
        ]

    def _has_lost_disk(self, write: _Write, since: float = -inf) -> bool:
        lost = self._history.lost_disks.get(self._lives[write.life or ""].disk)
        return lost is not None and since <= lost <= self._round.end

    # The verdict

    def _is_overdue(self, answer: Answer, is_final: bool) -> str | None:
        """Return the promise by which a TTL should have ended what an answer shows."""
        deadline = answer.start - self._subject.ttl - _EXPIRY_DELAY
        if not self._subject.ttl or not (is_final or self._is_trusted(answer)):
            return None
        if self._overlaps_window(answer.start, answer.end):
            return None
        shown = answer.shown[self._subject.name]
        if self._subject.kind == "key":
            return KEY_EXPIRES if self._has_expired(shown["value"], answer) else None
        # Each side of a partition times a lease by itself, and a crash restarts it when detected.
        rounds = [round_ for round_ in self._rounds if round_.end > deadline - self._subject.ttl]
        if any(round_.cut or round_.outage for round_ in rounds):
            return None
        crashes = [life.ended for life in self._lives.values() if life.killed]
        if any(deadline - _DETECTION < time <= answer.end for time in crashes):
            return None
        if (moved_at := self._moved_at(answer)) is not None and moved_at < deadline:
            is_same = shown["address"] == self._address_at(answer.end)
            return None if is_same else NEW_ADDRESS
        renewals = [x for x in self._registrations + self._heartbeats if x.start <= answer.end]
        return ENDS_WITH_LEASE if all(x.end < deadline for x in renewals) else None

    def _has_expired(self, value: str | None, answer: Answer) -> bool:
        """Whether the TTL of a key's value must be over at a peer."""
        written = [x for x in self._requests if x.value == value]
        if not written or self._is_unsynchronized(answer.life, answer.start):
            return False
        age = self._history.elapsed(max(map(self._latest_arrival, written)), answer.start)
        return age > self._subject.ttl + _EXPIRY_DELAY

    def _address_at(self, time: float) -> str | None:
        return [write.address for write in self._registrations if write.start <= time][-1]

    def _must_end(self, answer: Answer) -> str | None:
        """Return the promise by which an instance is gone when the peers have come to rest."""
        if self._subject.kind == "plain" and all(map(self._has_lost_disk, self._holding())):
            return ENDS_WITH_PEER
        renewed = max((each.end for each in self._registrations + self._heartbeats), default=inf)
        if self._subject.kind == "leased" and renewed + self._subject.ttl < answer.start:
            return ENDS_WITH_LEASE
        return None

    def _promise(self, field: str, value: str | None, answer: Answer, known: list[_Write]) -> str:
        kind = self._subject.kind
        if field != "value":
            return LATER_OVERRIDE if field == "override" else LATER_REPORT
        if value is None:
            is_new = self._lives[answer.life].began >= self._round.start
            if is_new and answer not in self._round.final and self._is_shown_later(answer):
                return MARKED
            if kind == "key":
                return KEYS_STAY
            return {"plain": NOT_LOST, "leased": LEASE_STAYS, "permanent": PERMANENT_STAYS}[kind]
        if kind == "key":
            return LATER_WRITE
        if self._has_earlier_address(answer):
            return NEW_ADDRESS
        is_ended = known and max(known, key=lambda each: each.start).value is None
        return STAYS_ENDED if is_ended else LATER_REGISTRATION

    def _is_shown_later(self, answer: Answer) -> bool:
        return any(self._subject.name in each.shown for each in self._round.final)

    def _breach(self, promise: str, field: str, answer: Answer) -> Breach:
        name = self._subject.name
        start, end, agreed = self._agreed[-1]
        lines = [*self._round.events]
        if end > -inf:
            lines.append((end, f"all peers show {_show(name, field, agreed)}"))
        actions = {"register", "edit", "deregister", "drain", "write", _ACTIONS[field]}
        asked = [x for x in self._requests if x.action in actions and x.start <= answer.end]
        recent = [each for each in asked if each.end >= start]
        lines += [(each.start, _say(each)) for each in asked[-max(len(recent), 3) :][-12:]]
        who = "all peers show" if answer in self._round.final else f"{answer.life} shows"
        shown = _show(name, field, answer.shown.get(name, {}))
        marks = ", ".join(answer.reasons) or "not degraded"
        lines = [each for each in lines if each[0] <= answer.end]
        lines.append((answer.end, f"but {who} {shown} ({answer.interface}, {marks})"))
        return Breach(promise, name, _tell(lines))


_ACTIONS = {"value": "register", "override": "override", "status": "report"}


def _must_know(write: _Write, answer: Answer, is_trusted: bool, is_final: bool) -> bool:
    if not write.is_acknowledged or write.end > answer.start:
        return False
    if write.life is None:
        return is_trusted
    return write.is_safe if is_final else write.life == answer.life


def _optional(write: _Write) -> _Write:
    return replace(write, is_acknowledged=False, is_safe=False)


def _show(name: str, field: str, shown: dict[str, str | None]) -> str:
    if not shown:
        return f"no {name}"
    value = shown.get(field)
    return f"{name} with the {field} {value}" if value else f"{name} without an override"


def _say(request: Request) -> str:
    name, value = request.subject, request.value
    place = f" for {request.address}" if request.address else ""
    text = {
        "register": f"registers {name} with the value {value}{place}",
        "heartbeat": f"renews {name}",
        "edit": f"edits {name} to the value {value}",
        "deregister": f"deregisters {name}",
        "drain": f"deregisters {name} with a drain",
        "override": f"sets the override {value}" if value else "clears the override",
        "report": f"reports {value}",
        "write": f"writes {value} to {name}" if value else f"deletes {name}",
    }[request.action]
    how = request.interface + ", durable" * request.durable + ", 2 replicas" * request.replicated
    how += f", cas={request.cas}" if request.cas else ""
    return f"a client {text} at {request.life} ({how}): {request.outcome}"


def tell_calls(history: History, breach: Breach) -> list[str]:
    """Return the story of a whole short run: all faults and decisions, and then the breach."""
    lines = [event for this in history.rounds for event in this.events]
    lines += [
        (request.start, _say(request))
        for request in history.requests
        if request.action != "heartbeat" or request.outcome != "acknowledged"
    ]
    return [*_tell(lines), breach.story[-1]]


def _tell(lines: Sequence[tuple[float, str]]) -> list[str]:
    return [f"{time:7.2f} s  {text}" for time, text in sorted(lines, key=lambda each: each[0])]
