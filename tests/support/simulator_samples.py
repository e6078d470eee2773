"""Writes the simulator's output into the README and the first rehearsal: `make samples`."""

import shlex
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from manual import DOCS, code_blocks, manual_page
from real.command_line import gossamer

PAGES: Final = (DOCS.parent / "README.md", manual_page("first-rehearsal.md"))


def with_current_output(page: Path) -> str:
    """Return the page with what its `$ gossamer simulate` prints today."""
    (block,) = (text for text in code_blocks(page, "") if text.startswith("$ gossamer simulate"))
    command, *shown = block.splitlines()
    words = shlex.split(command)[2:]
    with TemporaryDirectory() as directory, chdir(directory):
        for scenario in code_blocks(page, "toml")[:1]:
            Path(words[-1]).write_text(scenario)
        outcome = gossamer(*words)
    printed = (outcome.out + outcome.err).splitlines()
    if shown[0] == "…":
        printed[: printed.index("") + 1] = ["…"]
    if shown[-1] == "…":
        label = shown[-2].split()[0]
        last = next(number for number, line in enumerate(printed) if line.startswith(label))
        printed[last + 1 :] = ["…"]
    return page.read_text().replace(block, "\n".join([command, *printed, ""]))


if __name__ == "__main__":
    for path in PAGES:
        path.write_text(with_current_output(path))
