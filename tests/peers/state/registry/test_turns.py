"""Each turn of the registry begins with the leases, and ends with lookups that are up to date."""

import pytest
from virtual.scripted_core import ONE, START, ScriptedCore, ScriptedPeer, ms, record

from gossamer.gossip import Reason
from gossamer.peers.model import NotFound, Registration, SourceState
from gossamer.peers.state.registry import Registry

LEASE = Registration(service="orders", id="one", port=80, ttl=10)


def codes(registry, service="orders"):
    return [reason.code for reason in registry.lookup(service).reasons]


def test_answers_have_the_reasons_of_the_core_before_the_first_turn():
    core = ScriptedCore()
    core.joined, core.reasons = False, (Reason("not-joined", "no seed has responded"),)
    assert codes(Registry(core, wall=lambda: ms(START) / 1000)) == ["not-joined"]


def test_parts_alone_do_not_make_a_peer_ready():
    core = ScriptedCore()
    core.joined = False
    core.join("a")
    registry = Registry(core, wall=lambda: ms(START) / 1000)
    core.follower = registry.handle_all
    core.put("a", record())
    assert registry.knows("orders")
    assert not registry.readiness.is_ready


@pytest.mark.parametrize("call", ["heartbeat", "register"])
def test_a_renewal_after_a_pause_lasts_one_ttl(call):
    """The pause must not be added to a lease that began after it."""
    peer = ScriptedPeer()
    peer.registry.register(LEASE, peer.now)
    peer.now += 60
    if call == "heartbeat":
        peer.registry.heartbeat(*ONE, peer.now)
    else:
        peer.registry.register(LEASE, peer.now)
    peer.run(9.9)
    assert peer.shown("owner") == "me"
    peer.run(0.2)
    assert peer.shown("owner") is None


def test_events_show_that_the_process_was_not_paused():
    peer = ScriptedPeer()
    peer.registry.register(LEASE, peer.now)
    for _ in range(11):
        peer.now += 1
        peer.emit()
    peer.registry.tick(peer.now)
    assert (peer.shown("owner"), peer.registry.statistics()["lease_stalls"]) == (None, 0)


def test_a_stale_source_degrades_its_services_in_the_same_turn():
    peer = ScriptedPeer()
    registry = peer.registry
    registry.register(Registration(service="orders", port=80, source="kubernetes"), peer.now)
    registry.register(Registration(service="payments", port=80), peer.now)
    for is_current, expected in ((False, ["source-stale"]), (True, [])):
        registry.publish_source("kubernetes", SourceState("", 1, is_current), peer.now)
        assert (codes(registry), codes(registry, "payments")) == (expected, [])
        assert [reason.code for reason in registry.reasons] == expected


def test_a_call_does_not_act_on_an_instance_whose_time_is_over():
    """The call comes before the tick that is due."""
    peer = ScriptedPeer()
    peer.put("a", record(ttl_ms=5000))
    peer.fail("a")
    with pytest.raises(NotFound):
        peer.registry.report(*ONE, "DOWN", now=START + 6)
