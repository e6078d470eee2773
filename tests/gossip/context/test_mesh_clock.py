"""The mesh's time: the median of the clocks that a peer knows."""

import random

import pytest
from hypothesis import given, strategies as st
from virtual.cores import EPOCH, NOW

from gossamer.gossip.context import MeshClock

HOUR = 3600 * 1000


def test_a_peer_alone_has_its_own_clock() -> None:
    """With fewer than three clocks, the mesh's time is the peer's own clock."""
    clock = MeshClock(EPOCH, NOW)
    clock.record("a", EPOCH + HOUR, NOW)
    assert clock.time(NOW + 1.0) == EPOCH + 1000
    clock.read((EPOCH + HOUR) / 1000, NOW + 1.0)
    assert clock.time(NOW + 1.0) == EPOCH + HOUR
    assert clock.offset == 0


def test_from_three_clocks_on_the_median_holds() -> None:
    """One wrong clock among three does not change the mesh's time, not even on its own host."""
    right, wrong = MeshClock(EPOCH, NOW), MeshClock(EPOCH - HOUR, NOW)
    right.record("wrong", EPOCH - HOUR, NOW)
    right.record("other", EPOCH, NOW)
    wrong.record("right", EPOCH, NOW)
    wrong.record("other", EPOCH, NOW)
    assert right.time(NOW) == wrong.time(NOW) == EPOCH
    assert (right.offset, wrong.offset) == (0, -3600)
    assert right.offset_of("wrong") == -3600
    assert right.offset_of("stranger") is None


def test_of_four_clocks_the_median_is_one_of_them() -> None:
    """With two clocks wrong by different amounts, the median is still a real clock's time."""
    clock = MeshClock(EPOCH, NOW)
    for name, ahead in (("right", 0), ("wrong", 2 * HOUR), ("very-wrong", 72 * HOUR)):
        clock.record(name, EPOCH + ahead, NOW)
    assert clock.time(NOW) == EPOCH


def test_a_newcomer_has_the_time_of_the_peer_through_which_it_joined() -> None:
    """A newcomer follows the clock of the peer it joined through, until it knows three clocks.

    It corrects that clock as that peer does.
    """
    clock = MeshClock(EPOCH - HOUR, NOW)
    clock.adopt("seed", EPOCH + HOUR, EPOCH, NOW)
    assert clock.time(NOW) == EPOCH
    for _ in range(100):
        clock.record("seed", EPOCH + HOUR + 900, NOW)
    assert clock.time(NOW) == pytest.approx(EPOCH + 900, abs=1)
    clock.record("other", EPOCH, NOW)
    assert clock.time(NOW) == pytest.approx(EPOCH + 900 - 900 / 8, abs=1)


def pair() -> tuple[MeshClock, MeshClock]:
    """Return the first peer of a mesh, whose clock is an hour ahead, and a peer that joined it."""
    first, second = MeshClock(EPOCH + HOUR, NOW), MeshClock(EPOCH, NOW)
    second.adopt("first", EPOCH + HOUR, first.time(NOW), NOW)
    first.record("second", EPOCH, NOW)
    return first, second


def test_of_two_peers_neither_moves_the_time_by_setting_its_clock() -> None:
    """With two peers it is unknown which clock is right, so the order of earlier stamps is kept."""
    first, second = pair()
    assert first.time(NOW) == second.time(NOW) == EPOCH + HOUR
    first.read((EPOCH - HOUR) / 1000, NOW)
    second.record("first", EPOCH - HOUR, NOW)
    assert first.time(NOW) == second.time(NOW) == EPOCH + HOUR
    assert (first.offset, second.offset) == (-7200, -3600)


def test_two_clocks_that_agree_after_one_was_set_are_right() -> None:
    """A mesh of two that began with a wrong clock corrects its time once both clocks agree."""
    first, second = pair()
    first.read(EPOCH / 1000, NOW)
    second.record("first", EPOCH, NOW)
    assert first.time(NOW) == second.time(NOW) == EPOCH


def test_two_peers_that_join_through_each_other_find_one_time() -> None:
    """First each peer takes the other's time; after the next exchange both have the later one."""
    one, two = MeshClock(EPOCH, NOW), MeshClock(EPOCH + HOUR, NOW)
    times = one.time(NOW), two.time(NOW)
    one.adopt("two", EPOCH + HOUR, times[1], NOW)
    two.adopt("one", EPOCH, times[0], NOW)
    assert (one.time(NOW), two.time(NOW)) == (EPOCH + HOUR, EPOCH)
    one.compare("two", EPOCH + HOUR, two.time(NOW), NOW)
    two.compare("one", EPOCH, one.time(NOW), NOW)
    assert one.time(NOW) == two.time(NOW) == EPOCH + HOUR


