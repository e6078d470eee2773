"""The examples of `gossamer exec` are safe to copy."""

import re
from pathlib import Path

from gossamer.cli.exec.command import exec_command

ROOT = Path(__file__).parents[3]
OPTIONS = re.compile(r"gossamer exec \S+ (--port (?!none).*?) -- ")


def test_each_example_with_a_port_has_a_check():
    """Without one, the instance gets calls before its program listens."""
    pages = ROOT / "README.md", *(ROOT / "docs").rglob("*.md")
    text = "\n".join([exec_command.help, *(page.read_text() for page in pages)])
    examples = OPTIONS.findall(text.replace("\\\n", " "))
    assert len(examples) >= 8
    assert [options for options in examples if "--check" not in options] == []
