"""Lookups compared with the true state, in small meshes with real registries."""

import pytest

from gossamer.peers import Registration
from gossamer.simulations import ConstantLatency
from gossamer.simulations.faithful._lookup_accuracy import AnswerChecks
from gossamer.simulations.faithful._truth import Provider
from gossamer.simulations.faithful._world import World
from gossamer.simulations.scenario import Scenario

LATENCY = 0.05


def make(peers: int = 3) -> tuple[World, AnswerChecks]:
    """Return a measured mesh, with a latency of 50 ms one way."""
    scenario = Scenario(name="test", summary="", peers=peers, duration=10.0)
    world = World(scenario, ConstantLatency(LATENCY))
    world.add_converged_peers(peers)
    return world, world.measure().answers


def register(world: World, owner: int, name: str) -> Provider:
    """Register an instance of one service, as a workload does."""
    provider = Provider("s", name, owner, 80)
    world.truth.put(provider)
    assert world.measures is not None
    world.measures.answers.instance_changed("s", name)
    world.act(
        owner,
        lambda registry, now: registry.register(Registration(service="s", id=name, port=80), now),
    )
    return provider


def told(answers: AnswerChecks, peer: int) -> tuple[int, int]:
    """Look up the service; return the numbers of instances and of errors."""
    answer = answers.look_up(peer, "s")
    return len(answer.found), answer.wrong


def deregister(world: World, provider: Provider) -> None:
    """Deregister an instance, as a workload does."""
    world.truth.remove(provider)
    assert world.measures is not None
    world.measures.answers.instance_changed("s", provider.id)
    world.act(provider.owner, lambda registry, now: registry.deregister("s", provider.id, now=now))


def test_a_new_instance_is_missed_until_it_arrives() -> None:
    """Its owner finds a new instance immediately; other lookups are wrong for one latency."""
    world, answers = make()
    register(world, 0, "s-1")
    assert answers.wrong_pairs == 2
    assert told(answers, 0) == (1, 0)
    assert told(answers, 1) == (0, 1)
    world.mesh.run_for(0.2)
    assert answers.wrong_pairs == 0
    assert told(answers, 1) == (1, 0)
    found = answers.result()
    assert (found.made, found.wrong, found.missing, found.dead) == (3, 1, 1, 0)
    assert found.wrong_for.count == 2
    assert found.wrong_for.max is not None
    assert found.wrong_for.max == pytest.approx(LATENCY)


def test_an_ended_instance_is_found_until_that_arrives() -> None:
    """A deregistered instance counts as dead wherever a lookup still returns it."""
    world, answers = make()
    provider = register(world, 0, "s-1")
    world.mesh.run_for(0.2)
    deregister(world, provider)
    assert answers.wrong_pairs == 2
    assert told(answers, 2) == (1, 1)
    world.mesh.run_for(0.2)
    assert told(answers, 2) == (0, 0)
    found = answers.result()
    assert (found.wrong, found.missing, found.dead) == (1, 0, 1)
    assert found.rate == 0.5


def test_what_cannot_be_reached_is_not_missed() -> None:
    """During a partition, a lookup without a new instance is not wrong; after it, it is."""
    world, answers = make()
    peers = world.peers
    guard = world.mesh.cut([peers[0]], peers[1:])
    barrier = world.reach.raise_barrier([[0], [1, 2]])
    world.reach_changed()
    register(world, 0, "s-1")
    world.mesh.run_for(0.2)
    assert answers.wrong_pairs == 0
    assert told(answers, 1) == (0, 0)
    assert answers.result().missing_behind_cut == 1
    guard.remove()
    world.reach.lift(barrier)
    world.reach_changed()
    assert answers.wrong_pairs == 2
    assert told(answers, 1) == (0, 1)
    world.mesh.run_for(10)
    assert answers.wrong_pairs == 0


def test_the_dead_do_not_answer_and_their_instances_are_wrong() -> None:
    """The crash ends the peer's own wrong answers, and makes those of all others wrong."""
    world, answers = make()
    register(world, 0, "s-1")
    world.mesh.run_for(0.2)
    register(world, 1, "s-2")
    assert answers.wrong_pairs == 2
    world.crash(0)
    # p2 lacks s-2, and both p1 and p2 still list s-1.
    assert answers.wrong_pairs == 3
    world.mesh.run_for(60)
    assert answers.wrong_pairs == 0


