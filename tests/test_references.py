"""The generated references say what the code does, and the code names pages that exist."""

import re
from pathlib import Path

from manual import manual_page
from references import reference_pages

_ROOT = Path(__file__).resolve().parents[1]


def test_the_generated_pages_are_up_to_date() -> None:
    """When you change a command, a setting or their texts, run `make references`."""
    pages = reference_pages()
    assert len(pages) == 3
    stale = [path.name for path, text in pages.items() if path.read_text("utf-8") != text]
    assert not stale, "run `make references`"


def test_each_variable_in_the_source_is_in_the_reference() -> None:
    """Describe a variable that no setting or option declares in tests/support/references.py."""
    pattern = r'"(GOSSAMER_[A-Z_]+)"|environ(?:ment)?(?:\.get\(|\[)"([A-Z][A-Z_]+)"'
    used = {
        own or foreign
        for folder in ("cli", "peers", "simulations")
        for path in (_ROOT / folder).rglob("*.py")
        for own, foreign in re.findall(pattern, path.read_text("utf-8"))
    }
    listed = set(re.findall(r"`([A-Z_]+)`", manual_page("settings.md").read_text("utf-8")))
    # `gossamer bench` sets the first for its own processes; Flask and Gunicorn set the others.
    assert used - listed == {"PYTHONPATH", "WERKZEUG_RUN_MAIN", "GUNICORN_PID"}


def test_pages_that_messages_and_comments_name_exist() -> None:
    """When you move a page, correct its path in the code and in the files for users."""
    named = {
        page
        for folder in ("cli", "peers", "gossip", "simulations", "deploy", "examples")
        for path in (_ROOT / folder).rglob("*")
        if path.is_file() and path.suffix != ".pyc"
        for page in re.findall(r"\bdocs/[\w./-]+\.md", path.read_text("utf-8", "replace"))
    }
    assert len(named) >= 10
    assert not [page for page in named if not (_ROOT / page).exists()]
