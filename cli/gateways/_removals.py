"""The removals in a peer's history; a lookup does not say why it lacks an instance."""

from gossamer.gossip import BoundedMap
from gossamer.peers.model import HistoryEvent, Instance, is_removal

# As many as a peer's history holds.
_LIMIT = 10_000


class Removals:
    """Knows which instances have certainly ended, from the events of any peers."""

    def __init__(self) -> None:
        self.cursors: dict[str | None, str | None] = {}
        """How far the history of each service was read; None stands for the members."""
        # By service, id and address; or by service and owner, for an event of many instances.
        self._last_events = BoundedMap[tuple[str | None, ...], HistoryEvent](_LIMIT)
        self._ends_with_removal = BoundedMap[str | None, bool](_LIMIT)
        self._member_at = BoundedMap[str | None, str | None](_LIMIT)
        # By member: the arrival of another one at its address.
        self._replacements = BoundedMap[str | None, HistoryEvent](_LIMIT)

    def note(self, event: HistoryEvent) -> None:
        """Take the next event of a service, or of the members."""
        if event.kind == "instance":
            self._ends_with_removal.keep(event.service, is_removal(event))
            subject = (event.instance, event.address) if event.instance else (event.member,)
            self._last_events.keep((event.service, *subject), event)
        elif event.kind == "member" and event.change in {"joined", "returned", "moved"}:
            if (former := self._member_at.get(event.address)) is not None:
                self._replacements.keep(former, event)
            self._replacements.pop(event.member, None)
            self._member_at.keep(event.address, event.member)
        elif event.change == "died" and event.address not in self._member_at:
            self._member_at.keep(event.address, event.member)  # its arrival is too long ago

    def advance(self, cursors: dict[str | None, str | None]) -> None:
        """Set `cursors`, and forget the histories that are no longer read: they become outdated."""
        unread = self.cursors.keys() - cursors.keys()
        self.cursors = cursors
        if not unread:
            return
        for key in [key for key in self._last_events if key[0] in unread]:
            del self._last_events[key]
        for service in unread:
            self._ends_with_removal.pop(service, None)
        if None in unread:
            self._replacements.clear()

    def has_ended(self, instance: Instance, *, is_early: bool = False) -> bool:
        """Whether an instance was removed, or its host's address now belongs to another peer."""
        event = self._deciding_event(instance)
        if event is not None and is_removal(event, is_early=is_early):
            return True
        arrival = self._replacements.get(instance.owner)
        if arrival is None or is_early:
            return False
        return str(arrival.address).rpartition(":")[0].strip("[]") == instance.ip

    def _deciding_event(self, instance: Instance) -> HistoryEvent | None:
        """Return the last event that may concern an instance; one of many does not name them."""
        own = self._last_events.get((instance.service, instance.id, instance.netloc))
        of_many = self._last_events.get((instance.service, instance.owner))
        events = [event for event in (own, of_many) if event and event.at >= instance.registered_at]
        if own is not None and own in events and is_removal(own):
            return own
        return max(events, key=lambda event: event.at, default=None)

    def was_emptied(self, service: str) -> bool:
        """Whether the last event of a service is a removal."""
        return self._ends_with_removal.get(service, False)
