"""A hook for `mkdocs.yml` that generates parts of the website's pages from the code."""

import re
from pathlib import Path
from tempfile import TemporaryDirectory

import trio
import trio.testing
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page
from samples.measured import all_metrics

_README = Path(__file__).resolve().parents[2] / "README.md"


def on_files(files: Files, *, config: MkDocsConfig) -> None:
    """Make the README the home page."""
    text = _README.read_text("utf-8").replace("](docs/", "](")
    files.append(File.generated(config, "index.md", content=text))


def on_page_markdown(markdown: str, *, page: Page, **_: object) -> str:
    """Return the Markdown of a page, with its generated parts."""
    match Path(page.file.src_uri).name:
        case "metrics.md":
            return "\n".join([markdown, "", *_metrics(), ""])
        case "reference.md":
            return _reference(markdown)
    return markdown


def _metrics() -> list[str]:
    """Return a table of all metrics."""
    with TemporaryDirectory() as folder:
        clock = trio.testing.MockClock(autojump_threshold=0)
        metrics = trio.run(all_metrics, Path(folder), clock=clock)
    rows = {
        f"| `{each.name}` | {each.kind}<br>{', '.join(each.labels)} | {each.sentence} |"
        for each in metrics
    }
    return ["| metric | kind, labels | meaning |", "|---|---|---|", *sorted(rows)]


def _reference(markdown: str) -> str:
    """Link each name in the tables to its docstring, and add the docstrings below."""
    name = re.compile(r"`(gossamer\.[\w.]+)`")
    lines = markdown.splitlines()
    names = [found for line in lines if line.startswith("| `") for found in name.findall(line)]
    linked = [name.sub(r"[`\1`][\1]", line) if line.startswith("| `") else line for line in lines]
    return "\n".join([*linked, "", "## In full", "", *(f"::: {each}" for each in names), ""])
