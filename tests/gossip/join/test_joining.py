"""Joining a mesh through seeds."""

from itertools import pairwise

import pytest
from samples.keys import key, ring, sealer
from virtual.cores import (
    EPOCH,
    NOW,
    ROOT,
    SEAL,
    Bench,
    about,
    converse,
    exchange,
    gossip,
    last_call,
)

from gossamer.gossip import (
    Absence,
    Address,
    EarlierMesh,
    Exchange,
    Joined,
    KeyRefused,
    MeshBegun,
    NobodyMet,
    Resolved,
    SeedIsSelf,
    encode,
)
from gossamer.gossip.envelope.keyed_seal import KeyedSeal
from gossamer.gossip.messages import Ack, Busy, Hello, Ping
from gossamer.peers.system.log import describe_event

SEEDS: list[Address] = [(f"10.1.1.{number}", 1) for number in range(1, 6)]


def _greet(call: Exchange, bench: Bench, name: str = "s") -> None:
    call.outbox.clear()
    hello = encode([Hello.KIND, about(name).encode()])
    call.receive(SEAL.seal(hello, EPOCH), bench.now)


def _calls_over(bench: Bench, seconds: float) -> list[tuple[float, Exchange]]:
    """Advance time in small steps, fail each stream immediately, and return streams with times."""
    until, calls = bench.now + seconds, list[tuple[float, Exchange]]()
    while bench.now < until:
        bench.run(0.05)
        for call in bench.calls():
            calls.append((bench.now, call))
            call.fail("refused", bench.now)
        bench.sent()
    return calls


def test_seeds_are_tried_three_at_a_time() -> None:
    """Three joins start together; each failure makes room for the next seed."""
    bench = Bench()
    bench.core.join(SEEDS, bench.now)
    first = bench.calls()
    assert [(call.purpose, call.address) for call in first] == [("join", s) for s in SEEDS[:3]]
    first[0].fail("refused", bench.now)
    assert [call.address for call in bench.calls()] == SEEDS[3:4]
    assert not bench.core.joined


def test_a_seed_that_is_down_costs_nothing() -> None:
    """One answer is enough while other seeds hang: the peer joins once, and tries no further."""
    bench, other = Bench(), gossip("s")
    bench.core.join([SEEDS[0], other.address, SEEDS[1]], bench.now)
    hanging, good, _ = bench.calls()
    converse(good, other.accept(bench.core.address, NOW), bench.now)
    assert bench.core.joined
    assert len(bench.events(Joined)) == 1
    hanging.fail("timeout", bench.now)
    bench.run(30)
    assert not bench.calls("join")


def test_joining_is_retried_for_ever_ever_slower() -> None:
    """While all seeds are down, each is tried again after 0.5 to 10 seconds, without end."""
    bench = Bench()
    bench.core.join(SEEDS[:2], bench.now)
    begun = [(bench.now, call) for call in bench.calls()]
    for _, call in begun:
        call.fail("refused", bench.now)
    begun += _calls_over(bench, 300)
    for seed in SEEDS[:2]:
        times = [when for when, call in begun if call.address == seed]
        waits = [b - a for a, b in pairwise(times)]
        assert 0.2 <= waits[0] <= 0.6
        assert all(4.9 <= wait <= 10.1 for wait in waits[6:])
        assert times[-1] > bench.now - 10.1
        assert len(times) < 70


def test_a_busy_seed_says_when_to_come_back() -> None:
    """A peer waits as long as a busy seed asks, and no longer."""
    bench = Bench()
    bench.core.join(SEEDS[:1], bench.now)
    [call] = bench.calls()
    _greet(call, bench)
    call.receive(SEAL.seal(encode([Busy.KIND, 2000]), 0), bench.now)
    assert call.finished
    bench.run(1.99)
    assert not bench.calls("join")
    bench.run(0.02)
    assert len(bench.calls("join")) == 1


