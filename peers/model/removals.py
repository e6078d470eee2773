"""The facts that take an instance out of a kept pool; a lookup does not say why it lacks one.

They are a drain, a removal, an accepted loss, and another peer at the address of its host.
A failed check, an expired lease and a dead owner are no such facts: a partition causes them too.
"""

from gossamer.gossip import BoundedMap

from ._event import HistoryEvent
from ._instance import Instance

# As many as a peer's history holds.
_LIMIT = 10_000


def is_drained(instance: Instance) -> bool:
    """Whether an instance was taken out of service on purpose."""
    if instance.override is not None:
        return instance.status != "UP"
    return instance.status == "OUT_OF_SERVICE"


def _is_final(event: HistoryEvent, *, is_early: bool = False) -> bool:
    """Whether an event is a drain or a removal; early on, a peer that left may just restart."""
    if event.change != "ended":
        return event.status == "OUT_OF_SERVICE"
    return event.why in {"deregistered", "failed"} or (event.why == "peer-left" and not is_early)


class Removals:
    """Knows which instances have certainly ended, from the events of any peers."""

    def __init__(self) -> None:
        self.cursors: dict[str | None, str | None] = {}
        """How far the history of each service was read; None stands for the members."""
        # By service and address; or by service and owner, for an event of many instances.
        self._last_events = BoundedMap[tuple[str | None, ...], HistoryEvent](_LIMIT)
        # By service, id and address, since instances may share an address.
        self._own_events = BoundedMap[tuple[str | None, ...], HistoryEvent](_LIMIT)
        self._accepted_at = BoundedMap[str | None, float](_LIMIT)
        self._member_at = BoundedMap[str | None, str | None](_LIMIT)
        # By member: the arrival of another one at its address.
        self._replacements = BoundedMap[str | None, HistoryEvent](_LIMIT)
        self._fell_silent = BoundedMap[str | None, None](_LIMIT)

    @property
    def has_seen_death(self) -> bool:
        """Whether the history has a silent death, and so reaches back before a partition."""
        return bool(self._fell_silent)

    def note(self, event: HistoryEvent) -> None:
        """Take the next event of a service, or of the members."""
        if event.kind == "instance":
            self._note_instance(event)
        elif event.kind == "member":
            self._note_member(event)
        elif event.change == "loss-accepted":
            self._accepted_at.keep(event.service, event.at)

    def _note_instance(self, event: HistoryEvent) -> None:
        if event.change in {"registered", "found"}:
            self._accepted_at.pop(event.service, None)  # the service is back
        own_key = event.service, event.instance, event.address
        previous = self._own_events.get(own_key, event)
        if event.change == "ended" and previous.status == "OUT_OF_SERVICE":
            return  # the drain stands, however the instance ends
        self._own_events.keep(own_key, event)
        subject = event.address if event.instance else event.member
        self._last_events.keep((event.service, subject), event)

    def _note_member(self, event: HistoryEvent) -> None:
        if event.change in {"joined", "returned", "moved"}:
            if (former := self._member_at.get(event.address)) is not None:
                self._replacements.keep(former, event)
            self._replacements.pop(event.member, None)
            self._member_at.keep(event.address, event.member)
        elif event.change == "died":
            if event.why == "silence":
                self._fell_silent.keep(event.member, None)
            if event.address not in self._member_at:  # its arrival is too long ago
                self._member_at.keep(event.address, event.member)

    def advance(self, cursors: dict[str | None, str | None]) -> None:
        """Set `cursors`, and forget the histories that are no longer read: they become outdated."""
        unread = self.cursors.keys() - cursors.keys()
        self.cursors = cursors
        if not unread:
            return
        for events in (self._last_events, self._own_events):
            for key in [key for key in events if key[0] in unread]:
                del events[key]
        for service in unread:
            self._accepted_at.pop(service, None)
        if None in unread:
            self._replacements.clear()
            self._fell_silent.clear()

    def has_ended(self, instance: Instance, *, is_early: bool = False) -> bool:
        """Whether an instance has certainly ended."""
        event = self._deciding_event(instance)
        if event is not None and _is_final(event, is_early=is_early):
            return True
        if self._is_accepted(instance.service, event.at if event else instance.registered_at):
            return True
        return self._is_replaced(instance.owner, instance.ip, is_early=is_early)

    def has_ended_at(self, service: str, address: str, *, is_early: bool = False) -> bool:
        """As `has_ended`, for an instance of which only HOST:PORT is known."""
        event = self._last_events.get((service, address))
        if event is None:
            return service in self._accepted_at
        return self._is_certain_end(event, is_early=is_early)

    def was_emptied(self, service: str) -> bool:
        """Whether the history has instances of a service, and none that ended may still run."""
        events = [event for key, event in self._last_events.items() if key[0] == service]
        ends = [event for event in events if event.change == "ended"]
        return bool(events) and all(map(self._is_certain_end, ends))

    def _is_certain_end(self, event: HistoryEvent, *, is_early: bool = False) -> bool:
        if _is_final(event, is_early=is_early) or self._is_accepted(event.service, event.at):
            return True
        return self._is_replaced(event.member, _host(event), is_early=is_early)

    def _is_accepted(self, service: str | None, last_seen_at: float) -> bool:
        accepted_at = self._accepted_at.get(service)
        return accepted_at is not None and accepted_at >= last_seen_at

    def _is_replaced(self, owner: str | None, ip: str | None, *, is_early: bool) -> bool:
        if is_early and owner not in self._fell_silent:
            return False  # it may have restarted under another name
        arrival = self._replacements.get(owner)
        return arrival is not None and _host(arrival) == ip

    def _deciding_event(self, instance: Instance) -> HistoryEvent | None:
        """Return the last event that may concern an instance; one of many does not name them."""
        own = self._own_events.get((instance.service, instance.id, instance.netloc))
        of_many = self._last_events.get((instance.service, instance.owner))
        events = [event for event in (own, of_many) if event and event.at >= instance.registered_at]
        if own is not None and own in events and _is_final(own):
            return own
        return max(events, key=lambda event: event.at, default=None)


def _host(event: HistoryEvent) -> str:
    return (event.address or "").rpartition(":")[0].strip("[]")
