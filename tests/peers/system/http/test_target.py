"""Targets, queries and limits: the parts of the HTTP server that need no connection."""

import pytest

from gossamer.peers.system.http import HttpError, HttpLimits, parse_query
from gossamer.peers.system.http._parsing import parse_target


@pytest.mark.parametrize(
    ("target", "segments"),
    [
        (b"/", ("",)),
        (b"/a/", ("a", "")),
        (b"//a//b", ("", "a", "", "b")),
        (b"/a%2Fb/c", ("a/b", "c")),
        (b"/h%3Aapp%3a80", ("h:app:80",)),
        (b"/%2e%2e/a", ("..", "a")),
        (b"/100%/%zz", ("100%", "%zz")),
        (b"http://x", ("",)),
        (b"https://user@x:80/a", ("a",)),
    ],
)
def test_a_path_keeps_what_a_route_may_need(target: bytes, segments: tuple[str, ...]) -> None:
    """A path keeps empty segments, since other APIs on this server take `//` for `/`."""
    assert parse_target(target) == (segments, "")
    assert parse_target(target + b"?q=%2F") == (segments, "q=%2F")


def test_a_query_has_a_limit_of_parameters() -> None:
    """32 parameters are accepted, and one more is refused."""
    known = tuple(f"p{n}" for n in range(33))
    assert len(parse_query("&".join(f"{name}=1" for name in known[:32]), known)) == 32
    with pytest.raises(HttpError, match="more than 32"):
        parse_query("&".join(f"{name}=1" for name in known), known)


def test_a_known_name_with_a_dot_at_its_end_stands_for_all_that_begin_so() -> None:
    """Names such as `meta.team` may each be given once. Errors show them as `meta.KEY`."""
    query = parse_query("meta.team=a&zone=z&meta.a.b=&meta.=x", ("zone", "meta."))
    assert query.under("meta.") == {"team": "a", "a.b": "", "": "x"}
    with pytest.raises(HttpError, match=r"'metateam'; allowed: zone, meta\.KEY\."):
        parse_query("metateam=a", ("zone", "meta."))
    with pytest.raises(HttpError, match="given twice") as caught:
        parse_query("meta.team=a&meta.team=b", ("meta.",))
    assert caught.value.field == "meta.team"


@pytest.mark.parametrize("wrong", [0, -1, float("inf"), float("nan")])
def test_a_limit_that_is_none_is_refused(wrong: float) -> None:
    """An invalid limit is refused by name."""
    with pytest.raises(ValueError, match="idle_time must be"):
        HttpLimits(idle_time=wrong)
