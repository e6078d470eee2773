"""The questions that the other packages ask of `RegistryView`, and the limits of its tables."""

from dataclasses import replace
from math import inf
from random import Random

import pytest
from virtual.planted import PlantedError, collecting
from virtual.scripted_core import (
    DOWN,
    ONE,
    PLACE,
    START,
    ScriptedCore,
    announce,
    encoded,
    many,
    ms,
    record,
    remote_op,
    stamp,
)

from gossamer.gossip import STRICT, PartChanged, PartDropped
from gossamer.peers.model import (
    NO_HOST,
    Drain,
    KeyValue,
    RegistryConfig,
    Selector,
    left_out,
)
from gossamer.peers.state.records import NO_PEER, MemberFromDisk, Record, StateFromDisk
from gossamer.peers.state.registry.entries import (
    NO_DECISION,
    Decision,
    InstanceTombstones,
    Maintenances,
    Manner,
    dated_override,
    removal_tail,
    report_tail,
)
from gossamer.peers.state.registry.view import RegistryView
from gossamer.peers.state.registry.view._record_reader import SLICE

LIMIT = 2
POISONED_AT = 666
LARGE = {"tags": tuple(f"tag{number}" for number in range(60)), "port": 0}


class ViewedCore(ScriptedCore):
    """A core with a view alone, so that nothing reacts to the records."""

    def __init__(self, quarantine=STRICT):
        super().__init__()
        self.preserved, self.observed, self.arrived = set(), [], []
        self.followed, self.tombstones = set(), InstanceTombstones(self, RegistryConfig())
        self.view = RegistryView(
            self,
            wall=lambda: 1.0,
            observe=self._observe,
            arrived=lambda owner, stamp, _: self.arrived.append((owner.name, stamp)),
            is_preserved=lambda _, service: service in self.preserved,
            may_be_ready=lambda: True,
            followed=self.followed,
            tombstones=self.tombstones,
            maintenances=Maintenances(self),
            owners_limit=LIMIT,
            writers_limit=LIMIT,
            quarantine=quarantine,
        )
        self.follower = self._handle
        self.join(*"abcd")

    def _observe(self, observed, _now):
        if observed == stamp(POISONED_AT):
            raise PlantedError
        self.observed.append(observed)

    def _handle(self, events, now):
        for event in events:
            if isinstance(event, PartChanged | PartDropped):
                self.view.reader.apply(event.owner, dict(getattr(event, "changes", ())), now)
            else:
                self.view.reader.member_changed(event.member.name, now)
        self.view.reader.end_turn()

    def read_backlog(self):
        """Read all slices; return the owners that the reader has named as complete."""
        owners = [self.view.reader.read_on(self.now) for _ in range(20)]
        assert not self.view.backlog
        return [*filter(None, owners)]


@pytest.fixture
def core():
    return ViewedCore()


@pytest.mark.long
@pytest.mark.parametrize("carrier", ["record", "remote op"])
@pytest.mark.parametrize("part", ["current", "changed", "gone", "from disk"])
@pytest.mark.parametrize("is_permanent", [False, True])
@pytest.mark.parametrize("registered_at", [START - 1, START, START + 1])
def test_an_override_from_before_a_registration_needs_the_confirmation_of_the_mesh(
    core, carrier, part, is_permanent, registered_at
):
    core.put("a", record(50, held_since=int(is_permanent)))
    carrying = record(40, override=DOWN, override_stamp=stamp(START))
    core.put("b", carrying if carrier == "record" else remote_op("status", START, override=DOWN))
    if part == "changed":
        core.empty_part("b")
    elif part == "gone":
        del core.parts["b"]
    elif part == "from disk":
        records, core.parts["b"] = core.parts["b"].records, StateFromDisk("b", 1)
        core.store("b", records)
    counts = part == "current" or is_permanent or registered_at <= START
    decision = core.view.decision_for(ONE, core.view.entry(ONE), ms(registered_at))
    assert decision == (Decision(stamp(START), DOWN) if counts else NO_DECISION)


def test_a_cleared_override_needs_no_confirmation(core):
    core.put("a", record(50, override_stamp=stamp(60)))
    del core.parts["a"]
    assert core.view.decision_for(ONE, core.view.entry(ONE), inf) == Decision(stamp(60), None)


