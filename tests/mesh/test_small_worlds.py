"""All orders of a few events in small meshes; `make explore` searches further."""

from itertools import takewhile
from pathlib import Path

import pytest
from campaigns.events import KINDS
from campaigns.exploring import (
    Breach,
    Event,
    Plan,
    broken_rule,
    find_skipped,
    fingerprint,
    read_trace,
    search,
    try_in_order,
)
from campaigns.plans import all_plans, sixes
from campaigns.small_world import SmallWorld
from manual import manual_page
from real.needed import outside_ci
from virtual import promises
from virtual.promises import ALL, LIMITS, LIVES

from gossamer.gossip.membership import LocalMember, Overload
from gossamer.gossip.membership._suspicions import Suspicions
from gossamer.peers.runtime.storage import RegistryFile
from gossamer.peers.state.disk import PartChange, WriteBatch
from gossamer.peers.state.disk.memory import MemoryDirectory

_PLANS = [
    Plan(read_trace("register 0, namesake 0, crash 0, wait"), peers=2),
    Plan(read_trace("register 0, backup 0, deregister 1, recover 0"), peers=2),
    Plan(read_trace("put 0, lose 0, cut 1, heal"), peers=3),
    Plan(read_trace("lease 1, freeze 1, thaw 1, heartbeat 0"), peers=3),
    Plan(read_trace("register 1, stray 1, restart 2"), peers=3, apart=1),
]


@pytest.mark.long
@pytest.mark.parametrize("plan", _PLANS, ids=str)
def test_no_order_of_events_breaks_a_promise(plan: Plan) -> None:
    """Neither while the events happen nor once the mesh has come to rest."""
    found = search(plan)
    assert found.breach is None
    assert found.is_whole
    assert found.states > len(plan.events)


@pytest.fixture
def _without_refutations(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LocalMember, "on_update", lambda *_: None)
    monkeypatch.setattr(Overload, "note", lambda *_: None)  # its announcement would refute too


@pytest.mark.long
@pytest.mark.usefixtures("_without_refutations")
def test_a_broken_rule_is_found_with_its_shortest_trace() -> None:
    """A peer that does not refute its death stays dead for the others."""
    found = search(Plan(read_trace("register 0, freeze 0, wait"), peers=3))
    breach = found.breach
    assert found.depth == 1
    assert isinstance(breach, Breach)
    assert ", ".join(map(str, breach.trace)) == "freeze 0, wait"
    assert breach.rule.endswith("holds p0 dead")


def test_a_death_just_after_a_refutation_breaks_a_promise(monkeypatch: pytest.MonkeyPatch) -> None:
    """A partition that has just healed is no excuse, once the member has answered."""
    monkeypatch.setattr(Suspicions, "end", lambda *_: None)
    rule = broken_rule("cut 1, register 1", peers=2)
    assert rule is not None
    assert rule.startswith(LIVES)


@pytest.mark.long
@outside_ci
@pytest.mark.usefixtures("_without_refutations")
def test_a_random_trace_loses_the_events_that_do_not_matter() -> None:
    """The same broken rule, among other events."""
    breach = try_in_order(Plan(read_trace("register 1, freeze 0, put 2, wait, lease 1"), peers=3))
    assert isinstance(breach, Breach)
    assert ", ".join(map(str, breach.trace)) == "freeze 0, wait"


def test_few_kinds_give_each_of_their_plans_once() -> None:
    """Three peers cannot crash in six ways."""
    [plan] = sixes(["crash"], peers=3, seed=1)
    assert sorted(plan.events) == [*read_trace("crash 0, crash 1, crash 2")]


@pytest.mark.parametrize("text", ["register 0 crash 1", "regster 0", "crash one"])
def test_a_mistyped_trace_is_refused(text: str) -> None:
    """Without the event, the trace would seem to break no promise."""
    with pytest.raises(ValueError, match=r"is not one event|there is no kind"):
        read_trace(text)


def test_an_impossible_event_is_named() -> None:
    """Otherwise a trace would seem to have tried it."""
    plan = Plan(read_trace("crash 1, register 1, register 0"), peers=2)
    assert find_skipped(plan) == [(2, Event("register", 1))]


def test_events_that_do_not_affect_each_other_lead_to_one_state() -> None:
    """The order in which two peers do something is no difference afterwards."""
    worlds = [SmallWorld(2), SmallWorld(2)]
    for world, order in zip(worlds, ("ahead 0, backup 1", "backup 1, ahead 0"), strict=True):
        for event in read_trace(order):
            assert world.happen(*event)
    assert fingerprint(worlds[0]) == fingerprint(worlds[1])
    assert worlds[0].happen("register", 0)
    assert fingerprint(worlds[0]) != fingerprint(worlds[1])


