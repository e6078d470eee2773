"""One instance under many owners: a limited number compete, whatever order they come in."""

from collections.abc import Sequence
from itertools import permutations

import pytest
from hypothesis import given, strategies as st
from virtual.cores import EPOCH, Bench, about

from gossamer.gossip.messages import decode_entry
from gossamer.gossip.messages._updates import SNAPSHOT
from gossamer.gossip.util import encode
from gossamer.peers import RegistryConfig
from gossamer.peers.model import ConfigError, Override
from gossamer.peers.state.records._record_format import Record, encode_record
from gossamer.peers.state.registry import Registry
from gossamer.peers.state.registry.entries._entry import Entry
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


def _admit(entry: Entry, owners: dict[str, int], limit: int) -> None:
    for owner, stamp in owners.items():
        entry.admit(owner, _record(stamp), "me", limit)


@pytest.mark.parametrize(("count", "waiting"), [(2, 0), (3, 0), (4, 1)])
def test_as_many_owners_compete_as_the_limit_says(count: int, waiting: int) -> None:
    """The cases are one below the limit, the limit, and one above.

    The peer's own record is not counted.
    """
    entry = Entry()
    _admit(entry, {"me": 0, **{f"o{number}": number for number in range(count)}}, 3)
    assert len(entry.records) == 1 + count - waiting
    assert "me" in entry.records
    assert len(entry.waiting) == waiting


def test_the_order_of_arrival_does_not_matter() -> None:
    """The highest stamps compete; of equal stamps, the last names."""
    stamps = {"a": 5, "b": 7, "c": 7, "d": 1, "me": 0}
    for order in permutations(stamps):
        entry = Entry()
        _admit(entry, {owner: stamps[owner] for owner in order}, 2)
        assert entry.records.keys() == {"b", "c", "me"}
        assert entry.waiting == [(1, "d"), (5, "a")]


@given(
    st.lists(st.tuples(st.sampled_from("abcdefgh"), st.one_of(st.none(), st.integers(0, 5)))),
    st.integers(1, 4),
)
def test_what_competes_is_a_function_of_what_is_held(
    steps: list[tuple[str, int | None]], limit: int
) -> None:
    """After any changes of owners, the same ones compete as if all had come together."""
    entry, held = Entry(), dict[str, int]()
    for owner, stamp in steps:
        if owner in held:
            promoted = entry.discard(owner, held.pop(owner), "me")
            if promoted is not None:
                entry.admit(promoted, _record(held[promoted]), "me", limit)
        if stamp is not None:
            held[owner] = stamp
            entry.admit(owner, _record(stamp), "me", limit)
    fresh = Entry()
    _admit(fresh, held, limit)
    assert entry.records.keys() == fresh.records.keys()
    assert entry.waiting == fresh.waiting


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