def test_new_seeds_take_the_place_of_the_old() -> None:
    """A second `join` drops the seeds that it does not repeat; the others keep their backoff."""
    bench = Bench()
    bench.core.join(SEEDS[:2], bench.now)
    for call in bench.calls():
        call.fail("refused", bench.now)
    bench.core.join(SEEDS[1:3], bench.now)
    assert [call.address for call in bench.calls()] == [SEEDS[2]]
    assert SEEDS[0] not in {call.address for _, call in _calls_over(bench, 20)}


def test_the_only_seed_is_this_peer() -> None:
    """A peer whose only seed is itself opens no stream, does not join, and reports this once."""
    bench = Bench()
    for _ in range(3):
        bench.core.join([bench.core.address], bench.now)
    assert [event.address for event in bench.events(SeedIsSelf)] == [bench.core.address]
    assert (bench.core.seed_is_self, bench.core.joined) == (True, False)
    assert not bench.calls()
    bench.core.join([bench.core.address, SEEDS[0]], bench.now)
    assert (bench.core.seed_is_self, bench.core.joined) == (False, False)
    assert [call.address for call in bench.calls()] == [SEEDS[0]]


def _has_joined(bench: Bench) -> bool:
    return bench.core.joined


def test_a_peer_is_the_first_once_no_seed_has_led_anywhere_for_a_while() -> None:
    """A peer begins a mesh once its seeds have led to no other peer for ten seconds.

    A seed that does not resolve, or resolves to the peer itself, counts as absent; another address
    restarts the wait.
    """
    bench = Bench()
    nothing, itself = Resolved((), "does not resolve"), Resolved([bench.core.address])
    bench.core.join({"a": nothing, "b": nothing}, bench.now)
    bench.run(6)
    bench.core.join({"a": itself, "b": nothing}, bench.now)
    bench.run(3.9)
    assert not _has_joined(bench)
    bench.core.join({"a": itself, "b": Resolved(SEEDS[:1])}, bench.now)
    bench.run(30)
    assert not _has_joined(bench)
    bench.core.join({"a": itself, "b": nothing}, bench.now)
    bench.run(9.9)
    assert not _has_joined(bench)
    bench.run(0.1)
    assert _has_joined(bench)
    assert bench.events(MeshBegun) == [MeshBegun()]
    # A new address of the same seed does not make the peer leave its mesh; another seed does.
    bench.core.join({"a": itself, "b": Resolved(SEEDS[:1])}, bench.now)
    assert _has_joined(bench)
    assert [call.address for call in bench.calls("join")] == SEEDS[:1]
    bench.core.join({"a": itself, "c": Resolved(SEEDS[1:2])}, bench.now)
    assert not _has_joined(bench)


def test_a_peer_that_cannot_reach_its_seed_is_not_the_first() -> None:
    """A seed with only the other IP family is a peer too, so this one does not begin a mesh."""
    bench = Bench(bootstrap_wait=1.0)
    elsewhere = Resolved((), "has IPv6 addresses alone", Absence.ELSEWHERE)
    bench.core.join({"a": elsewhere}, bench.now)
    bench.run(60)
    assert not _has_joined(bench)


@pytest.mark.parametrize("restarted", [False, True])
def test_a_failed_lookup_founds_no_mesh(restarted: bool) -> None:
    """A name without addresses does, and the peer is `alone` until the name leads to itself."""
    bench = Bench(earlier_mesh=[7] if restarted else None)
    bench.core.join({"a": Resolved((), "has no server", Absence.UNKNOWN)}, bench.now)
    bench.run(60)
    assert [reason.code for reason in bench.core.reasons] == ["not-joined"]
    bench.core.join({"a": Resolved((), "does not resolve")}, bench.now)
    bench.run(10)
    assert _has_joined(bench)
    assert [reason.code for reason in bench.core.reasons] == ["alone"]
    bench.core.join({"a": Resolved([bench.core.address])}, bench.now)
    assert bench.core.reasons == ()


@pytest.mark.parametrize("ids", [(), (7, 9)])
def test_a_restarted_peer_without_seeds_waits_for_those_that_knew_it(ids: tuple[int, ...]) -> None:
    """After the wait it continues alone, with the id of its earlier mesh."""
    bench = Bench(earlier_mesh=ids)
    bench.core.join([], bench.now)
    bench.run(9.9)
    assert not _has_joined(bench)
    [reason] = bench.core.reasons
    assert "has no seeds" in reason.text
    bench.run(0.1)
    assert _has_joined(bench)
    assert bench.core.mesh_id == (ids[0] if ids else bench.context.me.nonce)


