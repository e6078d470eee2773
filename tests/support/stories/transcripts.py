"""Reads the stories, and replays their transcripts."""

import re
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import pytest
import trio
import trio.testing
from manual import manual_page
from virtual.whole_peers import schedule_by_seed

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
    with pytest.MonkeyPatch.context() as patch, TemporaryDirectory() as directory:
        schedule_by_seed(patch, seed)
        clock = trio.testing.MockClock(autojump_threshold=0)
        outputs = trio.run(_play, steps, view, seed, Path(directory), clock=clock)
    width = max(map(len, steps)) + 3
    return "".join(
        f"{'' if number else step:{width}}{line}\n"
        for step, lines in zip([title, *steps], [[view], *outputs], strict=True)
        for number, line in enumerate(lines)
    )


async def _play(steps, view, seed, directory):
    async with memory_mesh(0, seed=seed) as mesh:
        stage = RecordStage() if view == RecordStage.VIEW else MeshStage(mesh, view, directory)
        return [await stage.play(step) for step in steps]
