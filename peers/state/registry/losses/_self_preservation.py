"""Self-preservation: a peer treats a mass loss as a network fault, for a limited time.

While it does, lookups keep showing the instances of the lost peers.
This follows Eureka's self-preservation mode. Eureka counts missing heartbeats, and then stops all
expiry without a time limit. Here lost peers are counted, and only their instances are kept.

A peer is missing if it was alive here, and was then declared dead without evidence.
The threshold is at least two peers, and at least the configured share of the peers that were alive
when the window began.
In all these numbers, as for `loss` and compare-and-set, the peers of a web server count as one.
Two numbers are compared with it: the peers that went missing within the window, and the peers that
are suspect now.

- If the missing peers alone reach the threshold, it is a loss, and they are preserved, each until
  its own time is over. The loss ends for all when fewer peers than the threshold have been missing
  for long enough, or when an operator accepts it.
- If the missing and the suspect peers together reach it, the missing peers are preserved as long as
  this is so. When the first peer of a mass loss is declared dead, the others are still suspects;
  its instances must not vanish and come back. A suspect that refutes was not part of a loss.

While this peer reports that it may be cut off (`loss`, `isolated`), the peers that go missing are
preserved too, however few: a small mesh has few, and an isolated peer declares them dead slowly.
They are preserved until their time is over, or soon after the report ends.

A zone is lost if at least two of its peers went missing within the window, and none is left,
however small their share. They are preserved until their time is over, or soon after a peer of the
zone is alive. While its last peers are suspect, its missing ones are preserved too.

So a single silent peer is preserved only if no other one is left, and one that ended never is.
Neither is one whose address another living peer has taken: calls would reach the wrong service.
It still counts as missing, since that says nothing about the others.

A peer that joins after a loss has seen no deaths. It can `inherit` those of the member table.

If half of a large mesh goes missing, this takes hundreds of messages, and each calls for a check.
Therefore all missing peers are checked only when the result can change for earlier ones: when time
passes a limit, when a loss begins, when suspects begin or cease to count, or when a zone falls
silent or answers again. At all other times only the new ones are checked.
Each of these peers has its own time limits, so limits that are close together share one check:
with 1,000 missing peers, a limit takes effect up to 0.1 s late.

Example: docs/explanation/rules-by-example.md#a-mesh-of-two
Example: docs/explanation/rules-by-example.md#self-preservation
"""

from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import field
from hashlib import sha256
from math import ceil, inf

from gossamer.gossip import Address, Member, Status, slotted
from gossamer.peers.model import SMALL_SERVICE_LENGTH, RegistryConfig

from ._seat_counts import OWN, PeerSet, SeatCounts, count_seats, lower
from ._settled_deaths import SettledDeaths

# In seconds, for each hundred of missing and departed peers: the least time until the next check
# for time limits. So these checks take a few per cent of the time, however many peers there are.
_REST = 0.01


@slotted
class _MissingPeer:
    at: float
    server: int
    zone: str = ""
    address: Address | None = None
    with_zone_until: float = -inf
    """Until when it is preserved because its whole zone is lost."""
    cut_off_until: float = -inf
    """Until when it is preserved because this peer may be cut off from it."""
    is_replaced: bool = False
    """Whether another peer has been alive at its address since."""
    confirmed: bool = False
    """Whether it was part of a loss, without counting suspects."""
    accepted: bool = False
    """Whether it is not preserved any more: by time, by the return of others, or by an operator."""
    kept: bool = False
    """Whether its instances are preserved."""
    recent: bool = True
    """Whether it went missing within the window, as of the last check of all missing peers."""
    given_up: set[str] = field(default_factory=set)
    """Services whose loss an operator accepted."""

    @property
    def held_until(self) -> float:
        """Until when it is preserved, whatever the number of missing peers."""
        return max(self.with_zone_until, self.cut_off_until)


