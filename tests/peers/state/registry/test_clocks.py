"""Wrong clocks must not decide between changes, and must not end or extend anything."""

import random

import pytest
from hypothesis import given, settings, strategies as st
from virtual.instant_mesh import UNIX, InstantMesh

from gossamer.peers.model import Registration
from gossamer.peers.state.registry import Withdrawn

MINUTE = 60.0
DAY = 24 * 3600.0
OFF = [-30 * 365 * DAY, -DAY, -5 * MINUTE, -2 * MINUTE, 2 * MINUTE, 5 * MINUTE, 0.9 * DAY]


def statuses(mesh: InstantMesh) -> set[str | None]:
    return {peer.status() for peer in mesh.peers.values() if peer.alive}


def ids(mesh: InstantMesh) -> set[tuple[str, ...]]:
    return {tuple(peer.ids(all=True)) for peer in mesh.peers.values() if peer.alive}


def skewed(skew: float, *, before: bool = True) -> InstantMesh:
    """Five peers. The clock of `b` is wrong, either since its start or since a moment ago."""
    mesh = InstantMesh("a")
    for name in "bcde":
        mesh.start(name, skew=skew if name == "b" and before else 0.0)
    mesh.run(10.0)
    mesh["b"].skew = skew
    return mesh


# Overrides that expire.


@pytest.mark.long
@pytest.mark.parametrize("before", [True, False])
@pytest.mark.parametrize("skew", OFF)
def test_an_override_holds_for_its_time_whatever_the_clocks_say(skew: float, before: bool) -> None:
    """An override applies at once and expires everywhere after 60 s, wherever it was set."""
    mesh = skewed(skew, before=before)
    for owner in "ab":
        mesh[owner].register()
        mesh["b"].registry.set_status("orders", "one", "OUT_OF_SERVICE", expires=60, now=mesh.now)
        mesh.spread()
        assert statuses(mesh) == {"OUT_OF_SERVICE"}
        mesh.run(59.5)
        assert statuses(mesh) == {"OUT_OF_SERVICE"}
        mesh.run(1.0)
        assert statuses(mesh) == {"UP"}
        mesh["a"].registry.deregister("orders", "one", mesh.now)
        mesh.run(15.0)


@pytest.mark.long
@pytest.mark.parametrize("skew", [-3600.0, 0.0, 3600.0])
def test_an_override_that_arrives_late_holds_for_what_is_left(skew: float) -> None:
    """An override that arrives after a partition expires at the same time as at all other peers."""
    mesh = skewed(skew)
    mesh["a"].register(ttl=600)
    mesh.cut("ab", "cde")
    mesh["b"].registry.set_status("orders", "one", "DOWN", expires=100, now=mesh.now)
    mesh.run(40.0)
    mesh.cuts.clear()
    mesh.run(20.0)
    assert statuses(mesh) == {"DOWN"}
    mesh.kill("a", "b")
    mesh.run(30.0)
    assert statuses(mesh) == {"DOWN"}
    mesh.run(15.0)
    assert statuses(mesh) == {"UP"}


def test_an_override_for_an_absent_owner_ends_where_it_was_set(mesh: InstantMesh) -> None:
    """An owner that returns after the override has expired never receives it."""
    mesh["a"].register(ttl=600)
    mesh.cut("a", "bcde")
    mesh.run(0.5)
    mesh["b"].registry.set_status("orders", "one", "DOWN", expires=30, now=mesh.now)
    mesh.run(40.0)
    assert statuses(mesh) == {"UP"}
    mesh.cuts.clear()
    mesh.run(30.0)
    assert statuses(mesh) == {"UP"}
    found = mesh["a"].registry.find("orders", "one")
    assert found is not None
    assert found.override is None


def test_the_end_of_an_override_is_told_in_the_time_of_the_mesh() -> None:
    """Other hosts list a time that agrees with their own clocks."""
    mesh = skewed(-5 * MINUTE)
    mesh["b"].register()
    mesh["b"].registry.set_status("orders", "one", "DOWN", expires=60, now=mesh.now)
    mesh.spread()
    for peer in mesh.peers.values():
        found = peer.registry.find("orders", "one")
        assert found is not None
        assert found.override is not None
        assert found.override.expires_at == pytest.approx(UNIX + mesh.now + 60, abs=1)
        assert found.registered_at == pytest.approx(UNIX + mesh.now, abs=1)


# Which of two changes is later.


