"""Which incoming exchanges are served."""

from virtual.cores import NOW, context

from gossamer.gossip.sync._open_exchanges import InboundLimits


def test_places_are_few_and_come_back() -> None:
    """A host with its share of places gets a time to retry; a finished exchange frees its place."""
    peer = context(inbound_exchanges=3)
    admission = InboundLimits(peer, NOW)
    assert admission.enter("h1", NOW) is None
    assert admission.enter("h2", NOW) is None
    wait = admission.enter("h1", NOW)
    assert wait is not None
    assert 100 <= wait <= 400
    assert peer.counters["refused_exchanges"] == 1
    admission.leave("h1", 0)
    admission.leave("h2", 0)
    assert len(admission.slots) == 0
    assert admission.enter("h1", NOW) is None


def test_what_a_host_brings_is_bounded_for_ten_seconds() -> None:
    """At its limit of items a host waits for the next window of ten seconds; other hosts do not."""
    admission = InboundLimits(context(host_items=100), NOW)
    for brought in (60, 39, 1):
        assert admission.enter("h", NOW) is None
        admission.leave("h", brought)
    assert admission.enter("h", NOW + 9.9) is not None
    assert admission.enter("other", NOW + 9.9) is None
    assert admission.enter("h", NOW + 10.0) is None
