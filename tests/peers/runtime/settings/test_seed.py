"""Valid and invalid seeds."""

import pytest

from gossamer.peers import BadInput
from gossamer.peers.runtime.settings import Seed, SeedKind, parse_seed


@pytest.mark.parametrize(
    ("text", "kind", "target", "port"),
    [
        ("10.0.0.7:7940", SeedKind.ADDRESS, "10.0.0.7", 7940),
        ("[fd00::7]:7940", SeedKind.ADDRESS, "fd00::7", 7940),
        ("10.0.0.7", SeedKind.ADDRESS, "10.0.0.7", 7940),
        ("[fd00::7]", SeedKind.ADDRESS, "fd00::7", 7940),
        ("web-0", SeedKind.ADDRESS, "web-0", 7940),
        ("web-0.web.default.svc:7940", SeedKind.ADDRESS, "web-0.web.default.svc", 7940),
        ("_web:7940", SeedKind.ADDRESS, "_web", 7940),
        ("srv:gossamer.service.consul", SeedKind.SERVICE, "gossamer.service.consul", 0),
        ("_gossamer._udp.example.org", SeedKind.SERVICE, "_gossamer._udp.example.org", 0),
        ("file:/etc/seeds", SeedKind.FILE, "/etc/seeds", 0),
        ("file:seeds of mine", SeedKind.FILE, "seeds of mine", 0),
    ],
)
def test_a_seed_says_by_its_form_what_it_is(
    text: str, kind: SeedKind, target: str, port: int
) -> None:
    """Nothing is looked up, so the name need not resolve yet."""
    assert parse_seed(text) == Seed(text, kind, target, port)


@pytest.mark.parametrize(
    "text",
    [
        7940, "", "7940", "web-0:0", "0.0.0.0:7940", "10.0.0.256:7940", "10.0.7:7940", "web:99999",
        "srv:", "srv:web:7940", "srv:two names", "file:", "a:1,b:1",
    ],
)  # fmt: skip
def test_what_can_never_be_a_seed_is_refused(text: object) -> None:
    """The error names the setting and quotes the value."""
    with pytest.raises(BadInput) as caught:
        parse_seed(text)
    assert caught.value.field == "join"
    assert str(text) in str(caught.value)
