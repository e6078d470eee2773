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

_ROOT = Path(__file__).resolve().parents[2]
_DOCS = _ROOT / "docs"
_RELATIVE_LINK = re.compile(r"\[([^][]+)\]\(([^):#]+)(?:#[^)]*)?\)")


def on_files(files: Files, *, config: MkDocsConfig) -> None:
    """Make the README the home page."""
    readme = (_ROOT / "README.md").read_text("utf-8")
    text = _unlink_repository_files(readme, _ROOT).replace("](docs/", "](")
    files.append(File.generated(config, "index.md", content=text))


def on_page_markdown(markdown: str, *, page: Page, **_: object) -> str:
    """Return the Markdown of a page, with its generated parts."""
    markdown = _unlink_repository_files(markdown, (_DOCS / page.file.src_uri).parent)
    if Path(page.file.src_uri).name == "metrics.md":
        return "\n".join([markdown, "", *_metrics(), ""])
    return markdown


def on_page_content(_html: str, *, page: Page, **_: object) -> None:
    """Drop the common start of Python names in the sidebar, which would cut off their end."""
    entries = list(page.toc)
    for entry in entries:
        entry.title = re.sub(r"^gossamer\.(contrib\.)?", "", entry.title)
        entries += entry.children


def _unlink_repository_files(markdown: str, folder: Path) -> str:
    """Replace links to files outside `docs/`, which the website lacks, with their paths."""

    def replace(link: re.Match[str]) -> str:
        label, target = link[1], (folder / link[2]).resolve()
        if target.is_relative_to(_DOCS):
            return link[0]
        path = f"`{target.relative_to(_ROOT)}`"
        return path if label.strip("`") in link[2] + "/" else f"{label} ({path})"

    return _RELATIVE_LINK.sub(replace, markdown)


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
