"""What an owner does with its record, as a table; and what it remembers for that."""

from dataclasses import replace

import pytest

from gossamer.gossip import STAMP_LIMIT
from gossamer.peers.state.records import Record
from gossamer.peers.state.registry.entries._entry import Decision
from gossamer.peers.state.registry.entries._remote_op_format import (
    RemoteOp,
    RemoteOpKind,
    decode_remote_op,
    encode_remote_op,
    expiry_tail,
    removal_tail,
)
from gossamer.peers.state.registry.ownership._provenance import Provenance, Provenances
from gossamer.peers.state.registry.upkeep._reconcile_decision import Action, Facts, decide

LEASED = Record(10, "UP", "10.0.0.5", 80, (), (), 1, None, 30_000, 1, 1, None, 0)
PLAIN = replace(LEASED, ttl_ms=None)
REMOVAL = RemoteOp(20, RemoteOpKind.REMOVE, "a", 1, None, 1)
EXPIRY = replace(REMOVAL, tail=removal_tail(LEASED.place, lapsed_ms=500))
OF_NEW_VALUES = replace(EXPIRY, stamp=1 << 20)
NEW, FROM_DISK, TAKEN = Provenance(), Provenance(resumed=10), Provenance(taken_from="b")


@pytest.mark.parametrize(
    ("facts", "action"),
    [
        (Facts(LEASED, NEW), Action.MERGE),
        (Facts(LEASED, NEW, 999, REMOVAL), Action.OBEY_REMOVAL),
        (Facts(LEASED, Provenance(repeated=20), 0, REMOVAL), Action.OBEY_REMOVAL),
        (Facts(LEASED, Provenance(repeated=21), 0, REMOVAL), Action.REPUBLISH),
        (Facts(LEASED, NEW, 500, EXPIRY), Action.OBEY_REMOVAL),
        (Facts(LEASED, NEW, 501, EXPIRY), Action.SURVIVE_EXPIRY),
        (Facts(LEASED, FROM_DISK, 501, EXPIRY), Action.OBEY_REMOVAL),
        (Facts(LEASED, FROM_DISK, 501, EXPIRY, has_heartbeat=True), Action.SURVIVE_EXPIRY),
        (Facts(LEASED, FROM_DISK, 501, OF_NEW_VALUES, has_heartbeat=True), Action.OBEY_REMOVAL),
        (Facts(PLAIN, FROM_DISK, 0, EXPIRY), Action.SURVIVE_EXPIRY),
        (Facts(PLAIN, NEW, process_ended=True), Action.END_WITH_PROCESS),
        (Facts(PLAIN, Provenance(repeated=20), superseded_by=(20,)), Action.MERGE),
        (Facts(PLAIN, Provenance(repeated=21), superseded_by=(30, 20)), Action.REPUBLISH),
        (Facts(LEASED, NEW, has_live_twin=True), Action.BREAK_TIE),
        (Facts(LEASED, NEW, has_live_twin=True, is_standby=True), Action.MERGE),
        (Facts(LEASED, Provenance(copied=10), has_live_twin=True), Action.MERGE),
        (Facts(LEASED, FROM_DISK, has_live_twin=True), Action.MERGE),
        (Facts(LEASED, FROM_DISK, has_live_twin=True, has_heartbeat=True), Action.BREAK_TIE),
        (Facts(PLAIN, NEW, has_live_twin=True), Action.MERGE),
        (Facts(replace(LEASED, stamp=STAMP_LIMIT), NEW, has_live_twin=True), Action.MERGE),
        (Facts(LEASED, NEW, has_withdrawn_twin=True), Action.BREAK_TIE),
        (Facts(LEASED, NEW, has_withdrawn_twin=True, is_tombstoned=True), Action.MERGE),
        (Facts(LEASED, TAKEN, has_withdrawn_twin=True, is_tombstoned=True), Action.BREAK_TIE),
    ],
)
def test_the_table(facts, action):
    assert decide(facts) is action


def test_only_unregistered_instances_are_evicted_at_the_limit():
    provenances = Provenances(2)
    provenances.set(("s", "registered"), repeated=5)
    for name in "abc":
        provenances.set(("s", name), inherited=Decision(1, None))
    provenances.set(("s", "c"), inherited=None)
    assert [name for _, name in provenances] == ["registered", "b"]


def test_an_expiry_carries_its_record_only_while_all_versions_can_read_it():
    carried = []
    for size in range(960, 1020):
        record = replace(LEASED, metadata=(("a", "x" * 1000), ("b", "x" * size)))
        tail = expiry_tail(("orders", "one"), record, 500)
        carried.append(tail is not None)
        if tail is not None:
            removal = decode_remote_op(encode_remote_op(replace(REMOVAL, tail=tail)))
            assert (removal.lapsed_ms, removal.expired) == (500, record)
    assert (carried[0], carried[-1]) == (True, False)
