"""The decision of which mesh may meet which, for all its inputs.

There are millions of combinations, but a check reads only a few facts of each.
So `_for_all_facts` gives a fact its values when it is first read; the unread ones cannot matter.
"""

import re
from collections.abc import Callable
from enum import Enum
from itertools import product
from math import prod
from typing import Any, get_type_hints

import pytest

from gossamer.gossip.admission import _decision
from gossamer.gossip.admission._decision import (
    Admission,
    Facts,
    SeedRole,
    decide,
    declare_intent,
)
from gossamer.gossip.messages import Meeting

_VALUES = {
    name: [False, True] if kind is bool else list(kind)
    for name, kind in get_type_hints(Facts).items()
}
# Each word of the table, with the fact and the value that it stands for.
_WORDS = {
    value.name if isinstance(value, Enum) else name: (name, value)
    for name, values in _VALUES.items()
    for value in values
    if value is not False
}
_ROWS = re.findall(r"^    ([A-Z_/]+|any) +(.+?) +([A-Z_]+)$", _decision.__doc__ or "", re.MULTILINE)
_GOES_ON = (Admission.ADMIT, Admission.REJOIN, Admission.ADOPT_IDS)


class _Unread(Exception):
    pass


class _SomeFacts:
    """Stands for all combinations that agree in the given facts."""

    def __init__(self, given: dict[str, object]) -> None:
        vars(self).update(given)

    def __getattr__(self, name: str) -> object:
        raise _Unread(name)


def _for_all_facts(check: Callable[[Any], bool]) -> None:
    covered = 0
    waiting: list[dict[str, object]] = [{}]
    while waiting:
        given = waiting.pop()
        try:
            holds = check(_SomeFacts(given))
        except _Unread as unread:
            [name] = unread.args
            waiting += [{**given, name: value} for value in _VALUES[name]]
        else:
            assert holds, given
            covered += prod(len(values) for name, values in _VALUES.items() if name not in given)
    assert covered == prod(map(len, _VALUES.values()))


def _is_true(facts: Facts, word: str) -> bool:
    if word in ("any", "always"):
        return True
    name, value = _WORDS[word.removeprefix("not ")]
    return (getattr(facts, name) is value) != word.startswith("not ")


def _fits(facts: Facts, conditions: str) -> bool:
    """Evaluate conditions in the notation of the table."""
    return all(
        any(_is_true(facts, word) for word in each.split("/")) for each in conditions.split(", ")
    )


@pytest.mark.long
def test_the_decision_is_the_table_of_its_file() -> None:
    """Each input gives the result of its first row; no row and no result is superfluous."""
    used = set()

    def agrees(facts: Facts) -> bool:
        row = next(row for row in _ROWS if _fits(facts, row[0]) and _fits(facts, row[1]))
        used.add(row)
        return decide(facts) is Admission[row[2]]

    _for_all_facts(agrees)
    assert used == set(_ROWS)
    assert {result for *_, result in _ROWS} == set(Admission.__members__)


def _goes_on_only_if(situation: str, *reasons: str) -> None:
    _for_all_facts(
        lambda facts: (
            not _fits(facts, situation)
            or decide(facts) not in _GOES_ON
            or any(_fits(facts, reason) for reason in reasons)
        )
    )


def test_meshes_merge_only_if_you_join_them() -> None:
    """No state travels unless the initiator asks, and it asks another mesh only for a reason."""
    _goes_on_only_if(
        "HELLO, OTHER/SPLIT",
        "INVITING/joining",  # an operator gave a seed or a command, on this side or on the other
        "companion",  # an operator moved both peers to one mesh
        "THIS_LIFE",  # the other peer is a member already
        "fresh, OTHER_LIFE/SEED",  # a member or a seed began again alone, and brings no mesh
        "successor, SEED",  # our seeds restarted together
    )


def test_a_mesh_answers_no_stranger_that_came_by_chance() -> None:
    """The responder does not rely on the initiator's decision alone."""
    _goes_on_only_if("ASK, OTHER/SPLIT, not FOUNDER", "intended/joining/INVITING", "THIS_LIFE")


def test_only_an_operator_ends_a_split() -> None:
    """Neither a member nor a lone peer of the other side is let in without that."""
    _goes_on_only_if("HELLO/ASK, SPLIT", "INVITING/joining")


def test_a_peer_that_stands_aside_lets_no_other_mesh_in() -> None:
    """Its own seeds do not count."""
    _goes_on_only_if("HELLO/ASK, OTHER/SPLIT, aside", "THIS_LIFE", "SPLIT, joining")


def test_a_moved_peer_does_not_bring_its_old_mesh_to_a_seed() -> None:
    """It has to drop the ids that it remembers first."""
    _goes_on_only_if("HELLO, MOVED, not NO_SEED, NO_MESH/OTHER/SPLIT", "fresh, was_member")


def test_the_members_of_one_mesh_always_meet() -> None:
    """No seed, visit or flag keeps them from an exchange."""
    # Only a peer without a mesh is held back, and no peer has dropped its present mesh.
    members = "MEMBER, SAME, not held_back, not dropped"
    _for_all_facts(lambda facts: not _fits(facts, members) or decide(facts) in _GOES_ON)


def test_a_greeting_claims_no_wish_that_no_operator_had() -> None:
    """The other side's decision relies on these flags."""
    for seed, *flags in product(SeedRole, *[(False, True)] * 4):
        companion, is_joining, to_member, aside = flags
        said = declare_intent(
            seed, companion=companion, is_joining=is_joining, to_member=to_member, aside=aside
        )
        is_invited = seed is SeedRole.INVITING and not aside
        is_meant = is_invited or to_member or (not aside and (companion or is_joining))
        assert (Meeting.JOINING in said) == is_invited
        assert (Meeting.INTENDED in said) == is_meant
