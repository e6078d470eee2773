"""Finds the pages of the manual by name, so that no test knows their folders."""

import re
import tomllib
from pathlib import Path
from typing import Final

DOCS: Final = next(
    each / "docs" for each in Path(__file__).resolve().parents if (each / "mkdocs.yml").exists()
)


def manual_pages() -> list[Path]:
    """Return all pages; fail if there are none, since a test of no pages would pass."""
    pages = sorted(DOCS.rglob("*.md"))
    assert pages, f"{DOCS} has no pages"
    return pages


def manual_page(name: str) -> Path:
    """Return the only page with a file name, such as `dns.md`."""
    found = [page for page in manual_pages() if page.name == name]
    assert len(found) == 1, f"{DOCS} has {len(found)} pages named {name}"
    return found[0]


def code_blocks(page: Path, language: str) -> list[str]:
    """Return a page's code blocks of one language; shell commands have the language ""."""
    # A pattern for one language alone would take the end of another block for a beginning.
    blocks = re.findall(r"^```(\w*)\n(.*?)^```$", page.read_text(), re.DOTALL | re.MULTILINE)
    return [block for name, block in blocks if name == language]


def named_files(page: Path) -> dict[str, str]:
    """Return the Python blocks that begin with a comment such as `# shop.py`, by that name."""
    return {
        heading[1]: block
        for block in code_blocks(page, "python")
        if (heading := re.match(r"# (\S+\.py)\n", block))
    }


def known_differences(name: str) -> set[str]:
    """Return the patterns of all differences; fail if the page's table has other subjects."""
    text = (DOCS.parent / "tests/interop/differences.toml").read_text("utf-8")
    differences = tomllib.loads(text)[name]
    listed = differences["listed"]
    table = manual_page(name).read_text("utf-8").rpartition("\n| subject |")[2].partition("\n\n")[0]
    subjects = {row.split("|")[1].strip() for row in table.splitlines()[2:]}
    assert subjects == listed.keys(), f"{name} and differences.toml: {subjects ^ listed.keys()}"
    return {pattern for row in (listed | differences["other"]).values() for pattern in row}