@pytest.mark.parametrize(
    ("override", "is_over_at"),
    [(None, START), (DOWN, inf), (replace(DOWN, expires_at=ms(START + 5) / 1000), START + 5)],
)
def test_an_override_is_over_when_it_expires_or_an_owner_says_so(core, override, is_over_at):
    assert not core.view.is_over(ONE, 7, START)
    core.put("me", record(override=override, override_stamp=7))
    for now in (START, START + 4, START + 6):
        assert core.view.is_over(ONE, 7, now) == (now >= is_over_at)
        assert not core.view.is_over(ONE, 6, now)


@pytest.mark.parametrize(
    ("end", "preserved", "staying"),
    [
        ("fail", (), 3),
        ("fail", ("orders",), SLICE + 4),
        ("drop_part", (), 2),
        (None, (), SLICE + 4),
    ],
)
def test_instances_that_only_wait_for_their_slice_do_not_stay(core, end, preserved, staying):
    """Those of other owners stay, and so does a lease while its part exists."""
    core.preserved = preserved
    core.write("a", many("orders", SLICE + 2, record()) | encoded(record(ttl_ms=30_000)))
    core.read_backlog()
    core.put("b", record(START + 1), ("orders", "i0"))
    core.put("b", record(), ("payments", "one"))
    if end is None:
        core.write("a", many("orders", SLICE + 2, record(weight=2)))
    else:
        getattr(core, end)("a")
    assert (core.view.services.instances, "a" in core.view.backlog) == (SLICE + 4, True)
    assert core.view.staying(core.now) == staying
    core.read_backlog()
    assert core.view.services.instances == staying


def left_out_of(view, service="orders"):
    view.services.commit()
    return [
        reason
        for reason in view.services.lookup(service, True).reasons
        if reason.code == "set-aside"
    ]


@pytest.mark.parametrize("is_withdrawn", [False, True])
@pytest.mark.parametrize(
    "make",
    [
        lambda at: record(at, status="DOWN"),
        lambda at: record(at, status="DOWN", **LARGE),
        lambda at: remote_op("status", at, override=DOWN),
        lambda at: remote_op("report", at, tail=report_tail("DOWN", "")),
    ],
    ids=["record", "large record", "override", "report"],
)
def test_a_record_that_fails_is_left_out_until_it_changes(make, is_withdrawn):
    quarantine, _ = collecting()
    core, poisoned = ViewedCore(quarantine), make(POISONED_AT)
    view = core.view
    core.put("a", record(50, port=poisoned.port if isinstance(poisoned, Record) else 80))
    for name in "bcb":
        core.put(name, poisoned)
    view.quarantined.update()
    assert (view.find(ONE).status, left_out_of(view)) == ("UP", [left_out(2)])
    assert [(item.owner, item.version) for item in quarantine.listed] == [("b", 1), ("c", 1)]
    assert left_out_of(view, "payments") == []
    for name, remaining in (("b", [left_out(1)]), ("c", [])):
        if is_withdrawn:
            core.take_back(name, poisoned)
        else:
            core.put(name, make(60))
        assert left_out_of(view) == remaining
    assert (view.find(ONE).status, quarantine.listed) == ("UP" if is_withdrawn else "DOWN", ())


def test_an_instance_that_fails_later_loses_all_its_records_until_they_change():
    quarantine, _ = collecting()
    core = ViewedCore(quarantine)
    for at, name in enumerate("abc"):
        core.put(name, record(at))
    core.fail("b")
    core.preserved = None  # so that the question raises
    core.fail("c")
    assert (core.view.entry(ONE), left_out_of(core.view)) == (None, [left_out(3)])
    core.put("a", record())
    assert (core.view.find(ONE).owner, left_out_of(core.view)) == ("a", [left_out(2)])


def test_a_record_on_which_the_whole_registry_failed_degrades_its_service_while_it_exists():
    quarantine, _ = collecting()
    core, (key,) = ViewedCore(quarantine), encoded(record())
    for name, by in (("a", "registry"), ("b", "dns")):
        core.put(name, record())
        quarantine.set_aside(PlantedError(), by, name, key)
    core.view.quarantined.update()
    assert left_out_of(core.view) == [left_out(1)]
    core.empty_part("a")
    core.view.quarantined.update()
    assert (left_out_of(core.view), [item.by for item in quarantine.listed]) == ([], ["dns"])


