"""Reads the stories, and replays their transcripts."""

import re
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import trio
from manual import manual_page
from virtual.whole_peers import run_seeded

from gossamer.testing import memory_mesh
from stories.stages import MeshStage, RecordStage

PAGE = manual_page("rules-by-example.md")


class Story(NamedTuple):
    anchor: str
    transcripts: list[str]
    files: list[str]
    """The modules that decide it."""


def read_stories():
    return [
        Story(
            anchor=re.sub(r"[^\w -]", "", section.partition("\n")[0].lower()).replace(" ", "-"),
            transcripts=re.findall(r"^```text\n(.*?)^```$", section, re.DOTALL | re.MULTILINE),
            files=re.findall(r"`(\S+\.py)`", section),
        )
        for section in PAGE.read_text().split("\n### ")[1:]
    ]


def replay(transcript, seed=1):
    """Run the left column of a transcript, and return both columns."""
    header, *rows = transcript.splitlines()
    title, view = re.split(" {2,}", header)
    steps = [row.partition("  ")[0] for row in rows if not row.startswith(" ")]
    if view == RecordStage.VIEW:
        outputs = play(steps, lambda *_: RecordStage(), seed)
    else:
        outputs = play(steps, partial(MeshStage, view=view), seed)
    width = max(map(len, steps)) + 3
    return "".join(
        f"{'' if number else step:{width}}{line}\n"
        for step, lines in zip([title, *steps], [[view], *outputs], strict=True)
        for number, line in enumerate(lines)
    )


def play(rows, make_stage=MeshStage, seed=1):
    """Return the stage's output for each row."""
    with TemporaryDirectory() as directory:
        return run_seeded(seed, _play, rows, make_stage, seed, Path(directory))


async def _play(rows, make_stage, seed, directory):
    async with memory_mesh(0, seed=seed) as mesh, trio.open_nursery() as nursery:
        stage = make_stage(mesh, directory, nursery)
        outputs = [await stage.play(row) for row in rows]
        nursery.cancel_scope.cancel()
    return outputs
