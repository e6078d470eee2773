"""Wrong clocks are reported as events, once each."""

from types import SimpleNamespace

import pytest
from virtual.cores import EPOCH, NOW, Bench, context

from gossamer.gossip import ClockDiffers, TimeCorrected
from gossamer.gossip.membership import ClockSkewMonitor
from gossamer.gossip.messages import Ack, Greeting, Ping, PingFlags

MINUTE = 60.0


class Clocks(Bench):
    """A core that probes members with the given clocks, in seconds ahead of the right time."""

    def __init__(self, own: float = 0.0, **members: float) -> None:
        super().__init__()
        self.own = own
        self.members = members
        self.meet(*members)

    def live(self, seconds: float) -> list[ClockDiffers]:
        """Advance time while all pings are answered, and return the events about clocks."""
        until = self.now + seconds
        while self.now < until:
            self.now += 0.1
            self.core.tick(self.now, self._wall() + self.own)
            for sent in self.sent(Ping):
                ping = sent.told(Ping)
                if ping.flags & PingFlags.CLOCK and ping.target in self.members:
                    clock = round((self._wall() + self.members[ping.target]) * 1000)
                    ack = Ack(ping.sequence, self.core.root, clock=clock)
                    self.hear(ping.target, ack)
                elif ping.target in self.members:
                    self.hear(ping.target, Ack(ping.sequence, self.core.root))
        return [event for event in self.events() if isinstance(event, ClockDiffers)]

    def _wall(self) -> float:
        return EPOCH / 1000 + self.now - NOW


@pytest.mark.long
def test_a_wrong_clock_is_told_once_and_again_when_it_is_right() -> None:
    """The event names the member and its difference from the mesh's time.

    A second event follows when the clock is right again.
    """
    bench = Clocks(a=0.0, b=-120.0, c=0.0)
    [event] = bench.live(5 * MINUTE)
    assert (event.name, event.agrees) == ("b", False)
    assert event.ahead == pytest.approx(-120, abs=1)
    bench.members["b"] = -130.0
    assert bench.live(5 * MINUTE) == []
    bench.members["b"] = 1.0
    [event] = bench.live(5 * MINUTE)
    assert (event.name, event.agrees) == ("b", True)


@pytest.mark.parametrize("ahead", [-6.0, 3 * 86400.0])
def test_this_host_is_told_of_its_own_clock(ahead: float) -> None:
    """If this host's own clock is wrong, the event names no member.

    This is so although all members' clocks differ from it.
    """
    bench = Clocks(ahead, a=0.0, b=0.0)
    [event] = bench.live(3 * MINUTE)
    assert event.name is None
    assert event.ahead == pytest.approx(ahead, abs=1)


def test_a_clock_within_five_seconds_is_nobodys_concern() -> None:
    """Differences up to five seconds are normal, and are not reported."""
    assert Clocks(-4.5, a=4.5, b=0.0, c=0.0).live(3 * MINUTE) == []


def test_the_first_contact_tells_how_far_the_own_time_was_off() -> None:
    """The first contact reports how far this peer's time was off; later contacts do not.

    Records published before then have the wrong time.
    """
    bench = Bench()
    gate = bench.inside.handshake
    wall = bench.context.clock.wall(bench.now)
    gate.compare_clocks(Greeting(wall, wall - 90_000), "a", bench.now, newcomer=True)
    assert bench.events(TimeCorrected) == [TimeCorrected(-90.0)]
    gate.compare_clocks(Greeting(wall, wall + 90_000), "a", bench.now, newcomer=True)
    assert bench.events(TimeCorrected) == []


def test_a_clock_is_reported_again_only_if_its_error_changes_by_half_or_is_nearly_gone() -> None:
    """Nothing is reported in the first ten seconds, while the mesh's time may still shift."""
    offsets: dict[str, float | None] = {}
    clock = SimpleNamespace(offset=0.0, offset_of=offsets.get)
    peer = SimpleNamespace(clock=clock, events=[], signals=context().signals)
    ClockSkewMonitor(peer)
    for seconds, ahead, agrees in [
        (0, 60.0, None),
        (9, 60.0, None),
        (11, None, None),
        (12, 4.0, None),
        (13, 6.0, False),
        (14, 10.0, None),
        (15, 3.0, None),
        (16, -60.0, False),
        (17, -85.0, None),
        (18, -95.0, False),
        (19, 2.0, True),
        (20, 4.0, None),
        (21, 6.0, False),
        (22, 2.0, True),
    ]:
        offsets["a"] = ahead
        peer.signals.clock_heard("a", NOW + seconds)
        assert peer.events == ([] if agrees is None else [ClockDiffers("a", ahead, agrees)])
        peer.events.clear()