@pytest.mark.parametrize("at", [START, POISONED_AT])
def test_the_reader_pauses_only_after_a_slice_with_errors(at):
    core = ViewedCore(collecting()[0])
    core.write("a", encoded(record(at)) | many("payments", SLICE, record()))
    core.view.reader.read_on(core.now)
    assert (core.view.reader.deadline > core.now) == (at == POISONED_AT)


def test_a_failed_slice_without_keys_is_reported_for_its_owner():
    quarantine, reported = collecting()
    view = ViewedCore(quarantine).view
    view.quarantined.skip(ValueError(), "a", [])
    view.quarantined.skip(ValueError(), "b", ["x", "y"])
    assert [(item.owner, item.key) for item in reported] == [("a", ""), ("b", "x"), ("b", "y")]


@pytest.mark.parametrize(
    ("fields", "is_dead", "may_return"),
    [
        ({}, True, True),
        ({"ttl_ms": 1000}, True, False),
        ({"ttl_ms": 1000}, False, False),
        ({"ttl_ms": 1000, "outdated_by": "a", "is_standby": True}, False, True),
        ({"ttl_ms": 1000, "outdated_by": "a", "is_standby": True}, True, False),
    ],
)
def test_which_hidden_instances_may_return(core, fields, is_dead, may_return):
    assert core.view.absent(ONE) is None
    core.put("a", record(**fields))
    if is_dead:
        core.fail("a")
    absent = core.view.absent(ONE)
    assert (absent and (absent.owner, absent.verified)) == (
        ("a", not is_dead) if may_return else None
    )


def test_each_owner_has_its_instance_until_that_is_removed(core):
    def statuses():
        instances = [core.view.find_at(ONE, name) for name in "abc"]
        return [instance and instance.status for instance in instances]

    core.put("a", record(90, port=1, status="DOWN"))
    core.put("b", record(91, port=2))
    assert (statuses(), core.view.absent(ONE).owner) == (["DOWN", "UP", None], "b")
    core.put("c", remote_op("remove", START, tail=Manner(drain_ms=5000).tail(None)))
    assert statuses() == [None, "OUT_OF_SERVICE", None]
    core.view.tick(START + 6)
    assert statuses() == [None, None, None]


def test_the_spelling_of_an_owner_comes_before_the_one_that_is_shown(core):
    composed, decomposed = ("orders", "caf\u00e9"), ("orders", "cafe\u0301")
    core.put("a", record(90), composed)
    core.put("b", record(91), decomposed)
    spelled = [core.view.spelled(composed, owner) for owner in ("a", "b", "c", None)]
    assert spelled == [composed, decomposed, decomposed, decomposed]
    assert [core.view.find(subject).owner for subject in (composed, decomposed)] == ["a", "b"]
    assert core.view.services.find(composed).owner == "b"
    core.take_back("b", record(), decomposed)
    assert core.view.services.find(composed).owner == "a"
    assert core.view.variants.spellings(decomposed) == [composed]


def test_a_permanent_instance_outlives_the_life_of_its_owner_as_an_orphan(core):
    view = core.view
    core.put("a", record(held_since=1, weight=2))
    core.restart("a")
    assert (view.find(ONE).owner, view.permanent()) == (NO_PEER, [ONE])
    for at, weight, shown in ((START - 1, 3, 2), (START, 4, 2), (START + 1, 5, 5)):
        view.keep_orphan(ONE, record(at, held_since=1, weight=weight), core.now)
        assert view.find(ONE).weight == shown
    for _ in range(2):
        view.drop_orphan(ONE, core.now)
        assert (view.find(ONE), view.owner(NO_PEER), view.entry(ONE)) == (None, None, None)


def test_stamps_are_observed_and_each_registration_of_another_peer_arrives_once(core):
    core.put("a", record(90))
    core.put("a", record(90, report_stamp=stamp(91)))
    core.put("a", record(90, override_stamp=stamp(92)))
    core.put("b", remote_op("clear", 93))
    core.put("me", record(94))
    core.put("a", record(95))
    assert core.observed == [stamp(at) for at in range(90, 96)]
    assert core.arrived == [("a", stamp(90)), ("a", stamp(95))]