def test_a_seed_that_was_a_member_is_not_tried_again_at_once() -> None:
    """A restarted peer knows that address twice; one backoff must hold for both."""
    bench = Bench(earlier_mesh=EarlierMesh([7], {"s": SEEDS[0]}))
    bench.core.join(SEEDS[:1], bench.now)
    [call] = bench.calls()
    call.fail("refused", bench.now)
    assert not bench.calls()


def test_a_restarted_peer_has_joined_once_a_member_has_spoken_to_it() -> None:
    """The first exchange gives a restarted peer the missed updates and the id of the mesh."""
    bench, other = Bench(earlier_mesh=()), gossip("s")
    other.join([], NOW)
    bench.core.join([], bench.now)
    exchange(other, bench.core, bench.now)
    assert bench.core.joined
    assert bench.core.mesh_id == other.mesh_id is not None


def test_the_operator_is_told_ever_more_rarely_why_nobody_was_met() -> None:
    """The first line comes after 2 s, each later one after twice the time, until the peer joins."""
    bench = Bench()
    bench.core.join({"seed:1": Resolved(SEEDS[:1]), "b": Resolved((), "is nobody")}, bench.now)
    lines = list[tuple[float, NobodyMet]]()
    for _ in range(1300):
        bench.run(0.1)
        for call in bench.calls():
            call.fail("refused", bench.now)
        lines += [(round(bench.now - NOW), line) for line in bench.events(NobodyMet)]
    assert [when for when, _ in lines] == [2, 6, 14, 30, 62, 126]
    assert {line.failures for _, line in lines} == {
        ("seed 10.1.1.1:1 (seed:1) refused the connection", "seed b is nobody")
    }
    [reason] = bench.core.reasons
    assert "refused the connection" in reason.text
    exchange(bench.core, gossip("s"), bench.now)
    bench.run(2000)
    assert not bench.events(NobodyMet)
    assert not bench.core.reasons


def _report_after(bench: Bench, reason: str) -> NobodyMet:
    bench.core.join(SEEDS[:1], bench.now)
    for _ in range(70):
        bench.run(0.1)
        for call in bench.calls():
            if reason:
                call.fail(reason, bench.now)
    *_, line = bench.events(NobodyMet)
    return line


def _after(bench: Bench, reason: str) -> str:
    """Return the operator's text about the only seed if each exchange ends with `reason`."""
    [failure] = _report_after(bench, reason).failures
    return str(failure).removeprefix("seed 10.1.1.1:1 ")


@pytest.mark.parametrize(
    ("reason", "said"),
    [
        ("refused", "refused the connection"),
        ("unreachable", "cannot be reached from this host"),
        ("timeout", "does not respond over TCP or UDP"),
        ("", "does not respond over TCP or UDP"),
        ("cluster", "belongs to another cluster"),
        ("key", "uses another key"),
        ("key refused", "does not accept the key that this peer encrypts with"),
        ("garbage", "is not a Gossamer peer"),
        ("whatever else", "closed the connection without a reason"),
    ],
)
def test_each_failure_has_its_words(reason: str, said: str) -> None:
    """The operator gets a text for each failure, and for an exchange that hangs."""
    assert _after(Bench(), reason) == said


def test_a_seed_that_speaks_another_protocol_may_be_an_http_port() -> None:
    line = _report_after(Bench(), "garbage")
    assert line.remedies == ("give a peer's gossip port, not its HTTP port",)


def test_a_seed_is_blamed_only_when_it_has_had_time_to_respond() -> None:
    bench = Bench()
    bench.core.join(SEEDS[:1], bench.now)
    for seconds, said in (0.5, "has not responded yet"), (2, "does not respond over TCP or UDP"):
        bench.run(seconds)
        [reason] = bench.core.reasons
        assert f"seed 10.1.1.1:1 {said}" in reason.text
        assert ("open port" in reason.text) == said.startswith("does not")