@pytest.mark.parametrize("others", [1, 2, 5])
def test_a_machine_that_slept_has_the_time_with_the_first_clock_it_hears(others: int) -> None:
    """After a suspend, the first clock received corrects the time; wrong clocks stay wrong."""
    clock = MeshClock(EPOCH + HOUR, NOW)
    clock.adopt("0", EPOCH, EPOCH, NOW)
    for number in range(1, others):
        clock.record(str(number), EPOCH, NOW)
    clock.read((EPOCH + 10 * HOUR) / 1000, NOW)
    assert not clock.is_sure
    clock.record("0", EPOCH + 9 * HOUR, NOW)
    assert clock.time(NOW) == EPOCH + 9 * HOUR
    assert clock.offset == 3600
    assert {clock.offset_of(str(number)) for number in range(others)} == {0}


def test_a_greeting_proves_a_sleep_only_if_no_ack_arrives() -> None:
    clock = MeshClock(EPOCH, NOW)
    for name in "ab":
        clock.record(name, EPOCH, NOW)
    clock.read((EPOCH + HOUR) / 1000, NOW)
    clock.compare("a", EPOCH + HOUR, EPOCH + HOUR, NOW)
    assert clock.time(NOW) == EPOCH
    later = EPOCH + HOUR + 30_000
    clock.compare("a", later, later, NOW + 30)
    assert (clock.time(NOW + 30), clock.stepped) == (later, 0)


def test_the_clock_of_a_forgotten_member_no_longer_counts() -> None:
    """After a member is forgotten, the time continues from where it was."""
    clock = MeshClock(EPOCH + HOUR, NOW)
    for name in "ab":
        clock.record(name, EPOCH, NOW)
    clock.forget("a")
    clock.forget("stranger")
    clock.record("b", EPOCH, NOW)
    assert clock.time(NOW) == EPOCH
    assert clock.offset_of("a") is None


@given(
    st.lists(
        st.tuples(
            st.sampled_from(["record", "adopt", "compare", "read", "forget"]),
            st.sampled_from("abc"),
            st.integers(-100 * HOUR, 100 * HOUR),
            st.integers(-100 * HOUR, 100 * HOUR),
        )
    ),
    st.sampled_from(["a", "abc"]),
)
def test_when_all_clocks_are_right_the_time_is(
    steps: list[tuple[str, str, int, int]], names: str
) -> None:
    """Once all clocks are right, the mesh's time is right to the second, whatever came before."""
    clock = MeshClock(EPOCH, NOW)
    clock.adopt("a", EPOCH, EPOCH, NOW)
    for action, name, ahead, time in steps:
        if name not in names:
            continue
        match action:
            case "record":
                clock.record(name, EPOCH + ahead, NOW)
            case "read":
                clock.read((EPOCH + ahead) / 1000, NOW)
            case "forget":
                clock.forget(name)
            case _:
                getattr(clock, action)(name, EPOCH + ahead, EPOCH + time, NOW)
    clock.read((EPOCH + 200 * HOUR) / 1000, NOW)
    clock.read(EPOCH / 1000, NOW)
    for _ in range(100):
        for name in names:
            clock.record(name, EPOCH, NOW)
    assert abs(clock.time(NOW) - EPOCH) <= 1000


def test_setting_the_own_clock_leaves_the_mesh_time_as_it_is() -> None:
    """Setting a host's clock changes its offset, but not the stamps that its peer makes."""
    clock = MeshClock(EPOCH, NOW)
    for name in "ab":
        clock.record(name, EPOCH, NOW)
    clock.read((EPOCH + 72 * HOUR) / 1000, NOW + 1.0)
    assert clock.time(NOW + 1.0) == EPOCH + 1000
    assert clock.offset == pytest.approx(72 * 3600 - 1)


def test_a_small_difference_is_corrected_bit_by_bit() -> None:
    """For differences below a second, each received clock moves the mesh's time by an eighth."""
    clock = MeshClock(EPOCH, NOW)
    for name in "ab":
        clock.record(name, EPOCH, NOW)
    clock.record("a", EPOCH + 800, NOW)
    clock.record("b", EPOCH + 800, NOW)
    assert clock.time(NOW) == EPOCH + 100
    for _ in range(100):
        clock.record("b", EPOCH + 800, NOW)
    assert abs(clock.time(NOW) - EPOCH - 800) <= 1


def test_the_clocks_that_are_remembered_are_bounded() -> None:
    """A peer stores at most 256 clocks, however large the mesh is."""
    clock = MeshClock(EPOCH, NOW)
    for number in range(1000):
        clock.record(str(number), EPOCH, NOW)
    known = [number for number in range(1000) if clock.offset_of(str(number)) is not None]
    assert known == list(range(744, 1000))


def test_queueing_delays_do_not_move_the_time_of_a_busy_peer():
    """Its writes would lose to earlier ones of other peers."""
    clock = MeshClock(EPOCH, NOW)
    for name in "abc":
        clock.record(name, EPOCH, NOW)
    for name in "abc":
        clock.compare(name, EPOCH, EPOCH, NOW + 4)
    assert clock.offset == 0
    for name in "abc":
        clock.record(name, EPOCH, NOW + 2, between=(NOW, NOW + 4))
    assert clock.offset == 0
    for name in "abc":  # a short round trip shows that they were really set back
        clock.record(name, EPOCH, NOW + 5, between=(NOW + 4.9, NOW + 5.1))
    assert clock.offset == 5