def test_only_decisions_on_the_instances_of_absent_owners_raise_the_hidden_index(core):
    services = core.view.services
    core.put("a", record())
    core.put("b", remote_op("remove", START + 1))
    core.take_back("b", remote_op("remove", START + 1))
    core.fail("a")
    assert services.hidden_index == 0
    core.put("b", remote_op("clear", START + 2))
    assert services.hidden_index == 1


def test_a_record_in_the_wrong_family_is_refused(core):
    report = remote_op("report", START, tail=report_tail("DOWN", ""))
    items = report, remote_op("remove", START + 1), record(**LARGE), record()
    keys, values = zip(*(encoded(item).popitem() for item in items), strict=True)
    core.put("a", record())
    core.write("b", {keys[0]: values[1], keys[1]: values[0], keys[3]: values[2]})
    assert (core.view.counts()["refused_records"], core.view.find(ONE).status) == (3, "UP")
    core.write("b", dict.fromkeys(keys))
    assert core.view.counts()["refused_records"] == 3


@pytest.mark.parametrize("mine", [None, record(40, port=3), remote_op("clear", 40)])
def test_a_peer_that_writes_an_instance_does_not_wait_for_the_end_of_its_override(core, mine):
    """The others wait while any peer that has published the override is here."""
    override = dated_override(replace(DOWN, expires_at=ms(START + 5) / 1000), ms(START - 15))
    for name in "ab":
        core.put(name, record(override=override, override_stamp=stamp(START)))
    core.fail("b")
    if mine is not None:
        core.put("me", mine)
    core.view.tick(START + 6)
    assert core.view.find(ONE).status == ("UP" if mine else "DOWN")


def test_this_peers_record_has_no_grace_period(core):
    core.put("me", record(ttl_ms=5000))
    core.put("a", record(START + 1, ttl_ms=5000, weight=2))
    core.take_back("a", record())
    assert core.view.find(ONE).weight == 1
    core.put("b", remote_op("remove", START + 2, tail=removal_tail(PLACE, lapsed_ms=1)))
    assert core.view.find(ONE) is None


@pytest.mark.parametrize("successor", [None, record(START + 1)])
@pytest.mark.parametrize("cause", ["override", "dead owner", "expiry"])
def test_the_deadlines_of_an_instance_end_with_their_cause(core, cause, successor):
    override = replace(DOWN, expires_at=ms(START + 5) / 1000) if cause == "override" else None
    core.put("a", record(override=override, ttl_ms=5000 if cause == "dead owner" else None))
    expiry = remote_op("remove", START + 1, tail=removal_tail(PLACE, lapsed_ms=1))
    if cause == "dead owner":
        core.fail("a")
    elif cause == "expiry":
        core.put("b", expiry)
    assert core.view.kept()["deadlines"] == (1 if cause == "dead owner" else 2)
    core.take_back("b", expiry)
    core.come_back("a")
    core.write("a", encoded(successor) if successor else dict.fromkeys(encoded(record())))
    assert core.view.kept()["deadlines"] == 0


def test_packed_and_waiting_records_are_counted(core):
    core.put("a", record(), ("orders", "two"))
    for at, name in enumerate("abcd"):
        core.put(name, record(at))
    for at, name in enumerate("abcd"):
        core.put(name, remote_op("clear", at))
    kept, counts = core.view.kept(), core.view.counts()
    assert (kept["entries"], kept["competing"], kept["waiting"]) == (2, 3, 4)
    assert (counts["refused_owners"], counts["refused_writers"]) == (2, 2)
    registered = [core.view.is_registered(("orders", "two"), name) for name in ("a", "b", "none")]
    assert registered == [True, False, False]
    assert (core.view.instances_of("none"), core.view.is_here("none")) == ((), False)
    assert core.view.find_at(("orders", "none"), "a") is None


@pytest.mark.parametrize("owner", ["a", "me"])
@pytest.mark.parametrize("is_followed", [False, True])
def test_each_change_of_an_own_or_followed_instance_is_passed_on(core, owner, is_followed):
    if is_followed:
        core.followed.add(ONE)
    steps = (lambda: core.put(owner, record()), lambda: core.view.update(ONE, core.now))
    for step in (*steps, lambda: core.take_back(owner, record())):
        step()
        assert (ONE in core.view.touched) == (is_followed or owner == "me")
        core.view.touched.clear()


