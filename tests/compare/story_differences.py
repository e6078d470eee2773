"""Finds the rows of a story after which callers get something else, and shrinks the story to each.

- A *change* is a fact that a host shows in only one commit, such as `-[loss]` or `+o1`.
- It counts if it shows with each of three seeds of the network; otherwise timing decides it.
- Changes in the rows that follow may be its consequences, and count once the first has ended.
- Differences are of one *kind* if their shrunk stories have the same sorts of events and changes.
"""

import re
from collections import defaultdict
from functools import cache
from itertools import dropwhile

import click

from .players import PlayFailed, with_progress
from .story_facts import facts_of
from .story_generator import generate, is_possible

_NETWORK_SEEDS = 1, 2, 3
_EVENT = re.compile(
    r"cut off|cut ends|for a restart|restart|new name|empty disk|starts|killed|power|gracefully"
    r"|min pass|slow|frozen|broken|healthy|heartbeat|deregisters|weight|undrains|drains|accept-loss"
    r"|cas|deletes|only send|only receive|TCP|stall|pauses|reports|in turn|keeps writing"
    r"|writes k"
)


def compare_stories(players, seeds):
    """Yield the paragraphs of the report."""
    seeds_by_kind, outcomes = defaultdict(list), defaultdict(list)
    for seed in with_progress(seeds):
        comparison = StoryComparison(players, f"story {seed}")
        try:
            for rows in comparison.differences(tuple(generate(seed))):
                kind = comparison.kind(rows)
                if kind not in seeds_by_kind:
                    yield f"Kind {len(seeds_by_kind) + 1}, story {seed}:\n{comparison.show(rows)}"
                seeds_by_kind[kind].append(seed)
            outcomes[comparison.outcome].append(seed)
        except PlayFailed as error:
            outcomes["failed"].append(seed)
            yield f"Story {seed} failed in {error}"
    counts = ", ".join(f"{len(each)} {outcome}" for outcome, each in sorted(outcomes.items()))
    lines = [f"Stories {seeds[0]} to {seeds[-1]}: {counts}"]
    for number, (kind, examples) in enumerate(seeds_by_kind.items(), 1):
        lines.append(f"  kind {number}: {kind}; in {', '.join(map(str, examples))}")
    yield "\n".join(lines)


class StoryComparison:
    """One story and its shorter forms, each a tuple of rows."""

    def __init__(self, players, name="a story"):
        self._name = name
        self._play = cache(lambda rows, seed: players.call(facts_of, rows, seed))
        self.outcome = "equal"

    def differences(self, rows):
        """Yield a shrunk story for each difference."""
        changes = self._changes(rows)
        for seed in _NETWORK_SEEDS[1:]:
            if not any(changes):
                return
            self.outcome = "equal but for timing"
            while not changes[-1]:
                changes.pop()
            changes = list(
                map(set.intersection, changes, self._changes(rows[: len(changes)], seed))
            )
        reported = set()
        for length, found in enumerate(changes, 1):
            reported &= found
            if found and not reported:
                self.outcome, reported = "different", set(found)
                # Shrinking can take a minute.
                summary = f"{', '.join(sorted(found))} after '{rows[length - 1]}'"
                click.echo(f"(shrinking {self._name}: {summary})", err=True)
                yield self._shrink(rows[:length], found)

    def _changes(self, rows, seed=_NETWORK_SEEDS[0]):
        return list(map(_changes_between, *self._play(rows, seed)))

    def _shrink(self, rows, wanted):
        """Remove each row without which one of the wanted changes still shows at the end."""
        # A changed mark or error says more than the instances that go with it.
        wanted = {change for change in wanted if re.match(r".(\[|error)", change)} or wanted
        for position in reversed(range(len(rows) - 1)):
            shorter = rows[:position] + rows[position + 1 :]
            if is_possible(shorter) and (left := wanted & self._changes(shorter)[-1]):
                rows, wanted = shorter, left
        return rows

    def kind(self, rows):
        story = " ".join(dropwhile(lambda row: " form " not in row, rows))
        changes = {re.sub(r"[\d.]+", "N", change) for change in self._changes(rows)[-1]}
        events = ", ".join(sorted(set(_EVENT.findall(story)))) or "no fault"
        return f"{', '.join(sorted(changes))} after {events}"

    def show(self, rows):
        before, after = (facts[-1] for facts in self._play(rows, _NETWORK_SEEDS[0]))
        hosts_by_facts = defaultdict(list)
        for host in {**before, **after}:
            old, new = (", ".join(facts.get(host, ())) or "nothing" for facts in (before, after))
            if old != new:
                hosts_by_facts[old, new].append(host)
        lines = list(rows)
        for (old, new), hosts in hosts_by_facts.items():
            lines += f"  before: {', '.join(hosts)}: {old}", f"  after:  {', '.join(hosts)}: {new}"
        return "\n".join(f"  {line}" for line in lines)


def _changes_between(before, after):
    changes = set()
    for host in {*before, *after}:
        old, new = set(before.get(host, ())), set(after.get(host, ()))
        changes |= {f"-{fact}" for fact in old - new} | {f"+{fact}" for fact in new - old}
    return changes
