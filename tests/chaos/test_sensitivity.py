"""How many wrong answers the checker notices, so that each new excuse shows its price.

One recorded answer is falsified, and then judged alone: a listed instance is omitted, or an entry
at rest gets an outdated value. Some of these answers are legal, so few floors are near 100 %.
Lower a floor only with the excuse that needs it. `pytest -s` prints the measured shares.
"""

from collections import Counter
from dataclasses import fields, replace
from itertools import product
from random import Random

import pytest

from .__main__ import say
from .checker import judge
from .history import History
from .simulated.__main__ import make_plan, read_options
from .simulated.run import run

# Each is a little below the measured share, since any change of the protocol changes the sample.
GROUPS = ("outdated", "at rest", "just renewed", "leased", "plain", "permanent", "marked")
FLOORS = {
    "without steps": (0.9, 0.95, 0.93, 0.3, 0.3, 0.75, 0.18),
    "in the window": (0, 0.2, 0, 0, 0.23, 0.6, 0.25),
    "after the window": (0.9, 0.85, 0.8, 0.15, 0.1, 0.75, 0.05),
}
SEEDS = (0, 2, 3)
# Without steps, nine in ten marked answers of those seeds are from the first one.
MORE_SEEDS = (4, 5)
SAMPLES = 720
"""For each seed, phase and group."""


def omissions(history):
    """Yield the group, the round, the answer and the subject of each possible omission."""
    subjects = {subject.name: subject for subject in history.subjects}
    renewals = {}
    for request in history.requests:
        if request.outcome == "acknowledged" and (request.action == "register" or request.at_owner):
            renewals.setdefault((request.life, request.subject), []).append(request.end)
    for number, round_ in enumerate(history.rounds[1:], 1):
        for name in round_.final[0].shown:
            yield "at rest", number, round_.final[0], subjects[name]
        for answer in history.answers:
            if answer.topic != "instances" or not round_.start <= answer.start <= round_.end:
                continue
            for subject in map(subjects.get, answer.shown):
                # How many answers are marked depends on the peers, and not on the checker.
                yield "marked" if answer.reasons else subject.kind, number, answer, subject
                ages = (answer.start - at for at in renewals.get((answer.life, subject.name), ()))
                if any(0 < age < subject.ttl / 2 for age in ages):
                    yield "just renewed", number, answer, subject


def falsifications(history):
    """Yield each omission and outdated value, with what the wrong answer shows of its subject."""
    for omission in omissions(history):
        yield *omission, {}
    for number, round_ in enumerate(history.rounds[1:], 1):
        for answer, subject in product(round_.final[:2], history.subjects):
            if not (entry := answer.shown.get(subject.name)):
                continue
            values = [
                request.value
                for request in history.requests
                if request.subject == subject.name and request.action in {"register", "write"}
                if request.end < answer.start and request.value not in {None, entry["value"]}
            ]
            if values:
                outdated = {subject.name: entry | {"value": values[-1]}}
                yield "outdated", number, answer, subject, outdated


def phase_of(history, number):
    round_ = history.rounds[number]
    ends = [step.window_end for step in history.steps if step.start <= round_.end]
    if not ends:
        return "without steps"
    return "in the window" if round_.start <= max(ends) else "after the window"


def is_noticed(history, number, answer, subject, shown):
    wrong = replace(answer, shown=shown)
    rounds = list(history.rounds)
    is_final = answer in rounds[number].final
    rounds[number] = replace(rounds[number], final=[wrong] if is_final else [])
    recorded = {field.name: getattr(history, field.name) for field in fields(History)}
    changes = {"subjects": [subject], "rounds": rounds, "answers": [] if is_final else [wrong]}
    return bool(judge(History(**recorded | changes), number))


def count_noticed(histories):
    """Return, by phase and group, how many wrong answers were noticed, and how many tried."""
    noticed, tried = Counter(), Counter()
    for history in histories:
        groups = {}
        for group, number, *wrong in falsifications(history):
            groups.setdefault((phase_of(history, number), group), []).append((number, *wrong))
        for group, candidates in groups.items():
            sample = Random(0).sample(candidates, min(SAMPLES, len(candidates)))
            noticed[group] += sum(is_noticed(history, *wrong) for wrong in sample)
            tried[group] += len(sample)
    return {group: (noticed[group], tried[group]) for group in tried}


@pytest.mark.long
@pytest.mark.parametrize(
    ("campaign", "seeds", "phases"),
    [
        ([], SEEDS + MORE_SEEDS, ["without steps"]),
        (["--steps"], SEEDS, ["in the window", "after the window"]),
    ],
)
def test_the_checker_notices_wrong_answers(campaign, seeds, phases):
    options = read_options(["--seeds", "0", "1", *campaign])
    results = [run(make_plan(seed, options)) for seed in seeds]
    assert not any(result.breaches for result in results)
    counts = count_noticed(result.history for result in results)
    for phase in phases:
        say(f"{phase}: { {group: counts[phase, group] for group in GROUPS} }")
        for group, floor in zip(GROUPS, FLOORS[phase], strict=True):
            noticed, tried = counts[phase, group]
            assert noticed >= floor * tried, (phase, group)
