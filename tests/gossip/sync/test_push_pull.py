"""The exchange of state: afterwards both peers are equal, or neither is harmed."""

import random
from typing import Any

import pytest
from hypothesis import given, settings, strategies as st
from samples.keys import key, ring, sealer
from virtual.cores import (
    EPOCH,
    NOW,
    SEAL,
    Bench,
    Link,
    about,
    converse,
    exchange,
    gossip,
    held,
    last_call,
    open_exchange,
)

from gossamer.gossip import FRAME_LIMIT, Address, Gossip, Joined, PartChanged, encode
from gossamer.gossip.messages import (
    Another,
    Ask,
    Busy,
    Done,
    Heads,
    Hello,
    Members,
    Open,
    Packed,
    PartEntries,
    StreamAck,
    StreamProbe,
    Want,
)
from gossamer.gossip.state import Operation, OwnerState
from gossamer.gossip.sync import SyncExchange
from gossamer.gossip.util import array, decode

# An owner's updates in one life: its epoch, and operations on a few keys.
histories = st.tuples(
    st.integers(EPOCH, EPOCH + 2),
    st.lists(
        st.tuples(st.sampled_from("klm"), st.one_of(st.none(), st.binary(max_size=4))),
        min_size=1,
        max_size=100,
    ),
)
# For each owner, the percentage of its updates that each side has.
knowledge = st.dictionaries(
    st.sampled_from([f"owner-{number}" for number in range(8)]),
    st.tuples(histories, st.integers(0, 100), st.integers(0, 100)),
    max_size=8,
)


