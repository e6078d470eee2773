"""The table that says what each reason means."""

import re
from importlib import import_module
from pathlib import Path

import pytest

from gossamer.peers.model import EFFECTS, Effect, Reason, has_effect, is_starting, without_effect

ROOT = Path(__file__).parents[3]
# The code is a literal or a constant. The key store makes its reasons with `doubts.set`.
NEW_REASON = re.compile(r'(?:Reason|doubts\.set)\(\s*(?:code=)?(?:"([^"]+)"|([A-Z_]+)\b)')


def codes_in(path):
    for literal, constant in NEW_REASON.findall(path.read_text(encoding="utf-8")):
        module = ".".join(["gossamer", *path.relative_to(ROOT).with_suffix("").parts])
        yield literal or getattr(import_module(module), constant)


def test_the_table_has_exactly_the_codes_of_the_source():
    folders = ("gossip", "peers", "cli", "simulations")
    paths = [path for folder in folders for path in (ROOT / folder).rglob("*.py")]
    assert {code for path in paths for code in codes_in(path)} == set(EFFECTS)


def test_an_unknown_code_means_only_degraded():
    reasons = (Reason("from-a-later-version", ""),)
    assert not has_effect(reasons, ~Effect.NONE)
    assert without_effect(reasons, ~Effect.NONE) == reasons


def test_a_combination_matches_any_of_its_members():
    assert has_effect([Reason("path", ""), Reason("missing-part", "")], Effect.BEHIND)
    assert not has_effect([Reason("loss", "")], Effect.BEHIND)


@pytest.mark.parametrize(
    ("codes", "expected"),
    [
        ("not-joined", True),
        ("clock", True),
        ("not-joined from-disk", False),
        ("not-joined from-disk catching-up", True),
        ("alone", False),
        ("catching-up", False),
    ],
)
def test_a_peer_is_starting_until_it_shows_its_mesh_or_its_disk(codes, expected):
    assert is_starting(codes.split()) is expected
