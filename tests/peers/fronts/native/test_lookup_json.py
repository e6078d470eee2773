"""Encoded answers, which all clients with the same query share."""

import json
from collections.abc import Callable, Iterable
from itertools import pairwise

import pytest
import trio
from trio.testing import Sequencer, wait_all_tasks_blocked

from gossamer.peers import Instance, Lookup
from gossamer.peers.fronts.native._lookup_json import SLICE, AnswerCache, EncodedLookup, LookupQuery
from gossamer.peers.model import Filter, InstanceJson, Reason
from gossamer.peers.system.http import encode_json
from gossamer.peers.system.http._response_cache import ENTRY_BYTES


class Counted(Instance):
    """An instance that counts how often it is encoded."""

    encoded = 0

    def to_json(self) -> InstanceJson:
        Counted.encoded += 1
        return Instance.to_json(self)


@pytest.fixture(autouse=True)
def count() -> None:
    Counted.encoded = 0


def instance(number: int, port: int = 80) -> Instance:
    return Counted(
        service="orders", id=f"i{number:05}", address="10.0.0.1", port=port, status="UP",
        own_status="UP", tags=(), metadata={}, weight=1, zone=None, ttl=None, owner="p1",
        verified=True, registered_at=0.0, updated_at=0.0, override=None,
    )  # fmt: skip


def lookup(
    index: int, instances: Iterable[Instance] = (), *, reasons: tuple[Reason, ...] = ()
) -> Lookup:
    return Lookup("orders", tuple(instances), reasons=reasons, index=index)


def question(number: int) -> LookupQuery:
    return ("orders", Filter.read(tag=f"tag-{number}"), False, False)


def take(answers: AnswerCache, number: int, found: Lookup) -> EncodedLookup:
    answer = answers.at_once(question(number), found)
    assert answer is not None
    return answer


@pytest.mark.parametrize("count", [0, 1, 2, SLICE])
def test_an_answer_is_the_json_of_its_lookup(count: int) -> None:
    """The assembled body equals the encoded lookup byte by byte; the event has the same data."""
    reasons = (Reason("isolated", 'cut off, with a [] and a "'),)
    found = lookup(7, map(instance, range(count)), reasons=reasons)
    answer = take(AnswerCache(), 1, found)
    assert answer.body == encode_json(found.to_json())
    kind, index, data = answer.event.decode().removesuffix("\n\n").split("\n")
    assert (kind, index) == ("event: lookup", "id: 7")
    assert json.loads(data.removeprefix("data: ")) == found.to_json()


def test_an_answer_is_good_for_its_state_and_earlier_ones() -> None:
    """A later index, or new reasons at the same index, need a new answer."""
    answers = AnswerCache()
    first = take(answers, 1, lookup(7))
    assert take(answers, 1, lookup(7)) is first
    assert take(answers, 1, lookup(6)) is first
    assert take(answers, 2, lookup(7)) is not first
    doubted = take(answers, 1, lookup(7, reasons=(Reason("isolated", "cut off"),)))
    assert doubted is not first
    assert take(answers, 1, lookup(8)).index == 8


def test_only_what_changed_is_encoded_anew() -> None:
    """After a change in a large service, only the changed instance is encoded."""
    answers, instances = AnswerCache(), [instance(number) for number in range(100)]
    take(answers, 1, lookup(1, instances))
    assert Counted.encoded == 100
    instances[40] = instance(40, port=81)
    del instances[7]
    found = lookup(2, instances)
    assert take(answers, 1, found).body == encode_json(found.to_json())
    assert Counted.encoded == 100 + 1 + 99  # the last 99 by the line above


def asking(found: Lookup) -> Callable[[], Lookup]:
    return lambda: found


async def test_a_large_answer_is_encoded_in_slices_once_for_all() -> None:
    """Other tasks run between the slices, and clients that ask meanwhile get the same answer."""
    answers, found = AnswerCache(), lookup(1, map(instance, range(3 * SLICE + 1)))
    assert answers.at_once(question(1), found) is None
    got: list[EncodedLookup] = []
    steps: list[int] = []

    async def ask() -> None:
        got.append(await answers.wait(question(1), asking(found)))

    async with trio.open_nursery() as nursery:
        for _ in range(20):
            nursery.start_soon(ask)
        while not got:
            steps.append(Counted.encoded)
            await trio.lowlevel.checkpoint()
    # Tasks run in any order within one pass of the loop: two slices may follow each other.
    assert max(after - before for before, after in pairwise(steps)) < 3 * SLICE
    assert len(got) == 20
    assert len(set(map(id, got))) == 1
    assert Counted.encoded == 3 * SLICE + 1
    assert answers.at_once(question(1), found) is got[0]


async def test_who_waits_goes_on_when_the_one_that_encoded_has_gone() -> None:
    """If the client whose task encodes an answer disconnects, another client's task continues."""
    answers, found = AnswerCache(), lookup(1, map(instance, range(3 * SLICE)))
    order = Sequencer()
    scope = trio.CancelScope()

    async def leave() -> None:
        async with order(0):
            pass
        with scope:
            await answers.wait(question(1), asking(found))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(leave)
        async with order(1):
            await trio.lowlevel.checkpoint()
        scope.cancel()
        with trio.fail_after(5):
            assert (await answers.wait(question(1), asking(found))).index == 1
    await wait_all_tasks_blocked()


def room_for(answers: int) -> int:
    """Return the bytes of so many empty answers, with their questions."""
    return answers * (take(AnswerCache(), 1, lookup(7)).size + ENTRY_BYTES + len(repr(question(1))))


def test_kept_answers_are_dropped_in_the_order_of_their_use() -> None:
    """The answer that was not used for the longest time is dropped."""
    answers = AnswerCache(size=room_for(3))
    first = [take(answers, number, lookup(7)) for number in (1, 2, 3)]
    assert take(answers, 1, lookup(7)) is first[0]
    take(answers, 4, lookup(7))
    assert take(answers, 1, lookup(7)) is first[0]
    assert take(answers, 3, lookup(7)) is first[2]
    assert take(answers, 2, lookup(7)) is not first[1]


def test_kept_answers_are_bounded_in_bytes() -> None:
    """The newest answer stays, however large, because it is being sent."""
    size = take(AnswerCache(), 1, lookup(7)).size
    answers = AnswerCache(size=room_for(2))
    first, second = (take(answers, number, lookup(7)) for number in (1, 2))
    assert [take(answers, number, lookup(7)) for number in (1, 2)] == [first, second]
    large = take(answers, 3, lookup(7, [instance(1)]))
    assert large.size > 2 * size
    assert take(answers, 3, lookup(7)) is large
    assert take(answers, 1, lookup(7)) is not first
