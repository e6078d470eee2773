"""Compares the failed calls of two commits, in percent of all calls.

- A world is clearly worse if each of its repeats is over 10 points above each earlier one.
  The timing of checks alone can move a single run that far.
- A family is clearly worse if its mean rises by over a point, and by over two standard errors.
"""

from collections import defaultdict
from math import inf, sqrt
from statistics import fmean, stdev

from .players import PlayFailed, with_progress
from .world_calls import CALLERS, failed_percent
from .world_generator import World

_REPEATS = 3
_WORLD_MARGIN, _FAMILY_MARGIN = 10.0, 1.0


def compare_worlds(players, seeds):
    """Yield the paragraphs of the report."""
    families, worse, better = defaultdict(list), set(), set()
    cases = ((seed, callers) for seed in with_progress(seeds) for callers in CALLERS)
    for seed, callers in cases:
        try:
            before, after = _repeats(players, seed, callers)
        except PlayFailed as error:
            yield f"World {seed} failed in {error}"
            continue
        world = World(seed)
        families[world.family, callers].append((fmean(before), fmean(after)))
        if min(before) - max(after) > _WORLD_MARGIN:
            better.add(seed)
        elif min(after) - max(before) > _WORLD_MARGIN:
            worse.add(seed)
            yield (
                f"World {seed} ({world.family}) is worse for calls by {callers}:"
                f" {fmean(before):.0f} -> {fmean(after):.0f} % fail\n  {world}"
            )
    lines = [
        f"Worlds {seeds[0]} to {seeds[-1]}: {len(worse)} worse, {len(better)} better",
        "  family      calls by   before    after",
    ]
    for (family, callers), pairs in sorted(families.items()):
        before, after = map(fmean, zip(*pairs, strict=True))
        row = f"  {family:12}{callers:8}{before:7.1f} %{after:7.1f} %  {_verdict(pairs)}"
        lines.append(row.rstrip())
    yield "\n".join(lines)


def _repeats(players, seed, callers):
    """Return the results before, and those after; a world that hardly differs runs only once."""
    runs = [players.call(failed_percent, seed, callers, 0)]
    if max(runs[0]) - min(runs[0]) > _FAMILY_MARGIN:
        runs += [players.call(failed_percent, seed, callers, n) for n in range(1, _REPEATS)]
    return zip(*runs, strict=True)


def _verdict(pairs):
    rises = [after - before for before, after in pairs]
    standard_error = stdev(rises) / sqrt(len(rises)) if len(rises) > 1 else inf
    if abs(fmean(rises)) <= max(_FAMILY_MARGIN, 2 * standard_error):
        return ""
    return "clearly WORSE" if fmean(rises) > 0 else "clearly better"
