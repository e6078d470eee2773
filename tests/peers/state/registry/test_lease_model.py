"""`Leases` and `ForwardedHeartbeats` behave as plain tables do, under random calls and pauses."""

from math import inf
from random import Random
from types import SimpleNamespace

import pytest

from gossamer.gossip import RenewalsHeard
from gossamer.peers.state.registry.ownership._leases import ForwardedHeartbeats, Leases, mark_of

_SUBJECTS = [("orders", name) for name in ("one", "two", "three")]
# Sums of these are exact in binary, so both sides compare equal times.
_STEPS = (0.0, 0.25, 0.5, 1.0, 2.0, 2.25, 60.0)
_TTLS = (2.5, 5.0, 10.0, 30.0)


class PlainLeases:
    """The rules of the module's docstring, with one end for each lease."""

    def __init__(self):
        self.ends, self.deferred, self.heartbeats = {}, set(), {}
        self.seen = self.forwarded_at = -inf
        self.pauses = []

    def advance(self, now):
        if self.ends and now - self.seen > 2:
            # The expected tick of one second counts, and one second is added to read the queue.
            self.ends = {subject: end + now - self.seen for subject, end in self.ends.items()}
            self.pauses.append((self.seen, now))
        self.seen = now

    def renew(self, subject, ttl, now, time_ms):
        self.ends[subject], self.heartbeats[subject] = now + ttl, time_ms
        self.deferred.discard(subject)

    def defer(self, subject, ttl, now):
        delay = min(ttl / 10, 1.0)
        if subject in self.deferred or now > self.forwarded_at + delay:
            return False
        self.deferred.add(subject)
        self.ends[subject] = now + delay
        return True

    def end(self, subject):
        self.ends.pop(subject, None)
        self.heartbeats.pop(subject, None)
        self.deferred.discard(subject)

    def queued_ms(self, now):
        began, ended = self.pauses[-1] if self.pauses else (0, -inf)
        return (now - began) * 1000 if now < ended + 1 else 0


def _assert_equal(leases, plain, now):
    for subject in _SUBJECTS:
        end = plain.ends.get(subject)
        assert leases.remaining(subject, now) == (None if end is None else end - now)
        assert leases.renewed_ms(subject) == plain.heartbeats.get(subject, 0)
        assert leases.marked(mark_of(subject)) == (None if end is None else subject)
        assert (subject in leases) == (end is not None)
    assert leases.deadline == (min(now + 1, *plain.ends.values()) if plain.ends else inf)
    assert (len(leases), leases.stalls) == (len(plain.ends), len(plain.pauses))
    assert leases.queued_ms(now) == plain.queued_ms(now)


@pytest.mark.parametrize("seed", range(5))
def test_leases_are_those_of_a_plain_table(seed):
    rng, leases, plain, now = Random(seed), Leases(), PlainLeases(), 0.0
    ttls = {subject: rng.choice(_TTLS) for subject in _SUBJECTS}
    for _ in range(600):
        now += rng.choice(_STEPS)
        leases.advance(now)
        plain.advance(now)
        if rng.random() < 0.7:
            leases.forwarded_at = plain.forwarded_at = now
        expired = leases.pop_ended(now)
        assert set(expired) == {subject for subject, end in plain.ends.items() if end <= now}
        for subject in expired:
            is_deferred = leases.defer(subject, round(ttls[subject] * 1000), now)
            assert is_deferred == plain.defer(subject, ttls[subject], now)
            if not is_deferred:
                leases.end(subject)
                plain.end(subject)
        subject, action = rng.choice(_SUBJECTS), rng.random()
        if action < 0.4:
            time_ms = rng.choice((0, round(now * 1000)))
            leases.renew(subject, round(ttls[subject] * 1000), now, time_ms)
            plain.renew(subject, ttls[subject], now, time_ms)
        elif action < 0.45:
            leases.end(subject)
            plain.end(subject)
        elif action < 0.5:
            step_ms = rng.choice((-600_000, 600_000))
            leases.follow_step(step_ms)
            # Zero means unknown, so a step neither creates nor changes it.
            plain.heartbeats = {
                subject: time_ms and max(time_ms + step_ms, 1)
                for subject, time_ms in plain.heartbeats.items()
            }
        _assert_equal(leases, plain, now)


@pytest.mark.parametrize("seed", range(5))
def test_a_forwarded_heartbeat_waits_for_the_owner_that_got_it_last(seed):
    rng, now, sent = Random(seed), 0.0, []
    mesh = SimpleNamespace(members={}, renew=lambda owner, mark, *_: sent.append((owner, mark)))
    view = SimpleNamespace(entry=lambda _: None, is_here=lambda owner: owner != "gone")
    heartbeats = ForwardedHeartbeats(mesh, view, limit=10)
    # By instance: the owner, the time of the last heartbeat, and when the wait is over.
    waiting = {}
    for _ in range(400):
        now += rng.choice(_STEPS[:-1])
        subject, owner = rng.choice(_SUBJECTS), rng.choice(("a", "b", "gone"))
        action = rng.choice(("forward", "forward", "acknowledge", "leave", "tick"))
        if action == "forward":
            sent.clear()
            assert heartbeats.forward(subject, owner, 12.0, now) == (owner != "gone")
            assert sent == ([] if owner == "gone" else [(owner, mark_of(subject))])
            if owner != "gone":
                waiting[subject] = owner, now, waiting.get(subject, (now + 4,))[-1]
        elif action == "acknowledge":
            heartbeats.acknowledge(RenewalsHeard(owner, (mark_of(subject),)))
            if subject in waiting and waiting[subject][0] == owner:
                del waiting[subject]
        elif action == "leave":
            heartbeats.owner_left(owner, now)
            waiting |= {key: (*row[:2], now) for key, row in waiting.items() if row[0] == owner}
        else:
            due = {key: waiting.pop(key) for key in list(waiting) if waiting[key][2] <= now}
            # A late tick shows a pause, in which the acknowledgements were not read.
            is_late = any(now - row[2] > 1 for row in due.values())
            expected = [] if is_late else sorted((key, *row[:2]) for key, row in due.items())
            assert sorted(heartbeats.unanswered(now)) == expected
        assert len(heartbeats) == len(waiting)
        assert heartbeats.deadline == min((row[2] for row in waiting.values()), default=inf)
