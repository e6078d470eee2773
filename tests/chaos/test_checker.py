"""The checker on small histories: what it must find, and what it must excuse."""

import ast
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from . import checker
from .history import Answer, ClockStep, History, Life, Request, Round, Subject


class Story:
    """The peers a and b agree on the value v1, which a got; the round from 10 to 50 s is judged."""

    def __init__(self, kind, ttl=0):
        self.subject = Subject("x", kind, ttl)
        self.lives = {name: Life(name, f"{name}/0", 0, from_disk=False) for name in "ab"}
        self.round = Round(10, 50, incarnations={"a": "1/0", "b": "1/0"})
        before = Round(0, 9, final=[self.answer(8, "a", "v1")], incarnations={"a": "1/0"})
        self.history = History([self.subject], [*self.lives.values()], {}, [before, self.round])
        self.ask(1, "a", "write" if kind == "key" else "register", "v1")

    def answer(self, time, life, value, reasons=(), **fields):
        fields = {"override": None, "status": "UP", **fields}
        shown = {"x": {"value": value, **fields}} if value else {}
        return Answer(time, time + 0.1, life, self.subject.topic, shown, list(reasons))

    def ask(self, time, life, action, value=None, **how):
        self.history.requests.append(Request(time, time + 0.1, life, "x", action, value, **how))

    def shows(self, *details, **fields):
        self.history.answers.append(self.answer(*details, **fields))

    def restart(self, time, name, *, lose_disk):
        self.lives[name].ended, self.lives[name].killed = time, True
        self.history.lives.append(Life(f"{name}2", f"{name}/{+lose_disk}", time, not lose_disk))
        del self.round.incarnations[name]
        if lose_disk:
            self.history.lost_disks[f"{name}/0"] = time

    def broken(self):
        return [each.promise for each in checker.judge(self.history, 1)]

    def broken_if_it_ends_with(self, value, **fields):
        self.round.final = [self.answer(49, "b", value, **fields)]
        return self.broken()


@pytest.mark.parametrize(
    ("time", "outcome", "broken"),
    [
        (22, "acknowledged", [checker.LATER_WRITE]),
        (20.5, "acknowledged", []),
        (22, "lost", []),
        (22, "unsure", []),
        (22, "refused", []),
    ],
)
def test_a_deletion_wins_if_it_is_clearly_later_and_acknowledged(time, outcome, broken):
    story = Story("key")
    story.ask(20, "a", "write", "v2")
    story.ask(time, "b", "write", None, outcome=outcome)
    assert story.broken_if_it_ends_with("v2") == broken


@pytest.mark.parametrize(
    ("outcome", "broken"),
    [("lost", []), ("unsure", [checker.LATER_WRITE]), ("refused", [checker.LATER_WRITE])],
)
def test_only_a_lost_request_may_arrive_after_a_later_one(outcome, broken):
    story = Story("key")
    story.ask(20, "a", "write", "v2", outcome=outcome)
    story.ask(30, "b", "write", "v3")
    assert story.broken_if_it_ends_with("v2") == broken


@pytest.mark.parametrize(
    ("killed_at", "lose_disk", "how", "may_be_lost"),
    [
        (21, False, {}, True),
        (30, False, {}, False),
        (21, False, {"durable": True}, False),
        (30, True, {"durable": True}, True),
        (21, True, {"replicated": True}, False),
    ],
)
def test_a_write_ends_with_its_peer_only_if_it_was_not_safe(killed_at, lose_disk, how, may_be_lost):
    story = Story("key")
    story.ask(20, "a", "write", "v2", **how)
    story.restart(killed_at, "a", lose_disk=lose_disk)
    assert story.broken_if_it_ends_with("v1") == ([] if may_be_lost else [checker.LATER_WRITE])


@pytest.mark.parametrize(
    ("lose_disk", "how", "may_be_lost"),
    [(False, {"durable": True}, False), (True, {"replicated": True}, True)],
)
def test_a_deletion_is_safe_only_on_the_disk_of_its_peer(lose_disk, how, may_be_lost):
    story = Story("key")
    story.ask(20, "a", "write", None, **how)
    story.restart(21, "a", lose_disk=lose_disk)
    assert bool(story.broken_if_it_ends_with("v1")) != may_be_lost


