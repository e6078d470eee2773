"""What one request may cost: values of JSON, and the memory that stays after it."""

import json
import sys
from collections.abc import Generator
from typing import NamedTuple

import pytest
from campaigns.capped import time_capped

from gossamer.peers.model import numeric, one_name
from gossamer.peers.system.http import HttpError, ResponseCache
from gossamer.peers.system.http._parsing import JSON_VALUES, parse_json
from gossamer.peers.system.http._response_cache import ONCE_BYTES


@pytest.mark.parametrize("value", [b"{}", b"10", b'"a"', b'"\\\\"'])
def test_a_body_with_too_many_values_is_refused(value: bytes) -> None:
    assert parse_json(b"[%b]" % b", ".join([value] * (JSON_VALUES // 2 - 1)))
    with pytest.raises(HttpError, match=f"more than {JSON_VALUES} values") as refused:
        parse_json(b"[%b]" % b",".join([value] * (JSON_VALUES + 1)))
    assert refused.value.status == 413


def test_json_within_a_text_is_one_value() -> None:
    document = {"values": {"a": json.dumps([{"b": "\\"}] * JSON_VALUES)}}
    assert parse_json(json.dumps(document).encode()) == document


def test_a_long_name_with_accents_costs_nothing() -> None:
    """Its normalization would take a second."""
    with time_capped():
        one_name("a" + "\u0301\u0316" * 16_000)


def test_no_cache_keeps_a_long_text_that_is_no_address() -> None:
    text = "x" * 60_000
    before = sys.getrefcount(text)
    assert numeric(text) is None
    assert sys.getrefcount(text) == before


class Sized(NamedTuple):
    size: int


def making(size: int = ONCE_BYTES // 3) -> Generator[None, None, Sized]:
    yield from ()
    return Sized(size)


def test_answers_to_ever_new_questions_share_a_small_room() -> None:
    shared = ResponseCache[int, Sized]()
    shared.make_at_once(-1, making())
    assert shared.find(-1, lambda _: True)
    for question in range(50):
        shared.make_at_once(question, making())
    assert [each for each in range(-1, 50) if shared.last(each)] == [-1, 48, 49]


@pytest.mark.parametrize(("count", "size"), [(50, ONCE_BYTES // 3), (10_000, 4000)])
def test_questions_that_come_in_turns_are_all_cached_in_the_end(count, size) -> None:
    shared = ResponseCache[int, Sized]()
    for question in [*range(count), *range(count)]:
        shared.find(question, lambda _: True) or shared.make_at_once(question, making(size))
    assert all(shared.last(each) for each in range(count))


def test_long_questions_count_against_the_bytes() -> None:
    shared = ResponseCache[str, Sized](size=100_000)
    questions = [f"{number:016000}" for number in range(50)]
    for question in questions:
        shared.make_at_once(question, making(0))
    assert [each for each in questions if shared.last(each)] == questions[-5:]
