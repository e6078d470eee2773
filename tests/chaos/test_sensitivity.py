"""How many wrong answers the checker notices, so that each new excuse shows its price.

One listed instance is deleted from one recorded answer, which is then judged alone. Some of these
omissions are legal, so no floor is 100 %. Lower a floor only with the excuse that needs it.
"""

from collections import Counter
from dataclasses import fields, replace
from random import Random

import pytest

from .checker import judge
from .history import History
from .simulated.__main__ import make_plan, read_options
from .simulated.run import run

# Each is a little below the measured share, since any change of the protocol changes the sample.
FLOORS = {"at rest": 0.95, "just renewed": 0.93, "leased": 0.2, "plain": 0.23, "permanent": 0.65}
SEEDS = (0, 2, 3)
SAMPLES = 60
"""For each seed and group."""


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
                yield subject.kind, number, answer, subject
                ages = (answer.start - at for at in renewals.get((answer.life, subject.name), ()))
                if any(0 < age < subject.ttl / 2 for age in ages):
                    yield "just renewed", number, answer, subject


def is_noticed(history, number, answer, subject):
    shown = {name: values for name, values in answer.shown.items() if name != subject.name}
    wrong = replace(answer, shown=shown)
    rounds = list(history.rounds)
    is_final = answer is rounds[number].final[0]
    rounds[number] = replace(rounds[number], final=[wrong] if is_final else [])
    recorded = {field.name: getattr(history, field.name) for field in fields(History)}
    changes = {"subjects": [subject], "rounds": rounds, "answers": [] if is_final else [wrong]}
    return bool(judge(History(**recorded | changes), number))


def count_noticed(histories):
    """Return, by group, how many omissions the checker noticed, and how many were tried."""
    noticed, tried = Counter(), Counter()
    for history in histories:
        groups = {}
        for group, *omission in omissions(history):
            groups.setdefault(group, []).append(omission)
        for group, candidates in groups.items():
            sample = Random(0).sample(candidates, min(SAMPLES, len(candidates)))
            noticed[group] += sum(is_noticed(history, *omission) for omission in sample)
            tried[group] += len(sample)
    return {group: (noticed[group], tried[group]) for group in tried}


@pytest.mark.long
def test_the_checker_notices_omitted_instances():
    results = [run(make_plan(seed, read_options(["--seeds", "0", "1"]))) for seed in SEEDS]
    assert not any(result.breaches for result in results)
    counts = count_noticed(result.history for result in results)
    for group, floor in FLOORS.items():
        noticed, tried = counts[group]
        assert noticed >= floor * tried, counts