def test_a_disk_in_memory_has_the_content_of_a_real_one(tmp_path: Path) -> None:
    """Batches change both in the same way, whatever they add, replace or remove."""
    batches = [
        WriteBatch(
            [PartChange("a", 7, 2, [("x", b"1"), ("y", b"2")]), PartChange("b", 8, 1, [])],
            members=[("a", "10.0.0.1", 7940), ("b", "10.0.0.2", 7940)],
        ),
        WriteBatch([PartChange("a", 7, 4, [("x", None), ("z", b"3")])]),
        WriteBatch([PartChange("a", 9, 1, [("w", b"4")], whole=True)], dropped=("b",)),
    ]
    real, memory = RegistryFile(tmp_path / "registry.db"), MemoryDirectory()
    for batch in batches:
        real.write(batch)
        memory.write(batch)
        assert real.read() == memory.content
    real.close()


def test_the_promises_are_those_of_the_manual() -> None:
    """A promise that the manual words differently would no longer be the one that users read."""
    page = manual_page("failure-model.md").read_text()
    promised, _, limited = page.partition("## What it does not promise")
    promised += manual_page("invariants.md").read_text()
    assert [promise for promise in ALL if promise not in promised] == []
    assert [limit for limit in LIMITS if limit not in limited] == []


# For each limit: a trace that needs it, the number of peers, and how many of them are apart.
_EXCUSED = {
    promises.UNSHARED: ("register 0, cut 0, wait, wait, cut 1, deregister 1, crash 1", 3, 0),
    promises.BACKUP: ("register 0, backup 0, cut 0, deregister 0, recover 0", 2, 0),
    promises.LATER_PROCESS: ("cut 0, register 1, namesake 1, restart 1", 2, 0),
    promises.TWO_PROCESSES: ("namesake 0, cut 1, wait", 2, 0),
    promises.NOOPS: ("lose 0, put 0, delete 1", 2, 0),
    promises.CLOCKS: ("cut 0, ahead 0, restart 0, put 0, put 1", 3, 0),
    promises.ADDRESSES: ("mute 0, stray 0, relocate 2", 3, 1),
    promises.UNKNOWN: ("crash 1, crash 2, wait, cut 0, restart 1, restart 2, wait", 3, 0),
    promises.FOLLOWERS: ("cut 1, replace 1, stray 0", 3, 1),
    promises.MOVED: ("register 2, cut 2, stray 2", 3, 1),
}


