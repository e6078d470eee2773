"""How Eureka's documents are cleaned, stored and written, for any input."""

import json
from typing import Any
from xml.etree import ElementTree

import pytest
from hypothesis import given, strategies as st
from vendors.eureka import as_xml, instance

from gossamer.peers.fronts.eureka.codec import read_instance
from gossamer.peers.fronts.eureka.codec._instances import clean, pack, unpack
from gossamer.peers.fronts.eureka.codec.encodings import FORMS, parse_xml, write_xml
from gossamer.testing import make_instance

# The registry accepts no control characters and no surrogates in names and texts.
TEXT = st.text(st.characters(exclude_categories=("Cc", "Cs", "Zl", "Zp", "Cn")), max_size=20)
NAMES = TEXT.filter(lambda name: name[:1] not in {"", "@"})
METADATA = st.dictionaries(NAMES, TEXT, max_size=5)

ANYTHING = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=20),
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(
            st.sampled_from(["$", "@enabled", "@class", "name", "metadata", "durationInSecs"])
            | st.text(max_size=5),
            inner,
            max_size=4,
        )
    ),
    max_leaves=10,
)
DOCUMENTS = st.fixed_dictionaries({}, optional=dict.fromkeys(instance(), ANYTHING))


@pytest.mark.long
@given(metadata=METADATA)
def test_metadata_survive_xml(metadata: dict[str, str]) -> None:
    """Keys that are not valid as element names are escaped, so that every parser reads them."""
    written = write_xml("metadata", metadata).encode()
    assert parse_xml(written) == {"metadata": metadata or ""}
    for child in ElementTree.fromstring(written):
        assert child.tag.isascii()


@pytest.mark.long
@given(document=DOCUMENTS)
def test_whatever_a_client_says_is_kept_as_eureka_writes_it(document: dict[str, Any]) -> None:
    """Cleaning a second time changes nothing, nor does packing and unpacking."""
    kept = clean(document)
    assert clean(kept) == kept
    assert unpack(pack(kept)) == kept
    assert json.loads(json.dumps(kept)) == kept
    assert kept["port"].keys() == kept["securePort"].keys() == {"$", "@enabled"}
    assert kept["dataCenterInfo"]["name"] in {"Netflix", "Amazon", "MyOwn"}


@pytest.mark.long
@given(text=st.text(max_size=200))
def test_what_another_interface_keeps_is_not_read(text: str) -> None:
    """A text that is not Eureka's JSON counts as missing."""
    assert unpack(text) is None or text.lstrip().startswith("{")


@given(metadata=METADATA, port=st.integers(1, 65_535), secure=st.booleans())
def test_both_languages_say_the_same(metadata: dict[str, str], port: int, secure: bool) -> None:
    """A registration in XML gives the same result as in JSON."""
    said = instance(
        metadata={f"k{number}": text for number, text in enumerate(metadata.values())},
        securePort={"$": port, "@enabled": str(secure).lower()},
    )
    by_xml = parse_xml(as_xml({"instance": said}))["instance"]
    assert isinstance(by_xml, dict)
    asked = read_instance(by_xml, "orders")
    assert asked == read_instance(said, "ORDERS")
    assert asked.registration.port == (port if secure else 8080)


@given(metadata=METADATA, service=NAMES, id=NAMES, zone=st.none() | NAMES, foreign=st.text())
def test_any_instance_of_the_registry_can_be_shown(
    metadata: dict[str, str], service: str, id: str, zone: str | None, foreign: str
) -> None:
    """Every parser can read an instance, whatever its names and whatever another peer sent."""
    shown = make_instance(service, id=id, metadata=metadata, zone=zone, foreign=foreign)
    for form in FORMS.values():
        written = form.encode(shown, "ADDED")
        if form.xml:
            found = {each.tag: each.text for each in ElementTree.fromstring(written)}
        else:
            found = json.loads(written)
        assert found["instanceId"] == id
        assert found["app"] == service.upper()


def test_what_a_client_does_not_say_is_as_eureka_has_it() -> None:
    """A missing id, status or lease gets Eureka's default. Recorded answers cover the ports."""
    unsaid = {"instanceId", "status", "leaseInfo"}
    said = {name: value for name, value in instance().items() if name not in unsaid}
    wanted = read_instance(said, "orders").registration
    assert (wanted.id, wanted.status, wanted.ttl) == ("orders-1.example", "UP", 90)
    amazon = {"name": "Amazon", "metadata": {"instance-id": "i-1"}}
    assert read_instance({**said, "dataCenterInfo": amazon}, "orders").registration.id == "i-1"


def test_the_class_of_a_java_map_is_none_of_its_metadata() -> None:
    """Java clients send `@class` with the metadata, and other interfaces would show it."""
    said = instance(metadata={"@class": "java.util.Collections$EmptyMap", "team": "a"})
    assert read_instance(said, "orders").registration.metadata == {"team": "a"}