@pytest.mark.parametrize(
    ("fields", "is_packed"),
    [
        ({}, True),
        ({"ttl_ms": 5000}, True),
        ({"held_since": 1}, False),
        ({"failing_by": "a"}, False),
        ({"outdated_by": "a"}, False),
        ({"override": DOWN}, False),
        ({"lives_with": "b"}, False),
        ({"address": NO_HOST}, False),
        ({"source": "container", "address": "127.0.0.1"}, False),
        ({"metadata": (("key", "x" * 5000),)}, False),
    ],
)
def test_an_instance_is_packed_whenever_its_record_alone_says_what_to_show(core, fields, is_packed):
    def state():
        return core.view.owner("a").packed, [*core.view.instances_of("a")]

    for at in (START, START + 1):
        core.put("a", record(at, **fields))
        assert state() == (is_packed, [ONE])
    core.put("b", remote_op("clear", 1, owner="gone"))
    assert state() == (False, [ONE])
    core.take_back("b", remote_op("clear", 1))
    core.put("a", record(START + 2, **fields))
    assert state() == (is_packed, [ONE])
    core.take_back("a", record(**fields))
    assert (state(), core.view.entry(ONE)) == ((False, []), None)


def test_the_damaged_record_of_another_owner_leaves_a_packed_instance_alone(core):
    core.put("a", record())
    core.put("b", record(), ("orders", "two"))
    for value in (b"\xff", None):
        core.write("b", dict.fromkeys(encoded(record()), value))
        assert (core.view.find(ONE).owner, [*core.view.instances_of("b")]) == (
            "a",
            [("orders", "two")],
        )
        core.view.update(ONE, core.now)


@pytest.mark.parametrize("is_drained_first", [False, True])
def test_a_drain_covers_packed_instances_until_it_ends(core, is_drained_first):
    view, key = core.view, Selector("host", PLACE[0]).key

    def set_drain(value):
        view.drains.update(KeyValue(key, value, "", "ann", 1.0, None, "1"))
        for name in view.follow_drains(core.now):
            view.reader.refresh(name, core.now)

    steps = [lambda: core.put("a", record()), lambda: set_drain(Drain.encode(None).encode())]
    for step in reversed(steps) if is_drained_first else steps:
        step()
    assert view.find(ONE).status == "OUT_OF_SERVICE"
    core.put("b", record(address="10.9.0.2"), ("orders", "two"))
    core.put("c", remote_op("clear", 1), ("orders", "none"))
    assert [drain.instances for drain in view.drains.current()] == [1]
    set_drain(b"")
    assert view.find(ONE).status == "UP"


@pytest.mark.parametrize(("end", "is_kept"), [("fail", True), ("leave", False)])
@pytest.mark.parametrize("is_edited", [False, True])
def test_only_the_instances_of_a_lost_process_are_preserved(core, end, is_kept, is_edited):
    core.preserved = {"orders"}
    core.put("a", record())
    if is_edited:
        core.put("b", record(START + 1, lives_with="a"))
    getattr(core, end)("a")
    shown = core.view.find(ONE)
    assert (shown and shown.owner) == (("b" if is_edited else "a") if is_kept else None)


@pytest.mark.parametrize("is_withdrawn", [False, True])
def test_only_what_ends_with_a_life_is_kept_for_a_handover(core, is_withdrawn):
    items = [remote_op("clear", 1), remote_op("report", 2, tail=report_tail("UP", ""))]
    records = encoded(record(override=DOWN, override_stamp=7))
    for item in items:
        records |= encoded(item)
    core.write("a", records)
    if is_withdrawn:
        core.write("a", dict.fromkeys(records))
    core.restart("a")
    dropped = [*(core.view.owner("a").dropped_ops or {}).values()]
    assert dropped == ([] if is_withdrawn else [(ONE, item) for item in items])
    assert (core.tombstones.decided(ONE) is None) == is_withdrawn


def test_a_waiting_override_takes_the_place_of_a_withdrawn_one(core):
    core.put("a", record())
    for at, name in enumerate("bcd", 101):
        core.put(name, remote_op("status", at, override=replace(DOWN, by=name)))
    core.take_back("d", remote_op("clear", 1))
    assert core.view.find(ONE).override.by == "c"
    core.take_back("c", remote_op("clear", 1))
    assert core.view.find(ONE).override.by == "c", "none waits, so its adoption may be in flight"


