"""A member whose digest differed is asked again soon, at a bounded rate."""

from virtual.cores import Bench, about

from gossamer.gossip.messages import Ack, Ping

OTHER_ROOT = b"\xff" * 16


def _differing(*names: str, zone: str = "far") -> Bench:
    """Return a core that does not probe, and has just seen another digest at these members."""
    bench = Bench()
    bench.inside.prober.stop()
    for name in names:
        bench.hear(name, updates=[about(name, zone=zone).encode()])
    bench.run(3)
    for name in names:
        bench.hear(name, Ack(0, OTHER_ROOT))
    bench.sent()
    return bench


def _answer(bench: Bench, seconds: int, digest: bytes) -> int:
    """Answer all pings for a time; return their number."""
    count = 0
    for _ in range(seconds):
        bench.run(1)
        for each in bench.sent(Ping):
            count += 1
            bench.hear(each.told(Ping).target, Ack(each.told(Ping).sequence, digest))
    return count


def test_a_member_is_out_of_sync_within_seconds_and_in_sync_again() -> None:
    """Neither needs a probe of the member."""
    bench = _differing("a")
    row = bench.core.members["a"]
    _answer(bench, 5, OTHER_ROOT)
    assert (row.digest, row.agrees) == (OTHER_ROOT, False)
    assert _answer(bench, 30, bench.core.root) == 1
    assert row.agrees


def test_questions_to_one_member_become_rare() -> None:
    """All peers ask a member that stays out of sync."""
    assert _answer(_differing("a"), 120, OTHER_ROOT) == 6


def test_one_member_is_asked_in_a_period() -> None:
    """If this peer is the one that is out of sync, all members differ."""
    assert _answer(_differing(*"abcdefghij"), 6, OTHER_ROOT) == 5


def test_a_small_mesh_without_zones_waits_for_its_probes() -> None:
    """They come round soon enough."""
    assert _answer(_differing("a", zone=""), 10, OTHER_ROOT) == 0
