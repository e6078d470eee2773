"""A merged backup gives the later registration, override and report, each by its own timestamp."""

from dataclasses import replace
from math import inf

import pytest
from virtual.scripted_core import DOWN, ONE, ScriptedPeer, encoded, ms, record, remote_op, stamp

from gossamer.peers.model import CheckState, RegistryConfig, Unavailable
from gossamer.peers.state.records import ANY_PEER, RecordRefused, decode_record
from gossamer.peers.state.registry.backups import stored_instances
from gossamer.peers.state.registry.entries import report_tail

DAY = 86_400


def permanent(at=50, *, since=10, **fields):
    """Return the record of an instance that was first registered at `since`."""
    return record(at, held_since=1, registered_ms=ms(since), **fields)


def reported(at):
    return {"status": "STARTING", "report_stamp": stamp(at)}


def overridden(at, override=DOWN):
    return {"override": override, "override_stamp": stamp(at)}


def backed_up(item, subject=ONE):
    stored = stored_instances({"old": encoded(item, subject)})
    return (stored.permanent or stored.removals)[0]


def removal(at):
    return remote_op("remove", at, owner=ANY_PEER)


CHECKED = {"checks": [CheckState("tcp", "critical")]}


@pytest.mark.parametrize(
    ("live", "stored", "outcome", "shown"),
    [
        (None, permanent(), "added", ("me", 1, "UP")),
        (permanent(), permanent(), "unchanged", ("a", 1, "UP")),
        (permanent(), permanent(weight=2), "unchanged", ("a", 1, "UP")),
        (permanent(), permanent(40, weight=2), "superseded", ("a", 1, "UP")),
        (permanent(), permanent(60, weight=2), "replaced", ("me", 2, "UP")),
        (permanent(), permanent(40, **reported(60)), "replaced", ("a", 1, "STARTING")),
        (permanent(), permanent(**reported(60)), "replaced", ("a", 1, "STARTING")),
        (permanent(), permanent(40, **reported(45)), "superseded", ("a", 1, "UP")),
        (permanent(), permanent(40, **reported(50)), "superseded", ("a", 1, "UP")),
        (permanent(), permanent(40, port=81, **reported(60)), "superseded", ("a", 1, "UP")),
        (permanent(), permanent(40, **CHECKED, **reported(60)), "superseded", ("a", 1, "UP")),
        (permanent(**reported(70)), permanent(60, weight=2), "replaced", ("me", 2, "STARTING")),
        (permanent(), permanent(40, **overridden(45)), "replaced", ("a", 1, "DOWN")),
        (permanent(**overridden(55)), permanent(60), "replaced", ("me", 1, "DOWN")),
        (permanent(**overridden(55)), permanent(), "superseded", ("a", 1, "DOWN")),
        (
            permanent(**overridden(55)),
            permanent(**overridden(56, None)),
            "replaced",
            ("a", 1, "UP"),
        ),
        (permanent(**overridden(55)), permanent(60, since=60), "replaced", ("me", 1, "UP")),
        (permanent(since=50), permanent(40, **overridden(45)), "superseded", ("a", 1, "UP")),
        (removal(60), permanent(), "superseded", None),
        (removal(40), permanent(), "added", ("me", 1, "UP")),
        (permanent(), removal(60), "deleted", None),
        (permanent(), removal(40), "remembered", ("a", 1, "UP")),
        (None, removal(40), "remembered", None),
        (removal(40), removal(40), "unchanged", None),
    ],
)
def test_the_later_value_of_each_register_wins(live, stored, outcome, shown):
    peer, entry = ScriptedPeer(), backed_up(stored)
    if live is not None:
        peer.put("a", live)
    merger = peer.registry.merger()
    assert merger.merge(entry, peer.now, dry_run=True) == outcome
    assert peer.parts["me"].records == {}
    assert merger.merge(entry, peer.now, dry_run=False) == outcome
    assert peer.shown("owner", "weight", "status") == shown
    assert peer.registry.knows("orders") == bool(shown)
    assert len(peer.parts["me"].records) == (outcome not in ("unchanged", "superseded"))
    assert merger.merge(entry, peer.now, dry_run=False) in ("unchanged", "superseded")


