from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, strategies as st

from gossamer.peers.model import (
    BadInput,
    Registration,
    TooLarge,
    check_address,
    check_names,
    check_text,
)
from gossamer.peers.state.records._record_format import Record, decode_record, encode_instance
from gossamer.peers.state.registry.writes._record_builder import read_override, read_registration

VALID: dict[str, Any] = {
    "service": "orders",
    "id": "orders-1",
    "port": 8080,
    "address": "10.0.0.5",
    "tags": ["v2"],
    "metadata": {"team": "a"},
    "weight": 1,
    "zone": "z1",
    "ttl": 30,
    "status": "UP",
}


def read(**changes: object) -> Record:
    return read_wanted(1, **changes)[1]


def read_wanted(time_ms: int, **changes: Any) -> tuple[tuple[str, str], Record]:
    wanted = Registration(**{**VALID, **changes})
    return read_registration(wanted, address=None, zone=None, time_ms=time_ms)


@pytest.mark.long
@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("service", ""),
        ("service", "x" * 643),
        ("service", "a/b"),
        ("service", ".."),
        ("service", " a"),
        ("service", "a\n"),
        ("service", "a\u2028b"),
        ("service", "\ud800"),
        ("service", 7),
        ("id", ""),
        ("id", "x" * 1025),
        ("id", "a/b"),
        ("id", "a\x7f"),
        ("port", 0),
        ("port", 70000),
        ("port", True),
        ("port", "80"),
        ("port", 80.0),
        pytest.param("port", 10**5000, id="port-huge"),
        ("address", None),
        ("address", ""),
        ("address", "0.0.0.0"),
        ("address", "0.0.0.0."),
        ("address", "0.1.2.3"),
        ("address", "0x0"),
        ("address", "0x7f.1"),
        ("address", "::"),
        ("address", "0:0::0"),
        ("address", "::ffff:0.0.0.0"),
        ("address", "::ffff:0:0"),
        ("address", "::10.0.0.5"),
        ("address", "255.255.255.255"),
        ("address", "::ffff:255.255.255.255"),
        ("address", "224.0.0.1"),
        ("address", "::ffff:239.1.2.3"),
        ("address", "ff02::1"),
        ("address", "[10.0.0.5]"),
        ("address", "[fe80::1%eth0]"),
        ("address", "fe80::1%eth0"),
        ("address", "10.0.0.256"),
        ("address", "a b"),
        ("address", "-a.example"),
        ("address", "a..b"),
        ("address", "a.."),
        ("address", "."),
        ("address", "a" * 64),
        ("address", "bücher.example"),
        ("address", ("a" * 60 + ".") * 5 + "com"),
        ("tags", "v2"),
        ("tags", 5),
        ("tags", {"v2": "x"}),
        ("tags", [""]),
        ("tags", ["x" * 1025]),
        ("tags", [5]),
        ("tags", [f"t{i}" for i in range(1025)]),
        ("metadata", ["a"]),
        ("metadata", {"": "a"}),
        ("metadata", {"k" * 1025: "a"}),
        ("metadata", {"k": "v" * 32_769}),
        ("metadata", {"k": 5}),
        ("metadata", {5: "v"}),
        ("metadata", {"k": "a\x1b[2J"}),
        ("metadata", {"k": "a\u2028b"}),
        ("metadata", {"a\tb": "v"}),
        ("metadata", {f"k{i}": "v" for i in range(1025)}),
        ("weight", -1),
        ("weight", 65_536),
        ("weight", True),
        ("zone", ""),
        ("zone", "z" * 65),
        ("ttl", 0),
        ("ttl", 0.5),
        ("ttl", 604_801),
        ("ttl", float("nan")),
        ("ttl", float("inf")),
        ("ttl", 10**400),
        ("ttl", True),
        ("ttl", "soon"),
        ("ttl", "8d"),
        ("status", "up"),
        ("status", ["UP"]),
    ],
)
def test_bad_input_is_refused_by_field(field: str, value: object) -> None:
    """The error names the field, and is one sentence."""
    with pytest.raises(BadInput) as caught:
        read(**{field: value})
    assert caught.value.field == field
    assert str(caught.value)
    assert "\n" not in str(caught.value)
    assert len(str(caught.value)) < 400


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("service", "x" * 642),
        ("id", "host:orders:8080"),
        ("id", "x" * 1024),
        ("port", 1),
        ("port", 65_535),
        ("address", "::1"),
        ("address", "127.0.0.1"),
        ("address", "::ffff:127.0.0.1"),
        ("address", "169.254.1.1"),
        ("address", "240.0.0.1"),
        ("address", "fd00::7"),
        ("address", "orders.example.com"),
        ("address", "my_container"),
        ("address", ".".join(["a" * 61] * 4) + ".wxyz"),
        ("tags", []),
        ("tags", ("a", "b")),
        ("tags", [f"t{i}" for i in range(1024)]),
        ("metadata", None),
        ("metadata", {}),
        ("metadata", {"k": ""}),
        ("metadata", {"pem": "-----BEGIN CERTIFICATE-----\r\nMIIB\r\n"}),
        ("metadata", {"yaml": "a:\n\t- b\n"}),
        ("metadata", {"k" * 1024: "v" * 32_768}),
        ("metadata", {f"k{i}": "v" for i in range(1024)}),
        ("weight", 0),
        ("weight", 65_535),
        ("zone", None),
        ("zone", "z" * 64),
        ("ttl", None),
        ("ttl", 1),
        ("ttl", 1.5),
        ("ttl", 604_800),
        ("status", "UNKNOWN"),
        ("status", "STARTING"),
    ],
)
def test_input_at_the_limit_is_taken(field: str, value: object) -> None:
    """Values at the limits are accepted, and other peers can read the record."""
    record = read(**{field: value})
    assert decode_record(encode_instance(("orders", "one"), record)) == record