@pytest.mark.parametrize("owner", ["a", "me"])
def test_a_permanent_record_of_this_peers_earlier_life_is_no_orphan(core, owner):
    core.put(owner, record(held_since=1))
    core.drop_part(owner)
    assert (core.view.find(ONE) is None) == (owner == "me")


def test_an_orphan_stays_when_another_is_dropped(core):
    two = "orders", "two"
    for subject in (ONE, two):
        core.view.keep_orphan(subject, record(held_since=1), core.now)
    for _ in range(2):
        core.view.drop_orphan(two, core.now)
        assert (core.view.find(ONE).owner, core.view.find(two)) == (NO_PEER, None)


def test_a_packed_instance_follows_whether_its_owner_is_known_only_from_the_disk(core):
    core.put("a", record())
    live = core.members["a"]
    from_disk = MemberFromDisk("a", live.epoch, 0, live.status, live.address, "", live.nonce, 0.0)
    for member in (from_disk, live):
        core.members["a"] = member
        core.view.reader.member_changed("a", core.now)
        assert core.view.find(ONE).verified == (member is live)


def test_this_peers_writes_do_not_wait_for_the_allowance_of_a_turn(core):
    with core.one_turn():
        for name in "abc":
            core.write(name, many(name, SLICE, record()))
        core.put("me", record())
    assert ([*core.view.backlog], core.view.find(ONE).owner) == (["c"], "me")


def test_a_dropped_part_withdraws_nothing(core):
    core.put("a", record(ttl_ms=5000))
    core.drop_part("a")
    assert (core.view.find(ONE), core.view.owner("a")) == (None, None)
    assert not core.tombstones.has(ONE)
    core.emit(PartDropped("a"))
    assert core.view.owner("a") is None


def test_a_new_record_ends_a_tombstone_from_the_future(core):
    core.tombstones.note_removal(ONE, stamp(START + 500), None, START - 1)
    core.put("a", record())
    assert core.view.find(ONE) is not None


@pytest.mark.parametrize("item", [record(status="DOWN"), remote_op("status", START, override=DOWN)])
def test_a_damaged_record_ends_the_effect_of_the_one_before(core, item):
    core.put("a", record(50, port=1))
    core.put("b", item)
    assert core.view.find(ONE).status == "DOWN"
    core.write("b", dict.fromkeys(encoded(item), b"\xff"))
    assert core.view.find(ONE).status == "UP"


@pytest.mark.parametrize("is_dead", [False, True])
def test_a_large_part_of_a_new_life_is_complete_with_its_last_instance(core, is_dead):
    reader = core.view.reader
    core.put("a", record(), ("payments", "old"))
    core.fail("a")
    reader.new_lives.clear()
    others = {f"future\n{number}": b"x" for number in range(3 * SLICE)}
    with core.one_turn():
        core.restart("a", many("orders", SLICE + 1, record()) | others)
        if is_dead:
            core.fail("a")
    assert (reader.read_on(core.now), [*reader.new_lives]) == (None, [])
    assert core.view.services.instances == 0, "not even the instance of the earlier life"
    assert (reader.read_on(core.now), [*reader.new_lives]) == ("a", ["a"])
    assert core.view.services.instances == (0 if is_dead else SLICE + 1)
    assert (core.read_backlog(), reader.lost_parts) == (["a"], is_dead)


def test_a_slice_has_a_fixed_size_whatever_its_work_is(core):
    core.write("a", many("orders", SLICE + 1, record(ttl_ms=5000)))
    core.read_backlog()
    core.fail("a")
    assert core.view.counts()["unread_records"] > 0
    core.write("a", {f"future\n{number}": b"x" for number in range(SLICE)} | encoded(record()))
    unread = []
    while core.view.backlog:
        core.view.reader.end_turn()
        core.view.reader.read_on(core.now)
        unread.append(len(core.view.backlog))
    assert unread == [SLICE + 2, 2, 0]
    assert core.view.services.unverified == SLICE + 1