def test_a_remembered_removal_supersedes_a_backup():
    peer = ScriptedPeer()
    peer.put("a", removal(60))
    peer.take_back("a", removal(60))
    outcome = peer.registry.merger().merge(backed_up(permanent()), peer.now, dry_run=False)
    assert outcome == "superseded"


def test_a_full_peer_refuses_a_merge():
    peer = ScriptedPeer(RegistryConfig(instances=1))
    merger = peer.registry.merger()
    merger.merge(backed_up(permanent()), peer.now, dry_run=False)
    with pytest.raises(Unavailable):
        merger.merge(backed_up(permanent(), ("orders", "two")), peer.now, dry_run=False)


@pytest.mark.parametrize(
    ("item", "name"),
    [
        (permanent(), "orders/two"),
        (record(), "orders/one"),
        (remote_op("clear", 50), "orders/one"),
        (remote_op("report", 50, tail=report_tail("UP", "")), "orders/one"),
    ],
)
def test_only_permanent_instances_and_removals_are_merged(item, name):
    key, data = encoded(item).popitem()
    entry = backed_up(permanent())._replace(name=name, record=key, data=data)
    with pytest.raises(RecordRefused):
        ScriptedPeer().registry.merger().merge(entry, 100.0, dry_run=True)


def test_a_backup_has_each_permanent_instance_with_its_pending_changes():
    ended, leased = ("orders", "ended"), ("orders", "leased")
    report = remote_op("report", 62, tail=report_tail("STARTING", "soon"))
    parts = {
        "a": encoded(permanent(40)) | encoded(permanent(), ended) | encoded(removal(60), ended),
        "b": encoded(permanent(50, weight=2)) | encoded(removal(70), ended),
        "c": encoded(remote_op("status", 61, owner=ANY_PEER, override=DOWN)) | encoded(report),
        "d": encoded(record(ttl_ms=5000), leased) | encoded(remote_op("remove", 1), leased),
        "e": encoded(record(30)) | encoded(permanent(), ("payments", "two")) | {"k\nx\ny": b""},
    }
    stored = stored_instances(parts)
    expected = permanent(50, weight=2, output="soon", **reported(62), **overridden(61))
    assert stored.records_of("orders") == {"one": expected}
    assert [(entry.name, entry.owner) for entry in (*stored.permanent, *stored.removals)] == [
        ("orders/one", "b"),
        ("payments/two", "e"),
        ("orders/ended", "b"),
    ]
    assert stored.others == 1


def test_of_equal_registrations_a_backup_has_the_copy_that_was_written_last():
    later = replace(permanent(weight=2), updated_ms=ms(60))
    stored = stored_instances({"a": encoded(permanent()), "b": encoded(later)})
    assert decode_record(stored.permanent[0].data) == later


def test_the_stamps_of_live_instances_are_those_of_permanent_ones():
    peer, entry = ScriptedPeer(), backed_up(permanent())
    merger = peer.registry.merger()
    assert (merger.live_stamp(entry), merger.oldest_stamp()) == (inf, inf)
    peer.put("a", record(20))
    assert (merger.live_stamp(entry), merger.oldest_stamp()) == (inf, inf)
    peer.put("a", permanent(**overridden(55)))
    peer.put("a", permanent(60), ("orders", "two"))
    assert (merger.live_stamp(entry), merger.oldest_stamp()) == (stamp(55), stamp(50))


@pytest.mark.parametrize("owner", ["me", "old"])
def test_the_checks_of_another_owners_instance_are_on_trial(owner):
    peer = ScriptedPeer()
    entry = backed_up(permanent(portable_checks="[]"))._replace(owner=owner)
    peer.registry.merger().merge(entry, peer.now, dry_run=False)
    (published,) = map(decode_record, peer.parts["me"].records.values())
    assert (bool(published.trial), published.held_since) == (owner == "old", ms(peer.now))


@pytest.mark.parametrize("days", [0, 5])
def test_a_merged_removal_is_published_for_days_however_old_it_is(days):
    peer = ScriptedPeer()
    peer.registry.merger().merge(backed_up(removal(50 - days * DAY)), peer.now, dry_run=False)
    for seconds, is_published in ((DAY / 2, True), (3 * DAY, False)):
        peer.run(seconds)
        assert bool(peer.parts["me"].records) == is_published