class _Places:
    """The zones and addresses of the living peers."""

    def __init__(self) -> None:
        self._of: dict[str, tuple[str, Address | None, bool]] = {}
        self.alive_in = Counter[str]()
        self.suspect_in = Counter[str]()
        self.alive_at = Counter[Address | None]()

    def add(self, name: str, zone: str, address: Address | None, *, is_alive: bool) -> None:
        self._of[name] = zone, address, is_alive
        if is_alive:
            self.alive_in[zone] += 1
            self.alive_at[address] += 1
        else:
            self.suspect_in[zone] += 1

    def remove(self, name: str) -> tuple[str, Address | None]:
        if name not in self._of:
            return "", None
        zone, address, is_alive = self._of.pop(name)
        lower(self.alive_in if is_alive else self.suspect_in, zone)
        if is_alive:
            lower(self.alive_at, address)
        return zone, address

    def best_in(self, zone: str) -> Status:
        """Return the best status of a zone's peers; peers without a zone form none."""
        if not zone or zone in self.alive_in:
            return Status.ALIVE
        return Status.SUSPECT if zone in self.suspect_in else Status.DEAD


class SelfPreservation:
    """Decides which of the dead peers keep their instances in lookups."""

    def __init__(self, config: RegistryConfig, living: Iterable[str] = ()) -> None:
        """Start with the living peers."""
        self._config = config
        # The numbers on which the last check of all peers depends, updated as peers come and go.
        self._seats = SeatCounts(living)
        self._missing: dict[str, _MissingPeer] = {}
        self._places = _Places()
        self._missing_at: dict[Address | None, dict[str, None]] = {}
        # The zones of missing peers, each with its best status at the last check of all peers.
        self._zones: dict[str, Status] = {}
        # Peers that left, or died on evidence, within the window; they lived when it began.
        self._departed: dict[str, float] = {}
        self._threshold = 0
        self._enough_since = inf
        self._deadline = inf
        self._changed: dict[str, None] = {}
        self._unjudged: dict[str, None] = {}
        self._is_loss = False
        self._is_doubted = False
        self._mesh_is_doubted = False
        # The time at which the result may change without an event.
        self._holds_until = -inf
        # The time of pending events: if half a mesh vanishes in one batch, all events of the batch
        # are judged once.
        self._pending_at: float | None = None

    def keeps(self, name: str, service: str) -> bool:
        """Whether lookups show a dead peer's instances of a service, as last evaluated."""
        missing = self._missing.get(name)
        if missing is None or not missing.kept:
            return False
        return not missing.given_up or accepted_name(service) not in missing.given_up

    def is_alive_at(self, address: Address) -> bool:
        """Whether a member that is alive has this address."""
        return address in self._places.alive_at

    def ends_at(self, name: str) -> float:
        """Return the latest time at which the preservation of a peer ends."""
        return self._missing[name].at + self._config.preserve_for

    @property
    def deadline(self) -> float:
        """The time at which `tick` must be called next, as of the last `evaluate_losses`."""
        return self._deadline

    @property
    def kept(self) -> list[str]:
        """The preserved peers, as of the last `evaluate_losses`."""
        return [name for name, missing in self._missing.items() if missing.kept]

    def evaluate_losses(self, *, anew: bool = False) -> list[str]:
        """Evaluate pending events; return the peers whose preservation began or ended.

        `anew` checks all missing peers, even if a check of the new ones is enough.
        """
        if anew:
            self._holds_until = -inf
        self._judge_pending()
        changed = list(self._changed)
        self._changed.clear()
        return changed

    def remembered(self) -> dict[str, int]:
        """Return the number of peers in each table."""
        return {
            "alive": len(self._seats.alive) - 1,
            "suspect": len(self._seats.suspect),
            "missing": len(self._missing),
            "departed": len(self._departed),
        }

    def place_self(self, zone: str, address: Address | None, now: float, server: int = 0) -> None:
        """Note this peer's own zone, address and web server."""
        self.lived(OWN, now, zone, address, server)

    def lived(
        self, name: str, now: float, zone: str = "", address: Address | None = None, server: int = 0
    ) -> None:
        """A peer is alive."""
        self._note_event(now)
        self._seats.suspect.pop(name)
        self._seats.alive.put(name, server)
        self._forget_absence(name)
        self._place(name, zone, address)

    def suspected(
        self, name: str, now: float, zone: str = "", address: Address | None = None, server: int = 0
    ) -> None:
        """A peer is suspect."""
        self._note_event(now)
        self._places.remove(name)
        self._places.add(name, zone, address, is_alive=False)
        self._seats.alive.pop(name)
        self._seats.suspect.put(name, server)
        self._forget_absence(name)

    def failed(self, name: str, definite: bool, now: float) -> None:
        """A peer was declared dead."""
        self._note_event(now)
        zone, address = self._places.remove(name)
        server = self._end_life(name)
        if definite:
            self._depart(name, server, now)
        elif server is not None:
            self._add(name, _MissingPeer(now, server, zone, address))
            if zone:
                # If the zone has no living peer now, the check of all peers follows.
                self._zones.setdefault(zone, Status.ALIVE)
                if self._places.best_in(zone) is Status.DEAD:
                    self._holds_until = -inf
            self._unjudged[name] = None
            self._seats.recent.put(name, server)
            self._seats.counted.put(name, server)

    def inherit(
        self,
        members: Collection[Member],
        now: float,
        *,
        is_cut_off: bool,
        settled: SettledDeaths,
        is_new: bool = False,
    ) -> list[str]:
        """Preserve members that were dead before this peer joined, as if it had seen their deaths.

        Returns their names. The `settled` ones count as missing, but are not preserved.
        If this peer `is_new`, it was no member then, and so does not raise the threshold.
        """
        if all(each.status is not Status.DEAD for each in members):
            return []
        gone = sorted((x for x in members if not x.status.living), key=lambda each: each.since)
        replay = SelfPreservation(self._config)
        replay.place_self("", None, -inf, self._seats.alive.server_of[OWN])
        witness = next((each for each in members if is_new and each.status.living), None)
        for each in members:
            if each is witness:
                replay.place_self(each.zone, None, -inf, each.about.server)
            else:
                replay.lived(each.name, -inf, each.zone, None, each.about.server)
        for each in gone:
            replay.failed(each.name, each.definite or each.status is Status.LEFT, each.since)
            replay.set_mesh_doubt(is_cut_off, each.since)
        replay.tick(now)
        replay.evaluate_losses()
        kept = {*replay.kept} - self._missing.keys()
        lost = [member for member in gone if member.name in kept and member not in settled]
        self._note_event(now)
        self._holds_until = -inf
        for each in lost:
            # With the cause of its preservation, so that this ends as it does at the others.
            missing = replay._missing[each.name]
            missing.address, missing.kept = each.address, False
            self._add(each.name, missing)
        seats = count_seats(PeerSet((member.name, member.about.server) for member in lost))
        self._threshold = self._threshold or min(replay._threshold, seats)
        return [each.name for each in lost]

    def left(self, name: str, now: float) -> None:
        """A peer left."""
        self._note_event(now)
        self._depart(name, self._end_life(name), now)

    def forgotten(self, name: str, now: float) -> None:
        """A peer was dropped from the member table."""
        self._note_event(now)
        self._end_life(name)
        self._forget(name)

    @property
    def missing(self) -> list[str]:
        """The peers that were declared dead without evidence, and whose loss is not accepted."""
        return [name for name, missing in self._missing.items() if not missing.accepted]

    def accept(self, name: str, service: str | None, now: float) -> None:
        """Stop preserving a missing peer's instances, of one service or of all."""
        missing = self._missing.get(name)
        if missing is None:
            return
        if service is not None:
            missing.given_up.add(service)
            self._changed[name] = None
            return
        self._note_event(now)
        missing.accepted = True
        self._holds_until = -inf

    def set_mesh_doubt(self, mesh_is_doubted: bool, now: float) -> None:
        """Set whether this peer reports that it may be cut off."""
        if mesh_is_doubted != self._mesh_is_doubted:
            self._note_event(now)
            self._mesh_is_doubted = mesh_is_doubted
            self._holds_until = -inf
            if not mesh_is_doubted:
                # After a partition the members return one by one.
                for each in self._missing.values():
                    each.cut_off_until = min(each.cut_off_until, now + self._config.preserve_settle)

    def tick(self, now: float) -> None:
        """Handle the passing of time; to be called at `deadline`."""
        if now >= self._deadline:
            self._note_event(now)

    def _add(self, name: str, missing: _MissingPeer) -> None:
        self._missing[name] = missing
        if missing.address is not None:
            missing.is_replaced = missing.address in self._places.alive_at
            self._missing_at.setdefault(missing.address, {})[name] = None

    def _place(self, name: str, zone: str, address: Address | None) -> None:
        self._places.remove(name)
        self._places.add(name, zone, address, is_alive=True)
        for former in self._missing_at.get(address, ()):
            each = self._missing[former]
            if each.kept:
                self._changed[former] = None
            each.is_replaced, each.kept = True, False

    def _end_life(self, name: str) -> int | None:
        """Return the peer's web server, or 0; None if the peer was not living."""
        self._places.remove(name)
        server = self._seats.alive.pop(name)
        return self._seats.suspect.pop(name) if server is None else server

    def _depart(self, name: str, server: int | None, now: float) -> None:
        at = now
        if (missing := self._missing.get(name)) is not None:
            at, server = missing.at, missing.server
        if server is not None:
            self._departed[name] = at
            self._seats.departed.put(name, server)
            ends = at + self._config.preserve_window
            self._deadline = min(self._deadline, ends)
            self._holds_until = min(self._holds_until, ends)
        self._forget(name)

    def _forget_absence(self, name: str) -> None:
        self._forget(name)
        if self._seats.departed.pop(name) is not None:  # a restarted peer counts once too
            del self._departed[name]

    def _forget(self, name: str) -> None:
        missing = self._missing.pop(name, None)
        if missing is None:
            return
        if missing.kept:
            self._changed[name] = None
        if missing.address is not None:
            del self._missing_at[missing.address][name]
            if not self._missing_at[missing.address]:
                del self._missing_at[missing.address]
        self._unjudged.pop(name, None)
        for group in self._seats.recent, self._seats.counted, self._seats.confirmed:
            group.pop(name)

    def _note_event(self, now: float) -> None:
        if self._pending_at is not None and self._pending_at < now:
            self._judge_pending()
        self._pending_at = now

    def _judge_pending(self) -> None:
        if self._pending_at is not None:
            now, self._pending_at = self._pending_at, None
            self._apply_threshold(now)

    def _apply_threshold(self, now: float) -> None:
        threshold = self._least_loss()
        is_loss, is_doubted = self._compare_with(threshold)
        same = is_loss == self._is_loss and is_doubted == self._is_doubted
        same = same and all(self._places.best_in(zone) is was for zone, was in self._zones.items())
        if same and now < self._holds_until and self._judge_new(threshold, now):
            return
        self._judge_all(now)

    # The threshold for a loss: a share of the peers that were alive when the window began.
    def _least_loss(self) -> int:
        return max(2, ceil(self._config.preserve_share * self._seats.at_start()))

    def _compare_with(self, threshold: int) -> tuple[bool, bool]:
        """Return whether the missing peers are a loss, and whether they may become one."""
        seats = self._seats
        is_doubted = self._mesh_is_doubted or seats.lost(seats.counted, seats.suspect) >= threshold
        return seats.lost(seats.counted) >= threshold, is_doubted

    def _judge_new(self, threshold: int, now: float) -> bool:
        """Check only the newly missing peers; return False if all must be checked."""
        ends = now + min(self._config.preserve_window, self._config.preserve_for)
        if ends <= now:
            return False
        if self._is_loss:
            self._threshold = min(threshold, self._threshold or threshold)
        confirmed = self._seats.confirmed
        for name in self._unjudged:
            each = self._missing[name]
            each.confirmed = self._is_loss
            self._hold_if_cut_off(each)
            each.kept = self._is_kept(each, now)
            if each.kept:
                self._changed[name] = None
            if each.confirmed:
                confirmed.put(name, each.server)
        if self._unjudged:
            self._deadline = min(self._deadline, ends)
            self._holds_until = min(self._holds_until, ends)
            self._unjudged.clear()
        # The end of a loss needs a check of all peers.
        if not confirmed:
            return not self._threshold and self._enough_since == inf
        return (self._seats.lost(confirmed) >= self._threshold) == (self._enough_since == inf)

    def _judge_all(self, now: float) -> None:
        self._forget_old(now)
        config = self._config
        for each in self._missing.values():
            each.recent = now < each.at + config.preserve_window
        recent = [each for each in self._missing.values() if each.recent]
        counted = [each for each in recent if not each.accepted]
        self._recount()
        threshold = self._least_loss()
        for each in counted:
            self._hold_if_cut_off(each)
        self._is_loss, self._is_doubted = self._compare_with(threshold)
        if self._is_loss:
            # While a loss grows, the threshold stays as it was at its beginning.
            self._threshold = min(threshold, self._threshold or threshold)
            for each in counted:
                each.confirmed = True
        self._judge_zones(now)
        self._track_end_of_loss(now)
        for name, each in self._missing.items():
            kept = self._is_kept(each, now)
            if kept != each.kept:
                each.kept = kept
                self._changed[name] = None
        self._set_deadline(now)
        self._remember(recent)
        if hundreds := (len(self._missing) + len(self._departed)) // 100:
            self._deadline = max(self._deadline, now + _REST * hundreds)
            self._holds_until = max(self._holds_until, now + _REST * hundreds)

    def _hold_if_cut_off(self, each: _MissingPeer) -> None:
        if self._mesh_is_doubted:
            each.cut_off_until = each.at + self._config.preserve_for

    def _is_kept(self, each: _MissingPeer, now: float) -> bool:
        if each.accepted or each.is_replaced:
            return False
        is_doubted = self._is_doubted or self._zones.get(each.zone) is Status.SUSPECT
        return each.confirmed or now < each.held_until or (is_doubted and each.recent)

    def _judge_zones(self, now: float) -> None:
        config = self._config
        silent: dict[str, dict[str, _MissingPeer]] = {}
        for name, missing in self._missing.items():
            is_current = missing.recent or now < missing.with_zone_until
            if missing.zone and not missing.accepted and is_current:
                silent.setdefault(missing.zone, {})[name] = missing
        self._zones = {zone: self._places.best_in(zone) for zone in silent}
        for zone, peers in silent.items():
            is_lost = self._zones[zone] is Status.DEAD and count_seats(_peer_set(peers)) > 1
            for missing in peers.values():
                if is_lost:
                    missing.with_zone_until = missing.at + config.preserve_for
                elif self._zones[zone] is Status.ALIVE:
                    missing.with_zone_until = min(
                        missing.with_zone_until, now + config.preserve_settle
                    )

    def _recount(self) -> None:
        recent = {name: missing for name, missing in self._missing.items() if missing.recent}
        self._seats.recent = _peer_set(recent)
        self._seats.counted = _peer_set({name: x for name, x in recent.items() if not x.accepted})

    def _remember(self, recent: list[_MissingPeer]) -> None:
        self._unjudged.clear()
        ends = [each.at + self._config.preserve_window for each in recent]
        ends += [
            each.at + self._config.preserve_for
            for each in self._missing.values()
            if not each.accepted
        ]
        self._holds_until = min([self._deadline, *ends])

    # Peers that went missing before the window cannot become part of a new loss.
    def _forget_old(self, now: float) -> None:
        config = self._config
        for name, at in list(self._departed.items()):
            if now >= at + config.preserve_window:
                del self._departed[name]
                self._seats.departed.pop(name)
        for name, each in list(self._missing.items()):
            each.accepted |= now >= each.at + config.preserve_for
            idle = each.accepted or not (each.confirmed or now < each.held_until)
            if idle and now >= each.at + config.preserve_window:
                self._forget(name)

    def _track_end_of_loss(self, now: float) -> None:
        confirmed = {name: x for name, x in self._missing.items() if x.confirmed and not x.accepted}
        seats = self._seats
        seats.confirmed = _peer_set(confirmed)
        if not confirmed:
            self._threshold = 0
        if not confirmed or seats.lost(seats.confirmed) >= self._threshold:
            self._enough_since = inf
        elif self._enough_since == inf:
            self._enough_since = now
        elif now >= self._enough_since + self._config.preserve_settle:
            for name, missing in confirmed.items():
                missing.confirmed = False
                missing.accepted = now >= missing.held_until
                if missing.accepted:
                    seats.counted.pop(name)
            seats.confirmed = PeerSet()
            self._threshold = 0
            self._enough_since = inf

    def _set_deadline(self, now: float) -> None:
        config = self._config
        ends = []
        for each in self._missing.values():
            if each.confirmed and not each.accepted:
                ends.append(each.at + config.preserve_for)
            elif now < each.held_until and not each.accepted:
                ends.append(each.held_until)
            elif each.kept:
                ends.append(each.at + min(config.preserve_window, config.preserve_for))
            else:
                ends.append(each.at + config.preserve_window)
        ends += [at + config.preserve_window for at in self._departed.values()]
        self._deadline = min(ends, default=inf)
        if self._enough_since < inf:
            self._deadline = min(self._deadline, self._enough_since + config.preserve_settle)


def _peer_set(peers: dict[str, _MissingPeer]) -> PeerSet:
    return PeerSet((name, missing.server) for name, missing in peers.items())


def accepted_name(service: str) -> str:
    """Return a service's name in accepted losses, where all versions take only short plain ones."""
    if len(service) <= SMALL_SERVICE_LENGTH and "/" not in service:
        return service
    return sha256(service.encode()).hexdigest()
