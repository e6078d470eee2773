"""The core's one output: what `take_output` returns, and when."""

from virtual.cores import NOW, SEAL, Bench, address_of, gossip

from gossamer.gossip import ConditionChanged, Output, PartChanged
from gossamer.gossip.messages import decode_body


def _quiet() -> Bench:
    """Return a core that knows the member `a`, and has nothing left to say."""
    bench = Bench(probe_interval=1000.0, probe_timeout=1.0)
    bench.meet("a")
    bench.run(10)
    return bench


def _updates(output: Output) -> list[int]:
    """Return the number of updates in each datagram."""
    return [len(decode_body(SEAL.open(data)[1]).updates) for _, data in output.datagrams]


def test_each_item_is_returned_once() -> None:
    """The next output has only the deadline, and the first one stays as it was."""
    bench = _quiet()
    core, now = bench.core, bench.now
    core.publish("k", b"v", now)
    core.inside.exchanges.start_sync("heal", address_of("a"), now)

    first, second = core.take_output(now), core.take_output(now)

    assert [address for address, _ in first.datagrams] == [address_of("a")]
    assert [type(event) for event in first.events] == [PartChanged]
    assert [call.address for call in first.calls] == [address_of("a")]
    assert [*second.datagrams, *second.events, *second.calls] == []
    assert second.deadline == first.deadline
    assert now < first.deadline < now + 1  # the round that repeats the update


def test_the_updates_of_several_inputs_travel_together() -> None:
    """No input flushes, so the second update does not wait behind the first."""
    bench = _quiet()
    bench.core.publish("k", b"v", bench.now)
    bench.core.move(("10.9.9.9", 7940), bench.now)
    assert _updates(bench.core.take_output(bench.now)) == [2]


def test_an_update_that_is_not_flushed_yet_counts_as_output() -> None:
    """A driver that asks first does not miss an input that causes no event."""
    bench = _quiet()
    assert not bench.core.has_output(bench.now)
    bench.core.lagged(10.0, bench.now)
    bench.context.events.clear()
    assert bench.core.has_output(bench.now)
    assert _updates(bench.core.take_output(bench.now)) == [1]
    assert not bench.core.has_output(bench.now)


def test_an_event_of_the_driver_keeps_its_place() -> None:
    """It comes behind the events that the core had before."""
    core = gossip("me")
    core.publish("k", b"v", NOW)
    core.add_event(ConditionChanged())
    assert [type(each) for each in core.take_output(NOW).events] == [PartChanged, ConditionChanged]
