"""A hook for `mkdocs.yml` that generates parts of the website's pages from the code."""

import os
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
_RELATIVE_LINK = re.compile(r"\[([^][]+)\]\(([^):#]+)(#[^)]*)?\)")
# The files outside `docs/` that the website has too, by their path there.
_ADDED = {
    "index.md": _ROOT / "README.md",
    **{f"results/{file.name}": file for file in _ROOT.glob("benchmarks/results/*.md")},
}


def on_files(files: Files, *, config: MkDocsConfig) -> None:
    """Add the README as the home page, and the results of benchmarks."""
    for uri, file in _ADDED.items():
        files.append(File.generated(config, uri, content=file.read_text("utf-8")))


def on_page_markdown(markdown: str, *, page: Page, **_: object) -> str:
    """Return the Markdown of a page, with its generated parts."""
    markdown = _with_website_links(markdown, page.file.src_uri)
    if Path(page.file.src_uri).name == "metrics.md":
        return "\n".join([markdown, "", *_metrics(), ""])
    return markdown


def on_page_content(_html: str, *, page: Page, **_: object) -> None:
    """Drop the common start of Python names in the sidebar, which would cut off their end."""
    entries = list(page.toc)
    for entry in entries:
        entry.title = re.sub(r"^gossamer\.(contrib\.)?", "", entry.title)
        entries += entry.children


def _with_website_links(markdown: str, uri: str) -> str:
    """Point links to the website's pages, and replace links to files that it lacks with paths."""
    folder = _ADDED.get(uri, _DOCS / uri).parent
    added = {file: _DOCS / name for name, file in _ADDED.items()}

    def replace(link: re.Match[str]) -> str:
        label, target = link[1], (folder / link[2]).resolve()
        target = added.get(target, target)
        if target.is_relative_to(_DOCS):
            relative = Path(os.path.relpath(target, (_DOCS / uri).parent)).as_posix()
            return f"[{label}]({relative}{link[3] or ''})"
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