def test_a_full_disk_may_lose_old_writes_too():
    story = Story("key")
    story.round.full_disks = ["a/0"]
    story.ask(20, "a", "write", "v2")
    story.restart(30, "a", lose_disk=False)
    assert story.broken_if_it_ends_with("v1") == []


def test_a_key_that_all_peers_had_outlives_the_disk_of_its_writer():
    story = Story("key")
    story.restart(30, "a", lose_disk=True)
    assert story.broken_if_it_ends_with(None) == [checker.KEYS_STAY]


@pytest.mark.parametrize(
    ("reasons", "broken"),
    [([], [checker.MARKED]), (["overloaded"], [checker.MARKED]), (["not-joined"], [])],
)
def test_a_new_peer_that_lacks_a_key_must_say_so(reasons, broken):
    story = Story("key")
    story.restart(30, "b", lose_disk=True)
    story.shows(31, "b2", None, reasons)
    assert story.broken_if_it_ends_with("v1") == broken


def test_a_peer_may_be_late_but_may_not_go_back():
    story = Story("plain")
    story.ask(20, "a", "deregister")
    story.shows(40, "b", "v1")
    story.shows(41, "b", None)
    assert story.broken() == []
    story.ask(42, "a", "register", "v2")
    story.shows(43, "b", "v2")
    story.shows(44, "b", "v1")
    assert story.broken() == [checker.LATER_REGISTRATION]


@pytest.mark.parametrize(
    "but", [None, "no cut", "no end", "one owner", "ended before", "seen gone", "own end", "final"]
)
def test_an_instance_that_ends_in_a_partition_may_show_an_earlier_registration(but):
    story = Story("permanent")
    story.round.cut = but != "no cut"
    story.ask(-5, "a" if but == "one owner" else "b", "register", "v0")
    if but == "ended before":
        story.ask(-2, "a", "deregister")
    if but != "no end":
        story.ask(20, "b" if but == "own end" else "a", "deregister")
    story.shows(30, "b", None if but in {"seen gone", "own end"} else "v1")
    story.shows(31, "b", "v0")
    broken = story.broken_if_it_ends_with("v0") if but == "final" else story.broken()
    assert bool(broken) == (but is not None)


@pytest.mark.parametrize("but", [None, "no expiry", "deregistered", "registered again"])
def test_a_lease_that_expired_in_a_partition_may_return_with_earlier_values(but):
    story = Story("leased", ttl=10)
    story.round.cut = True
    story.ask(12, "a", "register", "v2")
    if but == "deregistered":
        story.ask(20, "a", "deregister")
    story.shows(25, "a", "v2" if but == "no expiry" else None)
    if but == "registered again":
        story.ask(27, "a", "register", "v3")
    story.shows(30, "a", "v1")
    assert bool(story.broken()) == (but is not None)


@pytest.mark.parametrize(
    ("skipped", "value", "broken"),
    [
        (0, None, [checker.KEYS_STAY]),
        (400, None, [checker.KEYS_STAY]),
        (400, "v1", []),
        (7200, None, []),
        (7200, "v1", [checker.KEY_EXPIRES]),
    ],
)
def test_an_outage_excuses_a_key_only_if_its_ttl_has_passed(skipped, value, broken):
    story = Story("key", ttl=500)
    story.round.outage, story.history.skips = True, [(20, skipped)]
    assert story.broken_if_it_ends_with(value) == broken


@pytest.mark.parametrize(
    ("time", "life", "is_excused"), [(31, "a", True), (31, "b", False), (45, "a", False)]
)
def test_only_a_peer_that_has_just_resumed_may_show_an_expired_key(time, life, is_excused):
    story = Story("key", ttl=15)
    story.round.unsynchronized = {"a": 30}
    story.shows(time, life, "v1")
    assert story.broken() == ([] if is_excused else [checker.KEY_EXPIRES])


def test_a_peer_shows_no_instance_that_it_has_deregistered():
    story = Story("plain")
    story.ask(20, "b", "deregister")
    story.shows(21, "b", "v1", ["loss"])
    assert story.broken() == [checker.STAYS_ENDED]


@pytest.mark.parametrize(("incarnation", "broken"), [("1/0", [checker.NOT_LOST]), ("1/1", [])])
def test_an_instance_may_be_missing_only_if_its_owner_was_suspected(incarnation, broken):
    story = Story("plain")
    story.round.incarnations["a"] = incarnation
    story.shows(20, "b", None)
    assert story.broken() == broken