def test_an_address_that_is_refused_is_refused_with_the_remedy() -> None:
    """The error says which address to give instead."""
    for address, remedy in (
        ("::ffff:0.0.0.0", "give the address that consumers connect to"),
        ("10.0.0.300", "give one such as"),
    ):
        with pytest.raises(BadInput, match=remedy):
            read(address=address)


@pytest.mark.parametrize(
    ("given", "kept"),
    [
        ("orders.example.", "orders.example"),
        ("localhost.", "localhost"),
        ("10.0.0.5.", "10.0.0.5"),
        ("[2001:db8::5]", "2001:db8::5"),
        (".".join(["a" * 61] * 4) + ".wxyz.", ".".join(["a" * 61] * 4) + ".wxyz"),
    ],
)
def test_an_address_is_kept_in_one_form(given: str, kept: str) -> None:
    """DNS ends names with a dot, and URLs have IPv6 addresses in brackets."""
    assert read(address=given).address == kept
    with pytest.raises(BadInput):
        check_address(given)


def test_a_record_that_is_too_large_as_a_whole_is_refused() -> None:
    """Values within their own limits can be too large together. The error names `metadata`."""
    with pytest.raises(TooLarge, match="the limit is 57344") as caught:
        read(metadata={f"k{i}": "v" * 500 for i in range(120)})
    assert caught.value.field == "metadata"


def test_the_default_id_is_stable() -> None:
    """Without an id, the same service, address and port are the same instance."""
    (_, one), _ = read_wanted(1, id=None)
    (_, two), _ = read_wanted(2, id=None, tags=[], address="10.0.0.5.")
    assert one == two == "orders-10.0.0.5-8080"


def test_tags_are_kept_once_and_in_order() -> None:
    """A tag given twice is kept once, where it came first."""
    assert read(tags=["b", "a", "b"]).tags == ("b", "a")


texts = st.text(max_size=40)
anything = st.one_of(
    texts, st.none(), st.booleans(), st.integers(), st.floats(), st.lists(texts, max_size=3)
)


@given(
    st.fixed_dictionaries(
        {},
        optional={
            "service": anything,
            "id": anything,
            "port": st.one_of(st.integers(-1, 70_000), anything),
            "address": anything,
            "tags": st.one_of(st.lists(texts), anything),
            "metadata": st.one_of(st.dictionaries(texts, texts), anything),
            "weight": st.one_of(st.integers(-1, 70_000), anything),
            "zone": anything,
            "ttl": anything,
            "status": anything,
        },
    )
)
def test_what_is_taken_here_is_taken_elsewhere(changes: dict[str, Any]) -> None:
    """Input either raises `BadInput` or `TooLarge`, or gives a record that others can decode."""
    try:
        subject, record = read_wanted(1, **changes)
    except BadInput, TooLarge:
        return
    assert decode_record(encode_instance(("orders", "one"), record)) == record
    assert check_names(*subject) == subject


@pytest.mark.parametrize(
    ("hidden", "named"),
    [
        ("\u202e", "U+202E (right-to-left override)"),
        ("\u2066", "U+2066 (left-to-right isolate)"),
        ("\u200b", "U+200B (zero width space)"),
        ("\u00ad", "U+00AD (soft hyphen)"),
        ("\ufeff", "U+FEFF (zero width no-break space)"),
        ("\U000e0041", "U+E0041 (tag latin capital letter a)"),
    ],
)
def test_names_with_characters_that_nobody_sees_are_refused(hidden: str, named: str) -> None:
    """Two names could look alike.

    Texts that are not names, such as metadata values, may have such characters.
    Peers of earlier versions may have accepted such a name, so records with it can still be read.
    """
    name = f"a{hidden}b"
    for field, value in {
        "service": name,
        "id": name,
        "tags": ["v2", name],
        "metadata": {name: ""},
        "zone": name,
        "source": name,
    }.items():
        with pytest.raises(BadInput) as caught:
            read(**{field: value})
        assert caught.value.field == field
        assert f"{field} must not contain the invisible character {named}" in str(caught.value)
    with pytest.raises(BadInput, match="by must not contain"):
        read_override("DOWN", None, None, name, 1)

    assert dict(read(metadata={"note": name}).metadata) == {"note": name}
    record = replace(read(), tags=(name,), zone=name)
    assert decode_record(encode_instance(("orders", "one"), record)) == record
    assert check_names(name, name) == (name, name)


@given(st.text())
def test_texts_that_are_taken_can_be_encoded_and_shown(value: str) -> None:
    """An accepted text can be encoded as UTF-8, and has one line."""
    try:
        check_text("reason", value, 100)
    except BadInput:
        return
    assert value.encode().decode() == value
    assert len(value.splitlines()) == 1


@given(st.one_of(st.ip_addresses().map(str), st.from_regex(r"[a-z0-9.:%_-]{1,30}", fullmatch=True)))
def test_addresses_that_are_taken_are_one_word(value: str) -> None:
    """An accepted address needs no quoting anywhere."""
    try:
        address = check_address(value)
    except BadInput:
        return
    assert address == value
    assert not set(value) & set("[]%/ ")
