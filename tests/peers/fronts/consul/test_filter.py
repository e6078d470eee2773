"""Filters: each result is the one of the agent 1.7.3."""

import sys

import pytest

from gossamer.peers.fronts.consul.server._filter import ENTRY, read_filter
from gossamer.peers.system.http import HttpError

SERVICE = {"Service": "web", "Tags": ["a", "B"], "Meta": {"x": "y", "k-k": "1"}, "Port": 8080}
CHECKS = [{"Status": "passing", "ServiceTags": []}, {"Status": "warning", "ServiceTags": ["a"]}]
WEB = {
    "Node": {"Node": "real", "Meta": {}},
    "Service": {**SERVICE, "EnableTagOverride": False, "TaggedAddresses": {}},
    "Checks": CHECKS,
}


@pytest.mark.parametrize(
    ("text", "matches"),
    [
        ("", True),
        ('Service.Service == "web"', True),
        ("Service.Service == web", True),
        ("Node.Node != `real`", False),
        ("Service.Port == 8080 and not Service.Port == 8081", True),
        ("not Service.Port == 8080 and Service.Port == 8080", False),
        ("Service.Port == 1 or (Service.Port == 8080 and Service.Meta.x == y)", True),
        ("Service.EnableTagOverride == false", True),
        ('"a" in Service.Tags', True),
        ("Service.Tags not contains a", False),
        ("we in Service.Service", True),
        ("Service.Meta contains x", True),
        ("Service.Tags is not empty", True),
        ("Node.Meta is empty", True),
        ('Service.Meta["k-k"] == 1', True),
        ("Service.Meta.zz == y", False),
        ("Service.Meta.zz != y", True),
        ("y in Service.Meta.zz", False),
        ('Service.Meta.zz matches "y"', True),
        ('Service.Service matches "^w.*"', True),
        ("Service.Service not matches `b$`", False),
        ("Checks.Status == passing", True),
        ("Checks.Status != passing", True),
        ("Checks.ServiceTags contains a", True),
        ("Service.TaggedAddresses.lan_ipv4.Port == 8081", False),
    ],
)
def test_a_filter_selects_what_consul_selects(text: str, matches: bool) -> None:
    assert read_filter(text, ENTRY)(WEB) is matches


@pytest.mark.parametrize(
    "text",
    [
        "Foo == 1",
        "service.port == 1",
        "Service.Service = web",
        "Service.Port > 1",
        "Service.Port == foo",
        "Service is empty",
        "Service.Tags == a",
        "Service.Meta.x is empty",
        "Service.Port in 1",
        "Service.Service ==",
        "(Service.Port == 1",
        "Service.Port == 1 Service.Port == 2",
        'Service.Service matches "("',
        'Service.Service matches "w\\."',
        "Service.Service matches `(?=w)`",
        "Service.Service matches `(w{1,50}){1,50}`",
        "not " * 100 + "Service.Port == 1",
        "Service.Service == " + "x" * 5000,
    ],
)
def test_a_wrong_filter_is_refused(text: str) -> None:
    """Consul answers it with an error too: to ignore it would give wrong targets."""
    with pytest.raises(HttpError) as caught:
        read_filter(text, ENTRY)
    assert caught.value.status == 400


@pytest.mark.parametrize("pattern", ["(a+)+$", "^(a|a)*$", ".*a.*a.*a.*a.*b"])
def test_no_pattern_takes_long(pattern: str) -> None:
    """Python's own engine would not return within hours."""
    entry = {"Service": {**WEB["Service"], "Service": "a" * 1000 + "c"}}
    assert not read_filter(f"Service.Service matches `{pattern}`", ENTRY)(entry)


@pytest.mark.parametrize(
    ("patterns", "said"),
    [
        ([r"\pL{1,300}b"], "too large"),
        (["a"] * 33, "32 patterns"),
        ([r"\pL" * 17], "16 classes"),
        (["a{0,1000}" * 5], "4,000 repetitions"),
        (["(a?b?){500}c"] * 2, "3,000 compiled instructions"),
    ],
)
def test_costly_patterns_are_refused(patterns: list[str], said: str) -> None:
    text = " or ".join(f"Service.ID matches `{each}`" for each in patterns)
    with pytest.raises(HttpError, match=said):
        read_filter(text, ENTRY)


@pytest.mark.parametrize(
    "pattern", ["eb", r"^web-\d+$", ".*b-1.*", "^(db|web)-[0-9]$", "x|^w.b", "[^a-z]$", r"b\.?-"]
)
def test_plain_patterns_need_no_extra(pattern: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def results() -> list[bool]:
        fits = read_filter(f"Service.ID matches `{pattern}`", ENTRY)
        return [fits({"Service": {"ID": x}}) for x in ("web-1", "db-2\n", "web-٣", "Web-12", "")]

    expected = results()
    monkeypatch.setitem(sys.modules, "re2", None)
    assert results() == expected


@pytest.mark.parametrize(
    "pattern", ["(a+)+$", "(a|a)*$", "a*a*b", "(a|b)(a|b)", "[9-1]", "a*bcdef"]
)
def test_without_the_extra_costly_ones_are_refused(
    pattern: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "re2", None)
    with pytest.raises(HttpError, match="the extra 'consul'") as caught:
        read_filter(f"Service.ID matches `{pattern}`", ENTRY)({"Service": {"ID": "a" * 1000}})
    assert caught.value.status == 501


def test_the_searches_of_one_list_have_a_budget() -> None:
    fits = read_filter(r"Service.ID matches `^\pL+-\pL+$`", ENTRY)
    entry = {"Service": {"ID": "1" * 1000}}
    assert not any(fits(entry) for _ in range(100))
    with pytest.raises(HttpError, match="steps in all"):
        any(fits(entry) for _ in range(200))