@pytest.mark.long
@pytest.mark.parametrize("limit", LIMITS)
def test_each_limit_is_needed(limit: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """A limit without a trace would hide faults for nothing: remove it, also from the manual."""
    assert broken_rule(*_EXCUSED[limit]) is None
    monkeypatch.setattr(SmallWorld, "limits", [each for each in LIMITS if each != limit])
    assert broken_rule(*_EXCUSED[limit]) is not None


@pytest.mark.long
@pytest.mark.parametrize(
    ("trace", "peers"),
    [
        ("fill 0, replace 1", 2),
        ("fill 0, replace 0", 2),
        ("put 0, wait, outage, restart 1, replace 0", 2),
        ("cut 0, wait, fill 0", 3),
        ("register 0, cut 0, override 0, clear 1", 2),
        ("register 0, cut 0, down 0, up 1", 2),
        ("cut 0, put 0, delete 1", 2),
        ("cut 0, put 0, delete 1, restart 1", 2),
        ("share 0, share 1, change 0, crash 0", 2),
        ("cut 0, sleep 0, put 1, put 0", 2),
        ("register 0, cut 0, wait, deregister 0", 3),
        ("register 0, cut 0, wait, restart 0, fill 0, deregister 0", 3),
        ("put 0, wait, outage, restart 1", 2),
        ("put 0, wait, delete 1, holidays, restart 0, restart 1", 2),
        ("register 0, replace 0", 2),
        pytest.param("register 0, cut 0, override 1, leave 1, hour", 3, marks=pytest.mark.long),
    ],
)
def test_what_was_acknowledged_holds_or_the_answer_is_degraded(trace: str, peers: int) -> None:
    """Peers agreed on something wrong after these events, or gave a wrong answer for a moment."""
    assert find_skipped(Plan(read_trace(trace), peers)) == []
    assert broken_rule(trace, peers) is None


@pytest.mark.long
@pytest.mark.parametrize(
    "trace",
    [
        "lease 0, leave 0, wait",
        "install 2, snooze 1, leave 2, wait",
        "put 0, install 1, register 2, reseed",
        "wait, reseed, rename 0, rename 2",
    ],
)
def test_a_fresh_peer_agrees_after_peers_have_come_and_gone(trace: str) -> None:
    assert find_skipped(Plan(read_trace(trace), 3)) == []
    assert broken_rule(trace, 3) is None


def test_the_first_plans_have_every_kind_of_events() -> None:
    """The search leaves slow kinds out of most plans, so a situation must have them."""
    plans = takewhile(lambda plan: plan.first, all_plans(KINDS, None, seed=1))
    assert {event.kind for plan in plans for event in (*plan.first, *plan.events)} == set(KINDS)


def test_a_member_that_was_cut_off_while_its_address_changed_is_found_again() -> None:
    """Neither side knows the address at which the other one is."""
    assert broken_rule("cut 1, move 1, wait, heal", peers=3) is None


def test_two_peers_that_are_each_others_seeds_leave_the_mesh_that_one_remembers() -> None:
    """A peer moves from one mesh to another, whose only seed has just lost its disk."""
    assert broken_rule("replace 2, stray 1, restart 2", peers=3, apart=1) is None


def test_two_seeds_that_remember_other_meshes_begin_a_new_one() -> None:
    """Each waited for the other one to say which mesh is the right one."""
    assert broken_rule("crash 2, stray 1, restart 2", peers=3, apart=1) is None


def test_two_peers_meet_although_each_knows_a_later_process_with_the_name_of_the_other() -> None:
    """During a cut, both names were used on the other side, as when containers are replaced."""
    assert broken_rule("cut 1, namesake 0, clone 1", peers=2) is None


def test_a_peer_says_which_instances_it_loses_to_a_later_process() -> None:
    """The mesh accepted the other process during a cut, and its copy is later than the disk."""
    assert broken_rule("cut 0, register 1, namesake 1, restart 1", peers=2) is None


@pytest.mark.parametrize("start", ["restart 0", "replace 0"])
def test_a_peer_moves_to_the_mesh_of_a_seed_whose_own_seeds_are_down(start: str) -> None:
    """The seed asked who is in the other mesh, and the peer which mesh the seed is in."""
    assert broken_rule(f"crash 1, {start}, stray 2", peers=3, apart=1) is None


@pytest.mark.long
def test_the_loser_of_a_name_does_not_ask_ever_more_often() -> None:
    """One side of a cut admits it again and again, and the other side then takes the name away."""
    world = SmallWorld(3)
    world.happen("namesake", 2)
    world.happen("cut", 0)
    world.mesh.run_for(120.0)
    # It asks two peers every five seconds, and each of them may have it come again.
    assert world.namesakes[0].gossip.statistics()["exchanges_join"] <= 4 * 120 / 5


def test_a_seed_that_refuses_a_peer_is_reported_as_such() -> None:
    """The seed has lost its disk, and waits for a seed of its own that is in no mesh of the two."""
    world = SmallWorld(3, apart=1)
    for event in read_trace("leave 2, stray 1, replace 1"):
        world.happen(*event)
    world.home["p0"] = 1
    world.happen("restart", 0)
    world.mesh.run_for(10.0)
    [reason] = world.peers[0].gossip.reasons
    assert "seed 10.0.0.2:7940 belongs to another mesh" in reason.text


@pytest.mark.long
@pytest.mark.parametrize(
    ("trace", "apart"),
    [
        ("put 0, wait, stray 1, cut 2, wait", 1),
        ("put 0, wait, crash 1, leave 0, wait, restart 1, cut 2, wait", 0),
    ],
)
def test_a_member_that_only_the_disk_has_does_not_hide_a_partition(trace: str, apart: int) -> None:
    """The peer counted it as living, so the loss of the only other member was not reported."""
    assert broken_rule(trace, peers=3, apart=apart) is None


@pytest.mark.parametrize("end", ["leave 1", "crash 1, wait"])
def test_a_seed_that_was_a_member_leads_back_although_it_is_gone(end: str) -> None:
    """The first peer of a mesh had no seeds; after its restart it let no other peer in."""
    world = SmallWorld(3, apart=1)
    for event in read_trace(f"{end}, restart 0, stray 2"):
        assert world.happen(*event)
    world.settle()
    assert world.peers[0].gossip.members["p2"].status.living


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "shown"),
    [("override", ["OUT_OF_SERVICE"]), pytest.param("deregister", [], marks=outside_ci)],
)
def test_a_pending_operation_outlives_a_seed_that_restarts_into_another_mesh(kind, shown) -> None:
    """The seed has written there, so its new records replace the previous ones at the reunion."""
    world = SmallWorld(4)
    for event in read_trace(f"register 3, crash 3, wait, {kind} 0"):
        assert world.happen(*event)
    owner = world.peers.pop()
    world.reseed()
    for event in read_trace("cut 2, put 0, put 1, heal, wait, rename 2"):
        assert world.happen(*event)
    world.peers.append(owner)
    world.happen("restart", 3)
    world.mesh.run_for(10.0)
    assert list(world.registries.statuses(owner, "orders").values()) == shown
