"""The order in which a core's output is processed and its followers get events."""

from collections.abc import Callable, Sequence
from math import inf

import pytest
from virtual.cores import ScriptedCore

from gossamer.gossip import (
    STRICT,
    Address,
    Event,
    Exchange,
    Follower,
    Joined,
    Observer,
    Quarantine,
    Runner,
)

HERE = ("10.0.0.1", 7940)
THERE = ("10.0.0.2", 7940)


class Core(ScriptedCore):
    """A core whose output is set by the test."""

    def __init__(self) -> None:
        super().__init__()
        self.ticks: list[float] = []

    def tick(self, now: float, wall: float | None) -> None:
        self.ticks.append(now)
        self.deadline = inf


class Ticked:
    """A follower with a deadline, which logs its calls."""

    def __init__(self, name: str, told: list[str]) -> None:
        self._name = name
        self._told = told
        self.deadline = inf

    def tick(self, now: float) -> None:
        self._told.append(f"{self._name} ticks {now:g}")
        self.deadline = inf

    def handle_all(self, events: Sequence[Event], now: float) -> None:
        self._told.append(f"{self._name} hears {len(events)} at {now:g}")


class Bench:
    """A runner, and a log of everything that it does."""

    def __init__(self, quarantine: Quarantine = STRICT) -> None:
        self.core = Core()
        self.done: list[str] = []
        self.followers: list[Follower] = []
        self.on_send: Callable[[Address], None] = lambda to: None
        self.runner = Runner(
            self.core,  # type: ignore[arg-type]
            self.followers,
            send=self._send,
            call=self._call,
            clock=lambda: 7.0,
            quarantine=quarantine,
        )

    def _send(self, to: Address, data: bytes) -> None:
        self.done.append(data.decode())
        self.on_send(to)

    def _call(self, exchange: Exchange) -> None:
        self.done.append(f"call {exchange}")

    def ticked(self, name: str) -> Ticked:
        follower = Ticked(name, self.done)
        self.followers.append(follower)
        return follower


@pytest.fixture
def bench() -> Bench:
    return Bench()


def test_datagrams_go_first_then_events_then_calls(bench: Bench) -> None:
    """Each follower gets all events of a turn together, in the order of the followers."""
    bench.ticked("one")
    bench.ticked("two")
    bench.core.calls.append("c")
    bench.core.events += [Joined(), Joined()]
    bench.core.datagrams += [(THERE, b"a"), (THERE, b"b")]

    bench.runner.drain()

    assert bench.done == ["a", "b", "one hears 2 at 7", "two hears 2 at 7", "call c"]
    assert (bench.core.datagrams, bench.core.events, bench.core.calls) == ([], [], [])


def test_what_is_said_while_a_follower_hears_is_carried_out_in_the_same_turn(bench: Bench) -> None:
    """A follower may act on the core; the outer turn processes the output of nested calls."""

    def act(events: Sequence[Event], now: float) -> None:
        if len(bench.done) < 3:
            bench.core.events.append(Joined())
            bench.core.datagrams.append((THERE, b"more"))
            bench.runner.drain()
        bench.done.append("heard")

    bench.followers.append(Observer(act))
    bench.core.events.append(Joined())
    bench.runner.drain()
    assert bench.done == ["heard", "more", "heard", "more", "heard"]


def test_a_deadline_that_a_follower_gives_the_core_is_returned(bench: Bench) -> None:
    """A follower may start a timer of the core without causing any other output."""
    bench.followers.append(Observer(lambda events, now: setattr(bench.core, "deadline", 8.0)))
    bench.core.events.append(Joined())
    assert bench.runner.drain_input() == 8.0


def test_a_core_that_sends_to_itself_loses_nothing(bench: Bench) -> None:
    """If delivery takes no time, new datagrams arise while others are sent, and nothing is lost."""
    left = [b"2", b"3"]

    def deliver(to: Address) -> None:
        if left:
            bench.core.datagrams.append((HERE, left.pop(0)))

    bench.on_send = deliver
    bench.core.datagrams.append((HERE, b"1"))
    while bench.core.has_output(7.0):
        bench.runner.drain()
    assert bench.done == ["1", "2", "3"]


def test_the_deadline_is_the_earliest_of_all(bench: Bench) -> None:
    """The deadline after a turn includes changes that an action made to a follower."""
    follower = bench.ticked("one")
    bench.followers.append(Observer(lambda events, now: None))
    assert bench.runner.deadline == inf
    bench.core.deadline = 9.0
    assert bench.runner.deadline == 9.0
    follower.deadline = 5.0
    assert bench.runner.drain() == bench.runner.deadline == 5.0


def test_a_follower_that_heard_events_is_asked_for_its_deadline(bench: Bench) -> None:
    """After input, only followers that received events are asked for new deadlines."""
    follower = bench.ticked("one")
    follower.deadline = 5.0
    bench.core.datagrams.append((THERE, b"a"))
    assert bench.runner.drain_input() == inf
    bench.core.events.append(Joined())
    assert bench.runner.drain_input() == 5.0


@pytest.mark.parametrize(("now", "ticked"), [(4.9, []), (5.0, ["one ticks 5"])])
def test_a_tick_reaches_the_followers_that_are_due(
    bench: Bench, now: float, ticked: list[str]
) -> None:
    """The core is ticked first, at every tick; a follower is ticked only at its deadline."""
    bench.ticked("one").deadline = 5.0
    bench.ticked("two").deadline = 6.0
    bench.runner.drain()

    deadline = bench.runner.tick(now)

    assert bench.core.ticks == [now]
    assert bench.done == ticked
    assert deadline == (6.0 if ticked else 5.0)


def test_what_a_follower_raises_reaches_the_caller_and_the_next_turn_works(bench: Bench) -> None:
    """An error in a follower reaches the driver, which must decide; the next turn works.

    Followers behind the failed one do not get the events of that turn.
    """

    def fail(events: Sequence[Event], now: float) -> None:
        raise ZeroDivisionError

    broken = Observer(fail)
    bench.followers.append(broken)
    bench.ticked("behind")
    bench.core.events.append(Joined())
    with pytest.raises(ZeroDivisionError):
        bench.runner.drain()
    assert bench.done == []

    bench.followers.remove(broken)
    bench.core.events.append(Joined())
    bench.runner.drain()
    assert bench.done == ["behind hears 1 at 7"]


class Broken(Ticked):
    """A follower whose ticks fail until it is repaired."""

    is_repaired = False

    def tick(self, now: float) -> None:
        if not self.is_repaired:
            raise ZeroDivisionError
        super().tick(now)


def test_a_follower_that_fails_again_rests_for_longer() -> None:
    """A follower that fails repeatedly waits longer each time, so that others get their turns."""
    bench = Bench(Quarantine(lambda found, error: None))
    follower = Broken("one", bench.done)
    follower.deadline = 0.0
    bench.followers.append(follower)
    bench.runner.drain()
    now, rests = 0.0, []
    for _ in range(8):
        deadline = bench.runner.tick(now)
        rests.append(round(deadline - now, 3))
        now = deadline
    assert rests == [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 5.0, 5.0]

    follower.is_repaired = True
    assert bench.runner.tick(now) == inf


def test_a_turn_that_never_ends_raises() -> None:
    """A follower that causes an event for each event must not block the driver."""
    bench = Bench()
    bench.followers.append(Observer(lambda *_: bench.core.events.append(Joined())))
    bench.core.events.append(Joined())
    with pytest.raises(RuntimeError, match="a turn does not end"):
        bench.runner.drain()
