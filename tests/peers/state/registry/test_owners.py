"""One instance under many owners: a limited number compete, whatever order they come in."""

from collections.abc import Sequence
from dataclasses import replace

import pytest
from hypothesis import example, given, strategies as st
from virtual.cores import EPOCH, Bench, about

from gossamer.gossip import Status
from gossamer.gossip.messages import decode_entry
from gossamer.gossip.messages._updates import SNAPSHOT
from gossamer.gossip.util import encode
from gossamer.peers import RegistryConfig
from gossamer.peers.model import ConfigError, Override, Registration
from gossamer.peers.state.records import held_from
from gossamer.peers.state.records._record_format import Record, encode_record
from gossamer.peers.state.registry import Registry
from gossamer.peers.state.registry.entries._remote_op_format import (
    RemoteOp,
    RemoteOpKind,
    encode_remote_op,
)

MOMENT = 1_700_000_000_000
KEY = "i\norders\none"


def _record(stamp: int, port: int = 80) -> Record:
    return Record(
        stamp, "UP", "10.0.0.1", port, (), (), 1, None, None, MOMENT, MOMENT, None, 0
    )  # fmt: skip


def _registry(limit: int) -> tuple[Bench, Registry]:
    bench = Bench()
    registry = Registry(
        bench.core, wall=lambda: MOMENT / 1000, config=RegistryConfig(owners_per_instance=limit)
    )
    return bench, registry


def _claim(bench: Bench, registry: Registry, owner: str, stamp: int, version: int = 1) -> None:
    """Publish the instance by a running owner with a stamp, or withdraw it with stamp 0."""
    bench.hear(owner, updates=[about(owner).encode()])
    records = [KEY, encode_record(_record(stamp, 1000 + stamp))] if stamp else []
    _publish(bench, registry, owner, records, version)


def _override(bench: Bench, registry: Registry, writer: str, stamp: int, reason: str) -> None:
    """Let a running peer set a status for the instance."""
    bench.hear(writer, updates=[about(writer).encode()])
    override = Override("DOWN", reason, "x", None)
    value = RemoteOp(stamp, RemoteOpKind.STATUS, "owner", EPOCH, override, MOMENT)
    _publish(bench, registry, writer, ["o\norders\none", encode_remote_op(value)])


def _publish(
    bench: Bench, registry: Registry, owner: str, records: Sequence[object], version: int = 1
) -> None:
    entry = decode_entry(encode([SNAPSHOT, owner, EPOCH, version, 0, records]))
    bench.inside.replicas.merge_snapshot(owner, EPOCH, version, entry.records, bench.now)  # type: ignore[union-attr]
    registry.handle_all(bench.events(), bench.now)


def _shown(registry: Registry) -> list[tuple[str, int]]:
    return [(each.owner, each.port) for each in registry.lookup("orders")]


@pytest.mark.parametrize(("count", "waiting"), [(2, 0), (3, 0), (4, 1)])
def test_as_many_owners_compete_as_the_limit_says(count: int, waiting: int) -> None:
    """The peer's own record is not counted."""
    bench, registry = _registry(3)
    wanted = Registration(service="orders", port=80, address="10.0.0.1", id="one")
    registry.register(wanted, bench.now)
    for number in range(1, 1 + count):
        _claim(bench, registry, f"o{number}", number)
    kept = registry.kept()
    assert (kept["competing"], kept["waiting"]) == (1 + count - waiting, waiting)


def _play(steps, limit):
    """Yield the owner that lookups show after each step, unless it is absent and may expire."""
    bench, registry = _registry(limit)
    for number, (owner, event, stamp) in enumerate(steps, 1):
        record = _record(stamp)
        if isinstance(event, Status):
            bench.hear("judge", updates=[about(owner, event, incarnation=number).encode()])
            registry.handle_all(bench.events(), bench.now)
        else:
            bench.hear(owner, updates=[about(owner, incarnation=number).encode()])
            kinds = {
                "plain": record,
                "leased": replace(record, ttl_ms=30_000),
                "permanent": held_from(record, 100 - number),
            }
            records = [KEY, encode_record(kinds[event])] if event else []
            _publish(bench, registry, owner, records, number)
        found = registry.lookup("orders")
        yield [shown.owner for shown in found if shown.verified or shown.permanent]


_EVENTS = ["plain", "leased", "permanent", None, Status.LEFT, Status.ALIVE]


@given(
    st.lists(
        st.tuples(st.sampled_from("abcde"), st.sampled_from(_EVENTS), st.integers(1, 3)),
        max_size=20,
    ),
    st.integers(1, 3),
)
@example([("a", "plain", 1), ("b", "plain", 2), ("b", Status.LEFT, 1)], 1)
@example([("a", "permanent", 1), ("b", "permanent", 1), ("b", Status.LEFT, 1)], 1)
def test_the_limit_does_not_change_which_live_or_permanent_record_wins(steps, limit):
    assert [*_play(steps, limit)] == [*_play(steps, 32)]


def test_the_next_owner_moves_up_when_one_goes() -> None:
    """When the competing records are withdrawn, the waiting ones replace them one by one."""
    bench, registry = _registry(2)
    for number in (3, 1, 5, 2, 4):
        _claim(bench, registry, f"o{number}", number)
    assert registry.statistics()["refused_owners"] == 3
    for number in (5, 4, 3, 2, 1):
        assert _shown(registry) == [(f"o{number}", 1000 + number)]
        _claim(bench, registry, f"o{number}", 0, version=2)
    assert _shown(registry) == []
    assert not any(count for table, count in registry.kept().items() if table != "emptied")


def test_a_waiting_owner_that_withdraws_leaves_nothing() -> None:
    """A waiting owner can withdraw its record, and return later with a higher stamp."""
    bench, registry = _registry(1)
    _claim(bench, registry, "high", 9)
    _claim(bench, registry, "low", 1)
    _claim(bench, registry, "low", 0, version=2)
    assert _shown(registry) == [("high", 1009)]
    _claim(bench, registry, "low", 10, version=3)
    assert _shown(registry) == [("low", 1010)]
    _claim(bench, registry, "low", 0, version=4)
    assert _shown(registry) == [("high", 1009)]


@pytest.mark.long
def test_thousands_of_owners_cost_a_bounded_number_of_steps_each() -> None:
    """The cost of one change does not grow with the number of owners."""
    bench, registry = _registry(32)
    for number in range(2000):
        bench.now += 0.01
        _claim(bench, registry, f"o{number}", 1 + number % 1000)
    kept = registry.kept()
    assert (kept["entries"], kept["competing"], kept["waiting"]) == (1, 32, 2000 - 32)
    assert _shown(registry) == [("o999", 2000)] or _shown(registry) == [("o1999", 2000)]


def test_of_many_peers_that_override_one_instance_the_latest_decides() -> None:
    """When the latest override is withdrawn, the next one applies."""
    bench, registry = _registry(32)
    _claim(bench, registry, "owner", 1)
    for number in range(100):
        _override(bench, registry, f"w{number}", 1000 + number, str(number))
    assert registry.statistics()["refused_writers"] == 100 - 32
    for number in (99, 98, 97):
        (shown,) = registry.lookup("orders", all=True)
        assert shown.override is not None
        assert shown.override.reason == str(number)
        _publish(bench, registry, f"w{number}", [], version=2)


def test_the_limit_is_at_least_one() -> None:
    """With a limit of 0, no instance would ever be listed."""
    with pytest.raises(ConfigError, match="owners_per_instance must be at least 1"):
        RegistryConfig(owners_per_instance=0)
