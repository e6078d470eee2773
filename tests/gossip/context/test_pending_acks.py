from gossamer.gossip.context import PendingAcks
from gossamer.gossip.state import Address


class Listening:
    """A sender of questions that ignores the answers."""

    def on_ack(self, sequence: int, source: str, epoch: int, now: float) -> None: ...

    def on_not_me(
        self, sequence: int, source: str, sender: Address, epoch: int, now: float
    ) -> bool:
        return True


def test_an_answer_finds_its_asker_until_the_question_is_closed() -> None:
    """An answer reaches only the sender of its question, and only while the question is open."""
    questions = PendingAcks()
    one, other = Listening(), Listening()
    questions.open(1, one)
    questions.open(2, other)

    assert questions.handler(1) is one
    assert questions.handler(2) is other
    assert questions.handler(3) is None

    questions.close(1, one)
    questions.close(3, one)
    assert questions.handler(1) is None
    assert len(questions) == 1


def test_of_two_questions_with_one_number_the_later_is_open() -> None:
    """Closing an earlier question does not close a later one with the same number."""
    questions = PendingAcks()
    one, other = Listening(), Listening()
    questions.open(1, one)
    questions.open(1, other)
    questions.close(1, one)

    assert questions.handler(1) is other