@pytest.mark.long
@pytest.mark.parametrize("skew", [skew for skew in OFF if skew > 0])
@pytest.mark.parametrize("before", [True, False])
def test_a_registration_wins_over_a_removal_before_it(skew: float, before: bool) -> None:
    """A later registration wins across a partition, even if the removal's clock was ahead."""
    mesh = skewed(skew, before=before)
    mesh["a"].register(ttl=600)
    mesh.cut("ab", "cde")
    mesh.run(2.0)
    mesh["b"].registry.deregister("orders", "one", mesh.now)
    mesh.run(3.0)
    mesh["d"].register(port=81, ttl=600)
    mesh.run(30.0)
    mesh.cuts.clear()
    mesh.run(60.0)
    assert ids(mesh) == {("one",)}


@pytest.mark.long
@pytest.mark.parametrize("skew", [skew for skew in OFF if skew < 0])
def test_a_removal_wins_over_a_registration_before_it(skew: float) -> None:
    """A later removal wins across a partition, even if the clock that dated it was behind."""
    mesh = skewed(skew)
    mesh["a"].register(ttl=600)
    mesh.cut("ab", "cde")
    mesh.run(2.0)
    mesh["d"].register(port=81, ttl=600)
    mesh.run(3.0)
    mesh["b"].registry.deregister("orders", "one", mesh.now)
    mesh.run(1.0)
    mesh.cuts.clear()
    mesh.run(60.0)
    assert ids(mesh) == {()}


@pytest.mark.parametrize("first", ["ab", "ba"])
def test_the_same_holds_in_a_mesh_of_two(first: str) -> None:
    """In a mesh of two, neither clock is known to be right, but both peers agree on one time."""
    mesh = InstantMesh()
    for name in first:
        mesh.start(name, skew=2 * MINUTE if name == "a" else 0.0)
    mesh["a"].register(ttl=600)
    mesh.cut("a", "b")
    mesh["a"].registry.deregister("orders", "one", mesh.now)
    mesh.run(3.0)
    mesh["b"].register(port=81, ttl=600)
    mesh.run(10.0)
    mesh.cuts.clear()
    mesh.run(60.0)
    assert ids(mesh) == {("one",)}


@pytest.mark.long
@pytest.mark.parametrize("skew", OFF)
def test_what_was_registered_before_joining_has_the_time_of_the_mesh(skew: float) -> None:
    """Programs register as soon as they start, maybe before the peer has joined.

    The record has the time of the registration.
    """
    mesh = InstantMesh("a", "c", "d")
    mesh["a"].register(port=1, ttl=600)
    mesh.run(5.0)
    mesh.cut("b", "acd")
    newcomer = mesh.start("b", skew=skew)
    wanted = Registration(service="orders", id="one", port=2, ttl=600, checked=("http",))
    newcomer.registry.register(wanted, mesh.now)
    began = UNIX + mesh.now
    newcomer.registry.set_status("orders", "one", "DOWN", expires=60, now=mesh.now)
    mesh.cuts.clear()
    mesh.run(20.0)
    assert {peer.registry.lookup("orders", all=True)[0].port for peer in mesh.peers.values()} == {2}
    assert statuses(mesh) == {"DOWN"}
    [check] = mesh["d"].registry.lookup("orders", all=True)[0].checks
    assert check.since == pytest.approx(began, abs=1)
    mesh["c"].register(port=3, ttl=600)
    mesh.run(1.0)
    assert {peer.registry.lookup("orders", all=True)[0].port for peer in mesh.peers.values()} == {3}


steps = st.lists(
    st.tuples(
        st.sampled_from(["set", "clear", "skew", "cut", "heal", "wait"]),
        st.sampled_from("abcde"),
        st.sampled_from(OFF),
    ),
    max_size=12,
)


@pytest.mark.long
@given(steps)
@settings(max_examples=20)
def test_the_last_decision_holds(steps: list[tuple[str, str, float]]) -> None:
    """The last decision wins, at any peer and on any side of partitions.

    This holds while two of five clocks are wrong.
    """
    mesh = InstantMesh("a", "b", "c", "d", "e")
    mesh["a"].register(ttl=3600)
    mesh.run(10.0)
    expected = "UP"
    for action, name, skew in steps:
        match action:
            case "set":
                expected = {"a": "DOWN", "b": "STARTING"}.get(name, "OUT_OF_SERVICE")
                mesh[name].registry.set_status("orders", "one", expected, now=mesh.now)
            case "clear":
                # Only a peer that lists an override can clear it.
                if mesh[name].status() != "UP":
                    mesh[name].registry.clear_status("orders", "one", now=mesh.now)
                    expected = "UP"
            case "skew":
                mesh["bd"[name > "c"]].skew = skew
            case "cut":
                mesh.cut(name, set("abcde") - {name})
            case "heal":
                mesh.cuts.clear()
            case _:
                mesh.run(30.0)
        mesh.run(1.0)
    mesh.cuts.clear()
    mesh.run(90.0)
    assert statuses(mesh) == {expected}


