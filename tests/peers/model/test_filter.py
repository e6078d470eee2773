"""Filters of a lookup."""

from enum import StrEnum
from typing import Any

import pytest

from gossamer.peers.model import UNFILTERED, BadInput, Filter, FilterFields


class Tag(StrEnum):
    V2 = "v2"


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("tag", ""),
        ("tag", "!"),
        ("tag", 5),
        ("tag", b"v2"),
        ("tag", {"v2": "x"}),
        ("tag", ["v2", ""]),
        ("tag", ["v2", "!"]),
        ("tag", ["v2", None]),
        ("tag", [["v2"]]),
        ("tag", [Tag.V2]),
        ("tag", "x" * 1025),
        ("tag", "a\n"),
        ("metadata", "team=a"),
        ("metadata", ["team"]),
        ("metadata", {"team": "!"}),
        ("metadata", {"team": None}),
        ("metadata", {"team": 5}),
        ("metadata", {5: "a"}),
        ("metadata", {"": "a"}),
        ("metadata", {"k" * 1025: "a"}),
        ("metadata", {"team": "v" * 32_769}),
        ("metadata", {"k" * 100_000: "!"}),
        ("zone", ""),
        ("zone", 5),
        ("near", ""),
        ("near", ["z1"]),
        ("near", "z" * 65),
    ],
)
def test_what_cannot_be_meant_is_refused_by_name(field: str, value: object) -> None:
    """The error is one sentence. A filter that excludes nothing is an error as well."""
    with pytest.raises(BadInput) as caught:
        Filter.read(**{field: value})
    assert caught.value.field == field
    assert str(caught.value).startswith(field)
    assert len(str(caught.value)) < 400


@pytest.mark.parametrize(
    ("fields", "said"),
    [
        ({"tag": "v2"}, "with tag 'v2'"),
        ({"tag": iter(["v2", "!canary"])}, "with tag 'v2' and tag '!canary'"),
        ({"tag": "!" + "x" * 128}, f"with tag '!{'x' * 76}...'"),
        ({"metadata": {"team": "!a", "empty": ""}}, "with team='!a' and empty=''"),
        ({"metadata": {"pem": "a\nb"}}, r"with pem='a\nb'"),
        ({"zone": "z1", "near": "z2"}, "in zone 'z1' near 'z2' or elsewhere"),
    ],
)
def test_a_filter_says_what_was_asked(fields: dict[str, Any], said: str) -> None:
    """Errors about missing instances name the filter, and shorten long values."""
    assert str(Filter.read(**fields)) == said


def test_a_filter_without_conditions_is_none() -> None:
    """Every way to give no condition is the same filter.

    Equal filters have equal hashes, so that answers can be cached.
    """
    none: list[FilterFields] = [{}, {"tag": None}, {"tag": []}, {"metadata": {}}, {"near": None}]
    for fields in none:
        assert Filter.read(**fields) == UNFILTERED
    one, other = (Filter.read(tag=tags, metadata={"a": "b"}) for tags in ("v2", ["v2"]))
    assert (one, hash(one)) == (other, hash(other))
