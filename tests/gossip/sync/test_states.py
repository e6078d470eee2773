"""Which frames an exchange accepts in each state; all others end it."""

from collections.abc import Callable

import pytest
from virtual.cores import EPOCH, NOW, ROOT, SEAL, Bench, about, address_of

from gossamer.gossip import encode
from gossamer.gossip.messages import (
    LAST_KIND,
    Another,
    Answer,
    Ask,
    Busy,
    Denied,
    Done,
    EpochRefused,
    Heads,
    Hello,
    Members,
    Obeyed,
    Open,
    Order,
    PartEntries,
    PingFlags,
    Progress,
    Question,
    Resume,
    Resumed,
    StreamProbe,
    Want,
)
from gossamer.gossip.state import BUCKETS
from gossamer.gossip.sync import SyncExchange
from gossamer.gossip.sync._push_pull import ExchangeState

FRAMES: dict[int, list[object]] = {
    StreamProbe.KIND: [StreamProbe.KIND, 7, "me"],
    1: [1, 7],  # the answer to a probe
    Another.KIND: [Another.KIND],
    Open.KIND: [Open.KIND, about("other").encode()],
    Busy.KIND: [Busy.KIND, 100],
    Hello.KIND: [Hello.KIND, about("other").encode()],
    Members.KIND: [Members.KIND, [about("m").encode()], [0]],
    Heads.KIND: [Heads.KIND, bytes(BUCKETS // 8), []],
    Want.KIND: [Want.KIND, []],
    PartEntries.KIND: [PartEntries.KIND, []],
    Done.KIND: [Done.KIND],
    EpochRefused.KIND: [EpochRefused.KIND],
    Denied.KIND: [Denied.KIND, 1, None],
    Ask.KIND: [Ask.KIND, 1, ROOT, None, [], None],
    Order.KIND: [Order.KIND, 7, ["m", "10.0.0.9", 7940], 0],
    Obeyed.KIND: [Obeyed.KIND, []],
    Question.KIND: [Question.KIND, b"?"],
    Answer.KIND: [Answer.KIND, b"!"],
    Progress.KIND: [Progress.KIND],
    Resume.KIND: [Resume.KIND, "o", EPOCH, 1, "k"],
    Resumed.KIND: [Resumed.KIND, "o", 1, []],  # nothing was offered, so no state takes it
}
REFUSALS = {EpochRefused.KIND, Denied.KIND}
TRANSFER = {Progress.KIND, Resume.KIND}
WHAT_DIFFERS = {Another.KIND, Members.KIND, Want.KIND, PartEntries.KIND, Done.KIND} | TRANSFER
TAKEN = {
    ExchangeState.OPENED: {Another.KIND, Hello.KIND, Busy.KIND} | REFUSALS,
    ExchangeState.ASKED_BY_HEADS: WHAT_DIFFERS | REFUSALS | {Busy.KIND},
    ExchangeState.ASKED_BY_BUCKETS: REFUSALS
    | TRANSFER
    | {Another.KIND, Busy.KIND, Members.KIND, Heads.KIND, Done.KIND},
    ExchangeState.ANSWERED: WHAT_DIFFERS,
    ExchangeState.ACCEPTED: {Another.KIND, StreamProbe.KIND, Open.KIND},
    ExchangeState.GREETED: {Another.KIND, Ask.KIND, Done.KIND, Order.KIND, Question.KIND}
    | {Resume.KIND}
    | REFUSALS,
    ExchangeState.SERVING: WHAT_DIFFERS,
    ExchangeState.HOLDING: {Another.KIND, StreamProbe.KIND},
}


def _say(exchange: SyncExchange, kind: int) -> None:
    exchange.receive(SEAL.seal(encode(FRAMES[kind]), EPOCH), NOW)


def _called(bench: Bench) -> SyncExchange:
    assert bench.inside.exchanges.start_sync("heal", address_of("other"), NOW)
    [call] = bench.calls()
    assert isinstance(call, SyncExchange)
    return call


def _accepted(bench: Bench) -> SyncExchange:
    exchange = bench.core.accept(address_of("other"), NOW)
    assert isinstance(exchange, SyncExchange)
    return exchange


def _holding(bench: Bench) -> SyncExchange:
    exchange = _accepted(bench)
    probe = StreamProbe(0, "me", "other", PingFlags.HOLD)
    exchange.receive(SEAL.seal(encode(probe.items()), EPOCH), NOW)
    return exchange


def _crowd(bench: Bench) -> None:
    """Give a core so many parts that it sends fingerprints instead of heads."""
    for number in range(300):
        bench.context.store.open(f"owner-{number}", EPOCH)


PATHS: dict[ExchangeState, tuple[Callable[[Bench], SyncExchange], list[int], bool]] = {
    ExchangeState.OPENED: (_called, [], False),
    ExchangeState.ASKED_BY_HEADS: (_called, [Hello.KIND], False),
    ExchangeState.ASKED_BY_BUCKETS: (_called, [Hello.KIND], True),
    ExchangeState.ANSWERED: (_called, [Hello.KIND, Want.KIND], False),
    ExchangeState.ACCEPTED: (_accepted, [], False),
    ExchangeState.GREETED: (_accepted, [Open.KIND], False),
    ExchangeState.SERVING: (_accepted, [Open.KIND, Ask.KIND], False),
    ExchangeState.HOLDING: (_holding, [], False),
}


def _reach(bench: Bench, state: ExchangeState) -> SyncExchange:
    begin, kinds, crowded = PATHS[state]
    if crowded:
        _crowd(bench)
    exchange = begin(bench)
    for kind in kinds:
        _say(exchange, kind)
    assert exchange.state is state
    assert not exchange.finished
    return exchange


@pytest.mark.long
@pytest.mark.parametrize("kind", FRAMES, ids=lambda kind: f"kind {kind}")
@pytest.mark.parametrize("state", ExchangeState, ids=lambda state: state.name.lower())
def test_a_frame_is_taken_where_the_diagram_shows_it(state: ExchangeState, kind: int) -> None:
    """Each state accepts the frames of the diagram; any other ends the exchange as malformed."""
    bench = Bench()
    exchange = _reach(bench, state)
    _say(exchange, kind)

    taken = kind in TAKEN[state]
    assert bench.counts("refused_malformed") == (0 if taken else 1,)
    if not taken:
        assert exchange.finished
        assert "m" not in bench.core.members
        assert bench.inside.exchanges.served == 0


def test_all_kinds_of_frames_are_tried() -> None:
    """Each kind of frame is in this table, except FOREIGN and PACKED, which no state sees."""
    assert set(FRAMES) == set(range(LAST_KIND + 1)) - {12, 19}


def test_heads_are_told_once() -> None:
    """HEADS may come once; a second one ends the exchange."""
    bench = Bench()
    exchange = _reach(bench, ExchangeState.ASKED_BY_BUCKETS)
    _say(exchange, Members.KIND)
    _say(exchange, Heads.KIND)
    assert bench.counts("refused_malformed") == (0,)
    _say(exchange, Heads.KIND)
    assert exchange.finished
    assert bench.counts("refused_malformed") == (1,)


def test_a_peer_that_has_answered_is_not_busy() -> None:
    """BUSY is accepted only as the first answer; later it ends the exchange as malformed."""
    bench = Bench()
    exchange = _reach(bench, ExchangeState.ANSWERED)
    _say(exchange, Busy.KIND)
    assert exchange.finished
    assert exchange.retry_after is None


def test_an_exchange_knows_who_is_there_once_it_believes_it() -> None:
    """An exchange keeps the expected member and the peer that answered apart."""
    bench = Bench()
    bench.meet("a")
    row = bench.core.members["a"]
    assert bench.inside.exchanges.start_sync("repair", row.address, NOW, row=row)
    [call] = bench.calls()
    assert isinstance(call, SyncExchange)
    assert (call.expected, call.peer) == ("a", None)
    _say(call, Hello.KIND)
    assert (call.expected, call.peer) == ("a", "other")