class _Observed:
    """A peer's clock, and the members' clocks as milliseconds ahead of its monotonic time."""

    def __init__(self, members, rng):
        self.clock, self.now, self._rng = MeshClock(EPOCH, NOW), NOW, rng
        self._ahead = dict.fromkeys(map(str, range(members)), 0)
        self._own = 0
        self.names, self.wrong = list(self._ahead), []
        self.clock.expect(members + 1)
        self.hear_all()

    def hear_all(self, were_set=()):
        """Deliver one ack of each member, a second apart."""
        for name in self._rng.sample(self.names, len(self.names)):
            self.now += 1
            wall_ms = self._wall(self._ahead[name])
            self.clock.record(name, wall_ms, self.now, was_set=name in were_set)

    def move(self, names, ms):
        for name in names:
            self._ahead[name] += ms

    def set_own(self, ms):
        self._own += ms
        self.clock.read(self._wall(self._own) / 1000, self.now)

    def _wall(self, ahead):
        return EPOCH + round((self.now - NOW) * 1000) + ahead

    def step_all(self, ms):
        self.move(self.names, ms)
        self.set_own(ms)
        self.hear_all(self.names)

    def pause_member(self, ms):
        name = self._rng.choice(self.names)
        self.move([name], -ms)
        self.hear_all()
        self.move([name], ms)
        self.hear_all([name])

    def set_minority_ahead(self, ms):
        # More clocks that say they were set could outvote the denials; keys then last longer.
        self.wrong = self.names[: len(self.names) // 4 or 1]
        self.move(self.wrong, ms)
        self.hear_all(self.wrong)

    def pause(self, ms):
        self.move(self.names, ms)
        self.hear_all()
        self.set_own(ms)
        self.hear_all()


_EVENTS = [
    _Observed.step_all,
    _Observed.pause_member,
    _Observed.set_minority_ahead,
    _Observed.pause,
]


@pytest.mark.parametrize("members", [2, 3, 4, 5, 8, 30])
def test_a_pause_is_recognized_and_dated_whatever_the_clocks_did_before(members):
    for seed in range(150):
        rng = random.Random(seed)
        observed = _Observed(members, rng)
        for event in rng.choices(_EVENTS, k=rng.randint(1, 3)):
            event(observed, rng.choice([5_000, 31_000, 600_000]))
            observed.now += rng.choice([3, 900])
            observed.hear_all()

        clock, pause_ms = observed.clock, rng.choice([5_000, 31_000, 600_000])
        paused_at = clock.time(observed.now)
        clock.unreported.clear()
        observed.pause(pause_ms)
        # It catches up in two parts if a wrong clock is the median for a moment.
        assert {step.cause for step in clock.unreported} == {"pause"}, seed
        assert sum(step.seconds for step in clock.unreported) * 1000 == pause_ms, seed
        missed_ms, resumed_ms = clock.last_catch_up
        noticed_after = (resumed_ms + missed_ms - paused_at - pause_ms) / 1000
        assert 1 <= noticed_after <= 1 + len(observed.wrong), seed  # by the first right clock


_NO_EXPLANATIONS = {
    "first ack": lambda clock: clock.record("new", EPOCH + HOUR, NOW),
    "join": lambda clock: clock.adopt("new", EPOCH + HOUR, EPOCH + HOUR, NOW),
    "own clock": lambda clock: clock.read((EPOCH + HOUR) / 1000, NOW),
    "ack without a jump": lambda clock: clock.record("paused too", EPOCH, NOW),
}


@pytest.mark.parametrize("event", _NO_EXPLANATIONS)
@pytest.mark.parametrize(
    ("was_set", "delay", "cause"), [(False, 0, "pause"), (True, 0, "clocks"), (None, 30, "clocks")]
)
def test_a_step_waits_for_the_ack_of_a_clock_that_jumped(event, was_set, delay, cause):
    """A pause that passed for a correction would revive the keys that expired in it."""
    clock = MeshClock(EPOCH, NOW)
    for name in ("paused too", *"abcd"):
        clock.record(name, EPOCH, NOW)
    for name in "abcd":
        clock.compare(name, EPOCH + HOUR, EPOCH + HOUR, NOW)
    _NO_EXPLANATIONS[event](clock)
    clock.record("a", EPOCH + HOUR + delay * 1000, NOW + delay, was_set=was_set)
    assert [(step.seconds, step.cause) for step in clock.unreported] == [(3600, cause)]


def test_an_unexplained_jump_delays_no_step_back():
    clock = MeshClock(EPOCH, NOW)
    for name in "abcd":
        clock.record(name, EPOCH, NOW)
    clock.compare("d", EPOCH + HOUR, EPOCH, NOW)
    for name in "abc":
        clock.record(name, EPOCH - HOUR, NOW, was_set=True)
    assert clock.stepped == -HOUR
