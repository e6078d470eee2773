"""The log of events: its limits, and how it reports gaps."""

import sys

import pytest

from gossamer.peers import BadInput
from gossamer.peers.model import EventFilter, HistoryEvent
from gossamer.peers.state.history import EventLog, Reader

LIFE = "00c0ffee"


def log_of(count: int, **limits: int) -> EventLog:
    log = EventLog(LIFE, 1000.0, **limits)
    for number in range(1, count + 1):
        tell(log, f"event {number}", service="odd" if number % 2 else "even")
    return log


def tell(log: EventLog, text: str, **fields: str) -> None:
    log.add(at=1000.0 + log.last, kind="instance", change="registered", text=text, **fields)


def rest(reader: Reader) -> list[str]:
    return [each.text for each in iter(reader.next, None)]


def test_the_oldest_events_make_room() -> None:
    """The log has a limit for the number of events and one for their size."""
    log = log_of(12, events=10)
    assert (len(log), log.first, log.last) == (10, 3, 12)
    assert rest(Reader(log)) == [f"event {number}" for number in range(3, 13)]
    log = log_of(0, size=100_000)
    for _ in range(300):
        tell(log, "x" * 1000)
        assert log.size <= 100_000
    assert 50 < len(log) < 100


def test_the_size_is_that_of_the_memory() -> None:
    """The log's estimate is right to within a quarter, for short and long texts."""
    for text in ("short", "a long sentence " * 20, "grün " * 100):
        log = log_of(0)
        for number in range(200):
            tell(log, f"{text} {number}", service=f"service {number}", instance=f"id {number}")
        events = [event for event in map(log.get, range(1, 201)) if event is not None]
        used = sum(map(weigh, events))
        assert 0.75 < used / log.size < 1.25


def weigh(event: HistoryEvent) -> int:
    """Return the bytes that an event uses, with its place in the log."""
    own = (event.id, event.at, event.text, event.service, event.instance)
    return sys.getsizeof(event) + sum(map(sys.getsizeof, own)) + 120


def test_whoever_goes_on_from_an_event_misses_none() -> None:
    """Reading after an event returns all later ones, also those that are added afterwards."""
    log = log_of(5)
    events = list(iter(Reader(log).next, None))
    assert events[0].id == f"{LIFE}-1"
    for number, event in enumerate(events, 1):
        reader = Reader(log, since=event.id)
        assert rest(reader) == [f"event {each}" for each in range(number + 1, 6)]
    reader = Reader(log, since=events[-1].id)
    assert (reader.next(), reader.place) == (None, events[-1].id)
    tell(log, "one more")
    assert rest(reader) == ["one more"]
    reader.skip()
    assert reader.next() is None


@pytest.mark.parametrize(
    ("since", "why"),
    [(f"{LIFE}-1", "too-old"), ("abc-12", "other-life"), (f"{LIFE}-13", "other-life")],
)
def test_a_gap_is_told_in_the_place_of_what_is_gone(since: str, why: str) -> None:
    """The gap is reported once, whatever the filter is.

    Reading after that event returns all the rest.
    """
    log = log_of(12, events=10)
    reader = Reader(log, EventFilter(service="even"), since=since)
    missed = reader.next()
    assert missed is not None
    assert (missed.kind, missed.why, missed.at) == ("missed", why, 1002.0)
    assert "fetch the current state" in missed.text
    assert rest(reader) == [f"event {number}" for number in range(4, 13, 2)]
    assert len(rest(Reader(log, since=missed.id))) == 10


def test_what_is_gone_just_now_is_no_gap() -> None:
    """A reader that continues directly before the first stored event has missed nothing."""
    log = log_of(12, events=10)
    assert len(rest(Reader(log, since=f"{LIFE}-2"))) == 10


def test_a_slow_reader_is_told_that_it_has_missed_something() -> None:
    """The reader gets an event about the gap, then the stored events."""
    log = log_of(3, events=10)
    reader = Reader(log, last=0)
    for number in range(11):
        tell(log, f"later {number}")
    missed = reader.next()
    assert missed is not None
    assert missed.why == "too-old"
    assert rest(reader) == [f"later {number}" for number in range(1, 11)]


def test_the_last_events_are_those_that_are_asked_for() -> None:
    """`last` counts the events that match the filter."""
    log = log_of(10)
    assert rest(Reader(log, last=0)) == []
    assert rest(Reader(log, last=2)) == ["event 9", "event 10"]
    assert rest(Reader(log, EventFilter(service="odd"), last=2)) == ["event 7", "event 9"]
    assert len(rest(Reader(log, last=99))) == 10
    some = EventFilter(where=lambda event: event.text.endswith("1"))
    assert rest(Reader(log, some)) == ["event 1"]


def test_an_empty_history_can_be_followed() -> None:
    """You can start from the id of the place before the first event."""
    log = log_of(0)
    assert (len(log), log.first) == (0, 1)
    place = Reader(log).place
    missed = Reader(log, since="1-1").next()
    assert missed is not None
    assert (missed.id, missed.at) == (place, 1000.0)
    tell(log, "first")
    assert rest(Reader(log, since=place)) == ["first"]


@pytest.mark.parametrize("since", ["", "7", "-7", "x-7", "12ab-", "12ab-7\n", "12ab-\u0667"])
def test_what_is_no_id_is_refused(since: str) -> None:
    """The error names `since`, and comes before any event is read."""
    with pytest.raises(BadInput, match="since must be the id of an event"):
        Reader(log_of(9), since=since)


def test_subscribers_hear_of_each_event_until_they_close() -> None:
    """A subscriber gets each event until it closes its subscription.

    Closing twice has no effect.
    """
    log, heard = log_of(0), list[str]()
    subscription = log.subscribe(heard.append)
    tell(log, "one")
    assert (heard, subscription.index) == ([""], 1)
    subscription.close()
    subscription.close()
    tell(log, "two")
    assert heard == [""]
