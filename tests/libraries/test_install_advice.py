"""The name `gossamer` on PyPI is another project's, so no advice may make an installer fetch it."""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SOURCES = ("gossip", "peers", "cli", "simulations", "src/gossamer", "examples")
# Our name as a requirement without an address. Only Helm's `install` takes a name of our choice.
BY_NAME = re.compile(
    r"""((?<!helm\ )\binstall|\b(?:uv|poetry)\ add|\buvx|\bpipx\ run)
        (\ -U|\ --[\w-]+)*\ +['"`]?gossamer(?![\w/.-]|(\[[\w,-]*\])?\ @)""",
    re.VERBOSE | re.IGNORECASE,
)


def strings(file):
    """Yield the strings of a module, with the fields of an f-string left in braces."""
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.JoinedStr):
            yield ast.unparse(node)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value


def fetches_our_name(text):
    # In a sentence, as in "reinstall Gossamer", it is the product.
    return any("Gossamer" not in match[0] for match in BY_NAME.finditer(text))


@pytest.mark.parametrize(
    ("text", "fetches"),
    [
        ("pip install 'gossamer[sim]'", True),
        ("pip install -U GOSSAMER fastapi", True),
        ("uv tool install gossamer", True),
        ("uv add 'gossamer[httpx] @ git+URL'", False),
        ("pip install dist/gossamer-*.whl", False),
        ("install Gossamer from Git", False),
    ],
)
def test_the_search_knows_a_name_from_an_address(text, fetches):
    assert fetches_our_name(text) == fetches


@pytest.mark.long
def test_no_message_names_us_as_a_requirement():
    files = [file for source in SOURCES for file in (ROOT / source).rglob("*.py")]
    found = [
        (file.name, text)
        for file in files
        if re.search(r"install|gossamer\[|uvx?\b|pipx", file.read_text())
        for text in strings(file)
        if fetches_our_name(text) or "gossamer[" in text
    ]
    assert found == []


def test_no_page_names_us_as_a_requirement():
    patterns = "README.md", "docs/**/*.md", "examples/**/*.md", "peers/**/*.js"
    pages = [page for pattern in patterns for page in ROOT.glob(pattern)]
    assert [page.name for page in pages if fetches_our_name(page.read_text())] == []