def test_this_peers_part_is_shown_at_once_at_any_size(core):
    core.write("a", many("payments", SLICE + 1, record()))
    core.view.reader.read_on(core.now)
    core.write("me", many("orders", SLICE + 1, record()))
    assert (core.view.services.instances, [*core.view.backlog]) == (SLICE + 1, ["a"])


def test_an_instance_that_changes_during_a_backlog_shows_its_latest_state(core):
    first = "orders", "i0"
    core.write("a", many("orders", SLICE + 1, record()))
    core.view.reader.read_on(core.now)
    core.put("b", record(START + 1), first)
    core.read_backlog()
    assert core.view.find(first).owner == "b"


def test_the_departure_of_a_part_dates_the_end_of_its_leases(core):
    core.put("a", record(ttl_ms=30_000))
    core.fail("a")
    core.parts["a"].departed_at -= 10
    core.write("a", {})
    assert core.view.deadline == START + 20


@pytest.mark.parametrize(
    ("written", "part", "is_awaited"),
    [(0, "missing", False), (1, "missing", True), (1, "read", False), (1, "unread", True)],
)
def test_returning_owners_wait_for_a_part_that_is_missing_or_unread(
    core, written, part, is_awaited
):
    returns = core.view.returns
    announce(core.members["b"], written=written)
    core.write("b", many("orders", SLICE + 1 if part == "unread" else 1, record()))
    if part == "missing":
        core.drop_part("b")
    for name in ("b", "unknown"):
        returns.note(name, START)
    returns.hide("a", {ONE}, START + 5)
    assert returns.release(START + 9) == ([] if is_awaited else ["a"])
    assert returns.release(START + 11) == (["a"] if is_awaited else [])


def test_members_that_keep_falling_behind_do_not_hide_an_owner_for_ever(core):
    returns = core.view.returns
    announce(core.members["b"], written=5)
    returns.hide("a", {ONE}, START)
    returns.note("b", START + 5)
    assert (returns.release(START + 9), returns.release(START + 11)) == ([], ["a"])


def _random_item(rng, at):
    return rng.choice(
        [
            record(at),
            record(at, **LARGE),
            remote_op("clear", at, owner="gone"),
            remote_op("status", at, owner="gone", override=DOWN),
            remote_op("remove", at - 1000, owner="gone"),
            remote_op("report", at, owner="gone", tail=report_tail("DOWN", "")),
        ]
    )


def _competing(items):
    """Return this peer's item, and the latest ones of the others."""
    latest = sorted(items.keys() - {"me"}, key=lambda name: items[name].stamp)[-LIMIT:]
    return {name: item for name, item in items.items() if name in (*latest, "me")}


@pytest.mark.parametrize("seed", range(3))
def test_an_entry_has_the_latest_records_of_the_parts_within_its_limits(core, seed):
    """Removals have a limit of their own. A damaged record counts as none."""
    rng, view, published = Random(seed), core.view, {}
    for at in rng.sample(range(1, 900), 120):
        name, item = rng.choice(["me", *"abcd"]), _random_item(rng, at / 10)
        ((key, value),) = encoded(item).items()
        published.pop((name, key), None)
        if rng.random() < 0.7:
            published[name, key] = item
        else:
            value = rng.choice([None, value[:-1]])
        core.write(name, {key: value})
        groups = {"record": {}, "remove": {}, "report": {}, "override": {}}
        for (writer, _), item in sorted(published.items(), key=lambda pair: pair[1].stamp):
            groups.get(getattr(item, "kind", "record"), groups["override"])[writer] = item
        records, removals, reports, overrides = map(_competing, groups.values())
        entry = view.entry(ONE)
        actual = (entry.records, entry.remote_ops, entry.reports) if entry else ({}, {}, {})
        assert actual == (records, removals | overrides, reports)
        assert view.kept()["waiting"] == sum(map(len, groups.values())) - sum(map(len, actual))
        latest = max(records, key=lambda owner: records[owner].stamp, default=None)
        assert getattr(view.find(ONE), "owner", None) == latest
        assert {owner for owner in "abcd" if view.is_registered(ONE, owner)} == {
            *groups["record"]
        } - {"me"}
    for name in ["me", *"abcd"]:
        core.drop_part(name)
    view.services.commit()
    assert {table for table, size in view.kept().items() if size} <= {"emptied", "standbys"}
    assert not view.has_others