def test_a_paused_peer_asks_nothing_and_is_not_missed() -> None:
    """A paused peer's instances still run, so lookups may return them or not."""
    world, answers = make()
    register(world, 0, "s-1")
    world.mesh.run_for(0.2)
    world.pause(0)
    world.reach_changed()
    register(world, 1, "s-2")
    assert answers.wrong_pairs == 1
    world.mesh.run_for(30)
    assert answers.wrong_pairs == 0
    world.resume(0)
    world.reach_changed()
    assert answers.wrong_pairs > 0
    world.mesh.run_for(30)
    assert answers.wrong_pairs == 0


def test_a_spell_that_lasts_counts_until_now() -> None:
    """A wrong answer counts even if it never ends."""
    world, answers = make(2)
    world.mesh.cut([world.peers[0]], [world.peers[1]])
    register(world, 0, "s-1")
    world.mesh.run_for(3)
    assert answers.result().wrong_for.max == 3


def test_what_ended_is_told_as_verified_then_marked_or_behind_a_partition() -> None:
    """A dead instance is counted as verified, marked, or cut off, as the caller's peer can know."""
    world, answers = make(6)
    register(world, 0, "s-1")
    register(world, 1, "s-2")
    world.mesh.run_for(0.2)
    for peer in (0, 2, 3, 4):
        world.crash(peer, host=True)
    assert told(answers, 1) == (2, 1)
    world.mesh.run_for(60)
    assert told(answers, 1) == (2, 1)
    world.reach.raise_barrier([[1], [0]])
    world.reach_changed()
    assert told(answers, 1) == (2, 1)
    assert told(answers, 5) == (2, 1)

    found = answers.result()

    assert (found.wrong, found.dead, found.missing) == (4, 4, 0)
    assert (found.dead_verified, found.dead_marked, found.dead_behind_cut) == (1, 2, 1)
    assert found.wrong_for.max == 60
    assert found.dead_verified_for.max is not None
    assert 0 < found.dead_verified_for.max < 60


@pytest.mark.long
def test_living_instances_behind_a_partition_are_counted_apart() -> None:
    """An answer with instances beyond a partition is not wrong; the report counts its warnings."""
    world, answers = make(6)
    register(world, 0, "s-1")
    world.mesh.run_for(0.2)
    world.mesh.cut(world.peers[:3], world.peers[3:])
    world.reach.raise_barrier([[0, 1, 2], [3, 4, 5]])
    world.reach_changed()
    answers.look_up(5, "s")
    world.mesh.run_for(60)
    answers.look_up(5, "s")

    found = answers.result()

    assert (found.wrong, found.missing_behind_cut) == (0, 0)
    assert (found.unreachable, found.unreachable_verified) == (2, 1)


def overload(world: World, peer: int) -> None:
    """Give a peer a reason that has nothing to do with any service."""
    world.peers[peer].gossip.lagged(1.0, world.now)
    world.peers[peer].drain()


def test_a_reason_marks_the_lack_of_a_service_that_the_peer_does_not_know() -> None:
    world, answers = make()
    register(world, 0, "s-1")
    world.mesh.run_for(LATENCY / 2)
    assert answers.unmarked_pairs == 2
    overload(world, 1)
    assert (answers.wrong_pairs, answers.unmarked_pairs) == (2, 1)
    world.mesh.run_for(0.2)
    assert answers.result().wrong_unmarked_for.mean == pytest.approx(0.75 * LATENCY)


def test_reasons_belong_to_a_process() -> None:
    world = World(Scenario(name="test", summary="", peers=3, duration=10.0), None)
    world.add_converged_peers(3)
    overload(world, 1)
    reasons = world.measure().answers.reasons
    assert reasons.degraded == {1: ("overloaded",)}
    world.crash(1)
    assert reasons.degraded == {}
    world.start(1)
    assert reasons.degraded == {1: ("not-joined",)}


def test_a_reason_can_end_without_an_event_of_the_core() -> None:
    """Here the lease of a dead owner expires."""
    world, answers = make()
    leased = Registration(service="s", id="s-1", port=80, ttl=5, source="http")
    world.act(0, lambda registry, now: registry.register(leased, now))
    world.mesh.run_for(0.2)
    world.crash(0)
    world.mesh.run_until(lambda: answers.reasons.degraded.get(1) == ("unverified",), 5, 0.01)
    world.mesh.run_until(lambda: not world.states[1].registry.reasons, 10, 0.01)
    assert 1 not in answers.reasons.degraded