@pytest.mark.parametrize(
    ("lose_disk", "right", "wrong", "promise"),
    [(True, None, "v1", checker.ENDS_WITH_PEER), (False, "v1", None, checker.NOT_LOST)],
)
def test_an_instance_without_a_lease_returns_only_with_its_disk(lose_disk, right, wrong, promise):
    story = Story("plain")
    story.restart(30, "a", lose_disk=lose_disk)
    assert story.broken_if_it_ends_with(right) == []
    assert story.broken_if_it_ends_with(wrong) == [promise]


def test_a_permanent_instance_is_never_missing():
    story = Story("permanent")
    story.restart(30, "a", lose_disk=True)
    story.shows(31, "b", None)
    assert story.broken() == [checker.PERMANENT_STAYS]


@pytest.mark.parametrize(
    ("until", "right", "wrong", "promise"),
    [(49, "v1", None, checker.LEASE_STAYS), (20, None, "v1", checker.ENDS_WITH_LEASE)],
)
def test_a_lease_lasts_as_long_as_its_heartbeats(until, right, wrong, promise):
    story = Story("leased", ttl=10)
    for time in range(2, until):
        story.ask(time, "ab"[time % 2], "heartbeat")
    assert story.broken_if_it_ends_with(right) == []
    assert story.broken_if_it_ends_with(wrong) == [promise]


def test_the_later_decisions_on_an_instance_win():
    story = Story("plain")
    story.ask(20, "a", "override", "o1")
    story.ask(22, "b", "override", None)
    story.ask(24, "a", "report", "DOWN")
    story.ask(26, "b", "report", "UP")
    assert story.broken_if_it_ends_with("v1") == []
    assert story.broken_if_it_ends_with("v1", override="o1") == [checker.LATER_OVERRIDE]
    assert story.broken_if_it_ends_with("v1", status="DOWN") == [checker.LATER_REPORT]


def test_answers_agree_if_another_interface_only_has_fewer_fields():
    native = Story("plain").answer(1, "a", "v1")
    consul = replace(native, interface="Consul", shown={"x": {"value": "v1"}})
    assert not checker.disagreement([consul, native])
    assert "missing" in checker.disagreement([native, replace(consul, shown={})])


def test_a_saved_history_gets_the_same_verdict(tmp_path):
    story = Story("key")
    story.broken_if_it_ends_with(None)
    story.history.save(tmp_path / "history.json")
    (breach,) = checker.judge(History.load(tmp_path / "history.json"), 1)
    assert breach.story[-1].endswith("but all peers show no x (native, not degraded)")


def test_the_program_imports_only_the_standard_library():
    imported = set()
    for path in Path(__file__).parent.rglob("*.py"):
        if path.stem.startswith("test_") or "simulated" in path.parts:
            continue
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Import):
                imported |= {each.name for each in node.names}
            elif isinstance(node, ast.ImportFrom) and not node.level:
                imported.add(node.module)
            elif isinstance(node, ast.ImportFrom):
                assert "simulated" not in {node.module, *(alias.name for alias in node.names)}
    assert {each.partition(".")[0] for each in imported} <= sys.stdlib_module_names


@pytest.mark.parametrize(
    ("second", "cut_at", "broken"),
    [
        ("acknowledged", None, [checker.ONE_WRITER]),
        ("acknowledged", 30, [checker.ONE_WRITER]),
        ("acknowledged", 15, []),
        ("refused", None, []),
    ],
)
def test_two_writers_with_one_stamp_may_succeed_only_in_a_partition(second, cut_at, broken):
    story = Story("key")
    if cut_at:
        story.round.cut, story.round.events = True, [(cut_at, "cut")]
    story.ask(20, "a", "write", "v2", cas="1f")
    story.ask(20, "b", "write", "v3", cas="1f", outcome=second)
    assert story.broken_if_it_ends_with("v2") == broken


@pytest.mark.parametrize(
    ("at_owner", "reader", "read_at", "removed_at", "is_broken"),
    [
        (True, "a", 25, None, True),
        (True, "a", 25, 26, True),
        (True, "a", 25, 15, False),
        (True, "a", 30, None, False),
        (True, "b", 25, None, False),
        (False, "a", 25, None, False),
    ],
)
def test_even_in_a_partition_an_owner_shows_a_lease_that_it_has_just_renewed(
    at_owner, reader, read_at, removed_at, is_broken
):
    story = Story("leased", ttl=10)
    story.round.cut = True
    story.ask(20, "a", "heartbeat", at_owner=at_owner)
    if removed_at:
        story.ask(removed_at, "b", "deregister")
    story.shows(read_at, reader, None, ["isolated"])
    assert story.broken() == [checker.OWNER_SHOWS] * is_broken


