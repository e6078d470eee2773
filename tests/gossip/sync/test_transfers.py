"""Large transfers: they go on at any speed, resume, and bring a newcomer one copy."""

import random
import zlib

import pytest
import trio
from trio.testing import MockClock, memory_stream_pair
from virtual.cores import (
    EPOCH,
    NOW,
    SEAL,
    Link,
    about,
    address_of,
    converse,
    exchange,
    gossip,
    held,
    last_call,
    open_exchange,
)

from gossamer.gossip import FRAME_LIMIT, Exchange, Gossip, Malformed, PreviousLife, encode
from gossamer.gossip.messages import Ask, Delta, Open, Packed, Progress
from gossamer.gossip.state import OwnerStates
from gossamer.gossip.sync import SyncExchange, explain
from gossamer.gossip.sync._long_deltas import DeltaAssembler
from gossamer.peers.runtime.network import _frames

COPY = 400_000


def filled(name: str = "owner", zone: str = "", size: int = COPY) -> Gossip:
    """Return a core with records that cannot be compressed, not in the order of their keys."""
    core, rng = gossip(name, zone=zone), random.Random(name)
    for number in rng.sample(range(100), 100):
        core.publish(f"k{number:02}", rng.randbytes(size // 100), NOW)
    return core


def broken(caller: Gossip, callee: Gossip, frames: int) -> SyncExchange:
    """Run an exchange whose stream breaks after some large frames."""
    large = iter(range(frames, -1, -1))
    assert caller.inside.exchanges.start_sync("heal", callee.address, NOW)
    call = last_call(caller)
    converse(
        call,
        callee.accept(caller.address, NOW),
        NOW,
        spoil=lambda _, frame: frame if len(frame) < 10_000 or next(large) else None,
    )
    assert isinstance(call, SyncExchange)
    return call


def received(core: Gossip) -> int:
    return core.statistics()["stream_bytes_received"]


async def over_slow_link(call: Exchange, answer: Exchange, rate: int) -> None:
    """Carry an exchange; a buffer takes all that the responder writes, and passes it on slowly."""
    near, left = memory_stream_pair()
    right, far = memory_stream_pair()

    async def run(side: Exchange, stream: trio.abc.Stream) -> None:
        async with stream:
            await _frames.converse(side, stream, lambda: None)

    async def carry(source: trio.abc.Stream, target: trio.StapledStream, size: int) -> None:  # type: ignore[type-arg]
        while data := await source.receive_some(size):
            await trio.sleep(len(data) / rate)
            await target.send_all(data)
        await target.send_eof()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run, call, near)
        nursery.start_soon(run, answer, far)
        nursery.start_soon(carry, left, right, rate)
        nursery.start_soon(carry, right, left, rate)


@pytest.mark.parametrize("owners", [0, 300], ids=["heads", "buckets"])
async def test_a_slow_transfer_goes_on_at_both_sides(
    autojump_clock: MockClock, owners: int
) -> None:
    owner, other = filled(size=100_000), gossip("other")
    for number in range(owners):
        other.inside.context.store.open(f"o{number}", EPOCH)
    autojump_clock.jump(NOW)
    assert other.inside.exchanges.start_sync("heal", owner.address, NOW)
    call, answer = last_call(other), owner.accept(other.address, NOW)
    await over_slow_link(call, answer, rate=2000)  # one frame takes 24 s
    assert (call.failed, answer.failed) == (False, False)
    assert held(other) == held(owner)


async def test_a_transfer_that_stalls_ends_after_the_timeout(autojump_clock: MockClock) -> None:
    autojump_clock.jump(NOW)
    called = open_exchange(filled(), "other", address_of("other"))
    await _frames.converse(called, memory_stream_pair()[0], lambda: None)
    assert (called.failed, trio.current_time()) == (True, NOW + 10)


def test_progress_is_not_answered_with_progress() -> None:
    called = open_exchange(gossip("me"), "other", address_of("other"))
    called.outbox.clear()
    called.receive(SEAL.seal(encode([Progress.KIND]), EPOCH), NOW + 9)
    assert (called.deadline, called.outbox) == (NOW + 19, [])


def test_bytes_of_a_peer_that_is_not_admitted_gain_no_time() -> None:
    called = gossip("me").accept(address_of("other"), NOW)
    called.arriving(NOW + 1)
    assert called.deadline == NOW + 2


def ask(core: Gossip, number: int, now: float) -> Exchange:
    called = core.accept((f"10.9.9.{number}", 1), now)
    me = about(f"n{number}")
    for message in ([Open.KIND, me.encode()], [Ask.KIND, 2, bytes(16), None, [], None]):
        called.receive(SEAL.seal(encode(message), EPOCH), now)
    return called


def test_slow_transfers_give_up_their_slots_and_only_the_oldest_of_many_ends() -> None:
    core = gossip("me")
    served = [ask(core, number, NOW + 11 * number) for number in range(9)]
    assert not any(each.finished for each in served)
    served.append(ask(core, 9, NOW + 99))
    assert [each.finished for each in served] == [True] + [False] * 9


def test_slow_transfers_leave_room_for_outbound_exchanges() -> None:
    core, other = gossip("me"), gossip("other")
    calls = []
    for number in range(10):
        now = NOW + 11 * number
        assert core.inside.exchanges.start_sync("heal", (f"10.9.9.{number}", 1), now)
        calls.append(call := last_call(core))
        answer = other.accept(core.address, now)
        answer.receive(call.outbox[0], now)
        call.receive(answer.outbox[0], now)
    assert [each.finished for each in calls] == [True] + [False] * 9


def test_large_frames_are_compressed() -> None:
    core = gossip("me")
    core.publish("k", bytes(50_000), NOW)
    assert ask(core, 1, NOW).sent < 2000


@pytest.mark.parametrize(
    "data",
    [
        zlib.compress(encode([9, [bytes(FRAME_LIMIT)]])),
        zlib.compress(encode([20]))[:-1],
        zlib.compress(encode([20])) + b"x",
        zlib.compress(encode(Packed.of(encode([20])).items())),
        b"no zlib",
    ],
    ids=["too large", "cut", "longer", "nested", "garbage"],
)
def test_a_bad_packed_frame_ends_the_exchange(data: bytes) -> None:
    core = gossip("me")
    called = ask(core, 1, NOW)
    called.receive(SEAL.seal(encode([Packed.KIND, data]), EPOCH), NOW)
    assert (called.failed, core.statistics()["refused_malformed"]) == (True, 1)


@pytest.mark.parametrize("pulls", [True, False])
def test_a_part_is_resumed_at_another_member_and_after_changes(pulls: bool) -> None:
    owner, replica, other = filled(), gossip("replica"), gossip("other")
    exchange(replica, owner, NOW)
    broken(other, replica, 2)
    owner.publish("k01", b"changed", NOW)
    owner.publish("a", b"new", NOW)
    owner.withdraw("k02", NOW)
    broken(other, owner, 3)
    assert "owner" not in held(other)
    owner.withdraw("k99", NOW)
    exchange(*((other, owner) if pulls else (owner, other)), NOW)
    assert held(other) == held(owner)
    assert received(other) < 1.05 * COPY
    assert not other.inside.exchanges._sync_context.unfinished.kept


def test_a_part_begins_again_if_the_log_does_not_reach_back() -> None:
    owner, other = filled(), gossip("other")
    broken(other, owner, 4)
    owner.withdraw("k00", NOW)
    for number in range(4000):
        owner.publish("busy", b"%d" % number, NOW)
    exchange(other, owner, NOW)
    assert held(other) == held(owner)


def rewrite(owner: Gossip, rng: random.Random, count: int) -> None:
    for number in rng.sample(range(100), count):
        owner.publish(f"k{number:02}", rng.randbytes(20_000), NOW)


def test_a_long_backlog_travels_once_and_takes_effect_as_a_whole() -> None:
    owner, other, rng = filled(size=2_000_000), gossip("other"), random.Random(1)
    exchange(other, owner, NOW)
    before, bytes_before = held(other), received(other)
    owner.publish("brief", b"1", NOW)
    for _ in range(3):
        for number in range(60):
            owner.publish(f"k{number:02}", rng.randbytes(20_000), NOW)
    owner.withdraw("brief", NOW)
    for _ in range(3):
        broken(other, owner, 5)
        assert held(other) == before
    exchange(other, owner, NOW)
    assert held(other) == held(owner)
    assert received(other) - bytes_before < 1.05 * 60 * 20_000


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_equal_versions_have_equal_records_however_streams_break(seed: int) -> None:
    rng = random.Random(seed)
    owner, replicas = filled(size=2_000_000), [gossip(f"r{number}") for number in range(3)]
    for replica in replicas:
        exchange(replica, owner, NOW)
    own = owner.parts["owner"]
    versions = {own.version: dict(own.records)}
    for _ in range(60):
        rewrite(owner, rng, rng.randrange(12))
        owner.withdraw(f"k{rng.randrange(100):02}", NOW)
        versions[own.version] = dict(own.records)
        broken(*rng.sample([owner, *replicas], 2), rng.choice([1, 2, 4, 100]))
        for part in (replica.parts["owner"] for replica in replicas):
            assert part.records == versions[part.version]
    for replica in replicas:
        exchange(replica, owner, NOW)
        assert held(replica) == held(owner)


def test_a_delta_is_not_completed_by_a_member_that_is_behind_its_first_sender() -> None:
    owner, behind, other = filled(size=2_000_000), gossip("behind"), gossip("other")
    exchange(other, owner, NOW)
    exchange(behind, owner, NOW)
    owner.publish("twice", b"first", NOW)
    rewrite(owner, random.Random(1), 30)
    exchange(behind, owner, NOW)
    owner.publish("twice", b"second", NOW)
    broken(other, owner, 2)
    for _ in range(2):
        exchange(other, behind, NOW)
    assert held(other) == held(behind)


@pytest.mark.parametrize("is_in_backlog", [False, True])
def test_the_empty_key_survives_a_broken_delta_and_a_snapshot(is_in_backlog: bool) -> None:
    owner, other = filled(size=2_000_000), gossip("other")
    exchange(other, owner, NOW)
    owner.publish("", b"kept", NOW)
    if not is_in_backlog:
        exchange(other, owner, NOW)
    rewrite(owner, random.Random(1), 30)
    broken(other, owner, 2)
    for seed in range(2):  # now the snapshot is smaller than the delta
        rewrite(owner, random.Random(seed), 100)
    exchange(other, owner, NOW)
    assert held(other) == held(owner)


@pytest.mark.parametrize(
    ("count", "value"), [(10, bytes(60_000)), (100_000, None)], ids=["bytes", "operations"]
)
def test_an_endless_delta_is_refused(count: int, value: bytes | None) -> None:
    operations, assembler = [("k", value)] * count, DeltaAssembler(OwnerStates())
    pieces = (Delta("o", EPOCH, n * count, operations, until=1 << 40) for n in range(60))
    with pytest.raises(Malformed, match="too large"):
        list(map(assembler.add, pieces))


def test_a_broken_stream_is_named_as_the_cause() -> None:
    call = broken(gossip("other"), filled(), 2)
    assert explain(call, "timeout") == "responds, but the stream stalled after 96 kB"


def mesh(*zones: str) -> tuple[Link, list[Gossip]]:
    cores = [filled("m0", zones[0])]
    cores += [gossip(f"m{number}", zone=zone) for number, zone in enumerate(zones) if number]
    link = Link(*cores)
    link.join()
    return link, cores


def test_a_newcomer_asks_one_of_its_seeds_and_nobody_else_meanwhile() -> None:
    link, seeds = mesh("", "", "")
    newcomer, now = gossip("newcomer"), link.now
    newcomer.join([each.address for each in seeds], now)
    calls = newcomer.take_output(now).calls
    answers = [seed.accept(newcomer.address, now) for seed in seeds]
    for call, answer in zip(calls, answers, strict=True):
        answer.receive(call.outbox.pop(), now)
        call.receive(answer.outbox.pop(), now)
    assert [call.finished for call in calls] == [False, True, True]
    answers[0].receive(calls[0].outbox.pop(), now)
    calls[0].receive(answers[0].outbox.pop(0), now)

    assert not newcomer.inside.exchanges.start_sync("repair", seeds[1].address, now)
    exchange(seeds[1], newcomer, now, "repair")
    seeds[2].inside.exchanges.start_sync("fetch", newcomer.address, now, owners=["m0"])
    converse(last_call(seeds[2]), newcomer.accept(seeds[2].address, now), now)
    assert [each.text for each in newcomer.reasons] == [
        "this peer has not joined the mesh yet: the registry is still arriving from m0"
    ]

    converse(calls[0], answers[0], now)
    assert newcomer.joined
    assert held(newcomer) == held(seeds[0])
    assert received(newcomer) < 1.05 * COPY


@pytest.mark.parametrize("is_reachable", [True, False])
def test_a_newcomer_fetches_from_its_own_zone_if_it_can(is_reachable: bool) -> None:
    link, cores = mesh("far", "far", "near")
    newcomer = gossip("newcomer", zone="near")
    link.cores[newcomer.address], link.events["newcomer"] = newcomer, []
    link.passes = lambda *ends: is_reachable or {*ends} != {newcomer.address, cores[2].address}
    before = [each.statistics()["stream_bytes_sent"] for each in cores]
    newcomer.join([cores[0].address], link.now)
    link.run(3)
    sent = [
        core.statistics()["stream_bytes_sent"] - old
        for core, old in zip(cores, before, strict=True)
    ]
    assert newcomer.joined
    assert held(newcomer) == held(cores[0])
    assert (sent[2] > COPY, sum(sent) < 1.05 * COPY) == (is_reachable, True)


def test_a_restarted_peer_gets_its_earlier_records_with_the_members() -> None:
    link, cores = mesh("far", "near")
    cores[1].publish("mine", b"earlier", link.now)
    link.run(1)
    again = gossip("m1", zone="near", epoch=EPOCH + 5000, nonce=7)
    again.publish("new", b"later", link.now)
    link.cores[again.address] = again
    again.join([cores[0].address], link.now)
    link.run(3)
    [life] = [each for each in link.events["m1"] if isinstance(each, PreviousLife)]
    assert (again.joined, dict(life.records)) == (True, {"mine": b"earlier"})