def test_a_slow_start_of_this_peer_is_not_logged_as_the_silence_of_its_seed() -> None:
    bench = Bench()
    bench.core.join(SEEDS[:1], bench.now)
    bench.now += 5  # it imports its fronts before the first tick
    bench.run(0.5)
    assert not bench.events(NobodyMet)
    bench.run(1)
    assert bench.events(NobodyMet)


def test_a_seed_that_answers_datagrams_alone_is_told_apart() -> None:
    """Otherwise a firewall that drops TCP would look like a host that is down."""
    bench = Bench()
    bench.core.join(SEEDS[:1], bench.now)
    bench.run(1.5)
    [ping] = bench.sent(Ping)
    bench.hear("s", Ack(ping.told(Ping).sequence, ROOT), sender=SEEDS[0])
    bench.run(0.5)
    [line] = bench.events(NobodyMet)
    assert line.failures == ("seed 10.1.1.1:1 does not respond over TCP, but responds over UDP",)


def test_a_peer_of_another_cluster_is_told_so() -> None:
    """The reason for not joining names the other cluster, so that the operator looks there."""
    bench, other = Bench(cluster="one"), gossip("s", cluster="other")
    bench.core.join([other.address], bench.now)
    [call] = bench.calls()
    converse(call, other.accept(bench.core.address, NOW), bench.now)
    [reason] = bench.core.reasons
    assert "belongs to another cluster" in reason.text


@pytest.mark.parametrize(
    ("own", "of_seed", "said"),
    [
        (sealer(ring(key(3))), None, "sends plain text"),
        (None, sealer(ring(key(3))), "encrypts with key 3, which this peer does not accept"),
        (
            sealer(ring(key(3))),
            sealer(ring(key(3, "other"))),
            "encrypts with a different key 3 than this peer",
        ),
    ],
)
def test_a_seed_with_another_key_has_one_reason(
    own: KeyedSeal | None, of_seed: KeyedSeal | None, said: str
) -> None:
    """The reason for not joining has the same text as the log line about the refused frame."""
    newcomer, seed = gossip("me", seal=own), gossip("s", seal=of_seed)
    newcomer.join([seed.address], NOW)
    converse(last_call(newcomer), seed.accept(newcomer.address, NOW), NOW)
    [reason] = newcomer.reasons
    assert f" {said}; " in reason.text
    assert reason.text.endswith("the mesh's key")
    [refused] = [
        event for event in newcomer.take_output(NOW).events if isinstance(event, KeyRefused)
    ]
    told = describe_event("me", refused)
    assert told is not None
    assert said in told.text


def test_to_be_pinged_is_not_to_have_joined() -> None:
    """A peer has joined only after it exchanged state, even if other members ping it."""
    bench = Bench()
    bench.core.join(SEEDS[:1], bench.now)
    bench.meet("a", "b")
    before = bench.core.joined
    bench.core.join([], bench.now)
    assert (before, bench.core.joined) == (False, True)


def test_that_a_seed_is_this_peer_is_looked_into_again() -> None:
    """A host that reflects datagrams counts as this peer for a minute; the event is sent once."""
    bench = Bench()
    bench.core.join(SEEDS[:1], bench.now)
    for _ in range(2):
        [call] = bench.calls()
        converse(call, bench.core.accept(("10.200.0.9", 2), bench.now), bench.now)
        assert bench.core.seed_is_self
        bench.run(59)
        assert not bench.calls()
        bench.run(2)
    [call] = bench.calls()
    converse(call, gossip("s").accept(bench.core.address, bench.now), bench.now)
    assert (bench.core.joined, bench.core.seed_is_self) == (True, False)
    assert len(bench.events(SeedIsSelf)) == 1


def test_a_greeting_alone_is_no_join() -> None:
    """A seed that greets and then breaks off has not sent its state."""
    bench = Bench()
    bench.core.join(SEEDS[:1], bench.now)
    [call] = bench.calls()
    _greet(call, bench)
    call.fail("broken", bench.now)
    assert not bench.core.members
    assert not bench.core.joined
    assert not bench.events(Joined)