def test_an_owner_is_told_who_ended_its_instance(mesh: InstantMesh) -> None:
    """An owner reports removals by other peers, but not its own."""
    for name in ("one", "two"):
        mesh["a"].register(name, ttl=600)
    mesh["a"].registry.deregister("orders", "one", mesh.now)
    mesh["b"].registry.deregister("orders", "two", mesh.now)
    mesh.run(1.0)
    assert mesh["a"].told == [Withdrawn("orders", "two", by="b")]
    assert not any(mesh[name].told for name in "bcde")


def test_a_repeated_registration_loses_to_a_change_after_the_time_was_set_back() -> None:
    mesh = InstantMesh("a", "b", "c")
    for _ in range(2):
        mesh["a"].register()
        mesh.run(5.0)
    for peer in mesh.peers.values():
        peer.skew -= 600
    mesh.run(30.0)
    mesh["b"].registry.deregister("orders", "one", mesh.now)
    mesh.run(1.0)
    assert not any(peer.ids() for peer in mesh.peers.values())


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("call", ["register", "deregister"])
@pytest.mark.parametrize("lifetime", [{}, {"ttl": 600}, {"permanent": True}], ids=str)
def test_a_change_wins_over_a_repeat_at_a_peer_that_has_not_stepped_back_yet(lifetime, call, seed):
    rng = random.Random(f"{lifetime} {call} {seed}")
    mesh = InstantMesh(*"abcde")

    def register(name, version):
        wanted = Registration(
            service="orders", id="one", address="10.1.0.1", port=80, tags=[version], **lifetime
        )
        mesh[name].registry.register(wanted, mesh.now)
        mesh.spread()

    register(rng.choice("abcde"), "v1")
    mesh.run(rng.choice([1, 40]))  # its stamp may be older than the step is long
    for name in "abcde":
        register(name, "v1")
    mesh.run(1)
    before = {name: peer.gossip.clock.stepped for name, peer in mesh.peers.items()}
    step = rng.choice([30, 10 * MINUTE])
    for peer in mesh.peers.values():
        peer.skew = -step
    stepped, deadline = [], mesh.now + 20
    while not stepped and mesh.now < deadline:
        mesh.run(0.01)
        stepped = [name for name in before if mesh[name].gossip.clock.stepped != before[name]]
    assert 0 < len(stepped) < len(before)

    expected = set()
    if call == "register":
        register(stepped[0], "v2")
        expected = {"v2"}
    else:
        mesh[stepped[0]].registry.deregister("orders", "one", mesh.now)
    mesh.run(10)
    for peer in mesh.peers.values():
        assert {instance.tags[0] for instance in peer.registry.lookup("orders")} == expected


@pytest.mark.long
def test_changes_soon_after_a_step_back_are_ordered_across_a_partition() -> None:
    mesh = InstantMesh(*"abcde")
    for peer in mesh.peers.values():
        peer.skew = -10 * MINUTE
    mesh.run(8.0)
    mesh["a"].register(ttl=600)
    mesh.run(30.0)
    mesh.cut("ab", "cde")
    mesh["a"].registry.deregister("orders", "one", mesh.now)
    mesh.run(1.0)
    mesh["c"].register(ttl=600)
    mesh.run(1.0)
    mesh.cuts.clear()
    mesh.run(10.0)
    assert ids(mesh) == {("one",)}


@pytest.mark.long
@pytest.mark.parametrize("ttl", [None, 60])
def test_a_new_peer_can_register_what_ended_before_the_clocks_were_set_back(ttl) -> None:
    mesh = InstantMesh("a", "b", "c")
    mesh["a"].register(ttl=ttl)
    mesh["b"].registry.deregister("orders", "one", mesh.now)
    mesh.run(1.0)
    for peer in mesh.peers.values():
        peer.skew = -10 * MINUTE
    mesh.run(20.0)
    mesh.start("d", skew=-10 * MINUTE).register(ttl=ttl)
    mesh.run(5.0)
    assert [peer.ids() for peer in mesh.peers.values()] == [["one"]] * 4


@pytest.mark.parametrize("step", [10 * MINUTE, -10 * MINUTE])
def test_the_time_of_the_last_heartbeat_follows_a_step(step: float) -> None:
    """It limits how long an edit's record waits for the heartbeats at another owner."""
    mesh = InstantMesh("a", "b", "c")
    mesh["a"].register(ttl=60)
    for peer in mesh.peers.values():
        peer.skew = step
    mesh.run(20.0)
    assert mesh["a"].registry.silence("orders", "one", mesh.now) == pytest.approx(20, abs=1)
