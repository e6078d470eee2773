"""Prints what callers get differently in two commits, in generated stories and worlds.

Differences need judgment, so the exit code is 1 only if a story or a world could not be played.
"""

import sys

import click

from benchmarks.support.checkouts import RELEASED

from .players import ROOT, open_players
from .story_differences import compare_stories
from .world_differences import compare_worlds

_COUNT = click.IntRange(min=0)


@click.command(help=__doc__, context_settings={"show_default": True})
@click.option("--against", default=RELEASED, help="The earlier commit, or a checkout's directory.")
@click.option("--commit", help="The later one; by default, the working tree.")
@click.option("--only", type=click.Choice(["stories", "worlds"]), help="Run one part alone.")
@click.option("--stories", default=100, type=_COUNT, help="The number of stories.")
@click.option("--worlds", default=200, type=_COUNT, help="The number of worlds.")
@click.option("--seed", default=0, type=_COUNT, help="The seed of the first story and world.")
def main(against, commit, only, stories, worlds, seed):
    parts = {"stories": (compare_stories, stories), "worlds": (compare_worlds, worlds)}
    with open_players(against, commit or ROOT) as players:
        click.echo(f"before: {against}\nafter:  {commit or 'the working tree'}\n")
        for name, (compare, count) in parts.items():
            if count and only in (None, name):
                for paragraph in compare(players, range(seed, seed + count)):
                    click.echo(f"{paragraph}\n")
    sys.exit(players.has_failed)


main()