@pytest.mark.parametrize("but", [None, "same peer", "clearly later", "registered again"])
def test_of_two_addresses_that_are_registered_at_once_at_two_peers_either_may_stay(but):
    story = Story("leased", ttl=10)
    for time in range(2, 49):
        story.ask(time, "a", "heartbeat")
    story.ask(20, "a", "register", "v2", address="old")
    moved_at = 21.2 if but == "clearly later" else 20.2
    story.ask(moved_at, "a" if but == "same peer" else "b", "register", "v3", address="new")
    if but == "registered again":
        story.ask(22, "b", "register", "v3", address="new")
    story.shows(40, "b", "v2", address="old")
    assert story.broken() == ([checker.NEW_ADDRESS] if but else [])


# Steps, and whether their windows cover the time from 10 to 50 s; the others end before it.
with_steps = pytest.mark.parametrize(
    ("step", "is_in_window"),
    [
        (ClockStep(2, 3, 600), True),
        (ClockStep(-80, -80, 600), False),
        (ClockStep(-600, -600, -600), True),
        (ClockStep(-680, -680, -600), False),
    ],
)


@with_steps
@pytest.mark.parametrize(("kind", "action"), [("key", "write"), ("permanent", "register")])
def test_order_is_free_only_in_the_window_of_a_step(step, is_in_window, kind, action):
    story = Story(kind)
    story.history.steps = [step]
    story.ask(20, "b", action, "v2")
    assert bool(story.broken_if_it_ends_with("v1")) != is_in_window
    assert story.broken_if_it_ends_with("never written")
    assert story.broken_if_it_ends_with(None), "nobody has deleted it"


@with_steps
@pytest.mark.parametrize(
    ("kind", "ttl", "shown"), [("key", 500, None), ("key", 15, "v1"), ("leased", 10, "v1")]
)
def test_expiry_is_free_only_in_the_window_of_a_step(step, is_in_window, kind, ttl, shown):
    story = Story(kind, ttl)
    story.history.steps = [step]
    assert bool(story.broken_if_it_ends_with(shown)) != is_in_window


@pytest.mark.parametrize("shown", [None, "v0"])
def test_a_step_does_not_excuse_an_entry_that_nobody_writes_in_its_window(shown):
    story = Story("key")
    story.ask(-5, "a", "write", shown)
    story.history.steps = [ClockStep(12, 13, -600)]
    assert story.broken_if_it_ends_with(shown)


def test_a_write_after_the_window_beats_those_within_it():
    story = Story("key")
    story.history.steps = [ClockStep(-30, -30, 600)]
    story.ask(20, "a", "write", "v2")
    story.ask(35, "b", "write", "v3")
    assert story.broken_if_it_ends_with("v2") == [checker.LATER_WRITE]


def test_peers_must_agree_even_in_the_window():
    story = Story("key")
    story.history.steps = [ClockStep(12, 13, -600)]
    story.round.unrest = "a shows x as v1, and b as v2"
    assert story.broken() == [checker.AGREE]


@pytest.mark.parametrize(
    "flaw",
    [None, "deregister", "drain", "replaced", "refused", "no disk", "no outage", "long expired"],
)
def test_only_a_heartbeat_at_a_recent_disk_continues_an_expired_lease(flaw):
    story = Story("leased", ttl=3)
    story.history.requests.clear()
    story.ask(-60 if flaw == "long expired" else 1, "a", "register", "v1")
    if flaw in {"deregister", "drain"}:
        story.ask(3, "a", flaw)
    elif flaw == "replaced":
        story.ask(3, "a", "register", "v2")
    story.history.rounds[0].final = [story.answer(8, "a", None)]
    story.round.outage = flaw != "no outage"
    story.restart(20, "a", lose_disk=flaw == "no disk")
    for time in range(21, 50):
        story.ask(time, "a2", "heartbeat", outcome=flaw if flaw == "refused" else "acknowledged")
    assert (checker.STAYS_ENDED in story.broken_if_it_ends_with("v1")) == bool(flaw)
