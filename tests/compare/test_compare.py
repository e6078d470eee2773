"""`make compare` works; what it prints about two real commits needs judgment."""

import re
import subprocess
import sys

import pytest
from releases.versions import RELEASED
from stories.stages import MeshStage

from gossamer import __version__
from gossamer.gossip import OLDEST_RELEASE

from .players import ROOT, PlayFailed, open_players, played_version
from .story_differences import StoryComparison, compare_stories
from .story_facts import facts_of
from .story_generator import THEMES, generate
from .world_differences import compare_worlds
from .world_generator import World

_STORY = (
    "a has a disk",
    "a, b, c form a mesh",
    "b registers o1",
    "c is cut off",
    "a writes x=1",
    "b restarts",
    "a drains o1",
)
# Rows, and the facts that follow them.
_SITUATIONS = {
    "heartbeats fail over": (
        "a registers o1, TTL 12 s; o1 sends heartbeats to a or b; a is killed; 30 s pass",
        "1 s pass",
        {"c": "o1"},
    ),
    "a key ends with a frozen service": (
        "a registers o1, TTL 12 s; o1 sends heartbeats to a; b writes k=1 for o1; b writes x=1",
        "o1 is frozen; 20 s pass; o1 is healthy; 6 s pass",
        {"call": "error: NotFound in heartbeats of o1", "c": "x=1"},
    ),
    "reports": (
        "a, b register o1, 2 TTL checks of 12 s; b, c register o2, 1 TTL check of 12 s",
        "o1 reports to b; o2 reports to b and c in turn; o1 is broken; 20 s pass",
        "1 s pass",
        {"a": "o1 DOWN, o2"},
    ),
    "steady writes": (
        "a keeps writing y; c is cut off; 30 s pass",
        {"b": "y current", "c": "y stale, [loss]"},
    ),
    "a one-way cut": (
        "c can only receive; c registers o1; a registers o2",
        {"b": "o2", "c": "o1, o2, [loss]"},
    ),
    "stalls": ("a stalls for 1 s in every 2 s; 20 s pass", {"a": "[overloaded]", "b": ""}),
}


class Planted:
    """Players whose results come from two functions."""

    def __init__(self, before, after):
        self.call = lambda _function, *args: [before(*args), after(*args)]


def marked_after(*words, seeds=(1, 2, 3)):
    """Return players of which the later one reports `loss` once a story has had all the words."""

    def after(rows, seed):
        stories = (" ".join(rows[: end + 1]) for end in range(len(rows)))
        marks = (seed in seeds and all(word in story for word in words) for story in stories)
        return [{"a": ["[loss]"] * is_marked} for is_marked in marks]

    return Planted(lambda rows, _: [{"a": []}] * len(rows), after)


@pytest.mark.processes
def test_a_checkout_does_not_differ_from_itself():
    options = ["--against", ROOT, "--stories", "1", "--worlds", "1", "--seed", "2"]
    command = [sys.executable, "-m", "tests.compare", *options]
    output = subprocess.check_output(command, cwd=ROOT, text=True)
    assert "Stories 2 to 2: 1 equal\n" in output
    assert "Worlds 2 to 2: 0 worse, 0 better\n" in output
    rows = [line.split() for line in output.splitlines() if line.endswith("%")]
    assert [row[2] == row[4] for row in rows] == [True, True]


@pytest.mark.processes
@pytest.mark.outside_ci
def test_each_player_runs_its_own_commit():
    with open_players(RELEASED, ROOT) as players:
        versions = players.call(played_version)
        assert list(versions) == [OLDEST_RELEASE, __version__]
        with pytest.raises(PlayFailed, match="has no step 'a sings'"):
            players.call(facts_of, ["a sings"], 1)
        assert players.has_failed


def test_a_watch_sees_what_happens_within_a_row():
    rows = ["a, b form a mesh; a registers o1", "a drains o1; a undrains o1", "1 s pass"]
    facts = [by_host["b"] for by_host in facts_of(rows, 1)]
    assert facts == [["o1"], ["o1", "o1 briefly missing"], ["o1"]]


@pytest.mark.long
@pytest.mark.parametrize("name", _SITUATIONS)
def test_a_step_has_its_effect(name):
    """A step without an effect makes all commits look equal."""
    *rows, expected = _SITUATIONS[name]
    facts = facts_of(["a, b, c form a mesh with disks", *rows], 1)[-1]
    assert {host: ", ".join(facts.get(host, ())) for host in expected} == expected


def test_generated_stories_have_only_known_steps():
    patterns = [step.__doc__ for name, step in vars(MeshStage).items() if name.startswith("step_")]
    for seed in range(10 * len(THEMES)):
        for step in "; ".join(generate(seed)).split("; "):
            assert sum(bool(re.fullmatch(pattern, step)) for pattern in patterns) == 1, step


def test_a_difference_is_shrunk_to_the_rows_that_it_needs():
    comparison = StoryComparison(marked_after("cut off", "restarts"))
    [rows] = comparison.differences(_STORY)
    assert comparison.show(rows).splitlines() == [
        "  a, b, c form a mesh",
        "  c is cut off",
        "  b restarts",
        "    before: a: nothing",
        "    after:  a: [loss]",
    ]


def test_a_difference_that_depends_on_timing_is_only_counted():
    comparison = StoryComparison(marked_after("restarts", seeds=(1, 2)))
    assert list(comparison.differences(_STORY)) == []
    assert comparison.outcome == "equal but for timing"


def test_equal_kinds_are_printed_once():
    seeds = range(0, 3 * len(THEMES), len(THEMES))
    example, summary = compare_stories(marked_after("cut off"), seeds)
    assert example.startswith("Kind 1, story 0:")
    examples = ", ".join(map(str, seeds))
    assert summary.endswith(f"3 different\n  kind 1: +[loss] after cut off; in {examples}")


def test_single_worlds_and_whole_families_are_judged_apart():
    def after(number, callers, repeat):
        is_bad = callers == "list" and (number == 0 or (number, repeat) == (2, 0))
        return 50 if is_bad else 5 + 3 * (World(number).family == "slow")

    world, table = compare_worlds(Planted(lambda *_: 5, after), range(30))
    assert world.startswith("World 0 (peak) is worse for calls by list: 5 -> 50 % fail")
    assert [row.split()[0] for row in table.splitlines() if "WORSE" in row] == ["slow", "slow"]


@pytest.mark.long
def test_a_row_never_ends_at_the_edge_of_a_stall():
    rows = ["a, b form a mesh", "b stalls for 1 s in every 2 s; 2 s pass"]
    assert {"[stalled]" in facts_of(rows, seed)[-1]["b"] for seed in range(8)} == {False}
