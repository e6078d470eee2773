"""How a peer concludes from its latest probes that many members are missing."""

import pytest

from gossamer.gossip.context import LocalHealth, ProbeOutcomes
from gossamer.gossip.state import MemberTable, MemberUpdate, Status


def _answers(members: int, health: LocalHealth | None = None) -> ProbeOutcomes:
    table = MemberTable("me")
    for number in range(members):
        update = MemberUpdate(f"m{number}", 1, 0, Status.ALIVE, ("10.0.0.1", number + 1), "", 1)
        table.put(update, 0.0)
    return ProbeOutcomes(1.0, health or LocalHealth(8), table)


def _after(outcomes: str) -> ProbeOutcomes:
    """Record one probe every 0.1 s, each of another member: `+` was answered, `-` was not."""
    answers = _answers(len(outcomes))
    for number, outcome in enumerate(outcomes):
        answers.note(f"m{number}", outcome == "+", number / 10)
    return answers


@pytest.mark.parametrize(
    ("outcomes", "is_loss"),
    [
        ("", False),
        ("++++", False),
        ("-", False),
        ("--", True),
        ("-+-", True),
        ("-+-+", False),  # one dead member and one wrongly suspected, in a mesh of five
        ("-+++-+-", True),
        ("-++++-+-", False),
        ("+++++++--", False),
        ("+++++++---", True),  # earlier answers do not outweigh present failures
    ],
)
def test_a_loss_is_more_than_chance(outcomes: str, is_loss: bool) -> None:
    """A loss is half of the sample, or at least three members that are two fifths of it."""
    answers = _after(outcomes)
    assert answers.is_loss is is_loss
    assert (answers.reason is not None) is is_loss


def test_a_loss_ends_when_a_quarter_is_missing_at_most() -> None:
    """A loss ends only when at most a quarter is missing, so it does not come and go."""
    answers = _after("----")
    for number in range(12):
        assert answers.is_loss
        answers.note(f"new{number}", True, 0.5)
    assert answers.is_loss
    assert answers.note("one more", True, 0.5)
    assert not answers.is_loss


def test_time_ends_it_too_and_later_in_bad_health() -> None:
    """Outcomes expire after five periods, which are longer for a peer in bad health."""
    answers = _after("--")
    assert not answers.look(4.9)
    assert answers.look(5.0)
    assert not answers.is_loss

    health = LocalHealth(8)
    health.note(7)
    patient = _answers(2, health)
    patient.note("a", False, 0.0)
    patient.note("b", False, 0.0)
    assert not patient.look(39.9)
    assert patient.look(40.0)


@pytest.mark.parametrize(
    ("heard", "accused", "is_loss"), [(0.05, 0.0, True), (1.0, 0.5, False), (1.0, 1.0, True)]
)
def test_bad_health_prolongs_a_loss_only_until_all_live_members_are_heard(heard, accused, is_loss):
    answers = _after("--")
    answers._health.note(7)
    answers._health.accused_at = accused
    answers._table.put(MemberUpdate("m0", 1, 0, Status.DEAD, ("10.0.0.1", 1), "", 1), 1.0)
    answers._table.rows["m1"].heard = heard
    assert not answers.look(4.9)
    answers.look(5.1)
    assert answers.is_loss == is_loss


@pytest.mark.parametrize(
    ("dead", "definite", "heard", "accused", "is_loss"),
    [
        (2, True, 19.0, 19.0, True),
        (1, True, 19.0, 19.0, False),  # the firewall is that member's problem
        (2, False, 19.0, 19.0, False),  # the census counts silent members
        (2, True, 0.5, 19.0, False),  # their last datagrams were still in flight
        (2, True, 4.0, 4.0, False),  # they may have ended since
    ],
)
def test_members_that_run_after_their_death_on_evidence_are_missing(
    dead, definite, heard, accused, is_loss
):
    answers = _answers(3)
    for number in range(dead):
        address = ("10.0.0.1", number + 1)
        update = MemberUpdate(f"m{number}", 1, 0, Status.DEAD, address, "", 1, definite=definite)
        answers._table.put(update, 0.0).heard = heard
    answers._health.accused_at = accused
    assert answers.look(20.0) == is_loss
    assert is_loss == (answers.is_loss and "firewall" in answers.reason.text)


def test_a_later_accusation_does_not_revive_members_that_ran_long_ago():
    answers = _answers(1)
    update = MemberUpdate("m0", 1, 0, Status.DEAD, ("10.0.0.1", 1), "", 1, definite=True)
    answers._table.put(update, 0.0).heard = 10.0
    answers._health.accused_at = 69.0
    for now, is_loss in ((69.0, True), (71.0, False)):
        answers.look(now)
        assert answers.is_loss == is_loss


def test_a_member_counts_once_with_its_last_outcome() -> None:
    """A member that answers a later probe is no longer missing."""
    answers = _after("--")
    answers.note("m0", True, 0.3)
    assert not answers.is_loss
    assert answers.share == 0.5


def test_some_are_always_taken_to_be_left() -> None:
    """The share of answering members is at least an eighth, which bounds the budget of probes."""
    assert _after("-" * 30).share == 1 / 8
    assert _after("").share == 1.0


@pytest.mark.parametrize(("status", "is_loss"), [(Status.LEFT, False), (Status.DEAD, True)])
def test_members_that_have_left_are_not_missing(status, is_loss):
    answers = _after("---+")
    assert answers.is_loss
    for number in range(2):
        update = MemberUpdate(f"m{number}", 1, 0, status, ("10.0.0.1", number + 1), "", 1)
        answers._table.put(update, 1.0)
    answers.look(1.0)
    assert answers.is_loss == is_loss
