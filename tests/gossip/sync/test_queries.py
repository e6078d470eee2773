"""Queries in one core; the test plays all other members."""

from virtual.cores import EPOCH, Bench, about, gossip

from gossamer.gossip.messages import QueryReply, QueryRequest, ReplyKind
from gossamer.gossip.sync.queries import REMEMBERED


def _answering() -> tuple[Bench, list]:
    bench, started = Bench(), []
    bench.meet("a", "b")

    def start(request, sender, finish):
        started.append((sender, request.sequence, finish))
        return ReplyKind.WORKING

    bench.core.queries.starter = start
    return bench, started


def _request(number: int) -> QueryRequest:
    return QueryRequest(number, "load", b"", 1000)


def _replies(bench: Bench) -> list[QueryReply]:
    return [each.told(QueryReply) for each in bench.sent(QueryReply)]


def test_a_peer_without_handlers_replies_and_loads_nothing() -> None:
    bench = Bench()
    bench.meet("a")
    bench.hear("a", _request(1))
    assert _replies(bench) == [QueryReply(1, ReplyKind.NO_HANDLER)]
    assert bench.inside.inbound.queries is None


def test_a_repeated_query_gets_the_reply_again_and_starts_nothing() -> None:
    bench, started = _answering()
    bench.hear("a", _request(1))
    bench.hear("a", _request(1))
    started[0][2](ReplyKind.ANSWER, b"7")
    bench.hear("a", _request(1))
    answer = QueryReply(1, ReplyKind.ANSWER, b"7")
    assert _replies(bench) == [QueryReply(1, ReplyKind.WORKING), answer, answer]
    assert len(started) == 1


def test_a_copy_of_a_forgotten_query_starts_nothing() -> None:
    bench, started = _answering()
    bench.hear("a", _request(5))
    row = bench.core.members["b"]
    for number in range(1, REMEMBERED + 1):
        bench.core.queries.receive(_request(number), row, bench.now)
    bench.hear("a", _request(5))
    bench.hear("a", _request(6))
    assert [number for sender, number, _ in started if sender == "a"] == [5, 6]
    assert [each.kind for each in _replies(bench)] == [ReplyKind.FAILED]


def test_strangers_and_recordings_of_other_lives_start_nothing() -> None:
    bench, started = _answering()
    bench.hear("stranger", _request(1))
    bench.hear("a", _request(1), epoch=EPOCH - 1)
    bench.hear("a", _request(1), to_epoch=EPOCH - 1)
    bench.hear("a", _request(1), to_epoch=0)
    assert (started, _replies(bench)) == ([], [])


def test_a_member_that_has_restarted_is_not_asked_again() -> None:
    bench, _ = _answering()
    call = bench.core.queries.ask("load", b"", ["a"], 2, bench.now)
    again = bench.core.queries.advance(call, bench.now)
    assert len(bench.sent(QueryRequest)) == 1
    bench.hear("a", updates=[about("a", epoch=EPOCH + 1, nonce=9).encode()], epoch=EPOCH + 1)
    assert bench.core.queries.advance(call, again) is None
    assert not bench.sent(QueryRequest)


def test_a_thousand_members_are_asked_in_small_slices() -> None:
    core, names = gossip("me"), [f"m{number}" for number in range(1000)]
    core.acquaint([about(name).encode() for name in names], 0.0)
    call, now, slices = core.queries.ask("load", b"", names, 2, 0.0), 0.0, []
    while sum(slices) < 1000:
        at, now = now, core.queries.advance(call, now)
        slices.append(len(core.take_output(at).datagrams))
    assert (max(slices), sum(slices)) == (64, 1000)
    assert at < 0.15


def test_many_queries_leave_most_of_a_members_account_to_probes() -> None:
    bench, _ = _answering()
    queries = bench.core.queries
    for step in range(1000):
        call = queries.ask("load", b"", ["a"], 2, bench.now + step / 1000)
        queries.advance(call, bench.now + step / 1000)
        queries.close(call, bench.now)
    assert 100 < len(bench.sent(QueryRequest)) < bench.core.config.sender_datagrams / 3
