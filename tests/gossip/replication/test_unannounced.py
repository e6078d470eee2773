"""Records that arrive before their life is announced, or whose life is never announced."""

import pytest
from virtual.cores import EPOCH, Bench, about, delta

from gossamer.gossip import Status
from gossamer.gossip.messages import Delta, encode_head

LATER = EPOCH + 7000


def _bench() -> Bench:
    """Return a core that lists `o`, with one record."""
    bench = Bench()
    bench.meet("t", "o")
    bench.hear("o", updates=[delta("o", 0, ("first", b"1"))])
    bench.run(1)
    bench.sent()
    return bench


def _records(bench: Bench) -> dict[str, bytes]:
    return dict(bench.core.parts["o"].records)


def test_records_of_a_restart_wait_for_its_announcement() -> None:
    """Records of a restarted peer are applied and forwarded only after its announcement."""
    bench = _bench()
    early = [delta("o", since, (f"k{since}", b"v"), epoch=LATER) for since in (1, 0)]
    bench.hear("t", updates=early)
    assert _records(bench) == {"first": b"1"}
    assert not set(early) & set(bench.updates())
    bench.hear("t", updates=[about("o", epoch=LATER).encode()])
    assert _records(bench) == {"k0": b"v", "k1": b"v"}
    assert bench.counts("waiting_deltas") == (0,)
    bench.run(1)
    assert set(early) <= set(bench.updates())


@pytest.mark.parametrize("how", ["head", "delta", "snapshot"])
def test_what_came_otherwise_is_fetched_after_the_announcement(how: str) -> None:
    """A head or a part from an exchange causes no fetch before the announcement."""
    bench = _bench()
    replicas = bench.inside.replicas
    match how:
        case "head":
            bench.hear("t", updates=[encode_head("o", LATER, 3)])
        case "delta":
            assert not replicas.merge_delta(Delta("o", LATER, 0, [("k", b"v")]), bench.now)
        case _:
            assert not replicas.merge_snapshot("o", LATER, 3, {"k": b"v"}, bench.now)
    assert not replicas.lacks("o", LATER, 3)
    assert not bench.calls("fetch")
    assert _records(bench) == {"first": b"1"}
    bench.hear("t", updates=[about("o", epoch=LATER).encode()])
    [call] = bench.calls("fetch")
    assert call.address == bench.core.members["t" if how == "head" else "o"].address


def test_records_of_a_life_that_is_never_announced_are_dropped() -> None:
    """Without an announcement such records are dropped after half a minute.

    The member continues in its present life.
    """
    bench = _bench()
    bench.hear("t", updates=[delta("o", 0, ("clone", b"2"), epoch=LATER)])
    assert bench.counts("waiting_deltas") == (1,)
    bench.run(31)
    assert bench.counts("waiting_deltas") == (0,)
    bench.hear("t", updates=[about("o", incarnation=1).encode()])
    bench.hear("o", updates=[delta("o", 1, ("second", b"3"))])
    assert _records(bench) == {"first": b"1", "second": b"3"}


def test_no_more_wait_than_there_is_room_for() -> None:
    """At most 256 lives have pending deltas, the oldest making room; each has at most 16."""
    bench = _bench()
    for number in range(1, 301):
        bench.hear("t", updates=[delta("o", 0, ("k", b"v"), epoch=EPOCH + number)])
    assert bench.counts("waiting_deltas") == (256,)
    for since in range(1, 20):
        bench.hear("t", updates=[delta("o", since, ("k", b"v"), epoch=EPOCH + 300)])
    assert bench.counts("waiting_deltas", "refused_waiting") == (255 + 16, 4)


@pytest.mark.parametrize("status", [Status.DEAD, Status.LEFT])
def test_a_name_without_a_living_member_has_the_latest_records(status: Status) -> None:
    """For a dead or departed member the latest records are stored, as newcomers need them."""
    bench = _bench()
    bench.hear("t", updates=[about("o", status, incarnation=1).encode()])
    bench.hear("t", updates=[delta("o", 0, ("k", b"v"), epoch=LATER)])
    assert _records(bench) == {"k": b"v"}


def test_the_member_is_told_of_records_that_wait_for_long() -> None:
    """If such records stay pending, the member is notified, so that it takes a higher epoch.

    Peers of earlier versions have already merged them.
    """
    bench = _bench()
    bench.hear("t", updates=[delta("o", 0, ("clone", b"2"), epoch=LATER)])
    bench.run(1.5)
    head = encode_head("o", LATER, 1)
    assert head not in bench.updates()
    bench.run(1)
    told = [sent.address for sent in bench.sent() if head in sent.packet.updates]
    assert told == [bench.core.members["o"].address]


def test_a_member_that_returns_is_told_of_records_that_came_meanwhile() -> None:
    """A member that returns is notified of another process's records that replaced its own here."""
    bench = _bench()
    bench.hear("t", updates=[about("o", Status.DEAD).encode()])
    bench.hear("t", updates=[delta("o", 0, ("clone", b"2"), epoch=LATER)])
    bench.run(1)
    bench.sent()
    bench.hear("o", updates=[about("o", incarnation=1).encode()])
    told = [
        sent.address for sent in bench.sent() if encode_head("o", LATER, 1) in sent.packet.updates
    ]
    assert told == [bench.core.members["o"].address]
