"""Interventions of many peers on one instance: the latest ones count, in any order."""

import random
from dataclasses import dataclass, field

import pytest
from hypothesis import given, strategies as st

from gossamer.peers.model import ConfigError, Override, RegistryConfig
from gossamer.peers.state.records import (
    InstanceKey,
    RecordRefused,
    remote_op_record_key,
    report_key,
)
from gossamer.peers.state.registry.entries._entry import Entry, Owner
from gossamer.peers.state.registry.entries._remote_op_format import (
    RemoteOp,
    RemoteOpKind,
    encode_remote_op,
    report_tail,
)
from gossamer.peers.state.registry.view._record_reader import RemoteOpRecords

SUBJECT = ("orders", "one")
DOWN = Override("DOWN", None, "x", None)


@dataclass
class Removals:
    """Stores removals."""

    stamps: list[int] = field(default_factory=list)

    def note_removal(self, _subject: InstanceKey, stamp: int, _place: object, _now: float) -> None:
        self.stamps.append(stamp)


class Desk:
    """Reads the remote operations of any peers on one instance."""

    def __init__(self, limit: int, *, reports: bool = False) -> None:
        self.entries: dict[InstanceKey, Entry] = {}
        self.owners: dict[str, Owner] = {}
        self.removals = Removals()
        self.key = (report_key if reports else remote_op_record_key)(SUBJECT)
        self.records = RemoteOpRecords(
            self.owners,
            self.entries,
            me="me",
            limit=limit,
            reports=reports,
            observe=lambda _, __: None,
            touch=lambda _, __: None,
            tombstones=self.removals,  # type: ignore[arg-type]
        )

    def write(self, writer: str, stamp: int, kind: RemoteOpKind = RemoteOpKind.STATUS) -> None:
        """Replace a peer's last intervention, or withdraw it with stamp 0."""
        override = DOWN if kind is RemoteOpKind.STATUS else None
        tail = report_tail("UP", "") if kind is RemoteOpKind.REPORT else b""
        value = encode_remote_op(RemoteOp(stamp, kind, "a", 1, override, 1, tail))
        self.put(writer, value if stamp else None)

    def put(self, writer: str, value: bytes | None) -> None:
        """Change the value in a peer's part, as `RecordReader` does."""
        owner = self.owners.setdefault(writer, Owner(writer, 1))
        if value is None:
            owner.values.pop(self.key, None)
        else:
            owner.values[self.key] = value
        self.records.apply(writer, self.key, value, 0.0)

    @property
    def counting(self) -> dict[str, int]:
        """The stamps that count, by writer."""
        entry = self.entries.get(SUBJECT, Entry())
        return {name: each.stamp for name, each in (entry.remote_ops | entry.reports).items()}


@pytest.mark.parametrize(("writers", "beyond"), [(2, 0), (3, 0), (4, 1), (500, 497)])
@pytest.mark.parametrize(
    "kind",
    [
        RemoteOpKind.STATUS,
        RemoteOpKind.CLEAR,
        RemoteOpKind.REMOVE,
        RemoteOpKind.REPORT,
    ],
)
def test_the_latest_remote_ops_of_a_bounded_number_of_peers_count(
    writers: int, beyond: int, kind: RemoteOpKind
) -> None:
    """The cases are one below the limit, the limit, and above.

    The peer's own intervention is not counted.
    """
    desk = Desk(3, reports=kind is RemoteOpKind.REPORT)
    desk.write("me", 1, kind)
    stamps = {f"w{number}": 10 + number for number in range(writers)}
    for writer in random.Random(1).sample(sorted(stamps), writers):
        desk.write(writer, stamps[writer], kind)
    latest = dict(sorted(stamps.items(), key=lambda item: item[1])[-3:])
    assert desk.counting == {"me": 1, **latest}
    assert desk.records.waiting == desk.records.beyond == beyond


def test_no_number_of_overrides_brings_back_what_was_removed() -> None:
    """Removals have a limit of their own, apart from overrides."""
    desk = Desk(3)
    desk.write("remover", 5, RemoteOpKind.REMOVE)
    for number in range(20):
        desk.write(f"w{number}", 10 + number)
    assert desk.counting == {"remover": 5, "w17": 27, "w18": 28, "w19": 29}


def test_damage_in_place_of_what_counted_lets_the_next_one_count() -> None:
    """A damaged record counts as withdrawn."""
    desk = Desk(1)
    desk.write("high", 9)
    desk.write("low", 1)
    with pytest.raises(RecordRefused):
        desk.put("high", b"\xff")
    assert desk.counting == {"low": 1}


@given(
    st.lists(
        st.tuples(
            st.sampled_from(["me", *"abcdefg"]),
            st.integers(0, 5),
            st.sampled_from([RemoteOpKind.STATUS, RemoteOpKind.CLEAR, RemoteOpKind.REMOVE]),
        )
    ),
    st.integers(1, 4),
)
def test_what_counts_is_a_function_of_what_is_held(
    steps: list[tuple[str, int, RemoteOpKind]], limit: int
) -> None:
    """After any changes, the same remote operations count as if all had come together."""
    desk, held = Desk(limit), dict[str, tuple[int, RemoteOpKind]]()
    for writer, stamp, kind in steps:
        desk.write(writer, stamp, kind)
        held.pop(writer, None)
        if stamp:
            held[writer] = stamp, kind
    fresh = Desk(limit)
    for writer, (stamp, kind) in sorted(held.items()):
        fresh.write(writer, stamp, kind)
    assert desk.counting == fresh.counting
    assert desk.records.waiting == fresh.records.waiting
    for writer in held:
        desk.write(writer, 0)
    assert (desk.counting, desk.records.waiting) == ({}, 0)


def test_the_limit_on_writers_is_at_least_one() -> None:
    """With a limit of 0, no decision would ever count."""
    with pytest.raises(ConfigError, match="writers_per_instance must be at least 1"):
        RegistryConfig(writers_per_instance=0)
