"""The test of the paths to one member, without a network: which questions it asks, and when."""

from collections.abc import Callable

import pytest

from gossamer.gossip import Member, Status
from gossamer.gossip.paths._path_test import ALL, LARGE, Pass, PathTest, Question, Transport

UDP, TCP = Transport.UDP, Transport.TCP
ROW = Member("b", 1, 0, Status.ALIVE, ("10.0.0.2", 7940), "", 1, 0.0)
NOTHING = {UDP: Pass.NOTHING, TCP: Pass.NOTHING}


def _begin(lost: dict[Transport, Pass] | None = None) -> PathTest:
    return PathTest.for_member(ROW, lost or NOTHING, 100.0)


def _run(
    test: PathTest, passes: Callable[[Question], bool], periods: int = 60
) -> list[list[Question]]:
    """Answer the questions that pass until the test ends, and return the questions per period."""
    asked: list[list[Question]] = []
    while len(asked) < periods and not (test.is_well or test.is_over or test.is_in_vain):
        asked.append(test.go_on())
        for question in asked[-1]:
            if passes(question):
                test.on_answer(question[0], Pass.SMALL | question[1])
    return asked


def test_a_healthy_path_costs_one_large_question_by_each_transport() -> None:
    """One large question and answer over each transport show that everything passes."""
    test = _begin()
    assert _run(test, lambda question: True) == [[(UDP, LARGE), (TCP, LARGE)]]
    assert test.is_well


@pytest.mark.parametrize("lost", [Pass.THERE, Pass.BACK, LARGE, ALL])
@pytest.mark.parametrize("transport", Transport)
def test_what_never_passes_is_lost(transport: Transport, lost: Pass) -> None:
    """The test finds the lost size and direction, and that the other transport works."""

    def passes(question: Question) -> bool:
        return question[0] is not transport or not (question[1] | Pass.SMALL) & lost

    test = _begin()
    asked = _run(test, passes)
    assert test.is_over
    assert not test.is_well
    assert test.lost(last_heard=0.0) == {**NOTHING, transport: lost}
    # A single answer to any of these questions would have shown that the path works.
    tries = sum(question[0] is transport for questions in asked for question in questions)
    assert tries >= (20 if transport is UDP else 6)


def test_one_late_answer_is_enough() -> None:
    """A question that is answered once is not lost, however often it failed before."""
    test = _begin()
    for _ in range(19):
        test.go_on()
    test.on_answer(TCP, ALL)
    test.on_answer(UDP, ALL)
    assert test.is_well


def test_silence_without_a_sign_of_life_tells_nothing() -> None:
    """Without a sign of life nothing is concluded, as the member may have died during the test.

    A sign of life can also come through a relay.
    """
    test = _begin()
    _run(test, lambda question: False)
    assert (test.is_in_vain, test.is_over) == (True, False)
    test.on_sign_of_life()
    assert test.is_over
    assert test.lost(last_heard=0.0) == {UDP: ALL, TCP: ALL}


@pytest.mark.parametrize(
    ("comes", "goes", "lost"),
    [
        (True, False, Pass.SMALL | Pass.THERE),
        (False, True, Pass.SMALL | Pass.BACK),
        (False, False, ALL),
        (True, True, ALL),
    ],
)
def test_datagrams_that_were_heard_tell_the_direction(comes: bool, goes: bool, lost: Pass) -> None:
    """Without answers, other datagrams that arrive on either side show which direction is lost.

    The member reports the datagrams that it received over a stream.
    """
    test = _begin()
    _run(test, lambda question: question[0] is TCP)
    test.heard_at = 101.0 if goes else 99.0
    assert test.lost(last_heard=101.0 if comes else 99.0)[UDP] == lost


def test_what_is_known_to_be_lost_is_not_asked_for() -> None:
    """Known losses are not tested again; the result includes them."""
    test = _begin({UDP: Pass.THERE, TCP: ALL})
    asked = _run(test, lambda question: question == (UDP, Pass.NOTHING))
    assert not any(
        question[0] is TCP or question[1] & Pass.THERE
        for questions in asked
        for question in questions
    )
    assert test.lost(last_heard=0.0) == {UDP: LARGE, TCP: ALL}