def _know(core: Gossip, owner: str, epoch: int, operations: list[Operation], share: int) -> None:
    """Merge the first `share` percent of an owner's operations into a core."""
    for since in range(len(operations) * share // 100):
        part = core.inside.context.store.open(owner, epoch)
        core.inside.context.store.merge(part, since, operations[since : since + 1])


def _crowd(core: Gossip, count: int, prefix: str = "crowd") -> None:
    for number in range(count):
        _know(core, f"{prefix}-{number}", EPOCH, [("k", b"v")], 100)


def _frames(exchange: SyncExchange) -> list[list[object]]:
    frames = []
    for frame in exchange.outbox:
        message = decode(SEAL.open(frame)[1])
        assert isinstance(message, list)
        if message[0] == Packed.KIND:
            message = array(decode(Packed(message[1]).unpack()))
        frames.append(message)
    return frames


@pytest.mark.long
@settings(max_examples=60)
@given(knowledge, st.booleans(), st.sampled_from(["heal", "repair", "join"]))
def test_after_one_exchange_both_hold_the_same(
    parts: dict[str, tuple[tuple[int, list[Operation]], int, int]], large: bool, purpose: str
) -> None:
    """One exchange is enough for any purpose and any missed updates, by heads or by buckets."""
    a, b = gossip("a"), gossip("b")
    if large:
        _crowd(a, 300)
        _crowd(b, 300)
    for owner, ((epoch, operations), ours, theirs) in parts.items():
        _know(a, owner, epoch, operations, ours)
        _know(b, owner, epoch, operations, theirs)
    a.publish("mine", b"a", NOW)
    b.publish("mine", b"b", NOW)
    expected = {
        owner: {key for key, value in operations[: len(operations) * max(ours, theirs) // 100]}
        for owner, ((_, operations), ours, theirs) in parts.items()
    }
    exchange(a, b, NOW, purpose)

    assert held(a) == held(b)
    assert a.inside.context.store.digest == b.inside.context.store.digest
    for owner, keys in expected.items():
        part = a.parts.get(owner)
        assert set(part.records if part else ()) <= keys
    assert held(a)["a"][2] == {"mine": b"a"}
    assert held(b)["b"][2] == {"mine": b"b"}


@pytest.mark.long
@given(st.integers(0, 5), st.integers(0, 5), st.integers(1, 90), st.integers(1, 90))
def test_a_newer_life_wins_in_either_direction(older: int, newer: int, n: int, m: int) -> None:
    """If the two sides have different epochs, both end with the higher one at any version."""
    a, b = gossip("a"), gossip("b")
    for core, epoch, count, value in ((a, older, n, b"a"), (b, 10 + newer, m, b"b")):
        _know(core, "o", EPOCH + epoch, [(f"k{i}", value) for i in range(count)], 100)
    exchange(a, b, NOW)
    assert held(a)["o"] == held(b)["o"]
    assert held(a)["o"][:2] == (EPOCH + 10 + newer, m)
    assert set(held(a)["o"][2].values()) == {b"b"}


def _asked(bench: Bench, address: Address) -> tuple[Any, Any]:
    """Return the heads and buckets that a core sends in its question after a greeting."""
    bench.inside.exchanges.start_sync("heal", address, NOW)
    [call] = bench.calls()
    assert isinstance(call, SyncExchange)
    call.receive(SEAL.seal(encode([Hello.KIND, about("a").encode()]), EPOCH), NOW)
    opening, question = _frames(call)
    assert (opening[0], question[0]) == (Open.KIND, Ask.KIND)
    return question[4], question[5]


def test_a_small_mesh_sends_its_heads_at_once() -> None:
    """With up to 256 owners a peer sends all heads; with one more, 8 kB of fingerprints."""
    bench = Bench()
    bench.meet("a", "b")  # a peer without other members would leave out its own head
    bench.core.publish("k", b"v", NOW)
    _crowd(bench.core, 255)
    heads, buckets = _asked(bench, ("10.1.1.1", 1))
    assert (len(heads), buckets) == (3 * 256, None)
    _crowd(bench.core, 256)
    heads, buckets = _asked(bench, ("10.1.1.2", 1))
    assert (heads, len(buckets)) == (None, 8192)


@pytest.mark.long
def test_one_difference_among_many_costs_little() -> None:
    """Among 5,000 owners a single difference takes less than 11 kB."""
    a, b = gossip("a"), gossip("b")
    for core in (a, b):
        _crowd(core, 5000)
    _know(b, "crowd-7", EPOCH, [("k", b"v"), ("k", b"w")], 100)
    exchange(a, b, NOW)
    _know(a, "crowd-8", EPOCH, [("k", b"v"), ("k", b"w")], 100)
    size = exchange(a, b, NOW, "repair")
    assert a.root[8:] == b.root[8:]
    assert size < 11_000


def test_equal_peers_exchange_no_parts() -> None:
    """Peers with equal state neither request nor send parts."""
    a, b = gossip("a"), gossip("b")
    a.publish("k", b"v", NOW)
    exchange(a, b, NOW)
    kinds: list[object] = []

    def note(_number: int, frame: bytes) -> bytes:
        message = decode(SEAL.open(frame)[1])
        assert isinstance(message, list)
        kinds.append(message[0])
        return frame

    a.inside.exchanges.start_sync("repair", b.address, NOW)
    converse(last_call(a), b.accept(a.address, NOW), NOW, spoil=note)
    assert kinds == [Open.KIND, Hello.KIND, Ask.KIND, Done.KIND, Done.KIND]


@pytest.mark.long
def test_no_frame_exceeds_the_limit() -> None:
    """12,000 owners with long names take several exchanges, and no frame exceeds the limit."""
    a, b = gossip("a"), gossip("b")
    _crowd(a, 300, "left")
    _crowd(b, 12_000, "n" * 110)
    sizes = []

    def measure(_number: int, frame: bytes) -> bytes:
        sizes.append(len(frame))
        return frame

    for _ in range(6):
        a.inside.exchanges.start_sync("repair", b.address, NOW)
        converse(last_call(a), b.accept(a.address, NOW), NOW, spoil=measure)
    assert max(sizes) <= FRAME_LIMIT
    assert a.statistics()["refused_oversize"] == b.statistics()["refused_oversize"] == 0
    assert held(a) == held(b)
    assert len(a.parts) == 12_301


def test_a_frame_beyond_the_limit_is_not_read() -> None:
    """A frame of exactly 1 MiB is read; one byte more ends the exchange unread."""
    bench = Bench()
    for extra, reason in ((0, "refused_malformed"), (1, "refused_oversize")):
        conversation = bench.core.accept(("10.1.1.1", 1), NOW)
        conversation.receive(SEAL.seal(bytes(FRAME_LIMIT - 29 + extra), 0), NOW)
        assert conversation.finished
        assert bench.counts(reason) == (1,)


def test_what_one_exchange_gives_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """An exchange sends parts up to its budget, smallest first, even if a peer asks repeatedly."""
    monkeypatch.setattr("gossamer.gossip.sync._state_diff._GIVEN_BYTES", 10_000)
    b = gossip("b")
    for number, size in enumerate((5000, 30, 4000, 3000)):
        _know(b, f"o{number}", EPOCH, [("k", bytes(size))], 100)
    bench = Bench()
    exchange(bench.core, b, NOW)
    assert set(bench.core.parts) - {"me"} == {"o1", "o2", "o3"}
    assert b.statistics()["exchanges_cut"] == 1

    greedy = open_exchange(b, "c", ("10.1.1.1", 1), owners=["nobody"])
    greedy.outbox.clear()
    want = SEAL.seal(encode([Want.KIND, ["o0", 0, 0]]), 0)
    for _ in range(50):
        greedy.receive(want, NOW)
    assert sum(map(len, greedy.outbox)) < 11_000


def test_what_an_exchange_brings_is_passed_on_at_once() -> None:
    """Updates received by a stream are forwarded immediately, without waiting for a tick."""
    bench, other = Bench(), gossip("other")
    bench.meet("c", "d")
    bench.run(1)
    bench.sent()
    other.publish("k", b"v", NOW)
    call = bench.core.accept(other.address, bench.now)
    other.join([bench.core.address], NOW)
    converse(last_call(other), call, bench.now)
    told = {item.address for item in bench.sent() if item.packet.updates}
    assert told >= {bench.core.members[name].address for name in "cd"}


@pytest.mark.parametrize(
    "message",
    [
        *([Members.KIND, [], []], [PartEntries.KIND, []], [Want.KIND, []], [Heads.KIND, None, []]),
        *([Done.KIND], [StreamAck.KIND, 1], [Open.KIND], []),
    ],
    ids=repr,
)
def test_an_answer_begins_with_a_greeting(message: list[object]) -> None:
    """A seed that sends anything before its greeting has failed, and is tried again later."""
    bench = Bench()
    bench.core.join([("10.9.9.9", 1)], bench.now)
    [call] = bench.calls()
    call.outbox.clear()
    call.receive(SEAL.seal(encode(message), 0), bench.now)
    assert call.finished
    assert not bench.calls()
    assert bench.counts("refused_malformed", "exchanges_failed") == (1, 1)
    assert not bench.core.joined
    bench.run(1)
    assert [again.purpose for again in bench.calls()] == ["join"]


@pytest.mark.parametrize(
    "kind",
    [
        Hello.KIND,
        Ask.KIND,
        Busy.KIND,
        Members.KIND,
        Heads.KIND,
        Want.KIND,
        PartEntries.KIND,
        Done.KIND,
        Another.KIND,
    ],
)
def test_a_conversation_begins_with_its_opening(kind: int) -> None:
    """A stream that begins with another frame is refused and takes no place."""
    bench = Bench()
    exchange = bench.core.accept(("10.1.1.1", 1), NOW)
    messages: list[list[object]] = [[kind], [kind, []], [kind, None, []]]
    for message in messages:
        exchange.receive(SEAL.seal(encode(message), 0), NOW)
    assert exchange.finished
    assert bench.inside.exchanges.served == 0


def test_a_probe_is_answered_by_whom_it_means() -> None:
    """Only the intended peer in its present life acknowledges a probe; others answer ANOTHER."""
    bench = Bench()
    for name, answer in (("me", [StreamAck.KIND, 7]), ("you", [Another.KIND])):
        exchange = bench.core.accept(("10.1.1.1", 1), NOW)
        exchange.receive(SEAL.seal(encode([StreamProbe.KIND, 7, name]), EPOCH), NOW)
        assert decode(SEAL.open(exchange.outbox[0])[1]) == answer
        assert exchange.finished
    exchange = bench.core.accept(("10.1.1.1", 1), NOW)
    exchange.receive(SEAL.seal(encode([StreamProbe.KIND, 7, "me"]), EPOCH - 1), NOW)
    assert decode(SEAL.open(exchange.outbox[0])[1]) == [Another.KIND]


def _large_pair() -> tuple[Gossip, Gossip]:
    """Return two peers; the second one's part needs several pieces."""
    a, b = gossip("a"), gossip("b")
    for number in range(40):
        b.publish(f"k{number}", bytes(8000), NOW)
    b.publish("small", b"s", NOW)
    return a, b


@pytest.mark.long
@settings(max_examples=40)
@given(st.data())
def test_a_broken_stream_leaves_no_half_snapshot(data: st.DataObject) -> None:
    """Wherever the stream breaks or a frame is damaged, a part is stored whole or not at all."""
    a, b = _large_pair()
    if data.draw(st.booleans()):
        a, b = b, a
    owner = max(a, b, key=lambda core: len(held(core))).name
    at = data.draw(st.integers(0, 14))
    how = data.draw(st.sampled_from(["break", "cut", "flip", "garbage"]))
    rng = random.Random(data.draw(st.integers(0, 1 << 16)))

    def spoil(number: int, frame: bytes) -> bytes | None:
        if number != at:
            return frame
        match how:
            case "break":
                return None
            case "cut":
                return frame[: rng.randrange(len(frame))]
            case "flip":
                place = rng.randrange(len(frame))
                return (
                    frame[:place]
                    + bytes([frame[place] ^ 1 << rng.randrange(8)])
                    + frame[place + 1 :]
                )
            case _:
                return rng.randbytes(rng.randrange(200))

    a.inside.exchanges.start_sync("heal", b.address, NOW)
    call, answer = last_call(a), b.accept(a.address, NOW)
    converse(call, answer, NOW, spoil=spoil)
    for core in (a, b):
        part = core.parts.get(owner)
        assert part is None or len(part.records) in (0, 41)
        assert core.inside.exchanges.served == 0
        assert not core.inside.exchanges
    assert call.finished
    assert answer.finished


def test_each_entry_is_judged_by_itself() -> None:
    """Bad members and entries are counted; valid ones in the same frame are accepted."""
    bench = Bench()
    exchange = open_exchange(bench.core, "c", ("10.1.1.1", 1))

    def say(message: list[object]) -> None:
        exchange.receive(SEAL.seal(encode(message), 0), NOW)

    say(
        [
            Members.KIND,
            [b"", b"\xff", 7, about("e").encode(), about("d").encode()],
            [0, 0, 0, -1, 0],
        ]
    )
    part = OwnerState("o", EPOCH)
    part.append([("k", b"v")])
    good = encode([1, "o", EPOCH, 0, ["k", b"v"]])
    say([PartEntries.KIND, [b"", b"\xff" * 9, encode([3, "o", EPOCH, 1, 0, ["k"]]), good]])
    assert set(bench.core.members) == {"c", "d"}
    assert bench.core.parts["o"].records == {"k": b"v"}
    assert bench.counts("refused_member", "refused_entry") == (4, 3)
    assert not exchange.finished


def test_a_newcomer_repeats_nothing_of_what_it_learns() -> None:
    """A newcomer does not forward the state that it receives, as other members already have it."""
    a, b = gossip("a"), gossip("b")
    link = Link(a, b)
    link.join()
    a.publish("k", b"v", link.now)
    link.run(2)
    late = Bench("late")
    late.core.join([a.address], NOW)
    converse(last_call(late.core), a.accept(late.core.address, link.now), NOW)
    assert [type(e) for e in late.events() if isinstance(e, Joined | PartChanged)] == [
        PartChanged, Joined,
    ]  # fmt: skip
    assert late.counts("rumors_membership", "rumors_registry") == (0, 0)
    assert b.address not in {item.address for item in late.sent()}


def test_an_initiator_that_reaches_itself_learns_it() -> None:
    """A peer that reaches itself through an unknown address has not joined, and reports why."""
    bench = Bench()
    odd = ("10.200.0.1", 1)
    bench.core.join([odd], NOW)
    call = bench.calls()[0]
    converse(call, bench.core.accept(("10.200.0.9", 2), NOW), NOW)
    assert bench.core.seed_is_self
    assert not bench.core.joined
    assert call.finished


def _keyed(name: str, seed: int) -> Gossip:
    return gossip(name, seal=sealer(ring(key(1)), seed=seed))


def test_a_recorded_conversation_fits_into_no_other() -> None:
    """A recorded exchange changes nothing when it is replayed, to the same peer or to another."""
    one, two = _keyed("one", 1), _keyed("two", 2)
    two.publish("k", b"v", NOW)
    said: dict[str, list[bytes]] = {"one": [], "two": []}
    one.join([two.address], NOW)
    call, answer = last_call(one), two.accept(one.address, NOW)
    while call.outbox or answer.outbox:
        for name, sender, receiver in (("one", call, answer), ("two", answer, call)):
            for frame in sender.outbox:
                receiver.receive(frame, NOW)
                said[name].append(frame)
            sender.outbox.clear()
    assert one.joined
    assert "one" in two.members

    for core in (two, _keyed("two", 3), _keyed("three", 4)):
        known, root = set(core.members), core.root
        played = core.accept(one.address, NOW)
        for frame in said["one"]:
            played.receive(frame, NOW)
        assert played.finished
        assert (set(core.members), core.root) == (known, root)
        assert core.statistics()["refused_checksum"] == 1

    for core in (one, _keyed("one", 5), _keyed("three", 6)):
        known, root = set(core.members), core.root
        core.inside.exchanges.start_sync("heal", ("10.5.5.5", 1), NOW)
        called = last_call(core)
        for frame in said["two"]:
            called.receive(frame, NOW)
        assert called.finished
        assert (set(core.members), core.root) == (known, root)
        assert core.statistics()["refused_checksum"] == 1


def test_an_opening_alone_is_not_believed() -> None:
    """A peer that opens a stream becomes a member, and takes a place, only when it sends ASK."""
    bench = Bench()
    called = bench.core.accept(("10.1.1.1", 1), NOW)
    called.receive(SEAL.seal(encode([Open.KIND, about("c").encode()]), EPOCH), NOW)
    assert not called.finished
    assert not bench.core.members
    assert bench.inside.exchanges.served == 0
    called.receive(SEAL.seal(encode([Ask.KIND, 1, bytes(16), None, [], None]), EPOCH), NOW)
    assert set(bench.core.members) == {"c"}
    assert bench.inside.exchanges.served == 1


@pytest.mark.parametrize("twice", [Open.KIND, Ask.KIND])
def test_nothing_is_said_twice_at_the_beginning(twice: int) -> None:
    """A second OPEN or ASK ends the exchange and frees its place."""
    bench = Bench()
    called = bench.core.accept(("10.1.1.1", 1), NOW)
    opening = encode([Open.KIND, about("c").encode()])
    question = encode([Ask.KIND, 1, bytes(16), None, [], None])
    for body in (opening, opening) if twice == Open.KIND else (opening, question, question):
        called.receive(SEAL.seal(body, EPOCH), NOW)
    assert called.finished
    assert bench.counts("refused_malformed") == (1,)
    assert bench.inside.exchanges.served == 0
