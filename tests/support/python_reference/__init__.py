"""Writes the Python reference from signatures and docstrings; `make references` calls it.

Each Markdown file here is the outline of one page, with its order and its examples.
These lines are replaced:

    ::: method lookup kv.get      methods of the handles
    ::: name gossamer.Lookup      functions, type aliases, or classes with their members
    ::: brief gossamer.Peer       classes without their members
    ::: tree gossamer.PeerInfo    a class, and the classes in its fields

Write `module:Class` for a class that programs get, but do not import.
"""

import re
from pathlib import Path

from .methods import describe_method
from .names import describe_brief, describe_name, describe_tree

_DESCRIBERS = {
    "method": describe_method,
    "name": describe_name,
    "brief": describe_brief,
    "tree": describe_tree,
}
OUTLINES = sorted(Path(__file__).parent.glob("*.md"))


def python_pages():
    """Return the paragraphs of each page, by the page's name."""
    return {outline.stem: _paragraphs(outline) for outline in OUTLINES}


def _paragraphs(outline):
    def expand(directive):
        describe = _DESCRIBERS[directive[1]]
        blocks = (block for name in directive[2].split() for block in describe(name))
        return "\n\n".join(filter(None, blocks))

    text = re.sub(r"(?m)^::: (\w+) (.+)$", expand, outline.read_text("utf-8"))
    return iter(text.rstrip().split("\n\n"))
