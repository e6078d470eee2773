"""Refused input: how it is counted, and which refusals are reported to the operator."""

import pytest
from virtual.cores import NOW, address_of

from gossamer.gossip import Address, Event, KeyRefused
from gossamer.gossip.context import RefusalCounts
from gossamer.gossip.envelope import ForeignKey, ForeignVersion, Refused
from gossamer.gossip.state import OwnKeyRefused, VersionRefused
from gossamer.gossip.util import Counters

A, B = address_of("a"), address_of("b")


@pytest.fixture
def events() -> list[Event]:
    """Return a list that collects the events for the operator."""
    return []


def test_a_refusal_is_counted_by_its_reason(events: list[Event]) -> None:
    """A refusal with an unknown reason is counted as `other`, without an error or an event."""
    counters = Counters()
    refusals = RefusalCounts(counters, events)
    refusals.note(Refused("checksum"), A, NOW)
    refusals.note(Refused("of a later seal"), A, NOW)
    assert (counters["refused_checksum"], counters["refused_other"]) == (1, 1)
    assert not events


def test_a_foreign_key_is_told_once_a_minute(events: list[Event]) -> None:
    """An unaccepted key is reported once a minute for each sender and key.

    Streams from different ports of a host count as one sender.
    """
    refusals = RefusalCounts(Counters(), events)

    def told(key_id: int, sender: Address, when: float, *, stream: bool = False) -> bool:
        events.clear()
        refusals.note(ForeignKey(key_id), sender, when, stream=stream)
        return events == [KeyRefused(sender, key_id, held=False, by_stream=stream)]

    assert told(3, A, NOW)
    assert not told(3, A, NOW + 59.0)
    assert told(3, B, NOW)
    assert told(4, A, NOW)
    assert told(3, A, NOW + 60.0)

    assert told(3, ("10.9.9.9", 1), NOW, stream=True)
    assert not told(3, ("10.9.9.9", 2), NOW, stream=True)
    assert told(4, ("10.9.9.9", 2), NOW, stream=True)


def test_both_versions_are_told_once_a_minute(events: list[Event]) -> None:
    """A peer with another protocol version is reported once a minute, with both versions."""
    refusals = RefusalCounts(Counters(), events)
    for later in (0.0, 59.0):
        refusals.note(ForeignVersion(2), A, NOW + later, stream=True)
        refusals.note(ForeignVersion(3), B, NOW + later)  # a datagram: this may be damage
    assert events == [VersionRefused(A, version=2, own=1)]


def test_forged_senders_silence_no_other_notice(events: list[Event]) -> None:
    """A flood of datagrams or keys does not hide other reports from the operator.

    Reported are a host that opened a stream with a foreign key, and the refusal of our own key.
    """
    counters = Counters()
    refusals = RefusalCounts(counters, events)
    for number in range(100):
        refusals.note(ForeignKey(3), (f"10.7.7.{number}", 1), NOW)
        refusals.note(ForeignKey(number), B, NOW, stream=True)
    assert len(events) == 64 + 4
    events.clear()
    refusals.note(ForeignKey(3), A, NOW, stream=True)
    refusals.note_own_key(A, NOW)
    refusals.note_own_key(A, NOW + 1.0)
    assert events == [KeyRefused(A, 3, held=False, by_stream=True), OwnKeyRefused(A)]
    assert counters["keys_refused_by_others"] == 2
